//! Runs one repeat of a survey's step (a group of workloads that are measured back to back), and
//! keeps what was measured.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::planner::{BARE_EVERY, Planner, bare_cells};
use super::sessions::{Open, Sessions, slowed_after_bytes};
use crate::analysis::results::revision;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::runner::session::{Method, Repeats};
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::budget::STEADY_S_MIN;
use crate::studies::shared::cost;
use crate::studies::shared::disk_probes::SLOW_SAMPLES;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::verdict::{self, Verdict};
use crate::studies::shared::footprint::Footprint;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::probes::Probes;
use crate::studies::shared::producers;
use crate::studies::shared::request::{SurveyError, SurveyRun};
use crate::studies::shared::schedule::Step;
use crate::studies::shared::sizing::PROBE_AGREEMENT_FACTOR;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::workloads::Part;

/// The assumed duration of a deletion, as a fraction of the time spent writing, until a deletion
/// has been timed. Fitted on a virtual disk.
pub(super) const DELETION_FRACTION: f64 = 0.08;
/// The bytes per second that even a file system which discards as it deletes can free. Fitted on a
/// virtual disk.
const DELETED_BYTES_PER_S: f64 = 500e6;
/// The time that summarising and storing one repeat of a cell takes.
const REPEAT_STORED_IN: Duration = Duration::from_millis(2);

/// The pause between the probes that confirm a slowdown, so that they do not all fall into the
/// stalls that follow a deletion.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// The smallest CPU quota, in CPUs, at which the disk is probed again. A probe needs a tenth of a
/// CPU for each GB/s, so with less it may measure the quota.
const PROBE_CPU_FRACTION_MIN: f64 = 0.25;
/// The fraction of the write cap (`--max-write`) that Kafka's warm-up may write. The runs of a
/// verdict may use 80 % of the cap, and this is half of the remainder.
const WARM_UP_BYTES_FRACTION: f64 = 0.1;
/// The fraction of the write cap that no step may plan to write. Its first half allows for errors
/// in the estimates. A long run is stopped when only the second half is left, which is for the
/// writes that are still under way. The value is a convention.
const RESERVE_FRACTION: f64 = 0.04;

pub(super) struct Steps<'a> {
    pub(super) planner: Planner<'a>,
    pub(super) sessions: Sessions,
    pub(super) machine: &'a dyn Machine,
    probes: Probes<'a>,
    /// The modes that have failed at the needed load.
    failed: Vec<String>,
    /// The steps that were left out at least once for lack of memory or space.
    pub(super) without_room: BTreeSet<Step>,
    /// The bytes that were written other than by the workloads that are open, such as by a capacity
    /// search and by the writes without brokers.
    pub(super) other_bytes: f64,
    /// If this runner measures one load of a capacity search, the bytes that the survey had written
    /// before that load.
    earlier_bytes: f64,
    /// The bytes by which the disks' counters exceed the survey's own estimate of what it has
    /// written.
    surplus_bytes: f64,
    deleted_at: Duration,
    deletion_share: f64,
}

