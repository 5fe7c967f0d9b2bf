//! A snapshot: the shortest metadata log that produces the current state.
//!
//! Its offsets rise, with gaps, up to the last offset of the log it replaces. A node that replays
//! it ends in the same state as one that read the whole log, and continues with the next record.

use std::collections::{BTreeMap, BTreeSet};

use super::METADATA_VERSION_FEATURE;
use super::cluster::ClusterMetadata;
use super::record::{Record, RegisterBroker};
use super::registration::BrokerRegistration;
use crate::kafka::types::{BrokerEpoch, BrokerId, Offset, TopicPartition};

impl ClusterMetadata {
    /// Returns metadata records, each with an offset, that rebuild this state from empty, including
    /// [`ClusterMetadata::last_offset`] and the offsets of the broker registrations.
    ///
    /// Broker registrations keep their original offsets, and all other records take the lowest
    /// unused ones. There are always enough, since each item originally took a record of its own.
    /// If the last offset stays unused, a redundant feature level record fills it.
    pub fn to_records(&self) -> Vec<(Offset, Record)> {
        let Some(last) = self.last_offset else { return Vec::new() };
        let mut records: BTreeMap<Offset, Record> = self
            .brokers
            .values()
            .map(|broker| (broker.registration_offset, registration_record(broker)))
            .collect();
        let taken: BTreeSet<Offset> = records.keys().copied().collect();
        let mut free = (0..).map(Offset).filter(|offset| !taken.contains(offset));
        let rest = self.unregistered_records();
        records.extend(free.by_ref().zip(rest));
        records.entry(last).or_insert_with(|| Record::FeatureLevel {
            name: METADATA_VERSION_FEATURE.to_owned(),
            level: self.feature(METADATA_VERSION_FEATURE),
        });
        assert!(
            records.keys().next_back() == Some(&last),
            "the snapshot has more records than the log that it replaces"
        );
        records.into_iter().collect()
    }

    /// Returns all records but registrations, in an order in which they can be applied.
    fn unregistered_records(&self) -> impl Iterator<Item = Record> {
        let features = self
            .features
            .iter()
            .map(|(name, &level)| Record::FeatureLevel { name: name.clone(), level });
        let producer_ids = (self.next_producer_id > 0).then_some(Record::ProducerIds {
            // The metadata does not keep which broker got the last block of producer ids, so -1
            // stands in for it.
            broker: BrokerId(-1),
            epoch: BrokerEpoch(-1),
            next_producer_id: self.next_producer_id,
        });
        let topics = self.topics.values().flat_map(|topic| {
            let partitions = topic.partitions.iter().map(|(&partition, registration)| {
                let id = TopicPartition { topic: topic.id, partition };
                Record::Partition(id, registration.clone())
            });
            let topic = Record::Topic { name: topic.name.clone(), id: topic.id };
            std::iter::once(topic).chain(partitions)
        });
        let configs = self.configs.iter().flat_map(|(resource, values)| {
            values.iter().map(|(name, value)| Record::Config {
                resource: resource.clone(),
                name: name.clone(),
                value: Some(value.clone()),
            })
        });
        features.chain(producer_ids).chain(topics).chain(configs)
    }
}

fn registration_record(broker: &BrokerRegistration) -> Record {
    Record::RegisterBroker(RegisterBroker {
        broker: broker.id,
        incarnation: broker.incarnation,
        epoch: broker.epoch,
        endpoints: broker.endpoints.clone(),
        features: broker.features.clone(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs.clone(),
    })
}

#[cfg(test)]
mod tests;
