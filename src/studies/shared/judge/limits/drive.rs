//! The limits of the disk, including those that a control group or other processes put on its use.

#[cfg(test)]
use super::tests::{SMALL_WRITES, behind, full, late, lost, stalled};
use super::{Fact, Grade, Limit, MEASURED, NEIGHBOUR, Recurs, UNKNOWN, cpus, fact, replication};
use crate::analysis::results::stalls::Cause;
use crate::harness::machine::other_work;
use crate::studies::shared::judge::queues::Remainder;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};
use crate::studies::shared::judge::wait::Wait;
use crate::studies::shared::judge::{
    DRIVE_CONGESTED, DRIVE_FULL, LATE_FRACTION_MAX, MARGIN, SATURATED,
};
use crate::studies::shared::slices::OTHER_WRITES;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::{number, percent};

pub(super) const ROWS: &[Limit] = &[
    ERRORS,
    IGNORED_SYNCS,
    IO_LIMIT,
    BANDWIDTH,
    IOPS,
    IDLE_SYNCS,
    CONGESTION,
    LOADED_SYNCS,
    IO_LIMIT_AS_DRIVE,
    IOPS_AS_BANDWIDTH,
    OTHER_WRITER,
    OTHER_WORK,
    NEIGHBOURS,
];
/// The names of the limits whose remedy is a faster disk.
pub(super) const SPEED_LIMITS: [&str; 5] =
    [BANDWIDTH.name, IOPS.name, IDLE_SYNCS.name, Cause::Device.name(), Cause::SegmentWait.name()];

pub(crate) const FOR_IGNORED_SYNCS: &str =
    "use a directory whose syncs reach the drive; in a container, mount a volume";
/// The `%util`, as a fraction, below which a disk counts as idle, so that a synced load cannot be
/// queuing for it. The value is a convention.
const IDLE_UTILISATION: f64 = 0.3;
/// Another process's reads are blamed once they exceed this fraction of the write bandwidth that
/// the disk has left. The value is a convention.
const READ_FRACTION: f64 = 0.5;
/// Writes count as queued if they take more than this multiple of a probe's write and sync. The
/// value is a convention.
const QUEUED_FACTOR: f64 = 10.0;

pub(super) const BYTES_FULL: Fact =
    fact("the load needs at least 90 % of the drive's bandwidth", |run| {
        let seen = run.seen;
        let needed =
            run.record.copies() as f64 * seen.stored_bytes_per_s * seen.usage.writes_per_byte;
        let would_fit = seen.usage.drive_bytes_per_s_max > Some(needed) && !seen.drive.has_grown();
        if would_fit && is_held_in_fetches(run) {
            return false;
        }
        let is_at_speed = seen.sustained.is_some() && seen.drive_share >= Some(SATURATED);
        let has_queued = match OUT_OF_REQUESTS.holds(run) {
            true => is_at_speed,
            false => {
                seen.drive.has_grown()
                    || (is_at_speed && run.is_behind() && !seen.waits_for_fetches)
            }
        };
        seen.fills_drive || has_queued
    });
const OUT_OF_REQUESTS: Fact =
    fact("small writes queued in the drive while its IOPS stayed flat", |run| {
        let is_capped = run.seen.is_at_request_cap && run.seen.sync_ms > 0.0;
        (is_capped || run.seen.sustained.is_some_and(|limit| limit.is_of_requests()))
            && !is_held_in_fetches(run)
            && matches!(run.pause(), None | Some(Cause::Device | Cause::CpuContention))
            && !run.waited_by_design()
            && !run.seen.waits_for_fetches
    });
const AT_IO_LIMIT: Fact = fact(
    "at least 90 % of the cgroup's I/O limit was used, or that limit caused the stalls",
    |run| {
        let has_caused_stalls =
            run.pause() == Some(Cause::DiskLimit) && !BEYOND_IO_LIMIT.holds(run);
        run.seen.usage.write_limit_share() >= Some(DRIVE_FULL) || has_caused_stalls
    },
);
/// The control group's limit did not apply to the load. In cgroup v1, write-back escapes the limit,
/// but the flush at a segment roll can still stall on it.
const BEYOND_IO_LIMIT: Fact =
    fact("the load wrote over twice what the cgroup's I/O limit allows", |run| {
        let may_stall_on_it = run.seen.sync_ms == 0.0 && run.pause() == Some(Cause::DiskLimit);
        run.seen.usage.has_exceeded_write_limit() && !may_stall_on_it
    });
