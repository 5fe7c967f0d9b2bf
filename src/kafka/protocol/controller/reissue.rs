//! Bumps partition epochs when a setting that governs commits changes.
//!
//! A leader commits records under the settings that it has read, while the controller picks
//! successors under the latest ones. So each affected partition gets a new partition epoch in the
//! same batch as the change. A leader that has not read the change can then commit no ISR change,
//! and it sees the controller's own ISR changes only after it. An ELR that the new rules forbid is
//! cleared in the same batch.
//!
//! Invariant: whenever a leader's committed ISR lets it commit, the partition had no ELR at that
//! metadata offset, and only members of its maximal ISR can have become eligible since. With *v* as
//! that offset, and the three rules of docs/internals/design.md, "Controller":
//!
//! 1. A committed proposal carries the current partition epoch, so by rule 1 no relevant setting
//!    changed unread. By rule 2, the leader's ISR and settings are both those of *v*.
//! 2. If the leader may commit, the ELR was empty at *v*: either the ISR had reached min ISR, or
//!    the feature level was 0 and rule 3 applies.
//! 3. After *v*, an eligible replica was either in the ISR at *v* or proposed by this leader. Both
//!    are in its maximal ISR, so it commits nothing they lack.
//!
//! Without the rules, min ISR could rise from 1 to 2 unread. The leader shrinks the ISR, the
//! controller puts the follower into the ELR, and the leader commits alone. Electing that follower
//! would lose records, which `no_change_of_settings_loses_what_a_leader_committed` tests.

use super::cluster::Cluster;
use super::topic_rules::TopicRules;
use crate::kafka::protocol::metadata::{PartitionChange, PartitionRegistration, Record};
use crate::kafka::types::{HwmGate, IsrWait, TopicId, TopicPartition};

impl TopicRules {
    /// Returns the settings that decide whether a record is committed. The replica count also does,
    /// but changing it already bumps the partition epoch.
    fn commit_settings(&self) -> (usize, HwmGate, IsrWait) {
        (self.config.min_isr, self.config.hwm_gate, self.config.isr_wait)
    }
}

impl Cluster {
    /// Runs `write`, which changes settings of `topics`. Then bumps the epochs of the affected
    /// partitions and removes state that the new settings forbid.
    pub(super) fn change_rules(&mut self, topics: Vec<TopicId>, write: impl FnOnce(&mut Cluster)) {
        let rules = |topic| Some((topic, self.topic_rules(topic)?));
        let before: Vec<(TopicId, TopicRules)> = topics.into_iter().filter_map(rules).collect();
        write(self);
        for (topic, before) in before {
            let Some(now) = self.topic_rules(topic) else { continue };
            let as_shipped = |rules: &TopicRules| rules.quirks.settings_leave_partitions;
            if !(as_shipped(&before) && as_shipped(&now)) {
                self.reissue(topic, &before, &now);
            }
        }
    }

    fn reissue(&mut self, topic: TopicId, before: &TopicRules, now: &TopicRules) {
        let commit_settings_changed = before.commit_settings() != now.commit_settings();
        for id in self.partitions_of(topic) {
            let Some(partition) = self.metadata.partition(id) else { continue };
            let change = remove_forbidden_state(id, partition, before, now);
            if commit_settings_changed || !change.is_empty() {
                self.write(Record::PartitionChange(change));
            }
        }
    }
}

/// Returns the partition change that empties the ELR or the last known ELR where they are invalid
/// under `now`, the topic's settings after a configuration or feature change. The change may be
/// empty.
fn remove_forbidden_state(
    id: TopicPartition,
    partition: &PartitionRegistration,
    before: &TopicRules,
    now: &TopicRules,
) -> PartitionChange {
    let PartitionRegistration { isr, elr, last_known_elr, .. } = partition;
    let mut change = PartitionChange::none(id);
    let (was_on, is_on) = (before.elr_level > 0, now.elr_level > 0);
    // At min ISR the high watermark can pass the replicas outside the ISR, so both the ELR and the
    // last known ELR become invalid. They also become invalid on a change to or from feature level
    // 0, which does not maintain them.
    let void =
        was_on != is_on || (is_on && isr.len() >= partition.effective_min_isr(now.config.min_isr));
    // The last known ELR means different things at levels 1 and 2. It is kept while ISR and ELR are
    // empty, since nothing can be written then and it cannot become stale.
    let is_other_list = before.last_known != now.last_known;
    let somebody_is_left = !(isr.is_empty() && elr.is_empty());
    if void && !elr.is_empty() {
        change.elr = Some(vec![]);
    }
    if (void || is_other_list) && somebody_is_left && !last_known_elr.is_empty() {
        change.last_known_elr = Some(vec![]);
    }
    // When the ELR feature is turned off while the ISR is empty, the ELR becomes the ISR. Its
    // members hold all committed records, as level 0 requires of the ISR, and without this no
    // replica could lead.
    if was_on && !is_on && isr.is_empty() && !elr.is_empty() {
        change.isr = Some(elr.clone());
    }
    change
}
