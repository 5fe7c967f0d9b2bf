//! Tests that an otherwise healthy cluster makes progress while one fault lasts. The check that a
//! cluster heals after all faults would miss a replica that is stuck only during a fault.
//!
//! | property | what must hold in a partition with enough healthy replicas |
//! |---|---|
//! | `writes_despite_fault` | the partition commits new records |
//! | `joins_despite_fault` | a healthy replica that was stopped gets back into the ISR |

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Action, Address, Node, Outcome, World, not_in_time};
use crate::cluster::shard::{Host, Log};
use crate::cluster::sim::clients::TOPIC_NAME;
use crate::cluster::sim::scenarios;
use crate::kafka::types::{Acks, BrokerId, Offset, TopicPartition};

/// The interval at which each partition gets a record. It exceeds two round trips on a network
/// without faults.
pub(super) const TICK: Duration = Duration::from_millis(30);
/// The most ticks (rounds of one record per partition) before a liveness check fails. They last 12
/// s, which exceeds the longest pause between leader handovers that the earlier faults can build
/// up.
const TICKS_MAX: usize = 400;
/// The delay that the fault of the liveness check adds to a write or a background task. It is twice
/// the interval between records, so that the log start offset moves at least once meanwhile.
const SLOW: Duration = TICK.saturating_mul(2);
/// The number of new records that count as progress, and also the number that each DeleteRecords
/// leaves in the log.
const RECORDS: i64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lasting {
    /// A broker's disk is nearly full, so its logs refuse records.
    DiskOnReserve,
    /// A broker's disk fails every operation that needs space, which may end the process.
    DiskFull,
    /// A broker's writes are slow.
    SlowSyncs,
    /// Each new record is accompanied by a DeleteRecords request, and one broker needs longer than
    /// the interval between records to store a truncation or restart of its log.
    Deletions,
}

