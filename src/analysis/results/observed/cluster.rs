//! Checks that the cluster ran as requested: which system it is, how it is configured, and how
//! records were replicated.

use std::collections::BTreeSet;

use super::{Context, Observation, Verdict};
use crate::analysis::results::measured::is_synced;
use crate::analysis::results::storage::Counter;
use crate::kafka::types::cpu_list;
use crate::kafka::types::{Purpose, Replication, SystemKind};

/// The fraction of the replicated bytes that may bypass the object store before reports mark the
/// cell as not run as labelled. From 1 %, the bypassing bytes can move a p99.
const FALLBACK_MARKED: f64 = 0.01;
/// The fraction of the replicated bytes that bypass a failing object store from which the cell is
/// invalid. From one half, the median is that of direct replication.
const FALLBACK_INVALID: f64 = 0.5;

const NOT_OURS: &str = "does not apply: the brokers are not ackmark's";

pub(super) fn system(context: &Context<'_>) -> Observation {
    let system = context.evidence.system;
    // A workload that names no system defaults to ackmark, even when it is sent to an external
    // cluster. Finding Kafka therefore never counts as a deviation from the workload.
    let holds = system == SystemKind::Kafka || context.workload.matrix.systems.contains(&system);
    let asked = if holds { system } else { SystemKind::Kafka }.name();
    let detail = match system {
        SystemKind::Ackmark => "the cluster has ackmark's extensions",
        SystemKind::Kafka => "the cluster speaks Kafka's protocol without ackmark's extensions",
    };
    Context { asked, ..*context }.compared(system.name(), detail)
}

pub(super) fn broker_setting(context: &Context<'_>) -> Observation {
    if context.evidence.system != SystemKind::Ackmark {
        return context.unobserved(NOT_OURS);
    }
    let brokers = &context.evidence.brokers;
    let values: Option<BTreeSet<&str>> =
        brokers.iter().map(|status| status.get(context.key).map(String::as_str)).collect();
    match values.filter(|values| !values.is_empty()) {
        Some(values) => context.compared(
            values.into_iter().collect::<Vec<_>>().join(" and "),
            "reported by the brokers",
        ),
        None => context.unobserved("a broker did not respond, or is too old to report it"),
    }
}

pub(super) fn topic_setting(context: &Context<'_>, setting: &str) -> Observation {
    match context.evidence.topic_configs.as_ref().map(|configs| configs.get(setting)) {
        Ok(Some(value)) => context.compared(value, format!("the topic's {setting}")),
        Ok(None) => context.unobserved(format!("the cluster has no topic setting {setting}")),
        Err(reason) => context.unobserved(reason),
    }
}

pub(super) fn durability(context: &Context<'_>) -> Observation {
    if context.evidence.system == SystemKind::Ackmark {
        let configured = broker_setting(context);
        let syncs =
            count(context, Counter::Syncs).filter(|_| configured.verdict == Verdict::Confirmed);
        let needs_syncs = is_synced(context.asked) && count(context, Counter::Records) > Some(0);
        return match syncs {
            Some(0) if needs_syncs => {
                context.found(Verdict::Invalid, "no sync", "counted by the brokers")
            }
            Some(syncs) => context
                .compared(context.asked, format!("reported by the brokers, with {syncs} syncs")),
            None => configured,
        };
    }
    let messages = topic_setting(context, "flush.messages");
    let Some(count) = &messages.observed else { return messages };
    let interval = topic_setting(context, "flush.ms").observed;
    let never = i64::MAX.to_string();
    let mode = match count.as_str() {
        "1" => "fsync",
        _ if *count == never && interval.is_none_or(|ms| ms == never) => "page-cache",
        _ => "page-cache-flush",
    };
    context.compared(mode, "by the topic's flush.messages and flush.ms")
}

/// Returns the sum of `counter` over all brokers and repeats.
fn count(context: &Context<'_>, counter: Counter) -> Option<u64> {
    context.cell.storage.as_ref()?.count(counter)
}

