//! The types that modules share: offsets, epochs, ids, durability modes and error codes. No I/O.
//!
//! Terms follow `docs/reference/glossary.md`. Numbers that could be confused are newtypes
//! without conversions between them.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod bucket_url;
pub mod commit;
pub(crate) mod cpu_list;
pub(crate) mod crc;
mod durability;
mod engine;
mod error_code;
mod format;
mod id_map;
mod ids;
mod log_layout;
mod producer;
mod recovery;
mod replication;
mod spares;
mod stamps;
mod store;
mod stored_file;
pub(crate) mod striping;
mod system;
mod time;
mod traffic;

pub use bucket_url::{BucketUrl, StorePlace};
pub use durability::{CommitRoute, DurabilityMode, Flush, Idle, Sync};
pub use engine::Engine;
pub use error_code::ErrorCode;
pub(crate) use format::{Format, UnsupportedVersion};
pub(crate) use id_map::IdMap;
pub use ids::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionId, ProducerEpoch,
    ProducerId, TopicId, TopicPartition,
};
pub(crate) use log_layout::{GroupCommit, WriteBack};
pub use log_layout::{LogLayout, Preparation};
pub use producer::{KnownProducer, LastBatches, SequencedBatch};
pub use recovery::{Compat, UncleanRecovery};
pub(crate) use replication::FetchMode;
pub use replication::{
    FetchPipeline, HwmGate, IsrExpand, IsrWait, ProduceUnderMinIsr, ServeFollowers,
};
pub(crate) use spares::Spares;
pub use stamps::{BrokerStamps, ClockId, FollowerStamps, HighWatermarkStep};
pub use store::{Replication, Republish, StoreProfile};
pub use stored_file::StoredFile;
pub use system::SystemKind;
pub use time::MonotonicTime;
pub use traffic::{Exchange, Purpose, ToldTraffic, Volume};

/// How a broker's ISR proposals become AlterPartition requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartitionPolicy {
    /// Whether at most one request is in flight. If false, a proposal is sent at once, even while
    /// earlier requests are unanswered.
    pub single_flight: bool,
    /// Whether queued proposals share one request, instead of having one each.
    pub batched: bool,
}

impl Default for AlterPartitionPolicy {
    /// Enables `single_flight` and `batched`, as in Kafka.
    fn default() -> AlterPartitionPolicy {
        AlterPartitionPolicy { single_flight: true, batched: true }
    }
}

/// What a producer waits for before it calls a record acknowledged (Kafka `acks`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Acks {
    /// `acks=0`: no response is sent.
    None,
    /// `acks=1`: the record is durable on the leader, as far as its durability mode requires.
    Leader,
    /// `acks=all` (-1): the high watermark passed the record.
    All,
}

impl Acks {
    /// Parses the wire value (-1, 0 or 1). Returns `None` for any other, which a broker rejects
    /// with `INVALID_REQUIRED_ACKS`.
    pub fn from_wire(value: i16) -> Option<Acks> {
        match value {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }

    /// Returns the wire value, which [`Acks::from_wire`] parses.
    pub fn to_wire(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

impl std::fmt::Display for Acks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Acks::None => "0",
            Acks::Leader => "1",
            Acks::All => "all",
        })
    }
}
