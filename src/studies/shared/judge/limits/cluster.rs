//! The limits that brokers report, or that a client sees in a running cluster.

#[cfg(test)]
use super::tests::{behind, event, lost, on_cluster, read_slowly, refusals};
use super::{Fact, Grade, Limit, MEASURED, Recurs, cpus, drive, fact, replication};
use crate::analysis::results::culprit::culprit;
use crate::load::client::errors::advice_by_name;
use crate::load::client::quotas::{FETCH_BYTES, PRODUCE_BYTES, REQUEST_TIME};
use crate::studies::shared::judge::evidence::QuotaKind;
use crate::studies::shared::judge::queues::Remainder;
use crate::studies::shared::judge::shortfall::{Place, Shortfall};

pub(super) const ROWS: &[Limit] =
    &[PRODUCE_QUOTA, FETCH_QUOTA, BROKER, ELECTIONS, REFUSAL, RETRIES, LOST_RECORDS];

pub(super) const CULPRIT: Fact = fact(
    "one broker of a running cluster was down, paused or clearly slower than the others",
    |run| !run.shows_machine() && culprit(&run.seen.view).is_some(),
);
pub(super) const FAILOVER: Fact = fact("partitions lost their leader", |run| {
    run.has_failed_over() || run.loss() == Some(Remainder::Unsent)
});
pub(super) const REFUSED: Fact = fact("brokers refused batches", |run| {
    let has_retried = !run.shows_machine() && !run.seen.view.refusals.is_empty();
    run.loss() == Some(Remainder::Refused) || has_retried
});
const LATE_READS: Fact = fact("records were acknowledged in time and only consumed late", |run| {
    run.is_of_reads() && !run.is_behind()
});

pub(crate) const FETCH_QUOTA: Limit = Limit {
    name: "quota",
    grade: Grade::Reported,
    place: Place::Consumers,
    shown_by: fact("the brokers throttled the consumers", |run| {
        run.is_of_reads() && run.seen.view.throttled_fetches > 0
    }),
    sentence: |run| {
        format!(
            "quota. The brokers throttled the consumers under a fetch quota{}",
            quota(run, FETCH_BYTES)
        )
    },
    remedy: |_| format!("{FOR_QUOTA}: {FETCH_BYTES}"),
    symptom: |_| "a fetch quota".into(),
    recurs: Recurs::Always,
    #[cfg(test)]
    example: || read_slowly(|seen| seen.view.throttled_fetches = 1),
    ..MEASURED
};

const PRODUCE_QUOTA: Limit = Limit {
    place: Place::Anywhere,
    shown_by: fact("the brokers throttled the producers", |run| {
        run.seen.view.throttled_responses > 0
    }),
    ruled_out_by: &[LATE_READS, FETCH_QUOTA.shown_by],
    sentence: |run| {
        let (kind, key) = produce_quota(run);
        format!(
            "quota. After a first burst, {kind}{} throttled the producers by up to {} ms",
            key.map(|key| quota(run, key)).unwrap_or_default(),
            run.seen.view.longest_throttle_ms
        )
    },
    remedy: |run| {
        produce_quota(run).1.map_or(FOR_QUOTA.into(), |key| format!("{FOR_QUOTA}: {key}"))
    },
    symptom: |run| produce_quota(run).0.into(),
    #[cfg(test)]
    example: || behind(|seen| seen.view.throttled_responses = 1),
    ..FETCH_QUOTA
};

pub(crate) const BROKER: Limit = Limit {
    name: "broker",
    shown_by: CULPRIT,
    ruled_out_by: &[LATE_READS],
    sentence: |run| {
        culprit(&run.seen.view).map_or_else(String::new, |broker| match broker.words() {
            seen if seen.starts_with(&broker.names()) => seen,
            seen => format!("{} is slow. In {seen}", broker.names()),
        })
    },
    remedy: |run| culprit(&run.seen.view).map(|broker| broker.advice()).unwrap_or_default(),
    recurs: Recurs::Perhaps,
    ignores_load: |run| {
        (MEASURED.ignores_load)(run)
            || culprit(&run.seen.view).is_some_and(|broker| broker.was_absent())
    },
    #[cfg(test)]
    example: || on_cluster(|seen| seen.view.isr_shrinks = event()),
    ..MEASURED
};

const ELECTIONS: Limit = Limit {
    name: "elections",
    shown_by: FAILOVER,
    ruled_out_by: &[CULPRIT],
    sentence: |_| "elections. Partitions changed their leader during the run".into(),
    remedy: |_| "read the former leader's log, and repeat once the cluster is stable".into(),
    recurs: Recurs::Perhaps,
    #[cfg(test)]
    example: || on_cluster(|seen| seen.view.leader_changes = event()),
    ..MEASURED
};

const REFUSAL: Limit = Limit {
    name: "refusal",
    shown_by: REFUSED,
    ruled_out_by: &[CULPRIT, FAILOVER, LATE_READS],
    sentence: |run| match run.seen.view.main_refusal() {
        Some(_) => "refusal. The brokers refused batches with the error below".into(),
        None => "refusal. Requests failed and were not retried".into(),
    },
    remedy: |run| {
        let known = run.seen.view.main_refusal().and_then(|refusal| advice_by_name(&refusal.error));
        known
            .unwrap_or("look the errors up in `ackmark report --details` and the brokers' logs")
            .into()
    },
    #[cfg(test)]
    example: || lost(Remainder::Refused),
    ..MEASURED
};

const RETRIES: Limit = Limit {
    grade: Grade::Likely,
    shown_by: fact("a backlog grew while batches were refused and retried", |run| {
        run.is_behind() && !run.seen.view.refusals.is_empty()
    }),
    ruled_out_by: &[cpus::CROWDED_CPUS, drive::CONGESTED, replication::SLOW_FETCHES],
    #[cfg(test)]
    example: || behind(|seen| seen.view.refusals = refusals()),
    ..REFUSAL
};

const LOST_RECORDS: Limit = Limit {
    name: "lost_records",
    shown_by: fact("acknowledged records never reached the consumers", |run| {
        run.loss() == Some(Remainder::Unread)
    }),
    ruled_out_by: &[CULPRIT, FAILOVER],
    sentence: |_| {
        "lost records. The consumers kept up, but the brokers never delivered these records".into()
    },
    remedy: |_| "look in the brokers' logs for truncations and stuck followers".into(),
    #[cfg(test)]
    example: || lost(Remainder::Unread),
    ..MEASURED
};

const FOR_QUOTA: &str = "set a higher quota for this client";

/// Returns the kind of quota that throttled the producers, and Kafka's name for it if that is
/// known.
fn produce_quota(run: &Shortfall<'_>) -> (&'static str, Option<&'static str>) {
    match run.seen.quota {
        QuotaKind::Bytes => ("a produce quota", Some(PRODUCE_BYTES)),
        QuotaKind::RequestTime => ("a request-time quota", Some(REQUEST_TIME)),
        QuotaKind::Either => ("a produce quota or a request-time quota", None),
    }
}

fn quota(run: &Shortfall<'_>, key: &str) -> String {
    let value = run.record.cluster.as_ref().and_then(|cluster| cluster.quotas.as_ref()?.get(key));
    value.map(|value| format!(" ({key}={value} on each broker)")).unwrap_or_default()
}
