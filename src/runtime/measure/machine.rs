//! The identity of a machine: the facts of a recorded environment that stay the same after a reboot
//! and on another machine of the same kind. It decides whether two results count as measured on the
//! same machine.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Facts about a machine, by keys such as `cpu.model`.
pub(crate) type Facts = BTreeMap<String, String>;

pub(crate) const MEMORY: &str = "kernel.memory_bytes";
pub(crate) const DEVICE_NAME: &str = "device.name";
pub(crate) const UNKNOWN: &str = "unknown";

/// The facts that earlier releases recorded as unknown on some machines: those not on x86, and
/// those with NVMe multipath, md or dm devices.
pub(crate) const FORMERLY_UNKNOWN: [&str; 5] =
    ["cpu.hypervisor", "cpu.model", "device.driver", "device.model", "device.firmware"];

/// The sections of a result's recorded environment that describe the machine, each with the keys
/// that are part of the machine's identity. An empty list means all of the section's keys.
const TABLES: [(&str, &[&str]); 5] = [
    ("cpu", &[]),
    (
        "kernel",
        &[
            "release",
            "preemption",
            "tick_hz",
            "command_line",
            "clocksource",
            "transparent_huge_pages",
            "memory_bytes",
        ],
    ),
    ("limits", &["cgroup_cpus", "cgroup_memory_bytes"]),
    ("filesystem", &["kind", "mount_options"]),
    ("device", &[]),
];

/// Mount options whose values differ from one mount, container or boot to the next.
const PER_MOUNT_OPTIONS: &str = "lowerdir lowerdir+ upperdir workdir subvol subvolid size \
    nr_inodes addr clientaddr mountaddr mountport context logdev rtdev journal_dev journal_path";

/// Extracts the facts that describe the machine from a result's recorded `environment`, with their
/// values unchanged.
pub(crate) fn recorded(environment: &Value) -> Facts {
    let shown = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut facts = Facts::new();
    for (table, keys) in TABLES {
        match &environment[table] {
            Value::Object(entries) => facts.extend(
                entries
                    .iter()
                    .filter(|(key, _)| keys.is_empty() || keys.contains(&key.as_str()))
                    .map(|(key, value)| (format!("{table}.{key}"), shown(value))),
            ),
            Value::Null => {}
            whole => drop(facts.insert(table.to_owned(), shown(whole))),
        }
    }
    facts
}

/// Returns the recorded `facts` without the parts that change with a reboot or between machines of
/// one kind.
pub(crate) fn identity(facts: &Facts) -> Facts {
    facts.iter().filter_map(|(key, value)| Some((key.clone(), stable(key, value)?))).collect()
}

/// Yields the key and both values of each recorded fact that makes `one` and `other` different
/// machines. A fact that only one side has is not a difference.
pub(crate) fn differences<'a>(
    one: &'a Facts,
    other: &'a Facts,
) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
    one.iter()
        .filter_map(|(key, value)| Some((key.as_str(), value.as_str(), other.get(key)?.as_str())))
        .filter(|(key, one, other)| !is_same(key, one, other))
}

fn is_same(key: &str, one: &str, other: &str) -> bool {
    if one == other || (FORMERLY_UNKNOWN.contains(&key) && [one, other].contains(&UNKNOWN)) {
        return true;
    }
    match (key, one.parse::<u64>(), other.parse::<u64>()) {
        // Memory sizes match within 2 %. Unlike rounding, a tolerance has no boundary that the
        // sizes of two boots could fall on either side of.
        (MEMORY, Ok(one), Ok(other)) => one.abs_diff(other) <= one.max(other) / 50,
        _ => stable(key, one) == stable(key, other),
    }
}

fn stable(key: &str, value: &str) -> Option<String> {
    Some(match key {
        "cpu.allowed" | "cpu.microcode" | "device.firmware" | "device.partition" => return None,
        DEVICE_NAME => device_kind(value).to_owned(),
        "device.below" => {
            let names: Vec<&str> = serde_json::from_str(value).unwrap_or_default();
            names.into_iter().map(device_kind).collect::<Vec<_>>().join(",")
        }
        MEMORY => value.parse().map_or(value.to_owned(), |bytes| nominal_memory(bytes).to_string()),
        "filesystem.mount_options" => stable_options(value),
        _ => value.to_owned(),
    })
}

