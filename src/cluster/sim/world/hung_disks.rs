//! Runs the brokers' hung-disk check, and tests it on a leader whose disk operations get stuck.
//!
//! | property | what must hold |
//! |---|---|
//! | `hung_disk_is_given_up` | a broker whose records stay undurable is fenced: after `replica.lag.time.max.ms` on a stopped device, and after ten times that on a busy one |
//! | `working_disk_is_kept` | no broker declares its disk hung any earlier, or while no record waits for the disk |

use std::time::Duration;

use super::liveness::TICK;
use super::{Address, Event, Node, Outcome, World, expect};
use crate::cluster::shard::{Host, Log};
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stored::Defect;
use crate::kafka::types::{
    BrokerId, CommitRoute, DurabilityMode, LogLayout, MonotonicTime, Offset, TopicPartition,
};

/// The longest time for which the load runs on a stuck disk. It ends earlier if the broker is
/// fenced.
const LOAD_DURATION: Duration = Duration::from_secs(2);

/// What the device's counters show while the broker's operations are stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Device {
    /// The device completes nothing.
    Stopped,
    /// The device completes nothing, and its counters cannot be read.
    StoppedWithoutCounters,
    /// The device completes other requests, as during a long sync or below a frozen file system.
    Busy,
}

/// A disk that completes none of a broker's operations, except writes into the page cache.
#[derive(Debug)]
pub(super) struct StuckDisk {
    broker: BrokerId,
    device: Device,
    since: MonotonicTime,
    /// How long records may wait for the stuck disk before the broker must give up its partitions.
    wait_max: Duration,
    held: Vec<Event>,
}