pub(super) const DRIVE_IS_BOTTLENECK: Fact =
    fact("the drive was at its limit of bandwidth or IOPS", |run| {
        let is_full = [BYTES_FULL, OUT_OF_REQUESTS, AT_IO_LIMIT].iter().any(|fact| fact.holds(run));
        is_full && run.waited_at(Place::Drive) && !cpus::CPUS_ARE_BOTTLENECK.holds(run)
    });
pub(super) const CONGESTED: Fact =
    fact("the load used at least 65 % of the drive's bandwidth, or large writes queued", |run| {
        let is_near_speed = run.seen.drive_share >= Some(DRIVE_CONGESTED)
            && (run.is_behind() || run.seen.sync_ms > 0.0);
        is_near_speed || have_writes_queued(run)
    });
pub(super) const CONTROL_WAS_FAST: Fact =
    fact("the same writes and syncs without brokers were fast enough", |run| {
        run.seen.is_drive_cleared()
    });
/// Sync times include run-queue waits. On busy CPUs, blame the disk only if the control run, which
/// makes the same writes without brokers, is slow too.
const LATE_WAKE_UPS: Fact =
    fact("threads also queued for the CPUs, which makes syncs look slow", |run| {
        !run.is_behind() && cpus::CROWDED_CPUS.holds(run)
    });

pub(super) const OWN_SYNCS: Fact =
    fact("the followers fell behind in syncs that the drive's own speed explains", |run| {
        let is_as_probed = slowdown(run).is_some_and(|factor| factor <= MARGIN);
        run.is_behind()
            && replication::waits_for_syncs(run)
            && (is_as_probed || CONGESTED.holds(run))
    });

const ERRORS: Limit = Limit {
    name: "drive_errors",
    grade: Grade::Reported,
    shown_by: fact("writing the page cache back to the drive failed", |run| {
        run.loss() == Some(Remainder::WriteError)
    }),
    sentence: |_| "drive errors. The drive reported write errors".into(),
    remedy: |_| "read the kernel's log (dmesg), and check or replace the drive".into(),
    recurs: Recurs::Always,
    #[cfg(test)]
    example: || lost(Remainder::WriteError),
    ..MEASURED
};

const IGNORED_SYNCS: Limit = Limit {
    name: "ignored_syncs",
    shown_by: fact("syncs did not reach the drive", |run| run.loss() == Some(Remainder::Unsynced)),
    sentence: |_| {
        "ignored syncs. The file system ignores fsync, as a `volatile` overlay does".into()
    },
    remedy: |_| FOR_IGNORED_SYNCS.into(),
    #[cfg(test)]
    example: || lost(Remainder::Unsynced),
    ..ERRORS
};

const BANDWIDTH: Limit = Limit {
    name: "drive_bandwidth",
    label: |run| if run.seen.drive.lag().is_some() { "disk write-back" } else { "disk" },
    place: Place::Drive,
    shown_by: BYTES_FULL,
    ruled_out_by: &[cpus::CPUS_ARE_BOTTLENECK],
    sentence: |run| bandwidth(run) + &late_alone(run),
    remedy: |run| more_bandwidth_for(run).into(),
    symptom: |_| "the drive's bandwidth".into(),
    recurs: Recurs::If(|run| run.seen.sustained.is_some() || AT_IO_LIMIT.holds(run)),
    #[cfg(test)]
    example: || full(|_| {}),
    ..MEASURED
};

const CONGESTION: Limit = Limit {
    grade: Grade::Likely,
    shown_by: CONGESTED,
    ruled_out_by: &[CONTROL_WAS_FAST, LATE_WAKE_UPS, replication::SLOW_FETCHES],
    symptom: UNKNOWN.symptom,
    is_eased_by_fast: true,
    #[cfg(test)]
    example: || behind(|seen| seen.drive_share = Some(0.7)),
    ..BANDWIDTH
};

