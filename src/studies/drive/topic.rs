//! Holds the user's choices for the topic. For a new topic, chooses the replication factor and the
//! min ISR, and places the replicas.

use std::collections::BTreeMap;

use crate::kafka::types::BrokerId;
use crate::load::client::endpoint::Endpoint;
use crate::load::client::inspection::Defaults;

/// The replication factor that Kafka's documentation advises.
const USUAL_REPLICAS: u32 = 3;

pub(crate) const CLEANUP_KEY: &str = "cleanup.policy";
pub(crate) const MIN_ISR_KEY: &str = "min.insync.replicas";

/// Which topics get the load.
#[derive(Clone, Debug)]
pub(crate) enum TopicChoice {
    /// The run creates new topics. The map has the user's topic settings, which override ackmark's.
    New(BTreeMap<String, String>),
    Given {
        name: String,
        mixes_records: bool,
    },
}

impl TopicChoice {
    pub(crate) fn given(&self) -> Option<&str> {
        match self {
            TopicChoice::New(_) => None,
            TopicChoice::Given { name, .. } => Some(name),
        }
    }

    pub(crate) fn settings(&self) -> BTreeMap<String, String> {
        match self {
            TopicChoice::New(settings) => settings.clone(),
            TopicChoice::Given { .. } => BTreeMap::new(),
        }
    }
}

/// The values of `--replication-factor` and `--min-isr`, if the user gave them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replication {
    pub(crate) replication_factor: Option<u32>,
    pub(crate) min_isr: Option<u32>,
}

impl Replication {
    pub(crate) fn check(&self) -> Result<(), String> {
        match self.min_isr.zip(self.replication_factor) {
            Some((min_isr, replicas)) if min_isr > replicas => Err(format!(
                "--min-isr {min_isr}: must be at most --replication-factor, which is {replicas}"
            )),
            _ => Ok(()),
        }
    }

    /// Chooses the replication factor and the min ISR for a cluster with `brokers` brokers,
    /// counting those that are down.
    pub(super) fn choose(&self, brokers: u32, defaults: &Defaults) -> (u32, u32) {
        let least_isr = self.min_isr.or(defaults.min_isr).unwrap_or(1);
        let usual = brokers.clamp(1, USUAL_REPLICAS).max(defaults.replication_factor.unwrap_or(1));
        let replicas = self.replication_factor.unwrap_or(usual.max(least_isr));
        let usual_isr = (replicas.min(USUAL_REPLICAS) - 1).max(least_isr).clamp(1, replicas);
        (replicas, self.min_isr.unwrap_or(usual_isr))
    }
}

/// Returns one replica list per broker, with that broker as the leader. The partitions cycle
/// through the lists.
///
/// The brokers are arranged in a ring in which each rack is spread evenly. A leader's followers are
/// the next brokers in the racks that it has used least. A slow follower can then be identified
/// from the set of leaders that it delays.
pub(super) fn assignment(brokers: &[&Endpoint], replicas: usize) -> Vec<Vec<BrokerId>> {
    let mut racks: BTreeMap<Option<&str>, Vec<&Endpoint>> = BTreeMap::new();
    for &broker in brokers {
        racks.entry(broker.rack.as_deref()).or_default().push(broker);
    }
    let mut ring = Vec::new();
    for rack in racks.values() {
        let position = |rank: usize| (rank as f64 + 0.5) / rack.len() as f64;
        ring.extend(rack.iter().enumerate().map(|(rank, broker)| (position(rank), *broker)));
    }
    ring.sort_by(|a, b| a.0.total_cmp(&b.0));
    let led_by = |leader: usize| {
        let mut left: Vec<_> = ring.iter().map(|(_, broker)| *broker).collect();
        left.rotate_left(leader);
        let mut chosen: Vec<&Endpoint> = Vec::new();
        while chosen.len() < replicas {
            let in_rack = |index: &usize| {
                chosen.iter().filter(|other| other.rack == left[*index].rack).count()
            };
            let Some(next) = (0..left.len()).min_by_key(in_rack) else { break };
            chosen.push(left.remove(next));
        }
        chosen.iter().map(|broker| BrokerId(broker.id)).collect::<Vec<_>>()
    };
    (0..ring.len()).map(led_by).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn replication_is_weaker_than_usual_or_than_the_defaults_only_if_asked() {
        let unset = (None, None);
        for (brokers, defaults, asked, chosen) in [
            (1, unset, unset, (1, 1)),
            (2, unset, unset, (2, 1)),
            (9, (Some(1), Some(1)), unset, (3, 2)),
            (1, (Some(3), Some(2)), unset, (3, 2)),
            (6, (Some(4), Some(3)), unset, (4, 3)),
            (2, (Some(1), Some(2)), unset, (2, 2)),
            (3, (Some(3), Some(2)), (Some(1), None), (1, 1)),
            (3, (Some(3), Some(2)), (None, Some(1)), (3, 1)),
            (5, unset, (None, Some(4)), (4, 4)),
        ] {
            let flags = Replication { replication_factor: asked.0, min_isr: asked.1 };
            let defaults = Defaults {
                replication_factor: defaults.0,
                min_isr: defaults.1,
                ..Defaults::default()
            };
            assert_eq!(
                flags.choose(brokers, &defaults),
                chosen,
                "{brokers} {defaults:?} {flags:?}"
            );
        }
        assert!(Replication { replication_factor: Some(2), min_isr: Some(3) }.check().is_err());
    }

    #[test]
    fn every_broker_leads_and_replicas_span_as_many_racks_as_they_can() {
        for (racks, is_even) in [
            ("aaaa", true),
            ("baba", true),
            ("aaabbbccc", true),
            ("aabc", false),
            ("aaaaab", false),
        ] {
            let endpoint = |(id, rack): (i32, char)| Endpoint {
                id,
                address: String::new(),
                rack: Some(rack.into()),
            };
            let brokers: Vec<_> = (0..).zip(racks.chars()).map(endpoint).collect();
            for replicas in 1..=4 {
                let lists = assignment(&brokers.iter().collect::<Vec<_>>(), replicas);
                assert_eq!(
                    lists.iter().map(|list| list[0]).collect::<BTreeSet<_>>().len(),
                    racks.len()
                );
                for list in &lists {
                    let used: BTreeSet<_> =
                        list.iter().map(|id| racks.as_bytes()[id.0 as usize]).collect();
                    assert_eq!(
                        used.len(),
                        replicas.min(racks.bytes().collect::<BTreeSet<_>>().len())
                    );
                    assert_eq!(list.iter().collect::<BTreeSet<_>>().len(), replicas);
                    let held = lists.iter().filter(|other| other.contains(&list[0])).count();
                    assert!(held == replicas || !is_even, "{racks}: {lists:?}");
                }
            }
        }
    }
}
