//! Chooses the load and the sides of a survey, and checks that they fit the machine.

use std::time::Duration;

use super::experiment::{Experiment, Side};
use super::workloads::Builder;
use crate::config::setup::Setup;
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT};
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;
use crate::config::workload::producers::QUEUES_MAX;
use crate::config::workload::{PRESET, Preset, Workload};
use crate::harness::runner::subject::broker_rings;
use crate::kafka::types::DurabilityMode::{self, DirectDsync, Fsync, PageCache};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::cost::{self, Shortage};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::plan::{DEFAULT_SEGMENT_MIB, RECORD_BYTES, REPLICAS};
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::segments::{self, MIB};
use crate::studies::shared::settings;
use crate::studies::shared::start::Start;

/// The most sides of a survey. With more, the default budget would be too short for three rounds.
pub(crate) const SIDES_MAX: usize = 6;
/// The producers for each thread of the load generator, and the fewest on any machine. With five
/// requests in flight each, 16 producers saturated the brokers on two CPUs and a virtual disk. The
/// number for each thread is a convention.
const PRODUCERS_PER_THREAD: u32 = 4;
const PRODUCERS_MIN: u32 = 16;
/// The longest time, in seconds, that the disk may need for all requests that can be in flight.
/// More would only wait in a queue, which must drain after every load.
const IN_FLIGHT_S_MAX: f64 = 1.0;
/// The segments that each log fills during one maximum. A log retains one, so retention is under
/// way from the third.
const SEGMENTS_PER_MAXIMUM: f64 = 3.0;
/// The smallest segment, in bytes, unless space is short. With smaller ones, the rolls weigh more on
/// a maximum, so it is halved only if retention would otherwise not begin.
const SEGMENT_BYTES_MIN: u64 = 4 * MIB;
/// The segments that a log can have on the disk: the retained one, the spare ones, and those that are
/// overdue for deletion.
const SEGMENTS_PER_LOG: u64 = 1 + segments::SPARE_SEGMENTS + segments::OVERDUE_SEGMENTS;
/// One staircase may fill this fraction of the free space.
const SPACE_FRACTION: f64 = 0.5;
/// The least free space, in bytes. With less, a maximum would be over before it had begun.
const FREE_BYTES_MIN: u64 = 800_000_000;

/// The parts of a survey that `--only` can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Only {
    Throughput,
    Light,
    Half,
    Heavy,
    Steady,
}

/// What the user asked of a survey without `--need`.
#[derive(Clone, Debug)]
pub(crate) struct Wishes {
    /// The parts to measure. Without any, the survey measures all but the steady state.
    pub(crate) only: Vec<Only>,
    /// The mode of each side. Without any, the survey compares its default sides.
    pub(crate) modes: Vec<DurabilityMode>,
    pub(crate) partitions: Option<u32>,
    pub(crate) record_bytes: u32,
    pub(crate) linger: Duration,
    pub(crate) setup: Setup,
}

impl Default for Wishes {
    fn default() -> Wishes {
        Wishes {
            only: Vec::new(),
            modes: Vec::new(),
            partitions: None,
            record_bytes: RECORD_BYTES as u32,
            linger: Duration::ZERO,
            setup: Setup::default(),
        }
    }
}

impl Wishes {
    pub(super) fn has(&self, part: Only) -> bool {
        self.only.contains(&part) || (self.only.is_empty() && part != Only::Steady)
    }

    pub(super) fn has_staircase(&self) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| *part != Only::Steady)
    }

    /// Refuses a named mode that the disks do not support.
    pub(super) fn check_modes(&self, machine: &dyn Machine) -> Result<()> {
        match self.modes.iter().find(|mode| mode.is_direct()).zip(machine.no_direct()) {
            Some((mode, why)) => Err(SurveyError::NoDirect(mode.name().into(), why.into())),
            None => Ok(()),
        }
    }
}

