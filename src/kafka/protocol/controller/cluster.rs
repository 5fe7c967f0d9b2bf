//! The controller's latest metadata, committed or not, and the changes to brokers and partitions
//! that can be decided from that metadata alone. Broker sessions, pending responses and unclean
//! recovery are in other modules.
//!
//! Source: spec/kip966.md section 2.

use std::collections::BTreeSet;

use super::election::Election;
use super::partition_change::{Rules, Targets, partition_change};
use super::{Output, Registration, Settings};
use crate::kafka::protocol::metadata::{
    BrokerRegistration, BrokerRegistrationChange, ClusterMetadata, DirectoryId, ELR_FEATURE,
    PartitionChange, PartitionRegistration, Record, Timeline, topic_config,
};
use crate::kafka::types::{BrokerEpoch, BrokerId, ErrorCode, Offset, TopicPartition};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    pub(super) settings: Settings,
    /// The latest metadata, including the effect of uncommitted records.
    pub(super) metadata: ClusterMetadata,
    /// The offset of the next record.
    pub(super) next_offset: Offset,
    /// The metadata records that are already applied but not yet handed to the caller for appending
    /// to the metadata log.
    batch: Vec<Record>,
    changes: Changes,
    /// The id with which this controller will mark its stretch of the metadata log (its timeline),
    /// with the wall-clock time in milliseconds; `None` once written. It is written just before the
    /// controller's first record, so that a takeover costs no commit of its own.
    pub(super) new_timeline: Option<(Timeline, Option<i64>)>,
}

/// The metadata changes that the unclean recovery manager has not yet processed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Changes {
    pub(super) partitions: BTreeSet<TopicPartition>,
    pub(super) brokers: BTreeSet<BrokerId>,
    /// The brokers that were unregistered.
    pub(super) gone: BTreeSet<BrokerId>,
    /// Whether a topic was deleted.
    pub(super) has_removed: bool,
    /// Whether a change may affect any partition, so that all must be re-evaluated.
    pub(super) all: bool,
}

impl Changes {
    fn note(&mut self, record: &Record) {
        match record {
            Record::PartitionChange(change) => _ = self.partitions.insert(change.id),
            Record::RegisterBroker(register) => _ = self.brokers.insert(register.broker),
            Record::BrokerRegistrationChange(change) => _ = self.brokers.insert(change.broker),
            Record::UnregisterBroker { broker, .. } => _ = self.gone.insert(*broker),
            Record::Config { name, .. } => {
                self.all |= name == topic_config::UNCLEAN_RECOVERY
                    || name == topic_config::UNCLEAN_ELECTION
                    || name == topic_config::COMPAT;
            }
            Record::RemoveTopic { .. } => self.has_removed = true,
            Record::FeatureLevel { .. } | Record::ClearElr { .. } => self.all = true,
            Record::Partition(id, partition) if partition.leader.is_none() => {
                self.partitions.insert(*id);
            }
            Record::Topic { .. } | Record::Partition(..) | Record::ProducerIds { .. } => {}
        }
    }
}

impl Cluster {
    /// Creates the state for a metadata log that ends at `log_end_offset`. All partitions are
    /// marked as changed.
    pub(super) fn new(
        settings: Settings,
        metadata: ClusterMetadata,
        log_end_offset: Offset,
    ) -> Cluster {
        let changes = Changes { all: true, ..Changes::default() };
        Cluster {
            settings,
            metadata,
            next_offset: log_end_offset,
            batch: Vec::new(),
            changes,
            new_timeline: None,
        }
    }

    /// Writes the records that mark the start of this controller's stretch of the metadata log (its
    /// timeline), unless that has been done.
    pub(super) fn begin_timeline(&mut self) {
        if let Some((timeline, began_ms)) = self.new_timeline.take() {
            let start = self.next_offset;
            self.write(timeline.record(start));
            if let Some(began_ms) = began_ms {
                self.write(Timeline::time_record(start, began_ms));
            }
        }
    }

    /// Applies a record at once and queues it for appending.
    pub(super) fn write(&mut self, record: Record) {
        self.begin_timeline();
        let applied = self.metadata.apply(self.next_offset, &record);
        assert!(applied.is_ok(), "decided on a record that does not fit: {applied:?}");
        self.next_offset = self.next_offset.plus(1);
        self.changes.note(&record);
        self.batch.push(record);
    }

    /// Takes the queued records as one append, if there are any.
    pub(super) fn take_batch(&mut self) -> Option<Output> {
        let records = std::mem::take(&mut self.batch);
        let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
        let base_offset = self.next_offset.plus(-count);
        (count > 0).then_some(Output::Append { base_offset, records })
    }

    pub(super) fn take_changes(&mut self) -> Changes {
        std::mem::take(&mut self.changes)
    }

    pub(super) fn elr_on(&self) -> bool {
        self.metadata.feature(ELR_FEATURE) > 0
    }

