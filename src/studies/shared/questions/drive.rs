//! Describes the disk without brokers: what it is, how fast it writes, and whether it slowed down.

use super::{counted, mode_label, system};
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::environment::RecordedEnvironment;
use crate::studies::shared::disk_probes::Device;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::summary::{capitalised, number};
use crate::studies::shared::workloads::ALL_MODES;

pub(crate) fn environment(survey: &Survey) -> &RecordedEnvironment {
    survey.results.first().map_or(&survey.record.drive.environment, |result| &result.environment)
}

/// Describes the disk and the machine, as in `nvme0n1 (MODEL), 960 GB xfs; 16 CPUs; 3 brokers share
/// it`.
pub(crate) fn heading(survey: &Survey) -> String {
    if let Some(cluster) = &survey.record.cluster {
        return format!(
            "{} of {}",
            counted(cluster.brokers as usize, "broker"),
            system::name(&survey.record)
        );
    }
    let facts = environment(survey);
    let model =
        facts.device.model.known().or(facts.device.driver.known()).unwrap_or("unknown model");
    let device =
        facts.device.name.known().map(|name| format!("{name} ({model}), ")).unwrap_or_default();
    let size = facts
        .filesystem
        .total_bytes
        .copied()
        .map(|bytes| format!("{} GB ", number(bytes as f64 / 1e9)));
    let hosts = if survey.is_on_hosts() { facts.hosts.get() } else { None };
    format!(
        "{device}{}{}; {}{} CPUs; 3 brokers {}",
        size.unwrap_or_default(),
        facts.filesystem.kind.known().unwrap_or("unknown file system"),
        hosts.map(|hosts| format!("{} hosts of ", hosts.len())).unwrap_or_default(),
        facts.cpu.allowed_count,
        match survey.record.devices {
            1 => "share it".to_owned(),
            devices => format!("on it and {} more", devices - 1),
        },
    )
}

/// Converts the speed of one replica to the MB/s of the whole disk that limits the cluster.
pub(crate) fn megabytes(record: &Record, per_replica: f64) -> String {
    number(per_replica * record.copies() as f64 / 1e6)
}

/// Converts the total bytes that the survey wrote to the GB that the limiting disk received.
pub(crate) fn gigabytes(record: &Record, written_bytes: f64) -> String {
    number(written_bytes * record.copies() as f64 / f64::from(REPLICAS) / 1e9)
}

/// Returns the MB/s of one replica in the probes without syncs, with its range.
pub(crate) fn probed_megabytes(record: &Record) -> Option<Figure> {
    let rounds: Vec<Option<f64>> = match &record.drive.probes[..] {
        [] => record.disk_bytes_per_s.iter().map(|bytes| Some(bytes / 1e6)).collect(),
        probes => probes.iter().map(|probe| Some(probe.bytes_per_s / 1e6)).collect(),
    };
    Figure::of(&rounds)
}

/// Returns the word that qualifies `speed`. A survey without `--need` gives the bare number, since
/// it probes each mode once.
fn qualifier(record: &Record, speed: Figure) -> &'static str {
    if record.need.is_some() { speed.qualifier() } else { "" }
}

/// Returns the word that qualifies the disk's speed if there were too few probes for a range.
pub(crate) fn speed_qualifier(record: &Record) -> &'static str {
    let unranged = probed_megabytes(record).filter(|speed| speed.estimate.range.is_none());
    unranged.map_or("", |speed| qualifier(record, speed))
}

/// Formats the speed of the probes with the syncs of `mode`, as in `roughly 420 MB/s with fsync`.
/// The number is multiplied by `amplification`, to compare it with the disk's counters.
pub(crate) fn synced_speed(
    record: &Record,
    mode: DurabilityMode,
    amplification: f64,
) -> Option<String> {
    let probes = record.drive.synced_bytes_per_s.get(mode.name())?;
    let figure = Figure::of(&probes.iter().copied().map(Some).collect::<Vec<_>>())?;
    let speed = megabytes(record, amplification * record.drive.synced_speed(mode)?);
    Some(format!("{}{speed} MB/s with {}", qualifier(record, figure), mode_label(mode.name())))
}

/// Formats the disk's speeds, as in `writes 1430 MB/s unsynced, 420 MB/s with fsync; one sync takes
/// 0.36 ms`.
pub(crate) fn speeds(record: &Record) -> Option<String> {
    if record.drive.is_memory {
        return None;
    }
    let unsynced = speed_qualifier(record).to_owned() + &megabytes(record, record.disk_speed()?);
    let synced = ALL_MODES.into_iter().filter_map(|mode| synced_speed(record, mode, 1.0));
    let speeds: Vec<_> = [format!("{unsynced} MB/s unsynced")].into_iter().chain(synced).collect();
    let sync = record.drive.sync_ms().map(|ms| format!("; one sync takes {} ms", number(ms)));
    let verb = if record.devices > 1 { "writes at worst" } else { "writes" };
    Some(format!("{verb} {}{}", speeds.join(", "), sync.unwrap_or_default()))
}

/// Names each drive that is slower than another, on a line of its own.
pub(crate) fn slow_drives(record: &Record) -> Option<String> {
    let figures = |device: &Device| {
        let speed = device.bytes_per_s.last().copied().unwrap_or(0.0);
        format!("{} MB/s, sync {} ms", number(speed / 1e6), number(device.sync_ms))
    };
    let lines = record.drive.slow_devices().map(|(slow, fast)| {
        format!("{}: {}, while {} has {}", slow.label(), figures(slow), fast.label(), figures(fast))
    });
    lines.reduce(|above, line| format!("{above}.\n{line}"))
}

pub(crate) fn slowdown(record: &Record) -> Option<String> {
    slowdown_to(record, f64::INFINITY).map(|clause| capitalised(&clause) + ".")
}

/// Formats the disk's slowdown as a clause. The speed after it is capped at `replica_bytes_per_s`,
/// which the disk is known to sustain at most.
pub(crate) fn slowdown_to(record: &Record, replica_bytes_per_s: f64) -> Option<String> {
    let found = record.drive.slowdown()?;
    let [after, before] =
        <[f64; 2]>::from(found.between_bytes).map(|bytes| gigabytes(record, bytes));
    Some(format!(
        "the drive's speed fell from {} to {} MB/s after {} GB were written{}",
        megabytes(record, found.from_bytes_per_s),
        megabytes(record, found.to_bytes_per_s.min(replica_bytes_per_s)),
        if after == before { after } else { format!("{after} to {before}") },
        if found.has_recovered { ", and later recovered" } else { "" },
    ))
}
