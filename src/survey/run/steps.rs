//! Measures one repeat of a step, and keeps what was measured.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::machine::Machine;
use super::probes::{PROBE_LENGTH, Probes};
use super::sizing::AGREEMENT;
use super::{Request, SurveyError, cost};
use crate::analysis::results::described;
use crate::analysis::results::measured::Measured;
use crate::analysis::statistics::median::median;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::runner::session::{Method, Repeats};
use crate::harness::runner::subject::broker_rings;
use crate::kafka::types::cold::ColdSort;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::survey::budget::{Budget, RUN_OVERHEAD_S, warm_up_s};
use crate::survey::capacity::search::SHORT_S_MIN;
use crate::survey::drive::{self, SLOW_SAMPLES, Sample};
use crate::survey::findings::Findings;
use crate::survey::findings::verdict::{self, Verdict};
use crate::survey::need::{Need, Outcome};
use crate::survey::outage::Timeline;
use crate::survey::plan::REPLICAS;
use crate::survey::producers;
use crate::survey::schedule::{Cost, Step};
use crate::survey::slices::disturbance;
use crate::survey::stored::{Record, Survey};
use crate::survey::workloads::{PRESET_SLICES, Part, Site};

/// Until a deletion has been timed: how long it takes, as a share of the time spent writing. Fitted
/// on a virtual disk.
pub(super) const DELETION_SHARE: f64 = 0.08;
/// Even a file system that discards as it deletes frees this much. Fitted on a virtual disk.
const DELETED_BYTES_PER_S: f64 = 500e6;
/// Summarising and storing one repeat of a cell.
const REPEAT_STORED_IN: Duration = Duration::from_millis(2);

/// Spreads the probes that confirm a slowdown beyond the stalls that follow a deletion.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// With less of a CPU, a slow probe may be the quota's doing. Derived: one takes a tenth for each GB/s.
const PROBE_CPU_SHARE_MIN: f64 = 0.25;
/// A run at full speed is not cut off before it has passed its warm-up and measured two slices.
const CUT_RUN_S_MIN: f64 = 0.3;
/// Kafka's warm-up may write half of what the runs of a verdict leave of the cap on writes.
const WARM_UP_BYTES_SHARE: f64 = 0.1;
/// The bare writer runs beside one repeat in so many.
const BARE_EVERY: usize = 3;

pub(super) struct Steps<'a> {
    pub(super) request: &'a Request,
    pub(super) machine: &'a dyn Machine,
    probes: Probes<'a>,
    sessions: BTreeMap<Part, Open>,
    /// Planning asks for the same few workloads hundreds of times, so they are kept by their text.
    parsed: RefCell<BTreeMap<String, Rc<Workload>>>,
    /// The free space that the runs of a verdict are sized for.
    pub(super) verdict_free_bytes: u64,
    /// The length of the runs that try a failed verdict's advice.
    pub(super) trial_s: Option<f64>,
    /// Set if it is one load of a search, and runs for so long.
    step_s: Option<f64>,
    /// The sessions of a search's earlier loads, whose files have not been deleted.
    pub(super) retired: Vec<Box<dyn Repeats>>,
    /// The session that keeps Kafka running between the loads of a search.
    pub(super) warm: Option<Box<dyn Repeats>>,
    /// The modes that have failed at the needed load.
    failed: Vec<String>,
    pub(super) site: Site,
    pub(super) record: Record,
    pub(super) budget: Budget,
    guessed_peak: f64,
    /// What the search and the bare writer wrote.
    other_bytes: f64,
    deleted_at: Duration,
    deletion_share: f64,
}

struct Open {
    session: Box<dyn Repeats>,
    workload: Rc<Workload>,
    site: Site,
}

