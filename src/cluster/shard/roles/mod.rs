//! Applies the metadata log to a shard: opens and deletes the replicas that this broker hosts, and
//! tells each whether it leads or follows.

mod damage;
mod halting;
mod superseded;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use self::halting::halt_if_ahead;
pub(super) use self::halting::{NO_EPOCH, RESTORE_MANUAL, halt, halt_outdated};
use self::waiting::HeldRequests;
use super::env::{Log, Opened, ShardEnv};
use super::error::HostError;
use super::isr_watch::IsrWatch;
use super::message::{Message, ShardId, ToController};
use super::remote_wal::StoreEvent;
use super::replicas::{Replica, Replicas, check};
use super::slots::Slot;
use super::state::{Context, Shard};
use super::trace::Trace;
use crate::kafka::protocol::broker::{lacks_earlier_run, may_take_roles};
use crate::kafka::protocol::metadata::{ClusterMetadata, Record, Touched};
use crate::kafka::protocol::partition::{
    Input, LeaderEpochs, LogState, Partition, PartitionMetadata, Settings,
};
use crate::kafka::types::{BrokerEpoch, Offset, PartitionId, Replication, TopicId, TopicPartition};

/// How far a shard has applied the metadata log to its replicas.
#[derive(Default)]
pub(super) struct Roles {
    /// The partitions and settings that metadata records have changed and that are not yet applied
    /// to the replicas. They accumulate until this process's own registration has been applied
    /// (`has_roles`).
    touched: Touched,
    /// For each replica that was removed from this broker, the offset of the last such record.
    /// Collected only until `has_roles` is set.
    removals: BTreeMap<TopicPartition, Offset>,
    /// The broker epoch of this broker's last registration by an earlier process. Tracked only
    /// until `has_roles` is set.
    earlier_epoch: Option<BrokerEpoch>,
    /// Whether this shard has applied the metadata record that registers the current broker
    /// process. Only then does the shard host replicas.
    has_roles: bool,
    /// The client requests that arrived before this process's own registration had been applied
    /// (`has_roles`).
    held: HeldRequests,
    /// Deleted replicas whose writes were in flight: their directories may still exist.
    deleting: Vec<(PartitionId, Slot)>,
    /// The partitions that may need the directory of a replica in `deleting`. They are opened once
    /// that directory is gone.
    postponed: BTreeSet<TopicPartition>,
    /// The logs that were found on disk at startup. If one of them cannot be opened, it may still
    /// hold records that no other replica has.
    stored: BTreeSet<TopicPartition>,
    /// Partitions that a limit, such as a full disk, has kept from being opened.
    unserved: BTreeSet<TopicPartition>,
    /// The partition in `unserved` that was retried last.
    retried: Option<TopicPartition>,
}