/// Returns the experiment of `request` before any round, without steps. Stores a copy in the record
/// of `start`, whose sizes then follow it.
pub(super) fn experiment(request: &Request, start: &mut Start<'_>) -> Result<Experiment> {
    let wishes = &request.options.survey;
    let partitions = wishes.partitions.unwrap_or(start.record.plan.default_partitions());
    let earlier = earlier(request).filter(|earlier| earlier.partitions == partitions);
    let producers = wishes.setup.producers.count.or(earlier.map(|earlier| earlier.producers));
    let mut experiment = Experiment {
        partitions,
        record_bytes: wishes.record_bytes,
        producers: producers
            .unwrap_or_else(|| enough_producers(wishes, start, partitions))
            .next_multiple_of(2),
        segment_bytes: SEGMENT_BYTES_MIN,
        rounds: 0,
        sides: sides(request, start),
    };
    let free = start.host.free_bytes;
    if free < FREE_BYTES_MIN {
        return Err(SurveyError::Room(Shortage::Space { needed: FREE_BYTES_MIN, free }));
    }
    let mut fitting = Vec::new();
    for side in &experiment.sides {
        let builder = Builder::new(request, start, &experiment);
        if wishes.has_staircase() && wishes.only != [Only::Throughput] {
            // Refuse the user's settings now if they do not suit a step.
            let loads_bytes_per_s = vec![100.0 * f64::from(wishes.record_bytes)];
            builder.steps(&Side { loads_bytes_per_s, ..side.clone() })?;
        }
        let workload = builder.maximum(side)?.workload;
        match check(start, &workload) {
            Ok(()) => fitting.push(side.clone()),
            // Only the tuned side can lack room by itself, for its journals.
            Err(SurveyError::Room(shortage)) if wishes.modes.is_empty() && !fitting.is_empty() => {
                let text = format!("no room for {}: it {shortage}", side.label());
                start.record.note(Warning::new(Severity::Omission, text));
            }
            Err(error) => return Err(error),
        }
    }
    experiment.sides = fitting;
    let (shards, memory_bytes) = (start.record.plan.shards, start.host.memory_bytes);
    let [own, ample] =
        [memory_bytes, u64::MAX].map(|bytes| cost::pool_bytes(shards, partitions, bytes));
    if own < ample {
        let mebibytes = memory_bytes / MIB;
        let text = format!(
            "buffers were shrunk to fit {mebibytes} MiB of memory, which may slow the brokers"
        );
        start.record.note(Warning::new(Severity::Distortion, text));
    }
    start.record.experiment = Some(experiment.clone());
    Ok(experiment)
}

/// Returns the experiment of the survey that `--rates-from` names.
pub(super) fn earlier(request: &Request) -> Option<&Experiment> {
    request.earlier.as_ref()?.1.experiment.as_ref()
}

fn sides(request: &Request, start: &mut Start<'_>) -> Vec<Side> {
    let options = &request.options;
    let named = options.settings.get(PRESET).map(|name| name.to_ascii_lowercase());
    let preset = named.as_deref().unwrap_or(Preset::Default.name());
    let mut all: Vec<_> = options.survey.modes.iter().map(|mode| (*mode, preset)).collect();
    if all.is_empty() {
        all.extend([(PageCache, preset), (Fsync, preset)]);
        let best = match start.probes.machine.no_direct() {
            None => {
                all.push((DirectDsync, preset));
                DirectDsync
            }
            Some(_) if start.record.drive.is_memory => Fsync,
            Some(why) => {
                let text = format!("O_DIRECT was not measured: {why}");
                start.record.note(Warning::new(Severity::Distortion, text));
                Fsync
            }
        };
        all.extend(named.is_none().then_some((best, Preset::Fast.name())));
    }
    let side = |(index, own): (usize, &(DurabilityMode, &str))| Side {
        durability: own.0.name().to_owned(),
        preset: own.1.to_owned(),
        copy: all[..index].iter().filter(|earlier| *earlier == own).count(),
        loads_bytes_per_s: Vec::new(),
        maxima: Vec::new(),
    };
    all.iter().enumerate().map(side).collect()
}

/// Returns enough producers to saturate the brokers. The number follows from the CPUs, so that two
/// disks in one machine get the same load, unless a disk is too slow for that many.
fn enough_producers(wishes: &Wishes, start: &Start<'_>, partitions: u32) -> u32 {
    let own = &wishes.setup.producers;
    let batch_bytes = own.batch_bytes.unwrap_or(JAVA_BATCH_BYTES).max(wishes.record_bytes.into());
    let in_flight_bytes = batch_bytes as f64
        * f64::from(partitions)
        * f64::from(own.in_flight.unwrap_or(JAVA_IN_FLIGHT));
    let bearable = (IN_FLIGHT_S_MAX * start.host.disk_bytes_per_s / in_flight_bytes) as u32;
    let wanted = PRODUCERS_PER_THREAD * u32::from(start.record.plan.driver_threads);
    // Rounding keeps the number the same from survey to survey, although the probes vary.
    wanted.max(PRODUCERS_MIN).min(1 << bearable.min(QUEUES_MAX / partitions).max(2).ilog2())
}

