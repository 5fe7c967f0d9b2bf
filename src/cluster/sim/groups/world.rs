//! The event loop of a group simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use super::coordinator::{self, Broker, GROUP, RequestContext};
use super::host::{Host, Running, partitions, take_hold};
use super::truth::Truth;
use super::{Event, Options};
use crate::cluster::sim::invariants::{Violation, broken, expect};
use crate::cluster::sim::queue::Queue;
use crate::cluster::sim::random::Streams;
use crate::cluster::sim::stats::Stats;
use crate::cluster::sim::trace::Trace;
use crate::kafka::protocol::group::GroupPartition;
use crate::kafka::protocol::group::coordinator::{
    Answer as Told, Input as Fact, Output as Act, Request,
};
use crate::kafka::protocol::group::member::{self, Connection, Input, Output, RequestId};
use crate::kafka::protocol::partition;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset};

/// The virtual time for which faults are injected.
const FAULTS: Duration = Duration::from_secs(20);
/// How long the group may take to settle after the faults. It covers session timeouts, deferred
/// assignments, and rebalances that wait for the slowest member to finish its fetched records.
const SETTLING: Duration = Duration::from_secs(40);
/// For a run to pass, no member may have applied a new assignment within this time before its end.
const STABLE_FOR: Duration = Duration::from_secs(4);
/// The interval between two records of a partition, in nanoseconds.
const RECORD_INTERVAL_NS: u64 = 5_000_000;

pub(super) struct World<'a> {
    trace: &'a mut Trace,
    queue: Queue<Event>,
    random: Streams,
    options: Options,
    broker: Broker,
    hosts: Vec<Host>,
    /// The latest arrival time on each connection and direction, to keep messages in order.
    arrivals: BTreeMap<(usize, Connection, bool), MonotonicTime>,
    truth: Truth,
    is_calm: bool,
    last_applied: MonotonicTime,
    stats: Stats,
}

type Outcome = Result<(), Violation>;

