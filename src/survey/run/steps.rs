//! Measures one repeat of a step, and keeps what was measured.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::disks::{Disks, PROBE_LENGTH};
use super::{Request, SurveyError, cost};
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::environment::bare_writer::BareLoad;
use crate::results::measured::Measured;
use crate::scenario::session::Session;
use crate::scenario::subject::LaunchOptions;
use crate::survey::need::{Ladder, Need, Outcome};
use crate::survey::outage::Timeline;
use crate::survey::plan::REPLICAS;
use crate::survey::schedule::{Cost, Step};
use crate::survey::slices::{Slice, disturbance};
use crate::survey::stored::{Record, Survey};
use crate::survey::workloads::{Part, Site};
use crate::types::median::median;
use crate::types::{Acks, DurabilityMode};

/// Until a deletion has been timed: how long it takes, as a share of the time spent writing.
const DELETION_SHARE: f64 = 0.05;
/// Summarising and storing one repeat of a cell.
const REPEAT_STORED_IN: Duration = Duration::from_millis(2);

pub(super) struct Steps<'a> {
    request: &'a Request,
    /// Before the disks, so that the nodes end before their folders are removed.
    sessions: BTreeMap<Part, Open>,
    pub(super) disks: Disks,
    pub(super) site: Site,
    pub(super) record: Record,
    guessed_peak: f64,
    trial_bytes: f64,
    deleted_at: Instant,
    deletion_share: f64,
}

struct Open {
    session: Session,
    workload: Workload,
    site: Site,
}

