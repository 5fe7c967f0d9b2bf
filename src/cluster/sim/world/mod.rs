//! The event loop of one simulation. It delivers events to nodes, performs their I/O in virtual
//! time, and checks the invariants after every event.
//!
//! Methods return the first violated invariant as their error.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod brokers;
mod connections;
mod controller;
mod disks;
mod hung_disks;
mod late_brokers;
mod liveness;
mod outages;
mod rebuilds;
mod recovery;
mod replacements;
mod restore;
mod store;
mod two_faults;

use std::time::Duration;

use super::agenda::{Agenda, Event, Node};
use super::broker::Broker;
use super::clients::{Call, Clients, TOPIC};
use super::cluster::Cluster;
use super::controller::{Controllers, Outbox};
use super::faults::Faults;
use super::invariants::{Cause, Violation, broken, expect};
use super::io::{Action, Address, SimIo};
use super::operator;
use super::options::Options;
use super::random::Streams;
use super::retention::Archive;
use super::scenarios;
use super::stats::Stats;
use super::stored::{Defect, StorageRun};
use super::trace::Trace;
use super::witness::Witness;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::engine;

/// A run with more events than this is assumed to be in a livelock.
const EVENTS_MAX: u64 = 400_000;

pub(super) struct World<'t> {
    options: Options,
    /// The storage options, if the run uses real storage.
    storage: Option<StorageRun>,
    random: Streams,
    agenda: Agenda,
    faults: Faults,
    cluster: Cluster,
    clients: Clients,
    witness: Witness<'t>,
    store: store::Buckets,
    injects_faults: bool,
    has_load: bool,
    has_reassigned: bool,
    /// The fault that persists during the liveness check, and the broker that has it.
    lasting: Option<(liveness::Lasting, BrokerId)>,
    stuck_disk: Option<hung_disks::StuckDisk>,
    /// The committed records that replicas must keep, while the controllers run on restored or
    /// rebuilt metadata.
    restored: Option<Vec<restore::Committed>>,
    /// Brokers that the operator has not started again yet.
    held_down: Vec<BrokerId>,
    stats: Stats,
    trace: &'t mut Trace,
}

type Outcome = Result<(), Violation>;

