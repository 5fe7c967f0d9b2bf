//! Formats the summary's lines on how busy the CPUs, the disk and the network were.

use super::lines::{Line, stacked};
use crate::runtime::measure::environment::OtherWork;
use crate::studies::shared::judge::usage::Usage;
use crate::studies::shared::judge::wait::round_trip_ns;
use crate::studies::shared::questions::drive::{speed_qualifier, synced_speed};
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::summary::{number, percent};
use crate::studies::shared::workloads::mode_named;

/// The smallest fractions of the CPU time and of a disk's bytes that the summary lists separately.
const CPU_FRACTION_SHOWN: f64 = 0.02;
const DRIVE_FRACTION_SHOWN: f64 = 0.15;

/// Returns the lines about the `usage` of a run in the durability mode `mode`.
pub(crate) fn lines(survey: &Survey, usage: &Usage, mode: &str) -> Vec<Line> {
    let record = &survey.record;
    let subject =
        if record.shares().is_empty() { "load generator" } else { "busiest load generator" };
    let generator = usage
        .load_generator
        .map(|share| format!("the {subject} used {} of one CPU", percent(share * usage.cpus)));
    if let Some(cluster) = &record.cluster {
        let hidden = match cluster.round_trip_ms.map(number) {
            Some(ms) => {
                format!("the brokers are {ms} ms away; their CPUs and drives are not visible")
            }
            None => "the brokers' CPUs and drives are not visible from here".to_owned(),
        };
        return vec![("Usage", stacked(generator.into_iter().chain([hidden])))];
    }
    if !survey.is_on_hosts() {
        return vec![("CPUs", cpus(usage)), ("Drive", drive(record, usage, mode))];
    }
    let brokers = usage
        .brokers
        .map(|share| format!("the busiest broker used {} of its host's CPUs", percent(share)));
    let network = format!(
        "{} MB/s to the leaders, and twice that to their followers; round trips of up to {} ms",
        number(usage.sent_bytes_per_s / 1e6),
        number(round_trip_ns(survey) as f64 / 1e6)
    );
    vec![
        ("CPUs", stacked(brokers.into_iter().chain(generator))),
        ("Drive", drive(record, usage, mode)),
        ("Network", Some(network)),
    ]
}

fn cpus(usage: &Usage) -> Option<String> {
    let busy = usage.busy?;
    let own = [("brokers", usage.brokers?), ("load generator", usage.load_generator?)];
    let rest = busy - own[0].1 - own[1].1 - usage.stolen;
    let others = [("others", rest), ("steal", usage.stolen)];
    let shown =
        own.into_iter().chain(others.into_iter().filter(|(_, share)| *share >= CPU_FRACTION_SHOWN));
    let parts: Vec<_> =
        shown.map(|(name, share)| format!("{name} {:.0} %", 100.0 * share)).collect();
    let remark = match usage.cpu_quota {
        Some(quota) if quota < usage.cpus => {
            let used = percent((usage.used_cpus() / quota).min(1.0));
            Some(format!("the run used {used} of its quota of {} CPUs", number(quota)))
        }
        _ if usage.are_cpus_saturated() => None,
        _ if usage.are_cpus_crowded() => Some(format!(
            "some thread was queued for a CPU {} of the time",
            percent(usage.waiting?)
        )),
        _ if usage.is_idle_time_taken() => {
            Some("the brokers seldom had to wait for the other processes".to_owned())
        }
        _ => None,
    };
    stacked([format!("{:.0} % busy: {}", 100.0 * busy, parts.join(", "))].into_iter().chain(remark))
}

/// Returns the bytes per second with which a run in `mode` is compared, and their description. For
/// a mode with syncs, that is the disk's speed with the same syncs, or is labelled as unsynced.
fn comparable_speed(record: &Record, usage: &Usage, mode: &str) -> Option<(f64, String)> {
    let speed = usage.drive_bytes_per_s_max?;
    let words = format!("{}{} MB/s", speed_qualifier(record), number(speed / 1e6));
    let Some(mode) = mode_named(mode).filter(|mode| mode.is_synced() && usage.is_speed_unsynced)
    else {
        return Some((speed, words));
    };
    let amplification = record.drive.amplification();
    let synced = record.drive.synced_speed(mode);
    let synced = synced.map(|speed| speed * record.copies() as f64 * amplification);
    synced.zip(synced_speed(record, mode, amplification)).or(Some((speed, words + " unsynced")))
}

fn drive(record: &Record, usage: &Usage, mode: &str) -> Option<String> {
    let megabytes = |bytes: f64| number(bytes / 1e6);
    let (speed, most) = comparable_speed(record, usage, mode)?;
    let Some(written) = usage.drive_bytes_per_s else {
        return Some(format!("can write {most}; its counters are not visible"));
    };
    let copies = record.copies() as f64 * usage.writes_per_byte.max(1.0);
    let ours = (written - usage.other_write_bytes_per_s).max(0.0);
    let sent = usage.log_bytes_per_s.unwrap_or(copies * usage.sent_bytes_per_s);
    let logs = sent.min(ours);
    let subject = match &usage.drive {
        Some(name) if record.devices > 1 => format!("on {name}, the busiest, the load took"),
        _ => format!("{copies:.0} copies of the load took"),
    };
    let others = usage.other_write_bytes_per_s + usage.other_read_bytes_per_s;
    let other_work = record.drive.heaviest_other_work();
    let is_shared = others.max(other_work.map_or(0.0, OtherWork::bytes_per_s))
        > DRIVE_FRACTION_SHOWN * usage.drive_bytes_per_s_max?;
    let share = match record.drive.limiting().and_then(|device| device.write_limits.bytes_per_s) {
        Some(limit) if record.drive.is_throttled() && !usage.has_exceeded_write_limit() => {
            format!("of the {} MB/s allowed", megabytes(limit))
        }
        // The probes measured only what other processes left over, so do not show that as the
        // disk's speed.
        _ if is_shared => "MB/s".to_owned(),
        // Burst credit, a deep queue or fewer syncs can make the load faster than the probes.
        _ if logs > speed && megabytes(logs) != megabytes(speed) => {
            format!("MB/s (probes reached {most})")
        }
        _ => format!("of its {most}"),
    };
    let mut parts = vec![format!("{subject} {} {share}", megabytes(logs))];
    if logs < sent / 2.0 {
        parts.push("the remainder is still in the page cache".to_owned());
    } else if ours - logs > DRIVE_FRACTION_SHOWN * ours {
        let rest = megabytes(ours - logs);
        parts.push(match ours - logs <= usage.overhead_max() {
            _ if other_work.is_some() => {
                format!("the other work and the load's overhead took {rest} MB/s")
            }
            true => format!("padding and metadata took {rest} MB/s (less under more load)"),
            false => format!("other writes took {rest} MB/s"),
        });
    }
    for (verb, bytes) in
        [("wrote", usage.other_write_bytes_per_s), ("read", usage.other_read_bytes_per_s)]
    {
        if bytes > DRIVE_FRACTION_SHOWN * written.max(1e6) {
            parts.push(format!("others {verb} {} MB/s", megabytes(bytes)));
        }
    }
    let utilisation =
        usage.drive_utilisation.map(|share| format!(", %util\u{a0}{:.0}", 100.0 * share));
    parts.push(format!("{:.0} IOPS{}", usage.drive_writes_per_s?, utilisation.unwrap_or_default()));
    Some(parts.join("; "))
}
