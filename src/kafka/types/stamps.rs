//! The timestamps that a broker reports for one produced batch, on the monotonic clocks of its own
//! host and of its follower's.

use super::{MonotonicTime, Offset};

/// Identifies the clock that timestamps were taken on: a hash of the host's boot id. Timestamps of
/// different clocks are never subtracted from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClockId(pub u64);

/// The timestamps of one batch's stages, as the leader reports them. [`MonotonicTime::ZERO`] marks
/// a stage that had not been reached when the response was sent (the follower's stages under
/// `acks=1`).
///
/// The fields are in the order of the `acks=all` path. Under `acks=1` the path is `received`,
/// `append_started`, `appended`, `durable`, `answered`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerStamps {
    /// The clock of all timestamps except the follower's own.
    pub clock: ClockId,
    /// When the read that completed the produce request's frame returned.
    pub received: MonotonicTime,
    /// When validation was done and the copy into the log's memory began.
    pub append_started: MonotonicTime,
    /// When the batch was in the log's memory.
    pub appended: MonotonicTime,
    /// When the batch was durable on the leader, as far as its durability mode requires.
    pub durable: MonotonicTime,
    /// When the fetch response with the batch was handed to the socket of the follower whose
    /// acknowledgement later moved the high watermark.
    pub follower_served: MonotonicTime,
    /// The clock of the follower's own timestamps: `follower_received`, `follower_appended` and
    /// `follower_durable`.
    pub follower_clock: ClockId,
    /// When the follower whose acknowledgement moved the high watermark had read the fetch
    /// response.
    pub follower_received: MonotonicTime,
    /// When the follower whose acknowledgement moved the high watermark had appended the batch in
    /// memory.
    pub follower_appended: MonotonicTime,
    /// When the batch became durable on the follower whose acknowledgement moved the high
    /// watermark.
    pub follower_durable: MonotonicTime,
    /// When the leader had read the fetch with which the follower acknowledged the batch and moved
    /// the high watermark.
    pub follower_acknowledged: MonotonicTime,
    /// When the high watermark passed the batch.
    pub committed: MonotonicTime,
    /// When the produce response was handed to the socket.
    pub answered: MonotonicTime,
}

/// The timestamps that a follower sends in its next fetch, for the batches that it acknowledges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerStamps {
    /// The clock of these timestamps.
    pub clock: ClockId,
    /// When the follower had read the fetch response.
    pub received: MonotonicTime,
    /// When the response's batches were in the follower's log memory.
    pub appended: MonotonicTime,
    /// When the response's batches were durable on the follower, as far as its durability mode
    /// requires.
    pub durable: MonotonicTime,
}

/// One step of the leader's high watermark, for consumers that ask for the trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighWatermarkStep {
    /// The new high watermark.
    pub high_watermark: Offset,
    /// When the high watermark moved to that offset.
    pub at: MonotonicTime,
}
