//! The limits on the client side: in the producers, the consumers, their machine and their network
//! path to the brokers.

#[cfg(test)]
use super::tests::{
    FEW_CONNECTIONS, FEW_PRODUCERS, behind, late, on_cluster, read_late, read_slowly, stalled,
};
use super::{Fact, Grade, Limit, MEASURED, Recurs, cluster, cpus, drive, fact};
use crate::analysis::results::stalls::Cause;
use crate::config::workload::PRODUCERS_MAX;
use crate::studies::drive::connections::ConnectionLimit;
use crate::studies::shared::judge::evidence::FewConsumers;
use crate::studies::shared::judge::lateness::ReadWait;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};
use crate::studies::shared::judge::wait::{ROUND_TRIPS_PER_READ, Wait};
use crate::studies::shared::need::Need;
use crate::studies::shared::producers;
use crate::studies::shared::summary::number;

pub(super) const ROWS: &[Limit] = &[
    CONNECTIONS,
    FEW_CONSUMERS,
    SEND_BUFFER,
    PRODUCERS,
    UPLINK,
    GENERATOR,
    GENERATORS_MACHINE,
    TOO_FAR,
    FAR,
    LINGER,
    CONSUMERS,
    FETCHES,
];

/// The CPU use, as a number of CPUs, below which more threads cannot help a late load generator.
/// The value is a convention.
const BUSY_GENERATOR_CPUS: f64 = 0.3;

const BEYOND_REACH: Fact =
    fact("the round trips to the cluster alone exceed the latency limit", |run| {
        !run.shows_machine() && run.seen.wait == Some(Wait::Distance)
    });
const ALWAYS_LATE: Fact = fact("even the fastest record exceeded the latency limit", |run| {
    run.seen.outside.is_always_late
});
const LOSS: Fact = fact("records were refused or lost", |run| run.loss().is_some());
const SLOW_GENERATOR: Fact = fact("the load generator was saturated or behind schedule", |run| {
    run.seen.outside.is_driver_the_limit
});
const REDUCED_CLIENTS: Fact =
    fact("a broker's connection limit left ackmark too few clients", |run| {
        connection_limit(run).is_some()
    });
const SMALL_BUFFERS: Fact = fact(
    "the producers' socket send buffers cannot hold one round trip's worth of the load",
    |run| run.is_of_producers() && run.seen.full_send_buffer_bytes.is_some(),
);
const FULL_WINDOWS: Fact = fact(
    "the producers were at their maximum of requests in flight, although the brokers hardly \
         slowed down",
    |run| run.seen.few_producers.is_some(),
);

const CLIENT: Limit = Limit { grade: Grade::Client, ..MEASURED };

const CONNECTIONS: Limit = Limit {
    name: "connections",
    shown_by: REDUCED_CLIENTS,
    ruled_out_by: &[BEYOND_REACH],
    sentence: |_| "connections. A broker's connection limit left ackmark too few clients".into(),
    remedy: |run| connection_limit(run).map(ConnectionLimit::advice).unwrap_or_default(),
    excuse: |run| {
        Some(format!(
            "the load failed with fewer clients than planned, as {}",
            connection_limit(run)?
        ))
    },
    #[cfg(test)]
    example: || on_cluster(|seen| seen.outside.producers_cut_by = Some(FEW_CONNECTIONS)),
    ..CLIENT
};

const FEW_CONSUMERS: Limit = Limit {
    name: "consumers",
    place: Place::Consumers,
    shown_by: fact(
        "the topic has too few partitions to be read this fast over this round-trip time",
        |run| partitions_wanted(run) > 0,
    ),
    ruled_out_by: &[BEYOND_REACH],
    sentence: |_| {
        "consumers. ackmark's consumers need more partitions to read this fast from this distance"
            .into()
    },
    remedy: |run| {
        format!("--partitions {}, or a client closer to the brokers", partitions_wanted(run))
    },
    excuse: |_| Some("ackmark's consumers had too few connections for this distance".into()),
    #[cfg(test)]
    example: || read_slowly(|seen| seen.outside.few_consumers = Some(FewConsumers::Partitions(12))),
    ..CLIENT
};

