//! Begins a survey, a verdict or a search on the brokers' machines: probes the disks, and sizes the
//! brokers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::capacity::End;
use super::disk_probes::{Drive, SLOW_SAMPLES, Sample};
use super::machine::{Machine, Result};
use super::plan::{Host, Plan, REPLICAS, Sizes};
use super::probes::Probes;
use super::real::RealMachine;
use super::request::{Request, SurveyRun, write_cap};
use super::sizing;
use super::stored::{Record, Survey};
use super::summary::number;
use crate::analysis::results::time;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::samplers::monitor::Directory;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::warning::{Severity, Warning};

/// The disk speed, in bytes per second, that is assumed in place of the probes, unless
/// `--rates-from` names an earlier survey.
pub(crate) const ASSUMED_BYTES_PER_S: f64 = 2e9;
/// The time for stopping the clusters and storing the results.
pub(crate) const WIND_DOWN: Duration = Duration::from_millis(800);
/// The fraction of the write cap that no plan may use, which allows for errors in the estimates and
/// for the writes that are under way when a run is stopped. The value is a convention.
pub(crate) const RESERVE_FRACTION: f64 = 0.04;
/// The reason why a run ended early if the study gave way to another writer.
const GAVE_WAY: &str = "another program needed the free space";
/// The pause between the probes that confirm a slowdown, so that they do not all fall into the
/// stalls that follow a deletion.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// The smallest CPU quota, in CPUs, at which the disk is probed again. A probe needs a tenth of a
/// CPU for each GB/s, so with less it may measure the quota.
const PROBE_CPUS_MIN: f64 = 0.25;
/// The available rings divided by this number stay free when the shards are reduced, because the
/// kernel releases the rings of a stopped cluster in the background.
const SPARE_RINGS_DIVISOR: usize = 4;

/// A study whose disks have been probed.
pub(crate) struct Start<'a> {
    pub(crate) probes: Probes<'a>,
    pub(crate) host: Host,
    pub(crate) record: Record,
    /// The most bytes that the study may write (`--max-write`).
    pub(crate) cap_bytes: f64,
}

/// Runs `study` on the machines of `request`, and stops it if another program needs the free space.
/// Call this on the main thread, because the node processes die with the thread that started them.
pub(crate) fn on_real_machine(
    request: &Request,
    interrupt: &AtomicBool,
    study: impl FnOnce(&dyn Machine) -> Result<SurveyRun>,
) -> Result<SurveyRun> {
    let machine = RealMachine::prepare(request)?;
    let (mut run, crowded) = machine.giving_way(interrupt, || study(&machine))?;
    let Survey { record, results } = &mut run.survey;
    if let Some(crowded) = crowded {
        // The study was stopped in the way of an interrupt, but the user sent none.
        record.note_ending(&crowded.to_string());
        results.iter_mut().for_each(|result| result.explain_interruption(GAVE_WAY));
        if let Some(search) =
            record.capacity.as_mut().filter(|search| search.ended_by == End::Interrupt)
        {
            search.ended_by = End::Error;
        }
        run.error = Some(crowded);
    } else if interrupt.load(Ordering::Relaxed) && record.capacity.is_none() {
        let text = "interrupted: only finished rounds are included";
        record.note(Warning::new(Severity::Distortion, text));
    }
    Ok(run)
}