/// Returns a device's kernel name without the part that depends on probing order: `nvme` for
/// `nvme3n1`, and `sd` for `sdb`.
pub(crate) fn device_kind(name: &str) -> &str {
    let lettered =
        ["sd", "vd", "xvd", "hd", "dasd"].into_iter().find(|prefix| name.starts_with(*prefix));
    lettered.or_else(|| name.split(|c: char| !c.is_ascii_alphabetic()).next()).unwrap_or(name)
}

/// Rounds a reported memory size up to the nominal one, since the kernel reports the installed
/// memory less what it reserved at this boot. The result has three significant bits (8, 10, 12, 14,
/// 16 GiB), and each rounding boundary lies a little above the round size.
fn nominal_memory(bytes: u64) -> u64 {
    let lowered = (bytes - bytes / 128).max(4);
    lowered.checked_next_multiple_of(1 << (lowered.ilog2() - 2)).unwrap_or(bytes)
}

fn stable_options(options: &str) -> String {
    // A quoted value is an SELinux label, which can contain commas.
    let unquoted: String = options.split('"').step_by(2).collect();
    let stable = unquoted.split(',').map(|option| match option.split_once('=') {
        Some((name, _)) if PER_MOUNT_OPTIONS.split(' ').any(|option| option == name) => name,
        _ => option,
    });
    stable.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fact(key: &str, value: &str) -> Facts {
        Facts::from([(key.to_owned(), value.to_owned())])
    }

    #[test]
    fn only_what_survives_a_reboot_or_another_runner_identifies_a_machine() {
        let options = "filesystem.mount_options";
        for (key, one, other, is_same) in [
            (DEVICE_NAME, "nvme0n1", "nvme3n1", true),
            (DEVICE_NAME, "sda", "sdab", true),
            (DEVICE_NAME, "md0", "md127", true),
            (DEVICE_NAME, "sda", "nvme0n1", false),
            ("device.partition", "sda1", "sdb1", true),
            ("device.below", r#"["nvme0n1","nvme1n1"]"#, r#"["nvme2n1","nvme5n1"]"#, true),
            ("device.below", r#"["nvme0n1","nvme1n1"]"#, r#"["nvme0n1"]"#, false),
            ("device.model", "A", "B", false),
            ("device.firmware", "1", "2", true),
            ("device.write_cache", "write back", "write through", false),
            ("cpu.microcode", "0x1", "0x2", true),
            ("cpu.allowed", "0-3", "4-7", true),
            ("cpu.allowed_count", "4", "8", false),
            ("kernel.release", "6.1.0", "6.12.0", false),
            (MEMORY, "16766431232", "16772579328", true),
            (MEMORY, "17179869184", "17179873280", true),
            (MEMORY, "16766431232", "33532862464", false),
            (options, "rw,upperdir=/a,subvolid=5", "rw,upperdir=/b,subvolid=9", true),
            (options, r#"context="s0:c1,c2",rw"#, r#"context="s0:c3,c4",rw"#, true),
            (options, "rw,data=ordered", "rw,data=journal", false),
            (options, "rw", "rw,nobarrier", false),
        ] {
            let (one, other) = (fact(key, one), fact(key, other));
            assert_eq!(identity(&one) == identity(&other), is_same, "{one:?} {other:?}");
            assert_eq!(differences(&one, &other).count() == 0, is_same, "{one:?} {other:?}");
        }
    }

    #[test]
    fn a_fact_that_a_release_could_not_read_is_no_difference() {
        let count = |key: &str| differences(&fact(key, UNKNOWN), &fact(key, "x")).count();
        assert_eq!(FORMERLY_UNKNOWN.map(count), [0; 5]);
        assert_eq!(count("cpu.governor"), 1);
    }
}
