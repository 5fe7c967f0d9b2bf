//! Watches a cluster from the client's side: the topic's leaders and ISRs, the brokers'
//! responsiveness, and the bytes queued in the network.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::time::Duration;

use crossbeam::channel::{Receiver, unbounded};
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

use super::broker_probes::BrokerProbes;
use crate::analysis::results::client_view::{
    BrokerEvent, BrokerView, ClientView, LeaderRecords, Refusal, SmallestIsr,
};
use crate::harness::deployment::System;
use crate::harness::machine::samplers::send_queues::SendQueues;
use crate::kafka::types::{Acks, BrokerId, ErrorCode, MonotonicTime};
use crate::load::client::blocking::Client;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::clock;
use crate::runtime::measure::evidence::LoadEvidence;
use crate::runtime::measure::threads::Periodic;

/// The interval between Metadata requests. An ISR shrink that is reversed within this time may be
/// missed.
const METADATA_INTERVAL: Duration = Duration::from_millis(500);
const QUEUE_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a Metadata request, after which the next broker is asked.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The most characters of a broker's error message that are kept.
const MESSAGE_LENGTH_MAX: usize = 160;

pub(crate) struct ClientWatch {
    threads: Periodic,
    /// Receives the observed leader and ISR changes, once, when the threads end.
    changes: Receiver<Changes>,
    transit_bytes: Receiver<(MonotonicTime, u64)>,
    /// The probes of the individual brokers, which run only against an existing cluster.
    probes: Option<BrokerProbes>,
    acks: Acks,
    late_limit: Duration,
}

/// When each broker was first seen to lose a leadership or to leave an ISR, and how small an ISR got.
#[derive(Default)]
struct Changes {
    known: BTreeMap<i32, MetadataResponsePartition>,
    /// For each broker, the number of partitions that it led when they were first seen, and those
    /// partitions' in-sync followers.
    led: BTreeMap<i32, (u32, BTreeSet<i32>)>,
    deposed: BTreeMap<i32, MonotonicTime>,
    dropped: BTreeMap<i32, MonotonicTime>,
    /// For each partition with a leader, the size of its ISR and when that size was first seen.
    sizes: BTreeMap<i32, (u32, MonotonicTime)>,
    smallest_isr: Option<SmallestIsr>,
}

impl Changes {
    fn observe(&mut self, partition: MetadataResponsePartition, now: MonotonicTime) {
        if let Some(before) = self.known.get(&partition.partition_index) {
            if before.leader_id != partition.leader_id && before.leader_id.0 >= 0 {
                self.deposed.entry(before.leader_id.0).or_insert(now);
            }
            // Consider only brokers that are still replicas, because removal by a reassignment is
            // not an ISR shrink.
            let members = partition.replica_nodes.iter().filter(|id| before.isr_nodes.contains(id));
            for broker in members.filter(|id| !partition.isr_nodes.contains(id)) {
                self.dropped.entry(broker.0).or_insert(now);
            }
        } else if partition.leader_id.0 >= 0 {
            let (count, followers) = self.led.entry(partition.leader_id.0).or_default();
            *count += 1;
            followers.extend(
                partition.isr_nodes.iter().filter(|id| **id != partition.leader_id).map(|id| id.0),
            );
        }
        self.observe_size(&partition, now);
        self.known.insert(partition.partition_index, partition);
    }

    fn observe_size(&mut self, partition: &MetadataResponsePartition, now: MonotonicTime) {
        if partition.leader_id.0 < 0 {
            self.sizes.remove(&partition.partition_index);
            return;
        }
        let replicas = partition.isr_nodes.len() as u32;
        let size = self.sizes.entry(partition.partition_index).or_insert((replicas, now));
        if size.0 != replicas {
            *size = (replicas, now);
        }
        let seen = SmallestIsr { replicas, longest_ms: now.since(size.1).as_millis() as u64 };
        self.smallest_isr = Some(self.smallest_isr.map_or(seen, |known| known.worse(seen)));
    }
}

impl ClientWatch {
    pub(crate) fn start(
        system: &System,
        spec: &CellSpec,
        late_limit: Duration,
    ) -> io::Result<ClientWatch> {
        let (access, topic) = (system.access(), TopicName(spec.topic.clone().into()));
        let mut servers = vec![system.bootstrap()];
        let mut probes = None;
        if let System::External(external) = system {
            servers.extend(external.broker_addresses());
            probes = Some(BrokerProbes::start(&access, &external.endpoints(), late_limit)?);
        }
        let (mut threads, mut seen, mut client) = (Periodic::default(), Changes::default(), None);
        let mut poll = move || {
            let connect =
                || Client::connect_as(&access, &servers[0].to_string(), REQUEST_TIMEOUT).ok();
            client = client.take().or_else(connect);
            let response =
                client.as_mut().and_then(|client| client.metadata(Some(vec![topic.clone()])).ok());
            if response.is_none() {
                client = None;
                servers.rotate_left(1);
            }
            response
                .into_iter()
                .flat_map(|response| response.topics)
                .flat_map(|topic| topic.partitions)
        };
        // A send fails only after the watch was dropped, when nobody wants the result.
        let (sender, changes) = unbounded();
        threads.add("metadata", METADATA_INTERVAL, move |is_last| {
            poll().for_each(|partition| seen.observe(partition, clock::now()));
            if is_last {
                let _ = sender.send(std::mem::take(&mut seen));
            }
        })?;
        let ((sender, transit_bytes), mut queues) = (unbounded(), SendQueues::default());
        threads.add("send-queues", QUEUE_INTERVAL, move |_| {
            if let Some(bytes) = queues.transit_bytes() {
                let _ = sender.send((clock::now(), bytes));
            }
        })?;
        Ok(ClientWatch { threads, changes, transit_bytes, probes, acks: spec.acks, late_limit })
    }

