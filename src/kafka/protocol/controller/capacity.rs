//! Checks that brokers have the file descriptors and disk space for a new topic, counting replicas
//! that are assigned but not created yet.
//!
//! A broker that runs out later does not recover, since its directory is just as full at the next
//! start, so the topic is rejected up front. If replicas take no resources before their first
//! record, existing empty ones do not count. Kafka leaves such rules to
//! `create.topic.policy.class.name`, whose error code POLICY_VIOLATION is used here.

use std::collections::BTreeMap;

use super::{Controller, Refusal};
use crate::kafka::types::{BrokerId, ErrorCode};

/// Open files of an active replica: two for its active segment (writes and background syncs), and
/// two for the next one while it is prepared.
pub const FILES_PER_REPLICA: u64 = 4;
/// The divisor of the open-file limit that gives the files reserved for connections and read-only
/// segments: a quarter of the limit.
const RESERVED_FILES_DIVISOR: u64 = 4;
/// The maximum number of open files per connection.
const FILES_PER_CONNECTION: u64 = 2;

/// A broker's capacity for replicas, from its last heartbeat. A broker that reports none is not
/// limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resources {
    /// The broker's RLIMIT_NOFILE, less the files reserved for a raised connection limit.
    pub open_files_max: u64,
    /// The id of the file system that holds the broker's data directory. Brokers that share a file
    /// system report the same id.
    pub disk: u64,
    /// Free bytes on that file system.
    pub free_bytes: u64,
    /// The disk space that the broker preallocates for each new replica, in bytes. Zero means that
    /// a new replica takes neither disk space nor open files before its first record.
    pub replica_bytes: u64,
    /// The number of replicas that already hold their disk space and files.
    pub replicas: u64,
}

/// Returns the number of active replicas that fit into a limit of `open_files_max` open files.
pub fn replicas_max(open_files_max: u64) -> u64 {
    (open_files_max - open_files_max / RESERVED_FILES_DIVISOR) / FILES_PER_REPLICA
}

/// Returns the connection limit for a limit of `open_files_max` open files; at least 1.
///
/// By default, connections get an eighth of the files. A configured limit of `asked` connections,
/// at `files_each` files per connection, may take up to three quarters. [`limit_beside`] then gives
/// the file limit for replicas.
pub fn connections_max(open_files_max: u64, files_each: u64, asked: Option<u64>) -> u64 {
    let usual = (open_files_max / RESERVED_FILES_DIVISOR / 2 / FILES_PER_CONNECTION).max(1);
    asked.map_or(usual, |asked| asked.min((open_files_max / 4 * 3 / files_each).max(1)))
}

/// Returns the open-file limit to pass to [`replicas_max`] when connections take `connection_files`
/// files, instead of their default share of one eighth of `open_files_max`.
pub fn limit_beside(open_files_max: u64, connection_files: u64) -> u64 {
    let left = open_files_max.saturating_sub(connection_files);
    open_files_max.min(left.saturating_add(left / 7))
}

/// One broker's capacity and replica counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The broker id.
    pub broker: BrokerId,
    /// The capacity that the broker reported.
    pub resources: Resources,
    /// The number of replicas already assigned to the broker, whether opened or not.
    pub assigned: u64,
    /// The number of replicas that the request would add to the broker.
    pub new: u64,
}

