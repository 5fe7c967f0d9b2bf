//! The stages of an acknowledged batch's latency: the named intervals (*gaps*) between its
//! consecutive timestamps.
//!
//! This module defines the stages and their meanings. Along one batch's path, the stages add up to
//! its latency to the nanosecond (spec/measurement.md M43). How the timestamps were taken is not
//! its concern.

pub mod composition;
mod stalled;

use crate::kafka::types::{Acks, BrokerStamps, ClockId, MonotonicTime};
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::stage::composition::Composition;
use crate::runtime::measure::stage::stalled::Transfers;

macro_rules! stages {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $meaning:literal;)*) => {
        /// An interval between two timestamps on a batch's path.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Stage {
            $($(#[$doc])* $variant,)*
        }

        impl Stage {
            /// All stages. First come those of a [`Gaps::path`], in the order in which a batch
            /// passes them. Last come `EventLoopStall` and `Linger`, whose time is taken out of
            /// other stages afterwards.
            pub const ALL: [Stage; Stage::COUNT] = [$(Stage::$variant,)*];
            /// The number of stages.
            pub const COUNT: usize = [$($name,)*].len();

            /// The name in results and reports.
            pub fn name(self) -> &'static str {
                match self {
                    $(Stage::$variant => $name,)*
                }
            }

            /// What the time was spent on, in words a report can print beside the name.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Stage::$variant => $meaning,)*
                }
            }
        }
    };
}

stages! {
    /// From the record's intended send time until the batch was sent.
    ScheduleLag = "schedule_lag",
        "the record was due; the load generator lingered for a batch, was late, or had reached \
         its in-flight limit";
    /// From the send until the leader read the request.
    Send = "send", "the produce request crossed to the leader and was read there";
    /// From when the leader read the request until it began to append the batch.
    Validate = "validate", "the leader parsed the request and checked the batch";
    /// From the start of the append until the batch was in the leader's log.
    Append = "append", "the batch was copied into the leader's log";
    /// From the append until the batch was durable on the leader. This stage is on the path under
    /// `acks=1` and without followers. Under `acks=all` it overlaps the follower's stages, so it is
    /// reported separately in [`Gaps::leader_sync_ns`].
    LeaderSync = "leader_sync", "the batch waited to become durable on the leader";
    /// From the append until the leader sent the batch to the follower.
    FetchWait = "follower_fetch_wait", "the batch waited for the follower's fetch";
    /// From when the leader sent the batch until the follower read it.
    FetchTransfer = "follower_fetch_transfer", "the fetch response crossed to the follower";
    /// From when the follower read the batch until it was in the follower's log.
    FollowerAppend = "follower_append", "the batch was copied into the follower's log";
    /// From the follower's append until the batch was durable on the follower.
    FollowerSync = "follower_sync", "the batch waited to become durable on the follower";
    /// From when the batch was durable on the follower until the leader read its acknowledgement.
    AcknowledgeTransfer = "acknowledge_transfer",
        "the follower's next fetch, its acknowledgement, crossed to the leader";
    /// From when the leader sent the batch to the follower until it read the follower's
    /// acknowledgement. This replaces `FetchTransfer`, `FollowerAppend`, `FollowerSync` and
    /// `AcknowledgeTransfer` if the follower's own timestamps are unknown, as when it has another
    /// host's clock.
    FollowerRound = "follower_round", "the follower had the batch and acknowledged it";
    /// From the follower's acknowledgement, or without followers from the leader's sync, until the
    /// high watermark passed the batch.
    HighWatermarkWait = "high_watermark_wait",
        "the high watermark waited for the leader's own sync or for another replica";
    /// From the commit (`acks=all`) or the leader's sync (`acks=1`) until the leader sent the
    /// response.
    Response = "response", "the leader waited for the request's other partitions, and responded";
    /// From when the leader sent the response until the load generator read it.
    Return = "return", "the response crossed back and was read by the load generator";
    /// The part of the time that a request or response took to reach a broker during which that
    /// broker's event loop was stalled.
    EventLoopStall = "event_loop_stall",
        "a request or response waited unread while a broker's event loop was stalled";
    /// From the record's intended send time until its batch was closed to further records, if the
    /// load generator waits for batches to fill (`linger.ms`). The `ScheduleLag` stage then begins
    /// when the batch is closed.
    Linger = "linger", "the record waited for its batch to fill (linger.ms)";
}