const SEND_BUFFER: Limit = Limit {
    name: "send_buffer",
    place: Place::Producers,
    shown_by: SMALL_BUFFERS,
    ruled_out_by: &[BEYOND_REACH, cluster::CULPRIT, cluster::FAILOVER, cluster::REFUSED],
    sentence: |run| {
        format!(
            "send buffer. The producers' send buffer of {} B is too small for a round trip of {} \
             ms",
            run.seen.full_send_buffer_bytes.unwrap_or(0),
            number(run.seen.round_trip_ms)
        )
    },
    remedy: |run| {
        let raise =
            "raise the producers' send.buffer.bytes and the brokers' socket.receive.buffer.bytes";
        match is_one_per_thread(run) {
            true => format!("give your number of --producers, or {raise}"),
            false => raise.into(),
        }
    },
    excuse: |run| is_one_per_thread(run).then(|| ONE_PER_THREAD.into()),
    #[cfg(test)]
    example: || on_cluster(|seen| seen.full_send_buffer_bytes = Some(131_072)),
    ..CLIENT
};

pub(super) const PRODUCERS: Limit = Limit {
    name: "producers",
    place: Place::Producers,
    shown_by: FULL_WINDOWS,
    ruled_out_by: &[
        BEYOND_REACH,
        REDUCED_CLIENTS,
        SMALL_BUFFERS,
        SLOW_GENERATOR,
        drive::BYTES_FULL,
        cpus::SATURATED_CPUS,
        cpus::SPENT_QUOTA,
    ],
    sentence: |_| {
        "producers. There were too few: each was at its limit of requests in flight, while the \
         brokers responded about as fast as when idle"
            .into()
    },
    remedy: |run| {
        let Some(few) = run.seen.few_producers else { return String::new() };
        let more = format!("--producers {}", of_all_shares(run, few.enough));
        match few.linger_ms {
            _ if !few.are_the_users => format!("{more}, or your own number"),
            Some(ms) => format!("--linger {ms}ms --batch-size 512KiB, or {more}"),
            None => format!("{more}, or a larger --batch-size and --linger"),
        }
    },
    symptom: |_| {
        "too few producers: their windows were full, though the load hardly slowed the brokers"
            .into()
    },
    excuse: |run| {
        let few = run.seen.few_producers?;
        let why = if is_one_per_thread(run) {
            ONE_PER_THREAD
        } else {
            "ackmark chose too few producers for these brokers"
        };
        (!few.are_the_users).then(|| why.into())
    },
    #[cfg(test)]
    example: || on_cluster(|seen| seen.few_producers = Some(FEW_PRODUCERS)),
    ..CLIENT
};

const UPLINK: Limit = Limit {
    name: "network",
    shown_by: fact(
        "a backlog grew while the requests spent most of their time in transit to the brokers",
        |run| run.is_behind() && run.seen.outside.is_in_transit,
    ),
    ruled_out_by: &[
        BEYOND_REACH,
        LOSS,
        REDUCED_CLIENTS,
        SMALL_BUFFERS,
        FULL_WINDOWS,
        cluster::FAILOVER,
    ],
    sentence: super::replication::NETWORK.sentence,
    remedy: |_| "use a client closer to the brokers, or on a faster link".into(),
    symptom: |_| "the network between this machine and the brokers".into(),
    excuse: |_| Some("the network did not deliver the load to the brokers".into()),
    #[cfg(test)]
    example: || on_cluster(|seen| seen.outside.is_in_transit = true),
    ..CLIENT
};