    /// Changes a partition to the ISR and replicas that `targets` requests, and elects a leader
    /// other than `excluded` if one is needed. Returns the metadata record written, or `None` if
    /// nothing changed.
    pub(super) fn change_partition(
        &mut self,
        id: TopicPartition,
        targets: Targets,
        excluded: Option<BrokerId>,
    ) -> Option<PartitionChange> {
        self.change_partition_with(id, targets, excluded, self.elr_on())
    }

    pub(super) fn change_partition_with(
        &mut self,
        id: TopicPartition,
        targets: Targets,
        excluded: Option<BrokerId>,
        elr_on: bool,
    ) -> Option<PartitionChange> {
        let partition = self.metadata.partition(id)?;
        let topic = self.topic_rules(id.topic)?;
        let may_lead = |broker| Some(broker) != excluded && self.is_online(partition, broker);
        let rules = Rules {
            min_isr: partition.effective_min_isr(topic.config.min_isr),
            elr_on,
            last_known: topic.last_known,
            quirks: topic.quirks,
            may_lead: &may_lead,
        };
        let change = partition_change(id, partition, targets, &rules);
        if change.is_empty() {
            return None;
        }
        self.write(Record::PartitionChange(change.clone()));
        Some(change)
    }

    /// Returns whether the replica on `broker` could lead: its broker is active and its directory
    /// is online.
    pub(super) fn is_online(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        let active = self.metadata.broker(broker).filter(|known| known.is_active());
        active.is_some_and(|known| known.has_online(partition.directory_of(broker)))
    }

    // --- brokers ---------------------------------------------------------------------------------