impl Stage {
    /// Returns all stages in the order in which reports list them, with the linger first.
    pub(crate) fn in_path_order() -> [Stage; Stage::COUNT] {
        let mut stages = Stage::ALL;
        stages.sort_by_key(|stage| *stage != Stage::Linger);
        stages
    }

    /// Returns how many of the stage's two timestamps are read on a broker's clock and must be
    /// converted by a clock offset, if the nodes run on their own hosts. A stage that lies within
    /// one host needs no conversion.
    pub fn clocks_set(self) -> usize {
        match self {
            Stage::Send | Stage::Return => 1,
            Stage::FetchTransfer | Stage::AcknowledgeTransfer => 2,
            _ => 0,
        }
    }
}

/// All timestamps of one acknowledged batch: the load generator's own, and those that the leader
/// reported.
#[derive(Clone, Copy, Debug)]
pub struct Trace {
    /// The clock of the load generator's timestamps.
    pub clock: ClockId,
    /// When the batch's oldest record should have been sent.
    pub intended: MonotonicTime,
    /// When the batch was handed to the socket.
    pub sent: MonotonicTime,
    /// The timestamps that the leader reported.
    pub broker: BrokerStamps,
    /// When the batch's acknowledgement was read.
    pub acked: MonotonicTime,
}

/// Why a batch's latency cannot be split into stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoGaps {
    /// Under `acks=0` there is no response, and so no timestamps.
    NoAnswer,
    /// The leader's timestamps are on another host's clock, so they cannot be compared.
    OtherClock,
    /// The timestamp that ends this stage was not reported.
    Missing(Stage),
    /// The stage ended before it began; the batch is counted as an anomaly, not wrapped or clamped.
    OutOfOrder(Stage),
}

/// The lengths of one batch's stages, in path order.
///
/// Invariant: they sum to `acked - intended`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gaps {
    path: [(Stage, u64); Stage::COUNT],
    path_len: usize,
    /// The nanoseconds from the append until the batch was durable on the leader, if that
    /// overlapped the follower's stages (`acks=all`).
    pub leader_sync_ns: Option<u64>,
}

impl Gaps {
    /// Returns each stage on the batch's path, with its length in nanoseconds.
    pub fn path(&self) -> &[(Stage, u64)] {
        &self.path[..self.path_len]
    }

    /// The sum of the gaps: the batch's latency.
    #[cfg(test)]
    pub fn total_ns(&self) -> u64 {
        self.path().iter().map(|(_, gap_ns)| gap_ns).sum()
    }

    /// Returns the stages from the send on, which are the same for all records of the batch. Only
    /// the schedule lag before them (the wait to be sent) differs between records.
    fn after_lag(&self) -> &[(Stage, u64)] {
        &self.path[1..self.path_len]
    }

    /// Returns the total length in nanoseconds of the stages from the send on, which is the latency
    /// without the schedule lag.
    fn after_lag_ns(&self) -> u64 {
        self.after_lag().iter().map(|(_, gap_ns)| gap_ns).sum()
    }

    fn push(&mut self, stage: Stage, from: MonotonicTime, to: MonotonicTime) -> Result<(), NoGaps> {
        if to == MonotonicTime::ZERO {
            return Err(NoGaps::Missing(stage));
        }
        let gap_ns = to.0.checked_sub(from.0).ok_or(NoGaps::OutOfOrder(stage))?;
        self.path[self.path_len] = (stage, gap_ns);
        self.path_len += 1;
        Ok(())
    }
}

