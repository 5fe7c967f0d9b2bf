//! The limits on CPU time. Use is measured against the CPUs and the quota that the survey's
//! processes may use.

#[cfg(test)]
use super::tests::{behind, cleared, late, on_cluster};
use super::{Fact, Grade, Limit, MEASURED, NEIGHBOUR, Recurs, UNKNOWN, clients, drive, fact};
use crate::analysis::results::stalls::Cause;
use crate::studies::shared::judge::SATURATED;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};
use crate::studies::shared::judge::wait::Wait;
use crate::studies::shared::summary::{number, percent};

pub(super) const ROWS: &[Limit] =
    &[QUOTA, GENERATORS_QUOTA, CPUS, THREAD, CROWDED, OWN_BROKERS, NEIGHBOURS];

/// The utilisation that is assumed for a disk without counters. The CPUs count as the tighter limit
/// only if they were even busier. The value is a convention.
const UNSEEN_DRIVE_FRACTION: f64 = 0.97;

pub(super) const SPENT_QUOTA: Fact = fact("the cgroup's CPU quota was used up", |run| {
    run.seen.usage.is_quota_spent() || run.stalls() == Some(Cause::CpuQuota)
});
pub(super) const SATURATED_CPUS: Fact =
    fact("the CPUs were at least 80 % busy, or waits for a CPU caused the stalls", |run| {
        let is_saturated = run.shows_machine() && run.seen.usage.are_cpus_saturated();
        is_saturated || run.pause() == Some(Cause::CpuContention)
    });
pub(super) const CROWDED_CPUS: Fact =
    fact("the CPUs were at least 50 % busy, and threads queued for them", |run| {
        run.waited_at(Place::Cpus) && run.seen.usage.are_cpus_crowded()
    });
/// The CPUs were a tighter limit than the disk. This rules out the disk's limits, because a lack of
/// CPU time also flattens a disk's counters and slows its probes.
pub(super) const CPUS_ARE_BOTTLENECK: Fact =
    fact("the CPUs were closer to their limit than the drive", |run| {
        let seen = run.seen;
        // A high `%util` does not show that a disk is saturated, but a low one shows that it is not,
        // unless a control group holds the writes back.
        let utilisation = seen.usage.drive_utilisation.filter(|_| !drive::is_held_back(run));
        let drive_share =
            seen.drive_share.unwrap_or(UNSEEN_DRIVE_FRACTION).min(utilisation.unwrap_or(1.0));
        let are_cpus_fuller = seen.usage.busy_alone() > Some(drive_share.max(SATURATED));
        let is_throttled = SPENT_QUOTA.holds(run) && seen.sustained.is_none();
        // A backlog at the disk would make its writes larger and use up its bandwidth. If that did not
        // happen, the backlog is at the CPUs.
        let is_short = SPENT_QUOTA.holds(run) || seen.usage.are_cpus_saturated();
        let starves_drive = is_short && run.is_behind() && !drive::BYTES_FULL.holds(run);
        (are_cpus_fuller || is_throttled || starves_drive)
            && run.waited_at(Place::Cpus)
            && !seen.drive.has_grown()
    });

const CPUS: Limit = Limit {
    name: "cpus",
    label: |run| if run.seen.outside.is_driver_the_limit { "driver" } else { "broker CPU" },
    place: Place::Cpus,
    shown_by: SATURATED_CPUS,
    ruled_out_by: &[SPENT_QUOTA, drive::DRIVE_IS_BOTTLENECK],
    sentence: |run| cpus(run, ""),
    remedy: |_| "give the brokers more CPUs".into(),
    // A sync's time includes its thread's wait for a CPU, so report an apparent disk wait as a CPU
    // wait.
    symptom: |run| match run.seen.wait {
        Some(Wait::Disk) if !run.is_of_reads() => run.delay(Some(Wait::Cpu)),
        _ => run.symptom(),
    },
    recurs: Recurs::If(|run| {
        run.seen.usage.are_cpus_saturated() || run.seen.usage.is_quota_spent()
    }),
    is_eased_by_fast: true,
    #[cfg(test)]
    example: || behind(|seen| seen.usage.busy = Some(0.95)),
    ..MEASURED
};

const QUOTA: Limit = Limit {
    name: "cpu_quota",
    shown_by: SPENT_QUOTA,
    ruled_out_by: &[drive::DRIVE_IS_BOTTLENECK],
    sentence: |run| {
        let size = run.seen.usage.cpu_quota.map(|cpus| format!(" of {} CPUs", number(cpus)));
        format!(
            "CPU quota. The cgroup's quota{} was used up{}",
            size.unwrap_or_default(),
            sharers(run)
        )
    },
    remedy: |_| Cause::CpuQuota.advice().into(),
    #[cfg(test)]
    example: || behind(|seen| seen.usage.throttled = 0.5),
    ..CPUS
};

