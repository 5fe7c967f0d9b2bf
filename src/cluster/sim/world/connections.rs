//! Delivers packets to nodes, and performs their network and disk requests.

use std::io;
use std::time::Duration;

use bytes::BytesMut;

use super::disks::CALM_DELAY_MAX;
use super::{Action, Address, Node, Outcome, World};
use crate::cluster::sim::agenda::{Event, Packet};
use crate::cluster::sim::faults::Fault;
use crate::cluster::sim::invariants::Cause;
use crate::cluster::sim::{scenarios, trace};
use crate::kafka::types::DurabilityMode;
use crate::kafka::wire::{self, ApiKey};
use crate::runtime::engine::{CloseReason, ConnectionId, Event as NodeEvent};

/// The longest simulated duration of a disk read of old records.
const READ_DELAY_MAX: Duration = Duration::from_millis(20);
/// The longest simulated duration of a flush.
const FLUSH_DELAY_MAX: Duration = Duration::from_millis(6);
/// The longest simulated time until the operating system writes dirty pages back, in page-cache
/// mode.
const WRITE_BACK_DELAY_MAX: Duration = Duration::from_millis(300);

impl World<'_> {
    pub(super) fn arrive(&mut self, end: ConnectionId, packet: Packet) -> Outcome {
        let ends = [end, ConnectionId(end.0 ^ 1)].map(|end| self.agenda.address(end));
        self.trace.event(self.agenda.now(), || {
            let what = trace::packet(&packet, end.0 & 1 == 1);
            match ends {
                [Some(to), Some(from)] => format!("{to} <- {from}: {what}"),
                _ => what,
            }
        });
        let (node, event) = match packet {
            Packet::Open => {
                let random = &mut self.random.network;
                let listening = ends[0].and_then(|at| self.cluster.listening(random, at));
                match listening {
                    Some(node) => self.agenda.accept(random, end, node),
                    None => self.agenda.hang_up(random, end),
                }
                (listening, NodeEvent::Accepted { connection: end })
            }
            Packet::Accept => (self.agenda.node(end), NodeEvent::Connected { connection: end }),
            Packet::Frame(frame) => {
                self.witness.message_checks.answered(end);
                if wire::streamed_after(&frame).is_some() {
                    self.stats.add(scenarios::STREAMED, 1);
                }
                let (frame, received) = (BytesMut::from(&frame[..]), self.agenda.now());
                (self.agenda.node(end), NodeEvent::Frame { connection: end, frame, received })
            }
            Packet::Close => {
                self.witness.message_checks.closed(end);
                let reason = CloseReason::Orderly;
                (self.agenda.close(end), NodeEvent::Closed { connection: end, reason })
            }
        };
        node.map_or(Ok(()), |node| self.deliver(node, event))
    }

    /// Delivers an event to a node.
    pub(super) fn deliver(&mut self, node: Node, event: NodeEvent) -> Outcome {
        match node.address {
            Address::Broker(_) => self.with_shard(node, |host, io| host.on_event(io, event)),
            Address::Controller(voter) => {
                self.with_controllers(|controllers, out| controllers.on_event(voter, event, out))
            }
            Address::Client => {
                if let Some(read) = self.clients.on_event(event) {
                    self.witness.saw_consumed(&read);
                }
                self.check(Cause::Other)
            }
        }
    }

    /// Performs the I/O that a node requested.
    pub(super) fn perform(&mut self, node: Node, actions: Vec<Action>) {
        for action in actions {
            let extra = self.lasting_delay(node, &action);
            let (agenda, random) = (&mut self.agenda, &mut self.random);
            match action {
                Action::Connect(end, socket) => {
                    agenda.open(&mut random.network, end, node, Address::of(socket));
                    // Controllers connect only to query replica logs, and those requests time out.
                    if let Address::Controller(_) = node.address {
                        self.stats.add("questions for logs", 1);
                        agenda.add(self.options.call_timeout, Event::GiveUp(end));
                    }
                }
                Action::Send(end, frame) => {
                    if agenda.node(end).is_none() {
                        continue;
                    }
                    let other = ConnectionId(end.0 ^ 1);
                    if agenda.address(other) == Some(Address::Client) {
                        let clients = &mut self.clients;
                        self.witness.saw_answer(other, &frame, &self.cluster, clients);
                    }
                    // Recognise an AlterPartition request: requests leave from the connection's end
                    // with the even id, and begin with their API key.
                    let key = ApiKey::AlterPartition.code().to_be_bytes();
                    let is_proposal = end.0 & 1 == 0 && frame.starts_with(&key);
                    if is_proposal
                        && self.injects_faults
                        && self.faults.fires(Fault::LateAlterPartition)
                    {
                        self.stats.add("late AlterPartition requests", 1);
                        agenda.strand(end, frame, self.faults.outage(&mut random.faults));
                        continue;
                    }
                    agenda.send(&mut random.network, end, Packet::Frame(frame));
                }
                Action::Close(end) => agenda.give_up(&mut random.network, end),
                Action::Write(operation) => {
                    let delay = random.disk.operation(match self.options.broker.log.durability {
                        DurabilityMode::PageCache => WRITE_BACK_DELAY_MAX,
                        _ => FLUSH_DELAY_MAX,
                    });
                    let (result, completed) = (Ok(()), agenda.now().plus(delay));
                    let event = NodeEvent::Written { operation, result, completed };
                    agenda.add(delay, Event::Done(node, event));
                }
                Action::Transfer(transfer) => {
                    let storage = self.storage.filter(|_| self.injects_faults);
                    let longest = storage.map_or(CALM_DELAY_MAX, |run| run.write_delay_max);
                    agenda.add(
                        extra + random.disk.operation(longest),
                        Event::Transfer(node, transfer),
                    );
                }
                Action::Read(operation) => {
                    let result = if self.injects_faults && self.faults.fires(Fault::ReadError) {
                        self.stats.add("failed disk reads", 1);
                        Err(io::Error::from_raw_os_error(libc::EIO))
                    } else {
                        Ok(BytesMut::new())
                    };
                    let event = NodeEvent::Read { operation, result };
                    agenda.add(random.disk.operation(READ_DELAY_MAX), Event::Done(node, event));
                }
            }
        }
    }
}