const IOPS: Limit = Limit {
    name: "drive_iops",
    shown_by: OUT_OF_REQUESTS,
    ruled_out_by: &[BYTES_FULL, cpus::CPUS_ARE_BOTTLENECK],
    sentence: |run| {
        let plateau = run.seen.sustained.map(|limit| limit.writes_per_s);
        let writes = number(plateau.or(run.seen.usage.drive_writes_per_s).unwrap_or(0.0));
        format!(
            "{}. The drive levelled off at {writes} writes a second{}",
            limit_name(run, "IOPS"),
            late_alone(run)
        )
    },
    remedy: |_| "get more IOPS, or use fewer --partitions: each has its own syncs".into(),
    symptom: |_| "the drive's limit on requests a second (IOPS)".into(),
    #[cfg(test)]
    example: || late(|seen| seen.sustained = Some(SMALL_WRITES)),
    ..BANDWIDTH
};

const IOPS_AS_BANDWIDTH: Limit = Limit {
    shown_by: fact(
        "the drive's bandwidth was used up, and halves when the writes are half as large",
        |run| run.seen.is_capped_by_requests || run.seen.is_at_request_cap,
    ),
    ruled_out_by: &[IO_LIMIT_AS_DRIVE.shown_by],
    explains: Some(|_, row| row.name == BANDWIDTH.name),
    sentence: |run| {
        limit_name(run, "IOPS") + ". With writes of 128 KiB, the drive reaches only half its MB/s"
    },
    remedy: |_| "get more IOPS, or a drive for each broker".into(),
    #[cfg(test)]
    example: || full(|seen| seen.is_capped_by_requests = true),
    ..IOPS
};

const IO_LIMIT: Limit = Limit {
    name: "disk_limit",
    shown_by: AT_IO_LIMIT,
    ruled_out_by: &[BEYOND_IO_LIMIT],
    sentence: |run| {
        let limits = run.seen.usage.write_limits;
        let bytes = limits.bytes_per_s.map(|most| format!("{} MB/s", number(most / 1e6)));
        let writes = limits.writes_per_s.map(|most| format!("{most} IOPS"));
        match bytes.into_iter().chain(writes).reduce(|first, second| first + " and " + &second) {
            Some(amount) => {
                format!("cgroup I/O limit. The cgroup allows {amount}; the drive is not the cause")
            }
            None => {
                "cgroup I/O limit, probably. Something above the drive holds the writes back".into()
            }
        }
    },
    remedy: |_| Cause::DiskLimit.advice().into(),
    symptom: UNKNOWN.symptom,
    #[cfg(test)]
    example: || stalled(Cause::DiskLimit),
    ..BANDWIDTH
};

const IO_LIMIT_AS_DRIVE: Limit = Limit {
    shown_by: fact(
        "the drive seemed slow, but was idle or the writes were near the cgroup's I/O limit",
        is_held_back,
    ),
    explains: Some(|run, row| {
        let is_of_syncs =
            row.name == IDLE_SYNCS.name && (row.grade == Grade::Likely || is_idle(run));
        row.name == BANDWIDTH.name || is_of_syncs
    }),
    #[cfg(test)]
    example: || full(|seen| seen.is_drive_throttled = true),
    ..IO_LIMIT
};

const IDLE_SYNCS: Limit = Limit {
    name: "drive_syncs",
    label: |_| "disk syncs",
    grade: Grade::Inherent,
    shown_by: fact(
        "even on the idle drive, syncs exceed the latency limit or keep the followers from \
         fetching fast enough",
        |run| replication::is_idle_wait_too_long(run, replication::idle_sync_ms(run)),
    ),
    ruled_out_by: &[],
    sentence: |run| {
        let control = match fast_alone(run) {
            Some(words) => format!(". A replicated write waits for several syncs; {words}"),
            None => late_alone(run),
        };
        let times = [
            (run.record.drive.sync_ms(), "before the load"),
            (run.seen.cycle.sync_ms, "under load"),
        ];
        let times =
            times.into_iter().filter_map(|(ms, when)| Some(format!("{} ms {when}", number(ms?))));
        let times = times.reduce(|first, second| format!("{first} and {second}"));
        let evidence = times.map(|times| format!(". Each took {times}")).unwrap_or_default();
        limit_name(run, "syncs") + &evidence + &control
    },
    remedy: |_| "use a drive with faster syncs, such as NVMe with power-loss protection".into(),
    recurs: Recurs::If(|run| run.seen.outside.is_always_late),
    #[cfg(test)]
    example: || late(|seen| seen.sync_ms = 10.0),
    ..CONGESTION
};

