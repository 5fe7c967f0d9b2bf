//! Injects the faults that replace something under the same name: a broker's disk, or the topic.

use std::time::Duration;

use super::{Address, Broker, Call, Cause, Event, Outcome, World, operator};
use crate::cluster::sim::clients::{TOPIC_NAME, successor};
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stored::End;
use crate::kafka::protocol::controller::{Request, TopicSelector};
use crate::kafka::types::{BrokerId, TopicPartition};

impl World<'_> {
    /// Replaces a broker's disk, which counts as an unclean shutdown that loses everything.
    pub(super) fn replace_disk(&mut self, index: usize) -> Outcome {
        let id = self.cluster.brokers[index].id();
        if !self.faults.allows_unclean(self.cluster.metadata(), id) {
            return Ok(());
        }
        self.end_process(index, End::Killed);
        self.cluster.brokers[index].replace_disk();
        self.trace.event(self.agenda.now(), || format!("broker {id} gets an empty disk"));
        self.stats.add(scenarios::DISK_REPLACED, 1);
        self.witness.saw_disk_loss();
        self.note_unclean_end(id);
        self.start_later(id);
        self.check(Cause::Other)
    }

    /// Counts a broker as uncleanly stopped until it has registered its new disk. A registration
    /// that was in flight during the replacement raises the broker epoch, but does not tell the
    /// controller of the loss.
    pub(super) fn note_unregistered_disks(&mut self) {
        for broker in &self.cluster.brokers {
            let known = self.cluster.metadata().broker(broker.id());
            if let Some(known) = known.filter(|known| !known.has_online(broker.directory())) {
                self.faults.ended_uncleanly(known.id, Some(known.epoch));
                self.witness.saw_unclean_end(known.id, Some(known.epoch));
            }
        }
    }

    /// Deletes the topic and creates another of the same name. The clients and the partitions'
    /// recorded histories start over at once, while brokers learn of the change from the metadata
    /// log.
    pub(super) fn recreate_topic(&mut self) -> Outcome {
        let metadata = self.cluster.metadata();
        let brokers: Vec<BrokerId> = self.cluster.brokers.iter().map(Broker::id).collect();
        let can_create = brokers.iter().any(|&id| metadata.is_active(id));
        let Some(old) = metadata.topic_id(TOPIC_NAME).filter(|_| can_create) else { return Ok(()) };
        let topic = successor(old);
        self.trace.event(self.agenda.now(), || format!("the topic is recreated as {topic}"));
        let partitions =
            || operator::partitions(&self.options).map(|id| TopicPartition { topic, ..id });
        self.stats = self.witness.start_over(partitions()).plus(std::mem::take(&mut self.stats));
        self.stats.add(scenarios::TOPIC_RECREATED, 1);
        self.agenda.reset(Address::Client);
        self.clients.start_over(partitions());
        for id in partitions() {
            self.agenda.add(Duration::ZERO, Event::Client(Call::Consume(id)));
        }
        self.administer(Request::DeleteTopics(vec![TopicSelector::Id(old)]))?;
        self.administer(operator::create_topic(&self.options, topic, &brokers))?;
        // Commit immediately, or a controller restart could bring the old topic back.
        self.commit(self.cluster.controllers.life(), self.cluster.metadata().end_offset())
    }
}
