//! Checks each message of a broker as it is sent, since its receiver acts on it. These are
//! properties of `shard`, which executes the state machines' outputs. A false claim that would do
//! harm only after a rare fault is caught here without that fault.
//!
//! | property | what must hold | source |
//! |---|---|---|
//! | `fetches_name_their_life` | a follower's fetch carries its broker epoch | KAFKA-15221; spec/kip966.md 2.3 |
//! | `fetches_are_of_the_role` | a replica fetches only from its current leader, with the current leader epoch | spec/kip966.md 1.2 |
//! | `followers_claim_what_is_durable` | with synced logs, what a follower acknowledges would survive a power failure | spec/kip966.md 5.1 (4) |
//! | `two_fetches_at_most` | a connection has at most two unanswered fetches of a session | `shard::following` |
//! | `roles_follow_registration` | a broker fetches only once it has read its own registration | spec/kip966.md 2.1 |
//! | `joiners_have_epochs` | a proposed ISR carries the broker epoch of each joining replica | KIP-903; spec/kip966.md 2.3 |
//! | `reports_what_all_have_applied` | a heartbeat reports only metadata that every shard of the broker has applied | spec/kip966.md 2.2 |
//! | `clean_mark_comes_last` | the clean shutdown marker is written only after every shard has closed its logs | spec/kip966.md 2.1 |

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::AlterPartitionRequest;

use super::agenda::Agenda;
use super::broker::Broker;
use super::invariants::{Violation, broken, expect};
use super::io::{Action, Address};
use crate::cluster::shard::Host;
use crate::kafka::protocol::fetch_session::SESSIONLESS;
use crate::kafka::protocol::partition::Partition;
use crate::kafka::types::{BrokerId, Offset, PartitionId, TopicId, TopicPartition};
use crate::kafka::wire::{self, FetchRequest, Listener, Request};
use crate::runtime::engine::ConnectionId;

/// Checks the messages that brokers send.
#[derive(Debug, Default)]
pub struct MessageChecks {
    /// The unanswered requests on each connection of a broker. An entry is true for a fetch within
    /// a fetch session, and false for any other request, including acknowledgements and the
    /// requests of a fetch stream.
    unanswered: BTreeMap<ConnectionId, VecDeque<bool>>,
}

impl MessageChecks {
    /// Checks the actions that a broker is about to take.
    ///
    /// # Errors
    /// A message violates a property.
    pub fn listen(
        &mut self,
        broker: &Broker,
        agenda: &Agenda,
        actions: &[Action],
    ) -> Result<(), Violation> {
        for action in actions {
            // Look only at requests. They leave from the node that opened the connection, whose end
            // has an even id.
            if let Action::Send(end, frame) = action
                && end.0 & 1 == 0
                && agenda.node(*end).is_some()
                && let Some(to) = agenda.address(ConnectionId(end.0 | 1))
            {
                self.check_request(broker, (*end, to), frame)?;
            }
        }
        // The clean shutdown marker claims that every log is closed.
        let is_early = broker.is_marked_too_early();
        expect(!is_early, "clean_mark_comes_last", || format!("broker {}", broker.id()))
    }

    fn check_request(
        &mut self,
        broker: &Broker,
        (end, to): (ConnectionId, Address),
        frame: &Bytes,
    ) -> Result<(), Violation> {
        let listener = match to {
            Address::Broker(_) => Listener::Broker,
            Address::Controller(_) => Listener::Controller,
            Address::Client => return Ok(()),
        };
        let Ok((_, request)) = wire::parse_request(listener, frame.clone()) else {
            return broken("requests_make_sense", "a request cannot be read".to_owned());
        };
        let unanswered = self.unanswered.entry(end).or_default();
        let waits = matches!(&request, Request::Fetch(fetch) if fetch.session_epoch != SESSIONLESS);
        let is_third = waits && unanswered.iter().filter(|waits| **waits).count() > 1;
        expect(!is_third, "two_fetches_at_most", || format!("{request:?}"))?;
        unanswered.push_back(waits);
        match request {
            Request::Fetch(fetch) if listener == Listener::Broker => {
                check_fetch(broker, to, &fetch)
            }
            Request::AlterPartition(request) => check_joiners(broker, &request),
            Request::BrokerHeartbeat(heartbeat) => {
                let told = Offset(heartbeat.current_metadata_offset + 1);
                let applied = broker.shards().map(|host| host.metadata().end_offset()).min();
                expect(applied >= Some(told), "reports_what_all_have_applied", || {
                    format!("reported {told}, some loop has {applied:?}")
                })
            }
            _ => Ok(()),
        }
    }