const LOADED_SYNCS: Limit = Limit {
    grade: Grade::Likely,
    shown_by: fact(
        "the records or the followers spent most of their time waiting for syncs",
        |run| match run.is_behind() {
            true => replication::waits_for_syncs(run),
            false => run.seen.wait == Some(Wait::Disk) || run.seen.is_drive_at_fault(),
        },
    ),
    ruled_out_by: &[
        CONGESTED,
        CONTROL_WAS_FAST,
        LATE_WAKE_UPS,
        fact("nothing was acknowledged for seconds", |run| run.seen.standstill.is_some()),
    ],
    remedy: |run| match run.is_behind() {
        true => "use more --partitions, or a faster drive".into(),
        false => more_bandwidth_for(run).into(),
    },
    #[cfg(test)]
    example: || late(|seen| seen.wait = Some(Wait::Disk)),
    ..IDLE_SYNCS
};

const OTHER_WRITER: Limit = Limit {
    place: Place::Drive,
    shown_by: fact("another process's writes caused the stalls", |run| {
        run.pause() == Some(Cause::OtherWriter)
    }),
    sentence: |_| "other processes. They used the drive while the records waited for it".into(),
    remedy: |_| "stop the other processes on this drive, or give the brokers their own".into(),
    #[cfg(test)]
    example: || stalled(Cause::OtherWriter),
    ..NEIGHBOUR
};

const OTHER_WORK: Limit = Limit {
    shown_by: fact(
        "the drive seemed slow, and had enough other work before the load to explain that",
        has_other_work,
    ),
    ruled_out_by: &[AT_IO_LIMIT],
    explains: Some(|run, row| match row.place {
        Place::Drive if row.name == IO_LIMIT.name => false,
        Place::Drive => {
            let work = run.seen.other_work.as_ref();
            work.is_some_and(|work| work.written_bytes_per_s > OTHER_WRITES.limit)
                || may_reads_explain(run)
        }
        _ => row.name == UNKNOWN.name,
    }),
    sentence: |_| "other processes or the kernel. They were already using the drive".into(),
    remedy: |_| other_work::ADVICE.into(),
    excuse: |_| Some("the load failed while the drive was busy with other work".into()),
    #[cfg(test)]
    example: || {
        full(|seen| {
            let work = crate::runtime::measure::environment::OtherWork {
                read_bytes_per_s: 60e6,
                ..Default::default()
            };
            seen.other_work = Some(work);
        })
    },
    ..OTHER_WRITER
};

const NEIGHBOURS: Limit = Limit {
    shown_by: fact("the drive seemed slow while other processes wrote or read heavily", |run| {
        has_writer(run) || has_reader(run)
    }),
    ruled_out_by: &[AT_IO_LIMIT],
    explains: Some(|run, row| match row.place {
        Place::Drive => has_writer(run) || may_reads_explain(run),
        // A follower's appends to the page cache can wait behind another process's dirty pages.
        Place::Replication => row.grade == Grade::Likely && has_writer(run),
        _ => row.name == UNKNOWN.name,
    }),
    #[cfg(test)]
    example: || full(|seen| seen.usage.other_read_bytes_per_s = 60e6),
    ..OTHER_WRITER
};

fn is_idle(run: &Shortfall<'_>) -> bool {
    let utilisation = run.seen.usage.drive_utilisation;
    run.seen.sync_ms > 0.0 && utilisation.is_some_and(|share| share < IDLE_UTILISATION)
}

