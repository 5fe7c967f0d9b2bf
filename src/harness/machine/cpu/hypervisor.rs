//! Detects whether this is a virtual machine. On x86 a CPU flag shows that, and on other
//! architectures only the firmware does.

use std::path::Path;

use crate::harness::machine::text::{self, field};

/// Substrings of the SMBIOS vendor and product names that identify a hypervisor.
const VIRTUAL_PRODUCTS: [&str; 14] = [
    "Alibaba Cloud ECS",
    "Amazon EC2",
    "Apple Virtualization",
    "BHYVE",
    "Cloud Hypervisor",
    "Google Compute Engine",
    "KVM",
    "OpenStack",
    "Parallels",
    "QEMU",
    "Virtual Machine",
    "VirtualBox",
    "VMware",
    "vServer",
];

/// Whether this is a virtual machine. Returns `None` if there is no evidence either way, since a
/// hypervisor need not announce itself in the firmware.
pub(super) fn detect(cpuinfo: &str, sysfs: &Path) -> Option<bool> {
    if let Some(flags) = field(cpuinfo, "flags") {
        return Some(flags.split_whitespace().any(|flag| flag == "hypervisor"));
    }
    let read = |path: &str| text::read(sysfs.join(path)).unwrap_or_default();
    let tree = |path: &str| read(&format!("firmware/devicetree/base/{path}"));
    let product = ["class/dmi/id/sys_vendor", "class/dmi/id/product_name"].map(read).join(" ");
    // EC2's bare-metal instance types, such as `c7g.metal`, have the same vendor name as its
    // virtual ones.
    if product.contains(".metal") {
        return Some(false);
    }
    let is_virtual = VIRTUAL_PRODUCTS.iter().any(|name| product.contains(name))
        || !read("hypervisor/type").is_empty()
        || !tree("hypervisor/compatible").is_empty()
        || tree("compatible").contains("dummy-virt")
        // The PSCI method `hvc` means that CPUs are powered on and off through hypervisor calls.
        || tree("psci/method").starts_with("hvc");
    is_virtual.then_some(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::tests::sysfs_tree;

    const ARM: &str = "processor\t: 0\nFeatures\t: fp asimd\nCPU implementer\t: 0x41\n";

    #[test]
    fn an_aarch64_guest_is_recognised_by_its_firmware() {
        let dmi = |vendor: &str, product: &str| {
            format!("class/dmi/id/sys_vendor = {vendor}\nclass/dmi/id/product_name = {product}")
        };
        for (listing, expected) in [
            (include_str!("../../../../fixtures/sysfs/aarch64-qemu.txt").to_owned(), Some(true)),
            (dmi("Amazon EC2", "i4g.large"), Some(true)),
            (dmi("Amazon EC2", "c7g.metal"), Some(false)),
            (dmi("Microsoft Corporation", "Virtual Machine"), Some(true)),
            (dmi("GIGABYTE", "R272-P30"), None),
            ("hypervisor/type = xen".to_owned(), Some(true)),
            ("firmware/devicetree/base/psci/method = hvc\0".to_owned(), Some(true)),
            ("firmware/devicetree/base/psci/method = smc\0".to_owned(), None),
            (String::new(), None),
        ] {
            let tree = sysfs_tree(&listing);
            assert_eq!(detect(ARM, tree.path()), expected, "{listing}");
            assert_eq!(detect("flags\t: fpu sse", tree.path()), Some(false));
        }
    }
}
