//! Measures where the time of a follower's fetch cycle goes.
//!
//! A follower fetches a bounded amount of each partition, stores it, and fetches again. A long
//! cycle therefore limits throughput even though no resource is saturated. A pipelined follower
//! fetches again without waiting for its sync, and a fetch stream has several fetches in flight.

use crate::analysis::results::schema::{Cell, RunResult};
use crate::config::units::{self, Scalar};
use crate::kafka::types::FetchPipeline;
use crate::runtime::measure::stage::Stage;

/// A wait limits a follower's fetch cycle once it is this fraction of the time in which the load
/// produces enough bytes for one full fetch. Transfers and appends take the remainder. The value is
/// a convention.
const FULL_FRACTION: f64 = 0.7;

/// The timing of the followers' fetch cycle. Each field is `None` if it was not observed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FetchCycle {
    /// The milliseconds in which the achieved load fills the fetches that a follower may have in
    /// flight for one partition.
    pub(crate) fill_ms: Option<f64>,
    /// Whether the followers fetch again while they sync.
    pub(crate) is_pipelined: bool,
    /// The mean milliseconds for writing and syncing one fetch. `syncing` is that time as a
    /// fraction of the cycle.
    pub(crate) sync_ms: Option<f64>,
    pub(crate) syncing: Option<f64>,
    /// With brokers on separate hosts, the fraction of the fetch cycle that was spent in transit,
    /// or that of a produce request if it is larger.
    pub(crate) in_transit: Option<f64>,
}

impl FetchCycle {
    pub(super) fn of(result: &RunResult, cell: &Cell, bytes_per_s: f64) -> FetchCycle {
        let setting = result.workload.cluster.get("replica_fetch_bytes_max");
        let fetch_bytes =
            setting.and_then(|size| units::size(&Scalar::Text(size.as_str()?.to_owned())).ok());
        let depth = cell.observation("fetch_depth").and_then(|depth| depth.asked.parse().ok());
        let depth: f64 = depth.unwrap_or(1.0);
        let per_log = bytes_per_s / cell.compression_ratio() / f64::from(cell.factors.partitions);
        let mean_ns = |stage: Stage| {
            cell.stages.iter().find(|entry| entry.name == stage.name())?.latency.mean_ns
        };
        let others = [Stage::FetchTransfer, Stage::FollowerAppend, Stage::AcknowledgeTransfer];
        let others_ns: f64 = others.into_iter().filter_map(mean_ns).sum();
        let sync_ns = mean_ns(Stage::FollowerSync);
        FetchCycle {
            fill_ms: fetch_bytes.map(|bytes| 1e3 * depth * bytes as f64 / per_log),
            is_pipelined: cell.factors.fetch_pipeline == FetchPipeline::Pipelined.name(),
            sync_ms: sync_ns.map(|ns| ns / 1e6),
            syncing: sync_ns.map(|ns| ns / (ns + others_ns)),
            in_transit: if cell.links.is_empty() { None } else { in_transit(mean_ns) },
        }
    }

    /// Returns the milliseconds by which a sync of `sync_ms` delays a follower's next fetch.
    pub(super) fn delay_ms(&self, sync_ms: f64) -> f64 {
        if self.is_pipelined { 0.0 } else { sync_ms }
    }

    /// Returns whether a wait of `ms` in every cycle would limit the followers to about the load
    /// that was achieved.
    pub(super) fn is_filled_by(&self, ms: f64) -> bool {
        self.fill_ms.is_some_and(|fill_ms| ms >= FULL_FRACTION * fill_ms)
    }
}

fn in_transit(mean_ns: impl Fn(Stage) -> Option<f64>) -> Option<f64> {
    let sum = |stages: &[Stage]| stages.iter().filter_map(|stage| mean_ns(*stage)).sum::<f64>();
    let fetching = sum(&[Stage::FetchTransfer, Stage::AcknowledgeTransfer]);
    let cycle =
        fetching + sum(&[Stage::FollowerAppend, Stage::FollowerSync, Stage::EventLoopStall]);
    let request = sum(&Stage::ALL) - sum(&[Stage::Linger, Stage::ScheduleLag]);
    let shares = [fetching / cycle, sum(&[Stage::Send, Stage::Return]) / request];
    shares.into_iter().filter(|share| share.is_finite()).reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::folder;
    use crate::analysis::results::observed::Observation;

    #[test]
    fn a_fetch_stream_has_several_fetches_in_flight_and_waits_for_no_sync() {
        let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        result.workload.cluster.insert("replica_fetch_bytes_max".to_owned(), "1MiB".into());
        let mut cell = result.cells[0].clone();
        let classic = FetchCycle::of(&result, &cell, 1e8);
        FetchPipeline::Pipelined.name().clone_into(&mut cell.factors.fetch_pipeline);
        cell.observed.push(Observation::confirmed("fetch_depth", "64", ""));
        let streamed = FetchCycle::of(&result, &cell, 1e8);
        let one_fetch_ms = classic.fill_ms.unwrap();
        let is_filled = |cycle: FetchCycle| cycle.is_filled_by(one_fetch_ms);
        assert_eq!([classic, streamed].map(is_filled), [true, false]);
        assert!(streamed.is_filled_by(64.0 * one_fetch_ms));
        assert!(classic.delay_ms(5.0) > 4.0 && streamed.delay_ms(5.0) < 1.0);
    }

    #[test]
    fn a_slow_link_to_the_followers_or_from_the_driver_counts_and_a_backlog_does_not() {
        for (send, transfer, share) in [(1.0, 95.0, 0.95), (94.0, 1.0, 0.94), (1.0, 5.0, 0.5)] {
            let found = in_transit(|stage| match stage {
                Stage::ScheduleLag => Some(9_000.0),
                Stage::Send => Some(send),
                Stage::FetchTransfer => Some(transfer),
                Stage::FollowerSync => Some(5.0),
                _ => None,
            });
            assert_eq!(found, Some(share));
        }
        assert_eq!(in_transit(|_| None), None);
    }
}
