//! Why an input had no effect.

use std::fmt;

/// Why an input was ignored. These are normal: responses can race with metadata changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ignored {
    /// A successful AlterPartition response for a proposal that is not pending.
    CommitNotPending,
    /// A successful AlterPartition response with stale epochs.
    CommitOutdated,
    /// An AlterPartition error for a proposal that is not pending.
    RefusalNotPending,
    /// A non-retriable AlterPartition error; the proposal stays pending until newer metadata.
    ChangeGivenUp,
    /// The durable offset did not advance.
    DurableKnown,
    /// The fetch to cancel was not parked.
    FetchNotParked,
    /// A fetch response for another offset or leader epoch.
    AnswerOutdated,
    /// None of the fetched batches may be appended.
    BatchesRefused,
    /// A fetch error for another leader epoch.
    FailureOutdated,
    /// A fetch error while no fetch is in flight.
    FailureUnasked,
    /// The leader's log start and end offsets arrived while this follower was not waiting for them.
    OffsetsUnasked,
    /// The metadata is older than what the replica already has.
    MetadataOutdated,
    /// The input is meant for a leader, and this replica is not one.
    NotLeading,
    /// The input is meant for a follower, and this replica is not one.
    NotFollowing,
}

impl Ignored {
    /// Returns a short description of the reason.
    pub fn text(self) -> &'static str {
        match self {
            Ignored::CommitNotPending => "ISR change committed that is not pending",
            Ignored::CommitOutdated => "ISR change committed under other epochs",
            Ignored::RefusalNotPending => "ISR change refused that is not pending",
            Ignored::ChangeGivenUp => "ISR change given up, stays pending until metadata",
            Ignored::DurableKnown => "durable offset known already",
            Ignored::FetchNotParked => "forgotten fetch was not parked",
            Ignored::AnswerOutdated => "fetch response for another position or leader epoch",
            Ignored::BatchesRefused => "fetched batches that may not be appended",
            Ignored::FailureOutdated => "fetch error for another leader epoch",
            Ignored::FailureUnasked => "fetch error while no fetch is in flight",
            Ignored::OffsetsUnasked => "leader offsets nobody asked for",
            Ignored::MetadataOutdated => "metadata older than known",
            Ignored::NotLeading => "input for a leader, but this replica does not lead",
            Ignored::NotFollowing => "input for a follower, but this replica does not follow",
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}