fn check(start: &Start<'_>, workload: &Workload) -> Result<()> {
    let (host, machine) = (&start.host, start.probes.machine);
    cost::check_memory(workload, host.memory_bytes).map_err(SurveyError::Room)?;
    // The logs' own estimate leaves room for a journal's expired batches, but not for its fixed part.
    let journals =
        workload.planned_journal_bytes() + workload.with_expired_bytes(&workload.cells()[0], 0);
    let fixed_bytes = cost::fixed_bytes(workload) + journals as f64;
    let needed = (on_fullest_disk(start, fixed_bytes) / SPACE_FRACTION) as u64;
    if needed > host.free_bytes {
        return Err(SurveyError::Room(Shortage::Space { needed, free: host.free_bytes }));
    }
    let brokers = if machine.hosts().is_none() { broker_rings(workload) } else { 0 };
    machine.check_rings(brokers + 2 * workload.load.threads)
}

fn on_fullest_disk(start: &Start<'_>, bytes: f64) -> f64 {
    bytes * start.record.copies() as f64 / f64::from(REPLICAS)
}

/// Returns the segment size at which every log rolls and is trimmed while it takes its part of
/// `maximum_bytes`, which is the load of the slowest side's maximum.
pub(super) fn segment_bytes(start: &Start<'_>, experiment: &Experiment, maximum_bytes: f64) -> u64 {
    let filled = filled_segment_bytes(maximum_bytes / f64::from(experiment.partitions));
    let fitting =
        SPACE_FRACTION * start.host.free_bytes as f64 / occupied_bytes(start, experiment, 1);
    let holds_record =
        (u64::from(experiment.record_bytes) + BATCH_OVERHEAD_BYTES).next_power_of_two();
    segments::rounded_down(filled.min(fitting) as u64)
        .clamp(holds_record, u64::from(DEFAULT_SEGMENT_MIB) * MIB)
}

/// Returns the largest segment for a log that takes `log_bytes` during a maximum.
fn filled_segment_bytes(log_bytes: f64) -> f64 {
    let least = SEGMENT_BYTES_MIN as f64;
    let needs_half = (least..2.0 * least).contains(&log_bytes);
    if needs_half { least / 2.0 } else { least.max(log_bytes / SEGMENTS_PER_MAXIMUM) }
}

/// Returns the most bytes that the logs of one staircase take on the fullest disk.
pub(super) fn occupied_bytes(
    start: &Start<'_>,
    experiment: &Experiment,
    segment_bytes: u64,
) -> f64 {
    let logs = f64::from(REPLICAS * experiment.partitions);
    on_fullest_disk(start, logs * SEGMENTS_PER_LOG as f64 * segment_bytes as f64)
}

/// Returns the most bytes that the free space allows one staircase to write, or infinity if
/// retention keeps its logs within that space.
pub(super) fn bytes_within_space(start: &Start<'_>, experiment: &Experiment) -> f64 {
    let room = SPACE_FRACTION * start.host.free_bytes as f64;
    let own = &start.record.settings;
    let retained = match settings::size(own, "retention_bytes") {
        None if own.contains_key("retention_bytes") => f64::INFINITY,
        bytes => bytes.unwrap_or(0) as f64,
    };
    let retained = on_fullest_disk(start, f64::from(REPLICAS * experiment.partitions) * retained);
    match occupied_bytes(start, experiment, experiment.segment_bytes) + retained <= room {
        true => f64::INFINITY,
        false => room / on_fullest_disk(start, 1.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_segment_is_halved_only_if_that_lets_retention_begin() {
        let mebibytes = |log_mib: f64| filled_segment_bytes(log_mib * MIB as f64) / MIB as f64;
        assert_eq!([0.0, 3.0, 6.0, 9.0, 24.0].map(mebibytes), [4.0, 4.0, 2.0, 4.0, 8.0]);
    }
}
