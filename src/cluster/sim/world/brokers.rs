//! Delivers events to simulated brokers, and starts and ends their processes.

use std::time::Duration;

use super::store::STORE_DELAY_MAX;
use super::{Node, Outcome, SimIo, World, broken};
use crate::cluster::shard::{Host, HostError, Message};
use crate::cluster::sim::agenda::Event;
use crate::cluster::sim::broker::SimEnv;
use crate::cluster::sim::invariants::Cause;
use crate::cluster::sim::io::Address;
use crate::cluster::sim::stored::{End, Machine};
use crate::cluster::sim::{scenarios, trace};
use crate::kafka::types::BrokerId;

impl World<'_> {
    /// Runs one iteration of a broker's event loop (a shard), unless its process has ended.
    pub(super) fn with_shard(
        &mut self,
        node: Node,
        act: impl FnOnce(&mut Host<SimEnv>, &mut SimIo<'_>),
    ) -> Outcome {
        let Address::Broker(id) = node.address else { return Ok(()) };
        let Some(index) = self.cluster.index_of(id) else { return Ok(()) };
        let broker = &mut self.cluster.brokers[index];
        let _mounted = broker.machine.as_ref().map(|machine| machine.drive().mount());
        broker.machine.iter().for_each(Machine::attach_activity);
        let Some(host) = broker.running(node) else { return Ok(()) };
        host.place_mut().wall_ms = (self.agenda.now().0 / 1_000_000) as i64;
        let mut io = self.agenda.io();
        io.files = host.place().stored.as_ref().map(|stored| stored.files.clone());
        act(host, &mut io);
        let mut has_committed = false;
        // A leader may commit in the very step in which it closes its logs.
        host.on_batch_end_with(&mut io, |host| {
            for (id, machine, log) in host.replicas().filter(|(_, machine, _)| machine.is_leader())
            {
                has_committed |= self.witness.saw_commit(id, machine.high_watermark(), log.disk());
            }
        });
        if has_committed && host.replicas().next().is_none() {
            self.stats.add(scenarios::COMMIT_WHILE_STOPPING, 1);
        }
        let actions = io.actions;
        let mail = std::mem::take(&mut host.place_mut().mail);
        let asked = std::mem::take(&mut host.place_mut().asked);
        let storage = host.place().stored.as_ref().and_then(|stored| stored.logs.deadline());
        let deadline = host.deadline().into_iter().chain(storage).min();
        let deadline = deadline.filter(|_| !host.is_finished());
        self.check_storage()?;
        let broker = &self.cluster.brokers[index];
        // Handle a storage failure before the usual checks: the failed broker's log may disagree
        // with its state machine, and the broker sends nothing more.
        if let (Some(_), Some(Err(HostError::Storage(error)))) = (&broker.machine, broker.end()) {
            self.judge_storage_error(index, &format!("{error:?}"))?;
            self.trace.detail(|| format!("broker {id} fails for lack of space"));
            return self.end_uncleanly(index, false);
        }
        self.witness.saw_step(broker, &actions, &self.agenda)?;
        if self.options.broker.replication.has_store() {
            self.store.saw_step(self.agenda.now(), broker, &actions, &self.agenda)?;
        }
        self.perform(node, actions);
        self.schedule_background(index);
        self.agenda.post(&mut self.random.network, node, mail);
        for request in asked {
            self.trace.detail(|| trace::request(&request));
            let luck = (&mut self.random.disk, self.agenda.store_fails_per_mille());
            let answer =
                self.store.answer(self.agenda.now(), luck, (id, &self.cluster), request)?;
            let delay = self.random.disk.operation(STORE_DELAY_MAX);
            self.agenda.add(delay, Event::Mail(node, Message::Store(answer)));
        }
        if let Some(deadline) = deadline {
            self.agenda.wake(node, deadline);
        }
        self.trace.details(|| self.cluster.describe_replicas(index));
        self.check(Cause::Other)?;
        self.end_if_wanted(index)
    }

    fn end_if_wanted(&mut self, index: usize) -> Outcome {
        let id = self.cluster.brokers[index].id();
        match self.cluster.brokers[index].end() {
            None => Ok(()),
            // The controller assigned a new broker epoch to the running broker, which exits. That
            // counts as an unclean shutdown.
            Some(Err(HostError::EpochChanged { .. })) => self.end_uncleanly(index, false),
            Some(Err(error)) => broken("log_follows_machine", format!("broker {id}: {error}")),
            Some(Ok(())) => {
                self.trace.detail(|| format!("broker {id} stops cleanly"));
                self.end_process(index, End::Clean);
                if !self.cluster.brokers[index].has_mark() {
                    self.note_unclean_end(id);
                }
                self.start_later(id);
                Ok(())
            }
        }
    }

    /// Ends a broker's process and closes its connections. Returns the number of batches lost.
    pub(super) fn end_process(&mut self, index: usize, end: End) -> usize {
        let broker = &mut self.cluster.brokers[index];
        let lost_count = broker.end_process(end, &mut self.random.disk);
        self.agenda.end_process(&mut self.random.network, broker.node().address);
        lost_count
    }

    /// Starts every broker that is not running.
    pub(super) fn start_brokers(&mut self) {
        for broker in &self.cluster.brokers {
            self.agenda.add(Duration::ZERO, Event::StartBroker(broker.id()));
        }
    }

    pub(super) fn start_broker(&mut self, id: BrokerId) -> Outcome {
        let Some(index) = self.cluster.index_of(id) else { return Ok(()) };
        if self.cluster.brokers[index].is_up() || self.held_down.contains(&id) {
            return Ok(());
        }
        self.trace.event(self.agenda.now(), || format!("broker {id} starts"));
        self.note_start(index);
        let broker = &mut self.cluster.brokers[index];
        if let Err(error) = broker.start() {
            return broken("storage_opens", format!("broker {id} does not start: {error:?}"));
        }
        let (first, count) = (broker.node(), broker.shards().count());
        if broker.machine.is_some() {
            self.agenda.add(self.options.broker.heartbeat_interval, Event::WatchDisk(first));
        }
        (0..).take(count).try_for_each(|shard| {
            self.with_shard(Node { shard, ..first }, |host, io| host.start(io))
        })
    }
}
