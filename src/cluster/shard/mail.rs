//! Delivers messages to the components of this shard, and to other shards.

use super::message::{Message, Part, PartitionRequest, PartitionResponse, Sender};
use super::remote_wal::{Reply, Routed, StoreEvent, route};
use super::roles::NO_EPOCH;
use super::{Context, Host, ShardEnv, cx};
use crate::kafka::protocol::partition::Input;
use crate::kafka::wire::Response;
use crate::runtime::engine::Io;

impl<P: ShardEnv> Host<P> {
    /// Delivers the messages for this shard until none is left, and then posts those for other
    /// shards.
    #[inline]
    pub(super) fn deliver_messages(&mut self, io: &mut dyn Io) {
        if !self.shard.local_mail.is_empty() || !self.shard.remote_mail.is_empty() {
            self.deliver_all(io);
        }
    }

    #[inline(never)]
    fn deliver_all(&mut self, io: &mut dyn Io) {
        while let Some(message) = self.shard.local_mail.pop_front() {
            self.deliver(io, message);
        }
        self.send_mail();
    }

    #[inline]
    pub(super) fn send_mail(&mut self) {
        if self.shard.remote_mail.is_empty() {
            return;
        }
        for (to, message) in self.shard.remote_mail.drain(..) {
            self.env.post(to, message);
        }
    }

    pub(super) fn deliver(&mut self, io: &mut dyn Io, message: Message) {
        if self.stopping.has_closed() && !matches!(message, Message::Stopped(_)) {
            return;
        }
        match message {
            Message::Answer(part, response) => self.on_partition_response(io, part, response),
            Message::Found(read, fetched) => self.fetches.sessions.complete_read(read, fetched),
            Message::Ask(
                part,
                request @ (PartitionRequest::Produce(_) | PartitionRequest::Fetch(_)),
            ) => self.replicas.dispatch(cx!(self, io), part, request),
            message => self.deliver_other(io, message),
        }
    }

    /// Delivers the less frequent messages. This function is not inlined, to
    /// keep the machine code of the request path compact.
    #[inline(never)]
    fn deliver_other(&mut self, io: &mut dyn Io, message: Message) {
        match message {
            Message::Listen(address) => self.listen(io, address),
            Message::Registered(NO_EPOCH) => self.on_halt(io),
            Message::Registered(epoch) => {
                self.shard.registered(epoch);
                self.on_store_event(io, StoreEvent::Registered);
            }
            Message::Metadata(_) if self.shard.is_halted => {}
            Message::Metadata(records) => {
                self.roles.apply(cx!(self, io), &mut self.replicas, &records);
                self.following.close_moved(cx!(self, io));
                self.groups.follow_roles(cx!(self, io), &self.replicas);
            }
            Message::Ask(part, PartitionRequest::Group(id, request)) => {
                self.groups.on_request(cx!(self, io), part, id, *request);
            }
            Message::Ask(part, PartitionRequest::Groups(id)) => {
                self.groups.list(cx!(self, io), part, id);
            }
            Message::Ask(part, request) => self.replicas.dispatch(cx!(self, io), part, request),
            Message::Answer(..) | Message::Found(..) => self.deliver(io, message),
            Message::Finish(part) => self.replicas.finish_fetch(cx!(self, io), part),
            Message::Moved(read, offsets) => self.fetches.sessions.update_offsets(read, offsets),
            Message::Abandoned(part) => self.groups.abandoned(cx!(self, io), part),
            Message::Objects(event) => self.on_store_event(io, event),
            Message::Forwarded(part, response) => {
                self.on_controller_response(io, part, response.map(|boxed| *boxed));
            }
            Message::Decided { id, proposal, decision, sent } => {
                self.replicas.decided(
                    cx!(self, io),
                    id,
                    sent,
                    match decision {
                        Ok(committed) => Input::IsrCommitted { proposal, committed },
                        Err(error) => Input::IsrRefused { proposal, error },
                    },
                );
                self.groups.follow_roles(cx!(self, io), &self.replicas);
            }
            Message::ToController(message) => {
                if let Some(link) = &mut self.link {
                    link.take(cx!(self, io), message);
                }
            }
            Message::Store(answer) => match route(answer) {
                Routed::Leader(reply) => self.on_store_event(io, StoreEvent::Replied(reply)),
                Routed::Follower { number, result } => {
                    self.following.on_object_read(
                        cx!(self, io),
                        &mut self.replicas,
                        number,
                        result,
                    );
                }
            },
            Message::Stop => self.stop(io),
            Message::Close => self.stopping.begin(&mut self.shard),
            Message::Stopped(logs) => self.stopping.other_stopped(cx!(self, io), logs),
        }
    }

    fn on_partition_response(&mut self, io: &mut dyn Io, part: Part, response: PartitionResponse) {
        match (part.sender, response) {
            (Sender::Produce, PartitionResponse::Produced(result, stamps)) => {
                self.produces.complete_part(cx!(self, io), &mut self.clients, part, result, stamps);
            }
            (Sender::FullFetch, PartitionResponse::Fetched(fetched)) => {
                self.fetches.complete_part(cx!(self, io), &mut self.clients, part, fetched);
            }
            (Sender::Client, response) => {
                self.requests.gather(cx!(self, io), &mut self.clients, part, response);
            }
            (Sender::Coordinator, response) => {
                if let Some((id, start)) = self.groups.on_response(cx!(self, io), part, response) {
                    self.replicas.raise_log_start(cx!(self, io), id, start);
                }
            }
            (Sender::Store, PartitionResponse::Produced(result, _)) => {
                let reply = Reply::Announced { is_committed: result.is_ok() };
                self.on_store_event(io, StoreEvent::Replied(reply));
            }
            _ => self.shard.fail_invariant("a partition's response does not match its request"),
        }
    }

    fn on_controller_response(&mut self, io: &mut dyn Io, part: Part, response: Option<Response>) {
        let cx = cx!(self, io);
        match part.sender {
            Sender::Client => self.requests.forwarded(cx, &mut self.clients, part, response),
            Sender::Coordinator => self.requests.offsets_topic.created(cx, response.as_ref()),
            // The remote WAL's request to create, delete or elect a leader of the topic that
            // announces its objects needs no response: its next attempt checks the metadata for the
            // outcome.
            Sender::Store => {}
            Sender::Produce | Sender::FullFetch | Sender::FetchSession => {
                cx.shard.fail_invariant("the controller responded to a produce or fetch");
            }
        }
    }

    /// Begins the shutdown. Shard 0 first hands over the broker's leaderships (controlled
    /// shutdown), and then stops the other shards.
    fn stop(&mut self, io: &mut dyn Io) {
        match &mut self.link {
            Some(link) => link.begin_shutdown(cx!(self, io)),
            None => self.stopping.begin(&mut self.shard),
        }
    }
}
