//! The simulated nodes, and the checks that the cluster has healed.

use super::agenda::Node;
use super::broker::Broker;
use super::controller::Controllers;
use super::disk::{self, Disk};
use super::invariants::MachineView;
use super::io::Address;
use super::random::Random;
use super::replica_log::SimLog;
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionRegistration};
use crate::kafka::protocol::partition::Partition;
use crate::kafka::types::{BrokerId, Offset, TopicPartition};

/// All controllers and brokers of a run.
pub struct Cluster {
    /// All voters of the metadata quorum, one of which is the active controller.
    pub controllers: Controllers,
    /// All brokers, running or not.
    pub brokers: Vec<Broker>,
}

impl Cluster {
    /// Returns the active controller's metadata, including uncommitted changes.
    pub fn metadata(&self) -> &ClusterMetadata {
        self.controllers.metadata()
    }

    /// Returns the index of broker `id` in `brokers`.
    pub fn index_of(&self, id: BrokerId) -> Option<usize> {
        self.brokers.iter().position(|broker| broker.id() == id)
    }

    /// Returns the event loop that accepts a connection to `address`. For a broker that is a random
    /// one of its shards, or `None` if it is not running.
    pub fn listening(&self, random: &mut Random, address: Address) -> Option<Node> {
        match address {
            Address::Controller(voter) => Some(Node::controller(voter)),
            Address::Broker(id) => {
                let broker =
                    self.brokers.iter().find(|broker| broker.id() == id && broker.is_up())?;
                let shard = u8::try_from(random.below(broker.shards().count())).unwrap_or(0);
                Some(Node { shard, ..broker.node() })
            }
            Address::Client => None,
        }
    }

    fn machines(&self, id: TopicPartition) -> impl Iterator<Item = &Partition> {
        let replicas = self.brokers.iter().filter_map(move |broker| broker.replica(id));
        replicas.map(|(machine, _)| machine)
    }

    /// Returns the leader's log end offset, if the partition has a leader.
    pub fn leader_end(&self, id: TopicPartition) -> Option<Offset> {
        self.machines(id).find(|machine| machine.is_leader()).map(Partition::log_end_offset)
    }

    /// Returns whether the cluster has fully recovered: every partition has a leader and a full
    /// ISR, its replicas are identical and fully committed, and no log of a deleted topic or a
    /// removed replica is left.
    pub fn is_healed(&self) -> bool {
        self.metadata().partitions().all(|(id, partition)| self.is_partition_healed(id, partition))
            && self
                .brokers
                .iter()
                .all(|broker| broker.stored().all(|id| self.is_assigned(id, broker.id())))
    }

    fn is_assigned(&self, id: TopicPartition, broker: BrokerId) -> bool {
        self.metadata().partition(id).is_some_and(|partition| partition.replicas.contains(&broker))
    }

    fn is_partition_healed(&self, id: TopicPartition, partition: &PartitionRegistration) -> bool {
        let all = partition.replicas.len();
        let replicas =
            self.brokers.iter().filter(|broker| partition.replicas.contains(&broker.id()));
        let replicas: Vec<_> = replicas.filter_map(|broker| broker.replica(id)).collect();
        // Compare only from the highest log start offset: after an election that lost records,
        // replicas may differ below it.
        let starts = replicas.iter().map(|(machine, _)| machine.log_start_offset());
        let start = starts.max().unwrap_or(Offset::ZERO);
        let digest = |disk: &Disk, end| match start {
            Offset::ZERO => disk.digest_at(end),
            _ => {
                Some(disk.batches(start, end).fold(0, |sum, batch| disk::digest(sum, &batch.bytes)))
            }
        };
        let state = |(machine, log): &(&Partition, &SimLog)| {
            let (end, committed) = (machine.log_end_offset(), machine.high_watermark());
            (end == committed, machine.leader_epoch(), digest(log.disk(), end), end)
        };
        let leader = replicas.iter().find(|(machine, _)| machine.is_leader());
        let is_online = |&replica: &BrokerId| {
            let broker = self.metadata().broker(replica);
            broker.is_some_and(|broker| broker.has_online(partition.directory_of(replica)))
        };
        partition.isr.len() == all
            && partition.replicas.iter().all(is_online)
            && partition.elr.is_empty()
            && replicas.len() == all
            && leader.is_some_and(|leader| {
                let healed = state(leader);
                let is_complete = healed.0 && leader.0.committed_isr().len() == all;
                is_complete && replicas.iter().all(|replica| state(replica) == healed)
            })
    }

    /// Returns the total number of records by which replicas trail the longest log of their
    /// partition.
    pub fn lacking_count(&self) -> i64 {
        let lacking = self.metadata().partitions().map(|(id, partition)| {
            let replicas =
                self.brokers.iter().filter(|broker| partition.replicas.contains(&broker.id()));
            let ends: Vec<i64> =
                replicas.map(|broker| broker.disk(id).map_or(0, |disk| disk.end().0)).collect();
            let longest = ends.iter().copied().max().unwrap_or(0);
            ends.iter().map(|end| longest - end).sum::<i64>()
        });
        lacking.sum()
    }

    /// Describes all partitions and replicas, for the report on a cluster that does not heal.
    pub fn describe(&self) -> String {
        let replicas = (0..self.brokers.len()).flat_map(|index| self.describe_replicas(index));
        self.describe_partitions().into_iter().chain(replicas).collect::<Vec<_>>().join(" | ")
    }

    /// Describes each replica that the broker at `index` has open, one per line.
    pub fn describe_replicas(&self, index: usize) -> Vec<String> {
        let broker = &self.brokers[index];
        let lines = self.metadata().partitions().filter_map(|(id, _)| {
            let (machine, _) = broker.replica(id)?;
            let (end, durable) = (machine.log_end_offset(), machine.durable_offset());
            let (broker, seen) = (broker.id(), MachineView::of(machine));
            let partition = id.partition;
            Some(format!(
                "broker {broker} partition {partition}: {end}, durable {durable}, {seen:?}"
            ))
        });
        lines.collect()
    }

    /// Describes each partition in the controller's metadata, one per line.
    pub fn describe_partitions(&self) -> Vec<String> {
        let metadata = self.metadata();
        let active: Vec<BrokerId> = metadata
            .brokers()
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id)
            .collect();
        let line = |(id, partition): (TopicPartition, &PartitionRegistration)| {
            format!("partition {}: {partition:?}; active {active:?}", id.partition)
        };
        metadata.partitions().map(line).collect()
    }
}