impl<'a> Start<'a> {
    pub(crate) fn probed(
        machine: &'a dyn Machine,
        request: &Request,
        interrupt: &AtomicBool,
    ) -> Result<Start<'a>> {
        let started_at = time::rfc3339(SystemTime::now());
        let devices = machine.devices()?;
        let count = devices.len();
        let cap_bytes = write_cap(&request.options, &devices)?;
        let mut probes = Probes::new(machine, cap_bytes);
        let other_work = machine.other_work(request.budget, interrupt);
        let (host, drive) = sizing::probe(&request.options, &mut probes, devices)?;
        let drive = Drive { other_work, ..drive };
        Ok(Start::new(request, probes, (host, drive), (count, cap_bytes), started_at))
    }

    /// Begins a dry run, which writes nothing. Also returns a sentence on what is assumed in place
    /// of the probes.
    pub(crate) fn assumed(
        machine: &'a dyn Machine,
        request: &Request,
        facts: &HostFacts,
        free_bytes: u64,
    ) -> Result<(Start<'a>, String)> {
        let devices = machine.devices()?;
        let (cap_bytes, devices) = (write_cap(&request.options, &devices)?, devices.len());
        let probes = Probes::new(machine, cap_bytes);
        let sharing = (REPLICAS as usize).div_ceil(devices) as f64;
        let earlier = request.earlier.as_ref().and_then(|(_, record)| record.disk_speed());
        let bytes_per_s = earlier.unwrap_or(ASSUMED_BYTES_PER_S / sharing);
        let total_bytes = Directory::locate(&request.directories[0]).total_bytes;
        let drive = Drive {
            environment: json!({ "filesystem": { "total_bytes": total_bytes } }).into(),
            probes: vec![Sample { written_bytes: 0.0, bytes_per_s }],
            ..Drive::default()
        };
        let sentence = format!(
            "Nothing was written or probed: the plan assumes that a drive has O_DIRECT and writes {} MB/s{}.",
            number(sharing * bytes_per_s / 1e6),
            if earlier.is_some() { ", as in the earlier survey" } else { "" },
        );
        let facts = std::slice::from_ref(facts);
        let host = sizing::describe(facts, free_bytes, &drive);
        Ok((
            Start::new(request, probes, (host, drive), (devices, cap_bytes), String::new()),
            sentence,
        ))
    }

    fn new(
        request: &Request,
        probes: Probes<'a>,
        (host, drive): (Host, Drive),
        (devices, cap_bytes): (usize, f64),
        started_at: String,
    ) -> Start<'a> {
        let (options, machine) = (&request.options, probes.machine);
        let sizes = request.earlier.as_ref().map_or(options.sizes, |(_, earlier)| Sizes {
            shards: Some(earlier.plan.shards),
            driver_threads: Some(earlier.plan.driver_threads),
        });
        let with_shards = |shards| {
            let sizes = Sizes { shards, ..sizes };
            sizing::beside_driver(Plan::new(&host, sizes), sizes, machine)
        };
        let wanted = with_shards(sizes.shards);
        let has_rings = machine.hosts().is_none()
            && options.settings.get("engine").is_none_or(|name| name != "epoll");
        let plan = match sizes.shards {
            None if has_rings && wanted.shards > 1 => {
                let available = machine.rings_available(rings(&wanted));
                within_rings(wanted, available, |shards| with_shards(Some(shards)))
            }
            _ => wanted,
        };
        let mut record = Record {
            devices,
            disk_bytes_per_s: drive.bytes_per_s().into_iter().collect(),
            settings: options.settings.clone(),
            drive,
            ..Record::new(started_at, request.budget.as_secs_f64(), plan)
        };
        // These notes get only the severity `Caveat`, because the summary has the line *Busy* for them.
        for work in record.drive.other_work.clone() {
            record.note(work.warning(Severity::Caveat));
        }
        if let Some(question) = &options.question {
            record.note(Warning::new(Severity::Distortion, question));
        }
        if plan.shards < wanted.shards {
            let brief =
                format!("locked memory limits the shards to {} of {}", plan.shards, wanted.shards);
            let text = format!("{brief}: raise `ulimit -l` or LimitMEMLOCK to use all cores");
            record.note(Warning::new(Severity::SlowCpus, text).with_brief(brief));
        }
        Start { probes, host, record, cap_bytes }
    }

    /// Formats the most that the study writes, which is its write cap. Any smaller number would
    /// depend on the brokers' maximum throughput, which is not known yet.
    pub(crate) fn write_bound(&self) -> String {
        format!("writes at most {} GB (--max-write)", (self.cap_bytes / 1e6).ceil() / 1e3)
    }

    /// Tells the user the study's `cost`, and any reason to stop it early.
    pub(crate) fn introduce(&self, cost: &str, say: &dyn Fn(&str)) {
        say(&format!("{cost} Ctrl-C ends it early."));
        self.record.drive.other_work.iter().for_each(|work| say(&work.announcement()));
    }

    /// Returns the most bytes that one probe makes the disks write.
    pub(crate) fn probe_bytes(&self) -> f64 {
        self.record.drive.amplification() * self.probes.bytes_max
    }

    /// Measures the disks' speed with the syncs of `mode`, if `bytes_left` allow for it.
    pub(crate) fn probe_synced(&mut self, mode: DurabilityMode, bytes_left: f64) -> Result<()> {
        if self.may_probe(bytes_left) {
            let speed = self.probes.synced(mode, self.record.plan.partitions())?;
            let speeds = &mut self.record.drive.synced_bytes_per_s;
            speeds.entry(mode.name().to_owned()).or_default().push(speed);
        }
        Ok(())
    }

    /// Probes the disks' speed after `written_bytes`, and repeats that while it seems to have
    /// fallen and `bytes_left` allow for it.
    pub(crate) fn watch_drive(&mut self, written_bytes: f64, bytes_left: f64) -> Result<()> {
        for done in 0..SLOW_SAMPLES {
            let probed_bytes = done as f64 * self.probe_bytes();
            if !self.may_probe(bytes_left - probed_bytes) {
                break;
            }
            self.record.drive.add_probe(written_bytes, &self.probes.unsynced(false)?);
            if !self.record.drive.is_in_doubt() {
                break;
            }
            self.probes.machine.sleep(PROBE_PAUSE);
        }
        Ok(())
    }

    fn may_probe(&self, bytes_left: f64) -> bool {
        bytes_left >= self.probe_bytes() && self.host.cpus >= PROBE_CPUS_MIN
    }
}

/// Returns the `io_uring` rings of one cluster and of the load generator.
fn rings(plan: &Plan) -> usize {
    REPLICAS as usize * usize::from(plan.shards) + 2 * usize::from(plan.driver_threads) + 1
}

/// Returns `wanted` if its rings are `available`, and otherwise the plan with the most shards that
/// fit. If not even one shard fits, the study is refused later.
fn within_rings(wanted: Plan, available: usize, with_shards: impl Fn(u8) -> Plan) -> Plan {
    if available >= rings(&wanted) {
        return wanted;
    }
    let mut fewer = (2..wanted.shards).rev().map(&with_shards);
    let fits = |plan: &Plan| rings(plan) <= available - available / SPARE_RINGS_DIVISOR;
    fewer.find(fits).unwrap_or_else(|| with_shards(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_reduced_only_if_their_rings_do_not_fit() {
        let plan = |shards| Plan { shards, driver_threads: 2, pin: true };
        let within = |available| within_rings(plan(4), available, plan).shards;
        assert_eq!(within(usize::MAX), 4);
        assert_eq!(within(rings(&plan(4))), 4);
        assert_eq!(within(rings(&plan(2)) * 4 / 3 + 1), 2);
        assert_eq!(within(0), 1);
    }
}
