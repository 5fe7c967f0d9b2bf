//! Sizes the workloads of one load, and checks that they fit the machine. Nothing here starts a
//! cluster.

use std::path::Path;

use crate::config::units::show_size;
use crate::config::workload::{Cluster, Workload};
use crate::harness::runner::subject::broker_rings;
use crate::kafka::types::DurabilityMode::PageCache;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::{self, VERDICT_S_MIN, WriteCap};
use crate::studies::shared::cost::{self, Shortage};
use crate::studies::shared::machine::Result;
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::segments::{self, MIB};
use crate::studies::shared::start::Start;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::{Part, Site};

/// The shortest time between two commits of a log that a plan assumes, in milliseconds. The value is
/// a convention.
const COMMIT_MS_MIN: f64 = 0.5;

/// The factor by which a run that lacks disk space is repeatedly shortened until it fits. Two cuts
/// halve it.
const SHORTENING_FACTOR: f64 = 0.7;

pub(super) struct Planner<'a> {
    pub(super) request: &'a Request,
    pub(super) start: &'a Start<'a>,
    /// The record whose load is planned, which may be another load than that of `start`.
    pub(super) record: &'a Record,
}

/// The runs that decide a verdict.
pub(super) struct Runs {
    pub(super) parts: Vec<Part>,
    /// The measured seconds of each run.
    pub(super) run_s: f64,
    /// The ways in which the runs were cut to fit the machine.
    pub(super) cuts: Vec<Warning>,
}

