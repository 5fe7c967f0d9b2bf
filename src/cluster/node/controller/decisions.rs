//! Log lines for the controller's decisions on brokers, leaders and recovery strategies.

use crate::kafka::protocol::controller::Controller;
use crate::kafka::protocol::metadata::topic_config::{COMPAT, UNCLEAN_RECOVERY};
use crate::kafka::protocol::metadata::{ClusterMetadata, ConfigResource, ELR_FEATURE, Record};
use crate::kafka::types::Compat;

/// The most leader changes that are logged individually for one decision. The others are only
/// counted, because a broker may lead thousands of partitions.
const LEADER_LINES_MAX: usize = 10;

/// Returns the log lines for the records of one decision. `metadata` must already include those
/// records.
pub(super) fn lines(metadata: &ClusterMetadata, records: &[Record]) -> Vec<String> {
    let (mut lines, mut leader_changes) = (Vec::new(), 0);
    for record in records {
        match record {
            Record::RegisterBroker(record) => {
                lines.push(format!(
                    "broker {} registered with epoch {}",
                    record.broker, record.epoch
                ));
            }
            Record::BrokerRegistrationChange(change) => {
                let state = match change.fenced {
                    Some(true) => "fenced",
                    Some(false) => "unfenced",
                    None if change.in_controlled_shutdown => "in controlled shutdown",
                    None => continue,
                };
                lines.push(format!("broker {} is {state}", change.broker));
            }
            Record::PartitionChange(change) => {
                let Some(leader) = change.leader else { continue };
                leader_changes += 1;
                if leader_changes <= LEADER_LINES_MAX
                    && let Some(topic) = metadata.topic(change.id.topic)
                {
                    let leader = leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
                    lines.push(format!("{}-{}: leader {leader}", topic.name, change.id.partition));
                }
            }
            _ => {}
        }
    }
    if leader_changes > LEADER_LINES_MAX {
        lines.push(format!("{} more leader changes", leader_changes - LEADER_LINES_MAX));
    }
    lines
}

/// Returns the warnings for the records of one decision: about unclean elections, and about unclean
/// recovery strategies that have no effect.
pub(super) fn warnings(controller: &Controller, records: &[Record]) -> Vec<String> {
    let metadata = controller.metadata();
    let (mut resources, mut affects_all, mut unclean) = (Vec::new(), false, Vec::new());
    for record in records {
        match record {
            Record::PartitionChange(change) if change.recovering == Some(true) => {
                unclean.push(change.id)
            }
            Record::Config { resource, name, .. } if name == UNCLEAN_RECOVERY || name == COMPAT => {
                affects_all |= *resource == ConfigResource::Cluster && name == COMPAT;
                resources.push(resource.clone());
            }
            Record::FeatureLevel { name, .. } => affects_all |= name == ELR_FEATURE,
            _ => {}
        }
    }
    if affects_all {
        let topics = metadata.topics().map(|topic| ConfigResource::Topic(topic.name.clone()));
        resources = topics.chain([ConfigResource::Cluster]).collect();
    }
    resources.dedup();
    let elections = unclean.first().and_then(|id| {
        let (topic, count) = (&metadata.topic(id.topic)?.name, unclean.len());
        let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
        Some(format!("{topic}-{}{others}: unclean election, records may be lost", id.partition))
    });
    resources
        .iter()
        .filter_map(|resource| strategy_warning(controller, resource))
        .chain(elections)
        .collect()
}

fn strategy_warning(controller: &Controller, resource: &ConfigResource) -> Option<String> {
    let metadata = controller.metadata();
    metadata.config(resource, UNCLEAN_RECOVERY)?;
    let (whose, config) = match resource {
        ConfigResource::Topic(name) => (format!("topic {name}"), metadata.topic_config(name)),
        _ => ("cluster default".to_owned(), metadata.topic_config("")),
    };
    let warning = config.unclean_recovery.warning(
        metadata.feature(ELR_FEATURE),
        config.compat.unwrap_or(Compat::Kip),
        controller.settings().unclean_recovery_manager,
    )?;
    Some(format!("{whose}: {warning}"))
}
