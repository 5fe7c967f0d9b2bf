//! Keeps the history of every partition, and checks the invariants after every event.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::agenda::Agenda;
use super::broker::Broker;
use super::clients::{self, Clients, Consumed, Note};
use super::cluster::Cluster;
use super::disk::{Batch, Disk};
use super::history::{Histories, History};
use super::invariants::{
    self, Cause, MachineView, Present, Promises, ReplicaView, View, Violation, expect,
};
use super::io::Action;
use super::message_checks::MessageChecks;
use super::scenarios;
use super::stats::Stats;
use crate::cluster::shard::Log;
use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition};
use crate::runtime::engine::ConnectionId;

/// An observer with access to the state of all nodes.
pub struct Witness<'t> {
    promises: Promises,
    /// If set, only this invariant is checked.
    only: Option<&'t str>,
    histories: Histories,
    /// Each partition's last checked state, and whether it has been checked twice.
    seen: BTreeMap<TopicPartition, (Fingerprint, bool)>,
    /// The checker of the messages that brokers send.
    pub message_checks: MessageChecks,
    /// The offset up to which each log has been scanned for new batches.
    seen_ends: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Leader epochs that began with an unclean election.
    unclean_epochs: BTreeSet<(TopicPartition, LeaderEpoch)>,
    /// Partitions whose leader accepted a batch out of sequence, as Kafka's would, because its log
    /// had been emptied and restarted at an offset beyond the producer's last batch.
    pub forgot_producers: BTreeSet<TopicPartition>,
    /// The numbers of the expired batches that a replica skipped when its log restarted empty at a
    /// later offset, so that it cannot recognise their retries.
    pub forgotten_batches: BTreeSet<u64>,
    /// The replicas whose logs were emptied and restarted at a later offset, each with that offset.
    restarts: BTreeSet<(BrokerId, TopicPartition, Offset)>,
    /// The epoch in which each replica led at its last step.
    led: BTreeMap<(BrokerId, TopicPartition), LeaderEpoch>,
    skipped_epochs: u64,
}

/// A fingerprint of a partition's state, used to skip checks when nothing has changed.
#[derive(PartialEq, Eq)]
struct Fingerprint {
    /// For each replica: its log's start offset, end offset and digest, and the state of its state
    /// machine.
    replicas: Vec<(Offset, Offset, Option<u64>, Option<MachineView>)>,
    metadata_end: Offset,
    cause: Cause,
}

impl Fingerprint {
    fn of(replicas: &[ReplicaView<'_>], metadata_end: Offset, cause: Cause) -> Fingerprint {
        let replica = |ReplicaView { disk, machine, .. }: &ReplicaView<'_>| {
            (disk.start(), disk.end(), disk.digest_at(disk.end()), machine.clone())
        };
        Fingerprint { replicas: replicas.iter().map(replica).collect(), metadata_end, cause }
    }
}

