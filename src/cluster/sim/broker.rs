//! A simulated broker: its persistent state, and a process that runs the real [`crate::cluster::shard`] in a
//! simulated environment.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::agenda::Node;
use super::clients::{TOPIC_NAME, is_under_load};
use super::disk::Disk;
use super::io::Address;
use super::log::ModelLog;
use super::options::Options;
use super::random::Random;
use super::replica_log::SimLog;
use super::retention::Archive;
use super::stored::{End, Machine, StorageRun, StoredPlace};
use crate::cluster::object_storage;
use crate::cluster::shard::{
    self, ControllerLink, Host, HostError, Message, Opened, ShardEnv, ShardId,
};
use crate::cluster::storage::{FinishedRead, StorageError};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::{EarlierRun, VouchedLog};
use crate::kafka::protocol::metadata::{ClusterMetadata, DirectoryId, IncarnationId, Record};
use crate::kafka::protocol::partition::Partition;
use crate::kafka::protocol::remote_wal::event::METADATA_TOPIC;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ClockId, LeaderEpoch, MonotonicTime, Offset, TopicPartition,
};
use crate::runtime::engine::Io;
use crate::runtime::measure::traffic::Traffic;

/// The simulated environment (logs, clock and outgoing messages) of one shard, which is an event
/// loop of a broker.
pub(super) struct SimEnv {
    config: Arc<BrokerConfig>,
    /// The logs of this shard's partitions that are not open.
    disks: BTreeMap<TopicPartition, Disk>,
    /// Outgoing messages for other shards.
    pub mail: Vec<(ShardId, Message)>,
    /// Outgoing requests for the object store.
    pub asked: Vec<object_storage::Request>,
    /// The epoch in the clean shutdown marker, once written.
    mark: Option<BrokerEpoch>,
    /// The latest protocol error that closed a connection.
    pub misunderstood: Option<String>,
    events: (),
    traffic: Traffic,
    archive: Archive,
    /// The virtual wall clock.
    pub wall_ms: i64,
    /// The real storage code on a simulated disk; `None` if the run uses in-memory model logs.
    pub stored: Option<StoredPlace>,
    /// Whether the hung-disk check last found the disk hung. Only shard 0 sets this.
    pub is_disk_hung: bool,
}

impl SimEnv {
    /// Creates the environment of a shard whose logs are `disks`.
    pub fn new(config: Arc<BrokerConfig>, disks: BTreeMap<TopicPartition, Disk>) -> SimEnv {
        SimEnv {
            config,
            disks,
            mail: Vec::new(),
            asked: Vec::new(),
            mark: None,
            misunderstood: None,
            events: (),
            traffic: Traffic::default(),
            archive: Archive::default(),
            wall_ms: 0,
            stored: None,
            is_disk_hung: false,
        }
    }
}

impl ShardEnv for SimEnv {
    type Log = SimLog;
    type Events = ();

    fn post(&mut self, to: ShardId, message: Message) {
        self.mail.push((to, message));
    }

    fn open_log(
        &mut self,
        id: TopicPartition,
        name: &str,
        io: &mut dyn Io,
    ) -> Result<Opened<SimLog>, StorageError> {
        if let Some(stored) = &mut self.stored {
            let log = stored.open_log(id, &mut self.disks, io)?.map(Box::new);
            return Ok(log.map_or(Opened::NotServed, |log| Opened::Log(SimLog::Stored(log))));
        }
        // Real log directories are named by topic name, so the log of a deleted topic of that name
        // would be in the way. Make opening an in-memory model log fail in that case too.
        let is_in_the_way = |other: &&TopicPartition| {
            is_under_load(other.topic) && other.topic != id.topic && other.partition == id.partition
        };
        if let Some(other) = self.disks.keys().find(is_in_the_way).filter(|_| name == TOPIC_NAME) {
            return Err(StorageError::TopicId {
                path: name.into(),
                found: other.topic,
                expected: id.topic,
            });
        }
        let disk = self.disks.remove(&id).unwrap_or_default();
        let log = ModelLog::open(id, disk, &self.config.log, self.archive.clone());
        Ok(Opened::Log(SimLog::Model(Box::new(log))))
    }

