//! The state of a survey that is under way, and its account of the time and the bytes that it has used.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::experiment::{Experiment, Side};
use super::lengths::{Expected, Lengths};
use super::setup::{self, Only};
use super::workloads::{Builder, File};
use crate::analysis::results::revision;
use crate::analysis::results::schema::RunResult;
use crate::config::units::show_duration;
use crate::harness::runner::session::staircase::{Loaded, Stairs};
use crate::studies::shared::cost::{self, Cost, Footprint};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::{Request, SurveyRun, progress};
use crate::studies::shared::start::{RESERVE_FRACTION, Start, WIND_DOWN};
use crate::studies::shared::stored::{Method, Survey};

/// The seconds for starting and stopping a cluster, until that has been timed. The value is a
/// convention.
const CLUSTER_S: f64 = 0.7;
/// The settings that a survey derives from its budget and from the disk's speed. They start no new
/// series in a history.
const DERIVED: [&str; 7] = [
    "duration",
    "duration_max",
    "steady_round",
    "write_bytes_max",
    "segment_bytes",
    "retention_bytes",
    "producers",
];

pub(super) struct Runner<'a> {
    pub(super) request: &'a Request,
    pub(super) start: Start<'a>,
    pub(super) experiment: Experiment,
    pub(super) interrupt: &'a AtomicBool,
    pub(super) say: &'a dyn Fn(&str),
    /// The estimated bytes of all loads so far, which stand in for counters that are not visible.
    pub(super) estimated_bytes: f64,
    /// The bytes of all replicas' batches so far. The counters show less if other processes write.
    stored_bytes: f64,
    /// Each side's expected costs and, once the rounds have begun, its staircase.
    pub(super) expected: Vec<Expected>,
    pub(super) stairs: Vec<Box<dyn Stairs>>,
    footprints: Vec<Footprint>,
    /// The lengths of the latest round.
    pub(super) lengths: Option<Lengths>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        request: &'a Request,
        mut start: Start<'a>,
        interrupt: &'a AtomicBool,
        say: &'a dyn Fn(&str),
    ) -> Result<Runner<'a>> {
        let experiment = setup::experiment(request, &mut start)?;
        let (mut expected, mut footprints) = (Vec::new(), Vec::new());
        for side in &experiment.sides {
            let workload = Builder::new(request, &start, &experiment).maximum(side)?.workload;
            let footprint = Footprint::of(&workload, &workload.cells()[0]);
            let copies = f64::from(REPLICAS) * start.record.drive.amplification();
            expected.push(Expected {
                maximum_bytes_per_s: start.host.peak(start.record.plan.shards),
                written_per_byte: copies * footprint.writes_per_byte,
                fixed: Cost { seconds: CLUSTER_S, bytes: cost::fixed_bytes(&workload) },
                steps: Vec::new(),
            });
            footprints.push(footprint);
        }
        let (estimated_bytes, stairs, lengths) = (0.0, Vec::new(), None);
        Ok(Runner {
            request,
            start,
            experiment,
            interrupt,
            say,
            estimated_bytes,
            stored_bytes: 0.0,
            expected,
            stairs,
            footprints,
            lengths,
        })
    }

    pub(super) fn cost(&self) -> String {
        format!(
            "This takes {} and {}.",
            show_duration(self.request.budget),
            self.start.write_bound()
        )
    }

    /// Adds the estimated writes of `loads`, which ran `scale` times as long as they were measured.
    /// Returns the bytes of their batches, without the copies.
    pub(super) fn estimate(
        &mut self,
        side: usize,
        loads: &[Loaded],
        scale: f64,
        fixed_bytes: f64,
    ) -> f64 {
        let footprint = &self.footprints[side];
        let bytes = |load: &Loaded| footprint.bytes(load.batch_bytes as f64, load.batches as f64);
        let batch_bytes = scale * loads.iter().map(|load| load.batch_bytes as f64).sum::<f64>();
        self.stored_bytes += f64::from(REPLICAS) * batch_bytes;
        self.estimated_bytes +=
            fixed_bytes + f64::from(REPLICAS) * scale * loads.iter().map(bytes).sum::<f64>();
        batch_bytes
    }

    /// Records what histories and comparisons need to know of `result`.
    pub(super) fn describe(&self, result: &mut RunResult) {
        let record = &self.start.record;
        result.environment.record_other_work(&record.drive.other_work);
        result.revision = revision::Method::Survey.current();
        let is_named = |key: &str| {
            let producers = &self.request.options.survey.setup.producers;
            record.settings.contains_key(key) || (key == "producers" && producers.count.is_some())
        };
        DERIVED.iter().filter(|key| !is_named(key)).for_each(|key| result.ignore_setting(key));
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let estimated = self.estimated_bytes + self.start.probes.written_bytes;
        let least = self.stored_bytes + self.start.probes.written_bytes;
        let counted = self.machine().written_bytes().map(|bytes| bytes.max(least));
        counted.unwrap_or(self.start.record.drive.amplification() * estimated)
    }

    /// Returns whether `bytes` more stay within the write cap. Half of the reserve may be used, so
    /// that a small error in the plan does not waste a round.
    pub(super) fn affords(&self, bytes: f64) -> bool {
        bytes <= self.left().bytes + RESERVE_FRACTION / 2.0 * self.start.cap_bytes
    }

    /// Returns the time and the bytes that a plan may still use.
    pub(super) fn left(&self) -> Cost {
        let spent = self.machine().elapsed() + WIND_DOWN;
        Cost {
            seconds: self.request.budget.as_secs_f64() - spent.as_secs_f64(),
            bytes: (1.0 - RESERVE_FRACTION) * self.start.cap_bytes - self.written_bytes(),
        }
    }

    /// Returns the workloads of the steps and of the maximum of `side`, if those are measured.
    pub(super) fn files(&self, side: &Side) -> Result<[Option<File>; 2]> {
        let mut builder = self.builder();
        if let Some(Lengths { step_s, hold_s, .. }) = self.lengths {
            builder = builder.lasting(milliseconds(step_s), milliseconds(hold_s));
        }
        let steps = (!side.loads_bytes_per_s.is_empty()).then(|| builder.steps(side));
        let top = self.request.options.survey.has(Only::Throughput).then(|| builder.maximum(side));
        Ok([steps.transpose()?, top.transpose()?])
    }

    /// Returns the finished rounds.
    pub(super) fn so_far(&mut self) -> Result<SurveyRun> {
        let mut record = self.start.record.clone();
        record.method = Method::Staircase;
        record.modes = self.experiment.sides.iter().map(|side| side.durability.clone()).collect();
        record.modes.dedup();
        record.written_bytes = Some(self.written_bytes() as u64);
        record.experiment = Some(self.experiment.clone());
        let mut results: Vec<_> = self.stairs.iter_mut().flat_map(|each| each.results()).collect();
        results.iter_mut().for_each(|result| self.describe(result));
        let mut workloads = Vec::new();
        for side in self.experiment.sides.iter().filter(|_| !results.is_empty()) {
            let files = self.files(side)?.into_iter().flatten();
            workloads.extend(files.map(|file| (file.workload.name, file.text)));
        }
        Ok(SurveyRun { survey: Survey { record, results }, workloads, error: None })
    }

    pub(super) fn builder(&self) -> Builder<'_> {
        Builder::new(self.request, &self.start, &self.experiment)
    }

    pub(super) fn machine(&self) -> &'a dyn Machine {
        self.start.probes.machine
    }

    pub(super) fn announce(&self, what: &str) {
        (self.say)(&progress(self.request.budget.saturating_sub(self.machine().elapsed()), what));
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }
}

/// Rounds `seconds` down to whole milliseconds, but not to zero, which no workload accepts.
pub(super) fn milliseconds(seconds: f64) -> Duration {
    Duration::from_millis(((1e3 * seconds) as u64).max(1))
}