    /// Returns the broker's registration, or STALE_BROKER_EPOCH unless the broker is registered
    /// with `epoch`.
    pub(super) fn current_registration(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<&BrokerRegistration, ErrorCode> {
        let registration = self.metadata.broker(broker).filter(|known| known.epoch == epoch);
        registration.ok_or(ErrorCode::StaleBrokerEpoch)
    }

    /// Fences a broker and removes it from all ISRs.
    pub(super) fn fence(&mut self, broker: BrokerId) {
        if self.metadata.broker(broker).is_some_and(|registration| registration.fenced) {
            return;
        }
        self.leave_isrs(broker);
        self.change_registration(broker, Some(true), false, None);
    }

    /// Removes the replicas in failed directories from their ISRs. Returns `false`, and changes
    /// nothing, if all of the broker's directories have failed.
    pub(super) fn lose_directories(&mut self, broker: BrokerId, offline: &[DirectoryId]) -> bool {
        let Some(registration) = self.metadata.broker(broker) else { return true };
        let (lost, left): (Vec<DirectoryId>, Vec<DirectoryId>) =
            registration.log_dirs.iter().partition(|dir| offline.contains(dir));
        if lost.is_empty() || left.is_empty() {
            return lost.is_empty();
        }
        let in_lost = |partition: &PartitionRegistration| {
            partition.isr.contains(&broker) && lost.contains(&partition.directory_of(broker))
        };
        for id in self.partitions_where(in_lost) {
            self.leave_partition(id, broker, false);
        }
        self.change_registration(broker, None, false, Some(left));
        true
    }

    pub(super) fn begin_controlled_shutdown(&mut self, broker: BrokerId) {
        self.leave_isrs(broker);
        self.change_registration(broker, None, true, None);
    }

    /// Unfences a broker and tries to elect leaders for leaderless partitions. Partitions with a
    /// leader are unchanged, because it is the leader that adds a replica back to the ISR.
    pub(super) fn unfence(&mut self, broker: BrokerId) {
        self.change_registration(broker, Some(false), false, None);
        for id in self.partitions_where(|partition| partition.leader.is_none()) {
            self.elect_if_possible(id);
        }
    }

    fn elect_if_possible(&mut self, id: TopicPartition) {
        let election = self.election_mode(id);
        if let Some(partition) = self.metadata.partition(id) {
            let targets = Targets::of(partition, election);
            self.change_partition(id, targets, None);
        }
    }

    /// Holds an unclean election for each leaderless partition whose topic allows one.
    pub(super) fn elect_unclean_where_allowed(&mut self) {
        for id in self.partitions_where(|partition| partition.leader.is_none()) {
            if self.election_mode(id) == Election::Unclean
                && let Some(partition) = self.metadata.partition(id)
            {
                let targets = Targets::of(partition, Election::Unclean);
                self.change_partition(id, targets, None);
            }
        }
    }

    /// Takes a broker out of every ISR it is in.
    fn leave_isrs(&mut self, broker: BrokerId) {
        for id in self.partitions_where(|partition| partition.isr.contains(&broker)) {
            self.leave_partition(id, broker, false);
        }
    }

    /// Removes a restarted broker from the ISRs and ELRs that its previous process was in.
    ///
    /// The broker leaves every ISR and, only after an unclean shutdown, every ELR. Its damaged
    /// replicas also leave the ELR and the last known ELR. These records precede the registration
    /// record, so if the controller crashes in between, the next one just repeats them.
    pub(super) fn remove_previous_incarnation(&mut self, registration: &Registration) {
        let broker = registration.broker;
        if registration.is_superseded() {
            self.distrust_partitions_of(broker);
        }
        let known = self.metadata.broker(broker);
        let clean = known.is_some_and(|known| registration.previous_epoch == Some(known.epoch));
        // The clean shutdown marker is stored with the logs. If it is present, the logs are too,
        // and a new directory id does not mean a new disk.
        let lost = if clean { Vec::new() } else { self.replicas_on_replaced_disks(registration) };
        for id in registration.damaged.iter().chain(&lost) {
            self.leave_damaged(*id, broker);
        }
        if clean || !self.elr_on() {
            self.leave_isrs(broker);
        } else {
            self.leave_isrs_and_elrs(broker, |_, _| true);
        }
    }

    /// Returns the partitions whose replica is in a directory that the broker's previous
    /// registration had and this one lacks.
    fn replicas_on_replaced_disks(&self, registration: &Registration) -> Vec<TopicPartition> {
        let Registration { broker, log_dirs, .. } = registration;
        let Some(known) = self.metadata.broker(*broker) else { return Vec::new() };
        let gone: Vec<_> = known.log_dirs.iter().filter(|dir| !log_dirs.contains(dir)).collect();
        let all_gone = !gone.is_empty() && gone.len() == known.log_dirs.len();
        self.partitions_where(|partition| {
            partition.replicas.contains(broker)
                && (all_gone || gone.contains(&&partition.directory_of(*broker)))
        })
    }

    /// Assigns a new directory to the broker's replicas whose directory is gone; the broker
    /// recreates them there. Without this, they would count as offline and could not lead.
    pub(super) fn reassign_directories(&mut self, broker: BrokerId) {
        let Some(known) = self.metadata.broker(broker) else { return };
        let directory = match known.log_dirs[..] {
            [only] => only,
            _ => DirectoryId::UNASSIGNED,
        };
        for id in
            self.partitions_where(|partition| !known.has_online(partition.directory_of(broker)))
        {
            let Some(partition) = self.metadata.partition(id) else { continue };
            let placed = partition.replicas.iter().zip(&partition.directories);
            let moved =
                placed.map(|(&replica, &old)| if replica == broker { directory } else { old });
            let directories = Some(moved.collect());
            let change = PartitionChange { directories, ..PartitionChange::none(id) };
            self.write(Record::PartitionChange(change));
        }
    }

    /// Removes a broker from all ISRs, and from the ELRs of the partitions for which `unclean`
    /// returns true.
    pub(super) fn leave_isrs_and_elrs(
        &mut self,
        broker: BrokerId,
        unclean: impl Fn(&Cluster, TopicPartition) -> bool,
    ) {
        for id in self.partitions_where(|partition| partition.isr.contains(&broker)) {
            self.leave_partition(id, broker, unclean(self, id));
        }
        for id in self.partitions_where(|partition| partition.elr.contains(&broker)) {
            self.leave_partition(id, broker, unclean(self, id));
        }
    }

    /// Takes a broker out of one ISR; after an unclean shutdown out of the ELR as well.
    fn leave_partition(&mut self, id: TopicPartition, broker: BrokerId, unclean: bool) {
        let Some(mut targets) = self.targets_without(id, broker) else { return };
        targets.unclean_shutdown = unclean.then_some(broker);
        self.change_partition(id, targets, Some(broker));
    }

    /// Removes a damaged replica from the ISR, the ELR and the last known ELR.
    fn leave_damaged(&mut self, id: TopicPartition, broker: BrokerId) {
        let Some(mut targets) = self.targets_without(id, broker) else { return };
        targets.unclean_shutdown = Some(broker);
        targets.damaged = Some(broker);
        self.change_partition(id, targets, Some(broker));
    }

    fn targets_without(&self, id: TopicPartition, broker: BrokerId) -> Option<Targets> {
        let mut targets = Targets::of(self.metadata.partition(id)?, self.election_mode(id));
        targets.isr.retain(|&member| member != broker);
        Some(targets)
    }

    pub(super) fn partitions_where(
        &self,
        holds: impl Fn(&PartitionRegistration) -> bool,
    ) -> Vec<TopicPartition> {
        self.metadata
            .partitions()
            .filter(|(_, partition)| holds(partition))
            .map(|(id, _)| id)
            .collect()
    }

    /// Returns the kind of election that the controller holds for this partition on its own
    /// initiative.
    pub(super) fn election_mode(&self, id: TopicPartition) -> Election {
        self.election_rules(id).map_or(Election::Online, |rules| rules.election())
    }

    fn change_registration(
        &mut self,
        broker: BrokerId,
        fenced: Option<bool>,
        leaving: bool,
        log_dirs: Option<Vec<DirectoryId>>,
    ) {
        let Some(registration) = self.metadata.broker(broker) else { return };
        self.write(Record::BrokerRegistrationChange(BrokerRegistrationChange {
            broker,
            epoch: registration.epoch,
            fenced,
            in_controlled_shutdown: leaving,
            log_dirs,
        }));
    }
}