/// Checks that every broker can hold its new replicas. `loads` must include all brokers that report
/// resources, even those without new replicas, since they may share a disk.
///
/// # Errors
/// A message with the first limit exceeded and its remedy.
pub fn check_room(loads: &[Load]) -> Result<(), String> {
    for Load { broker, resources, assigned, new } in loads.iter().filter(|load| load.new > 0) {
        let files = resources.open_files_max;
        let most = replicas_max(files);
        let holding = match resources.replica_bytes {
            0 => resources.replicas,
            _ => *assigned,
        };
        if holding.saturating_add(*new) > most {
            return Err(format!(
                "broker {broker} may have {files} files open, which is enough for {most} replicas \
                 with records; it has {holding} and would get {new} more: ask for fewer partitions, \
                 or raise its limit (`ulimit -n` or LimitNOFILE), or lower its connections_max, and restart it"
            ));
        }
    }
    let mut disks: BTreeMap<u64, Vec<&Load>> = BTreeMap::new();
    for load in loads {
        disks.entry(load.resources.disk).or_default().push(load);
    }
    for on_disk in disks.values().filter(|loads| loads.iter().any(|load| load.new > 0)) {
        let bytes = |count: fn(&Load) -> u64| {
            let each =
                on_disk.iter().map(|load| count(load).saturating_mul(load.resources.replica_bytes));
            each.fold(0, u64::saturating_add)
        };
        let promised = bytes(|load| load.assigned.saturating_sub(load.resources.replicas));
        let new = bytes(|load| load.new);
        let free = on_disk.iter().map(|load| load.resources.free_bytes).min().unwrap_or(0);
        if promised.saturating_add(new) > free {
            let brokers: Vec<String> = on_disk.iter().map(|load| load.broker.to_string()).collect();
            return Err(format!(
                "the disk of broker {} has {} MiB free, of which {} MiB are promised to replicas \
                 that were created before; the new ones reserve {} MiB: ask for fewer partitions, \
                 lower log.segment_bytes, or free space",
                brokers.join(", "),
                free >> 20,
                promised >> 20,
                new >> 20,
            ));
        }
    }
    Ok(())
}

impl Controller {
    /// Rejects new replicas that would exceed a broker's reported capacity. `new` yields the broker
    /// id of each new replica.
    pub(super) fn check_resources<'a>(
        &self,
        new: impl Iterator<Item = &'a BrokerId>,
    ) -> Result<(), Refusal> {
        if self.sessions.resources().next().is_none() {
            // No broker reports limits, so skip counting all partitions.
            return Ok(());
        }
        let new = counts(new);
        let partitions = self.cluster.metadata.partitions();
        let assigned = counts(partitions.flat_map(|(_, partition)| &partition.replicas));
        let of =
            |counts: &BTreeMap<BrokerId, u64>, broker| counts.get(&broker).copied().unwrap_or(0);
        let load = |(broker, resources)| Load {
            broker,
            resources,
            assigned: of(&assigned, broker),
            new: of(&new, broker),
        };
        let loads: Vec<Load> = self.sessions.resources().map(load).collect();
        check_room(&loads).map_err(|message| Refusal::new(ErrorCode::PolicyViolation, message))
    }
}

