//! The inputs and outputs of a partition's state machine.

use std::time::Duration;

use super::ignored::Ignored;
use super::sequences::Sequence;
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerId, ErrorCode, FetchPipeline, HwmGate, IsrExpand, IsrWait,
    LeaderEpoch, MonotonicTime, Offset, PartitionEpoch, ProduceUnderMinIsr, ServeFollowers,
};

/// Identifies a client request in outputs. The caller chooses it, and it must be unique within a
/// shard (a broker's event-loop thread).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The cluster and topic settings that the rules depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `min.insync.replicas` as configured; the effective value is capped by the replica count.
    pub min_isr: usize,
    /// The min-ISR gate (`hwm.gate`): the rule for whether the high watermark may advance while the
    /// ISR is under min ISR.
    pub hwm_gate: HwmGate,
    /// Whether the leader waits for the controller to commit an ISR change (`isr.wait`).
    pub isr_wait: IsrWait,
    /// The rule by which followers rejoin the ISR (`isr.expand`).
    pub isr_expand: IsrExpand,
    /// How waiting produce requests are treated once the committed ISR is under min ISR.
    pub produce_under_min_isr: ProduceUnderMinIsr,
    /// Whether a follower fetches again before its last append is durable
    /// (`replica.fetch.pipeline`).
    pub fetch_pipeline: FetchPipeline,
    /// Whether a leader serves records to followers before or after its own sync
    /// (`replica.serve.followers`).
    pub serve_followers: ServeFollowers,
    /// How long a follower may lag before it is removed from the ISR (`replica.lag.time.max.ms`).
    pub lag_time_max: Duration,
    /// `replica.fetch.backoff.ms`: a follower's pause after a failed fetch.
    pub fetch_backoff: Duration,
}

/// A broker's registration, as far as replication depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// The broker id.
    pub id: BrokerId,
    /// The broker epoch; `None` if the broker is not registered.
    pub epoch: Option<BrokerEpoch>,
    /// A fenced broker may neither lead nor join an ISR.
    pub fenced: bool,
    /// A broker in controlled shutdown hands over its leaderships and may not join an ISR.
    pub in_controlled_shutdown: bool,
}

impl Peer {
    /// Returns whether the broker is unfenced and not in controlled shutdown.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// A partition as the metadata log describes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionMetadata {
    /// All assigned replicas in assignment order (adding ones included).
    pub replicas: Vec<BrokerId>,
    /// The committed ISR.
    pub isr: Vec<BrokerId>,
    /// The leader, if any.
    pub leader: Option<BrokerId>,
    /// The leader epoch, which fences stale produce and fetch requests.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which AlterPartition uses as its compare-and-set token.
    pub partition_epoch: PartitionEpoch,
    /// The leader was elected uncleanly and has not yet reported recovery.
    pub recovering: bool,
}

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fetcher {
    /// A consumer reads up to the high watermark.
    Consumer,
    /// A follower reads beyond the high watermark, and acknowledges with its fetch offset or with a
    /// separate durable offset.
    Follower {
        /// The follower's broker id.
        id: BrokerId,
        /// The broker epoch in the request; `None` for -1.
        epoch: Option<BrokerEpoch>,
        /// The follower's log start offset.
        log_start_offset: Offset,
    },
}

/// One partition of a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fetch {
    /// The consumer or follower that sent it.
    pub fetcher: Fetcher,
    /// The fetch offset.
    pub offset: Offset,
    /// The fetcher's current leader epoch, if sent.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the fetcher's last record, if sent.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The durable offset of a follower that fetches without waiting for its syncs (pipelined),
    /// which it acknowledges instead of the fetch offset.
    pub durable_offset: Option<Offset>,
    /// False for a pure acknowledgement, which completes at once without records.
    pub wants_records: bool,
}

impl Fetch {
    /// Returns the exclusive end of what the follower reports as durable.
    pub fn acknowledged(&self) -> Offset {
        self.durable_offset.map_or(self.offset, |durable| durable.min(self.offset))
    }
}