impl Planner<'_> {
    pub(super) fn need(&self) -> &Need {
        self.record.need.as_ref().expect("the record of a verdict has a need")
    }

    pub(super) fn text(&self, part: Part, run_s: f64) -> String {
        let host = &self.start.host;
        let site = Site { free_bytes: host.free_bytes, memory_bytes: host.memory_bytes, run_s };
        part.toml(self.record, &site)
    }

    pub(super) fn workload(&self, part: Part, run_s: f64) -> Result<Workload> {
        let origin = self.request.earlier.as_ref().map_or(Path::new("survey"), |(path, _)| path);
        let mut workload = Workload::from_text(origin, &self.text(part, run_s))?;
        workload.cluster.more_data_dirs = self.request.directories[1..].to_vec();
        Ok(workload)
    }

    /// Guesses the maximum throughput. A disk that needs a deep queue may sustain the required load
    /// although the probes were slower.
    pub(super) fn peak_bytes_per_s(&self) -> f64 {
        self.start.host.peak(self.record.plan.shards).max(self.need().bytes_per_s)
    }

    /// Returns the mean bytes per second that a run of `part` writes, and the bytes that its runs
    /// together write before any load.
    pub(super) fn writes(&self, part: Part) -> Result<(f64, f64)> {
        let mut workload = self.workload(part, VERDICT_S_MIN)?;
        // The batches of several producers can make a log commit once for each sync, instead of
        // once for each linger.
        let (load, sync_ms) = (&mut workload.load, self.record.drive.sync_ms().unwrap_or(0.0));
        let commit = std::time::Duration::from_secs_f64(sync_ms.max(COMMIT_MS_MIN) / 1e3);
        load.linger = commit.clamp(load.linger / load.producers.max(1), load.linger);
        let (cells, peak) = (workload.cells(), self.peak_bytes_per_s());
        let bytes: f64 = cells.iter().map(|cell| cost::of_cell(&workload, cell, peak).bytes).sum();
        let copies = self.record.drive.amplification();
        let bytes_per_s = bytes / cost::load_s(&workload) / cells.len() as f64;
        Ok((copies * bytes_per_s, copies * cost::fixed_bytes(&workload)))
    }

    pub(super) fn write_cap(&self) -> Result<WriteCap> {
        let parts = self.parts(budget::verdict_s(self.record.budget_s, self.need()));
        let mut cap =
            WriteCap { bytes: self.start.cap_bytes, run_bytes_per_s: 0.0, fixed_bytes: 0.0 };
        for part in &parts {
            let (bytes_per_s, fixed_bytes) = self.writes(*part)?;
            cap.run_bytes_per_s += bytes_per_s / parts.len() as f64;
            cap.fixed_bytes += fixed_bytes;
        }
        Ok(cap)
    }

    fn parts(&self, mode_s: f64) -> Vec<Part> {
        if self.record.profile().has_control {
            vec![Part::Control, Part::Need]
        } else if budget::is_interleaved(self.need(), mode_s) && !self.halves_miss_rolls(mode_s) {
            vec![Part::Need, Part::Again]
        } else {
            vec![Part::Need]
        }
    }

    /// Returns whether the page cache's logs would roll in one run of `mode_s`, but too late for a
    /// run of half that length. Only a measured roll lets that mode hold a latency limit.
    fn halves_miss_rolls(&self, mode_s: f64) -> bool {
        let need = self.need();
        let has_page_cache = need.durability.iter().any(|mode| mode == PageCache.name());
        let rolled_bytes =
            segments::wanted_bytes(self.record) as f64 * f64::from(self.record.partitions());
        let period_s = rolled_bytes / need.bytes_per_s;
        // A roll's time is recorded only to the second.
        let ended_s = period_s + 1.0 + rolled_bytes / self.start.host.disk_bytes_per_s;
        has_page_cache && need.limit_ms().is_some() && period_s < mode_s && mode_s / 2.0 < ended_s
    }

    /// Returns the runs that give each durability mode `mode_s` seconds, or less if the free space
    /// is short. Fails if not even the shortest verdict fits.
    pub(super) fn runs(&self, mode_s: f64) -> Result<Runs> {
        let parts = self.parts(mode_s);
        let wanted_s = if parts.contains(&Part::Again) { (mode_s / 2.0).floor() } else { mode_s };
        let run_s = parts.iter().try_fold(wanted_s, |run_s, part| self.fitting_s(*part, run_s))?;
        let mut cuts = self.cuts(&self.workload(Part::Need, run_s)?);
        if run_s < wanted_s {
            let text = format!("the free space shortened each run to {run_s} s");
            cuts.push(Warning::new(Severity::Distortion, text));
        }
        Ok(Runs { parts, run_s, cuts })
    }

    /// Returns `run_s`, shortened until a run of `part` fits the empty disks.
    pub(super) fn fitting_s(&self, part: Part, mut run_s: f64) -> Result<f64> {
        let (host, least_s) = (&self.start.host, self.need().run_s_min());
        loop {
            let workload = self.workload(part, run_s)?;
            cost::check_memory(&workload, host.memory_bytes).map_err(SurveyError::Room)?;
            match self.space(&workload, host.free_bytes) {
                Ok(_) => return Ok(run_s),
                Err(_) if run_s > least_s => {
                    run_s = (run_s * SHORTENING_FACTOR).floor().max(least_s)
                }
                Err(shortage) => return Err(SurveyError::Room(shortage)),
            }
        }
    }

    /// Returns the space that `workload` takes of `free_bytes`, and whether each mode's logs must be
    /// deleted before the next mode for that.
    pub(super) fn space(
        &self,
        workload: &Workload,
        free_bytes: u64,
    ) -> std::result::Result<(u64, bool), Shortage> {
        let occupied = |deletes| cost::occupied_bytes(workload, self.record.copies(), deletes);
        let deletes = occupied(false) > free_bytes;
        cost::check_space(occupied(deletes), free_bytes).map(|()| (occupied(deletes), deletes))
    }

    /// Returns a warning for each size of `workload` that was shrunk to fit the machine.
    pub(super) fn cuts(&self, workload: &Workload) -> Vec<Warning> {
        let (cluster, host) = (&workload.cluster, &self.start.host);
        let is_own = |key: &str| !self.record.settings.contains_key(key);
        let mut texts = Vec::new();
        if is_own("segment_bytes") && cluster.segment_bytes < segments::wanted_bytes(self.record) {
            texts.push(format!(
                "segments were shrunk to {} to fit {} GB of free space",
                show_size(cluster.segment_bytes),
                number(host.free_bytes as f64 / 1e9)
            ));
        }
        if is_own("memory_bytes_max")
            && cluster.memory_bytes_max < Cluster::memory_bytes_max().default
        {
            texts.push(format!(
                "buffers were shrunk to fit {} MiB of memory",
                host.memory_bytes / MIB
            ));
        }
        let warning = |text| {
            Warning::new(Severity::Distortion, format!("{text}, which may slow the brokers"))
        };
        texts.into_iter().map(warning).collect()
    }

    /// Checks that the locked-memory limit allows the `io_uring` rings of `workload`.
    pub(super) fn check_rings(&self, workload: &Workload) -> Result<()> {
        let machine = self.start.probes.machine;
        let brokers = if machine.hosts().is_none() { broker_rings(workload) } else { 0 };
        machine.check_rings(brokers + 2 * usize::from(self.record.plan.driver_threads))
    }

    /// Checks that `part` can run, without starting anything.
    pub(super) fn check(&self, part: Part, run_s: f64) -> Result<()> {
        let workload = self.workload(part, run_s)?;
        self.check_rings(&workload)?;
        self.start.probes.machine.check(&workload)
    }
}
