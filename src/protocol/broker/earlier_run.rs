//! What a data directory tells about the metadata that earlier processes acted on.
//!
//! The rule: a broker acts only on a metadata log that continues that metadata. With a copy, the
//! controller checks this exactly. Without one, the broker looks for epochs that the log lacks.

use crate::protocol::metadata::Lineage;
use crate::types::{BrokerEpoch, Offset};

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

#[cfg(test)]
mod tests {
    use super::*;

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
