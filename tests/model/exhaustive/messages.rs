//! Messages of the exhaustive model: what becomes of one that arrives, and of one that is given up.

use ackmark::internals::protocol::broker::IsrProposalsInput;
use ackmark::internals::protocol::controller::{
    AlterPartition, ReplicaLogs, ReplicaLogsAnswer, Request, Response,
};
use ackmark::internals::protocol::partition::{Fetch, FollowerFetch, Input, RequestId};
use ackmark::internals::types::{BrokerEpoch, ErrorCode};

use super::cluster::{Cluster, PARTITION, Packet, broker_of, id};
use super::replica::{Effect, InputData, fetched_input, follower_fetch};

impl Cluster {
    /// Hands a message over; gives the answer to a request.
    pub(super) fn deliver(&mut self, packet: Packet) -> Option<Packet> {
        match packet {
            Packet::Fetch { from, epoch, fetch } => self.serve(from, epoch, fetch, fetch),
            Packet::ReadOn { from, epoch, fetch } => {
                let leader = self.process(broker_of(fetch.leader))?.replica.machine();
                let durable_offset = fetch.durable_offset.max(leader.acknowledged_by(id(from)));
                let read = FollowerFetch { durable_offset, ..fetch };
                match self.serve(from, epoch, fetch, read)? {
                    // It stays parked, and is repeated.
                    Packet::Fetched { answer, batches, .. }
                        if batches.is_empty() && !answer.has_failed() =>
                    {
                        self.send(Packet::ReadOn { from, epoch, fetch });
                        None
                    }
                    response => Some(response),
                }
            }
            Packet::Acknowledge { from, epoch, fetch: call } => {
                let fetch =
                    Fetch { wants_records: false, ..follower_fetch(id(from), Some(epoch), &call) };
                let input =
                    Input::Fetch { request: RequestId(u64::MAX), fetch, deadline: self.now };
                self.step(broker_of(call.leader), input, InputData::Nothing);
                None
            }
            Packet::Fetched { .. } if self.is_behind_another(&packet) => {
                self.send(packet);
                None
            }
            Packet::Alter { from, request } => self.alter(from, request),
            Packet::LateAlter(request) => {
                self.ask(Request::AlterPartition(request));
                None
            }
            Packet::Fetched { to, epoch, fetch, answer, batches } => {
                let last = batches.last().filter(|_| self.left.streams);
                let process = self.process_mut(to).filter(|process| process.epoch == epoch)?;
                let at = process.in_flight.iter().position(|call| *call == fetch)?;
                process.in_flight.remove(at);
                process.in_flight.extend(last.map(|last| fetch.continued(&last.span)));
                let input = fetched_input(&fetch, &answer, &batches);
                self.step(to, input, InputData::Fetched(&batches));
                None
            }
            Packet::AskLog { to, query } => {
                let process = self.process(to);
                let answer = process.map(|process| ReplicaLogsAnswer {
                    broker_epoch: Some(process.epoch),
                    logs: vec![(PARTITION, Ok(process.replica.log()))],
                });
                Some(Packet::LogIs { from: to, query, answer })
            }
            Packet::LogIs { from, query, answer } => {
                let broker = id(from);
                self.ask(Request::ReplicaLogs(ReplicaLogs { query, broker, answer }));
                None
            }
            Packet::Altered { to, epoch, answer } => {
                self.process(to).filter(|process| process.epoch == epoch)?;
                let answer = answer.map(|outcomes| {
                    let outcomes = outcomes.into_iter();
                    outcomes.map(|(id, it)| (id, it.map(|it| it.committed))).collect()
                });
                self.step_proposals(to, IsrProposalsInput::Answered(answer));
                None
            }
        }
    }

    /// Whether `packet` continues a response that is still under way on the same stream.
    pub(super) fn is_behind_another(&self, packet: &Packet) -> bool {
        let Packet::Fetched { to: follower, fetch: later, .. } = packet else { return false };
        self.left.streams
            && self.network.iter().any(|sealed| match &*sealed.packet {
                Packet::Fetched { to, fetch, batches, .. } if to == follower => {
                    batches.last().is_some_and(|last| fetch.continued(&last.span) == *later)
                }
                _ => false,
            })
    }

