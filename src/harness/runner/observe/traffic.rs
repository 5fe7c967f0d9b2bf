//! Computes a cell's network traffic from the brokers' counters before and after it.

use crate::analysis::results::traffic::{Flow, summed};
use crate::kafka::types::{Exchange, Purpose, Volume};
use crate::load::client::traffic::BrokerTraffic;

/// Returns the traffic between zones from the sample `before` to the sample `after`. The result is
/// empty if a broker restarted or is gone, since its counters are then lost.
///
/// A peer that named no zone is assumed to be in the zone `controllers` if it is a controller, and
/// otherwise to be the load generator, in the zone `home`.
pub(crate) fn flows(
    before: &[BrokerTraffic],
    after: &[BrokerTraffic],
    (home, controllers): (Option<&str>, Option<&str>),
) -> Vec<Flow> {
    let is_whole = before.iter().all(|then| {
        let now = after.iter().find(|now| now.broker == then.broker);
        // A broker has no epoch before it registers.
        now.is_some_and(|now| then.epoch.is_none() || then.epoch == now.epoch)
    });
    if !is_whole {
        return Vec::new();
    }
    let flows = after.iter().flat_map(|now| {
        let then = before.iter().find(|then| then.broker == now.broker);
        let then = then.map_or(&[][..], |then| &then.exchanges);
        now.exchanges.iter().flat_map(|exchange| {
            let Exchange { zone, purpose, received, sent } = since(exchange, then);
            let unnamed = if purpose == Purpose::Controller { controllers } else { home };
            let far = zone.or(unnamed.map(str::to_owned));
            [(&far, &now.zone, received), (&now.zone, &far, sent)]
                .map(|(from, to, volume)| flow(purpose, from, to, volume))
        })
    });
    summed(flows.filter(|flow| flow.messages > 0))
}

fn since(now: &Exchange, before: &[Exchange]) -> Exchange {
    let is_same = |then: &&Exchange| (&then.zone, then.purpose) == (&now.zone, now.purpose);
    let Some(then) = before.iter().find(is_same) else { return now.clone() };
    Exchange {
        received: now.received.since(then.received),
        sent: now.sent.since(then.sent),
        ..now.clone()
    }
}

fn flow(purpose: Purpose, from: &Option<String>, to: &Option<String>, volume: Volume) -> Flow {
    Flow {
        purpose: purpose.name().to_owned(),
        from_zone: from.clone(),
        to_zone: to.clone(),
        messages: volume.messages,
        bytes: volume.bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{BrokerEpoch, BrokerId};

    /// Returns a broker's counters for one `purpose`, given the bytes received and the bytes sent.
    fn broker(
        id: i32,
        epoch: i64,
        zone: Option<&str>,
        purpose: Purpose,
        bytes: [u64; 2],
    ) -> BrokerTraffic {
        let [received, sent] = bytes.map(|bytes| Volume { messages: bytes / 10, bytes });
        BrokerTraffic {
            broker: BrokerId(id),
            epoch: Some(BrokerEpoch(epoch)),
            zone: Some(["a", "b"][id as usize - 1].to_owned()),
            exchanges: vec![Exchange { zone: zone.map(str::to_owned), purpose, received, sent }],
        }
    }

    #[test]
    fn what_was_counted_before_is_taken_off_and_each_way_is_a_flow() {
        let before = [broker(1, 5, None, Purpose::Produce, [100, 10])];
        let after = [
            broker(1, 5, None, Purpose::Produce, [1_100, 30]),
            broker(2, 6, Some("a"), Purpose::Replication, [30, 40]),
        ];
        let told: Vec<_> = flows(&before, &after, (Some("b"), None))
            .into_iter()
            .map(|flow| (flow.purpose, flow.from_zone, flow.to_zone, flow.messages, flow.bytes))
            .collect();
        let flow = |purpose: &str, from: &str, to: &str, bytes| {
            (purpose.to_owned(), Some(from.to_owned()), Some(to.to_owned()), bytes / 10, bytes)
        };
        let expected = [
            flow("produce", "a", "b", 20),
            flow("produce", "b", "a", 1_000),
            flow("replication", "a", "b", 30),
            flow("replication", "b", "a", 40),
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn a_broker_that_began_anew_leaves_no_figures() {
        let counted = |epoch| [broker(1, epoch, None, Purpose::Produce, [100, 10])];
        assert!(flows(&counted(5), &counted(9), (None, None)).is_empty());
        assert!(flows(&counted(5), &[], (None, None)).is_empty());
    }
}