pub(super) const GENERATOR: Limit = Limit {
    name: "load_generator",
    label: |_| "driver",
    shown_by: fact(
        "the load generator was saturated, or sent late although it could have had more requests \
         in flight",
        |run| {
            let has_stalled = run.seen.shares.main_cause() == Some(Cause::Driver);
            SLOW_GENERATOR.holds(run) || (has_stalled && was_free(run))
        },
    ),
    ruled_out_by: &[BEYOND_REACH, ALWAYS_LATE, LOSS, SMALL_BUFFERS, drive::BYTES_FULL],
    sentence: |_| {
        "load generator. ackmark's own producers and consumers could not keep up, so the brokers \
         may sustain more"
            .into()
    },
    remedy: |run| {
        let usage = &run.seen.usage;
        if usage.are_cpus_saturated() {
            "give the load generator more CPUs, or a machine of its own".into()
        } else if usage
            .load_generator
            .is_some_and(|fraction| fraction * usage.cpus < BUSY_GENERATOR_CPUS)
        {
            FOR_MACHINE.into()
        } else {
            format!(
                "use more {}, or {}",
                threads_flag(run),
                run.seen.system.profile().for_late_driver
            )
        }
    },
    excuse: |_| Some("the load generator itself was late".into()),
    #[cfg(test)]
    example: || behind(|seen| seen.outside.is_driver_the_limit = true),
    ..CLIENT
};

const GENERATORS_MACHINE: Limit = Limit {
    shown_by: fact("the stalls began on the load generator's own machine", |run| {
        match run.stalls() {
            None | Some(Cause::Unknown | Cause::Driver) => false,
            // With a running cluster, stalls are sampled only on the load generator's machine.
            Some(_) if !run.shows_machine() => was_free(run),
            Some(Cause::MachinePaused | Cause::Memory) => run.seen.outside.is_on_hosts,
            Some(_) => false,
        }
    }),
    sentence: |run| {
        let cause = run.stalls().unwrap_or(Cause::Unknown).label();
        format!(
            "load generator. Its own machine stalled ({cause}), so this says nothing about the \
             brokers"
        )
    },
    remedy: |_| FOR_MACHINE.into(),
    excuse: |run| {
        Some(format!("the load generator's own machine held it up ({})", run.stalls()?.label()))
    },
    recurs: Recurs::Perhaps,
    #[cfg(test)]
    example: || stalled(Cause::MachinePaused).of_cluster(),
    ..GENERATOR
};

const TOO_FAR: Limit = Limit {
    name: "distance",
    shown_by: BEYOND_REACH,
    sentence: |run| {
        let reads = if is_end_to_end(run) {
            ", and a record needs up to two to reach a consumer"
        } else {
            ""
        };
        let ms = number(run.seen.round_trip_ms);
        format!("distance. A round trip to the brokers takes {ms} ms{reads}")
    },
    remedy: |_| "use a client closer to the brokers".into(),
    recurs: Recurs::If(ALWAYS_LATE.test),
    ignores_load: |_| true,
    #[cfg(test)]
    example: || on_cluster(|seen| seen.wait = Some(Wait::Distance)),
    ..MEASURED
};

const FAR: Limit = Limit {
    grade: Grade::Inherent,
    shown_by: fact("the round trips to the cluster make up at least half of the p99", |run| {
        let trips = if is_end_to_end(run) { ROUND_TRIPS_PER_READ } else { 1.0 };
        !run.shows_machine() && !run.is_behind() && run.is_mostly(trips * run.seen.round_trip_ms)
    }),
    ignores_load: |_| false,
    #[cfg(test)]
    example: || late(|seen| seen.round_trip_ms = 25.0).of_cluster(),
    ..TOO_FAR
};

pub(super) const LINGER: Limit = Limit {
    name: "linger",
    place: Place::Producers,
    shown_by: fact("the late records spent most of their time in the producer's linger", |run| {
        !run.is_behind() && run.seen.wait == Some(Wait::Linger)
    }),
    sentence: |_| {
        "linger. Records spend most of the allowed time waiting for their batch (the producers' \
         linger.ms)"
            .into()
    },
    remedy: |_| "use a shorter linger: --linger".into(),
    ignores_load: |_| true,
    #[cfg(test)]
    example: || late(|seen| seen.wait = Some(Wait::Linger)),
    ..FAR
};

