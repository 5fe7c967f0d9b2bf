//! Gives every cell's topic the same replica assignment on a cluster that the run starts.
//!
//! Left to itself, a controller starts each new topic at a different broker. Cells would then
//! differ in their leader's disk, CPUs and distance to the controller. A fault that names a broker
//! would also hit a leader in one cell and a follower in the next. The results would not show these
//! differences as a factor.

use crate::config::workload::{Cluster, Site};
use crate::kafka::types::BrokerId;
use crate::kafka::types::striping::thread_of;

/// Returns one replica list per broker, each spanning as many zones as it can.
///
/// With `are_apart`, the brokers have a network delay between them, and the first list's leader is
/// outside the first controller's zone, as most leaders in a real cluster are. Otherwise broker 1
/// leads the first list. A controller also lets broker 1 lead its first topic, so results stay
/// comparable with those of releases that left the assignment to the controller.
pub(super) fn assignment(cluster: &Cluster, are_apart: bool) -> Vec<Vec<BrokerId>> {
    let zone = |id: &BrokerId| cluster.zone_of(Site::Broker(*id));
    let in_zone_of = |id: &BrokerId, others: &[BrokerId]| {
        others.iter().filter(|other| zone(other) == zone(id)).count()
    };
    let by_id: Vec<_> = (1..).map(BrokerId).take(cluster.brokers).collect();
    // Order the brokers so that zones alternate, which gives all brokers equal numbers of follower
    // replicas. Broker 1, which is in the first controller's zone, stays first.
    let mut brokers = by_id.clone();
    brokers.sort_by_cached_key(|id| in_zone_of(id, &by_id[..id.0 as usize]));
    let led_by = |position: usize| {
        let (mut left, mut replicas) = (brokers.clone(), Vec::new());
        left.rotate_left(position + usize::from(are_apart));
        while replicas.len() < cluster.replication_factor
            && let Some(index) =
                (0..left.len()).min_by_key(|&index| in_zone_of(&left[index], &replicas))
        {
            replicas.push(left.remove(index));
        }
        replicas
    };
    (0..brokers.len()).map(led_by).collect()
}

/// Returns one of the replica `lists` for each partition of a topic on Apache Kafka, so that each
/// leader's partitions are spread evenly over a follower's `fetchers`.
///
/// Kafka gives partition `p` to the fetcher `(31 * hash(topic) + p) % fetchers`. If the leaders took
/// turns too, and the two counts had a common factor, some fetchers would get none of a leader's
/// partitions. ackmark's brokers avoid that in their choice of a shard, and need leaders in turn.
pub(super) fn across_fetchers(
    lists: &[Vec<BrokerId>],
    partitions: u32,
    fetchers: u32,
) -> Vec<Vec<BrokerId>> {
    let list_of = |partition: usize| thread_of(partition, lists.len(), fetchers as usize);
    (0..partitions as usize).map(|partition| lists[list_of(partition)].clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::workload::Workload;

    #[test]
    fn every_broker_leads_and_the_first_leader_is_away_from_the_controller() {
        for (keys, expected) in [
            ("", &[[2, 3], [3, 1], [1, 2]][..]),
            ("zones = 'a,a,b'", &[[3, 2], [2, 3], [1, 3]]),
            ("zones = 'a,a,b,b'\nbrokers = 4", &[[3, 2], [2, 4], [4, 1], [1, 3]]),
        ] {
            let text = format!("name = 't'\n[cluster]\nreplication_factor = 2\n{keys}");
            let cluster = Workload::from_text("t.toml".as_ref(), &text).unwrap().cluster;
            let expected: Vec<_> = expected.iter().map(|ids| ids.map(BrokerId).to_vec()).collect();
            assert_eq!(assignment(&cluster, true), expected, "{keys}");
        }
    }

    #[test]
    fn on_kafka_the_leaders_and_each_leader_s_fetchers_get_equal_numbers_of_partitions() {
        let is_even =
            |counts: &[u32]| counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1;
        for (brokers, fetchers) in (1..=6_usize).flat_map(|b| (1..=9_usize).map(move |f| (b, f))) {
            let lists: Vec<_> = (0..brokers).map(|id| vec![BrokerId(id as i32)]).collect();
            let placed = across_fetchers(&lists, 120, fetchers as u32);
            assert_eq!(placed[..brokers], lists[..]);
            let (mut led, mut fetched) = (vec![0; brokers], vec![vec![0; fetchers]; brokers]);
            for (partition, replicas) in placed.iter().enumerate() {
                let leader = replicas[0].0 as usize;
                led[leader] += 1;
                fetched[leader][partition % fetchers] += 1;
                assert!(is_even(&led) && is_even(&fetched[leader]), "{fetched:?}");
            }
        }
    }

    #[test]
    fn on_one_machine_the_brokers_lead_in_the_order_of_their_ids() {
        let text = "name = 't'\n[cluster]\nreplication_factor = 2\nbrokers = 4";
        let cluster = Workload::from_text("t.toml".as_ref(), text).unwrap().cluster;
        let expected = [[1, 2], [2, 3], [3, 4], [4, 1]].map(|ids| ids.map(BrokerId).to_vec());
        assert_eq!(assignment(&cluster, false), expected);
    }
}
