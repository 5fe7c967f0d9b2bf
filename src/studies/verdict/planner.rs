//! Builds the workloads of each step, and estimates their cost. Nothing here starts a cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use crate::config::cells::Cell;
use crate::config::workload::{PRESET, Workload};
use crate::harness::runner::subject::broker_rings;
use crate::kafka::types::Acks;
use crate::studies::shared::budget::{Budget, RUN_OVERHEAD_S, warm_up_s};
use crate::studies::shared::capacity::search::SHORT_S_MIN;
use crate::studies::shared::cost;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::probes::{PROBE_LENGTH, Probes};
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::schedule::{Cost, Step};
use crate::studies::shared::stored::Record;
use crate::studies::shared::workloads::{KEYED_PARTITIONS, PRESET_SLICES, Part, Site};

/// The seconds for which a run at maximum throughput may always write, however low the write cap
/// is. This covers its warm-up and two slices.
const CUT_RUN_S_MIN: f64 = 0.3;
/// The seconds for which a run at maximum throughput may write before it is cut off to leave bytes
/// for the other maxima. Half of this time is the warm-up with keyed records.
const SHARED_RUN_S_MIN: f64 = 1.0;
/// The number of syncs for which a broker waits to create and to close one log. The value is an
/// estimate, which keeps a disk with slow syncs from spending the budget on many partitions.
const SYNCS_PER_LOG: f64 = 4.0;
/// The open files that a broker needs for each log: four of the log's own, and the part of its limit
/// that it reserves for connections. With fewer, the controller refuses the topic.
const FILES_PER_LOG: u64 = 6;
/// One repeat with keyed records may write the free space divided by this number. Its logs are too
/// many for retention to bound them, and the volume may be half full.
const KEYED_SPACE_DIVISOR: f64 = 3.0;
/// The same writes are made without brokers (by the bare writer) once for every `BARE_EVERY`
/// repeats of a workload.
pub(super) const BARE_EVERY: usize = 3;

