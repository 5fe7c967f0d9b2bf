//! The flags of `ackmark drive` that name an existing topic, or configure the topics that it
//! creates.

use std::collections::BTreeMap;

use clap::Args;

use crate::config::workload::Workload;
use crate::harness::deployment::kafka::FLUSH_KEY;
use crate::kafka::types::DurabilityMode::Fsync;
use crate::studies::drive::topic::{CLEANUP_KEY, MIN_ISR_KEY, Replication, TopicChoice};
use crate::studies::shared::need::Need;

/// The maximum length of a topic's name in characters, which is Kafka's limit.
const NAME_LENGTH_MAX: usize = 249;
/// The maximum length of `--topic-prefix` in characters. The limit leaves room for the part of the
/// name that the run appends.
const PREFIX_LENGTH_MAX: usize = 150;

#[derive(Debug, Args)]
pub(super) struct TopicFlags {
    /// Send the load to this existing topic, which requires only the Write, Read and Describe
    /// permissions. The topic is never created, altered or deleted, and the generated records stay
    /// in it. It must contain no records other than ackmark's, and no consumer group may read it
    #[arg(long, value_name = "NAME", value_parser = name)]
    #[arg(conflicts_with_all = ["topic_prefix", "topic_config", "keep_topics"])]
    topic: Option<String>,
    /// Write to --topic even if it has other records or consumer groups, or cannot be read. Its
    /// consumers will receive the generated records, and that cannot be undone
    #[arg(long, requires = "topic")]
    #[arg(conflicts_with_all = ["topic_prefix", "topic_config", "keep_topics"])]
    mix_records: bool,
    /// Number of replicas of each partition [default: one for each broker up to 3, or the cluster's
    /// default if that is higher]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    replication_factor: Option<u32>,
    /// The topic's min.insync.replicas [default: 2 from three replicas on, or the cluster's
    /// default if that is higher]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    min_isr: Option<u32>,
}

impl TopicFlags {
    /// Returns the topic to use: the existing one that `--topic` names, or a new one with the
    /// `--topic-config` settings in `typed`.
    pub(super) fn choice(&self, typed: &[(String, String)]) -> Result<TopicChoice, String> {
        if let Some(name) = self.topic.clone() {
            return Ok(TopicChoice::Given { name, mixes_records: self.mix_records });
        }
        let mut settings = BTreeMap::new();
        for (key, value) in typed {
            if let Some(other) =
                settings.insert(key.clone(), value.clone()).filter(|earlier| earlier != value)
            {
                return Err(format!(
                    "--topic-config {key}={value}: must have one value, and also has {other}"
                ));
            }
        }
        Ok(TopicChoice::New(settings))
    }

    /// Returns the requested replication factor and min ISR. A `min.insync.replicas` among the
    /// settings of `choice` counts as `--min-isr`, and must agree with that flag.
    pub(super) fn replication(&self, choice: &TopicChoice) -> Result<Replication, String> {
        let mut min_isr = self.min_isr;
        if let Some(value) = choice.settings().get(MIN_ISR_KEY) {
            let wrong =
                |allowed: &str| format!("--topic-config {MIN_ISR_KEY}={value}: must {allowed}");
            let count = value.parse().ok().filter(|count| (1..=64).contains(count));
            let count = count.ok_or_else(|| wrong("be 1 to 64"))?;
            if *min_isr.get_or_insert(count) != count {
                return Err(wrong("agree with --min-isr"));
            }
        }
        let replication = Replication { replication_factor: self.replication_factor, min_isr };
        replication.check()?;
        Ok(replication)
    }
}

pub(super) fn check_need(choice: &TopicChoice, need: &Need) -> Result<(), String> {
    if need.durability.iter().any(|mode| mode == Fsync.name()) {
        check_setting(choice, FLUSH_KEY, "1", "--durability fsync")?;
    }
    Ok(())
}

pub(super) fn check_workload(choice: &TopicChoice, workload: &Workload) -> Result<(), String> {
    if workload.matrix.durabilities.iter().any(|mode| mode.is_synced()) {
        check_setting(choice, FLUSH_KEY, "1", "this matrix.durability")?;
    }
    if workload.cluster.inherits_min_isr {
        return Ok(());
    }
    check_setting(
        choice,
        MIN_ISR_KEY,
        &workload.cluster.min_isr.to_string(),
        "this cluster.min_isr",
    )
}

/// Fails if `--topic-config` gives `key` a value other than `wanted`, which the flag or workload
/// key `cause` requires. The result would otherwise be labelled with a setting that was not in
/// effect.
fn check_setting(choice: &TopicChoice, key: &str, wanted: &str, cause: &str) -> Result<(), String> {
    match choice.settings().get(key) {
        Some(value) if value != wanted => {
            Err(format!("--topic-config {key}={value}: must be {wanted} with {cause}"))
        }
        _ => Ok(()),
    }
}

pub(super) fn setting(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
    match pair.filter(|(key, _)| !key.is_empty() && is_legal(key)) {
        None => Err("must be KEY=VALUE, such as retention.ms=86400000".to_owned()),
        Some((CLEANUP_KEY, policy)) if policy.contains("compact") => {
            Err("must be cleanup.policy=delete, since compaction drops records".to_owned())
        }
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
    }
}

pub(super) fn prefix(text: &str) -> Result<String, String> {
    if text.len() <= PREFIX_LENGTH_MAX && is_legal(text) {
        return Ok(text.to_owned());
    }
    Err(format!("must be at most {PREFIX_LENGTH_MAX} letters, digits, '.', '_' or '-'"))
}

fn name(text: &str) -> Result<String, String> {
    if text.len() <= NAME_LENGTH_MAX && is_legal(text) && !["", ".", ".."].contains(&text) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "must be one topic's name: 1 to {NAME_LENGTH_MAX} letters, digits, '.', '_' or '-'"
    ))
}

fn is_legal(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}
