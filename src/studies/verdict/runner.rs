//! Runs the workloads of a verdict or a search, and keeps count of their time, bytes and space.

use std::collections::BTreeMap;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::planner::Planner;
use crate::analysis::results::revision;
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::runner::session::{Cutoff, Method, Repeats};
use crate::studies::shared::budget::{DELETION_COOL_DOWN, RUN_OVERHEAD_S};
use crate::studies::shared::cost::{self, Cost};
use crate::studies::shared::findings::verdict::{self, Verdict};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Request, SurveyError, SurveyRun, progress};
use crate::studies::shared::start::{RESERVE_FRACTION, Start, WIND_DOWN};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;
use crate::studies::shared::{producers, tail};

/// The assumed duration of a deletion, as a fraction of the time spent writing, until a deletion
/// has been timed. Fitted on a virtual disk.
const DELETION_FRACTION: f64 = 0.08;
/// The bytes per second that even a file system which discards as it deletes can free. Fitted on a
/// virtual disk.
const DELETED_BYTES_PER_S: f64 = 500e6;
/// The fraction of the write cap (`--max-write`) that Kafka's warm-up may write. The runs of a
/// verdict may use 80 % of the cap, and this is half of the remainder.
const WARM_UP_BYTES_FRACTION: f64 = 0.1;
/// The cool-down before a run takes at most this fraction of the run's length, and the one at the
/// end at most `END_COOL_DOWN_FRACTION` of the budget. Both are conventions.
const RUN_COOL_DOWN_FRACTION: f64 = 2.0 / 3.0;
const END_COOL_DOWN_FRACTION: f64 = 0.03;

pub(super) struct Runner<'a> {
    pub(super) request: &'a Request,
    pub(super) start: Start<'a>,
    pub(super) interrupt: &'a AtomicBool,
    pub(super) say: &'a dyn Fn(&str),
    /// The result and the TOML text of each workload that has run.
    pub(super) results: BTreeMap<Part, (RunResult, String)>,
    /// The session that keeps Kafka running between the loads of a search.
    pub(super) warm: Option<Box<dyn Repeats>>,
    /// The sessions that have ended, which are kept until their files are deleted.
    ended: Vec<Box<dyn Repeats>>,
    /// The estimate of the bytes that all runs have written, without the file system's copies.
    estimated_bytes: f64,
    /// The bytes by which the disks' counters exceed the estimates.
    surplus_bytes: f64,
    deleted_at: Duration,
    deletion_fraction: f64,
}

/// The purpose of a run, which decides how it may end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The run lasts for its whole length. So many more workloads of that length must follow.
    Verdict { following: usize },
    /// The run is one load of a search, and ends as soon as it has clearly failed.
    Search,
}

