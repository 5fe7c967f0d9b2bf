//! Tests two lasting faults at once: a leader's disk fills while followers are already full or
//! unreachable (silent). No process ends and the leader is not fenced, so any change of leader is
//! the brokers' own choice.
//!
//! | property | what must hold |
//! |---|---|
//! | `successor_is_alive` | leadership does not go to a silent broker |
//! | `successor_holds_records` | the next leader has the previous leader's whole log |
//! | `writes_despite_fault` | with min ISR healthy replicas, the partition commits new records |

use super::liveness::TICK;
use super::{Address, Outcome, World, expect};
use crate::cluster::sim::clients::TOPIC_NAME;
use crate::cluster::sim::options::VOTERS;
use crate::cluster::sim::scenarios;
use crate::kafka::protocol::controller::{AlterPartition, Notice, Request};
use crate::kafka::types::{Acks, BrokerId, TopicPartition};

/// The number of ticks (intervals of the load) between the followers' fault and the leader's. The
/// first tick may only open a connection, and by the end of the second the followers' last requests
/// have arrived.
const TICKS_BETWEEN_FAULTS: usize = 2;
/// The number of ticks (intervals of the load) for which the leader's disk is full while its
/// followers are full or unreachable. They take 600 ms, which exceeds the session timeout, after
/// which an unreachable broker cannot become leader.
const TICKS_WITH_BOTH: usize = 20;

impl World<'_> {
    pub(super) fn survive_two_faults(&mut self) -> Outcome {
        let id = self.random.faults.pick(&self.witness.partitions());
        let metadata = self.cluster.metadata();
        let Some(partition) = metadata.partition(id) else { return Ok(()) };
        let min_isr = partition.effective_min_isr(metadata.topic_config(TOPIC_NAME).min_isr);
        let Some(leader) = partition.leader else { return Ok(()) };
        let mut faulty = partition.replicas.clone();
        faulty.retain(|&replica| replica != leader);
        let follower_count = faulty.len();
        if follower_count == 0 {
            return Ok(());
        }
        if self.random.faults.chance(500) {
            faulty = vec![self.random.faults.pick(&faulty)];
        }
        let (scenario, full, silent): (_, &[BrokerId], &[BrokerId]) =
            match self.random.faults.chance(500) {
                true => (scenarios::FULL_BESIDE_FULL, &faulty, &[]),
                false => (scenarios::FULL_BESIDE_SILENT, &[], &faulty),
            };
        self.stats.add(scenario, 1);
        self.trace.event(self.agenda.now(), || {
            format!("{full:?} stay full and {silent:?} silent, then leader {leader} fills")
        });
        let links = self.links_of(silent);
        self.agenda.cut(&links);
        self.set_on_reserve(full, true);
        // Write nothing while followers are unreachable, so that they still look like fully
        // caught-up successors.
        if silent.is_empty() {
            self.watch_successors(id, silent, TICKS_BETWEEN_FAULTS)?;
        } else {
            self.reaches_within(TICK, |_| false)?;
        }
        self.set_on_reserve(&[leader], true);
        self.watch_successors(id, silent, TICKS_WITH_BOTH)?;
        if follower_count - faulty.len() >= min_isr {
            self.require_writes(&[id])?;
        }
        self.set_on_reserve(&[full, &[leader]].concat(), false);
        self.agenda.mend(&mut self.random.network, links);
        self.heal()?;
        self.write_everywhere()
    }

    /// Returns the links between `brokers` and all other nodes.
    fn links_of(&self, brokers: &[BrokerId]) -> Vec<(Address, Address)> {
        let nodes = self.cluster.brokers.iter().map(|broker| broker.node().address);
        let mut links = Vec::new();
        for node in nodes.chain((0..VOTERS).map(Address::Controller)) {
            for &broker in brokers {
                links.extend([(Address::Broker(broker), node), (node, Address::Broker(broker))]);
            }
        }
        links
    }

    fn set_on_reserve(&self, brokers: &[BrokerId], is_on_reserve: bool) {
        for broker in self.cluster.brokers.iter().filter(|broker| brokers.contains(&broker.id())) {
            broker.machine.iter().for_each(|machine| machine.set_on_reserve(is_on_reserve));
        }
    }

    /// Returns the request by which `broker` hands partition `id` to another ISR member without
    /// having heard from it. Only the injected bug `Defect::BlindHandover` does so; otherwise the
    /// result is `None`.
    fn blind_offer(&self, id: TopicPartition, broker: BrokerId) -> Option<Request> {
        let machine = self.cluster.brokers[self.cluster.index_of(broker)?].machine.as_ref()?;
        if !machine.hands_over_blindly() {
            return None;
        }
        let metadata = self.cluster.metadata();
        let (partition, epoch) = (metadata.partition(id)?, metadata.broker(broker)?.epoch);
        let &next = partition.isr.iter().find(|&&member| member != broker)?;
        let proposals = vec![(id, Notice::handover(partition.partition_epoch, vec![(next, None)]))];
        Some(Request::AlterPartition(AlterPartition { broker, epoch, proposals }))
    }

    /// Sends an `acks=1` record at every tick, and checks each change of leader.
    fn watch_successors(
        &mut self,
        id: TopicPartition,
        silent: &[BrokerId],
        ticks: usize,
    ) -> Outcome {
        let leader_of = |world: &Self| world.cluster.metadata().partition(id)?.leader;
        for _ in 0..ticks {
            let Some(leader) = leader_of(self) else { break };
            self.with_clients(|clients, io, _, _| clients.write(io, id, (Acks::Leader, 1), leader));
            if let Some(offer) = self.blind_offer(id, leader) {
                self.administer(offer)?;
            }
            self.reaches_within(TICK, |world| leader_of(world) != Some(leader))?;
            let Some(next) = leader_of(self).filter(|&next| next != leader) else { continue };
            let [had, has] = [leader, next].map(|broker| {
                Some(self.cluster.brokers[self.cluster.index_of(broker)?].disk(id)?.end())
            });
            let what = || format!("{leader} at {had:?} hands over to {next} at {has:?}");
            expect(!silent.contains(&next), "successor_is_alive", what)?;
            expect(has >= had, "successor_holds_records", what)?;
        }
        Ok(())
    }
}