    fn stored_logs(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        match &mut self.stored {
            Some(stored) => {
                stored.give_up_yielded(&mut self.disks);
                stored.logs.stored_logs(is_own)
            }
            None => Ok(self.disks.keys().copied().collect()),
        }
    }

    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        let Some(stored) = &mut self.stored else {
            self.disks.remove(&id);
            return Ok(());
        };
        stored.give_up(id, &mut self.disks);
        stored.logs.delete_stored_log(id)
    }

    /// Moves the unopened log of `id`, whose topic the controllers do not know, to `stray/`. Only
    /// runs on real storage get here: runs with in-memory model logs take no metadata snapshots and
    /// lose no committed metadata, so they never have such a log.
    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        let Some(stored) = &mut self.stored else {
            unreachable!("{id:?} is taken for a log of an unknown topic")
        };
        // The simulated metadata log loses nothing, so the unknown replica is obsolete and its
        // records need not survive.
        stored.give_up(id, &mut self.disks);
        stored.logs.set_stored_log_aside(id)
    }

    fn adding_replica(&mut self, id: TopicPartition, metadata_end: Offset) {
        self.stored.iter_mut().for_each(|stored| stored.logs.adding_replica(id, metadata_end));
    }

    fn expect_epoch(&mut self, current: LeaderEpoch) {
        self.stored.iter_mut().for_each(|stored| stored.logs.expect_epoch(current));
    }

    fn last_replica_added_at(&self) -> Offset {
        self.stored.as_ref().map_or(Offset::ZERO, |stored| stored.logs.last_replica_added_at())
    }

    fn copy_metadata(&mut self, metadata: &ClusterMetadata, added: Option<&[(Offset, Record)]>) {
        if let Some(stored) = &mut self.stored {
            stored.yield_early_if_defective(metadata, self.config.node_id);
            stored.logs.copy_metadata(metadata, added);
        }
    }

    fn yield_logs(&mut self, keeps: &dyn Fn(TopicPartition) -> bool) -> Result<(), HostError> {
        self.stored.iter_mut().try_for_each(|stored| stored.yield_logs(keeps))
    }

    fn is_superseded(&self, id: TopicPartition) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.logs.is_superseded(id))
    }

    fn adopt_log(&mut self, id: TopicPartition) -> Result<(), StorageError> {
        self.stored.iter_mut().try_for_each(|stored| stored.adopt_log(id))
    }

    fn set_metadata_outdated(&mut self) {
        self.stored.iter_mut().for_each(|stored| stored.logs.set_metadata_outdated());
    }

    fn is_drive_hung(&self) -> bool {
        self.is_disk_hung
    }

    fn start_writes(
        &mut self,
        _: TopicPartition,
        log: &mut SimLog,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        match (&mut self.stored, log) {
            (Some(stored), SimLog::Stored(log)) => stored.start_writes(log, io, next_operation),
            (_, log) => shard::Log::start_writes(log, io, next_operation),
        }
    }

    fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        self.stored.as_mut().map_or(Ok(()), |stored| stored.logs.commit(io, ready))
    }

    fn take_read(&mut self) -> Option<FinishedRead> {
        self.stored.as_ref()?.logs.shard_storage().take_read()
    }

    fn begin_delete(
        &mut self,
        _: TopicPartition,
        log: &mut SimLog,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        match (&mut self.stored, log) {
            (Some(stored), SimLog::Stored(log)) => stored.begin_delete(log, io),
            _ => Ok(()),
        }
    }

    fn close_logs(
        &mut self,
        logs: Vec<(TopicPartition, SimLog)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        let mut real = Vec::new();
        for (id, log) in logs {
            let mut disk = log.disk().clone();
            match log {
                SimLog::Model(_) => disk.flush(disk.end()),
                SimLog::Stored(log) => real.push((id, log.log)),
            }
            self.disks.insert(id, disk);
        }
        self.stored.as_mut().map_or_else(Vec::new, |stored| stored.logs.close_logs(real, io))
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms
    }

    fn listening(&mut self, _: SocketAddr) -> Result<(), HostError> {
        Ok(())
    }

    fn mark_clean(&mut self, epoch: BrokerEpoch, _: &[VouchedLog]) -> Result<(), HostError> {
        // Leave no clean shutdown marker if a log could not be opened, since the marker cannot
        // vouch for it.
        let is_complete =
            self.stored.iter().all(|stored| stored.logs.open_replicas().are_complete());
        self.mark = is_complete.then_some(epoch);
        Ok(())
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    fn ask_store(&mut self, request: object_storage::Request) {
        self.asked.push(request);
    }

    fn events(&mut self) -> &mut () {
        &mut self.events
    }

    fn log(&mut self, _line: fmt::Arguments<'_>) {}

    fn on_protocol_error(&mut self, what: fmt::Arguments<'_>) {
        self.misunderstood = Some(what.to_string());
    }
}

/// A broker with or without a running process.
pub(super) struct Broker {
    config: Arc<BrokerConfig>,
    controller_silence_max: Duration,
    /// The logs while no process is running.
    disks: BTreeMap<TopicPartition, Disk>,
    /// The broker epoch in the clean shutdown marker, if the last process left one.
    mark: Option<BrokerEpoch>,
    /// The running process's shards; empty while the broker is down.
    shards: Vec<Host<SimEnv>>,
    /// The number of times that the process has started.
    starts: u32,
    archive: Archive,
    /// The number of disk replacements so far.
    replacements: u32,
    early_roles: bool,
    /// The simulated machine and disk, if the run uses the real storage code instead of model logs.
    pub machine: Option<Machine>,
    /// The time at which the broker's disk last stopped being full.
    pub space_freed_at: Option<MonotonicTime>,
}

impl Broker {
    /// Creates a broker that has never run.
    pub fn new(
        id: BrokerId,
        options: &Options,
        storage: Option<&StorageRun>,
        archive: &Archive,
    ) -> Broker {
        let listen = Address::Broker(id).socket();
        let rack = options.broker.replication.has_store().then(|| format!("az{id}"));
        let config = Arc::new(BrokerConfig { node_id: id, listen, rack, ..options.broker.clone() });
        Broker {
            machine: storage.map(|run| Machine::new(&config, run, archive.clone())),
            space_freed_at: None,
            config,
            controller_silence_max: options.controller_silence_max,
            disks: BTreeMap::new(),
            mark: None,
            shards: Vec::new(),
            starts: 0,
            archive: archive.clone(),
            replacements: 0,
            early_roles: options.faults.early_roles,
        }
    }

    /// Returns the broker's id.
    pub fn id(&self) -> BrokerId {
        self.config.node_id
    }

    /// Returns the first event loop of the current process.
    pub fn node(&self) -> Node {
        Node { address: Address::Broker(self.id()), life: self.starts, shard: 0 }
    }

    /// Returns whether the broker's process is running.
    pub fn is_up(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Returns whether the broker's durability mode counts records as durable only after a sync.
    pub fn is_synced(&self) -> bool {
        self.config.log.durability.is_synced()
    }

    /// Returns the shard of `node`, if it belongs to the current process and is still running.
    pub fn running(&mut self, node: Node) -> Option<&mut Host<SimEnv>> {
        let host = self.shards.get_mut(usize::from(node.shard));
        host.filter(|host| node.life == self.starts && !host.is_finished())
    }

    /// Returns the shards of the running process.
    pub fn shards(&self) -> impl Iterator<Item = &Host<SimEnv>> {
        self.shards.iter()
    }

    /// Returns whether the clean shutdown marker exists while a shard still has open logs.
    pub fn is_marked_too_early(&self) -> bool {
        let is_marked = self.shards.iter().any(|host| host.place().mark.is_some());
        is_marked && self.shards.iter().any(|host| !host.is_finished())
    }

    /// Returns the state machine and the log of replica `id`, if the running process has opened it.
    pub fn replica(&self, id: TopicPartition) -> Option<(&Partition, &SimLog)> {
        let mut replicas = self.shards.iter().flat_map(Host::replicas);
        replicas.find(|(found, ..)| *found == id).map(|(_, machine, log)| (machine, log))
    }

    /// Returns the log of replica `id`, whether or not it is open.
    pub fn disk(&self, id: TopicPartition) -> Option<&Disk> {
        let open = self.replica(id).map(|(_, log)| log.disk());
        let unopened = || self.shards.iter().find_map(|host| host.place().disks.get(&id));
        open.or_else(unopened).or_else(|| self.disks.get(&id))
    }

    /// Starts a process, consuming the clean shutdown marker. The caller must then start each
    /// shard.
    pub fn start(&mut self) -> Result<(), StorageError> {
        let stored = self.machine.as_mut().map(|machine| machine.start(self.mark.is_some()));
        let mut stored = stored.transpose()?.into_iter().flatten();
        self.starts += 1;
        let mut disks = std::mem::take(&mut self.disks);
        let mark = self.mark.take();
        for shard in 0..self.config.shards {
            let owned = |id: &TopicPartition| {
                let name = if is_under_load(id.topic) { TOPIC_NAME } else { METADATA_TOPIC };
                usize::from(shard::shard_of(name, id.partition, &self.config).0) == shard
            };
            let (own, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
                disks.into_iter().partition(|(id, _)| owned(id));
            disks = others;
            let place = SimEnv {
                archive: self.archive.clone(),
                stored: stored.next(),
                ..SimEnv::new(self.config.clone(), own)
            };
            let id = ShardId(u8::try_from(shard).unwrap_or(u8::MAX));
            let link = (id == ShardId::FIRST).then(|| self.link(mark));
            self.shards.push(Host::new(id, self.config.clone(), ClockId(0), place, link));
        }
        if self.early_roles {
            self.shards.iter_mut().for_each(Host::take_roles_early);
        }
        Ok(())
    }

    fn link(&self, previous_epoch: Option<BrokerEpoch>) -> ControllerLink {
        let id = u128::from(self.id().0.unsigned_abs()) << 96;
        let incarnation = IncarnationId((id | u128::from(self.starts)).to_be_bytes());
        let mut registration = shard::registration(&self.config, incarnation, self.directory());
        registration.previous_epoch = previous_epoch;
        let earlier_run = self.machine.as_ref().map_or(EarlierRun::Unknown, Machine::earlier_run);
        ControllerLink::new(&self.config, registration, self.controller_silence_max)
            .after(earlier_run)
    }

    /// Returns the directory id of the broker's current disk.
    pub fn directory(&self) -> DirectoryId {
        // Kafka reserves the lowest directory ids.
        let id = u128::from(self.id().0.unsigned_abs()) << 96;
        DirectoryId((id | u128::from(self.replacements)).to_be_bytes())
    }

    /// Replaces the disk of a stopped broker with an empty one.
    pub fn replace_disk(&mut self) {
        self.disks.clear();
        self.machine.iter_mut().for_each(Machine::erase);
        self.mark = None;
        self.replacements += 1;
    }

    /// Returns the partitions for which the running process has a log, open or not.
    pub fn stored(&self) -> impl Iterator<Item = TopicPartition> {
        let open = self.shards.iter().flat_map(Host::replicas).map(|(id, ..)| id);
        let models = self.shards.iter().filter(|_| self.machine.is_none());
        let unopened = models.flat_map(|host| host.place().disks.keys().copied());
        open.chain(unopened).chain(self.machine.iter().flat_map(Machine::stored))
    }

    /// Returns the process's exit result, if it has finished or failed.
    pub fn end(&self) -> Option<Result<(), &HostError>> {
        let failure = self.shards.iter().find_map(Host::failure).map(Err);
        failure.or_else(|| self.shards.first()?.is_finished().then_some(Ok(())))
    }

    /// Returns whether the last process left a clean shutdown marker.
    pub fn has_mark(&self) -> bool {
        self.mark.is_some()
    }

    /// Ends the process. Returns the number of batches that its logs lose.
    pub fn end_process(&mut self, end: End, random: &mut Random) -> usize {
        let was_up = self.is_up();
        for host in self.shards.drain(..) {
            let (place, logs) = host.dismantle();
            self.mark = self.mark.or(place.mark);
            self.disks.extend(place.disks);
            self.disks.extend(logs.into_iter().map(|(id, log)| (id, log.into_disk())));
        }
        let end = if end == End::Clean && !self.has_mark() { End::Killed } else { end };
        match &mut self.machine {
            Some(machine) if was_up => machine.end(end, &mut self.disks),
            None if end == End::PowerLoss => self.lose_unflushed(random),
            _ => 0,
        }
    }

    /// Simulates a power failure: each log keeps only a prefix of its unflushed batches. Returns
    /// the number lost.
    fn lose_unflushed(&mut self, random: &mut Random) -> usize {
        let lost = self.disks.values_mut().map(|disk| {
            let unflushed = disk.unflushed_count();
            let kept = if random.chance(300) { 0 } else { random.below(unflushed + 1) };
            disk.lose_unflushed(kept);
            unflushed - kept
        });
        lost.sum()
    }
}
