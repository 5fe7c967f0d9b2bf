//! Delivers messages to the parts of this shard, and to other shards.

use super::message::{Message, PartitionRequest, PartitionResponse};
use super::remote_wal::{Reply, Routed, StoreEvent, route};
use super::{Context, Host, ShardEnv, cx};
use crate::engine::Io;
use crate::protocol::partition::Input;

impl<P: ShardEnv> Host<P> {
    /// Takes in what parts of this shard have for each other, until nobody has anything, and gives
    /// the rest to the other shards.
    pub(super) fn read_mail(&mut self, io: &mut dyn Io) {
        loop {
            while let Some(message) = self.shard.next_own_mail() {
                self.take(io, message);
            }
            self.requests.answer_fetches(cx!(self, io), &mut self.clients);
            if !self.shard.has_own_mail() {
                break;
            }
        }
        self.send_mail();
    }

    pub(super) fn send_mail(&mut self) {
        for (to, message) in self.shard.take_mail() {
            self.env.post(to, message);
        }
    }

    pub(super) fn take(&mut self, io: &mut dyn Io, message: Message) {
        if self.stopping.has_closed() && !matches!(message, Message::Stopped(_)) {
            return;
        }
        match message {
            Message::Listen(address) => self.listen(io, address),
            Message::Registered(epoch) => {
                self.shard.registered(epoch);
                self.on_store_event(io, StoreEvent::Registered);
            }
            Message::Metadata(records) => {
                self.roles.apply(cx!(self, io), &mut self.replicas, &records);
                self.groups.follow_roles(cx!(self, io), &self.replicas);
            }
            Message::Ask(part, PartitionRequest::Group(id, asked)) => {
                self.groups.ask(cx!(self, io), part, id, *asked);
            }
            Message::Ask(part, PartitionRequest::Groups(id)) => {
                self.groups.list(cx!(self, io), part, id)
            }
            Message::Ask(part, question) => self.replicas.ask(cx!(self, io), part, question),
            Message::Abandoned(part) => self.groups.abandoned(cx!(self, io), part),
            Message::Answer(part, answer) if part.is_of_coordinators() => {
                if let Some((id, start)) = self.groups.answered(cx!(self, io), part, answer) {
                    self.replicas.raise_log_start(cx!(self, io), id, start);
                }
            }
            Message::Found(part, fetched) => self.requests.fetch_sessions.found(part, fetched),
            Message::Answer(part, answer) if part.is_of_store() => {
                let is_committed = matches!(answer, PartitionResponse::Produced(Ok(_), _));
                self.on_store_event(io, StoreEvent::Replied(Reply::Announced { is_committed }));
            }
            Message::Objects(event) => self.on_store_event(io, event),
            Message::Moved(part, marks) => self.requests.fetch_sessions.moved(part, marks),
            Message::Finish(part) => self.replicas.finish_fetch(cx!(self, io), part),
            Message::Answer(part, answer) => {
                self.requests.gather(cx!(self, io), &mut self.clients, part, answer);
            }
            Message::Forwarded(part, response) => {
                let clients = &mut self.clients;
                self.requests.forwarded(cx!(self, io), clients, part, response.map(|it| *it));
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
                    self.following.read(cx!(self, io), &mut self.replicas, number, result);
                }
            },
            Message::Stop => self.stop(io),
            Message::Close => self.stopping.begin(&mut self.shard),
            Message::Stopped(logs) => self.stopping.other_stopped(cx!(self, io), logs),
        }
    }

    /// Asked to stop: shard 0 first hands its leaderships over (controlled shutdown) and then closes;
    /// the others close at its word.
    fn stop(&mut self, io: &mut dyn Io) {
        match &mut self.link {
            Some(link) => link.begin_shutdown(cx!(self, io)),
            None => self.stopping.begin(&mut self.shard),
        }
    }
}