fn counts<'a>(replicas: impl Iterator<Item = &'a BrokerId>) -> BTreeMap<BrokerId, u64> {
    let mut counts = BTreeMap::new();
    for &broker in replicas {
        *counts.entry(broker).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn load(broker: i32, disk: u64, assigned: u64, new: u64) -> Load {
        let resources = Resources {
            open_files_max: 1024,
            disk,
            free_bytes: 6000 * MIB,
            replica_bytes: 64 * MIB,
            replicas: 0,
        };
        Load { broker: BrokerId(broker), resources, assigned, new }
    }

    #[test]
    fn open_files_bound_what_a_broker_is_given() {
        let roomy = |load: Load| Load {
            resources: Resources { free_bytes: u64::MAX, ..load.resources },
            ..load
        };
        assert_eq!(check_room(&[roomy(load(1, 1, 92, 100))]), Ok(()));
        let said = check_room(&[roomy(load(1, 1, 93, 100))]).expect_err("one too many");
        for word in ["broker 1", "1024 files", "192 replicas", "has 93", "100 more", "ulimit -n"] {
            assert!(said.contains(word), "{word}: {said}");
        }
        assert_eq!(check_room(&[roomy(load(1, 1, 700, 0))]), Ok(()), "it gets nothing");
        assert!(check_room(&[roomy(load(1, 1, 192, 1))]).is_err(), "one more");
    }

    #[test]
    fn replicas_without_records_take_no_files() {
        let Load { resources, .. } = load(1, 1, 0, 0);
        let resources = Resources { replica_bytes: 0, replicas: 92, ..resources };
        let idle = Load { resources, ..load(1, 1, 10_000, 100) };
        assert_eq!(check_room(&[idle]), Ok(()));
        assert!(check_room(&[Load { new: 101, ..idle }]).is_err(), "these may all be written to");
    }

    #[test]
    fn what_was_promised_counts_against_the_free_space() {
        assert_eq!(check_room(&[load(1, 1, 0, 93)]), Ok(()));
        assert_eq!(check_room(&[load(1, 1, 43, 50)]), Ok(()));
        let said = check_room(&[load(1, 1, 44, 50)]).expect_err("64 MiB too many");
        for word in ["broker 1", "6000 MiB free", "2816 MiB are promised", "3200 MiB"] {
            assert!(said.contains(word), "{word}: {said}");
        }
        let mut opened = load(1, 1, 44, 50);
        opened.resources.replicas = 44;
        assert_eq!(check_room(&[opened]), Ok(()), "those took theirs already");
    }

    #[test]
    fn brokers_on_one_disk_share_its_free_space() {
        let apart = [load(1, 1, 0, 60), load(2, 2, 0, 60), load(3, 3, 0, 60)];
        assert_eq!(check_room(&apart), Ok(()));
        let together =
            apart.map(|load| Load { resources: Resources { disk: 1, ..load.resources }, ..load });
        let said = check_room(&together).expect_err("11 GiB of 6");
        assert!(said.contains("broker 1, 2, 3"), "{said}");
        // Space promised to another broker on the same disk counts too.
        let [first, second, _] = together;
        let second = Load { assigned: 60, new: 0, ..second };
        assert!(check_room(&[first, second]).is_err());
        assert_eq!(check_room(&[Load { new: 0, ..first }, second]), Ok(()), "nobody gets any");
    }

    #[test]
    fn replicas_and_connections_fit_into_the_open_files_together() {
        for files in [8, 256, 1000, 1024, 20_000, 1 << 20] {
            for (files_each, asked) in [(1, None), (2, None), (1, Some(u64::MAX)), (2, Some(60))] {
                let connections = connections_max(files, files_each, asked) * files_each;
                let replicas = replicas_max(limit_beside(files, connections)) * FILES_PER_REPLICA;
                let all = replicas + connections;
                assert!(all <= files, "{files}: {replicas} + {connections}");
                assert!(all >= files / 4 * 3 || files < 256, "{files} are hardly used: {all}");
            }
        }
    }

    #[test]
    fn a_disk_is_looked_at_only_if_it_gets_a_replica_and_as_it_looks_to_the_poorest_broker() {
        let over = load(1, 1, 120, 0);
        assert_eq!(check_room(&[over]), Ok(()), "it gets nothing");
        assert!(check_room(&[Load { new: 1, ..over }]).is_err());
        let poorer = Resources { free_bytes: 1000 * MIB, ..over.resources };
        let both = [load(1, 1, 0, 10), Load { resources: poorer, ..load(2, 1, 0, 10) }];
        assert!(check_room(&both).is_err());
        let mut exact = load(1, 1, 50, 50);
        exact.resources.replica_bytes = 60 * MIB;
        assert_eq!(check_room(&[exact]), Ok(()), "all of 6000 MiB");
    }

    #[test]
    fn an_eighth_of_the_open_files_is_for_connections_and_one_connection_there_always_is() {
        for (files, connections) in [(0, 1), (8, 1), (1024, 64), (16_384, 1024)] {
            assert_eq!(connections_max(files, 2, None), connections, "{files}");
        }
    }

    #[test]
    fn who_asks_for_more_connections_gets_up_to_three_quarters_of_the_open_files() {
        for (asked, connections) in [(100, 100), (12_000, 12_000), (15_001, 15_000)] {
            assert_eq!(connections_max(20_000, 1, Some(asked)), connections);
        }
        assert_eq!(replicas_max(limit_beside(20_000, 2_500)), 3_750, "as many as ever");
        assert_eq!(replicas_max(limit_beside(20_000, 15_000)), 1_071);
    }
}
