//! Log lines for the controller's decisions on brokers and leaders.

use crate::protocol::metadata::{ClusterMetadata, Record};

/// Leader changes that one decision logs singly: a broker may lead thousands of partitions.
const LEADER_LINES_MAX: usize = 10;

/// The lines for the records of one decision, which `metadata` already includes.
pub(super) fn lines(metadata: &ClusterMetadata, records: &[Record]) -> Vec<String> {
    let (mut lines, mut leader_changes) = (Vec::new(), 0);
    for record in records {
        match record {
            Record::RegisterBroker(it) => {
                lines.push(format!("broker {} registered with epoch {}", it.broker, it.epoch));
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