impl World<'_> {
    /// Runs the hung-disk check once, as the heartbeat thread of a real broker does.
    pub(super) fn watch_disk(&mut self, node: Node) -> Outcome {
        let interval = self.options.broker.heartbeat_interval;
        let defect = self.storage.and_then(|storage| storage.defect);
        let stuck = self.stuck_disk.as_ref();
        let device = stuck.filter(|stuck| node.address == Address::Broker(stuck.broker));
        let device = device.map(|stuck| stuck.device);
        let Some((index, machine)) = self.machine(node) else { return Ok(()) };
        machine.device_completions += u64::from(device == Some(Device::Busy));
        let has_counters = device != Some(Device::StoppedWithoutCounters)
            && defect != Some(Defect::UnreadDeviceCounters);
        let hang = machine.watch_disk(has_counters, interval);
        let is_hung = hang.is_some() && defect != Some(Defect::HeartbeatsDespiteHang);
        self.agenda.add(interval, Event::WatchDisk(node));
        let Some(host) = self.cluster.brokers[index].running(node) else { return Ok(()) };
        if std::mem::replace(&mut host.place_mut().is_disk_hung, is_hung) == is_hung {
            return Ok(());
        }
        self.trace.event(self.agenda.now(), || format!("{node}: hang of the disk: {hang:?}"));
        if is_hung { self.check_hang(index) } else { Ok(()) }
    }

    /// Checks that a broker that has declared its disk hung is the one whose disk is stuck, and has
    /// waited long enough. It checks nothing while no disk is stuck.
    fn check_hang(&self, index: usize) -> Outcome {
        let Some(stuck) = &self.stuck_disk else { return Ok(()) };
        let (config, id) = (&self.options.broker, self.cluster.brokers[index].id());
        let elapsed = self.agenda.now().since(stuck.since);
        // Allow one interval of the load less, since an operation may have begun just before the
        // disk got stuck.
        let is_due = id == stuck.broker && elapsed + TICK >= stuck.wait_max;
        // Under the journal layout, the broker may rightly be waiting for a journal entry without
        // records, which later records must follow.
        let is_awaited = self.waiting_logs(index).next().is_some()
            || config.storage.layout.under(config.log.durability) == LogLayout::Journal;
        expect(is_due && is_awaited, "working_disk_is_kept", || {
            format!(
                "broker {id} declares its disk hung {elapsed:?} after that of broker {} got stuck \
                 ({:?}); records wait for it: {is_awaited}",
                stuck.broker, stuck.device
            )
        })
    }

    /// Returns `event` unless a stuck disk holds it back. Counts the device's completions.
    pub(super) fn pass_through_disk(&mut self, event: Event) -> Option<Event> {
        let is_cached = self.options.broker.log.durability == DurabilityMode::PageCache;
        let node = match event {
            Event::Job(node, _) => node,
            Event::Transfer(node, _) if !is_cached => node,
            _ => return Some(event),
        };
        if let Some(stuck) = &mut self.stuck_disk
            && node.address == Address::Broker(stuck.broker)
        {
            stuck.held.push(event);
            return None;
        }
        if let Some((_, machine)) = self.machine(node) {
            machine.device_completions += 1;
        }
        Some(event)
    }

    /// Makes the disk of a leader get stuck under load and then recover, and checks that the
    /// cluster copes.
    pub(super) fn survive_stuck_disk(&mut self) -> Outcome {
        let config = &self.options.broker;
        // Skip modes that sync on the event loop's own thread, because a simulated event loop
        // cannot block.
        if config.log.commit_route == CommitRoute::Inline
            && config.log.durability != DurabilityMode::PageCache
        {
            return Ok(());
        }
        let partition = self.random.faults.pick(&self.witness.partitions());
        let leader = self.cluster.metadata().partition(partition).and_then(|state| state.leader);
        let Some(index) = leader.and_then(|id| self.cluster.index_of(id)) else { return Ok(()) };
        let broker = self.cluster.brokers[index].id();
        let devices = [Device::Stopped, Device::StoppedWithoutCounters, Device::Busy, Device::Busy];
        let device = self.random.faults.pick(&devices);
        let (lag_limits, scenario) = match device {
            Device::Busy => (10, scenarios::FENCED_ON_BUSY_DEVICE),
            _ => (1, scenarios::FENCED_ON_STOPPED_DEVICE),
        };
        let (since, wait_max) = (self.agenda.now(), config.replica_lag_time_max * lag_limits);
        self.trace.event(since, || format!("the disk of broker {broker} is stuck: {device:?}"));
        self.stuck_disk = Some(StuckDisk { broker, device, since, wait_max, held: Vec::new() });
        while self.cluster.metadata().is_active(broker)
            && self.agenda.now().since(since) < LOAD_DURATION
        {
            self.witness.partitions().into_iter().for_each(|id| self.load(id));
            self.reaches_within(TICK, |_| false)?;
            self.require_progress_or_fencing(index, wait_max)?;
        }
        if !self.cluster.metadata().is_active(broker) {
            self.stats.add(scenario, 1);
            self.require_writes(&self.partitions_that_moved_from(broker))?;
        }
        self.trace.event(self.agenda.now(), || format!("the disk of broker {broker} recovers"));
        for event in self.stuck_disk.take().into_iter().flat_map(|stuck| stuck.held) {
            self.agenda.add(Duration::ZERO, event);
        }
        self.heal()?;
        self.write_everywhere()
    }

    fn require_progress_or_fencing(&mut self, index: usize, wait_max: Duration) -> Outcome {
        let Some(waiting) = self.waiting_logs(index).next() else { return Ok(()) };
        let broker = self.cluster.brokers[index].id();
        // Allow for the hung-disk check being up to two intervals late, and for a heartbeat sent
        // just before it.
        let fencing =
            3 * self.options.broker.heartbeat_interval + self.options.controller.session_timeout;
        self.run_until("hung_disk_is_given_up", wait_max + fencing, |world| {
            !world.cluster.metadata().is_active(broker)
                || world.waiting_logs(index).all(|log| log != waiting)
        })
    }

    /// Returns the logs of a broker that have undurable records, each with its durable offset.
    fn waiting_logs(&self, index: usize) -> impl Iterator<Item = (TopicPartition, Offset)> {
        let replicas = self.cluster.brokers[index].shards().flat_map(Host::replicas);
        replicas
            .filter(|(.., log)| log.undurable_bytes() > 0)
            .map(|(id, _, log)| (id, log.durable_offset()))
    }

    /// Returns the partitions that have a leader and enough replicas without the fenced `broker`.
    fn partitions_that_moved_from(&self, broker: BrokerId) -> Vec<TopicPartition> {
        let mut partitions = self.witness.partitions();
        partitions.retain(|&id| {
            self.cluster.metadata().partition(id).is_some_and(|state| state.leader.is_some())
                && self.has_enough_replicas(id, Some(broker))
        });
        partitions
    }
}