impl<'a> Runner<'a> {
    /// Begins a verdict on the need of `request`, with the defaults of a local verdict filled in.
    pub(super) fn new(
        request: &'a Request,
        mut start: Start<'a>,
        interrupt: &'a AtomicBool,
        say: &'a dyn Fn(&str),
    ) -> Runner<'a> {
        let (record, mut need) = (&mut start.record, super::asked_need(request).clone());
        need.partitions.get_or_insert(record.plan.default_partitions());
        need.setup.producers.has_java_defaults = need.system.profile().has_own_brokers;
        record.modes = Part::Need.modes(&need).iter().map(|mode| mode.name().to_owned()).collect();
        record.kafka_version = request.options.kafka.as_ref().map(|jars| jars.version().to_owned());
        record.need = Some(need);
        Runner {
            request,
            deleted_at: start.probes.machine.elapsed(),
            start,
            interrupt,
            say,
            results: BTreeMap::new(),
            warm: None,
            ended: Vec::new(),
            estimated_bytes: 0.0,
            surplus_bytes: 0.0,
            deletion_fraction: DELETION_FRACTION,
        }
    }

    pub(super) fn machine(&self) -> &'a dyn Machine {
        self.start.probes.machine
    }

    pub(super) fn planner(&self) -> Planner<'_> {
        Planner { request: self.request, start: &self.start, record: &self.start.record }
    }

    pub(super) fn need(&self) -> Need {
        self.planner().need().clone()
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }

    pub(super) fn announce(&self, what: &str) {
        (self.say)(&progress(self.request.budget.saturating_sub(self.machine().elapsed()), what));
    }

    /// Runs `part` for `run_s` seconds in each durability mode, and stores its result.
    pub(super) fn measure(
        &mut self,
        part: Part,
        run_s: f64,
        purpose: Purpose,
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<()> {
        let workload = self.planner().workload(part, run_s)?;
        let deletes_clusters = self.make_room(&workload)?;
        let method = Method { deletes_clusters, ..self.method(part, purpose) };
        let mut session = match self.warm.take() {
            Some(mut session) => {
                session.renew(workload.clone(), method);
                session
            }
            None => {
                if let (Part::Need, Some(version)) = (part, &self.start.record.kafka_version) {
                    say(&format!(
                        "starting Apache Kafka {version}, warming it up, and running the load on it"
                    ));
                }
                self.machine().open(workload.clone(), method)?
            }
        };
        session.allow_cool_down(self.cool_down_per_run(&workload, purpose));
        let repeated = session.repeat(stop, say);
        self.keep(part, run_s, &workload, session.as_mut());
        // The signal that interrupted the study may have killed its nodes too, which is no error.
        let death = session.death().filter(|_| !self.is_interrupted()).map(str::to_owned);
        match method.stays_warm {
            true => self.warm = Some(session),
            false => self.ended.push(session),
        }
        match death {
            Some(how) => Err(SurveyError::Node(how)),
            None => Ok(repeated?),
        }
    }

    fn method(&self, part: Part, purpose: Purpose) -> Method {
        let (record, need) = (&self.start.record, self.need());
        let stays_warm = purpose == Purpose::Search && !record.profile().has_own_brokers;
        Method {
            cutoff: Some(Cutoff { stall_max: need.roll_stall_max() }),
            overload: (purpose == Purpose::Search).then(|| need.overload()),
            stays_warm,
            keeps_clusters: stays_warm,
            late_limit: part.late_limit(record),
            p99_limit: tail::p99_limit(record),
            times_reads: record.limits_reads(),
            warm_up_bytes_max: Some(WARM_UP_BYTES_FRACTION * self.start.cap_bytes),
            // The other half of the reserve is for the writes that are under way by then.
            write_bytes_max: Some(self.cap_left() + RESERVE_FRACTION / 2.0 * self.start.cap_bytes),
            ..part.method()
        }
    }

    /// Stores what `session` has measured and written.
    fn keep(&mut self, part: Part, run_s: f64, workload: &Workload, session: &mut dyn Repeats) {
        let mut bytes = cost::fixed_bytes(workload) + session.warm_up_bytes();
        for (cell, repeats) in session.cells() {
            // Batches that share a sync share its padding. The counters correct too low a count.
            let most = match self.machine().written_bytes() {
                Some(_) => cost::of_cell(workload, &cell, f64::INFINITY).bytes,
                None => f64::INFINITY,
            };
            let each = repeats.iter().map(|run| cost::written_bytes(workload, &cell, run));
            bytes += each.map(|bytes| bytes.min(most)).sum::<f64>();
        }
        self.count_writes(bytes);
        let (text, record) = (self.planner().text(part, run_s), &mut self.start.record);
        let write_back_s = session.write_backs().first().map(Duration::as_secs_f64);
        match part {
            Part::Need => record.need_write_back_s = write_back_s,
            Part::Control => record.control_write_back_s = write_back_s,
            Part::Again | Part::Fast | Part::Lowered => {
                let named = write_back_s.map(|took_s| (part.name().to_owned(), took_s));
                record.advice_write_back_s.extend(named);
            }
        }
        if let Some(mut result) = session.result() {
            result.environment.record_other_work(&record.drive.other_work);
            result.revision = revision::Method::Verdict.current();
            producers::ignore_chosen_count(record, &mut result);
            self.results.insert(part, (result, text));
        }
    }

    /// Deletes older data if `workload` needs the space. Returns whether each mode's logs must also
    /// be deleted before the next mode.
    fn make_room(&mut self, workload: &Workload) -> Result<bool> {
        let space = |runner: &Self| runner.planner().space(workload, runner.machine().free_bytes());
        if !matches!(space(self), Ok((_, false))) {
            self.delete()?;
            self.machine().sleep(DELETION_COOL_DOWN);
        }
        space(self).map(|(_, deletes)| deletes).map_err(SurveyError::Room)
    }

    /// Returns the mean time for which each run of `workload` may wait for the disks' stalls to end.
    fn cool_down_per_run(&self, workload: &Workload, purpose: Purpose) -> Duration {
        let following = if let Purpose::Verdict { following } = purpose { following } else { 0 };
        let runs = ((1 + following) * workload.cells().len()) as f64;
        let spare_s = self.left().seconds / runs - cost::load_s(workload) - RUN_OVERHEAD_S;
        let most_s = RUN_COOL_DOWN_FRACTION * workload.load.duration.as_secs_f64();
        Duration::from_secs_f64(spare_s.clamp(0.0, most_s))
    }

    /// Cools down before the user's next command.
    pub(super) fn cool_down_at_end(&self) {
        let allowed_s =
            (END_COOL_DOWN_FRACTION * self.start.record.budget_s).min(self.left().seconds);
        self.machine().cool_down(Duration::from_secs_f64(allowed_s), self.interrupt);
    }

    pub(super) fn watch_drive(&mut self) -> Result<()> {
        let (written_bytes, bytes_left) = (self.written_bytes(), self.bytes_left());
        self.start.watch_drive(written_bytes, bytes_left)
    }

    /// Probes the disks with the syncs of each durability mode. The summary compares the load with
    /// that speed.
    pub(super) fn probe_modes(&mut self) -> Result<()> {
        for mode in Part::Need.modes(&self.need()) {
            if mode.is_synced() && !self.is_interrupted() {
                let bytes_left = self.bytes_left();
                self.start.probe_synced(mode, bytes_left)?;
            }
        }
        Ok(())
    }

    /// Stops a Kafka that was kept running.
    pub(super) fn stop_warm(&mut self) {
        if let Some(mut kafka) = self.warm.take() {
            kafka.stop_clusters();
            self.ended.push(kafka);
        }
    }

    pub(super) fn delete(&mut self) -> Result<()> {
        let machine = self.machine();
        self.ended.iter_mut().for_each(|session| session.stop_clusters());
        let started = machine.elapsed();
        machine.delete(self.ended.iter().flat_map(|session| session.folders()).collect())?;
        self.ended.clear();
        let writing = started - mem::replace(&mut self.deleted_at, machine.elapsed());
        self.deletion_fraction = (self.deleted_at - started).div_duration_f64(writing).min(1.0);
        Ok(())
    }

    /// Adds the estimate of a run's `bytes`, and raises the count to what the disks' counters show.
    pub(super) fn count_writes(&mut self, bytes: f64) {
        self.estimated_bytes += bytes;
        if let Some(counted) = self.machine().written_bytes() {
            self.surplus_bytes = (self.surplus_bytes + counted - self.written_bytes()).max(0.0);
        }
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let estimated = self.estimated_bytes + self.start.probes.written_bytes;
        self.start.record.drive.amplification() * estimated + self.surplus_bytes
    }

    /// Returns the fraction of the bytes written so far that the estimates accounted for.
    pub(super) fn estimated_fraction(&self) -> f64 {
        1.0 - self.surplus_bytes / self.written_bytes().max(1.0)
    }

    fn cap_left(&self) -> f64 {
        (1.0 - RESERVE_FRACTION) * self.start.cap_bytes - self.written_bytes()
    }

    /// Returns the estimated bytes that further runs may write, scaled down by how far the estimates
    /// have been too low so far.
    pub(super) fn bytes_left(&self) -> f64 {
        self.cap_left() * self.estimated_fraction()
    }

    pub(super) fn left(&self) -> Cost {
        self.left_until(self.request.budget)
    }

    /// Returns what is left for measuring if the data must be deleted and stored by `end`.
    pub(super) fn left_until(&self, end: Duration) -> Cost {
        let machine = self.machine();
        let mut deleting = (machine.elapsed() - self.deleted_at).mul_f64(self.deletion_fraction);
        // Retention has deleted most of what a long run wrote, so bound the time by the space still
        // in use. On remote hosts, that takes too long to find out.
        if machine.hosts().is_none() {
            let occupied = self.start.host.free_bytes.saturating_sub(machine.free_bytes());
            deleting = deleting.min(Duration::from_secs_f64(occupied as f64 / DELETED_BYTES_PER_S));
        }
        let time = end.saturating_sub(machine.elapsed() + deleting + WIND_DOWN);
        Cost { seconds: time.as_secs_f64(), bytes: self.bytes_left() }
    }

    pub(super) fn judge(&self) -> Verdict {
        verdict::of(&self.so_far().survey, &self.need())
    }

    /// Returns what has been measured so far.
    pub(super) fn so_far(&self) -> SurveyRun {
        let mut record = self.start.record.clone();
        record.written_bytes = Some(self.written_bytes() as u64);
        let finished = self.results.iter().map(|(part, (result, text))| {
            (result.clone(), (part.name_in(&record).to_owned(), text.clone()))
        });
        let (results, workloads) = finished.unzip();
        SurveyRun { survey: Survey { record, results }, workloads, error: None }
    }
}
