//! The table that says, for each factor (a setting that a workload can vary), how ackmark verifies
//! that the requested value was in effect, or why it cannot.

use super::{
    Context, HELD_BACK, Observation, RECORD_WINDOW, REUSED_BODIES, Verdict, cluster, distance, load,
};
use crate::analysis::results::schema::Factors;
use crate::config::keys;
use crate::config::setup::producers::LIBRDKAFKA_UNANSWERED_MAX;
use crate::config::units::show_duration;
use crate::config::workload::{Client, Codec, LingerScope, Load, PRESET, Preset, Workload};
use crate::kafka::types::{DurabilityMode, FetchMode, FetchPipeline, LogLayout, Replication};

#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The factor's actual value is taken from the brokers, each of which reports the value that it
    /// runs with.
    Brokers,
    /// The cluster reports this setting of the cell's topic.
    Topic(&'static str),
    /// This function derives the observation from the repeat's measurements.
    Measured(fn(&Context<'_>) -> Observation),
    /// The factor is not observed, for this reason.
    Reason(&'static str),
    /// The factor is a preset, whose observation lists the settings that it stands for.
    Preset,
}

/// What must happen during a measurement for a factor (a setting that a workload can vary) to have
/// any effect.
#[derive(Clone, Copy)]
pub(super) enum Needs {
    Nothing,
    Followers,
    Store,
    IsrChange,
    /// The factor needs a fault or an ISR change, which the controller has to commit.
    Disturbance,
}

#[derive(Clone, Copy)]
pub(super) struct Rule(pub(super) &'static str, pub(super) Source, Needs);

const MEMBERS: Source = Source::Reason(
    "a setting of the run's own group members; the cell's `group` records what they did",
);

pub(super) const RULES: &[Rule] = &[
    Rule("acks", Source::Measured(load::acks), Needs::Nothing),
    Rule("durability", Source::Measured(cluster::durability), Needs::Nothing),
    Rule("system", Source::Measured(cluster::system), Needs::Nothing),
    Rule("engine", Source::Brokers, Needs::Nothing),
    Rule(PRESET, Source::Preset, Needs::Nothing),
    Rule("log_layout", Source::Measured(cluster::log_layout), Needs::Nothing),
    Rule("zone_rtt", Source::Measured(distance::round_trip), Needs::Nothing),
    Rule("controller_rtt", Source::Measured(distance::round_trip), Needs::Nothing),
    Rule("fetch_pipeline", Source::Brokers, Needs::Followers),
    Rule("fetch_depth", Source::Brokers, Needs::Followers),
    Rule("serve_followers", Source::Brokers, Needs::Followers),
    Rule("commit_pipeline_depth", Source::Brokers, Needs::Nothing),
    Rule("commit_route", Source::Brokers, Needs::Nothing),
    Rule(
        "commit_delay",
        Source::Reason("controllers do not report it; it is part of `alter_commit` in `isr`"),
        Needs::Disturbance,
    ),
    Rule("replication", Source::Measured(cluster::replication), Needs::Followers),
    Rule("upload_interval", Source::Brokers, Needs::Store),
    Rule("store_profile", Source::Brokers, Needs::Store),
    Rule("shards", Source::Brokers, Needs::Nothing),
    Rule("idle", Source::Brokers, Needs::Nothing),
    Rule(
        "idle_partitions",
        Source::Reason("checked before the load, which starts only once they were all created"),
        Needs::Nothing,
    ),
    // `hwm_gate` counts as exercised even without an ISR change, because varying it with a full ISR
    // tests that the min-ISR gate costs nothing.
    Rule("hwm_gate", Source::Topic("ackmark.hwm.gate"), Needs::Nothing),
    Rule("isr_wait", Source::Topic("ackmark.isr.wait"), Needs::IsrChange),
    Rule("isr_expand", Source::Topic("ackmark.isr.expand"), Needs::IsrChange),
    Rule("republish", Source::Topic("ackmark.remote.wal.republish"), Needs::Store),
    Rule("partitions", Source::Measured(cluster::partitions), Needs::Nothing),
    Rule("connections", Source::Measured(load::connections), Needs::Nothing),
    Rule("idempotent", Source::Measured(load::idempotent), Needs::Nothing),
    Rule("record_bytes", Source::Measured(load::record_bytes), Needs::Nothing),
    Rule("mode", Source::Measured(load::mode), Needs::Nothing),
    Rule("rate", Source::Measured(load::rate), Needs::Nothing),
    Rule("session_timeout", MEMBERS, Needs::Nothing),
    Rule("heartbeat_interval", MEMBERS, Needs::Nothing),
    Rule("followup_poll", MEMBERS, Needs::Nothing),
    Rule("max_delay", MEMBERS, Needs::Nothing),
    Rule("drain", MEMBERS, Needs::Nothing),
    Rule("fencing", MEMBERS, Needs::Nothing),
    Rule("policy", MEMBERS, Needs::Nothing),
    Rule("replication_factor", Source::Measured(cluster::replicas), Needs::Nothing),
    Rule("min_isr", Source::Topic("min.insync.replicas"), Needs::Nothing),
    Rule("pin", Source::Measured(cluster::pin), Needs::Nothing),
    Rule("threads", Source::Measured(load::threads), Needs::Nothing),
    Rule("producers", Source::Reason("`connections` counts their sockets"), Needs::Nothing),
    Rule(
        "client",
        Source::Reason("the load generator follows that client's rules"),
        Needs::Nothing,
    ),
    Rule(
        RECORD_WINDOW,
        Source::Reason(
            "it names a rule that the load generator follows for idempotent librdkafka producers",
        ),
        Needs::Nothing,
    ),
    Rule("compression", Source::Reason("`sent_batch_bytes` shows its effect"), Needs::Nothing),
    Rule(REUSED_BODIES, Source::Measured(load::reused_bodies), Needs::Nothing),
    Rule(
        HELD_BACK,
        Source::Reason("they waited for a consumer that was about to fall behind the retention"),
        Needs::Nothing,
    ),
    Rule("linger", Source::Measured(load::linger), Needs::Nothing),
    Rule("linger_scope", Source::Reason("a rule of the run's own producer"), Needs::Nothing),
    Rule("consumer", Source::Measured(load::consumer), Needs::Nothing),
    Rule("followers", Source::Measured(load::followers), Needs::Nothing),
    Rule("quota", Source::Measured(load::quota), Needs::Nothing),
    Rule("driver", Source::Measured(load::driver), Needs::Nothing),
];

pub(super) fn rule(key: &str) -> Option<Rule> {
    RULES.iter().copied().find(|rule| rule.0 == key)
}

/// Returns whether `key` is decided by the cluster's configuration, rather than by how the run
/// went.
pub(super) fn is_setting(key: &str) -> bool {
    ["durability", "log_layout"].contains(&key)
        || rule(key).is_some_and(|rule| matches!(rule.1, Source::Brokers | Source::Topic(_)))
}

/// Returns the key and the requested value of everything that is observed for a cell: its factors,
/// and then the settings and conditions on which its measurements depend.
pub(super) fn asked(workload: &Workload, factors: &Factors) -> Vec<(&'static str, String)> {
    let rate = factors.rate_per_s.map_or("unpaced".to_owned(), |rate| format!("{rate}/s"));
    let of_factors = keys::factors().map(|factor| match factor.key {
        "rate" => (factor.key, rate.clone()),
        PRESET => (PRESET, factors.preset.clone().unwrap_or_default()),
        key => (key, (factor.value)(factors)),
    });
    let cluster = &workload.cluster;
    let others = [
        ("commit_route", factors.commit_route.clone()),
        ("replication_factor", cluster.replication_factor.to_string()),
        ("min_isr", cluster.min_isr.to_string()),
        ("pin", cluster.pin.to_string()),
        ("threads", workload.load.threads.to_string()),
        ("linger", show_duration(workload.load.linger)),
        ("consumer", "every record".to_owned()),
        ("followers", "the leader's rate".to_owned()),
        ("quota", "no throttling".to_owned()),
        ("driver", "load on schedule".to_owned()),
    ];
    let scope = linger_scope(workload, factors).map(|name| ("linger_scope", name.to_owned()));
    let Load { producers, client, compression, .. } = workload.load;
    let counts_records = client == Client::Librdkafka && factors.idempotent;
    let controller_rtt = cluster.controller_rtt;
    let distant =
        (!controller_rtt.is_zero()).then(|| ("controller_rtt", show_duration(controller_rtt)));
    of_factors
        .filter(|(_, value)| !value.is_empty())
        .chain(others)
        .filter(|(key, _)| *key != "min_isr" || !cluster.inherits_min_isr)
        .chain(scope)
        .chain((producers > 0).then(|| ("producers", producers.to_string())))
        .chain((compression != Codec::None).then(|| ("compression", compression.name().to_owned())))
        .chain((producers > 0).then(|| ("client", client.name().to_owned())))
        .chain(counts_records.then(|| (RECORD_WINDOW, LIBRDKAFKA_UNANSWERED_MAX.to_string())))
        .chain(distant)
        .chain(fetch_depth(workload, factors).map(|depth| ("fetch_depth", depth.to_string())))
        .collect()
}

/// Returns the preset and the durability mode that `factors` name.
fn preset_and_mode(workload: &Workload, factors: &Factors) -> Option<(Preset, DurabilityMode)> {
    let preset = Preset::ALL.into_iter().find(|(name, _)| Some(*name) == factors.preset.as_deref());
    let mode =
        workload.matrix.durabilities.iter().find(|mode| mode.name() == factors.durability)?;
    Some((preset.map_or(Preset::Default, |named| named.1), *mode))
}

/// Returns the cell's `fetch_depth`, if its leaders are configured to stream to their followers.
fn fetch_depth(workload: &Workload, factors: &Factors) -> Option<usize> {
    let (preset, mode) = preset_and_mode(workload, factors)?;
    let cluster = workload.cluster.with_preset(preset, mode);
    let (_, pipeline) =
        FetchPipeline::ALL.into_iter().find(|(name, _)| *name == factors.fetch_pipeline)?;
    let (_, replication) =
        Replication::ALL.into_iter().find(|(name, _)| *name == factors.replication)?;
    match FetchMode::of(pipeline, replication, cluster.fetch_depth) {
        FetchMode::Polled => None,
        FetchMode::Streamed { depth } => Some(depth),
    }
}

/// Returns the workload's `linger_scope` (whether batches linger per broker or per partition) if it
/// affects the requests that are sent with `factors`. It does if batches linger, or if a request
/// can reach 32 batches or 1 MiB, the limits of the two scopes.
fn linger_scope(workload: &Workload, factors: &Factors) -> Option<&'static str> {
    let (load, partitions) = (&workload.load, factors.partitions as usize);
    let lingers = factors.load_mode == "open" && !load.linger.is_zero();
    let bytes = partitions * load.batch_bytes.max(factors.record_bytes);
    let is_large = partitions > 32 || (partitions > 1 && bytes > 1 << 20);
    let matters = lingers || (is_large && factors.load_mode != "closed");
    let name = LingerScope::ALL.iter().find(|(_, scope)| *scope == load.linger_scope);
    name.filter(|_| matters).map(|(name, _)| *name)
}

/// Lists the settings that the cell's preset changed, as `key=value`.
fn preset_settings(context: &Context<'_>) -> Option<String> {
    let Context { workload, cell, .. } = *context;
    let (preset, mode) = preset_and_mode(workload, &cell.factors)?;
    let mut changed = workload.cluster.clone().apply_preset(preset, mode);
    if cell.factors.preset_chose_layout {
        changed.retain(|(key, _)| *key != "segment_preparation");
        changed.push(("log_layout", LogLayout::Journal.name()));
    }
    Some(changed.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", "))
}

impl Rule {
    pub(super) fn apply(self, context: &Context<'_>) -> Observation {
        let Rule(key, source, needs) = self;
        let found = match source {
            _ if matches!(needs, Needs::Store) && !cluster::uses_store(context) => {
                context.unobserved("does not apply to direct replication")
            }
            Source::Brokers => cluster::broker_setting(context),
            Source::Topic(setting) => cluster::topic_setting(context, setting),
            Source::Measured(observe) => observe(context),
            Source::Reason(reason) => context.unobserved(reason),
            Source::Preset => context.unobserved(preset_settings(context).unwrap_or_default()),
        };
        match needs.missing(context) {
            Some(missing) if context.workload.varies(key) && !found.is_marked() => Observation {
                verdict: Verdict::NotExercised,
                detail: format!("varied, but {missing}: rows that differ only in it compare noise"),
                ..found
            },
            _ => found,
        }
    }
}

impl Needs {
    fn missing(self, context: &Context<'_>) -> Option<&'static str> {
        let Context { workload, cell, .. } = context;
        let isr_changed = cell.isr.as_ref().is_some_and(|isr| !isr.partitions.is_empty());
        let has_store =
            workload.matrix.replications.iter().any(|replication| replication.has_store());
        match self {
            Needs::Followers if workload.cluster.replication_factor == 1 => {
                Some("there are no followers")
            }
            Needs::Store if !has_store => Some("no cell uses an object store"),
            Needs::IsrChange if !isr_changed => Some("no leader was seen to change an ISR"),
            Needs::Disturbance if !isr_changed && cell.is_steady() => {
                Some("there was no fault and no ISR change")
            }
            _ => None,
        }
    }
}