/// An ISR change to request with AlterPartition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IsrProposal {
    /// The proposer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Expected partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// Proposed members, each with the broker epoch known to the leader (`None` skips the check).
    pub isr: Vec<(BrokerId, Option<BrokerEpoch>)>,
    /// The proposal's `LeaderRecoveryState`. It is false in a leader's ISR changes, because local
    /// recovery is instant. Proposals that only carry a fault report to the controller set it as a
    /// marker.
    pub recovering: bool,
}

/// A successful AlterPartition response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IsrCommitted {
    /// The partition's leader after the change.
    pub leader: Option<BrokerId>,
    /// The partition's leader epoch after the change.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch after the change.
    pub partition_epoch: PartitionEpoch,
    /// The committed ISR.
    pub isr: Vec<BrokerId>,
}

/// An event for a [`Partition`](super::Partition).
#[derive(Clone, Debug)]
pub enum Input {
    /// The metadata log changed this partition.
    Metadata(PartitionMetadata),
    /// Broker registrations changed; this is the complete new list.
    Peers(Vec<Peer>),
    /// Topic or cluster settings changed. This does not re-evaluate the high watermark (conformance
    /// vector L50).
    Settings(Settings),
    /// Metadata and settings changed at the same offset of the metadata log.
    MetadataAndSettings(PartitionMetadata, Settings),
    /// A producer's batch, already validated.
    Produce {
        /// The request to respond to.
        request: RequestId,
        /// What the producer waits for.
        acks: Acks,
        /// Records in the batch; at least 1.
        record_count: u32,
        /// The batch's sequence information, if the producer is idempotent.
        sequence: Option<Sequence>,
        /// When a waiting `acks=all` request times out.
        deadline: MonotonicTime,
    },
    /// The local log's records below this offset now count as durable, for example because they
    /// were synced. The offset must refer to the current log, never to records since removed by
    /// `Truncate` or `Restart`.
    Durable(Offset),
    /// A fetch from a consumer or follower. Ends with exactly one [`Output::AnswerFetch`].
    Fetch {
        /// The request to respond to.
        request: RequestId,
        /// The fetch parameters.
        fetch: Fetch,
        /// The time until which a fetch with nothing to read is parked. If it is not after `now`,
        /// the fetch completes at once.
        deadline: MonotonicTime,
    },
    /// Cancels a parked fetch that the caller completes itself: another partition of the request
    /// has data, or the connection closed. No output for this request follows.
    ForgetFetch(RequestId),
    /// The controller committed a proposal.
    IsrCommitted {
        /// The proposal that was sent.
        proposal: IsrProposal,
        /// The resulting partition state.
        committed: IsrCommitted,
    },
    /// The controller refused a proposal for this partition.
    IsrRefused {
        /// The proposal that was sent.
        proposal: IsrProposal,
        /// The controller's error code.
        error: ErrorCode,
    },
    /// Follower: a fetch response arrived from the leader with batches to append or none.
    FetchedFromLeader {
        /// The fetch offset of the request.
        request_offset: Offset,
        /// Leader epoch the request carried.
        request_leader_epoch: LeaderEpoch,
        /// First offset, exclusive end offset and epoch of each batch, in order.
        batches: Vec<BatchSpan>,
        /// Leader's high watermark.
        high_watermark: Offset,
        /// Leader's log start offset.
        log_start_offset: Offset,
        /// Set when the leader found the logs to diverge: (epoch, end offset).
        diverging: Option<(LeaderEpoch, Offset)>,
    },
    /// Follower: the fetch response has an error.
    FetchFailed {
        /// Leader epoch the request carried.
        request_leader_epoch: LeaderEpoch,
        /// The error.
        error: ErrorCode,
    },
    /// Follower: the response to the latest `AskLeaderOffsets`, which follows OFFSET_OUT_OF_RANGE.
    /// If that request fails, send [`Input::FetchFailed`] instead.
    LeaderOffsets {
        /// Leader's log start offset.
        log_start_offset: Offset,
        /// Leader's log end offset.
        log_end_offset: Offset,
    },
    /// The time returned by `deadline` has come.
    Tick,
}

/// The offsets and leader epoch of a fetched record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchSpan {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The offset after the batch's last record.
    pub end_offset: Offset,
    /// The leader epoch in the batch's header.
    pub leader_epoch: LeaderEpoch,
}

