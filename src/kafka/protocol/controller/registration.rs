//! Broker registration and unregistration, and producer id allocation.
//!
//! Source: spec/kip966.md 2.1, spec/kafka-wire.md 2.1.

use super::{Controller, Registration};
use crate::kafka::protocol::metadata::{
    BrokerRegistration, ClusterMetadata, FeatureRange, METADATA_VERSION_FEATURE, Record,
    RegisterBroker,
};
use crate::kafka::types::{BrokerEpoch, BrokerId, ErrorCode, MonotonicTime};

/// The number of producer ids allocated to a broker at a time, as in Kafka.
const PRODUCER_ID_BLOCK: i32 = 1000;

impl Controller {
    pub(super) fn register(
        &mut self,
        now: MonotonicTime,
        registration: Registration,
    ) -> Result<BrokerEpoch, ErrorCode> {
        self.check_registration(now, &registration)?;
        let broker = registration.broker;
        let known = self.cluster.metadata.broker(broker).cloned();
        let same_process = known.filter(|known| known.incarnation == registration.incarnation);
        let record = match same_process {
            Some(known) => {
                self.sessions.hear(broker, now);
                amended(registration, &known)
            }
            None => {
                let epoch = BrokerEpoch(self.cluster.next_offset.0);
                self.cluster.remove_previous_incarnation(&registration);
                self.sessions.begin(broker, now);
                new_registration(registration, epoch)
            }
        };
        let epoch = record.epoch;
        self.cluster.write(Record::RegisterBroker(record));
        self.cluster.reassign_directories(broker);
        Ok(epoch)
    }

    pub(super) fn unregister(&mut self, broker: BrokerId) -> Result<(), ErrorCode> {
        let registration =
            self.cluster.metadata.broker(broker).ok_or(ErrorCode::BrokerIdNotRegistered)?;
        let epoch = registration.epoch;
        // Remove the broker from the ISRs and ELRs even if the ELR feature is disabled, because the
        // partition change clears any leftover ELR.
        self.cluster.leave_isrs_and_elrs(broker, |cluster, id| {
            let rules = cluster.topic_rules(id.topic);
            !rules.is_some_and(|rules| rules.quirks.unregister_keeps_elr)
        });
        self.sessions.end(broker);
        self.cluster.write(Record::UnregisterBroker { broker, epoch });
        Ok(())
    }

    pub(super) fn allocate_producer_ids(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<(i64, i32), ErrorCode> {
        self.cluster.current_registration(broker, epoch)?;
        let first = self.cluster.metadata.next_producer_id();
        let next_producer_id =
            first.checked_add(PRODUCER_ID_BLOCK.into()).ok_or(ErrorCode::UnknownServerError)?;
        self.cluster.write(Record::ProducerIds { broker, epoch, next_producer_id });
        Ok((first, PRODUCER_ID_BLOCK))
    }

    fn check_registration(
        &mut self,
        now: MonotonicTime,
        registration: &Registration,
    ) -> Result<(), ErrorCode> {
        if registration.cluster_id != self.cluster.settings.cluster_id {
            return Err(ErrorCode::InconsistentClusterId);
        }
        let known = self.cluster.metadata.broker(registration.broker);
        let other_process =
            known.is_some_and(|known| known.incarnation != registration.incarnation);
        if other_process && self.sessions.is_live(registration.broker, now) {
            if !registration.is_superseded() {
                self.sessions.note_restart(registration.broker);
            }
            return Err(ErrorCode::DuplicateBrokerRegistration);
        }
        if registration.is_superseded() && !self.sessions.are_all_heard() {
            // A broker that acted on metadata which a rebuild has lost must wait until every
            // unfenced broker has contacted this controller. It retries after this error, and
            // within one session timeout every other broker has either sent a heartbeat or been
            // fenced.
            return Err(ErrorCode::DuplicateBrokerRegistration);
        }
        check_log_dirs(&self.cluster.metadata, registration)?;
        check_features(&self.cluster.metadata, &registration.features)
    }
}

fn check_log_dirs(
    metadata: &ClusterMetadata,
    registration: &Registration,
) -> Result<(), ErrorCode> {
    let dirs = &registration.log_dirs;
    let others = metadata.brokers().filter(|other| other.id != registration.broker);
    let mut owned = others.flat_map(|other: &BrokerRegistration| &other.log_dirs);
    let repeated = (1..dirs.len()).any(|index| dirs[..index].contains(&dirs[index]));
    let reserved = dirs.iter().any(|dir| dir.is_reserved());
    if dirs.is_empty() || repeated || reserved || owned.any(|dir| dirs.contains(dir)) {
        return Err(ErrorCode::InvalidRegistration);
    }
    Ok(())
}

fn check_features(metadata: &ClusterMetadata, features: &[FeatureRange]) -> Result<(), ErrorCode> {
    if !features.iter().any(|feature| feature.name == METADATA_VERSION_FEATURE) {
        return Err(ErrorCode::InvalidRegistration);
    }
    if metadata.features().any(|(name, level)| !supports(features, name, level)) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(())
}

/// Returns whether `features` supports `level` of the named feature. A feature that is not listed
/// is supported only at level 0.
pub(super) fn supports(features: &[FeatureRange], name: &str, level: i16) -> bool {
    let offered = features.iter().find(|feature| feature.name == name);
    offered.map_or(level == 0, |range| (range.min..=range.max).contains(&level))
}

/// Returns the record for a repeated registration of the same incarnation, which keeps its state
/// and epoch and changes no partition (KAFKA-16952).
fn amended(registration: Registration, known: &BrokerRegistration) -> RegisterBroker {
    RegisterBroker {
        fenced: known.fenced,
        in_controlled_shutdown: known.in_controlled_shutdown,
        ..new_registration(registration, known.epoch)
    }
}

fn new_registration(registration: Registration, epoch: BrokerEpoch) -> RegisterBroker {
    RegisterBroker {
        endpoints: registration.endpoints,
        features: registration.features,
        rack: registration.rack,
        log_dirs: registration.log_dirs,
        ..RegisterBroker::new(registration.broker, registration.incarnation, epoch)
    }
}