impl World<'_> {
    pub(super) fn new(random: Streams, options: Options, trace: &mut Trace) -> World<'_> {
        let mut world = World {
            trace,
            queue: Queue::new(),
            random,
            options,
            broker: Broker::new(),
            hosts: Vec::new(),
            arrivals: BTreeMap::new(),
            truth: Truth::default(),
            is_calm: false,
            last_applied: MonotonicTime::ZERO,
            stats: Stats::default(),
        };
        world.queue.add(Duration::ZERO, Event::Lead(0));
        world.queue.add(Duration::from_millis(500), Event::Fault);
        world
    }

    pub(super) fn run(mut self) -> Result<Stats, Violation> {
        for _ in 0..self.options.member_count {
            self.add_member()?;
        }
        let end = MonotonicTime::ZERO.plus(FAULTS + SETTLING);
        while let Some(event) = self.queue.advance().filter(|_| self.queue.now() <= end) {
            self.handle(event)?;
        }
        self.settled()?;
        Ok(self.stats)
    }

    fn delay(&mut self) -> Duration {
        let network = &mut self.random.network;
        let longest = match network.below(1000) {
            0..5 if !self.is_calm => 800,
            5..50 => 30,
            _ => 2,
        };
        network.between(Duration::from_micros(100), Duration::from_millis(longest))
    }

    fn handle(&mut self, event: Event) -> Outcome {
        if let Some(host) = event.host() {
            let paused_until = self.hosts[host].paused_until;
            if paused_until > self.queue.now() {
                self.queue.add_at(paused_until, event);
                return Ok(());
            }
        }
        match event {
            Event::Ask(context, asked) => {
                if self.broker.machine.is_some() && self.is_connected(context.host, context.epoch) {
                    self.broker.next_request += 1;
                    let number = self.broker.next_request;
                    self.broker.contexts.insert(number, context);
                    if let Request::Commit(commit) = &*asked {
                        let offsets = commit.offsets.iter();
                        let offsets = offsets.map(|(name, told)| (name.clone(), told.offset));
                        self.broker.committing.insert(number, offsets.collect());
                    }
                    let request = partition::RequestId(number);
                    self.step_coordinator(Fact::Ask(request, GROUP.to_owned(), *asked))?;
                }
                Ok(())
            }
            Event::Answer(context, told) => {
                if !self.is_connected(context.host, context.epoch) {
                    return Ok(());
                }
                let Some(answer) = coordinator::to_member(*told) else { return Ok(()) };
                self.tell(context.host, Input::Answered(context.request, answer))
            }
            Event::Found(host, epoch) => {
                let is_current = self.is_connected(host, epoch);
                let input = match self.broker.machine {
                    Some(_) => Input::CoordinatorFound,
                    None => Input::CoordinatorLost,
                };
                if is_current { self.tell(host, input) } else { Ok(()) }
            }
            Event::Broken(host, epoch) => {
                if !self.is_connected(host, epoch) {
                    return Ok(());
                }
                self.hosts[host].epoch += 1;
                self.tell(host, Input::CoordinatorLost)
            }
            Event::WakeMember(host) => {
                let due = self.hosts[host].machine.as_ref().and_then(|machine| machine.deadline());
                let is_due = due.is_some_and(|at| at <= self.queue.now());
                if is_due { self.tell(host, Input::Tick) } else { Ok(()) }
            }
            Event::Process(host) => self.process(host),
            Event::Drained(host, partition) => {
                let stopped = self.hosts[host].running.get(&partition);
                if stopped.is_none_or(|running| !running.is_stopped) {
                    return Ok(());
                }
                self.hosts[host].running.remove(&partition);
                self.tell(host, Input::Drained(partition))
            }
            Event::Appended(life, append, result) => {
                if life == self.broker.life
                    && let Some(records) = self.broker.appending.remove(&append)
                {
                    if result.is_ok() {
                        self.broker.log.extend(records);
                    }
                    self.step_coordinator(Fact::Appended(append, result))?;
                }
                Ok(())
            }
            Event::WakeCoordinator(life) => {
                if life == self.broker.life {
                    self.step_coordinator(Fact::Tick)?;
                }
                Ok(())
            }
            Event::Lead(life) => {
                if life == self.broker.life && self.broker.machine.is_none() {
                    self.broker.lead(self.queue.now());
                    let load = self.random.disk.between(Duration::ZERO, Duration::from_millis(200));
                    self.queue.add(load, Event::Loaded(life));
                }
                Ok(())
            }
            Event::Loaded(life) => {
                if life == self.broker.life {
                    self.stats.add("coordinators", 1);
                    self.step_coordinator(Fact::EndLoad)?;
                }
                Ok(())
            }
            Event::Fault => self.fail(),
        }
    }

    fn is_connected(&self, host: usize, epoch: u64) -> bool {
        self.hosts[host].epoch == epoch && self.hosts[host].machine.is_some()
    }

    // --- members -----------------------------------------------------------------------------------

    fn add_member(&mut self) -> Outcome {
        let host = self.hosts.len();
        self.hosts.push(Host::new(&self.options, host));
        self.queue.add(Duration::ZERO, Event::Process(host));
        self.tell(host, Input::Partitions(partitions(self.options.partition_count)))
    }

    fn tell(&mut self, host: usize, input: Input) -> Outcome {
        let Some(machine) = &mut self.hosts[host].machine else { return Ok(()) };
        let mut out = Vec::new();
        self.trace.event(self.queue.now(), || format!("member {host} {input:?}"));
        machine.step(self.queue.now(), input, &mut out);
        for output in out {
            self.trace.detail(|| format!("{output:?}"));
            self.act(host, output)?;
        }
        let machine = self.hosts[host].machine.as_ref();
        if let Some(at) = machine.and_then(|machine| machine.deadline()) {
            self.queue.add_at(at, Event::WakeMember(host));
        }
        Ok(())
    }

    fn act(&mut self, host: usize, output: Output) -> Outcome {
        match output {
            Output::FindCoordinator => {
                self.hosts[host].epoch += 1;
                let delay = self.delay();
                self.queue.add(delay, Event::Found(host, self.hosts[host].epoch));
            }
            Output::Send(request, asked) => self.send(host, request, &asked),
            Output::Start(partition, offset) => {
                let machine = self.hosts[host].machine.as_ref().expect("it has just spoken");
                let generation = machine.generation().expect("it starts under an assignment");
                self.truth.begin(&partition, host, generation)?;
                take_hold(&mut self.hosts, host, self.queue.now(), &partition)?;
                let next = offset.map_or(0, |offset| offset.0);
                let running = Running { next, generation, is_stopped: false };
                self.hosts[host].running.insert(partition, running);
            }
            Output::Stop(partition) => {
                let running = self.hosts[host].running.get_mut(&partition);
                running.expect("what stops runs").is_stopped = true;
                let drain = self.random.clients.between(Duration::ZERO, self.options.drain_max);
                self.queue.add(drain, Event::Drained(host, partition));
            }
            Output::Released(partition) => drop(self.hosts[host].held.remove(&partition)),
            Output::Abandon => {
                self.hosts[host].running.clear();
                self.hosts[host].held.clear();
                self.stats.add("times that a member dropped everything", 1);
            }
            Output::Applied { generation, .. } => {
                self.last_applied = self.queue.now();
                self.stats.add("assignments applied", 1);
                let stored = self.broker.stored_generation();
                expect(generation.0 <= stored, "applied_is_stored", || {
                    format!("{generation:?}, stored is {stored}")
                })?;
            }
            Output::Left => {
                self.hosts[host].machine = None;
                self.hosts[host].running.clear();
            }
            Output::Failed(failure) => {
                return broken("members_go_on", format!("member {host} fails: {failure:?}"));
            }
        }
        Ok(())
    }

    fn send(&mut self, host: usize, request: RequestId, asked: &member::Request) {
        let epoch = self.hosts[host].epoch;
        let context = RequestContext { host, epoch, request, connection: asked.connection() };
        let new_id = format!("member-{host}-{}", request.0);
        let asked =
            Box::new(coordinator::to_coordinator(asked, new_id, self.options.partition_count));
        let arrives = self.arrives(context, true);
        self.queue.add_at(arrives, Event::Ask(context, asked));
    }

    fn arrives(&mut self, context: RequestContext, is_request: bool) -> MonotonicTime {
        let at = self.queue.now().plus(self.delay());
        let last = self.arrivals.entry((context.host, context.connection, is_request));
        let last = last.or_insert(at);
        *last = at.max(*last);
        *last
    }

    /// Runs one iteration of a member's processing loop. It processes no records if the member's
    /// lease on its partitions has expired.
    fn process(&mut self, host: usize) -> Outcome {
        let member = &mut self.hosts[host];
        let Some(machine) = &mut member.machine else { return Ok(()) };
        let written = i64::try_from(self.queue.now().0 / RECORD_INTERVAL_NS).unwrap_or(i64::MAX);
        let may = machine.runs_until().is_none_or(|until| self.queue.now() < until);
        for (partition, running) in member.running.iter_mut().filter(|_| may) {
            if running.is_stopped || running.next >= written {
                continue;
            }
            let to = written.min(running.next + 20);
            let generation = running.generation;
            let repeated = self.truth.process(partition, host, generation, running.next, to)?;
            self.stats.add("records processed again", repeated);
            running.next = to;
            machine.processed(partition, Offset(to));
        }
        let pause = self.random.clients.between(Duration::from_millis(1), Duration::from_millis(9));
        self.queue.add(pause, Event::Process(host));
        Ok(())
    }

    // --- the coordinator ---------------------------------------------------------------------------

    fn step_coordinator(&mut self, fact: Fact) -> Outcome {
        let Some(machine) = &mut self.broker.machine else { return Ok(()) };
        let mut out = Vec::new();
        machine.step(self.queue.now(), fact, &mut out);
        if let Some(at) = machine.deadline() {
            self.queue.add_at(at, Event::WakeCoordinator(self.broker.life));
        }
        for act in out {
            match act {
                Act::Answer(request, told) => {
                    self.check_offsets(request.0, &told)?;
                    let Some(context) = self.broker.contexts.remove(&request.0) else { continue };
                    let arrives = self.arrives(context, false);
                    self.queue.add_at(arrives, Event::Answer(context, Box::new(told)));
                }
                Act::Append(append, records) => {
                    self.broker.appending.insert(append, records);
                    let disk = &mut self.random.disk;
                    let fails = !self.is_calm && disk.chance(20);
                    let result = if fails { Err(ErrorCode::NotEnoughReplicas) } else { Ok(()) };
                    let took = disk.between(Duration::from_millis(1), Duration::from_millis(9));
                    // Appends complete in order.
                    let last = self.arrivals.entry((usize::MAX, Connection::Commits, true));
                    let at = last.or_insert(self.queue.now());
                    *at = self.queue.now().plus(took).max(*at);
                    let at = *at;
                    self.queue.add_at(at, Event::Appended(self.broker.life, append, result));
                }
            }
        }
        Ok(())
    }

    /// Records and checks the offsets in a response.
    fn check_offsets(&mut self, request: u64, told: &Told) -> Outcome {
        let committing = self.broker.committing.remove(&request).unwrap_or_default();
        match told {
            Told::Commit(answers) => {
                for ((partition, offset), (_, error)) in committing.iter().zip(answers) {
                    if *error == ErrorCode::None {
                        self.truth.acknowledge(partition, offset.0);
                    }
                }
                Ok(())
            }
            Told::Fetch(Ok(offsets)) => offsets.iter().try_for_each(|(partition, committed)| {
                self.truth.tell(partition, committed.as_ref().map(|committed| committed.offset))
            }),
            _ => Ok(()),
        }
    }

    /// Moves the group to a new coordinator. Of the old coordinator's appends in flight, a random
    /// prefix is committed and the others are lost.
    fn move_coordinator(&mut self) {
        let appending = std::mem::take(&mut self.broker.appending);
        let survive = self.random.disk.below(appending.len() + 1);
        self.broker.log.extend(appending.into_values().take(survive).flatten());
        self.broker.machine = None;
        self.broker.life += 1;
        self.broker.contexts.clear();
        for host in 0..self.hosts.len() {
            let delay = self.delay();
            self.queue.add(delay, Event::Broken(host, self.hosts[host].epoch));
        }
        let (low, high) = (Duration::from_millis(5), Duration::from_millis(1500));
        let outage = self.random.faults.between(low, high);
        self.queue.add(outage, Event::Lead(self.broker.life));
    }

    // --- faults ------------------------------------------------------------------------------------

    fn fail(&mut self) -> Outcome {
        if self.queue.now() >= MonotonicTime::ZERO.plus(FAULTS) {
            self.is_calm = true;
            return Ok(());
        }
        let (low, high) = (Duration::from_millis(10), Duration::from_millis(2500));
        let next = self.random.faults.between(low, high);
        self.queue.add(next, Event::Fault);
        let alive: Vec<usize> =
            (0..self.hosts.len()).filter(|&host| self.is_staying(host)).collect();
        let host = alive[self.random.faults.below(alive.len())];
        match self.random.faults.below(10) {
            0..2 => self.add_member(),
            2 if alive.len() > 1 => {
                self.hosts[host].is_leaving = true;
                self.tell(host, Input::Leave)
            }
            3 if alive.len() > 1 => {
                self.hosts[host].machine = None;
                self.hosts[host].running.clear();
                Ok(())
            }
            4..7 => {
                let pause = self.random.faults.between(low, Duration::from_secs(5));
                self.hosts[host].paused_until = self.queue.now().plus(pause);
                Ok(())
            }
            7 => {
                self.move_coordinator();
                Ok(())
            }
            _ => {
                self.queue.add(Duration::ZERO, Event::Broken(host, self.hosts[host].epoch));
                Ok(())
            }
        }
    }

    fn is_staying(&self, host: usize) -> bool {
        self.hosts[host].machine.is_some() && !self.hosts[host].is_leaving
    }

    /// Checks `settles`: every partition has one owner, the members' partition counts differ by at
    /// most one, and no assignment was applied recently.
    fn settled(&self) -> Outcome {
        let staying = (0..self.hosts.len()).filter(|&host| self.is_staying(host));
        let loads: Vec<usize> = staying.map(|host| self.hosts[host].running.len()).collect();
        let mut owners: BTreeMap<&GroupPartition, usize> = BTreeMap::new();
        for partition in self.hosts.iter().flat_map(|host| host.running.keys()) {
            *owners.entry(partition).or_default() += 1;
        }
        let all = usize::try_from(self.options.partition_count).unwrap_or(0);
        let is_even = loads.iter().max().unwrap_or(&0) - loads.iter().min().unwrap_or(&0) <= 1;
        let is_stable = self.queue.now().since(self.last_applied) >= STABLE_FOR;
        let is_owned = owners.len() == all && owners.values().all(|&count| count == 1);
        let last = self.last_applied;
        expect(is_owned && is_even && is_stable, "settles", || {
            format!("loads {loads:?} of {all} partitions, last round at {last:?}")
        })
    }
}