    /// Records that a response has arrived at a broker's connection `end`.
    pub fn answered(&mut self, end: ConnectionId) {
        if let Some(unanswered) = self.unanswered.get_mut(&end) {
            unanswered.pop_front();
        }
    }

    /// Forgets the unanswered requests of the closed connection `end`.
    pub fn closed(&mut self, end: ConnectionId) {
        self.unanswered.remove(&end);
    }
}

/// Checks that a proposed ISR carries the broker epoch of each joining replica. An existing member
/// may lack one, because the leader learns the epoch only from a fetch.
fn check_joiners(broker: &Broker, request: &AlterPartitionRequest) -> Result<(), Violation> {
    for topic in &request.topics {
        for proposed in &topic.partitions {
            let (topic, partition) =
                (TopicId(topic.topic_id.into_bytes()), PartitionId(proposed.partition_index));
            let id = TopicPartition { topic, partition };
            // The proposal may have been queued while disconnected, and be outdated by now.
            let is_current = |machine: &&Partition| {
                let pending = machine.pending_isr();
                pending
                    .is_some_and(|proposal| proposal.partition_epoch.0 == proposed.partition_epoch)
            };
            let machine = broker.replica(id).map(|(machine, _)| machine);
            let Some(machine) = machine.filter(is_current) else {
                continue;
            };
            let known = machine.committed_isr();
            let mut unnamed =
                proposed.new_isr_with_epochs.iter().filter(|member| member.broker_epoch < 0);
            let joiner = unnamed.find(|member| !known.contains(&BrokerId(member.broker_id.0)));
            expect(joiner.is_none(), "joiners_have_epochs", || format!("{joiner:?}"))?;
        }
    }
    Ok(())
}

fn check_fetch(broker: &Broker, to: Address, fetch: &FetchRequest) -> Result<(), Violation> {
    let Some(epoch) = fetch.replica.and_then(|replica| replica.epoch) else {
        return broken("fetches_name_their_life", format!("{:?}", fetch.replica));
    };
    let registered = |host: &Host<_>| host.metadata().broker(broker.id()).map(|own| own.epoch);
    let known = broker.shards().map(registered).max().flatten();
    expect(known >= Some(epoch), "roles_follow_registration", || {
        format!("fetches in epoch {epoch:?}, has read of {known:?}")
    })?;
    for topic in &fetch.topics {
        for asked in &topic.partitions {
            let id = TopicPartition { topic: topic.topic.id, partition: asked.partition };
            // Skip a replica that is not open, since it was closed after the fetch was sent.
            if let Some((machine, _)) = broker.replica(id) {
                let role = (machine.leader().map(Address::Broker), machine.leader_epoch());
                let is_so = role == (Some(to), asked.current_leader_epoch);
                expect(is_so, "fetches_are_of_the_role", || {
                    format!("{to} is asked {asked:?} in {role:?}")
                })?;
            }
            let claimed = asked.durable_offset.unwrap_or(asked.fetch_offset);
            if let Some(log) = broker.replica(id).and_then(|(_, log)| log.stored()) {
                // A follower whose fetch offset runs ahead of its files reports a durable offset of
                // 0, which promises no records.
                let end =
                    (claimed > Offset::ZERO || claimed == asked.fetch_offset).then_some(claimed);
                log.note_reported(asked.log_start_offset.unwrap_or(Offset::ZERO), end);
            }
            let flushed = broker.disk(id).map_or(Offset::ZERO, |disk| disk.flushed_end());
            let is_so = claimed <= flushed || !broker.is_synced();
            expect(is_so, "followers_claim_what_is_durable", || {
                format!("partition {}: {claimed}, not {flushed}", asked.partition)
            })?;
        }
    }
    Ok(())
}