/// Splits a batch's latency into its stages.
///
/// Fails with [`NoGaps`] if the trace does not hold an unbroken path.
pub fn gaps(trace: &Trace, acks: Acks) -> Result<Gaps, NoGaps> {
    if acks == Acks::None {
        return Err(NoGaps::NoAnswer);
    }
    let broker = &trace.broker;
    if broker.clock != trace.clock {
        return Err(NoGaps::OtherClock);
    }
    let mut gaps =
        Gaps { path: [(Stage::Return, 0); Stage::COUNT], path_len: 0, leader_sync_ns: None };
    gaps.push(Stage::ScheduleLag, trace.intended, trace.sent)?;
    gaps.push(Stage::Send, trace.sent, broker.received)?;
    gaps.push(Stage::Validate, broker.received, broker.append_started)?;
    gaps.push(Stage::Append, broker.append_started, broker.appended)?;
    let released = match acks {
        Acks::All => push_commit(&mut gaps, broker)?,
        Acks::Leader | Acks::None => push_leader_sync(&mut gaps, broker)?,
    };
    gaps.push(Stage::Response, released, broker.answered)?;
    gaps.push(Stage::Return, broker.answered, trace.acked)?;
    Ok(gaps)
}

fn push_leader_sync(gaps: &mut Gaps, broker: &BrokerStamps) -> Result<MonotonicTime, NoGaps> {
    gaps.push(Stage::LeaderSync, broker.appended, broker.durable)?;
    Ok(broker.durable)
}

/// Pushes the stages from the append to the commit, and returns the time of the commit. If a
/// follower moved the high watermark, the path goes through that follower.
fn push_commit(gaps: &mut Gaps, broker: &BrokerStamps) -> Result<MonotonicTime, NoGaps> {
    let before = if broker.follower_served == MonotonicTime::ZERO {
        push_leader_sync(gaps, broker)?
    } else {
        gaps.leader_sync_ns = broker.durable.0.checked_sub(broker.appended.0);
        push_follower(gaps, broker)?
    };
    gaps.push(Stage::HighWatermarkWait, before, broker.committed)?;
    Ok(broker.committed)
}

fn push_follower(gaps: &mut Gaps, broker: &BrokerStamps) -> Result<MonotonicTime, NoGaps> {
    gaps.push(Stage::FetchWait, broker.appended, broker.follower_served)?;
    let acknowledged = broker.follower_acknowledged;
    if broker.follower_received == MonotonicTime::ZERO {
        gaps.push(Stage::FollowerRound, broker.follower_served, acknowledged)?;
        return Ok(acknowledged);
    }
    gaps.push(Stage::FetchTransfer, broker.follower_served, broker.follower_received)?;
    gaps.push(Stage::FollowerAppend, broker.follower_received, broker.follower_appended)?;
    gaps.push(Stage::FollowerSync, broker.follower_appended, broker.follower_durable)?;
    gaps.push(Stage::AcknowledgeTransfer, broker.follower_durable, acknowledged)?;
    Ok(acknowledged)
}

/// One latency histogram per stage, and counts of the batches that could not be split into stages.
#[derive(Clone, Debug)]
pub struct StageHistograms {
    stages: Vec<LatencyHistogram>,
    /// The sum of each record's stages. It must agree with the acknowledgement latency of the same
    /// records, which is computed without the broker's timestamps.
    pub sum: LatencyHistogram,
    /// The records grouped by total latency, with the time that each group spent in each stage.
    pub composition: Composition,
    /// The number of batches whose timestamps were out of order.
    pub anomaly_count: u64,
    /// The number of batches without usable timestamps, because those were not reported or are on
    /// another host's clock.
    pub untraced_count: u64,
    transfers: Transfers,
}

impl StageHistograms {
    /// Creates empty histograms.
    pub fn new() -> StageHistograms {
        StageHistograms {
            stages: vec![LatencyHistogram::new(); Stage::COUNT],
            sum: LatencyHistogram::new(),
            composition: Composition::new(),
            anomaly_count: 0,
            untraced_count: 0,
            transfers: Transfers::new(),
        }
    }

    /// Frees the memory of the empty buckets. See [`LatencyHistogram::pack`].
    pub(crate) fn pack(&mut self) {
        self.stages.iter_mut().chain([&mut self.sum]).for_each(LatencyHistogram::pack);
    }