impl Roles {
    /// Applies the committed records of one metadata fetch. If they begin below the applied offset,
    /// they are a snapshot.
    ///
    /// Roles are derived from the state after the last record, and only once that state includes
    /// this process's registration.
    pub(super) fn apply<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        records: &[(Offset, Record)],
    ) {
        let end = cx.shard.metadata.end_offset();
        let own = cx.shard.config.node_id;
        let is_snapshot = records.first().is_some_and(|(first, _)| *first < end);
        let applied = match is_snapshot {
            true => self.load_snapshot(cx.shard, records),
            false => records.iter().try_for_each(|(offset, record)| {
                cx.shard.deleted_topics.observe(&cx.shard.metadata, record);
                if !self.has_roles {
                    self.removals.extend(removed_replica(cx.shard, record).map(|id| (id, *offset)));
                    let known = cx.shard.metadata.broker(own).map(|broker| broker.epoch);
                    if known != cx.shard.epoch {
                        self.earlier_epoch = known;
                    }
                }
                Ok(self.touched.apply(&mut cx.shard.metadata, *offset, record)?)
            }),
        };
        if let Err(error) = applied {
            return cx.shard.fail(error);
        }
        let begins = !self.has_roles && may_take_roles(&cx.shard.metadata, own, cx.shard.epoch);
        // The controllers were rebuilt without this broker's last changes. Mark its logs as
        // predating that rebuild before the stored copy of the metadata is replaced. If the broker
        // crashes in between, the next start still finds the old copy and repeats this step.
        if begins
            && cx.shard.yields_logs
            && let Err(error) = superseded::mark_logs(cx)
        {
            return cx.shard.fail(error);
        }
        // Store the broker's copy of the metadata on disk before acting on the records. The other
        // shards get them only after this call.
        if cx.shard.is_first() && (begins || self.has_roles) {
            cx.env.copy_metadata(&cx.shard.metadata, (!begins && !is_snapshot).then_some(records));
        }
        if begins && let Some(epoch) = cx.shard.epoch {
            let (stopped, added_at) = (cx.shard.unverified_stop, cx.env.last_replica_added_at());
            if cx.shard.is_first()
                && lacks_earlier_run((self.earlier_epoch, epoch), stopped, added_at)
            {
                return halt_outdated(
                    cx,
                    format_args!("the last clean stop or reassignment shows that"),
                );
            }
            self.has_roles = true;
            let removals = std::mem::take(&mut self.removals);
            match set_unknown_logs_aside(cx, &self.touched, &removals) {
                Ok(stored) => self.stored = stored,
                Err(error) => return cx.shard.fail(error),
            }
        }
        if self.has_roles {
            let touched = std::mem::take(&mut self.touched);
            cx.shard.handovers.follow(&cx.shard.metadata);
            self.take_roles(cx, replicas, touched);
            damage::send_notices(cx, replicas);
        }
        if cx.shard.is_halted {
            return;
        }
        let applied = ToController::Applied(cx.shard.id, cx.shard.metadata.end_offset());
        cx.shard.post(ShardId::FIRST, Message::ToController(applied));
    }

    fn load_snapshot(
        &mut self,
        shard: &mut Shard,
        records: &[(Offset, Record)],
    ) -> Result<(), HostError> {
        let mut snapshot = ClusterMetadata::default();
        records.iter().try_for_each(|(offset, record)| snapshot.apply(*offset, record))?;
        // The logs of topics that the snapshot lacks get deleted, so the snapshot must continue the
        // metadata that this broker has acted on. The broker's own registration must therefore be
        // the same in both.
        let own = shard.config.node_id;
        let registration = |metadata: &ClusterMetadata| {
            metadata
                .broker(own)
                .map(|broker| (broker.incarnation, broker.epoch, broker.registration_offset))
        };
        if self.has_roles && registration(&snapshot) != registration(&shard.metadata) {
            return Err(HostError::MetadataPurged);
        }
        shard.deleted_topics.observe_snapshot(&shard.metadata, &snapshot);
        self.touched.replace(&mut shard.metadata, snapshot);
        Ok(())
    }

    fn take_roles<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        mut touched: Touched,
    ) {
        let mut removed = std::mem::take(&mut touched.removed);
        removed.extend(touched.partitions.iter().filter_map(|&id| {
            unassigned(cx.shard, id)
                .or_else(|| superseded::to_yield(cx, id))
                .or_else(|| damage::to_rebuild(cx, replicas, id))
        }));
        for (id, last) in removed {
            self.unserved.remove(&id);
            cx.shard.unwritable.forget(id);
            cx.shard.handovers.forget(id);
            self.stored.remove(&id);
            if let Some(slot) = replicas.slot(id) {
                drop_replica(cx, replicas, id, last);
                self.deleting.push((id.partition, slot));
            } else if let Err(error) = cx.env.delete_stored_log(id) {
                return cx.shard.fail(error);
            }
        }
        self.forget_deleted(replicas);
        let occupied: BTreeSet<PartitionId> =
            self.deleting.iter().map(|&(index, _)| index).collect();
        let mut hosted = Vec::new();
        for &id in &touched.partitions {
            if occupied.contains(&id.partition) && replicas.slot(id).is_none() {
                self.postponed.insert(id);
            } else {
                hosted.extend(self.open_if_hosted(cx, replicas, id));
                superseded::adopt_if_elected(cx, replicas, id);
            }
        }
        if cx.shard.is_halted {
            return;
        }
        let told = if touched.all_replicas() { replicas.slots() } else { hosted };
        for slot in told {
            step_changed(cx, replicas, slot, &touched);
        }
    }

    /// Returns the key in `replicas` of the replica of partition `id`, opening the replica first if
    /// necessary. Returns `None` if the partition is not assigned to this broker and shard, the
    /// broker has halted, or the log cannot be opened.
    fn open_if_hosted<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        id: TopicPartition,
    ) -> Option<Slot> {
        let assigned = &cx.shard.metadata.partition(id)?.replicas;
        if cx.shard.is_halted
            || cx.shard.owner_of(id) != cx.shard.id
            || !assigned.contains(&cx.shard.config.node_id)
        {
            return None;
        }
        let slot = replicas.slot(id).or_else(|| open(cx, replicas, id));
        match slot {
            Some(_) => self.unserved.remove(&id),
            None => {
                if !self.stored.contains(&id)
                    && let Some(partition) = cx.shard.metadata.partition(id)
                    && let Some(offer) =
                        cx.shard.handovers.offer_empty(cx.shard.now, (id, partition))
                {
                    cx.shard.notify(id, offer);
                }
                self.unserved.insert(id)
            }
        };
        slot
    }

    fn forget_deleted<L: Log>(&mut self, replicas: &Replicas<L>) {
        if !self.deleting.is_empty() {
            let mut doomed = replicas.slots();
            doomed.retain(|&slot| replicas.get(slot).is_none());
            self.deleting.retain(|(_, slot)| doomed.contains(slot));
        }
    }
}