impl<'t> World<'t> {
    /// Creates the cluster. `only` restricts the checks to one invariant.
    pub fn new(
        options: Options,
        storage: Option<StorageRun>,
        random: Streams,
        only: Option<&'t str>,
        trace: &'t mut Trace,
    ) -> World<'t> {
        trace.event(MonotonicTime::ZERO, || format!("{options:?}"));
        storage.iter().for_each(|storage| trace.detail(|| format!("{storage:?}")));
        let archive = Archive::default();
        let brokers = (1..)
            .take(options.broker_count)
            .map(|id| Broker::new(BrokerId(id), &options, storage.as_ref(), &archive));
        let brokers = brokers.collect();
        let partitions = || operator::partitions(&options);
        World {
            agenda: Agenda::new(options.network),
            faults: Faults::new(options.faults.clone()),
            cluster: Cluster {
                controllers: Controllers::new(
                    options.controller.clone(),
                    options.faults.early_roles,
                    storage.and_then(|storage| storage.defect),
                ),
                brokers,
            },
            clients: Clients::new(options.clients, partitions(), archive),
            witness: Witness::new(partitions(), options.promises, only),
            store: store::Buckets::default(),
            injects_faults: false,
            has_load: false,
            has_reassigned: false,
            lasting: None,
            stuck_disk: None,
            restored: None,
            held_down: Vec::new(),
            storage,
            stats: Stats::default(),
            trace,
            options,
            random,
        }
    }

    /// Returns the statistics of the run so far.
    pub fn stats(&self) -> Stats {
        let mut stats = self.stats.clone();
        stats.add("events", self.trace.events());
        stats.add("batches acknowledged under acks=all", self.clients.acknowledged);
        stats.add("batches acknowledged to idempotent producers", self.clients.idempotent);
        if self.options.broker.replication.has_store() {
            stats.add("objects with an earlier leader's batches", self.store.stored_again);
            stats.add("objects in the slow tier", self.store.tiered());
        }
        if self.storage.is_some() {
            stats.add(scenarios::FORGED_PAYLOAD, self.clients.forged);
        }
        let machines = self.cluster.brokers.iter().filter_map(|broker| broker.machine.as_ref());
        let stats = machines.fold(stats, |stats, machine| stats.plus(machine.stats()));
        stats.plus(self.witness.stats()).plus(self.cluster.controllers.stats())
    }

    /// Starts the cluster, injects faults under load, and then requires the cluster to heal.
    ///
    /// # Errors
    /// Returns the first violation of an invariant.
    pub fn run(&mut self) -> Outcome {
        self.with_controllers(|controllers, out| controllers.take_over(0, out))?;
        self.start_brokers();
        self.run_until("brokers_start", Duration::from_secs(10), |world| {
            let metadata = world.cluster.metadata();
            world.cluster.brokers.iter().all(|broker| metadata.is_active(broker.id()))
        })?;
        let ids: Vec<BrokerId> = self.cluster.brokers.iter().map(Broker::id).collect();
        self.administer(operator::create_topic(&self.options, TOPIC, &ids))?;
        self.run_until("replicas_open", Duration::from_secs(10), |world| {
            let mut brokers = world.cluster.brokers.iter();
            let ids = world.witness.partitions();
            brokers.all(|broker| ids.iter().all(|&id| broker.replica(id).is_some()))
        })?;
        (self.injects_faults, self.has_load) = (true, true);
        self.agenda.add(Duration::ZERO, Event::Fault);
        let consumers = self.witness.partitions().into_iter().map(Call::Consume);
        for call in [Call::Produce, Call::Retry].into_iter().chain(consumers) {
            self.agenda.add(Duration::ZERO, Event::Client(call));
        }
        self.reaches_within(self.options.duration, |_| false)?;
        self.has_load = false;
        self.reaches_within(self.storage.map_or(Duration::ZERO, |storage| storage.idle), |_| {
            false
        })?;
        self.recover()?;
        // Skip the later phases without real storage, and for the injected bug
        // `ReportedBeforeStored`. That bug also keeps followers from fetching ahead of their files,
        // so the liveness check would fail on that side effect first.
        if self.storage.is_none_or(|run| run.defect == Some(Defect::ReportedBeforeStored)) {
            return Ok(());
        }
        if self.random.faults.chance(300) {
            self.survive_restore()?;
        } else {
            self.stay_live()?;
        }
        self.heal()?;
        self.write_everywhere()?;
        let is_large = self.cluster.brokers.len() >= 5;
        if self.elects_cleanly() && (is_large || self.random.faults.chance(200)) {
            self.survive_late_brokers()?;
        } else if self.random.faults.chance(500) {
            self.survive_two_faults()?;
        } else if self.random.faults.chance(500) {
            self.survive_rebuilds()?;
        } else {
            self.survive_stuck_disk()?;
        }
        Ok(())
    }

    /// Runs until `is_done` holds. Exceeding `limit` violates the invariant `what`.
    fn run_until(
        &mut self,
        what: &'static str,
        limit: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Outcome {
        match self.reaches_within(limit, is_done)? {
            true => Ok(()),
            false => not_in_time(what, &self.cluster),
        }
    }

    /// Runs until `is_done` holds or `limit` has passed. Returns whether it held.
    fn reaches_within(
        &mut self,
        limit: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.agenda.now().plus(limit);
        while !is_done(self) {
            if self.agenda.now() >= end {
                return Ok(false);
            }
            self.next_event()?;
        }
        Ok(true)
    }

    fn next_event(&mut self) -> Outcome {
        let Some(event) = self.agenda.advance() else {
            return broken("queue_never_empty", "no event is left".to_owned());
        };
        expect(self.trace.events() <= EVENTS_MAX, "run_ends", || {
            format!("{EVENTS_MAX} events by {} ms", self.agenda.now().0 / 1_000_000)
        })?;
        let Some(event) = self.pass_through_disk(event) else { return Ok(()) };
        let handled = self.handle(event);
        self.check_storage().and(handled)
    }

    fn handle(&mut self, event: Event) -> Outcome {
        match event {
            Event::Arrive(end, packet) => self.arrive(end, packet),
            Event::Mail(node, message) => {
                self.trace.event(self.agenda.now(), || format!("{node}: mail"));
                self.with_shard(node, |host, io| host.on_message(io, message))
            }
            Event::Wake(node) => {
                if !self.agenda.take_wake(node) {
                    return Ok(());
                }
                self.trace.event(self.agenda.now(), || format!("{node}: timer"));
                self.deliver(node, engine::Event::Deadline)
            }
            Event::Done(node, event) => {
                self.trace.event(self.agenda.now(), || format!("{node}: {event:?}"));
                self.deliver(node, event)
            }
            Event::Transfer(node, transfer) => self.complete(node, transfer),
            Event::Job(node, number) => self.run_job(node, number),
            Event::WatchDisk(node) => self.watch_disk(node),
            Event::FreeSpace(id) => {
                self.free_space(id);
                Ok(())
            }
            Event::StartBroker(id) => self.start_broker(id),
            Event::GiveUp(end) => {
                self.agenda.give_up(&mut self.random.network, end);
                Ok(())
            }
            Event::Commit(life, end) => self.commit(life, end),
            Event::Fault => self.inject_fault(),
            Event::Client(call) => self.call(call),
            Event::Mend(links) => {
                self.trace.event(self.agenda.now(), || format!("mend {links:?}"));
                self.agenda.mend(&mut self.random.network, links);
                Ok(())
            }
        }
    }

    fn call(&mut self, call: Call) -> Outcome {
        let calls = (call, self.has_load);
        let pause = self
            .with_clients(|clients, io, random, brokers| clients.act(io, random, brokers, calls));
        pause.into_iter().for_each(|pause| self.agenda.add(pause, Event::Client(call)));
        Ok(())
    }

    fn with_clients<T>(
        &mut self,
        act: impl FnOnce(&mut Clients, &mut SimIo<'_>, &mut Streams, &[Broker]) -> T,
    ) -> T {
        let mut io = self.agenda.io();
        let done = act(&mut self.clients, &mut io, &mut self.random, &self.cluster.brokers);
        let actions = io.actions;
        self.perform(CLIENT, actions);
        done
    }

    /// Checks the invariants. This is called after every event.
    fn check(&mut self, cause: Cause) -> Outcome {
        if let Some(committed) = &self.restored {
            // Skip the other invariants, which assume that the controllers' metadata is complete.
            return restore::check(committed, &self.cluster);
        }
        self.witness.look(cause, &self.cluster, &mut self.clients)
    }
}

/// The single node that stands for all clients.
const CLIENT: Node = Node { address: Address::Client, life: 0, shard: 0 };

fn not_in_time(invariant: &'static str, cluster: &Cluster) -> Outcome {
    broken(invariant, format!("the cluster did not get there in time: {}", cluster.describe()))
}
