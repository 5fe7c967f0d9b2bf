//! Detects changes of a machine's software and settings.
//!
//! Such a change is marked on the machine's series and does not begin new ones, unless runs keep
//! alternating between environments, as in a pool of CI runners.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::measure::machine::{MEMORY, UNKNOWN, differences};

use super::continuity::is_same_cluster;
use super::entry::Entry;

/// The keys of the machine facts that an administrator can change without replacing hardware.
/// `is_setting` adds the `kernel.` keys.
const SETTINGS: &str = "filesystem.mount_options cpu.governor device.scheduler device.write_cache \
    device.force_unit_access device.atomic_write_bytes_max device.request_count_max \
    device.request_kibibytes_max device.writeback_throttle_us device.no_merges \
    device.completion_affinity device.polled";

/// Reads the version of a component from a run, if the run recorded it.
type Version = fn(&Entry) -> Option<&String>;

/// The names of the versions that do not prevent a comparison, but may move metrics.
const VERSIONS: [(&str, Version); 3] = [
    ("device.firmware", |run| run.machine_facts.get("device.firmware")),
    ("cpu.microcode", |run| run.machine_facts.get("cpu.microcode")),
    ("Kafka", |run| run.kafka_version.as_ref()),
];

fn is_setting(key: &str) -> bool {
    (key.starts_with("kernel.") && key != MEMORY)
        || SETTINGS.split(' ').any(|setting| setting == key)
}

/// Returns whether the machines of two runs differ at most in their software and settings.
pub(super) fn is_same_hardware(one: &Entry, other: &Entry) -> bool {
    differences(&one.machine_facts, &other.machine_facts).all(|(key, ..)| is_setting(key))
}

/// Maps the digest of each machine in `runs` to the earliest digest with the same hardware and
/// cluster, so that a changed setting does not start a new series. Digests between which the runs
/// keep alternating are left out.
pub(super) fn hosts<'a>(runs: &[&'a Entry]) -> BTreeMap<&'a str, &'a str> {
    let mut hosts: Vec<&Entry> = Vec::new();
    let mut host_of = BTreeMap::new();
    // The latest runs are visited first, because earlier releases did not record the cluster.
    for run in runs.iter().copied().rev().filter(|run| !run.machine_facts.is_empty()) {
        let is_same = |host: &&Entry| {
            is_same_cluster(host.cluster.as_ref(), run.cluster.as_ref())
                && is_same_hardware(host, run)
        };
        host_of.entry(run.machine.as_str()).or_insert_with(|| {
            hosts.iter().position(is_same).unwrap_or_else(|| {
                hosts.push(run);
                hosts.len() - 1
            })
        });
    }
    let mut first_of = BTreeMap::new();
    for host in 0..hosts.len() {
        let machines = runs.iter().copied().map(|run| run.machine.as_str());
        let machines: Vec<_> =
            machines.filter(|machine| host_of.get(machine) == Some(&host)).collect();
        if !alternates(&machines) {
            first_of.extend(machines.iter().map(|machine| (*machine, machines[0])));
        }
    }
    first_of
}

/// Returns whether `values` change more than twice per distinct value, which is more than trying
/// and reverting each value would explain.
pub(super) fn alternates(values: &[&str]) -> bool {
    let distinct = values.iter().collect::<BTreeSet<_>>().len();
    values.windows(2).filter(|pair| pair[0] != pair[1]).count() > 2 * distinct
}

/// Returns the index of each run whose environment differs from that of the run before, with a
/// description of the difference. A fact that keeps alternating, as in a pool of CI runners, is left
/// out.
pub(super) fn changes(runs: &[&Entry]) -> Vec<(usize, String)> {
    let mut found: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    let mut add = |at: usize, key: &str, before: &str, after: &str| {
        found.entry(at).or_default().push(format!("{key} {before} -> {after}"));
    };
    let facts = runs.iter().map(|run| &run.machine_facts).enumerate();
    let facts: Vec<_> = facts.filter(|(_, facts)| !facts.is_empty()).collect();
    let mut changes_of: BTreeMap<&str, Vec<(usize, &str, &str)>> = BTreeMap::new();
    for pair in facts.windows(2) {
        for (key, before, after) in differences(pair[0].1, pair[1].1) {
            changes_of.entry(key).or_default().push((pair[1].0, before, after));
        }
    }
    for (key, changes) in changes_of {
        let later = changes.iter().map(|(_, _, after)| *after);
        let values: Vec<&str> = [changes[0].1].into_iter().chain(later).collect();
        if !alternates(&values) {
            changes.into_iter().for_each(|(at, before, after)| add(at, key, before, after));
        }
    }
    for (key, version) in VERSIONS {
        let known =
            runs.iter().enumerate().filter_map(|(at, run)| Some((at, version(run)?.as_str())));
        let (positions, versions): (Vec<usize>, Vec<&str>) =
            known.filter(|(_, version)| *version != UNKNOWN).unzip();
        if alternates(&versions) {
            continue;
        }
        for (pair, at) in versions.windows(2).zip(positions.into_iter().skip(1)) {
            if pair[0] != pair[1] {
                add(at, key, pair[0], pair[1]);
            }
        }
    }
    found.into_iter().map(|(at, what)| (at, what.join("; "))).collect()
}
