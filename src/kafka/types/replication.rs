//! The variants of the replication rules that an experiment compares: the types that the
//! configuration and the state machines share. Source: spec/kip966.md 1.2 to 1.8, 5.3.

use super::Replication;

/// When the leader's high watermark may advance (`hwm.gate`, spec/kip966.md 1.4), and how far the
/// leader itself may shrink the ISR.
///
/// The modes that spec/kip966.md 5.3 compares, and the workload settings that select them:
///
/// | mode | `hwm.gate` | `isr.wait` |
/// |---|---|---|
/// | off, before Kafka 3.7 | `legacy` | `controller` |
/// | committed ISR, the KIP | `kip966` | `controller` |
/// | maximal ISR, the unsafe control | `maximal-isr` | `controller` |
/// | "soft" strict min ISR, rejected by the KIP | `soft` | `controller` |
///
/// `isr.wait = none` goes further than `maximal-isr`: it treats a pending ISR proposal as committed
/// for every purpose, including pending removals and the admission of `acks=all` requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HwmGate {
    /// The high watermark advances only while the ISR that the controller has committed has at
    /// least effective min ISR members (KIP-966).
    Kip966,
    /// The high watermark advances regardless of min ISR, as before KIP-966.
    Legacy,
    /// As `Kip966`, but a pending addition to the ISR counts towards min ISR before the controller
    /// has committed it. This is unsafe, and exists to measure what waiting for that commit costs.
    MaximalIsr,
    /// As `Kip966`, but the leader never proposes an ISR below effective min ISR, and keeps a
    /// lagging member instead. The controller still removes fenced members.
    Soft,
}

/// Whether a pending ISR addition counts as committed before the controller says so (`isr.wait`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IsrWait {
    /// The committed ISR changes when the controller's reply or metadata record arrives.
    Controller,
    /// The leader counts a proposed ISR as if it were committed. Unsafe; for measuring the wait.
    None,
}

/// Which followers may rejoin the ISR (`isr.expand`, spec/kip966.md 1.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IsrExpand {
    /// A follower may join once its log end offset has reached both the high watermark and the
    /// start offset of the leader epoch, as in released Kafka.
    Kafka,
    /// As `Kafka`, but while the partition is under min ISR, the follower must also be caught up
    /// within the lag limit (KAFKA-19996).
    CaughtUp,
}

/// What happens to waiting `acks=all` requests when the committed ISR falls under min ISR
/// (spec/kip966.md 1.8, departure 7). The high watermark cannot pass their records until the ISR
/// has grown again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProduceUnderMinIsr {
    /// The requests fail at once with NOT_ENOUGH_REPLICAS_AFTER_APPEND. This is ackmark's
    /// correction of KIP-966.
    Fail,
    /// The requests keep waiting until the producer's timeout, as in released Kafka.
    Wait,
}

/// When a follower sends its next fetch (`replica.fetch.pipeline`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FetchPipeline {
    /// The follower fetches again once the last response is durable, so the fetch offset is its
    /// durable end.
    Classic,
    /// The follower fetches again at once, while its last batches are still being synced. It
    /// reports its durable offset in a separate field whenever that advances, so an acknowledgement
    /// guarantees as much as under `Classic`.
    Pipelined,
}

/// How the responses to a follower's fetches are triggered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchMode {
    /// The leader sends one response for each fetch.
    Polled,
    /// The leader sends records without waiting for the next fetch, until `depth` times the size
    /// limit of a fetch is in flight.
    Streamed { depth: usize },
}

impl FetchMode {
    /// Returns the mode that the keys `fetch_pipeline`, `replication` and `fetch_depth` select. Only
    /// pipelined followers that get their records from the leader can stream.
    pub(crate) fn of(pipeline: FetchPipeline, replication: Replication, depth: usize) -> FetchMode {
        if depth > 1 && pipeline == FetchPipeline::Pipelined && !replication.has_store() {
            FetchMode::Streamed { depth }
        } else {
            FetchMode::Polled
        }
    }

    /// Returns the effective `fetch_depth`.
    pub(crate) fn depth(self) -> usize {
        match self {
            FetchMode::Polled => 1,
            FetchMode::Streamed { depth } => depth,
        }
    }
}

/// When an append becomes available to followers (`replica.serve.followers`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ServeFollowers {
    /// Followers may fetch a batch as soon as it is in the leader's log, so the leader's sync and
    /// the followers' syncs run in parallel.
    BeforeSync,
    /// Followers may fetch a batch only once it is durable on the leader.
    AfterSync,
}

macro_rules! named {
    ($name:ident: $($variant:ident = $text:literal),+ $(,)?) => {
        impl $name {
            /// Every variant with its name.
            pub const ALL: [(&str, $name); [$($text),+].len()] = [$(($text, $name::$variant)),+];

            /// Returns the name used in configuration files.
            pub fn name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)+
                }
            }
        }
    };
}

named!(HwmGate: Kip966 = "kip966", Legacy = "legacy", MaximalIsr = "maximal-isr", Soft = "soft");
named!(IsrWait: Controller = "controller", None = "none");
named!(IsrExpand: Kafka = "kafka", CaughtUp = "caught-up");
named!(FetchPipeline: Classic = "classic", Pipelined = "pipelined");
named!(ServeFollowers: BeforeSync = "before", AfterSync = "after");