pub(super) fn log_layout(context: &Context<'_>) -> Observation {
    let Some(storage) = &context.cell.storage else {
        return context.unobserved("the brokers do not report their storage");
    };
    let bytes =
        count(context, Counter::JournalBytes).map(|bytes| format!(", with {bytes} journal bytes"));
    context.compared(
        &storage.log_layout,
        format!("reported by the brokers{}", bytes.unwrap_or_default()),
    )
}

pub(super) fn partitions(context: &Context<'_>) -> Observation {
    match &context.evidence.topic {
        Ok(topic) => context.compared(topic.partitions, "the topic's metadata"),
        Err(reason) => context.unobserved(reason),
    }
}

pub(super) fn replicas(context: &Context<'_>) -> Observation {
    match &context.evidence.topic {
        Ok(topic) if context.has_faults() => {
            context.compared(topic.replicas, "the topic's metadata")
        }
        Ok(topic) => context.compared(topic.in_sync, "the smallest ISR after the load"),
        Err(reason) => context.unobserved(reason),
    }
}

pub(super) fn uses_store(context: &Context<'_>) -> bool {
    context.cell.factors.replication != Replication::Direct.name()
}

pub(super) fn replication(context: &Context<'_>) -> Observation {
    let direct = Replication::Direct.name();
    if context.evidence.system != SystemKind::Ackmark && uses_store(context) {
        return context.found(Verdict::Invalid, direct, "the brokers are not ackmark's");
    }
    let configured = broker_setting(context);
    let is_configured = uses_store(context) && configured.verdict == Verdict::Confirmed;
    let Some(store) = context.evidence.store.as_ref().filter(|_| is_configured) else {
        return configured;
    };
    let traffic = &context.measured.traffic;
    if traffic.is_empty() {
        return context.unobserved("a broker restarted, so its use of the store was not counted");
    }
    let flows =
        |purpose: Purpose| traffic.iter().filter(move |flow| flow.purpose == purpose.name());
    let puts: u64 = flows(Purpose::Put).map(|flow| flow.messages).sum();
    let read_bytes: u64 = flows(Purpose::Get).map(|flow| flow.bytes).sum();
    let error = store.last_error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
    let detail = format!("{puts} PUTs succeeded and {} requests failed{error}", store.failures);
    if read_bytes == 0 && store.fallback_bytes == 0 {
        return context.found(Verdict::Differs, "no replication", detail);
    }
    let share = store.fallback_bytes as f64 / (store.fallback_bytes as f64 + read_bytes as f64);
    let detail = format!(
        "{:.1} % of replicated bytes fell back to fetching from the leader; {detail}",
        100.0 * share
    );
    // Falling back to fetching from the leader is the expected response to an injected fault and to
    // overload.
    let is_broken = (store.failures > 0 || puts == 0) && !context.has_faults();
    match share {
        FALLBACK_INVALID.. if is_broken => context.found(Verdict::Invalid, direct, detail),
        FALLBACK_MARKED.. => context.found(Verdict::Differs, "partly direct", detail),
        _ => context.compared(context.asked, detail),
    }
}

pub(super) fn pin(context: &Context<'_>) -> Observation {
    let Some(placement) = &context.evidence.placement else {
        return context.unobserved("the nodes' processes could not be inspected");
    };
    if !context.workload.cluster.pin || !placement.shares_cores {
        let of_process =
            |(name, cpus): (&String, &Vec<usize>)| format!("{name} {}", cpu_list::show(cpus));
        let cpus = placement.cpus.iter().map(of_process).collect::<Vec<_>>().join("; ");
        return context.compared(!placement.shares_cores, format!("CPUs: {cpus}"));
    }
    let (cores, needed) = (placement.cores, placement.cores_needed);
    let cause = match cores < needed {
        true => format!("too few cores, {needed} needed and {cores} available"),
        false => "an affinity was changed from outside".to_owned(),
    };
    let placed = placement.cpus.iter().map(|(name, cpus)| {
        let name = if name == "driver" { "load generator" } else { name };
        format!("{name} on CPU {}", cpu_list::show(cpus))
    });
    let detail = format!("{cause} ({})", placed.collect::<Vec<_>>().join("; "));
    context.found(Verdict::Differs, "shared cores", detail)
}