    pub(crate) fn finish(self, measured: &Range<MonotonicTime>, load: &LoadEvidence) -> ClientView {
        let producer = &load.producer;
        let probed = self.probes.map(|probes| probes.finish(measured)).unwrap_or_default();
        drop(self.threads);
        let Changes { led, deposed, dropped, smallest_isr, .. } =
            self.changes.try_recv().unwrap_or_default();
        let event = |(broker, at): (i32, MonotonicTime)| BrokerEvent {
            broker,
            second: at.max(measured.start).since(measured.start).as_secs(),
        };
        let samples = self.transit_bytes.try_iter().filter(|(at, _)| measured.contains(at));
        let samples: Vec<_> = samples.map(|(_, bytes)| bytes as f64).collect();
        let leaders = producer.by_leader.iter().map(|(broker, counts)| LeaderRecords {
            broker: broker.0,
            records: counts.records,
            late_records: counts.late_records,
        });
        let mut brokers: BTreeMap<_, _> =
            probed.into_iter().map(|view| (view.broker, view)).collect();
        for (broker, (count, followers)) in led {
            let view = brokers
                .entry(broker)
                .or_insert_with(|| BrokerView { broker, ..BrokerView::default() });
            view.led_partitions = count;
            view.late_seconds =
                producer.by_leader.get(&BrokerId(broker)).map_or(0, |counts| counts.late_seconds);
            if self.acks == Acks::All {
                view.awaited_followers.extend(followers);
            }
        }
        let printable = |text: &String| -> String {
            text.replace(char::is_control, " ").chars().take(MESSAGE_LENGTH_MAX).collect()
        };
        let refusals = producer.refusals.iter().map(|(code, (batches, message))| Refusal {
            error: ErrorCode::from_code(*code).to_string(),
            message: message.as_ref().map(printable),
            batches: *batches,
        });
        ClientView {
            brokers: brokers.into_values().collect(),
            late_limit_ms: 1e3 * self.late_limit.as_secs_f64(),
            refusals: refusals.collect(),
            first_loss: producer.first_loss.map(|(_, code)| ErrorCode::from_code(code).to_string()),
            driver_cpus: Some(load.threads.cpus),
            fastest_response_ms: producer.fastest_response.map(|took| 1e3 * took.as_secs_f64()),
            records_for_other_readers: Some(load.consumer.records_for_other_readers)
                .filter(|records| *records > 0),
            throttled_fetches: load.consumer.throttle.responses,
            leaders: leaders.collect(),
            leader_changes: deposed.into_iter().map(event).collect(),
            isr_shrinks: dropped.into_iter().map(event).collect(),
            smallest_isr,
            throttled_responses: producer.throttle.responses,
            longest_throttle_ms: producer.throttle.longest_ms,
            transit_bytes: (!samples.is_empty())
                .then(|| samples.iter().sum::<f64>() / samples.len() as f64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reassignment_is_no_shrink_and_a_lost_leader_is_named() {
        let mut changes = Changes::default();
        let states: [(i32, &[i32], &[i32]); 5] = [
            (1, &[1, 2, 3], &[1, 2, 3]),
            (1, &[1, 2, 3, 4], &[1, 2, 3]),
            (1, &[1, 2, 4], &[1, 2, 4]),
            (-1, &[1, 2, 4], &[2, 4]),
            (2, &[1, 2, 4], &[1, 2, 4]),
        ];
        for (at, (leader, replicas, isr)) in (0..).zip(states) {
            let ids = |ids: &[i32]| ids.iter().map(|id| (*id).into()).collect();
            let partition = MetadataResponsePartition::default()
                .with_leader_id(leader.into())
                .with_replica_nodes(ids(replicas))
                .with_isr_nodes(ids(isr));
            changes.observe(partition, MonotonicTime(at));
        }
        let only_the_first = BTreeMap::from([(1, MonotonicTime(3))]);
        assert_eq!([&changes.deposed, &changes.dropped], [&only_the_first; 2]);
    }

    #[test]
    fn the_smallest_isr_is_timed_without_its_breaks_and_only_under_a_leader() {
        let mut changes = Changes::default();
        let states: [(i32, i32); 9] =
            [(1, 3), (1, 1), (1, 1), (1, 2), (1, 1), (1, 1), (1, 1), (-1, 0), (1, 1)];
        for (second, (leader, replicas)) in (0..).zip(states) {
            let partition = MetadataResponsePartition::default()
                .with_leader_id(leader.into())
                .with_isr_nodes((1..=replicas).map(Into::into).collect());
            changes.observe(partition, MonotonicTime(second * 1_000_000_000));
        }
        assert_eq!(changes.smallest_isr, Some(SmallestIsr { replicas: 1, longest_ms: 2_000 }));
    }
}
