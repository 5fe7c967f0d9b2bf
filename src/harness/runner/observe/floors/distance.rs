//! Adds emulated round trips between zones to a latency floor.

use std::time::Duration;

use crate::analysis::results::observed::evidence::Crossings;
use crate::analysis::results::schema::Floor;
use crate::config::workload::{Cluster, Site};
use crate::kafka::types::{Acks, BrokerId};

/// Returns how many round trips between zones an acknowledgement needs in the median partition, for
/// `acks=1` and for `acks=all`. `partitions` yields each partition's leader and replicas.
pub(crate) fn crossings(
    cluster: &Cluster,
    partitions: impl Iterator<Item = (BrokerId, Vec<BrokerId>)>,
) -> Crossings {
    let of_partition = |(leader, replicas): (BrokerId, Vec<BrokerId>)| {
        let is_far = |site| cluster.are_apart(Site::Broker(leader), site);
        let to_leader = u32::from(is_far(Site::Driver));
        let to_followers = u32::from(replicas.into_iter().map(Site::Broker).any(is_far));
        (to_leader, to_leader + to_followers)
    };
    let (leader, all): (Vec<u32>, Vec<u32>) = partitions.map(of_partition).unzip();
    let lower_median = |mut counts: Vec<u32>| {
        counts.sort_unstable();
        counts.get(counts.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    };
    Crossings { leader: lower_median(leader), all: lower_median(all) }
}

/// Adds the emulated round trips between zones to `floor`, a lower bound on latency. `repeats`
/// yields each repeat's number of such round trips, and the lowest is used so that the bound holds
/// for all repeats.
pub(crate) fn with_distance(
    mut floor: Floor,
    acks: Acks,
    has_store: bool,
    zone_rtt: Duration,
    repeats: impl Iterator<Item = Crossings>,
) -> Floor {
    let trips = |crossings: Crossings| match acks {
        // With an object store, a follower in another zone makes one more round trip, to the
        // leader's bucket.
        Acks::All => crossings.all + u32::from(has_store && crossings.all > crossings.leader),
        _ => crossings.leader,
    };
    let count = repeats.map(trips).min();
    let Some(count @ 1..) = count.filter(|_| !zone_rtt.is_zero()) else { return floor };
    let part_ns = zone_rtt.as_nanos() as u64;
    floor.parts_ns.insert("zone_round_trip".to_owned(), part_ns);
    floor.floor_ns += u64::from(count) * part_ns;
    floor.formula += &if count == 1 { " + Z".to_owned() } else { format!(" + {count}Z") };
    floor
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::workload::Workload;

    #[test]
    fn a_floor_gains_the_round_trips_of_the_median_partition() {
        for (zones, leaders, expected) in [
            ("", &[1][..], [("R + Z", 1_100), ("R + 2Z", 2_100)]),
            ("a,b,c", &[1], [("R", 100), ("R + Z", 1_100)]),
            ("a,b,c", &[1, 2], [("R", 100), ("R + Z", 1_100)]),
            ("a,b,c", &[1, 2, 3], [("R + Z", 1_100), ("R + 2Z", 2_100)]),
            ("a", &[2], [("R", 100), ("R", 100)]),
        ] {
            let text = format!("name = 't'\ncluster.zones = '{zones}'");
            let cluster = Workload::from_text(Path::new("t.toml"), &text).unwrap().cluster;
            let replicas = [1, 2, 3].map(BrokerId).to_vec();
            let found =
                crossings(&cluster, leaders.iter().map(|id| (BrokerId(*id), replicas.clone())));
            for (acks, expected) in [Acks::Leader, Acks::All].into_iter().zip(expected) {
                let parts_ns = Default::default();
                let floor = Floor { formula: "R".to_owned(), parts_ns, floor_ns: 100, ratio: None };
                let floor = with_distance(
                    floor,
                    acks,
                    false,
                    Duration::from_micros(1),
                    [found].into_iter(),
                );
                assert_eq!(
                    (floor.formula.as_str(), floor.floor_ns),
                    expected,
                    "{text} {leaders:?}"
                );
            }
        }
    }
}
