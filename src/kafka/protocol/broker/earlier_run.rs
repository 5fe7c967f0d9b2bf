//! Detects that the controller's metadata log is older than the metadata that this broker acted on
//! before it restarted, for example after a restore from a backup.
//!
//! A broker acts only on a metadata log that continues the metadata it has already used. If the
//! broker kept a copy of that metadata, the controller checks this exactly. Otherwise, the broker
//! looks in its data directory for epochs that the metadata log lacks.

use crate::kafka::protocol::metadata::Lineage;
use crate::kafka::types::{BrokerEpoch, LeaderEpoch, Offset};

/// The smallest lead of a batch's leader epoch over the metadata's that may be blamed on a flipped
/// bit, rather than on elections that restored metadata lacks. It applies only if the metadata
/// could not be verified against the broker's own copy.
const UNLIKELY_ELECTIONS: i32 = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EarlierRun {
    /// The data directory has no copy of the metadata, because it is new or was written by an
    /// earlier release.
    Unknown,
    /// The broker kept a copy of the metadata. The `Lineage` gives the copy's end offset and the
    /// stretches of the metadata log (timelines) that it was read from.
    ActedOn(Lineage),
    /// An earlier process of this broker found that its partition logs are ahead of the
    /// controller's metadata. The finding is kept across restarts, because the metadata's epochs
    /// would catch up in time and hide the mismatch.
    FoundOutdated,
}

/// Returns whether the metadata log lacks records that the broker saw before it restarted.
///
/// `epoch` is the broker epoch that was just assigned, which is the metadata log's end offset at
/// the registration. `registered` is the broker's previous epoch in that log. The log must contain
/// the registration `stopped`, from the clean shutdown marker, and the reassignment that the broker
/// read below offset `added_at`.
pub(crate) fn lacks_earlier_run(
    (registered, epoch): (Option<BrokerEpoch>, BrokerEpoch),
    stopped: Option<BrokerEpoch>,
    added_at: Offset,
) -> bool {
    // `registered` may be `None` merely because a snapshot hides earlier registrations.
    stopped >= Some(epoch) || (registered.is_some() && registered < stopped) || added_at.0 > epoch.0
}

/// Returns whether a batch's leader epoch `written` is corrupt, rather than a sign that the
/// metadata was restored from a backup.
///
/// `current` is the partition's leader epoch. If the metadata was verified against the broker's
/// copy, any higher epoch is corrupt. Otherwise it must be far ahead and explicable by one flipped
/// bit.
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