impl<'a> Steps<'a> {
    pub(super) fn new(
        request: &'a Request,
        disks: Disks,
        site: Site,
        record: Record,
        guessed_peak: f64,
    ) -> Steps<'a> {
        let sessions = BTreeMap::new();
        Steps {
            request,
            sessions,
            disks,
            site,
            record,
            guessed_peak,
            trial_bytes: 0.0,
            deleted_at: Instant::now(),
            deletion_share: DELETION_SHARE,
        }
    }

    /// With guessed rates until they are measured.
    fn workload(&self, part: Part, site: &Site) -> Result<Workload, SurveyError> {
        let mut record = Record::new(String::new(), self.record.budget_s, self.record.plan);
        record.plan.calibrate(self.guessed_peak);
        (record.need, record.outage) = (self.record.need.clone(), self.record.outage);
        record.settings.clone_from(&self.record.settings);
        let origin = self.request.earlier.as_ref().map_or(Path::new("survey"), |(path, _)| path);
        let mut workload = Workload::from_text(origin, &part.toml(&record, site, 1))?;
        workload.cluster.more_data_dirs = self.request.directories[1..].to_vec();
        Ok(workload)
    }

    fn launch(&self) -> LaunchOptions {
        LaunchOptions {
            data_dir: self.request.directories[0].clone(),
            executable: self.request.executable.clone(),
            floors: false,
            metrics: None,
            kafka: None,
            hosts: None,
        }
    }

    pub(super) fn check(&self, step: Step) -> Result<(), SurveyError> {
        let (launch, hosts) = (self.launch(), self.disks.hosts.as_ref());
        let check =
            |part: &Part| Ok(Session::check(&self.workload(*part, &self.site)?, &launch, hosts)?);
        step.parts().iter().try_for_each(check)
    }

    pub(super) fn guess(&self, step: Step) -> Cost {
        let peak = self.peak_bytes_per_s();
        let of_part = |part: &Part| {
            let workload = self.workload(*part, &self.site).ok()?;
            let bare = bare_cells(*part, &workload).into_iter();
            let own = cost::guess(&workload, part.method().keeps_clusters, peak);
            Some(bare.map(|cell| cost::of_cell(&workload, &cell, peak)).fold(own, Cost::plus))
        };
        let probe_s = if step == Step::Throughput { PROBE_LENGTH.as_secs_f64() } else { 0.0 };
        let probe_bytes = probe_s * f64::from(REPLICAS) * self.record.disk_bytes_per_s[0];
        let probe = Cost { seconds: probe_s, bytes: probe_bytes };
        step.parts().iter().filter_map(of_part).fold(probe, Cost::plus)
    }

    /// The median throughput of each mode so far, in records per second.
    fn peaks(&self) -> impl Iterator<Item = (DurabilityMode, f64)> {
        let sessions = Step::Throughput.parts().iter().filter_map(|part| self.sessions.get(part));
        sessions.flat_map(|it| it.session.cells()).filter_map(|(cell, repeats)| {
            Some((cell.durability, median(repeats.iter().map(|it| it.achieved_per_s))?))
        })
    }

    /// Of the slowest mode.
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
            open.session.cells().flat_map(move |(cell, repeats)| {
                repeats.iter().map(move |it| (&open.workload, cell, it))
            })
        })
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let cells =
            self.measured().map(|(all, cell, it)| cost::written_bytes(all, cell.durability, it));
        cells.sum::<f64>() + self.trial_bytes + self.disks.written_bytes
    }

    /// For deleting the data and storing the results.
    pub(super) fn closing_time(&self) -> Duration {
        let deleting = self.deleted_at.elapsed().mul_f64(self.deletion_share);
        deleting + REPEAT_STORED_IN * self.measured().count() as u32
    }

    pub(super) fn stop_clusters(&mut self) {
        self.sessions.values_mut().for_each(|it| it.session.stop_clusters());
    }

    pub(super) fn delete(&mut self) -> Result<(), SurveyError> {
        self.stop_clusters();
        let (started, writing) = (Instant::now(), self.deleted_at.elapsed());
        self.disks.delete(self.sessions.values().flat_map(|it| it.session.folders()))?;
        self.deletion_share = started.elapsed().div_duration_f64(writing).min(1.0);
        self.deleted_at = Instant::now();
        Ok(())
    }

    /// Whether there was anything to measure.
    pub(super) fn repeat(&mut self, step: Step, stop: &AtomicBool) -> Result<bool, SurveyError> {
        // The first round has the probe that sized the plan.
        if step == Step::Throughput && self.sessions.contains_key(&Part::PeakSynced) {
            self.record.disk_bytes_per_s.push(self.disks.probe()?);
        }
        for &part in step.parts().iter().take_while(|_| !stop.load(Ordering::Relaxed)) {
            let Some(open) = self.open(part)? else { return Ok(false) };
            if part == Part::Search {
                return self.search(stop);
            }
            open.session.repeat(stop)?;
            let workload = open.workload.clone();
            for cell in bare_cells(part, &workload) {
                if !stop.load(Ordering::Relaxed) {
                    let slice = self.disks.write_bare(&bare_load(&workload, &cell))?;
                    self.record.bare.entry(part.name().to_owned()).or_default().push(slice);
                }
            }
        }
        Ok(true)
    }

    /// `None` if it has no mode to measure.
    fn open(&mut self, part: Part) -> Result<Option<&mut Open>, SurveyError> {
        if !self.sessions.contains_key(&part) {
            let mut site = self.site.clone();
            if let (Part::Rebuild, Some(need)) = (part, &self.record.need) {
                site.modes.retain(|mode| !self.fails(need, mode));
            }
            if !site.modes.is_empty() {
                let workload = self.workload(part, &site)?;
                let (launch, hosts) = (self.launch(), self.disks.hosts.as_ref());
                let session = Session::open(workload.clone(), launch, part.method(), hosts)?;
                self.sessions.insert(part, Open { session, workload, site });
            }
        }
        Ok(self.sessions.get_mut(&part))
    }

    fn need_slices(&self, need: &Need, mode: &str) -> Vec<Slice> {
        let cells = self.sessions.get(&Part::Need).into_iter().flat_map(|it| it.session.cells());
        let repeats = cells.filter(|(cell, _)| cell.durability.name() == mode).flat_map(|it| it.1);
        repeats.map(|it| Slice::of(mode, need.records_per_s(), it)).collect()
    }

    fn fails(&self, need: &Need, mode: &str) -> bool {
        let slices = Vec::from_iter(self.need_slices(need, mode).into_iter().map(Some));
        let peak = self.peaks().find(|(it, _)| it.name() == mode);
        need.judge(&slices, peak.map_or(0.0, |(mode, rate)| self.written_back(mode, rate))).outcome
            == Outcome::Fails
    }

    /// One trial of each mode; whether any had a rate left to try.
    fn search(&mut self, stop: &AtomicBool) -> Result<bool, SurveyError> {
        let Some(need) = self.record.need.clone() else { return Ok(false) };
        let mut has_tried = false;
        for (mode, peak_per_s) in Vec::from_iter(self.peaks()) {
            let mut slices = self.need_slices(&need, mode.name());
            slices.extend(
                self.record.trials.iter().filter(|it| it.durability == mode.name()).cloned(),
            );
            let next = Ladder::new(&need, slices, self.written_back(mode, peak_per_s)).next_per_s();
            let Some((rate, open)) = next.zip(self.sessions.get_mut(&Part::Search)) else {
                continue;
            };
            has_tried = true;
            if let Some(measured) = open.session.trial(mode, rate, stop)? {
                self.trial_bytes += cost::written_bytes(&open.workload, mode, &measured);
                self.record.trials.push(Slice::of(mode.name(), rate, &measured));
            }
        }
        Ok(has_tried)
    }

    /// The part of a burst's rate that also reached the disk.
    fn written_back(&self, mode: DurabilityMode, rate: f64) -> f64 {
        let cached =
            self.sessions.get(&Part::PeakCached).filter(|_| mode == DurabilityMode::PageCache);
        let Some(Open { session, workload, .. }) = cached else { return rate };
        let load_s = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let left_s = median(session.write_backs().iter().map(Duration::as_secs_f64));
        rate * load_s / (load_s + left_s.unwrap_or(0.0))
    }

    /// The calmest outage under `acks=1` in the page cache.
    fn timeline(&self) -> Option<Timeline> {
        let mut cells = self.sessions.get(&Part::Gate)?.session.cells();
        let is_it =
            |it: &Cell| it.durability == DurabilityMode::PageCache && it.acks == Acks::Leader;
        let (_, repeats) = cells.find(|(cell, _)| is_it(cell))?;
        let level = |it: &Measured| disturbance(&it.contamination, false);
        let calmest = repeats.iter().min_by(|a, b| level(a).total_cmp(&level(b)))?;
        Timeline::of(calmest, self.record.outage())
    }

    /// The survey, and name and TOML of each workload that has a result.
    pub(super) fn finish(mut self) -> (Survey, Vec<(&'static str, String)>) {
        self.calibrate();
        self.record.timeline = self.timeline();
        self.record.written_bytes = Some(self.written_bytes() as u64);
        let Steps { mut record, sessions, .. } = self;
        if let Some(cached) = sessions.get(&Part::PeakCached) {
            let times = cached.session.write_backs();
            record.write_back_s = times.iter().map(Duration::as_secs_f64).collect();
        }
        let finished = sessions.into_iter().filter_map(|(part, Open { session, site, .. })| {
            let result = session.finish()?;
            let repeats = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
            Some((result, (part.name(), part.toml(&record, &site, repeats))))
        });
        let (results, workloads) = finished.unzip();
        (Survey { record, results }, workloads)
    }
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