/// The partition whose replica `record` is about to take away from this broker.
fn removed_replica(shard: &Shard, record: &Record) -> Option<TopicPartition> {
    let Record::PartitionChange(change) = record else { return None };
    let (before, own) = (&shard.metadata.partition(change.id)?.replicas, &shard.config.node_id);
    (before.contains(own) && !change.replicas.as_ref()?.contains(own)).then_some(change.id)
}

/// Sets aside the stored logs that are no longer assigned to this broker, unless their deletion is
/// certain. Returns all logs that were found.
///
/// A log found at startup is deleted only if the metadata log records the deletion of its topic or
/// the removal of its replica. Without such a record, a snapshot may have replaced it, but the
/// controllers may also have lost their data or been restored from a backup. A backup can also end
/// between a replica's removal and its return, so a removal counts only if no replica was added
/// after it.
fn set_unknown_logs_aside<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    touched: &Touched,
    removals: &BTreeMap<TopicPartition, Offset>,
) -> Result<BTreeSet<TopicPartition>, HostError> {
    let deleted: BTreeSet<TopicId> = touched.removed.iter().map(|(id, _)| id.topic).collect();
    let is_own = |name: &str, id: TopicPartition| {
        super::shard_of(name, id.partition, &cx.shard.config) == cx.shard.id
    };
    let stored = cx.env.stored_logs(&is_own)?;
    for &id in &stored {
        let partition = cx.shard.metadata.partition(id);
        let is_assigned = partition
            .is_some_and(|partition| partition.replicas.contains(&cx.shard.config.node_id));
        let is_removed = removals.get(&id).is_some_and(|&at| at >= cx.env.last_replica_added_at());
        if !is_assigned && !is_removed && !deleted.contains(&id.topic) {
            cx.env.set_stored_log_aside(id)?;
        }
    }
    Ok(stored.into_iter().collect())
}