    /// A leader answers `call`, which it reads as `read`, without parking it.
    pub(super) fn serve(
        &mut self,
        from: usize,
        epoch: BrokerEpoch,
        call: FollowerFetch,
        read: FollowerFetch,
    ) -> Option<Packet> {
        let leader = broker_of(call.leader);
        let now = self.now;
        let process = self.process_mut(leader)?;
        let fetch = follower_fetch(id(from), Some(epoch), &read);
        let request = RequestId(u64::MAX);
        let mut effects = Vec::new();
        let input = Input::Fetch { request, fetch, deadline: now };
        process.replica.step(now, input, InputData::Nothing, &mut effects);
        let mut answered = None;
        for effect in effects {
            if let Effect::Fetched { answer, batches, .. } = effect {
                if let Some(last) = batches.last().filter(|_| self.left.streams) {
                    self.send(Packet::ReadOn { from, epoch, fetch: call.continued(&last.span) });
                }
                answered = Some(Packet::Fetched { to: from, epoch, fetch: call, answer, batches });
            } else {
                self.carry_out(leader, effect);
            }
        }
        answered
    }

    pub(super) fn alter(&mut self, from: usize, request: AlterPartition) -> Option<Packet> {
        let epoch = request.epoch;
        match self.ask(Request::AlterPartition(request)) {
            Some(Response::AlterPartition(answer)) => {
                Some(Packet::Altered { to: from, epoch, answer })
            }
            _ => None,
        }
    }

    pub(super) fn lose_fetch(&mut self, broker: usize) {
        let Some(process) = self.process_mut(broker) else { return };
        let lost = process.in_flight.remove(0);
        let epoch = process.epoch;
        // The answer would come on a connection that is closed.
        self.network.retain(|sealed| {
            let answers = matches!(&*sealed.packet, Packet::Fetched { to, epoch: e, fetch, .. }
                if *to == broker && *e == epoch && *fetch == lost);
            !answers
        });
        let error = ErrorCode::NetworkException;
        let input = Input::FetchFailed { request_leader_epoch: lost.leader_epoch, error };
        self.step(broker, input, InputData::Nothing);
    }

    /// Requests on the old connection may still arrive, at any time; responses do not.
    pub(super) fn reconnect(&mut self, broker: usize) {
        for sealed in self.network.clone() {
            if let Packet::Alter { from, request } = &*sealed.packet
                && *from == broker
            {
                self.send(Packet::LateAlter(request.clone()));
            }
        }
        self.network.retain(|sealed| {
            !matches!(&*sealed.packet, Packet::Alter { from, .. } if *from == broker)
                && !matches!(&*sealed.packet, Packet::Altered { to, .. } if *to == broker)
        });
        self.step_proposals(broker, IsrProposalsInput::Disconnected);
        self.step_proposals(broker, IsrProposalsInput::Connected);
    }

    /// Asked and answered at once, if the leader is there.
    pub(super) fn ask_leader_offsets(&mut self, broker: usize) {
        let Some(machine) = self.process(broker).map(|process| process.replica.machine()) else {
            return;
        };
        let epoch = machine.leader_epoch();
        let leader = machine.leader().and_then(|leader| self.process(broker_of(leader)));
        let leader = leader.map(|process| process.replica.machine()).filter(|it| it.is_leader());
        let input = match (leader, epoch) {
            (Some(leader), _) => Input::LeaderOffsets {
                log_start_offset: leader.log_start_offset(),
                log_end_offset: leader.log_end_offset(),
            },
            (None, Some(epoch)) => Input::FetchFailed {
                request_leader_epoch: epoch,
                error: ErrorCode::NotLeaderOrFollower,
            },
            (None, None) => return,
        };
        self.step(broker, input, InputData::Nothing);
    }
}
