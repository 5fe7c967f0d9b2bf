//! The limits in the replication from leaders to followers.

#[cfg(test)]
use super::tests::{behind, late, read_late, unseen_followers};
use super::{Fact, Grade, Limit, MEASURED, Recurs, UNKNOWN, clients, cpus, fact};
use crate::studies::shared::judge::lateness::ReadWait;
use crate::studies::shared::judge::outcome::Reason;
use crate::studies::shared::judge::queues::Lag;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};
use crate::studies::shared::judge::wait::Wait;
use crate::studies::shared::summary::number;

pub(super) const ROWS: &[Limit] =
    &[DISTANCE, DISTANCE_UNDER_LOAD, NETWORK, FETCHERS, HIGH_WATERMARK, FOLLOWERS_OR_CONSUMERS];

pub(super) const FOR_DISTANCE: &str = "put less distance between the nodes";
/// A wait that takes at least this fraction of a follower's fetch cycle is named as that cycle's
/// only bottleneck. Fitted on throttled disks and links.
const DOMINANT_FRACTION: f64 = 0.6;
/// The sync and the round trip are each named as a limit if they make up at least this fraction of
/// their sum.
const NAMED_FRACTION: f64 = 1.0 - DOMINANT_FRACTION;
/// The rule that a failure would recur if the consumers' lag grew in a run that went as requested.
/// Lag normally counts as growing only after it rose over several periods of ten seconds, so a
/// single stall is an unlikely cause.
pub(super) const IF_LAG_ROSE: Recurs =
    Recurs::If(|run| run.seen.consumers.has_grown() && run.seen.flaw.is_none());

pub(super) const UNSEEN_FOLLOWERS: Fact =
    fact("Kafka's followers may have lagged under acks=1", |run| {
        run.is_behind() && run.shows_machine() && run.seen.may_followers_lag()
    });
pub(super) const SLOW_FETCHES: Fact =
    fact("the followers fell behind, and not because of their syncs", |run| {
        let has_lagged = matches!(run.reason, Reason::Lag(Lag::Followers | Lag::LeftIsr));
        (has_lagged || (run.is_behind() && run.seen.waits_for_fetches)) && !waits_for_syncs(run)
    });
const IN_TRANSIT: Fact = fact("transfers between hosts took most of the time", |run| {
    run.seen.wait == Some(Wait::Transfer)
        || (run.is_behind() && run.seen.cycle.in_transit >= Some(DOMINANT_FRACTION))
});
const LONG_CYCLE: Fact =
    fact("round trips and syncs under load keep the followers from fetching fast enough", |run| {
        fills_loaded_cycle(run, run.seen.round_trip_ms)
    });

const DISTANCE: Limit = Limit {
    name: "distance",
    label: |_| "network",
    grade: Grade::Inherent,
    place: Place::Replication,
    shown_by: fact(
        "round trips between the nodes exceed the latency limit, or keep the followers from \
         fetching fast enough",
        |run| {
            let has_waited = !run.is_behind() && run.seen.wait == Some(Wait::Distance);
            has_waited || is_idle_wait_too_long(run, run.seen.round_trip_ms)
        },
    ),
    ruled_out_by: &[clients::LINGER.shown_by],
    sentence: |run| {
        let effect = if run.is_behind() {
            "a follower needs one for each fetch"
        } else {
            "a write needs up to three"
        };
        let ms = number(run.seen.round_trip_ms);
        format!("distance. A round trip between the nodes takes {ms} ms, and {effect}")
    },
    remedy: |run| match run.is_behind() {
        true => format!("use more --partitions, or {FOR_DISTANCE}"),
        false => FOR_DISTANCE.into(),
    },
    recurs: Recurs::If(|run| run.seen.outside.is_always_late),
    is_eased_by_fast: true,
    ignores_load: |run| !run.is_behind() && run.waited_by_design(),
    #[cfg(test)]
    example: || late(|seen| seen.round_trip_ms = 20.0),
    ..MEASURED
};

const DISTANCE_UNDER_LOAD: Limit = Limit {
    grade: Grade::Likely,
    shown_by: LONG_CYCLE,
    ruled_out_by: &[],
    #[cfg(test)]
    example: || {
        behind(|seen| {
            seen.round_trip_ms = 60.0;
            seen.cycle.sync_ms = Some(30.0);
            seen.cycle.fill_ms = Some(100.0);
        })
    },
    ..DISTANCE
};

pub(super) const NETWORK: Limit = Limit {
    name: "network",
    shown_by: IN_TRANSIT,
    ruled_out_by: &[cpus::CROWDED_CPUS, LONG_CYCLE],
    sentence: |_| "network. Requests spent most of their time in transit".into(),
    remedy: |_| "use a faster network".into(),
    #[cfg(test)]
    example: || behind(|seen| seen.cycle.in_transit = Some(0.9)),
    ..DISTANCE_UNDER_LOAD
};