impl World<'_> {
    pub(super) fn stay_live(&mut self) -> Outcome {
        use Lasting::{Deletions, DiskFull, DiskOnReserve, SlowSyncs};
        // A full disk may end the process, and ELR feature level 0 tolerates no unclean shutdown.
        let full = if self.options.faults.level_min > 0 { DiskFull } else { DiskOnReserve };
        let fault =
            self.random.faults.pick(&[DiskOnReserve, full, SlowSyncs, Deletions, Deletions]);
        let count = self.cluster.brokers.len();
        let index = self.random.faults.below(count);
        let id = self.cluster.brokers[index].id();
        self.trace.event(self.agenda.now(), || format!("{fault:?} stays on broker {id}"));
        self.lasting = Some((fault, id));
        if let Some(machine) = &self.cluster.brokers[index].machine {
            machine.set_on_reserve(fault == DiskOnReserve);
            machine.drive().set_full(fault == DiskFull);
        }
        let (scenario, unhealthy, joiner) = match fault {
            DiskOnReserve | DiskFull => {
                (scenarios::LASTING_FULL_DISK, Some(id), (index + 1) % count)
            }
            SlowSyncs => (scenarios::LASTING_SLOW_SYNCS, Some(id), (index + 1) % count),
            Deletions => (scenarios::LASTING_DELETIONS, None, index),
        };
        let mut live = self.witness.partitions();
        live.retain(|&partition| self.has_enough_replicas(partition, unhealthy));
        self.stats.add(scenario, live.len() as u64);
        self.require_writes(&live)?;
        self.require_join(&live, joiner)?;
        self.require_writes(&live)?;
        self.lasting = None;
        self.cluster.brokers[index]
            .machine
            .iter()
            .for_each(|machine| machine.set_on_reserve(false));
        self.free_space(id);
        Ok(())
    }

    /// Returns whether partition `id` has at least min ISR replicas besides `unhealthy`, and at
    /// least two, so that one can be stopped.
    pub(super) fn has_enough_replicas(
        &self,
        id: TopicPartition,
        unhealthy: Option<BrokerId>,
    ) -> bool {
        let metadata = self.cluster.metadata();
        metadata.partition(id).is_some_and(|partition| {
            let healthy = partition.replicas.iter().filter(|&&replica| Some(replica) != unhealthy);
            healthy.count()
                >= partition.effective_min_isr(metadata.topic_config(TOPIC_NAME).min_isr).max(2)
        })
    }

    fn high_watermark(&self, id: TopicPartition) -> Offset {
        let replicas = self.cluster.brokers.iter().filter_map(|broker| broker.replica(id));
        replicas.map(|(machine, _)| machine.high_watermark()).max().unwrap_or(Offset::ZERO)
    }

    pub(super) fn require_writes(&mut self, live: &[TopicPartition]) -> Outcome {
        let goal = |&id| {
            let end = self.cluster.leader_end(id).unwrap_or_else(|| self.high_watermark(id));
            (id, end.plus(RECORDS))
        };
        let goals: BTreeMap<_, _> = live.iter().map(goal).collect();
        self.load_until("writes_despite_fault", live, |world| {
            goals.iter().all(|(&id, &goal)| world.high_watermark(id) >= goal)
        })
    }

    fn require_join(&mut self, live: &[TopicPartition], index: usize) -> Outcome {
        let joiner = self.cluster.brokers[index].id();
        let epoch =
            |world: &Self| world.cluster.metadata().broker(joiner).map(|broker| broker.epoch);
        let before = epoch(self);
        self.stop_cleanly(index)?;
        self.load_until("joins_despite_fault", live, |world| {
            let mut partitions =
                live.iter().filter_map(|&id| world.cluster.metadata().partition(id));
            epoch(world) > before
                && partitions.all(|partition| {
                    partition.isr.contains(&joiner) || !partition.replicas.contains(&joiner)
                })
        })
    }

    fn load_until(
        &mut self,
        invariant: &'static str,
        live: &[TopicPartition],
        is_done: impl Fn(&Self) -> bool,
    ) -> Outcome {
        for _ in 0..TICKS_MAX {
            live.iter().for_each(|&id| self.load(id));
            if self.reaches_within(TICK, &is_done)? {
                return Ok(());
            }
        }
        not_in_time(invariant, &self.cluster)
    }

    pub(super) fn load(&mut self, id: TopicPartition) {
        let leader = self.cluster.metadata().partition(id).and_then(|partition| partition.leader);
        let Some(index) = leader.and_then(|leader| self.cluster.index_of(leader)) else { return };
        let (leader, old) = (&self.cluster.brokers[index], self.high_watermark(id).plus(-RECORDS));
        // Delete only up to a batch boundary, because the invariants compare logs there.
        let disk =
            leader.disk(id).filter(|_| matches!(self.lasting, Some((Lasting::Deletions, _))));
        let last = disk.and_then(|disk| disk.batches(Offset::ZERO, old).next_back());
        let (leader, before) = (leader.id(), last.map(|batch| batch.span.end_offset));
        self.with_clients(|clients, io, _, _| {
            before.into_iter().for_each(|before| clients.delete_records(io, id, before, leader));
            clients.write(io, id, (Acks::All, 1), leader);
        });
    }

    /// Returns the delay that the fault of the liveness check adds to an I/O `action` of `node`. It
    /// is zero except for the faulty broker's writes and syncs under `SlowSyncs`.
    pub(super) fn lasting_delay(&self, node: Node, action: &Action) -> Duration {
        if let (Some((Lasting::SlowSyncs, id)), Action::Transfer(transfer)) = (self.lasting, action)
            && node.address == Address::Broker(id)
            && let Some(index) = self.cluster.index_of(id)
            && let Some(machine) = &self.cluster.brokers[index].machine
            && !machine.loops[usize::from(node.shard)].files.borrow().is_read(*transfer)
        {
            return SLOW;
        }
        Duration::ZERO
    }

    /// Returns the delay that the fault of the liveness check adds to the next background jobs of
    /// the broker at `index`. It is zero except for the faulty broker under `Deletions`, while one
    /// of its logs has a truncation or restart that is not stored yet.
    pub(super) fn lasting_job_delay(&self, index: usize) -> Duration {
        let broker = &self.cluster.brokers[index];
        let is_slow = self.lasting == Some((Lasting::Deletions, broker.id()))
            && broker.shards().flat_map(Host::replicas).any(|(.., log)| log.has_pending_cut());
        if is_slow { SLOW } else { Duration::ZERO }
    }
}
