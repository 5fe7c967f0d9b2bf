//! Names ARM CPUs, for which /proc/cpuinfo has only the numbers of implementer and part.

use crate::harness::machine::text::field;

const ARM: &str = "0x41";
/// The implementer number, part number and name of each known core. The name is part of a machine's
/// identity, so adding a row would split the benchmark history of machines with that core.
const PARTS: [(&str, &str, &str); 10] = [
    (ARM, "0xd03", "Cortex-A53"),
    (ARM, "0xd05", "Cortex-A55"),
    (ARM, "0xd08", "Cortex-A72"),
    (ARM, "0xd0b", "Cortex-A76"),
    (ARM, "0xd0c", "Neoverse N1"),
    (ARM, "0xd40", "Neoverse V1"),
    (ARM, "0xd49", "Neoverse N2"),
    (ARM, "0xd4f", "Neoverse V2"),
    (ARM, "0xd84", "Neoverse V3"),
    ("0xc0", "0xac3", "AmpereOne"),
];

/// Returns the names of the distinct core types in `cpuinfo`, joined by ` + `, or `None` if it
/// describes no ARM CPU.
pub(super) fn model(cpuinfo: &str) -> Option<String> {
    let mut names: Vec<_> = cpuinfo.split("\n\n").filter_map(name).collect();
    names.sort();
    names.dedup();
    (!names.is_empty()).then(|| names.join(" + "))
}

fn name(cpu: &str) -> Option<String> {
    let (implementer, part) = (field(cpu, "CPU implementer")?, field(cpu, "CPU part")?);
    Some(match PARTS.iter().find(|row| (row.0, row.1) == (implementer, part)) {
        Some((.., name)) => (*name).to_owned(),
        None => format!("ARM implementer {implementer} part {part}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_core_is_named_or_numbered() {
        let of = |parts: &[&str]| {
            let cpu = |part| format!("CPU implementer\t: 0x41\nCPU part\t: {part}");
            model(&parts.iter().map(cpu).collect::<Vec<_>>().join("\n\n"))
        };
        assert_eq!(of(&["0xd0c", "0xd0c"]).unwrap(), "Neoverse N1");
        assert_eq!(of(&["0xd0b", "0xd05", "0xd0b"]).unwrap(), "Cortex-A55 + Cortex-A76");
        assert_eq!(of(&["0xfff"]).unwrap(), "ARM implementer 0x41 part 0xfff");
        assert_eq!(of(&[]), None);
    }
}
