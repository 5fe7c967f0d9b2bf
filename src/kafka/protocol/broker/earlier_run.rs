//! What a data directory tells about the metadata that earlier processes acted on.
//!
//! The rule: a broker acts only on a metadata log that continues that metadata. With a copy, the
//! controller checks this exactly. Without one, the broker looks for epochs that the log lacks.

use crate::kafka::protocol::metadata::Lineage;
use crate::kafka::types::{BrokerEpoch, LeaderEpoch, Offset};

/// A partition's leader rarely changes this often between two of its batches.
const UNLIKELY_ELECTIONS: i32 = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EarlierRun {
    /// It has no copy of the metadata: it is new, or of an earlier release.
    Unknown,
    /// The timelines and the end of the broker's copy of the metadata.
    ActedOn(Lineage),
    /// A process found that the logs are ahead of the metadata. That is final, because the
    /// metadata's epochs would catch up in time.
    FoundOutdated,
}

/// Whether a metadata log that has just given a broker `epoch`, and `registered` before, lacks the
/// registration in its clean shutdown marker or the reassignment that it read below `added_at`.
/// A broker epoch is the log's end offset at the registration.
pub(crate) fn lacks_earlier_run(
    (registered, epoch): (Option<BrokerEpoch>, BrokerEpoch),
    stopped: Option<BrokerEpoch>,
    added_at: Offset,
) -> bool {
    // A snapshot hides earlier registrations.
    stopped >= Some(epoch) || (registered.is_some() && registered < stopped) || added_at.0 > epoch.0
}

/// Whether `written`, the leader epoch of a single batch, is damage and no sign of a restore. The
/// partition is at `current`. Unless a copy has verified the metadata, it must look like a flipped bit.
pub(crate) fn is_damaged_epoch(
    written: LeaderEpoch,
    current: LeaderEpoch,
    is_verified: bool,
) -> bool {
    let mut high_bits = (UNLIKELY_ELECTIONS.ilog2()..i32::BITS - 1).map(|bit| 1 << bit);
    let is_far = written.0.saturating_sub(current.0) >= UNLIKELY_ELECTIONS;
    written > current
        && (is_verified || (is_far && high_bits.any(|bit: i32| (written.0 ^ bit) <= current.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_copy_only_a_far_epoch_that_is_one_bit_off_counts_as_damage() {
        for (written, is_verified, is_damaged) in [
            (3, true, false),
            (4, true, true),
            (4, false, false),
            (258, false, true),
            (300, false, false),
        ] {
            let found = is_damaged_epoch(LeaderEpoch(written), LeaderEpoch(3), is_verified);
            assert_eq!(found, is_damaged, "{written} {is_verified}");
        }
    }

    #[test]
    fn a_log_must_have_the_registration_and_the_reassignment_that_a_directory_names() {
        for (registered, stopped, added_at, lacks) in [
            (None, None, 0, false),
            (Some(5), Some(5), 20, false),
            (None, Some(5), 0, false),
            (Some(9), Some(5), 0, false),
            (Some(5), Some(9), 0, true),
            (None, Some(20), 0, true),
            (Some(5), None, 21, true),
        ] {
            let epochs = (registered.map(BrokerEpoch), BrokerEpoch(20));
            let found = lacks_earlier_run(epochs, stopped.map(BrokerEpoch), Offset(added_at));
            assert_eq!(found, lacks, "{registered:?} {stopped:?} {added_at}");
        }
    }
}
