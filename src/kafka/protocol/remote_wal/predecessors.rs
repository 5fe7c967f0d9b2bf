//! Tracks the zone of each partition's previous leader, and whether that zone's bucket is lost.
//!
//! The index of stored objects cannot show this. It forgets an object once every replica has its
//! records, so it is empty after a clean failover or a pause in the load.

use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::types::TopicPartition;

#[derive(Debug)]
struct Predecessor {
    zone: String,
    bucket: Check,
}

/// The state of a check whether a bucket is readable. Each election gets a new check, because an
/// earlier result may be stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    NotStarted,
    InFlight,
    Done { is_lost: bool },
}

/// The previous leader's zone for each partition. An entry exists from when this broker follows
/// that leader until it has replaced it and has uploaded again whatever was lost.
#[derive(Debug, Default)]
pub(crate) struct Predecessors {
    partitions: BTreeMap<TopicPartition, Predecessor>,
    /// Zones whose buckets are to be checked.
    wanted: BTreeSet<String>,
}

impl Predecessors {
    pub(super) fn insert(&mut self, id: TopicPartition, zone: &str) {
        self.partitions
            .insert(id, Predecessor { zone: zone.to_owned(), bucket: Check::NotStarted });
    }

    pub(super) fn contains(&self, id: TopicPartition) -> bool {
        self.partitions.contains_key(&id)
    }

    pub(super) fn remove(&mut self, id: TopicPartition) {
        self.partitions.remove(&id);
    }

    /// Returns whether the previous leader used a bucket in a zone other than `own_zone`, and that
    /// bucket is lost. The first call starts a check, and `None` is returned until the check is
    /// done.
    pub(super) fn is_lost(&mut self, id: TopicPartition, own_zone: Option<&str>) -> Option<bool> {
        let elsewhere =
            |predecessor: &&mut Predecessor| Some(predecessor.zone.as_str()) != own_zone;
        let Some(predecessor) = self.partitions.get_mut(&id).filter(elsewhere) else {
            return Some(false);
        };
        match predecessor.bucket {
            Check::Done { is_lost } => return Some(is_lost),
            Check::InFlight => {}
            Check::NotStarted => {
                predecessor.bucket = Check::InFlight;
                self.wanted.insert(predecessor.zone.clone());
            }
        }
        None
    }

    /// Returns the zones whose buckets to check now. [`Predecessors::checked`] must follow for
    /// each.
    pub(crate) fn take_checks(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.wanted)
    }

    pub(crate) fn checked(&mut self, zone: &str, is_lost: bool) {
        for predecessor in self.partitions.values_mut() {
            if predecessor.zone == zone && predecessor.bucket == Check::InFlight {
                predecessor.bucket = Check::Done { is_lost };
            }
        }
    }
}
