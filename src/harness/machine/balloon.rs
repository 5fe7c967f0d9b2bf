//! Detects virtio-balloon's free page reporting, by which the hypervisor reclaims this machine's
//! free memory.
//!
//! Reclaimed memory is slow to access again, and reclaiming a large amount stalls the disk.

use std::fs;
use std::path::Path;

use super::text;

const DEVICES: &str = "/sys/bus/virtio/drivers/virtio_balloon";
/// The bit number of `VIRTIO_BALLOON_F_REPORTING` in the virtio specification. The `features` file
/// in sysfs has one digit for each bit, starting with bit 0.
const REPORTING_BIT: usize = 5;

pub(crate) fn reports_free_pages() -> bool {
    has_reporting_device(Path::new(DEVICES))
}

fn has_reporting_device(devices: &Path) -> bool {
    fs::read_dir(devices)
        .into_iter()
        .flatten()
        .filter_map(|device| text::read(device.ok()?.path().join("features")))
        .any(|features| features.chars().nth(REPORTING_BIT) == Some('1'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_balloon_with_that_feature_counts() {
        let devices = tempfile::tempdir().unwrap();
        assert!(!has_reporting_device(&devices.path().join("missing")));
        fs::create_dir(devices.path().join("virtio3")).unwrap();
        for (features, reports) in [("1111101\n", false), ("0000010\n", true)] {
            fs::write(devices.path().join("virtio3/features"), features).unwrap();
            assert_eq!(has_reporting_device(devices.path()), reports);
        }
    }
}