impl<'t> Witness<'t> {
    /// Starts with empty histories. `only` restricts the checks to one invariant.
    pub fn new(
        partitions: impl Iterator<Item = TopicPartition>,
        promises: Promises,
        only: Option<&'t str>,
    ) -> Witness<'t> {
        Witness {
            promises,
            only,
            histories: partitions.map(|id| (id, History::default())).collect(),
            seen: BTreeMap::new(),
            message_checks: MessageChecks::default(),
            seen_ends: BTreeMap::new(),
            unclean_epochs: BTreeSet::new(),
            forgot_producers: BTreeSet::new(),
            forgotten_batches: BTreeSet::new(),
            restarts: BTreeSet::new(),
            led: BTreeMap::new(),
            skipped_epochs: 0,
        }
    }

    /// Discards the recorded histories, and starts empty ones for the `partitions` of a recreated
    /// topic. Returns the old topic's statistics.
    pub fn start_over(&mut self, partitions: impl Iterator<Item = TopicPartition>) -> Stats {
        let old = std::mem::replace(self, Witness::new(partitions, self.promises, self.only));
        let stats = old.stats();
        self.message_checks = old.message_checks;
        stats
    }

    /// Records that a disk was lost together with its synced records. From now on, acknowledged
    /// records need survive only as far as KIP-966 guarantees, even in a synced durability mode.
    pub fn saw_disk_loss(&mut self) {
        self.promises.lossless = false;
    }

    /// Returns the partitions being observed.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.histories.keys().copied().collect()
    }

    /// Returns the statistics of the run so far.
    pub fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        for history in self.histories.values() {
            stats.add("elections", history.reigns.len() as u64);
            let lost = "partitions with more lost than is promised to survive";
            stats.add(lost, history.is_excused.into());
        }
        stats.add(scenarios::LOG_RESTARTED, self.restarts.len() as u64);
        stats.add(scenarios::SKIPPED_EPOCH, self.skipped_epochs);
        stats.add(scenarios::UNCLEAN_ELECTION, self.unclean_epochs.len() as u64);
        stats
    }

    /// Returns whether KIP-966's durability guarantee still applies to partition `id`.
    pub fn is_promised(&self, id: TopicPartition) -> bool {
        self.promises.kip966 && self.histories.get(&id).is_some_and(|history| !history.is_excused)
    }

    /// Checks each partition's state against its history, then adds it to the history.
    pub fn look<'c>(
        &mut self,
        cause: Cause,
        cluster: &'c Cluster,
        clients: &mut Clients,
    ) -> Result<(), Violation> {
        let (metadata, promises) = (cluster.metadata(), self.promises);
        let nothing = Disk::default();
        for (&id, history) in &mut self.histories {
            let replica = |broker: &'c Broker| {
                let replica = broker.replica(id);
                let disk = replica.map(|(_, log)| log.disk()).or_else(|| broker.disk(id));
                let machine = replica.map(|(machine, _)| MachineView::of(machine));
                ReplicaView { broker: broker.id(), disk: disk.unwrap_or(&nothing), machine }
            };
            let replicas: Vec<ReplicaView<'_>> = cluster.brokers.iter().map(replica).collect();
            let fingerprint = Fingerprint::of(&replicas, metadata.end_offset(), cause);
            let before = self.seen.get_mut(&id).filter(|(before, _)| *before == fingerprint);
            match before {
                Some((_, true)) => continue,
                // The last check added this unchanged state to the history, so check it once
                // against that history. Further repeats are skipped.
                Some((_, is_compared)) => *is_compared = true,
                None => _ = self.seen.insert(id, (fingerprint, false)),
            }
            let config = metadata.topic(id.topic).map_or("", |topic| &topic.name);
            let config = metadata.topic_config(config);
            let now = Present { id, metadata, replicas: &replicas, promises, cause, config };
            if invariants::is_loss_excused(&View { now, past: history }) {
                history.excuse();
                clients.forget(id);
            }
            let view = View { now, past: history };
            if let Some(violation) = invariants::check_all(&view, self.only) {
                return Err(violation);
            }
            history.observe(&now);
            if let Some(partition) = now
                .partition()
                .filter(|partition| partition.recovering && partition.leader.is_some())
            {
                self.unclean_epochs.insert((id, partition.leader_epoch));
            }
        }
        Ok(())
    }

    /// Returns a partition's history for modification, and makes sure that its next check is not
    /// skipped.
    fn history_mut(&mut self, id: TopicPartition) -> Option<&mut History> {
        self.seen.remove(&id);
        self.histories.get_mut(&id)
    }

    /// Returns all histories for modification, and makes sure that their next checks are not
    /// skipped.
    fn histories_mut(&mut self) -> impl Iterator<Item = &mut History> {
        self.seen.clear();
        self.histories.values_mut()
    }

    /// Checks a broker's logs and outgoing messages after it has handled an event, and before the
    /// I/O `actions` that it requested are performed.
    pub fn saw_step(
        &mut self,
        broker: &Broker,
        actions: &[Action],
        agenda: &Agenda,
    ) -> Result<(), Violation> {
        if self.only.is_none() {
            self.message_checks.listen(broker, agenda, actions)?;
        }
        self.check_logs(broker)
    }

    /// Extends the partition's committed log as [`History::commit`] does. Returns whether anything
    /// is newly committed.
    pub fn saw_commit(&mut self, id: TopicPartition, high_watermark: Offset, disk: &Disk) -> bool {
        self.histories.get_mut(&id).is_some_and(|history| {
            let before = history.committed_end();
            history.commit(high_watermark, disk);
            history.committed_end() > before
        })
    }

    /// Checks that each log's offsets match its state machine, and records the batches that leaders
    /// on this broker appended.
    fn check_logs(&mut self, broker: &Broker) -> Result<(), Violation> {
        for (&id, history) in &mut self.histories {
            let led = self.led.remove(&(broker.id(), id));
            let Some((machine, log)) = broker.replica(id) else {
                self.seen_ends.remove(&(broker.id(), id));
                continue;
            };
            if let Some(epoch) = machine.leader_epoch().filter(|_| machine.is_leader()) {
                self.skipped_epochs += u64::from(led.is_some_and(|led| epoch.0 > led.0 + 1));
                self.led.insert((broker.id(), id), epoch);
            }
            if let (Some(log), Ok(low_watermark)) = (log.stored(), machine.low_watermark()) {
                log.note_reported(low_watermark, None);
            }
            let disk = log.disk();
            let (own, stored) = (machine.log_end_offset(), disk.end());
            expect(own == stored, "log_follows_machine", || {
                let (broker, partition) = (broker.id(), id.partition);
                format!("broker {broker}: partition {partition}: machine at {own}, log at {stored}")
            })?;
            let own = machine.log_start_offset().min(machine.durable_offset());
            expect(own == log.log_start_offset(), "log_start_follows_machine", || {
                format!(
                    "broker {}: machine from {own}, log from {}",
                    broker.id(),
                    log.log_start_offset()
                )
            })?;
            if disk.restarted_at > Offset::ZERO
                && self.restarts.insert((broker.id(), id, disk.restarted_at))
            {
                let expired = disk.batches(disk.start(), disk.restarted_at);
                self.forgotten_batches
                    .extend(expired.filter_map(|batch| clients::name_of(&batch.bytes)));
            }
            let seen = self.seen_ends.insert((broker.id(), id), disk.end());
            let Some(seen) = seen.filter(|&seen| machine.is_leader() && seen < disk.end()) else {
                continue;
            };
            for batch in disk.batches(seen, disk.end()) {
                let end = batch.span.end_offset;
                match check_sequence(disk, batch) {
                    Err(_) if is_forgotten(disk, batch) => _ = self.forgot_producers.insert(id),
                    checked => checked?,
                }
                if let Some(number) = clients::name_of(&batch.bytes)
                    && Some(batch.span.leader_epoch) == machine.leader_epoch()
                    && !history.is_excused
                {
                    self.seen.remove(&id);
                    history.appended(number, end, disk.digest_at(end).unwrap_or_default());
                }
            }
        }
        Ok(())
    }

    /// Records a response to a client when it is sent, whether or not it arrives.
    pub fn saw_answer(
        &mut self,
        end: ConnectionId,
        frame: &Bytes,
        cluster: &Cluster,
        clients: &mut Clients,
    ) {
        if let Some((id, note)) = clients.answered(end, frame.clone())
            && let Some(history) = self.history_mut(id)
        {
            match note {
                Note::Answered(number, is_good) => history.answered(number, is_good),
                Note::Repeated(broker, number) => {
                    let broker = cluster.index_of(broker).map(|index| &cluster.brokers[index]);
                    if let Some(disk) = broker.and_then(|broker| broker.disk(id)) {
                        history.repeated(number, disk);
                    }
                }
                Note::ToldLatest(epoch, offset) => history.told_latest(epoch, offset),
            }
        }
    }

    /// Records a consumer's progress.
    pub fn saw_consumed(&mut self, read: &Consumed) {
        let history = self.history_mut(read.partition);
        if let Some(history) = history.filter(|history| !history.is_excused) {
            history.consumed = Some((read.end, read.digest));
        }
    }

    /// Records an unclean shutdown of a broker whose registered epoch was `registered`.
    pub fn saw_unclean_end(&mut self, id: BrokerId, registered: Option<BrokerEpoch>) {
        self.histories_mut().for_each(|history| history.crashed(id, registered));
    }

    /// Forgets the controller's last state, since a restart discards uncommitted changes.
    pub fn forget_decisions(&mut self) {
        self.histories_mut().for_each(|history| history.decided = None);
    }

    /// Waives the partition's durability guarantee before an election that may lose records.
    pub fn excuse(&mut self, id: TopicPartition) {
        self.history_mut(id).into_iter().for_each(History::excuse);
    }
}