impl<'a> Steps<'a> {
    pub(super) fn new(
        request: &'a Request,
        probes: Probes<'a>,
        site: Site,
        record: Record,
        budget: Budget,
        guessed_peak: f64,
    ) -> Steps<'a> {
        let machine = probes.machine;
        Steps {
            request,
            machine,
            probes,
            sessions: BTreeMap::new(),
            parsed: RefCell::default(),
            verdict_free_bytes: site.free_bytes,
            trial_s: None,
            step_s: None,
            retired: Vec::new(),
            warm: None,
            failed: Vec::new(),
            site,
            record,
            budget,
            guessed_peak,
            other_bytes: 0.0,
            deleted_at: machine.elapsed(),
            deletion_share: DELETION_SHARE,
        }
    }

    /// A verdict on `need` alone, on the same machine.
    pub(super) fn for_one_run(&self, need: &Need, run_s: f64) -> Steps<'a> {
        let record = Record {
            need: Some(need.clone()),
            modes: need.durability.clone(),
            ..self.record.clone()
        };
        let mut probes = self.probes;
        probes.written_bytes = 0.0;
        let peak = self.guessed_peak.max(need.bytes_per_s);
        let steps =
            Steps::new(self.request, probes, self.site.clone(), record, self.budget.clone(), peak);
        Steps { step_s: Some(run_s), ..steps }
    }

    /// Takes what `run` wrote into account, and keeps its files and a running Kafka.
    pub(super) fn take_over(&mut self, run: Steps<'_>) {
        self.other_bytes += run.written_bytes();
        let mut sessions = run.sessions.into_values().map(|open| open.session).chain(run.warm);
        match self.record.profile().has_own_brokers {
            true => self.retired.extend(sessions),
            false => self.warm = sessions.next(),
        }
    }

    /// With guessed rates until they are measured.
    fn workload(&self, part: Part, site: &Site) -> Result<Rc<Workload>, SurveyError> {
        let mut record = Record::new(String::new(), self.record.budget_s, self.record.plan);
        record.plan.calibrate(self.guessed_peak);
        (record.need, record.outage) = (self.record.need.clone(), self.record.outage);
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

    /// The parts of `step` that have a mode to measure.
    fn parts(&self, step: Step, site: &Site) -> Vec<Part> {
        let has_mode = |part: &Part| !part.modes(self.record.need.as_ref(), &site.modes).is_empty();
        let is_wanted = |part: &Part| self.step_s.is_none() || *part != Part::Control;
        step.parts().iter().copied().filter(has_mode).filter(is_wanted).collect()
    }

    pub(super) fn workloads(&self, step: Step, site: &Site) -> Vec<(Part, Rc<Workload>)> {
        let valid = |part| Some((part, self.workload(part, site).ok()?));
        self.parts(step, site).into_iter().filter_map(valid).collect()
    }

    /// How many cells `step` has, and what one writes per second on average.
    pub(super) fn size(&self, step: Step) -> (usize, f64) {
        let (mut cells, mut bytes_per_s) = (0, 0.0);
        for (_, workload) in self.workloads(step, &self.site) {
            for cell in workload.cells() {
                let bytes = cost::of_cell(&workload, &cell, self.peak_bytes_per_s()).bytes;
                cells += 1;
                bytes_per_s += bytes / cost::load_s(&workload);
            }
        }
        (cells, bytes_per_s / cells as f64)
    }

    /// The length of each unbroken run of `step`; `None` if it gets none.
    pub(super) fn run_s(&self, step: Step) -> Option<f64> {
        if self.step_s.is_some() || matches!(step, Step::Fast | Step::Lowered) {
            return self.step_s.or(self.trial_s);
        }
        let (runs, bytes_per_s) = self.size(step);
        // Shorter slices would hold too few syncs for a median.
        let least_s = PRESET_SLICES as f64 * f64::from(self.record.plan.slice_ms) / 1e3;
        self.budget
            .run_s(step, runs, bytes_per_s)
            .filter(|seconds| step != Step::Preset || *seconds >= least_s / 2.0)
    }

    pub(super) fn site_of(&self, step: Step) -> Site {
        let is_of_verdict = matches!(step, Step::Need | Step::Fast | Step::Lowered);
        let free_bytes = if is_of_verdict { self.verdict_free_bytes } else { self.site.free_bytes };
        Site { free_bytes, run_s: self.run_s(step).unwrap_or(self.site.run_s), ..self.site.clone() }
    }

    /// Checks the user's settings in every workload of `step`.
    pub(super) fn parse(&self, step: Step) -> Result<(), SurveyError> {
        let parts = self.parts(step, &self.site);
        parts.into_iter().try_for_each(|part| self.workload(part, &self.site).map(drop))
    }

    pub(super) fn check(&self, step: Step) -> Result<(), SurveyError> {
        let site = self.site_of(step);
        let check = |part| self.machine.check(&*self.workload(part, &site)?);
        self.parts(step, &site).into_iter().try_for_each(check)
    }

    /// Checks that the rings of all clusters that stand at once in one of `steps` can be set up.
    pub(super) fn check_locked_memory(&self, steps: &[Step]) -> Result<(), SurveyError> {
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
        let brokers = steps.iter().map(of_step).max().filter(|_| self.machine.hosts().is_none());
        let driver = 2 * usize::from(self.record.plan.driver_threads);
        self.machine.check_rings(brokers.unwrap_or(0) + driver)
    }

    pub(super) fn guess(&self, step: Step) -> Cost {
        let peak = self.peak_bytes_per_s();
        if step == Step::Search {
            let load_s = SHORT_S_MIN + warm_up_s(SHORT_S_MIN);
            return Cost {
                seconds: load_s + RUN_OVERHEAD_S,
                bytes: f64::from(REPLICAS) * peak * load_s,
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
        if step == Step::Throughput {
            runs.bytes = runs.bytes.min(self.throughput_bytes());
        }
        probes.into_iter().fold(runs, Cost::plus)
    }

    /// What one round of the runs at full speed may write before they are cut off.
    fn throughput_bytes(&self) -> f64 {
        let (runs, bytes_per_s) = self.size(Step::Throughput);
        self.budget.bytes(Step::Throughput).max(runs as f64 * bytes_per_s * CUT_RUN_S_MIN)
    }

    pub(super) fn probe_cost(&self) -> Cost {
        let seconds = PROBE_LENGTH.as_secs_f64();
        let bytes = seconds * f64::from(REPLICAS) * self.record.disk_bytes_per_s[0];
        Cost { seconds, bytes: bytes.min(self.probes.bytes_max) }
    }

    /// The space that one repeat of `step` takes.
    pub(super) fn occupied_bytes(&self, step: Step) -> f64 {
        let workloads = self.workloads(step, &self.site_of(step));
        let retained: f64 =
            workloads.iter().map(|(_, workload)| cost::retained_bytes(workload)).sum();
        retained.min(self.guess(step).bytes)
    }

    pub(super) fn bytes_left(&self) -> f64 {
        self.budget.total.bytes - self.written_bytes()
    }

    /// Probes the drive's speed, and repeats that if it seems to have fallen.
    pub(super) fn watch_drive(&mut self) -> Result<(), SurveyError> {
        self.stop_clusters();
        for _ in 0..SLOW_SAMPLES {
            if self.bytes_left() < self.probes.bytes_max
                || self.budget.cpu_share < PROBE_CPU_SHARE_MIN
            {
                break;
            }
            let written_bytes = self.written_bytes();
            self.record.drive.add_probe(written_bytes, &self.probes.unsynced(false)?);
            if !self.record.drive.is_in_doubt() {
                break;
            }
            self.machine.sleep(PROBE_PAUSE);
        }
        Ok(())
    }

    /// The median throughput of each mode so far, in records per second that reached the disk.
    fn peaks(&self) -> impl Iterator<Item = (DurabilityMode, f64)> {
        let sessions = Step::Throughput.parts().iter().filter_map(|part| self.sessions.get(part));
        sessions.flat_map(|Open { session, workload, .. }| {
            session.cells().into_iter().filter_map(|(cell, repeats)| {
                let is_cached = cell.durability == DurabilityMode::PageCache;
                let rate = |(index, repeat): (usize, &Measured)| {
                    let write_back = session.write_backs().get(index).filter(|_| is_cached);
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

    pub(super) fn peak_of(&self, mode: &str) -> Option<f64> {
        let (_, rate) = self.peaks().find(|(own, _)| own.name() == mode)?;
        Some(1e6 * self.record.megabytes(rate))
    }

    /// The throughput of the slowest mode.
    pub(super) fn peak_bytes_per_s(&self) -> f64 {
        let slowest = self.peaks().map(|(_, rate)| rate).reduce(f64::min);
        slowest.map_or(self.guessed_peak, |rate| 1e6 * self.record.megabytes(rate))
    }

    pub(super) fn calibrate(&mut self) {
        if self.peaks().next().is_some() {
            self.record.plan.calibrate(self.peak_bytes_per_s());
        }
    }

    fn measured(&self) -> impl Iterator<Item = (&Workload, Cell, &Measured)> {
        self.sessions.values().flat_map(|open| {
            open.session.cells().into_iter().flat_map(move |(cell, repeats)| {
                repeats.iter().map(move |repeat| (&*open.workload, cell, repeat))
            })
        })
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let cells = self
            .measured()
            .map(|(all, cell, repeat)| cost::written_bytes(all, cell.durability, repeat));
        let warm_ups = self.sessions.values().map(|open| open.session.warm_up_bytes());
        cells.chain(warm_ups).sum::<f64>() + self.other_bytes + self.probes.written_bytes
    }

    /// The time for deleting the data and storing the results.
    pub(super) fn closing_time(&self) -> Duration {
        let mut deleting = (self.machine.elapsed() - self.deleted_at).mul_f64(self.deletion_share);
        // Retention has deleted most of what an unbroken run wrote. Asking other hosts takes too long.
        if self.machine.hosts().is_none() {
            let occupied = self.site.free_bytes.saturating_sub(self.machine.free_bytes());
            deleting = deleting.min(Duration::from_secs_f64(occupied as f64 / DELETED_BYTES_PER_S));
        }
        deleting + REPEAT_STORED_IN * self.measured().count() as u32
    }

    pub(super) fn stop_clusters(&mut self) {
        self.sessions.values_mut().for_each(|open| open.session.stop_clusters());
    }

    /// Fails if a node has ended unasked, even one that was idle or whose slice was discarded.
    pub(super) fn check_nodes(&self) -> Result<(), SurveyError> {
        let death = self.sessions.values().find_map(|open| open.session.death());
        death.map_or(Ok(()), |how| Err(SurveyError::Node(how.to_owned())))
    }

    pub(super) fn delete(&mut self) -> Result<(), SurveyError> {
        self.stop_clusters();
        let started = self.machine.elapsed();
        let sessions = self.sessions.values().map(|open| &open.session).chain(&self.retired);
        self.machine.delete(sessions.flat_map(|session| session.folders()).collect())?;
        self.retired.clear();
        let writing = started - std::mem::replace(&mut self.deleted_at, self.machine.elapsed());
        self.deletion_share = (self.deleted_at - started).div_duration_f64(writing).min(1.0);
        Ok(())
    }

    /// Whether there was anything to measure.
    pub(super) fn repeat(
        &mut self,
        step: Step,
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<bool, SurveyError> {
        self.check_nodes()?;
        match step {
            Step::Throughput => self.probe_modes()?,
            Step::Search => return self.short_step(stop),
            _ => {}
        }
        if !self.make_room(step)? {
            return Ok(false);
        }
        for part in
            self.parts(step, &self.site).into_iter().take_while(|_| !stop.load(Ordering::Relaxed))
        {
            if let (Part::Need, Some(version), None) =
                (part, &self.record.kafka_version, &self.warm)
            {
                say(&format!(
                    "starting Apache Kafka {version}, warming it up, and running the load on it"
                ));
            }
            let written_before = self.written_bytes();
            let Some(open) = self.open(step, part)? else { return Ok(false) };
            let repeat = open.session.cells().first().map_or(0, |(_, done)| done.len());
            for _ in (0..part.slices()).take_while(|_| !stop.load(Ordering::Relaxed)) {
                open.session.repeat(stop)?;
            }
            let workload = open.workload.clone();
            if matches!(part, Part::PeakSynced | Part::Steady) {
                let slowed_after = slowed_after_bytes(open, repeat);
                self.record
                    .drive
                    .slowed_at_bytes
                    .extend(slowed_after.map(|bytes| written_before + bytes));
            }
            for cell in bare_cells(part, &workload) {
                if repeat.is_multiple_of(BARE_EVERY) && !stop.load(Ordering::Relaxed) {
                    let load = bare_load(&workload, &cell);
                    let slice = self.machine.write_bare(&load, self.record.plan.pin)?;
                    let records =
                        f64::from(load.records_per_s) * (load.warmup + load.duration).as_secs_f64();
                    self.other_bytes += cost::bytes_of(records, cell.record_bytes as u32);
                    self.record.bare.entry(part.name().to_owned()).or_default().push(slice);
                }
            }
        }
        Ok(true)
    }

    /// Measures what the disks alone do in each mode, for one round of the throughput workloads.
    fn probe_modes(&mut self) -> Result<(), SurveyError> {
        let has_room = self.bytes_left() > 2.0 * self.guess(Step::Throughput).bytes;
        let Record { drive, disk_bytes_per_s, plan, .. } = &mut self.record;
        // The first round has the probe that sized the plan.
        if self.sessions.contains_key(&Part::PeakCached) {
            disk_bytes_per_s.extend(drive.probes.last().map(|probe| probe.bytes_per_s));
        }
        if self.budget.cpu_share < PROBE_CPU_SHARE_MIN {
            return Ok(());
        }
        for &mode in self.site.modes.iter().filter(|mode| mode.is_synced()) {
            let mut rate = self.probes.synced(mode, plan.partitions())?;
            // One pause of the drive can take up a whole probe, which the brokers would then beat.
            if has_room && rate < drive.fastest_bytes_per_s() / AGREEMENT {
                rate = rate.max(self.probes.synced(mode, plan.partitions())?);
            }
            drive.synced_bytes_per_s.entry(mode.name().to_owned()).or_default().push(rate);
        }
        Ok(())
    }

    /// `None` if it has no mode to measure.
    fn open(&mut self, step: Step, part: Part) -> Result<Option<&mut Open>, SurveyError> {
        if !self.sessions.contains_key(&part) {
            let mut site = self.site_of(step);
            if part == Part::Rebuild {
                site.modes.retain(|mode| !self.failed.iter().any(|name| name == mode.name()));
            }
            if self.parts(step, &site).contains(&part) {
                let workload = self.workload(part, &site)?;
                let run_bytes =
                    self.throughput_bytes().min(self.bytes_left()) / self.size(step).0 as f64;
                let mut method = part.method(match step {
                    Step::Throughput => cost::records_within(run_bytes, self.record.record_bytes()),
                    _ => f64::INFINITY,
                });
                if let (Some(cutoff), Some(need), true) =
                    (&mut method.cutoff, &self.record.need, part.is_judged())
                {
                    cutoff.stall_max = need.roll_stall_max();
                }
                let warm_up_bytes_max = Some(WARM_UP_BYTES_SHARE * self.budget.total.bytes);
                let method = Method {
                    late_limit: part.late_limit(&self.record),
                    p99_limit: crate::survey::tail::p99_limit(&self.record),
                    warm_up_bytes_max,
                    ..method
                };
                let session = self.session(Workload::clone(&workload), method)?;
                self.sessions.insert(part, Open { session, workload, site });
            }
        }
        Ok(self.sessions.get_mut(&part))
    }

    fn session(
        &mut self,
        workload: Workload,
        mut method: Method,
    ) -> Result<Box<dyn Repeats>, SurveyError> {
        if let Some(mut session) = self.warm.take() {
            session.renew(workload);
            return Ok(session);
        }
        if self.step_s.is_some() {
            method.overload = self.record.need.as_ref().map(Need::overload);
            method.stays_warm = !self.record.profile().has_own_brokers;
            method.keeps_clusters = method.stays_warm;
        }
        self.machine.open(workload, method)
    }

    /// The verdict on the runs so far, if there is a need.
    pub(super) fn judge(&mut self) -> Option<Verdict> {
        let need = self.record.need.clone()?;
        let survey = self.outcome().survey;
        let verdict = verdict::of(&survey, &Findings::of(&survey), &need);
        let failed = verdict.modes.iter().filter(|mode| mode.outcome == Outcome::Fails);
        self.failed = failed.map(|mode| mode.durability.clone()).collect();
        Some(verdict)
    }

    /// The calmest outage under `acks=1` in the page cache.
    fn timeline(&self) -> Option<Timeline> {
        let mut cells = self.sessions.get(&Part::Gate)?.session.cells().into_iter();
        let is_it =
            |cell: &Cell| cell.durability == DurabilityMode::PageCache && cell.acks == Acks::Leader;
        let (_, repeats) = cells.find(|(cell, _)| is_it(cell))?;
        let level = |repeat: &Measured| disturbance(&repeat.contamination, false);
        let calmest = repeats.iter().min_by(|a, b| level(a).total_cmp(&level(b)))?;
        Timeline::of(calmest, self.record.outage())
    }

    /// What has been measured so far.
    pub(super) fn outcome(&mut self) -> super::Outcome {
        self.calibrate();
        self.record.timeline = self.timeline();
        self.record.written_bytes = Some(self.written_bytes() as u64);
        let narrow = Site { free_bytes: self.site.free_bytes, ..self.site_of(Step::Need) };
        let narrow = self.workloads(Step::Need, &narrow).pop();
        let warmed = self
            .sessions
            .get(&Part::PeakCached)
            .and_then(|cached| self.workload(Part::PeakSynced, &cached.site).ok());
        let (mut record, sessions) = (self.record.clone(), &mut self.sessions);
        if let Some(cached) = sessions.get(&Part::PeakCached) {
            let times = cached.session.write_backs();
            record.write_back_s = times.iter().map(Duration::as_secs_f64).collect();
        }
        let write_back_s =
            |part| Some(sessions.get(&part)?.session.write_backs().first()?.as_secs_f64());
        record.need_write_back_s = write_back_s(Part::Need).or(write_back_s(Part::OtherModes));
        record.control_write_back_s = write_back_s(Part::Control);
        for part in [Part::Fast, Part::Lowered] {
            record
                .advice_write_back_s
                .extend(write_back_s(part).map(|took_s| (part.name().to_owned(), took_s)));
        }
        let finished = sessions.iter_mut().filter_map(|(part, Open { session, site, .. })| {
            let mut result = session.result()?;
            producers::continue_series(&record, &mut result);
            if let (Part::Need, Some((_, narrow))) = (part, &narrow) {
                result.continue_series_of(&described::workload(narrow));
            }
            if let (Part::PeakCached, Some(warmed)) = (part, &warmed) {
                result.continue_warmed_series_of(&described::workload(warmed));
            }
            let repeats = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
            Some((result, (part.name_in(&record), part.toml(&record, site, repeats))))
        });
        let (results, workloads) = finished.unzip();
        super::Outcome { survey: Survey { record, results }, workloads, error: None }
    }
}

/// The rate at which a page-cache run's records reached the disk. `write_back` begins when the load
/// ends, so `records` must include those that were acknowledged after that.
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

/// What the runs of `repeat` had written when one of them slowed down, if one did.
fn slowed_after_bytes(open: &Open, repeat: usize) -> Option<f64> {
    let runs =
        open.session.cells().into_iter().filter_map(|(cell, done)| Some((cell, done.get(repeat)?)));
    let mut runs = Vec::from_iter(runs);
    runs.cold_sort_by_key(|(_, run)| run.measured_from_ns);
    let mut total = 0.0;
    runs.into_iter().find_map(|(cell, run)| {
        total += cost::written_bytes(&open.workload, cell.durability, run);
        let record_bytes = f64::from(REPLICAS) * cell.record_bytes as f64;
        let mut written_bytes = total - record_bytes * run.counts.acknowledged_records as f64;
        let seconds = run.intervals.iter().filter(|second| second.second < run.measured_s as u64);
        let samples = Vec::from_iter(seconds.map(|second| {
            let bytes_per_s = record_bytes * second.records as f64;
            written_bytes += bytes_per_s;
            Sample { written_bytes, bytes_per_s }
        }));
        Some(drive::slowdown(&samples)?.between_bytes.0)
    })
}

/// The cells that a bare writer is measured beside: one for each mode.
fn bare_cells(part: Part, workload: &Workload) -> Vec<Cell> {
    let mut cells = workload.cells();
    cells.retain(|cell| matches!(part, Part::Light | Part::Half) && cell.acks == Acks::All);
    cells
}

fn bare_load(workload: &Workload, cell: &Cell) -> BareLoad {
    BareLoad {
        mode: cell.durability,
        shards: cell.cluster.shards as u32,
        records_per_s: cell.pacing.rate_per_s().unwrap_or(1) as u32,
        record_bytes: cell.record_bytes as u64,
        linger: workload.load.linger,
        // It has no connections or caches to warm.
        warmup: workload.load.warmup / 4,
        duration: workload.load.duration,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_that_fall_behind_keep_their_rate() {
        // They take 100 records a second of the 200 that are offered, and drain for as long again.
        assert_eq!(written_back_per_s(1_000, 5.0, Duration::ZERO, Duration::from_secs(5)), 100.0);
    }
}
