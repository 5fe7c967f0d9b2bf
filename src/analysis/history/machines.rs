//! Determines which entries of a history were measured on the same machine.
//!
//! Entries that carry their machine's facts are matched as `compare` matches results. Those of
//! earlier releases carry only a digest, which includes the device's name and the exact memory size
//! at that boot. Such an entry belongs to a known machine if that machine's facts give the same
//! digest with the entry's device name and a nearby memory size.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::measure::environment::Cluster;
use crate::runtime::measure::machine::{
    DEVICE_NAME, FORMERLY_UNKNOWN, Facts, MEMORY, UNKNOWN, device_kind, differences,
};

use super::continuity::is_same_cluster;
use super::entry::Entry;

const PAGE_BYTES: usize = 4096;
/// The largest difference, in bytes, between the memory sizes that one machine is assumed to report
/// after different boots.
const MEMORY_DRIFT_BYTES: u64 = 16 << 20;
const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;

/// Gives each entry the [`Entry::machine`] of the first line from the same machine and cluster. An
/// entry whose machine cannot be identified is left unchanged.
pub(super) fn unify(lines: &mut [Entry]) {
    let indices = machine_of_each(lines);
    let mut first: BTreeMap<usize, String> = BTreeMap::new();
    for (entry, index) in lines.iter_mut().zip(indices) {
        let Some(index) = index else { continue };
        // Two different clusters can have the same digest, so it is rehashed until it is unique.
        while !first.contains_key(&index) && first.values().any(|taken| *taken == entry.machine) {
            entry.machine = format!("{:016x}", fnv1a(FNV_OFFSET_BASIS, &entry.machine));
        }
        let digest = first.entry(index).or_insert_with(|| entry.machine.clone());
        entry.machine.clone_from(digest);
    }
}

/// Returns, for each line, the index of its machine among those whose facts are known, or `None` if
/// it matches none.
fn machine_of_each(lines: &[Entry]) -> Vec<Option<usize>> {
    let (described, bare): (Vec<&Entry>, Vec<&Entry>) =
        lines.iter().partition(|line| !line.machine_facts.is_empty());
    // The digests of lines without facts, by machine name. A digest is removed once it is matched
    // to a machine.
    let mut unclaimed: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for entry in bare {
        unclaimed.entry(&entry.machine_name).or_default().insert(&entry.machine);
    }
    let mut machines: Vec<(&Facts, Option<&Cluster>)> = Vec::new();
    let mut of_described = Vec::new();
    let mut index_of: BTreeMap<&str, usize> = BTreeMap::new();
    let mut searched = BTreeSet::new();
    for entry @ Entry { machine_facts: facts, cluster, .. } in described {
        let known = machines.iter().position(|(known, its_cluster)| {
            differences(known, facts).next().is_none()
                && is_same_cluster(*its_cluster, cluster.as_ref())
        });
        let index = known.unwrap_or_else(|| {
            machines.push((facts, None));
            machines.len() - 1
        });
        machines[index].1 = cluster.as_ref().or(machines[index].1);
        of_described.push(index);
        index_of.entry(&entry.machine).or_insert(index);
        for (name, digests) in &mut unclaimed {
            digests.retain(|digest| !index_of.contains_key(digest));
            if digests.is_empty() {
                continue;
            }
            let mut wanted: BTreeMap<u64, &str> = digests
                .iter()
                .filter_map(|hex| Some((u64::from_str_radix(hex, 16).ok()?, *hex)))
                .collect();
            for earlier in earlier_facts(entry, facts, name) {
                let mut search = earlier.clone();
                search.remove(MEMORY);
                if searched.insert((index, search)) {
                    let hashes = hashes_by_memory(&earlier);
                    let found = hashes.iter().filter_map(|hash| wanted.remove(hash));
                    index_of.extend(found.map(|digest| (digest, index)));
                }
            }
        }
    }
    let mut of_described = of_described.into_iter();
    let index = |line: &Entry| match line.machine_facts.is_empty() {
        true => index_of.get(line.machine.as_str()).copied(),
        false => of_described.next(),
    };
    lines.iter().map(index).collect()
}

/// Returns the sets of facts that an earlier release may have recorded on the machine of `entry`,
/// given that it named the machine `name`.
fn earlier_facts(entry: &Entry, facts: &Facts, name: &str) -> Vec<Facts> {
    let (host, device) = entry.machine_name.rsplit_once(" on ").unwrap_or_default();
    let (earlier_host, earlier_device) = name.rsplit_once(" on ").unwrap_or_default();
    let is_same_kind = [UNKNOWN, device_kind(device)].contains(&device_kind(earlier_device));
    if host != earlier_host || !is_same_kind {
        return Vec::new();
    }
    let mut facts = facts.clone();
    if earlier_device == UNKNOWN {
        facts.retain(|key, _| !key.starts_with("device."));
        facts.insert("device".to_owned(), UNKNOWN.to_owned());
    }
    for key in [DEVICE_NAME, "device.partition"] {
        if let Some(value) = facts.get_mut(key) {
            *value = value.replacen(device, earlier_device, 1);
        }
    }
    let without = |keys: &[&str]| {
        let mut facts = facts.clone();
        for (_, value) in facts.iter_mut().filter(|(key, _)| keys.contains(&key.as_str())) {
            UNKNOWN.clone_into(value);
        }
        facts
    };
    let [hypervisor, cpu, driver, model, firmware] = FORMERLY_UNKNOWN;
    let by_device: [&[&str]; 3] = [&[], &[driver], &[driver, model, firmware]];
    let by_cpu: [&[&str]; 3] = [&[], &[hypervisor], &[hypervisor, cpu]];
    let on_any_cpu = |keys: &[&str]| by_cpu.map(|more| without(&[keys, more].concat()));
    by_device.into_iter().flat_map(on_any_cpu).collect()
}

/// Returns the hashes that `facts` would have with each memory size near the recorded one, in steps
/// of a page.
fn hashes_by_memory(facts: &Facts) -> Vec<u64> {
    let text = lines(facts);
    let Some(bytes) = facts.get(MEMORY).and_then(|bytes| bytes.parse::<u64>().ok()) else {
        return vec![fnv1a(FNV_OFFSET_BASIS, &text)];
    };
    let (head, tail) = text.split_once(&format!("{MEMORY}={bytes}")).unwrap_or_default();
    let head = fnv1a(FNV_OFFSET_BASIS, &format!("{head}{MEMORY}="));
    let sizes = bytes.saturating_sub(MEMORY_DRIFT_BYTES)..=bytes.saturating_add(MEMORY_DRIFT_BYTES);
    sizes.step_by(PAGE_BYTES).map(|size| fnv1a(fnv1a(head, &size.to_string()), tail)).collect()
}

/// Hashes the sorted keys and values into sixteen hex digits. Histories store the digest, so the
/// algorithm must not change.
pub(super) fn digest(parts: &BTreeMap<String, String>) -> String {
    format!("{:016x}", fnv1a(FNV_OFFSET_BASIS, &lines(parts)))
}

fn lines(parts: &BTreeMap<String, String>) -> String {
    parts.iter().flat_map(|(key, value)| [key.as_str(), "=", value.as_str(), "\n"]).collect()
}

fn fnv1a(hash: u64, text: &str) -> u64 {
    text.bytes().fold(hash, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