/// Returns the partition `id` and its state if it maps to this shard but is not assigned to this
/// broker. As in Kafka, the caller then deletes the partition's log, even one that was found at
/// startup, unless that was moved aside.
fn unassigned(shard: &Shard, id: TopicPartition) -> Option<(TopicPartition, PartitionMetadata)> {
    let partition = shard.metadata.partition(id)?;
    let is_assigned = partition.replicas.contains(&shard.config.node_id);
    (!is_assigned && shard.owner_of(id) == shard.id)
        .then(|| (id, partition.to_partition_metadata()))
}

/// Steps a replica's state machine with the metadata that has changed.
fn step_changed<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    slot: Slot,
    touched: &Touched,
) {
    let Some(id) = replicas.get(slot).map(|replica| replica.id) else { return };
    let shard = &*cx.shard;
    let inputs = touched.inputs(&shard.metadata, id, || settings(shard, id.topic));
    let inputs: Vec<Input> = inputs.collect();
    for input in inputs {
        if let Input::Metadata(metadata) | Input::MetadataAndSettings(metadata, _) = &input {
            replicas.before_role(slot, metadata, cx.shard.config.node_id);
        }
        replicas.step(cx, slot, input);
    }
    let may_have_changed = touched.settings || touched.partitions.contains(&id);
    if may_have_changed && cx.shard.config.replication == Replication::RemoteWalTopic {
        cx.shard.post(cx.shard.id, Message::Objects(StoreEvent::RoleChanged(id)));
    }
}

/// Opens and recovers a replica's log, and creates its state machine, which has no role yet.
fn open<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    id: TopicPartition,
) -> Option<Slot> {
    let epoch = cx.shard.epoch?;
    let name = &cx.shard.metadata.topic(id.topic)?.name;
    let watch = IsrWatch::new(name, id.partition, cx.shard.config.node_id);
    if cx.shard.metadata.partition(id)?.adding.contains(&cx.shard.config.node_id) {
        cx.env.adding_replica(id, cx.shard.metadata.end_offset());
    }
    let current = cx.shard.metadata.partition(id)?.leader_epoch;
    cx.env.expect_epoch(current);
    let opened = cx.env.open_log(id, name, cx.io);
    let Opened::Log(log) = check(cx.shard, opened)? else { return None };
    if !cx.env.is_superseded(id) {
        halt_if_ahead(cx, id, &log);
    }
    let state = LogState {
        log_start_offset: log.log_start_offset(),
        log_end_offset: log.contents().log_end_offset,
        durable_offset: log.durable_offset(),
        high_watermark: log.log_start_offset(),
        epochs: LeaderEpochs::from_entries(log.contents().epochs.iter().copied()),
    };
    let settings = settings(cx.shard, id.topic);
    let machine = Partition::new(cx.shard.config.node_id, epoch, settings, state);
    let trace = Trace::new(cx.shard.clock);
    let slot = replicas.insert(Replica::new(id, machine, log, trace, watch));
    replicas.report_stored(cx, slot);
    let peers = cx.shard.metadata.peers();
    replicas.step(cx, slot, Input::Peers(peers));
    Some(slot)
}

fn drop_replica<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &mut Replicas<P::Log>,
    id: TopicPartition,
    mut last: PartitionMetadata,
) {
    let Some(slot) = replicas.slot(id) else { return };
    // Before deleting the replica, tell its state machine that the partition has no leader, which
    // fails the requests that are still waiting.
    last.leader = None;
    last.leader_epoch.0 += 1;
    last.partition_epoch.0 += 1;
    replicas.step(cx, slot, Input::Metadata(last));
    replicas.delete(cx, id);
    cx.shard.damaged.forget(id);
}

fn settings(shard: &Shard, topic: TopicId) -> Settings {
    let config = &shard.config;
    let from_metadata = shard.metadata.partition_settings(
        topic,
        config.replica_lag_time_max,
        config.replica_fetch_backoff,
    );
    Settings {
        fetch_pipeline: config.replica_fetch_pipeline,
        serve_followers: config.replica_serve_followers,
        ..from_metadata
    }
}