const CONSUMERS: Limit = Limit {
    name: "consumers",
    grade: Grade::Inherent,
    place: Place::Consumers,
    shown_by: fact("the consumers fell behind", |run| run.is_behind()),
    ruled_out_by: &[super::replication::UNSEEN_FOLLOWERS],
    sentence: |_| "consumers. Their fetches deliver less than the producers write".into(),
    remedy: |run| format!("use more --partitions and {}", threads_flag(run)),
    recurs: super::replication::IF_LAG_ROSE,
    #[cfg(test)]
    example: || read_slowly(|_| {}),
    ..MEASURED
};

const FETCHES: Limit = Limit {
    name: "fetches",
    shown_by: fact("records were committed in time but consumed late", |run| {
        !run.is_behind() && run.seen.read_wait() == Some(ReadWait::Fetches)
    }),
    ruled_out_by: &[FAR.shown_by],
    sentence: |_| {
        "fetches. The records were committed in time, but the consumers fetched them late".into()
    },
    remedy: |run| match run.seen.is_distant() {
        true => super::replication::FOR_DISTANCE.into(),
        false => (CONSUMERS.remedy)(run),
    },
    #[cfg(test)]
    example: || read_late(ReadWait::Fetches),
    ..CONSUMERS
};

const FOR_MACHINE: &str = "repeat from an idle machine with dedicated CPUs";
const ONE_PER_THREAD: &str =
    "--driver-threads without --producers runs one producer for each thread";

fn is_one_per_thread(run: &Shortfall<'_>) -> bool {
    run.record.need.as_ref().is_some_and(|need| need.setup.producers.is_one_per_thread)
}

/// Returns the value of `--producers` that gives `count` producers to this process, given that all
/// processes of a shared load (`--share`) divide that value.
fn of_all_shares(run: &Shortfall<'_>, count: u32) -> u32 {
    count.saturating_mul(run.record.share().map_or(1, |share| share.count)).min(PRODUCERS_MAX)
}

/// Formats the advice to use more `--driver-threads`, together with the `--producers` that this
/// needs. By itself the flag would also set the number of producers, and a thread without a
/// producer has no work.
fn threads_flag(run: &Shortfall<'_>) -> String {
    let record = run.record;
    // On ackmark's own brokers, the chosen number of producers follows the threads.
    let follows =
        |need: &Need| record.profile().has_own_brokers && need.setup.producers.count.is_none();
    let need = record.need.as_ref().filter(|need| !follows(need));
    match need.map(|need| producers::count(record, need)) {
        None => "--driver-threads".into(),
        Some(count) if count > record.plan.driver_threads.into() => {
            format!("--driver-threads with --producers {}", of_all_shares(run, count))
        }
        Some(_) => "--driver-threads with at least as many --producers".into(),
    }
}

/// Returns whether the load generator was free to send. With full in-flight windows, it is late
/// only because the brokers are.
fn was_free(run: &Shortfall<'_>) -> bool {
    run.seen.wait != Some(Wait::Window) && !run.seen.outside.had_full_windows
}

fn is_end_to_end(run: &Shortfall<'_>) -> bool {
    run.seen.lateness.as_ref().is_some_and(|lateness| lateness.is_end_to_end)
}

/// Returns the brokers' connection limit, if it forced ackmark to use fewer producers and those
/// then fell behind, or fewer consumers and those then fell behind.
fn connection_limit(run: &Shortfall<'_>) -> Option<ConnectionLimit> {
    match run.seen.outside.few_consumers {
        Some(FewConsumers::Limit(limit)) if run.is_of_reads() => Some(limit),
        _ => run.seen.outside.producers_cut_by.filter(|_| run.is_of_producers()),
    }
}

fn partitions_wanted(run: &Shortfall<'_>) -> u32 {
    match run.seen.outside.few_consumers {
        Some(FewConsumers::Partitions(count)) => count,
        _ => 0,
    }
}