/// An action for the caller. Actions are started in order, but none waits for another to complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Append the batch of `request` at `base_offset` under `leader_epoch`. The machine has already
    /// moved its log end offset.
    Append {
        /// The produce request that holds the batch.
        request: RequestId,
        /// The offset of the batch's first record.
        base_offset: Offset,
        /// The leader epoch to write into the batch's header.
        leader_epoch: LeaderEpoch,
    },
    /// Send a produce response.
    AnswerProduce {
        /// The request.
        request: RequestId,
        /// `Ok(base offset)` or the error.
        result: Result<Offset, ErrorCode>,
    },
    /// Send a fetch response with the records in `[offset, until)`, which may be none.
    AnswerFetch {
        /// The request.
        request: RequestId,
        /// The response.
        answer: FetchAnswer,
    },
    /// The high watermark changed to this offset, on a leader or a follower.
    HighWatermark(Offset),
    /// Send AlterPartition.
    ProposeIsr(IsrProposal),
    /// Follower: append the first `count` batches of the fetch response.
    AppendFetched {
        /// How many of the response's batches to append, from the first.
        count: usize,
    },
    /// Truncate the log to end at `to`.
    Truncate {
        /// New log end offset.
        to: Offset,
    },
    /// Drop the whole log and start at `at`.
    Restart {
        /// New log start and end offset.
        at: Offset,
    },
    /// Follower: fetch from the leader next, with these fields. Replaces an earlier one that has
    /// not been sent yet.
    FetchFromLeader(FollowerFetch),
    /// Follower: report the durable offset to the leader while a fetch is in flight; ignore the
    /// response. If that fetch has not been sent yet, put this durable offset into it instead.
    Acknowledge(FollowerFetch),
    /// Follower: request the leader's log start and end offsets, then send
    /// [`Input::LeaderOffsets`].
    AskLeaderOffsets,
    /// An input had no effect; reported for metrics.
    Ignored(Ignored),
}

/// One partition of a fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchAnswer {
    /// The error code, which is `ErrorCode::None` unless the fetch failed.
    pub error: ErrorCode,
    /// First offset to send.
    pub offset: Offset,
    /// Exclusive end of what may be sent.
    pub until: Offset,
    /// The high watermark when the response was built.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// The diverging epoch and its end offset, if the fetcher's log diverges from this one.
    pub diverging: Option<(LeaderEpoch, Offset)>,
}

impl FetchAnswer {
    /// Returns whether the response has an error or a diverging epoch instead of records.
    pub fn has_failed(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some()
    }
}

/// The fields of a follower's next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FollowerFetch {
    /// The broker to fetch from.
    pub leader: BrokerId,
    /// The current leader epoch to send.
    pub leader_epoch: LeaderEpoch,
    /// Fetch offset: this replica's log end.
    pub offset: Offset,
    /// The durable offset to acknowledge; `None` if the fetch offset is the acknowledgement.
    pub durable_offset: Option<Offset>,
    /// Epoch of the last record held, if any.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// This replica's log start offset.
    pub log_start_offset: Offset,
    /// The earliest time at which to send the fetch, which is in the future after an error.
    pub not_before: MonotonicTime,
}

impl FollowerFetch {
    /// Returns the follower's next fetch after the batches up to `last`. A leader that streams
    /// records without waiting for requests assumes this fetch. It acknowledges no more records
    /// than `self` does.
    pub fn continued(self, last: &BatchSpan) -> FollowerFetch {
        FollowerFetch {
            offset: last.end_offset,
            last_fetched_epoch: Some(last.leader_epoch),
            durable_offset: self.durable_offset.or(Some(self.offset)),
            ..self
        }
    }

    /// Returns whether `self` and `other` go to the same leader, in the same leader epoch, with the
    /// same fetch offset and last fetched epoch.
    pub fn has_position_of(&self, other: &FollowerFetch) -> bool {
        let position = |fetch: &FollowerFetch| {
            (fetch.leader, fetch.leader_epoch, fetch.offset, fetch.last_fetched_epoch)
        };
        position(self) == position(other)
    }
}
