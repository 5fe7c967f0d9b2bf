//! The uncertainty of stages whose timestamps come from the clocks of different hosts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::kafka::types::BrokerId;
use crate::runtime::measure::clocks::Sighting;
use crate::runtime::measure::stage::Stage;

/// The network path to a broker on another host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Link {
    /// The id of the broker at which the path begins. It is absent if the path begins at the load
    /// generator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_broker: Option<i32>,
    /// The id of the broker at which the path ends.
    pub broker: i32,
    /// The shortest round trip that was measured, in nanoseconds.
    pub round_trip_ns: u64,
    /// The largest error of the broker's timestamps after conversion to the clock at the path's
    /// start, in nanoseconds. It is half the round trip, plus the clocks' drift during a repeat.
    pub uncertainty_ns: u64,
}

/// Returns the round-trip time and the clock uncertainty from this host to each broker whose clock
/// is not `own`. They come from readings of the brokers' clocks `before` and `after` a repeat.
pub fn links(
    before: &[(BrokerId, Sighting)],
    after: &[(BrokerId, Sighting)],
    own: crate::kafka::types::ClockId,
) -> Vec<Link> {
    let others = before.iter().filter(|(_, then)| then.clock != own);
    let link = |(broker, then): &(BrokerId, Sighting)| {
        let now = after.iter().find(|(known, now)| known == broker && now.clock == then.clock);
        let now = now.map_or(then, |(_, now)| now);
        let drift_ns = now.ahead_ns.abs_diff(then.ahead_ns);
        Link {
            from_broker: None,
            broker: broker.0,
            round_trip_ns: then.round_trip_ns.min(now.round_trip_ns),
            uncertainty_ns: then.uncertainty_ns().max(now.uncertainty_ns()) + drift_ns,
        }
    };
    others.map(link).collect()
}

/// Merges the links of each path, keeping the shortest round trip and the largest uncertainty.
pub fn merged<'a>(all: impl IntoIterator<Item = &'a Link>) -> Vec<Link> {
    let mut links: BTreeMap<(Option<i32>, i32), Link> = BTreeMap::new();
    for link in all {
        let known = links.entry((link.from_broker, link.broker)).or_insert_with(|| link.clone());
        known.round_trip_ns = known.round_trip_ns.min(link.round_trip_ns);
        known.uncertainty_ns = known.uncertainty_ns.max(link.uncertainty_ns);
    }
    links.into_values().collect()
}

/// Returns the largest clock error of `stage` in nanoseconds, whichever broker leads, or `None` if
/// a single clock times the stage.
pub(super) fn uncertainty_ns(links: &[Link], stage: Stage) -> Option<u64> {
    // Only the load generator's links matter, because all timestamps are converted to its clock.
    let from_driver = links.iter().filter(|link| link.from_broker.is_none());
    let mut widest: Vec<u64> = from_driver.map(|link| link.uncertainty_ns).collect();
    widest.sort_by_key(|&ns| Reverse(ns));
    let sum = widest.iter().take(stage.clocks_set()).sum();
    (sum > 0).then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::ClockId;

    #[test]
    fn a_stage_between_two_hosts_is_as_sure_as_their_clocks() {
        let seen = |clock, ahead_ns, round_trip_ns| Sighting {
            clock: ClockId(clock),
            ahead_ns,
            round_trip_ns,
        };
        let before = [(BrokerId(1), seen(1, 0, 9)), (BrokerId(2), seen(2, 500, 40))];
        let after = [(BrokerId(1), seen(1, 0, 9)), (BrokerId(2), seen(2, 507, 30))];
        let mut links = links(&before, &after, ClockId(1));
        let link = |from_broker, broker, round_trip_ns, uncertainty_ns| Link {
            from_broker,
            broker,
            round_trip_ns,
            uncertainty_ns,
        };
        assert_eq!(links, [link(None, 2, 30, 27)]);
        links.extend([link(None, 3, 10, 5), link(Some(2), 3, 900, 450)]);
        assert_eq!(
            merged(&[links.clone(), vec![link(None, 3, 8, 7)]].concat())[1],
            link(None, 3, 8, 7)
        );
        let sure = |stage| uncertainty_ns(&links, stage);
        assert_eq!(sure(Stage::Send), Some(27));
        assert_eq!(sure(Stage::FetchTransfer), Some(32));
        assert_eq!(sure(Stage::FollowerSync), None);
    }
}