const GENERATORS_QUOTA: Limit = Limit {
    grade: Grade::Client,
    place: Place::Anywhere,
    shown_by: fact("the cgroup's CPU quota throttled the load generator", SPENT_QUOTA.test),
    ruled_out_by: &[],
    explains: Some(|run, row| {
        row.name == clients::GENERATOR.name || (row.name == UNKNOWN.name && !run.shows_machine())
    }),
    // If the brokers share the load generator's control group, the quota limits them too, so the
    // failure stands.
    excuse: |run| {
        (clients::GENERATOR.excuse)(run).filter(|_| !run.seen.usage.is_beside_load_generator)
    },
    #[cfg(test)]
    example: || on_cluster(|seen| seen.usage.throttled = 0.5),
    ..QUOTA
};

const THREAD: Limit = Limit {
    name: "broker_thread",
    shown_by: fact("one broker thread was at least 80 % busy, or caused the stalls", |run| {
        run.seen.usage.broker_thread >= Some(SATURATED) || run.pause() == Some(Cause::BrokerBusy)
    }),
    ruled_out_by: &[SPENT_QUOTA, SATURATED_CPUS, drive::DRIVE_IS_BOTTLENECK],
    sentence: |run| {
        let share = run.seen.usage.broker_thread.map(percent);
        let busy =
            share.map(|fraction| format!(": it ran or queued for a CPU {fraction} of the time"));
        format!(
            "broker thread. One thread was too busy{}{}",
            busy.unwrap_or_default(),
            drive::alone(run)
        )
    },
    remedy: |run| match run.seen.system.profile().has_own_brokers {
        true => "use more --shards (threads per broker) and --partitions".into(),
        false => "use more --partitions, num.network.threads and num.replica.fetchers".into(),
    },
    #[cfg(test)]
    example: || behind(|seen| seen.usage.broker_thread = Some(0.9)),
    ..CPUS
};

const CROWDED: Limit = Limit {
    grade: Grade::Likely,
    shown_by: CROWDED_CPUS,
    ruled_out_by: &[drive::OWN_SYNCS],
    sentence: |run| cpus(run, ", despite some idle time"),
    #[cfg(test)]
    example: || {
        late(|seen| {
            seen.usage.busy = Some(0.6);
            seen.usage.waiting = Some(0.5);
        })
    },
    ..CPUS
};

const OWN_BROKERS: Limit = Limit {
    name: "own_brokers",
    shown_by: drive::CONTROL_WAS_FAST,
    ruled_out_by: &[CROWDED_CPUS],
    sentence: |run| {
        format!("own brokers. The delay is in ackmark's own brokers{}", drive::alone(run))
    },
    remedy: |_| "--system kafka --durability fsync, to see how Kafka does on this drive".into(),
    symptom: UNKNOWN.symptom,
    #[cfg(test)]
    example: cleared,
    ..CROWDED
};

const NEIGHBOURS: Limit = Limit {
    place: Place::Cpus,
    shown_by: fact(
        "the brokers queued for the CPUs while other processes used over 10 % of them",
        |run| {
            let usage = &run.seen.usage;
            let has_queued =
                usage.have_brokers_queued() || run.pause() == Some(Cause::CpuContention);
            usage.have_others_used_cpus() && has_queued
        },
    ),
    ruled_out_by: &[
        SPENT_QUOTA,
        fact("a timer kept firing on time while nothing was acknowledged", |run| {
            run.is_behind() && run.seen.standstill.is_some_and(|standstill| standstill.had_cpus)
        }),
    ],
    explains: Some(|run, row| match row.place {
        Place::Cpus => true,
        // Threads that wake up late also make syncs look slow.
        Place::Drive => {
            row.grade == Grade::Likely && !run.is_behind() && !run.seen.outside.is_disk_bound
        }
        _ => {
            row.name == UNKNOWN.name
                || (row.name == clients::GENERATOR.name && CROWDED_CPUS.holds(run))
        }
    }),
    sentence: |run| {
        let used = percent(run.seen.usage.other_processes);
        format!("other processes. They used {used} of the CPUs, and the brokers had to queue")
    },
    remedy: |_| "stop the other processes on these CPUs, and repeat".into(),
    #[cfg(test)]
    example: || {
        behind(|seen| {
            seen.usage.busy = Some(1.0);
            seen.usage.other_processes = 0.6;
        })
    },
    ..NEIGHBOUR
};

/// Returns a clause on who shares the CPUs or their quota.
fn sharers(run: &Shortfall<'_>) -> &'static str {
    if run.seen.usage.is_beside_load_generator {
        "; the brokers share CPU time with the load generator"
    } else if run.shows_machine() {
        ""
    } else {
        ", which held the load generator back"
    }
}

/// Formats the sentence that names the CPUs as the bottleneck, with the evidence. If the CPUs were
/// not saturated, `remark` is appended to the words "Threads queued for them".
fn cpus(run: &Shortfall<'_>, remark: &str) -> String {
    let usage = &run.seen.usage;
    let evidence = match usage.busy {
        Some(busy) if usage.are_cpus_saturated() => format!("They were {} busy", percent(busy)),
        _ => format!("Threads queued for them{remark}"),
    };
    let is_untested = run.seen.lateness.is_some() && run.seen.control.is_none();
    let drive =
        if is_untested { ". The drive alone was not tested".into() } else { drive::alone(run) };
    format!("CPUs. {evidence}{}{drive}", sharers(run))
}
