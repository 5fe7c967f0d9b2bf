//! The drive by itself: what it is, how fast it writes, and whether it slowed down.

use serde_json::Value;

use super::is_on_hosts;
use crate::statistics::median::median;
use crate::survey::plan::REPLICAS;
use crate::survey::stored::{Record, Survey};
use crate::survey::summary::number;
use crate::survey::workloads::MODES;

pub(in crate::survey) fn environment(survey: &Survey) -> &Value {
    survey.results.first().map_or(&survey.record.drive.environment, |it| &it.environment)
}

/// `nvme0n1 (MODEL), 960 GB xfs; 16 CPUs; 3 brokers on 1 drive`
pub(in crate::survey) fn heading(survey: &Survey) -> String {
    let facts = environment(survey);
    let known = |pointer: &str| facts.pointer(pointer)?.as_str().filter(|it| *it != "unknown");
    let model = known("/device/model").or(known("/device/driver")).unwrap_or("unknown model");
    let device =
        known("/device/name").map(|name| format!("{name} ({model}), ")).unwrap_or_default();
    let size =
        facts["filesystem"]["total_bytes"].as_f64().map(|it| format!("{} GB ", number(it / 1e9)));
    let hosts = facts["hosts"].as_array().filter(|_| is_on_hosts(survey));
    format!(
        "{device}{}{}; {}{} CPUs; 3 brokers {}",
        size.unwrap_or_default(),
        known("/filesystem/kind").unwrap_or("unknown file system"),
        hosts.map(|it| format!("{} hosts of ", it.len())).unwrap_or_default(),
        facts["cpu"]["allowed_count"],
        match survey.record.devices {
            1 => "share it".to_owned(),
            devices => format!("on {devices} drives"),
        },
    )
}

/// Converts the speed of one replica to that of the drive with the most replicas.
pub(in crate::survey) fn megabytes(record: &Record, per_replica: f64) -> String {
    let sharing = (REPLICAS as usize).div_ceil(record.devices.max(1));
    number(per_replica * sharing as f64 / 1e6)
}

/// For each replica, with a sync after every MiB.
pub(in crate::survey) fn synced_speed(record: &Record) -> Option<f64> {
    median(record.drive.synced_bytes_per_s.get(MODES[1])?.iter().copied())
}

/// `writes 1430 MB/s unsynced, 420 with fsync; one sync takes 0.36 ms`
pub(in crate::survey) fn speeds(record: &Record) -> Option<String> {
    let unsynced = megabytes(record, record.disk_speed().filter(|_| !record.drive.is_memory)?);
    let synced = synced_speed(record).map(|it| format!(", {} with fsync", megabytes(record, it)));
    let sync =
        record.drive.syncs_per_s.map(|it| format!("; one sync takes {} ms", number(1e3 / it)));
    Some(format!(
        "writes {unsynced} MB/s unsynced{}{}",
        synced.unwrap_or_default(),
        sync.unwrap_or_default()
    ))
}

pub(in crate::survey) fn slowdown(record: &Record) -> Option<String> {
    let found = record.drive.slowdown()?;
    let [after, before] = <[f64; 2]>::from(found.between_bytes).map(|bytes| number(bytes / 1e9));
    Some(format!(
        "The drive's speed fell from {} to {} MB/s after {} GB were written{}.",
        megabytes(record, found.from_bytes_per_s),
        megabytes(record, found.to_bytes_per_s),
        if after == before { after } else { format!("{after} to {before}") },
        if found.has_recovered { ", and later recovered" } else { "" },
    ))
}