/// Returns whether the writes waited above the disk, in a control group's throttle, and not in the
/// disk itself.
pub(super) fn is_held_back(run: &Shortfall<'_>) -> bool {
    let seen = run.seen;
    let allowed = seen.usage.write_limits.bytes_per_s.unwrap_or(0.0);
    let is_drive_slower =
        seen.sustained.is_some_and(|sustained| sustained.bytes_per_s < SATURATED * allowed);
    if is_drive_slower && seen.sync_ms > 0.0 {
        return false;
    }
    let is_as_probed = seen.is_drive_throttled && (BYTES_FULL.holds(run) || CONGESTED.holds(run));
    // A control group also counts flushes, and requests that are merged later. The disk's counters
    // thus show only part of what counts against the limit.
    let share_min = if is_idle(run) { IDLE_UTILISATION } else { DRIVE_CONGESTED };
    let is_near_limit = seen.usage.write_limit_share() >= Some(share_min);
    // A container cannot read the limits of its parent groups, so infer one from a congested but
    // idle disk.
    let is_hidden = is_idle(run) && run.is_behind() && CONGESTED.holds(run);
    is_as_probed || is_near_limit || is_hidden
}

/// Returns whether the followers fell behind outside their syncs. Only ackmark's followers show
/// where their time went.
fn is_held_in_fetches(run: &Shortfall<'_>) -> bool {
    run.seen.cycle.syncing.is_some() && replication::SLOW_FETCHES.holds(run)
}

/// Returns the time that a follower took to store one fetch, as a multiple of a probe's write plus
/// one idle sync. Returns `None` for a pipelined follower, whose fetches queue behind each other
/// on any disk.
fn slowdown(run: &Shortfall<'_>) -> Option<f64> {
    let sync_ms = run.seen.cycle.sync_ms.filter(|_| !run.seen.cycle.is_pipelined)?;
    Some(sync_ms / (run.seen.sync_ms + run.record.drive.write_ms()))
}

/// Returns whether the followers' writes took far longer than a probe's, as they do once a volume's
/// burst credit is spent.
fn have_writes_queued(run: &Shortfall<'_>) -> bool {
    let is_slow = slowdown(run) > Some(QUEUED_FACTOR);
    run.is_behind() && replication::waits_for_syncs(run) && is_slow
}

/// Returns whether the work that the disk did before the load is heavy enough to be the cause.
fn has_other_work(run: &Shortfall<'_>) -> bool {
    let seen = run.seen;
    let Some(work) = &seen.other_work else { return false };
    let Some(left) = seen.usage.drive_bytes_per_s_max else { return true };
    // Other work must take 1 % of a disk to move a p99, and half of it to make every record late.
    // On a full disk, the load must also fit without that work.
    let required = if BYTES_FULL.holds(run) {
        let needed = run.record.copies() as f64 * seen.stored_bytes_per_s;
        needed.max(left / DRIVE_FULL)
    } else if seen.outside.is_always_late {
        2.0 * left
    } else {
        left / (1.0 - LATE_FRACTION_MAX)
    };
    work.speed_without(left) > required
}

/// Returns whether another process's reads could have caused the delay. A reader adds no dirty pages
/// and no files, so it does not explain the stalls that those cause.
fn may_reads_explain(run: &Shortfall<'_>) -> bool {
    matches!(run.pause(), None | Some(Cause::Device)) || BYTES_FULL.holds(run)
}

fn has_writer(run: &Shortfall<'_>) -> bool {
    let written = run.seen.usage.other_write_bytes_per_s;
    let speed = run.record.lasting_disk_speed().unwrap_or(0.0);
    // Ignore another process that writes too little to be the cause. Moving a p99 takes 1 % of the
    // disk's speed, and making every record late takes all of it.
    let share = if run.seen.outside.is_always_late { 1.0 } else { LATE_FRACTION_MAX };
    written > OTHER_WRITES.limit.max(share * speed)
}

fn has_reader(run: &Shortfall<'_>) -> bool {
    let usage = &run.seen.usage;
    let Some(left) = usage.drive_bytes_per_s_max else { return false };
    let read = usage.other_read_bytes_per_s / run.record.devices.max(1) as f64;
    if BYTES_FULL.holds(run) {
        let needed = run.record.copies() as f64 * run.seen.stored_bytes_per_s;
        return read > (needed - left).max((1.0 - DRIVE_FULL) * left);
    }
    let takes_requests = usage.drive_writes_per_s.is_some_and(|own| usage.other_reads_per_s > own);
    let is_always_queued = usage.drive_utilisation >= Some(DRIVE_FULL) && run.pause().is_none();
    read > READ_FRACTION * left || (takes_requests && is_always_queued)
}

