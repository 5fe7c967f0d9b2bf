//! Holds the workloads that a survey has started, and what they have measured. Each has a
//! *session*, which runs it one repeat at a time.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::analysis::results::measured::Measured;
use crate::analysis::statistics::median::median;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::runner::session::Repeats;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::cost;
use crate::studies::shared::disk_probes::{self, Sample};
use crate::studies::shared::outage::{Outage, Timeline};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::schedule::Step;
use crate::studies::shared::slices::disturbance;
use crate::studies::shared::workloads::{Part, Site};

#[derive(Default)]
pub(super) struct Sessions {
    pub(super) open: BTreeMap<Part, Open>,
    /// The workload runs (sessions) of a capacity search's earlier loads, which are kept until
    /// their files are deleted.
    pub(super) retired: Vec<Box<dyn Repeats>>,
    /// The session that keeps Kafka running between the loads of a capacity search.
    pub(super) warm: Option<Box<dyn Repeats>>,
}

pub(super) struct Open {
    pub(super) session: Box<dyn Repeats>,
    pub(super) workload: Rc<Workload>,
    pub(super) site: Site,
    /// Whether the session's clusters have kept running since its last repeat.
    pub(super) is_standing: bool,
}

impl Sessions {
    pub(super) fn written_bytes(&self) -> f64 {
        let cells =
            self.measured().map(|(all, cell, repeat)| cost::written_bytes(all, &cell, repeat));
        let warm_ups = self.open.values().map(|open| open.session.warm_up_bytes());
        cells.chain(warm_ups).sum()
    }

    /// Returns the median throughput of each mode so far, in records per second that reached the
    /// disk.
    pub(super) fn peaks(&self) -> impl Iterator<Item = (DurabilityMode, f64)> {
        let sessions = Step::Throughput.parts().iter().filter_map(|part| self.open.get(part));
        sessions.flat_map(|Open { session, workload, .. }| {
            session.cells().into_iter().filter_map(|(cell, repeats)| {
                let is_cached = cell.durability == DurabilityMode::PageCache;
                let rate = |(index, repeat): (usize, &Measured)| {
                    let write_back =
                        if is_cached { session.write_backs().get(index) } else { None };
                    write_back.map_or(repeat.achieved_per_s, |write_back| {
                        written_back_per_s(
                            repeat.counts.acknowledged_records,
                            repeat.measured_s,
                            workload.load.warmup,
                            *write_back,
                        )
                    })
                };
                Some((cell.durability, median(repeats.iter().enumerate().map(rate))?))
            })
        })
    }

    pub(super) fn measured(&self) -> impl Iterator<Item = (&Workload, Cell, &Measured)> {
        self.open.values().flat_map(|open| {
            open.session.cells().into_iter().flat_map(move |(cell, repeats)| {
                repeats.iter().map(move |repeat| (&*open.workload, cell, repeat))
            })
        })
    }

    pub(super) fn stop_clusters(&mut self) {
        for open in self.open.values_mut() {
            open.session.stop_clusters();
            open.is_standing = false;
        }
    }

    /// Fails if a node exited unexpectedly, even one that was idle or whose slice was discarded.
    pub(super) fn check_nodes(&self) -> Result<(), SurveyError> {
        let death = self.open.values().find_map(|open| open.session.death());
        death.map_or(Ok(()), |how| Err(SurveyError::Node(how.to_owned())))
    }

    /// Returns the timeline of the least disturbed outage under `acks=1` in `page-cache` mode.
    pub(super) fn timeline(&self, outage: Outage) -> Option<Timeline> {
        let mut cells = self.open.get(&Part::Gate)?.session.cells().into_iter();
        let is_it =
            |cell: &Cell| cell.durability == DurabilityMode::PageCache && cell.acks == Acks::Leader;
        let (_, repeats) = cells.find(|(cell, _)| is_it(cell))?;
        let level = |repeat: &Measured| disturbance(&repeat.contamination, false);
        let calmest = repeats.iter().min_by(|a, b| level(a).total_cmp(&level(b)))?;
        Timeline::of(calmest, outage)
    }
}

/// Returns the records per second that reached the disk in a `page-cache` run. `write_back` begins
/// when the load ends, so `records` must include those that were acknowledged after that.
fn written_back_per_s(
    records: u64,
    measured_s: f64,
    warmup: Duration,
    write_back: Duration,
) -> f64 {
    let load_s = measured_s + warmup.as_secs_f64();
    match measured_s > 0.0 {
        true => records as f64 / measured_s * load_s / (load_s + write_back.as_secs_f64()),
        false => 0.0,
    }
}

/// Returns the bytes that the runs of `repeat` had written in total when the throughput of one run
/// dropped for a lasting time, if it did.
pub(super) fn slowed_after_bytes(open: &Open, repeat: usize) -> Option<f64> {
    let runs =
        open.session.cells().into_iter().filter_map(|(cell, done)| Some((cell, done.get(repeat)?)));
    let mut runs: Vec<_> = runs.into_iter().collect();
    runs.sort_by_key(|(_, run)| run.measured_from_ns);
    let mut total = 0.0;
    runs.into_iter().find_map(|(cell, run)| {
        total += cost::written_bytes(&open.workload, &cell, run);
        let record_bytes = f64::from(REPLICAS) * cell.record_bytes as f64;
        let mut written_bytes = total - record_bytes * run.counts.acknowledged_records as f64;
        let seconds = run.intervals.iter().filter(|second| second.second < run.measured_s as u64);
        let samples: Vec<_> = seconds
            .map(|second| {
                let bytes_per_s = record_bytes * second.records as f64;
                written_bytes += bytes_per_s;
                Sample { written_bytes, bytes_per_s }
            })
            .collect();
        Some(disk_probes::slowdown(&samples)?.between_bytes.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_that_fall_behind_keep_their_rate() {
        // The brokers accept 100 of the 200 records per second that are offered, and then drain for
        // as long as the load lasted.
        assert_eq!(written_back_per_s(1_000, 5.0, Duration::ZERO, Duration::from_secs(5)), 100.0);
    }
}