    /// Counts the stages of the records of one batch, whose intended send times are `dues` and
    /// which was sent at `sent`. Each record has its own [`Stage::ScheduleLag`] (the wait to be
    /// sent), and all share the later stages in `gaps`.
    pub fn record(&mut self, gaps: Result<Gaps, NoGaps>, dues: &Dues, sent: MonotonicTime) {
        self.record_batch(gaps, dues, None, sent);
    }

    /// Counts a batch like [`StageHistograms::record`], if it was open until `closed`. The wait
    /// until then counts as [`Stage::Linger`].
    pub(crate) fn record_lingered(
        &mut self,
        gaps: Result<Gaps, NoGaps>,
        dues: &Dues,
        closed: MonotonicTime,
        sent: MonotonicTime,
    ) {
        self.record_batch(gaps, dues, Some(closed), sent);
    }

    fn record_batch(
        &mut self,
        gaps: Result<Gaps, NoGaps>,
        dues: &Dues,
        closed: Option<MonotonicTime>,
        sent: MonotonicTime,
    ) {
        match gaps {
            Ok(gaps) => {
                let records = u64::from(dues.records());
                let beside = gaps.leader_sync_ns.map(|gap_ns| (Stage::LeaderSync, gap_ns));
                for (stage, gap_ns) in gaps.after_lag().iter().copied().chain(beside) {
                    let shared = std::iter::once((gap_ns, records));
                    self.stages[stage as usize].record_event_ns(shared);
                }
                let lag = |(due, n): (MonotonicTime, u64)| (sent.0.saturating_sub(due.0), n);
                let lags = dues.iter().map(lag);
                let late_ns = closed.map_or(u64::MAX, |closed| sent.0.saturating_sub(closed.0));
                let late = dues.not_before(closed.unwrap_or(MonotonicTime::ZERO)).map(lag);
                self.stages[Stage::ScheduleLag as usize].record_event_ns(late);
                let shared_ns = gaps.after_lag_ns();
                self.sum.record_event_ns(lags.clone().map(|(lag_ns, n)| (lag_ns + shared_ns, n)));
                self.composition.record_lingered(&gaps, lags.clone(), late_ns);
                if closed.is_some() {
                    let lingers = lags.map(|(lag_ns, n)| (lag_ns.saturating_sub(late_ns), n));
                    self.stages[Stage::Linger as usize].record_event_ns(lingers);
                }
                self.transfers.record(&gaps, dues, sent);
            }
            Err(NoGaps::OutOfOrder(_)) => self.anomaly_count += 1,
            Err(NoGaps::NoAnswer | NoGaps::OtherClock | NoGaps::Missing(_)) => {
                self.untraced_count += 1;
            }
        }
    }

    /// Adds the batches of another thread. Call it before `split_off_stalls`, which moves the time
    /// spent in brokers' event loop stalls to a stage of its own.
    pub(crate) fn merge(&mut self, other: StageHistograms) {
        self.stages.iter_mut().zip(&other.stages).for_each(|(own, other)| own.merge(other));
        self.sum.merge(&other.sum);
        self.composition.merge(&other.composition);
        self.anomaly_count += other.anomaly_count;
        self.untraced_count += other.untraced_count;
        self.transfers.merge(other.transfers);
    }

    /// The histogram of one stage; empty where the stage was not on any batch's path.
    pub fn get(&self, stage: Stage) -> &LatencyHistogram {
        &self.stages[stage as usize]
    }

    /// The stages that have samples, in path order.
    #[cfg(any(test, feature = "internals"))]
    pub fn iter(&self) -> impl Iterator<Item = (Stage, &LatencyHistogram)> {
        Stage::in_path_order()
            .into_iter()
            .map(|stage| (stage, self.get(stage)))
            .filter(|(_, histogram)| !histogram.is_empty())
    }
}

impl Default for StageHistograms {
    fn default() -> StageHistograms {
        StageHistograms::new()
    }
}

#[cfg(test)]
mod tests;