/// Returns the advice for a load that was not run because the disk probes showed too little
/// bandwidth: to raise the control group's limit if there is one, to wait for any other work
/// on the disk, or else to use a faster disk.
pub(crate) fn more_bandwidth(record: &Record) -> &'static str {
    if record.drive.is_throttled() { Cause::DiskLimit.advice() } else { faster_drive(record) }
}

fn more_bandwidth_for(run: &Shortfall<'_>) -> &'static str {
    if BEYOND_IO_LIMIT.holds(run) { faster_drive(run.record) } else { more_bandwidth(run.record) }
}

fn faster_drive(record: &Record) -> &'static str {
    if !record.drive.other_work.is_empty() {
        other_work::ADVICE
    } else if record.copies() > 1 {
        "use a faster drive, or a drive for each broker"
    } else {
        "use a faster drive"
    }
}

/// Names a limit of the disk, as in `drive IOPS`, or `drive IOPS on sdb (broker 2)` if that disk is
/// slower than the others.
fn limit_name(run: &Shortfall<'_>, property: &str) -> String {
    match run.record.drive.slow_devices().collect::<Vec<_>>()[..] {
        [(slow, _)] => format!("drive {property} on {}", slow.label()),
        _ => format!("drive {property}"),
    }
}

fn bandwidth(run: &Shortfall<'_>) -> String {
    let Shortfall { record, seen, .. } = run;
    let own_share =
        seen.sustained.map_or(1.0, |sustained| sustained.own_bytes_per_s() / sustained.bytes_per_s);
    let copies = record.copies();
    let needed = copies as f64 * seen.stored_bytes_per_s;
    let needs_most =
        seen.usage.drive_bytes_per_s_max.is_some_and(|speed| needed > DRIVE_CONGESTED * speed);
    let remark = match record.drive.amplification() {
        written @ 2.0.. => format!(". The drive wrote {written} bytes for each byte of a file"),
        _ if own_share < DRIVE_CONGESTED => {
            format!(". The logs got only {} of it", percent(own_share))
        }
        _ if copies > 1 && needs_most => {
            format!(". {copies} copies of the load need {} MB/s", number(needed / 1e6))
        }
        _ if seen.drive_share < Some(DRIVE_CONGESTED) && have_writes_queued(run) => {
            ". It is lower for these synced writes than in the probes".to_owned()
        }
        _ => match seen.drive_share.filter(|used| *used >= DRIVE_CONGESTED) {
            Some(used) => format!(". {} of it was used", percent(used.min(1.0))),
            None => ". It was used up".to_owned(),
        },
    };
    limit_name(run, "bandwidth") + &remark
}

/// Returns a sentence on the control run without brokers, or an empty string if there was none.
pub(super) fn alone(run: &Shortfall<'_>) -> String {
    match fast_alone(run) {
        Some(words) => format!(". The drive alone is fast enough: {words}"),
        None => late_alone(run),
    }
}

fn fast_alone(run: &Shortfall<'_>) -> Option<String> {
    let control = run.seen.control.filter(|control| control.late_share <= LATE_FRACTION_MAX)?;
    Some(format!(
        "without brokers, the same writes and syncs (for {} s) had a p99 of {} ms",
        control.seconds,
        number(control.p99_ms)
    ))
}

/// Returns a sentence on the control run (the same writes and syncs without brokers) only if it
/// missed the latency limit. A control that met the limit may merely have missed rare stalls.
pub(super) fn late_alone(run: &Shortfall<'_>) -> String {
    let control = run.seen.control.filter(|control| control.late_share > LATE_FRACTION_MAX);
    let Some((control, lateness)) = control.zip(run.seen.lateness.as_ref()) else {
        return String::new();
    };
    format!(
        ". {} brokers, {} of the same writes and syncs (for {} s) took over {} ms",
        if run.seen.is_drive_at_fault() { "Even without" } else { "Without" },
        percent(control.late_share),
        control.seconds,
        lateness.limit_ms
    )
}