/// Checks that a newly appended batch continues its idempotent producer's sequence, with no
/// duplicate and no gap.
///
/// Source: KIP-98 ("Idempotent Producer Guarantees"). The sequence numbers are read from the log
/// itself, not from the brokers' producer state.
fn check_sequence(disk: &Disk, batch: &Batch) -> Result<(), Violation> {
    let Some(header) = sequenced(batch) else { return Ok(()) };
    let before = disk.batches(disk.start(), batch.span.base_offset);
    let mut before = before.rev().filter_map(sequenced);
    let last = before.find(|last| last.producer_id == header.producer_id);
    let expected = last.map_or(0, |last| last.base_sequence + last.record_count);
    let BatchHeader { producer_id, base_sequence, .. } = header;
    let at = batch.span.base_offset;
    expect(base_sequence == expected, "no_duplicate_under_idempotence", || {
        format!("at {at} producer {producer_id} has sequence {base_sequence}, not {expected}")
    })
}

/// Returns whether the log was emptied and restarted at a later offset, and `batch` is its
/// producer's first since then.
fn is_forgotten(disk: &Disk, batch: &Batch) -> bool {
    let producer = |batch| sequenced(batch).map(|header| header.producer_id);
    let mut known = disk.batches(disk.restarted_at, batch.span.base_offset);
    disk.restarted_at > Offset::ZERO && known.all(|other| producer(other) != producer(batch))
}

/// Returns the header of `batch` if an idempotent producer sent it.
fn sequenced(batch: &Batch) -> Option<BatchHeader> {
    record::parse_batch(&batch.bytes).ok().filter(|header| header.producer_id >= 0)
}