impl<'a> Steps<'a> {
    pub(super) fn new(planner: Planner<'a>, probes: Probes<'a>) -> Steps<'a> {
        Steps {
            planner,
            sessions: Sessions::default(),
            machine: probes.machine,
            probes,
            failed: Vec::new(),
            without_room: BTreeSet::new(),
            other_bytes: 0.0,
            earlier_bytes: 0.0,
            surplus_bytes: 0.0,
            deleted_at: probes.machine.elapsed(),
            deletion_share: DELETION_FRACTION,
        }
    }

    /// Creates a separate runner, on the same machine, for one verdict on `need` that runs for
    /// `run_s` seconds. A capacity search uses one for each load.
    pub(super) fn for_one_run(&self, need: &Need, run_s: f64) -> Steps<'a> {
        let mut probes = self.probes;
        probes.written_bytes = 0.0;
        let planner = self.planner.for_one_run(&probes, need, run_s);
        Steps { earlier_bytes: self.written_bytes(), ..Steps::new(planner, probes) }
    }

    /// Adds the bytes that `run` wrote to this survey's count, and takes over its files and any
    /// running Kafka.
    pub(super) fn take_over(&mut self, run: Steps<'_>) {
        let estimated = run.written_bytes() - run.surplus_bytes;
        self.other_bytes += estimated / self.planner.record.drive.amplification();
        self.surplus_bytes += run.surplus_bytes;
        let mut sessions =
            run.sessions.open.into_values().map(|open| open.session).chain(run.sessions.warm);
        match self.planner.record.profile().has_own_brokers {
            true => self.sessions.retired.extend(sessions),
            false => self.sessions.warm = sessions.next(),
        }
    }

    /// Returns the estimated bytes that further steps may write.
    ///
    /// With `--need`, this is scaled down by how far the estimates have been too low so far.
    /// Without it, the steps differ too much for one to predict the next.
    pub(super) fn bytes_left(&self) -> f64 {
        if self.planner.record.need.is_none() {
            return self.cap_left();
        }
        self.cap_left() * self.estimated_share()
    }

    /// Returns the fraction of the bytes written so far that the estimates accounted for.
    pub(super) fn estimated_share(&self) -> f64 {
        1.0 - self.surplus_bytes / self.written_bytes().max(1.0)
    }

    fn cap_left(&self) -> f64 {
        let plannable = self.planner.budget.total.bytes - self.reserve_bytes();
        plannable - self.earlier_bytes - self.written_bytes()
    }

    fn reserve_bytes(&self) -> f64 {
        RESERVE_FRACTION * self.planner.budget.total.bytes
    }

    /// Makes sure that the steady-state run is not sized for too low a throughput, if no run has
    /// measured that. It would then reach the write cap before its last measurement window.
    pub(super) fn size_steady_run(&mut self) -> Result<(), SurveyError> {
        if self.planner.measured_peak.is_none() {
            self.probe_once(DurabilityMode::Fsync)?;
            let speed = self.planner.record.drive.synced_speed(DurabilityMode::Fsync);
            // Assume no more than lets the shortest run fit, with as much again for its warm-up and
            // its files. The write cap ends a faster run.
            let bytes = self.bytes_left().min(self.planner.budget.bytes(Step::Steady));
            let copies = self.planner.record.drive.amplification() * f64::from(REPLICAS);
            let affordable = bytes / copies / (2.0 * STEADY_S_MIN);
            self.planner.raise_guessed_peak(speed.unwrap_or(0.0).min(affordable));
        }
        Ok(())
    }

    /// Probes the disks with the syncs of each mode that decides a verdict, unless the throughput
    /// workloads have done so. The summary compares the load with that speed.
    pub(super) fn probe_deciding_modes(&mut self) -> Result<(), SurveyError> {
        let modes = Part::Need.modes(self.planner.record.need.as_ref(), &self.planner.site.modes);
        modes.into_iter().filter(|mode| mode.is_synced()).try_for_each(|mode| self.probe_once(mode))
    }

    /// Measures the disks' speed with the syncs of `mode`, unless that is known or cannot be
    /// afforded.
    fn probe_once(&mut self, mode: DurabilityMode) -> Result<(), SurveyError> {
        if self.planner.record.drive.synced_speed(mode).is_none() && self.may_probe() {
            self.sessions.stop_clusters();
            let Record { drive, plan, .. } = &mut self.planner.record;
            let speed = self.probes.synced(mode, plan.partitions())?;
            drive.synced_bytes_per_s.insert(mode.name().to_owned(), vec![speed]);
        }
        Ok(())
    }

    fn may_probe(&self) -> bool {
        self.bytes_left() >= self.planner.record.drive.amplification() * self.probes.bytes_max
            && self.planner.budget.cpu_share >= PROBE_CPU_FRACTION_MIN
    }

    /// Probes the drive's speed, and repeats that if it seems to have fallen.
    pub(super) fn watch_drive(&mut self) -> Result<(), SurveyError> {
        self.sessions.stop_clusters();
        for _ in 0..SLOW_SAMPLES {
            if !self.may_probe() {
                break;
            }
            let written_bytes = self.written_bytes();
            self.planner.record.drive.add_probe(written_bytes, &self.probes.unsynced(false)?);
            if !self.planner.record.drive.is_in_doubt() {
                break;
            }
            self.machine.sleep(PROBE_PAUSE);
        }
        Ok(())
    }

    pub(super) fn peak_of(&self, mode: &str) -> Option<f64> {
        let (_, rate) = self.sessions.peaks().find(|(own, _)| own.name() == mode)?;
        Some(1e6 * self.planner.record.megabytes(rate))
    }

    /// Gives the planner the throughput of the slowest mode so far.
    fn update_peak(&mut self) {
        let slowest = self.sessions.peaks().map(|(_, rate)| rate).reduce(f64::min);
        self.planner.measured_peak = slowest.map(|rate| 1e6 * self.planner.record.megabytes(rate));
    }

    pub(super) fn calibrate(&mut self) {
        self.update_peak();
        if let Some(peak) = self.planner.measured_peak {
            self.planner.record.plan.calibrate(peak);
        }
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let estimated =
            self.sessions.written_bytes() + self.other_bytes + self.probes.written_bytes;
        self.planner.record.drive.amplification() * estimated + self.surplus_bytes
    }

    /// Raises the count of written bytes to what the disks' counters show, if that is more.
    pub(super) fn count_writes(&mut self) {
        if let Some(counted) = self.machine.written_bytes() {
            self.surplus_bytes =
                (self.surplus_bytes + counted - self.earlier_bytes - self.written_bytes()).max(0.0);
        }
    }

    /// Returns the time for deleting the data and storing the results.
    pub(super) fn closing_time(&self) -> Duration {
        let mut deleting = (self.machine.elapsed() - self.deleted_at).mul_f64(self.deletion_share);
        // Retention has deleted most of what a long run wrote, so bound the time by the space still
        // in use. On remote hosts, that takes too long to find out.
        if self.machine.hosts().is_none() {
            let occupied = self.planner.site.free_bytes.saturating_sub(self.machine.free_bytes());
            deleting = deleting.min(Duration::from_secs_f64(occupied as f64 / DELETED_BYTES_PER_S));
        }
        deleting + REPEAT_STORED_IN * self.sessions.measured().count() as u32
    }

    pub(super) fn delete(&mut self) -> Result<(), SurveyError> {
        self.sessions.stop_clusters();
        let started = self.machine.elapsed();
        let sessions =
            self.sessions.open.values().map(|open| &open.session).chain(&self.sessions.retired);
        self.machine.delete(sessions.flat_map(|session| session.folders()).collect())?;
        self.sessions.retired.clear();
        let writing = started - std::mem::replace(&mut self.deleted_at, self.machine.elapsed());
        self.deletion_share = (self.deleted_at - started).div_duration_f64(writing).min(1.0);
        Ok(())
    }

    /// Runs one repeat of `step`, and returns whether there was anything to measure.
    pub(super) fn repeat(
        &mut self,
        step: Step,
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<bool, SurveyError> {
        self.sessions.check_nodes()?;
        match step {
            Step::Throughput => self.probe_modes()?,
            Step::Search => return self.short_step(stop),
            _ => {}
        }
        if !self.make_room(step)? {
            return Ok(false);
        }
        let cool_down = self.cool_down_per_run(step);
        for part in self
            .planner
            .parts(step, &self.planner.site)
            .into_iter()
            .take_while(|_| !stop.load(Ordering::Relaxed))
        {
            if let (Part::Need, Some(version), None) =
                (part, &self.planner.record.kafka_version, &self.sessions.warm)
            {
                say(&format!(
                    "starting Apache Kafka {version}, warming it up, and running the load on it"
                ));
            }
            let written_before = self.written_bytes();
            let Some(open) = self.open(step, part)? else { return Ok(false) };
            open.session.allow_cool_down(cool_down);
            let repeat = open.session.cells().first().map_or(0, |(_, done)| done.len());
            for _ in (0..part.slices()).take_while(|_| !stop.load(Ordering::Relaxed)) {
                open.session.repeat(stop, say)?;
            }
            let workload = open.workload.clone();
            let was_standing =
                std::mem::replace(&mut open.is_standing, part.method(0.0).keeps_clusters);
            if matches!(part, Part::PeakSynced | Part::Steady) {
                let slowed_after = slowed_after_bytes(open, repeat);
                self.planner
                    .record
                    .drive
                    .slowed_at_bytes
                    .extend(slowed_after.map(|bytes| written_before + bytes));
            }
            if !was_standing {
                self.other_bytes += cost::fixed_bytes(&workload);
            }
            self.count_writes();
            self.update_peak();
            for cell in bare_cells(part, &workload) {
                if repeat.is_multiple_of(BARE_EVERY) && !stop.load(Ordering::Relaxed) {
                    let load = bare_load(&workload, &cell);
                    let slice = self.machine.write_bare(&load, self.planner.record.plan.pin)?;
                    self.other_bytes +=
                        cost::bare_bytes_per_s(&load) * (load.warmup + load.duration).as_secs_f64();
                    self.planner.record.bare.entry(part.name().to_owned()).or_default().push(slice);
                }
            }
        }
        Ok(true)
    }

    /// Measures the disks' speed without brokers in each durability mode, for one round of the
    /// throughput workloads.
    fn probe_modes(&mut self) -> Result<(), SurveyError> {
        let has_room = self.bytes_left() > 2.0 * self.planner.guess(Step::Throughput).bytes;
        let Record { drive, disk_bytes_per_s, plan, .. } = &mut self.planner.record;
        // The first round already has an entry, from the probe that sized the plan.
        if self.sessions.open.contains_key(&Part::PeakCached) {
            disk_bytes_per_s.extend(drive.probes.last().map(|probe| probe.bytes_per_s));
        }
        if self.planner.budget.cpu_share < PROBE_CPU_FRACTION_MIN {
            return Ok(());
        }
        for &mode in self.planner.site.modes.iter().filter(|mode| mode.is_synced()) {
            let mut rate = self.probes.synced(mode, plan.partitions())?;
            // One pause of the disk can take up a whole probe, and the brokers would then seem
            // faster than the disk. Repeat a slow probe.
            if has_room && rate < drive.fastest_bytes_per_s() / PROBE_AGREEMENT_FACTOR {
                rate = rate.max(self.probes.synced(mode, plan.partitions())?);
            }
            drive.synced_bytes_per_s.entry(mode.name().to_owned()).or_default().push(rate);
        }
        Ok(())
    }

    /// Returns the running instance (session) of the workload `part`, starting it if necessary.
    /// Returns `None` if the workload has no durability mode to measure.
    fn open(&mut self, step: Step, part: Part) -> Result<Option<&mut Open>, SurveyError> {
        if !self.sessions.open.contains_key(&part) {
            if self.planner.is_shortened_by_write_cap(step) {
                self.planner.record.note_write_cap(step);
            }
            let mut site = self.planner.site_of(step);
            if part == Part::Rebuild {
                site.modes.retain(|mode| !self.failed.iter().any(|name| name == mode.name()));
            }
            if self.planner.parts(step, &site).contains(&part) {
                let workload = self.planner.workload(part, &site)?;
                let mut method = part.method(match step {
                    _ if step.is_maximum() => {
                        // Journals are filled with zeros before the load.
                        let left = (self.bytes_left() - cost::fixed_bytes(&workload)).max(0.0);
                        let bytes = self.planner.throughput_bytes(step).min(left);
                        if self.planner.bytes_within_space(step) <= bytes {
                            self.planner
                                .record
                                .bounded_by_free_space
                                .insert(part.name().to_owned());
                        }
                        let run_bytes = bytes / self.planner.size(step).0 as f64;
                        let record = &self.planner.record;
                        let writes = workload
                            .cells()
                            .into_iter()
                            .map(|cell| Footprint::of(&workload, &cell).writes_per_byte);
                        let factor = record.drive.amplification() * writes.fold(1.0, f64::max);
                        cost::records_within(run_bytes / factor, record.record_bytes())
                    }
                    _ => f64::INFINITY,
                });
                if let (Some(cutoff), Some(need), true) =
                    (&mut method.cutoff, &self.planner.record.need, part.is_judged())
                {
                    cutoff.stall_max = need.roll_stall_max();
                }
                let warm_up_bytes_max =
                    Some(WARM_UP_BYTES_FRACTION * self.planner.budget.total.bytes);
                // A short repeat cannot overshoot by much, and is counted before the next begins.
                let is_long = method.cutoff.is_some() || part == Part::Steady;
                let method = Method {
                    late_limit: part.late_limit(&self.planner.record),
                    p99_limit: crate::studies::shared::tail::p99_limit(&self.planner.record),
                    warm_up_bytes_max,
                    times_reads: part.is_judged() && self.planner.record.limits_reads(),
                    write_bytes_max: is_long.then(|| self.cap_left() + self.reserve_bytes() / 2.0),
                    ..method
                };
                let session = self.session(Workload::clone(&workload), method)?;
                self.sessions
                    .open
                    .insert(part, Open { session, workload, site, is_standing: false });
            }
        }
        Ok(self.sessions.open.get_mut(&part))
    }

    fn session(
        &mut self,
        workload: Workload,
        mut method: Method,
    ) -> Result<Box<dyn Repeats>, SurveyError> {
        if self.planner.step_s.is_some() {
            method.overload = self.planner.record.need.as_ref().map(Need::overload);
            method.stays_warm = !self.planner.record.profile().has_own_brokers;
            method.keeps_clusters = method.stays_warm;
        }
        if let Some(mut session) = self.sessions.warm.take() {
            session.renew(workload, method);
            return Ok(session);
        }
        self.machine.open(workload, method)
    }

    /// Returns the verdict on the runs so far, or `None` in a survey without `--need`.
    pub(super) fn judge(&mut self) -> Option<Verdict> {
        let need = self.planner.record.need.clone()?;
        let survey = self.so_far().survey;
        let verdict = verdict::of(&survey, &Findings::of(&survey), &need);
        let failed = verdict.modes.iter().filter(|mode| mode.outcome == Outcome::Fails);
        self.failed = failed.map(|mode| mode.durability.clone()).collect();
        Some(verdict)
    }

    /// Returns what has been measured so far.
    pub(super) fn so_far(&mut self) -> SurveyRun {
        self.calibrate();
        self.planner.record.timeline = self.sessions.timeline(self.planner.record.outage());
        self.planner.record.written_bytes = Some(self.written_bytes() as u64);
        let mut record = self.planner.record.clone();
        let sessions = &mut self.sessions.open;
        [record.write_back_s, record.keyed_write_back_s] = [Part::PeakCached, Part::KeyedCached]
            .map(|part| {
                let times = sessions.get(&part).map_or(&[][..], |open| open.session.write_backs());
                times.iter().map(Duration::as_secs_f64).collect()
            });
        let write_back_s =
            |part| Some(sessions.get(&part)?.session.write_backs().first()?.as_secs_f64());
        record.need_write_back_s = write_back_s(Part::Need).or(write_back_s(Part::OtherModes));
        record.control_write_back_s = write_back_s(Part::Control);
        for part in [Part::Fast, Part::Lowered] {
            record
                .advice_write_back_s
                .extend(write_back_s(part).map(|took_s| (part.name().to_owned(), took_s)));
        }
        let revision = match record.need {
            Some(_) => revision::Method::Verdict.current(),
            None => revision::Method::Survey.current(),
        };
        let finished = sessions.iter_mut().filter_map(|(part, Open { session, site, .. })| {
            let mut result = session.result()?;
            result.environment.record_other_work(&record.drive.other_work);
            result.revision = revision;
            producers::ignore_chosen_count(&record, &mut result);
            let repeats = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
            Some((result, (part.name_in(&record), part.toml(&record, site, repeats))))
        });
        let (results, workloads) = finished.unzip();
        SurveyRun { survey: Survey { record, results }, workloads, error: None }
    }
}

fn bare_load(workload: &Workload, cell: &Cell) -> BareLoad {
    BareLoad {
        mode: cell.durability,
        shards: cell.cluster.shards as u32,
        records_per_s: cell.pacing.rate_per_s().unwrap_or(1) as u32,
        record_bytes: cell.record_bytes as u64,
        linger: workload.load.linger,
        // A writer without brokers has no connections or caches to warm, so a shorter warm-up is
        // enough.
        warmup: workload.load.warmup / 4,
        duration: workload.load.duration,
    }
}