const FETCHERS: Limit = Limit {
    name: "replication",
    shown_by: SLOW_FETCHES,
    ruled_out_by: &[cpus::CROWDED_CPUS, LONG_CYCLE, IN_TRANSIT],
    sentence: |_| "replication. The followers fetch too slowly".into(),
    remedy: |_| FOR_FETCHERS.into(),
    recurs: IF_LAG_ROSE,
    #[cfg(test)]
    example: || behind(|seen| seen.waits_for_fetches = true),
    ..NETWORK
};

const HIGH_WATERMARK: Limit = Limit {
    name: "high_watermark",
    grade: Grade::Inherent,
    place: Place::Consumers,
    shown_by: fact(
        "records were acknowledged in time, but the high watermark passed them late",
        |run| !run.is_behind() && run.seen.read_wait() != Some(ReadWait::Fetches),
    ),
    sentence: |run| {
        let doubt = if run.seen.read_wait() == Some(ReadWait::Either) { ", probably" } else { "" };
        format!(
            "high watermark{doubt}. Even under acks=1, consumers get a record only once the \
             followers have it, and {}",
            late_commits(run).0
        )
    },
    remedy: |run| late_commits(run).1.into(),
    #[cfg(test)]
    example: || read_late(ReadWait::HighWatermark),
    ..MEASURED
};

const FOLLOWERS_OR_CONSUMERS: Limit = Limit {
    grade: Grade::Inherent,
    place: Place::Consumers,
    shown_by: UNSEEN_FOLLOWERS,
    ruled_out_by: &[fact(
        "syncs and round trips keep the followers from fetching fast enough",
        |run| is_idle_wait_too_long(run, idle_sync_ms(run) + run.seen.round_trip_ms),
    )],
    sentence: |_| {
        "unclear. The followers or the consumers were slow; under acks=1, a client cannot tell \
         which"
            .into()
    },
    remedy: |_| "repeat with --acks all, which tells slow followers from slow consumers".into(),
    #[cfg(test)]
    example: unseen_followers,
    ..UNKNOWN
};

const FOR_FETCHERS: &str =
    "check the network between the brokers, or use more --partitions and replica fetchers";

/// Returns the milliseconds of one sync on the idle disk, as far as they can explain the failure.
/// Every sync adds to the latency, but only one that delays a fetch can cause a backlog.
pub(super) fn idle_sync_ms(run: &Shortfall<'_>) -> f64 {
    if run.is_behind() { run.seen.cycle.delay_ms(run.seen.sync_ms) } else { run.seen.sync_ms }
}

/// Returns whether one sync on the idle disk plus one round trip take long enough to explain the
/// failure, and `part_ms` (one of those two times) is a large part of their sum.
pub(super) fn is_idle_wait_too_long(run: &Shortfall<'_>, part_ms: f64) -> bool {
    let seen = run.seen;
    let sum_ms = idle_sync_ms(run) + seen.round_trip_ms;
    let is_too_long =
        if run.is_behind() { seen.cycle.is_filled_by(sum_ms) } else { seen.is_slow_when_idle() };
    run.shows_machine() && is_too_long && part_ms >= NAMED_FRACTION * sum_ms
}

/// Returns whether one round trip plus a follower's sync under load take long enough to explain a
/// backlog, and `part_ms` (one of those two times) is a large part of their sum.
fn fills_loaded_cycle(run: &Shortfall<'_>, part_ms: f64) -> bool {
    let Some(sync_ms) = run.seen.cycle.sync_ms else { return false };
    let sum_ms = run.seen.cycle.delay_ms(sync_ms) + run.seen.round_trip_ms;
    run.is_behind() && run.seen.cycle.is_filled_by(sum_ms) && part_ms >= NAMED_FRACTION * sum_ms
}

pub(super) fn waits_for_syncs(run: &Shortfall<'_>) -> bool {
    let cycle = &run.seen.cycle;
    let is_part = cycle.sync_ms.is_some_and(|ms| fills_loaded_cycle(run, cycle.delay_ms(ms)));
    !run.seen.waits_for_fetches
        && run.seen.sync_ms > 0.0
        && (cycle.syncing >= Some(DOMINANT_FRACTION) || is_part)
}

/// Returns why the high watermark was late, and the advice for that.
fn late_commits(run: &Shortfall<'_>) -> (String, &'static str) {
    match &run.seen.lateness {
        _ if run.seen.is_distant() => {
            (format!("a round trip takes {} ms", number(run.seen.round_trip_ms)), FOR_DISTANCE)
        }
        Some(lateness) if lateness.p50_ms < Some(lateness.limit_ms) => (
            format!("at times that took up to {} ms", number(lateness.worst_ms)),
            "look for pauses of the followers, and check the network between the brokers",
        ),
        _ => ("that was slow all along".into(), FOR_FETCHERS),
    }
}
