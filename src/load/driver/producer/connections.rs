//! Chooses the connection on which each partition sends.
//!
//! The producer opens the configured number of connections to every leader. If the leader has at
//! least as many partitions, each partition keeps one connection. If it has fewer, the connections
//! are divided among the partitions, and a partition with several uses them round-robin. Requests
//! on different connections can overtake each other, so where order matters (with idempotence, or
//! in a cell whose logs are verified) a partition changes its connection only when it has nothing
//! in flight.

use std::collections::{BTreeMap, VecDeque};

use crate::kafka::types::{BrokerId, ProducerId};
use crate::load::client::link::Link;
use crate::load::driver::metadata::View;
use crate::runtime::engine::Io;
use crate::runtime::measure::evidence::ProducerEvidence;

use super::{Channel, Producer, Sequence, Source, Turns};

impl Producer {
    /// Assigns the partitions to connections to their leaders, opening those that are missing.
    pub fn apply(&mut self, io: &mut dyn Io, view: &View, id: Option<ProducerId>) {
        if let Source::Accumulated(accumulator) = &mut self.source {
            accumulator.set_leaders(&view.leaders);
        }
        self.rules.request.version = view.versions.produce;
        for channel in &mut self.channels {
            channel.has_partitions = false;
            channel.turns.clear();
        }
        let mut by_leader: BTreeMap<BrokerId, Vec<(usize, Option<usize>)>> = BTreeMap::new();
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            if let Some(id) = id {
                partition.sequence.get_or_insert_with(|| Sequence::new(id));
            }
            partition.turn = None;
            partition.spare.clear();
            let previous = partition.channel.take();
            if let Some(leader) = view.leaders.get(index).copied().flatten()
                && self.source.writes_to(index)
            {
                by_leader.entry(leader).or_default().push((index, previous));
            }
        }
        let count = self.rules.connections;
        for (leader, led) in by_leader {
            let Some(address) = view.address_of(leader) else { continue };
            let known = self.channels.iter().position(|channel| channel.broker == leader);
            let first = known.unwrap_or(self.channels.len());
            if known.is_none() {
                let open = |_| Channel::new(leader, view.connect(&mut *io, leader, address));
                self.channels.extend((0..count).map(open));
                self.dialled.extend(
                    self.channels[first..].iter().filter_map(|channel| channel.link.connection()),
                );
            }
            for channel in &mut self.channels[first..first + count] {
                assert_eq!(channel.broker, leader, "the connections to a leader are adjacent");
                view.redirect(io, &mut channel.link, leader, address);
                channel.has_partitions = true;
            }
            for (rank, &(index, previous)) in led.iter().enumerate() {
                let mut own: VecDeque<usize> =
                    (first + rank % count..first + count).step_by(led.len()).collect();
                let kept = own.iter().position(|&channel| Some(channel) == previous);
                own.rotate_left(kept.unwrap_or(0));
                let partition = &mut self.partitions[index];
                partition.awaits_view = false;
                partition.channel = own.pop_front();
                partition.in_flight_max = match own.len() {
                    0 => usize::MAX,
                    spare => self.rules.spread_batches_max.max(spare + 1),
                };
                partition.spare = own;
                self.reschedule(index);
            }
        }
    }

    /// Moves partition `index` to its next connection that can take a request, if there is one.
    pub(super) fn rotate(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        debug_assert!(
            !self.rules.keeps_order || partition.in_flight == 0,
            "a batch on another connection could overtake those in flight"
        );
        let is_free = |&spare: &usize| {
            let channel = &self.channels[spare];
            channel.link.up().is_some() && channel.in_flight.len() < self.rules.window
        };
        let Some((current, next)) = partition.channel.zip(partition.spare.iter().position(is_free))
        else {
            return;
        };
        if let Some(turn) = partition.turn.take() {
            self.channels[current].turns.remove(index, turn);
        }
        partition.channel = partition.spare.remove(next);
        partition.spare.push_back(current);
        self.reschedule(index);
    }

    /// Counts a batch of partition `index` as no longer in flight, after it completed or failed. A
    /// partition with several connections then moves to the next one: once it has nothing in flight
    /// if order matters, and otherwise if the current connection is at its in-flight limit.
    pub(super) fn on_batch_ended(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        partition.in_flight -= 1;
        partition.close_gap();
        let Some(current) = partition.channel.filter(|_| !partition.spare.is_empty()) else {
            return;
        };
        let moves_on = match self.rules.keeps_order {
            true => partition.in_flight == 0,
            false => self.channels[current].in_flight.len() >= self.rules.window,
        };
        if moves_on {
            self.rotate(index);
        }
        self.reschedule(index);
    }

    /// Adds connection `index` to those that are polled, until it is idle again.
    pub(super) fn activate(&mut self, index: usize) {
        if !std::mem::replace(&mut self.channels[index].is_active, true) {
            self.active.push_back(index);
        }
    }

    pub(in crate::load::driver) fn evidence(&self) -> ProducerEvidence {
        let used = |leader: &[Channel]| leader.iter().filter(|one| one.was_used).count();
        let used = self.channels.chunks(self.rules.connections).map(used);
        ProducerEvidence {
            sockets: self.by_connection.len(),
            used_per_leader: used.filter(|&used| used > 0).collect(),
            was_held_back: self
                .evidence
                .was_held_back
                .max(self.rules.backpressure.as_ref().map(|_| false)),
            ..self.evidence.clone()
        }
    }
}

impl Channel {
    fn new(broker: BrokerId, link: Link) -> Channel {
        Channel {
            broker,
            link,
            established: None,
            in_flight: VecDeque::new(),
            has_partitions: false,
            turns: Turns::default(),
            is_socket_full: false,
            is_active: false,
            was_used: false,
        }
    }

    /// Returns whether this connection has nothing to send, no request that could time out, and no
    /// need to reconnect.
    pub(super) fn is_idle(&self) -> bool {
        self.turns.next().is_none() && self.in_flight.is_empty() && self.link.reopen_at().is_none()
    }
}