pub(super) struct Planner<'a> {
    pub(super) request: &'a Request,
    machine: &'a dyn Machine,
    pub(super) site: Site,
    pub(super) record: Record,
    pub(super) budget: Budget,
    /// The free space that the runs of a verdict are sized for.
    pub(super) verdict_free_bytes: u64,
    /// The length, in seconds, of the runs that test a failed verdict's advice.
    pub(super) trial_s: Option<f64>,
    /// The length of the run in seconds, if this planner is for one load of a capacity search.
    pub(super) step_s: Option<f64>,
    /// The throughput of the slowest mode, in bytes per second.
    pub(super) measured_peak: Option<f64>,
    guessed_peak: f64,
    probe_bytes_max: f64,
    /// The parsed workloads by their TOML text. Planning asks for the same few workloads hundreds
    /// of times.
    parsed: RefCell<BTreeMap<String, Rc<Workload>>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        request: &'a Request,
        probes: &Probes<'a>,
        site: Site,
        record: Record,
        budget: Budget,
        guessed_peak: f64,
    ) -> Planner<'a> {
        Planner {
            request,
            machine: probes.machine,
            verdict_free_bytes: site.free_bytes,
            site,
            record,
            budget,
            trial_s: None,
            step_s: None,
            measured_peak: None,
            guessed_peak,
            probe_bytes_max: probes.bytes_max,
            parsed: RefCell::default(),
        }
    }

    /// Returns a planner, on the same machine, for one verdict on `need` that runs for `run_s`
    /// seconds. A capacity search uses one for each load.
    pub(super) fn for_one_run(&self, probes: &Probes<'a>, need: &Need, run_s: f64) -> Planner<'a> {
        let record = Record {
            need: Some(need.clone()),
            modes: need.durability.clone(),
            control_writes: None,
            ..self.record.clone()
        };
        let peak = self.guessed_peak.max(need.bytes_per_s);
        let planner = Planner::new(
            self.request,
            probes,
            self.site.clone(),
            record,
            self.budget.clone(),
            peak,
        );
        Planner { step_s: Some(run_s), ..planner }
    }

    pub(super) fn peak_bytes_per_s(&self) -> f64 {
        self.measured_peak.unwrap_or(self.guessed_peak)
    }

    /// Raises the throughput that is assumed until it is measured to at least `bytes_per_s`.
    pub(super) fn raise_guessed_peak(&mut self, bytes_per_s: f64) {
        self.guessed_peak = self.guessed_peak.max(bytes_per_s);
    }

    /// Returns the workload of `part`. Its rates are based on a guessed throughput until the
    /// throughput is measured.
    pub(super) fn workload(&self, part: Part, site: &Site) -> Result<Rc<Workload>, SurveyError> {
        let mut record = Record::new(String::new(), self.record.budget_s, self.record.plan);
        record.plan.calibrate(self.guessed_peak);
        record.need = self.record.need.clone();
        record.outage = self.record.outage;
        record.settings.clone_from(&self.record.settings);
        record.lowered.clone_from(&self.record.lowered);
        let text = part.toml(&record, site, 1);
        if let Some(known) = self.parsed.borrow().get(&text) {
            return Ok(Rc::clone(known));
        }
        let origin = self.request.earlier.as_ref().map_or(Path::new("survey"), |(path, _)| path);
        let mut workload = Workload::from_text(origin, &text)?;
        workload.cluster.more_data_dirs = self.request.directories[1..].to_vec();
        Ok(Rc::clone(self.parsed.borrow_mut().entry(text).or_insert(Rc::new(workload))))
    }

    /// Returns the workloads of `step` that have at least one durability mode to measure.
    pub(super) fn parts(&self, step: Step, site: &Site) -> Vec<Part> {
        let has_mode = |part: &Part| !part.modes(self.record.need.as_ref(), &site.modes).is_empty();
        let is_wanted = |part: &Part| match part {
            Part::Control => self.step_s.is_none(),
            _ => !(part.is_tuned_maximum() && self.record.settings.contains_key(PRESET)),
        };
        step.parts().iter().copied().filter(has_mode).filter(is_wanted).collect()
    }

    pub(super) fn workloads(&self, step: Step, site: &Site) -> Vec<(Part, Rc<Workload>)> {
        let valid = |part| Some((part, self.workload(part, site).ok()?));
        self.parts(step, site).into_iter().filter_map(valid).collect()
    }

    /// Returns the number of runs in one repeat of `step` (one for each combination in its
    /// workloads' matrices), and the mean bytes per second that a run writes.
    pub(super) fn size(&self, step: Step) -> (usize, f64) {
        let mut cells = 0;
        let mut bytes_per_s = 0.0;
        for (_, workload) in self.workloads(step, &self.site) {
            for cell in workload.cells() {
                let bytes = cost::of_cell(&workload, &cell, self.peak_bytes_per_s()).bytes;
                cells += 1;
                bytes_per_s += bytes / cost::load_s(&workload);
            }
        }
        (cells, self.record.drive.amplification() * bytes_per_s / cells.max(1) as f64)
    }

    /// Returns the bytes that starting the clusters and logs of `step` writes.
    pub(super) fn fixed_bytes(&self, step: Step) -> f64 {
        let workloads = self.workloads(step, &self.sized_site(step));
        let bytes: f64 = workloads.iter().map(|(_, workload)| cost::fixed_bytes(workload)).sum();
        self.record.drive.amplification() * bytes
    }

    /// Returns the seconds of each long continuous run of `step`, or `None` if it gets no such run.
    pub(super) fn run_s(&self, step: Step) -> Option<f64> {
        if self.step_s.is_some() || matches!(step, Step::Fast | Step::Lowered) {
            return self.step_s.or(self.trial_s);
        }
        let (runs, bytes_per_s) = self.size(step);
        // Skip the preset comparison if its slices would be too short to hold enough syncs for a
        // median.
        let least_s = PRESET_SLICES as f64 * f64::from(self.record.plan.slice_ms) / 1e3;
        self.budget
            .run_s(step, runs, bytes_per_s, self.fixed_bytes(step))
            .filter(|seconds| step != Step::Preset || *seconds >= least_s / 2.0)
            .map(|seconds| match step {
                Step::HalfTails => seconds.max(self.record.plan.loaded_tail_s_min()),
                _ => seconds,
            })
    }

    /// Returns whether the write cap makes the long continuous runs of `step` shorter than the time
    /// budget would.
    pub(super) fn is_shortened_by_write_cap(&self, step: Step) -> bool {
        self.run_s(step) < self.budget.uncapped_run_s(step, self.size(step).0)
    }

    pub(super) fn site_of(&self, step: Step) -> Site {
        Site { run_s: self.run_s(step).unwrap_or(self.site.run_s), ..self.sized_site(step) }
    }

    fn sized_site(&self, step: Step) -> Site {
        let is_of_verdict = matches!(step, Step::Need | Step::Fast | Step::Lowered);
        let free_bytes = if is_of_verdict { self.verdict_free_bytes } else { self.site.free_bytes };
        Site { free_bytes, ..self.site.clone() }
    }

    /// Checks the user's settings in every workload of `step`.
    pub(super) fn parse(&self, step: Step) -> Result<(), SurveyError> {
        let parts = self.parts(step, &self.site);
        parts.into_iter().try_for_each(|part| self.workload(part, &self.site).map(drop))
    }

    pub(super) fn check(&self, step: Step) -> Result<(), SurveyError> {
        let files = u64::from(KEYED_PARTITIONS) * FILES_PER_LOG;
        if step.is_keyed() && self.machine.open_files_max().is_some_and(|most| most < files) {
            let text = format!("it needs {files} open files (`ulimit -Hn`)");
            return Err(SurveyError::Unfit(text));
        }
        let site = self.site_of(step);
        let check = |part| self.machine.check(&*self.workload(part, &site)?);
        self.parts(step, &site).into_iter().try_for_each(check)
    }

    /// Checks that the locked-memory limit allows the `io_uring` rings of `steps`.
    pub(super) fn check_locked_memory(&self, steps: &[Step]) -> Result<(), SurveyError> {
        self.machine.check_rings(self.rings(steps))
    }

    /// Returns the most `io_uring` rings that the load generator and the clusters on this machine
    /// have at one time in any of `steps`.
    pub(super) fn rings(&self, steps: &[Step]) -> usize {
        let of_step = |step: &Step| {
            let workloads = self.workloads(*step, &self.site);
            let (kept, passing): (Vec<_>, Vec<_>) =
                workloads.iter().partition(|(part, _)| part.method(0.0).keeps_clusters);
            let kept: usize = kept
                .iter()
                .map(|(_, workload)| workload.blocks().len() * broker_rings(workload))
                .sum();
            kept + passing.iter().map(|(_, workload)| broker_rings(workload)).max().unwrap_or(0)
        };
        let brokers =
            if self.machine.hosts().is_none() { steps.iter().map(of_step).max() } else { None };
        let driver = 2 * usize::from(self.record.plan.driver_threads);
        brokers.unwrap_or(0) + driver
    }

    pub(super) fn guess(&self, step: Step) -> Cost {
        let peak = self.peak_bytes_per_s();
        if step == Step::Search {
            let load_s = SHORT_S_MIN + warm_up_s(SHORT_S_MIN);
            return Cost {
                seconds: load_s + RUN_OVERHEAD_S,
                bytes: self.fixed_bytes(Step::Need) + f64::from(REPLICAS) * peak * load_s,
            };
        }
        let of_part = |(part, workload): (Part, Rc<Workload>)| {
            let bare = bare_cells(part, &workload).into_iter().step_by(BARE_EVERY);
            let own = cost::guess(&workload, part.method(f64::INFINITY), peak);
            let bare = bare.map(|cell| cost::of_cell(&workload, &cell, peak));
            std::iter::repeat_n(own, part.slices()).chain(bare).fold(Cost::default(), Cost::plus)
        };
        let probes = vec![
            self.probe_cost();
            if step == Step::Throughput { self.site.modes.len() } else { 0 }
        ];
        let parts = self.workloads(step, &self.site_of(step)).into_iter().map(of_part);
        let mut runs = parts.fold(Cost::default(), Cost::plus);
        runs.bytes *= self.record.drive.amplification();
        if step.is_maximum() {
            runs.bytes = runs.bytes.min(self.fixed_bytes(step) + self.throughput_bytes(step));
        }
        if step.is_keyed() {
            let logs = self.size(step).0 as f64 * f64::from(KEYED_PARTITIONS);
            runs.seconds += logs * SYNCS_PER_LOG * self.budget.sync_s;
        }
        probes.into_iter().fold(runs, Cost::plus)
    }

    /// Returns the bytes that one repeat of `step`, which runs at maximum throughput, may write
    /// before its runs are cut off.
    pub(super) fn throughput_bytes(&self, step: Step) -> f64 {
        self.bytes_within_cap(step).min(self.bytes_within_space(step))
    }

    /// Returns the bytes that the free space allows for one repeat of `step`, or infinity if
    /// retention bounds its logs.
    pub(super) fn bytes_within_space(&self, step: Step) -> f64 {
        if step.is_keyed() {
            self.site.free_bytes as f64 / KEYED_SPACE_DIVISOR
        } else {
            f64::INFINITY
        }
    }

    /// Returns the bytes that the write cap allows for one repeat of `step`, which runs at maximum
    /// throughput.
    fn bytes_within_cap(&self, step: Step) -> f64 {
        let (runs, bytes_per_s) = self.size(step);
        let bytes_in = |seconds: f64| runs as f64 * bytes_per_s * seconds;
        // The other loads are derived from the step `throughput`, so it must fit even a very low
        // cap. A further maximum is left out instead.
        let least_s = if step.is_further_maximum() { SHARED_RUN_S_MIN } else { CUT_RUN_S_MIN };
        let alone = self.budget.bytes(step).max(bytes_in(least_s));
        self.budget.essential_run_bytes(step).map_or(alone, |run_bytes| {
            (runs as f64 * run_bytes).max(bytes_in(SHARED_RUN_S_MIN)).min(alone)
        })
    }

    pub(super) fn probe_cost(&self) -> Cost {
        let seconds = PROBE_LENGTH.as_secs_f64();
        let bytes = seconds * f64::from(REPLICAS) * self.record.disk_bytes_per_s[0];
        Cost { seconds, bytes: self.record.drive.amplification() * bytes.min(self.probe_bytes_max) }
    }

    /// Returns the space that one repeat of `step` takes.
    pub(super) fn occupied_bytes(&self, step: Step) -> f64 {
        let workloads = self.workloads(step, &self.site_of(step));
        let retained: f64 =
            workloads.iter().map(|(_, workload)| cost::retained_bytes(workload)).sum();
        retained.min(self.guess(step).bytes)
    }
}

/// Returns the combinations of the matrix of `workload` that are compared with the same writes
/// without brokers: one for each durability mode, and only at light and half load.
pub(super) fn bare_cells(part: Part, workload: &Workload) -> Vec<Cell> {
    let mut cells = workload.cells();
    cells.retain(|cell| matches!(part, Part::Light | Part::Half) && cell.acks == Acks::All);
    cells
}
