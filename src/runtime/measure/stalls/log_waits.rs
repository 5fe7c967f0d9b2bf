//! Explains the stalls in which a log held its writes back, while it waited for a segment or for
//! a journal's next file.
//!
//! No thread is blocked meanwhile, and the event loop may be busy with other logs, so samples do
//! not show these waits. The brokers report them instead.

use std::collections::BTreeMap;
use std::ops::Range;

use super::cause::Cause;
use super::finder::Episode;
use super::spans::Spans;
use crate::kafka::types::{Acks, BrokerId};
use crate::runtime::measure::storage::{Awaited, LogWait};

/// The periods in which each broker's logs held their writes back for a segment or for a journal's
/// next file, converted to the load generator's clock.
pub(crate) type LogWaits = BTreeMap<BrokerId, Vec<LogWait>>;

/// Blames a stall on a broker whose logs were waiting for a segment or a journal's file during
/// at least half of the wait of the stall's slowest record. Returns that cause and the broker, or
/// `None` if no broker qualifies. Followers are considered only under `acks=all`.
pub(crate) fn explain(
    episode: &Episode,
    acks: Acks,

    waits: &LogWaits,
) -> Option<(Cause, BrokerId)> {
    use Cause::*;
    let is_on_path = |id: BrokerId| acks == Acks::All || episode.hold.leader == Some(id);
    let candidates = waits.iter().filter(|(id, _)| is_on_path(**id)).flat_map(|(id, own)| {
        [(Awaited::Segment, SegmentWait), (Awaited::Journal, Checkpoint)]
            .map(|(awaited, cause)| (covered_ns(&episode.worst_ns, own, awaited), cause, *id))
    });
    let (time_ns, cause, broker) = candidates.max()?;
    (time_ns >= episode.latency_ns() / 2).then_some((cause, broker))
}

/// Returns the nanoseconds of a record's wait during which some log waited for `awaited`. A log
/// wait that ended after the acknowledgement is ignored, because it did not delay the record.
fn covered_ns(record_ns: &Range<u64>, waits: &[LogWait], awaited: Awaited) -> u64 {
    let inside =
        waits.iter().filter(|wait| wait.awaited == awaited && record_ns.contains(&wait.until_ns));
    inside.map(|wait| wait.from_ns..wait.until_ns).collect::<Spans>().covered_ns(record_ns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::measure::stalls::finder::Hold;

    const LEADER: BrokerId = BrokerId(1);
    const FOLLOWER: BrokerId = BrokerId(2);

    fn episode() -> Episode {
        let hold = Hold { stage: None, length_ns: 100, leader: Some(LEADER) };
        Episode { span_ns: 100..220, worst_ns: 100..200, records: 1, hold, driver_ns: 0 }
    }

    fn waits(broker: BrokerId, awaited: Awaited, spans: &[(u64, u64)]) -> LogWaits {
        let wait = |&(from_ns, until_ns): &(u64, u64)| LogWait { awaited, from_ns, until_ns };
        [(broker, spans.iter().map(wait).collect())].into()
    }

    #[test]
    fn waits_must_cover_half_of_the_record_s_and_end_before_it() {
        for (spans, is_named) in [
            (&[(90, 195)][..], true),
            (&[(160, 190), (110, 140)], true),
            (&[(110, 140), (115, 145), (120, 130)], false),
            (&[(0, 130)], false),
            (&[(90, 300)], false),
        ] {
            let waits = waits(FOLLOWER, Awaited::Segment, spans);
            let found = explain(&episode(), Acks::All, &waits);
            assert_eq!(found, is_named.then_some((Cause::SegmentWait, FOLLOWER)), "{spans:?}");
        }
    }

    #[test]
    fn a_wait_is_named_only_on_the_record_s_path() {
        let found = |broker| {
            explain(&episode(), Acks::Leader, &waits(broker, Awaited::Journal, &[(90, 195)]))
        };
        assert_eq!(found(LEADER), Some((Cause::Checkpoint, LEADER)));
        assert_eq!(found(FOLLOWER), None);
    }
}
