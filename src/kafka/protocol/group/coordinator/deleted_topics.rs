//! Deletes a group's committed offsets when their topic is deleted, so that they are never applied
//! to a new topic of the same name.
//!
//! Each offset is stored with its topic's id, so a later coordinator drops it even if its tombstone
//! was never committed.

use std::collections::BTreeSet;

use super::group::{Group, Scope};
use super::groups::Replayed;
use super::offsets::{Appending, tombstones};
use crate::kafka::protocol::group::GroupPartition;

/// The maximum number of tombstones in one batch, which keeps the batch well below
/// `message_bytes_max`.
const TOMBSTONES_PER_BATCH: usize = 256;

/// Drops the offsets of deleted topics, including those that are being appended.
pub(super) fn drop_offsets(
    group: &mut Group,
    cx: &mut Scope<'_>,
    is_deleted: impl Fn(&str) -> bool,
) {
    let mut orphans = BTreeSet::new();
    group.offsets.0.retain(|partition, _| keep(partition, &is_deleted, &mut orphans));
    for appending in group.appending.values_mut() {
        if let Appending::Offsets { offsets, .. } = appending {
            offsets.retain(|(partition, _)| keep(partition, &is_deleted, &mut orphans));
        }
    }
    append_tombstones(group, cx, orphans);
}

/// Drops the offsets of deleted topics like [`drop_offsets`], while the log is being replayed.
pub(super) fn drop_replayed(group: &mut Replayed, is_deleted: impl Fn(&str) -> bool) {
    group.offsets.retain(|partition, _| keep(partition, &is_deleted, &mut group.orphans));
}

pub(super) fn append_tombstones(
    group: &mut Group,
    cx: &mut Scope<'_>,
    orphans: BTreeSet<GroupPartition>,
) {
    for partitions in orphans.into_iter().collect::<Vec<_>>().chunks(TOMBSTONES_PER_BATCH) {
        let append = cx.append(tombstones(&group.name, partitions));
        group.appending.insert(append, Appending::Emptied);
    }
}

fn keep(
    partition: &GroupPartition,
    is_deleted: impl Fn(&str) -> bool,
    orphans: &mut BTreeSet<GroupPartition>,
) -> bool {
    let is_orphan = is_deleted(&partition.topic);
    if is_orphan {
        orphans.insert(partition.clone());
    }
    !is_orphan
}
