//! Runs the controller's state machine while this voter is active, and tracks pending requests.
//!
//! A voter becomes active once it leads a term and has applied its whole log. The state machine
//! then starts from the applied metadata, with fresh broker sessions. When the voter loses its
//! leadership or its lease, pending requests fail with NOT_CONTROLLER. Their proposals may still be
//! committed, which clients discover when they retry, as after any lost response.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::connection::QueuedRequest;
use super::metrics::Stage;
use super::raft::{Applied, Quorum, QuorumError, Voter};
use super::replica_logs::{self, LogInfoQuery};
use super::{decisions, wall_clock_ms};
use crate::cluster::node::logging;
use crate::cluster::shard::controller_api::{self, not_controller};
use crate::config::node::ControllerConfig;
use crate::kafka::protocol::controller::{
    Controller, Input, Output, Request, RequestId, Response, Settings,
};
use crate::kafka::protocol::metadata::{Record, Timeline};
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset};
use crate::kafka::wire::encode_metadata_batch;
use crate::runtime::measure::clock;

/// How late a Tokio timer may fire. To keep an injected `commit.delay` exact, this last part of the
/// delay is a blocking sleep of the thread.
const TIMER_SLACK: Duration = Duration::from_millis(2);

pub(super) struct Shell {
    settings: Settings,
    linger: Duration,
    commit_delay: Duration,
    /// How often a voter with peers checks that it still leads.
    role_check: Duration,
    quorum: Quorum,
    /// Publishes the active epoch to the metadata readers.
    active: Rc<watch::Sender<Option<LeaderEpoch>>>,
    /// The request queue, which also receives brokers' GetReplicaLogInfo responses.
    queue: mpsc::Sender<QueuedRequest>,
    machine: Option<Machine>,
}

/// The state machine and its pending work, for one term.
struct Machine {
    epoch: LeaderEpoch,
    controller: Controller,
    /// Records that have not been proposed yet.
    pending: Vec<Record>,
    /// The offset of the first record in `pending`, which is the end offset of all that was
    /// proposed before.
    proposed_end: Offset,
    /// When `pending` must be proposed.
    flush_at: Option<Instant>,
    next_request: u64,
    waiting: BTreeMap<RequestId, Waiting>,
    /// The end offset and proposal time of each uncommitted batch, in order.
    proposals: VecDeque<(Offset, MonotonicTime)>,
    /// The batches held back by `commit.delay`, in order, each with the time at which to propose
    /// it.
    held: VecDeque<(Instant, Bytes)>,
    linger: Duration,
    voter: Rc<Voter>,
    queue: mpsc::Sender<QueuedRequest>,
}

/// A request that awaits its response.
struct Waiting {
    /// When the request was queued and when it was decided. Set only for AlterPartition, whose
    /// stages are exported as metrics.
    timed: Option<(MonotonicTime, MonotonicTime)>,
    answer: oneshot::Sender<Response>,
    /// The response to send if this voter stops being active.
    if_deposed: Option<Response>,
}

impl Shell {
    /// Creates the runner of the controller's state machine. The state machine itself starts only
    /// when this voter becomes the active controller.
    pub(super) fn new(
        config: &ControllerConfig,
        quorum: Quorum,
        active: Rc<watch::Sender<Option<LeaderEpoch>>>,
        queue: mpsc::Sender<QueuedRequest>,
    ) -> Shell {
        Shell {
            settings: controller_api::settings(config),
            linger: config.metadata_append_linger,
            commit_delay: config.commit_delay,
            role_check: config.election_timeout / 2,
            quorum,
            active,
            queue,
            machine: None,
        }
    }

    /// Returns once this voter is the active controller.
    ///
    /// # Errors
    /// The metadata log cannot be used any more.
    pub(super) async fn wait_until_active(&mut self) -> Result<(), QuorumError> {
        let mut watch = self.quorum.watch();
        loop {
            self.quorum.check()?;
            self.follow_role().await;
            if self.machine.is_some() {
                return Ok(());
            }
            watch.changed().await;
        }
    }

    /// Serves requests until `stop` completes.
    ///
    /// # Errors
    /// The metadata log cannot be used any more.
    pub(super) async fn run(
        &mut self,
        mut asked: mpsc::Receiver<QueuedRequest>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), QuorumError> {
        tokio::pin!(stop);
        let mut watch = self.quorum.watch();
        self.follow_role().await;
        loop {
            let wake_at = self.wake_at();
            let mut first = None;
            tokio::select! {
                biased;
                () = &mut stop => break,
                () = watch.changed() => {}
                ask = asked.recv() => match ask {
                    Some(ask) => first = Some(ask),
                    None => break,
                },
                () = tokio::time::sleep_until(wake_at) => {}
            }
            self.quorum.check()?;
            // Check the role before responding, since leadership may have been lost during the
            // wait.
            self.follow_role().await;
            if let Some(ask) = first {
                self.on_request(ask);
            }
            self.take_committed();
            self.drain(&mut asked);
            self.tick(&mut asked).await;
            self.propose_due().await;
        }
        Ok(())
    }

    fn wake_at(&self) -> Instant {
        let now = Instant::now();
        let role_check = (!self.quorum.is_alone()).then(|| now + self.role_check);
        let machine = self.machine.as_ref();
        let deadline =
            machine.map(|machine| now + machine.controller.deadline().since(clock::now()));
        let flush_at = machine.and_then(|machine| machine.flush_at);
        let held_until =
            machine.and_then(|machine| machine.held.front()).map(|&(until, _)| until - TIMER_SLACK);
        let due = [role_check, deadline, flush_at, held_until].into_iter().flatten().min();
        // With nothing else due, wake for the next role check.
        due.unwrap_or(now + self.role_check)
    }

    /// Stops the state machine if this voter no longer leads its term, and starts one if this voter
    /// leads and has applied its whole log.
    async fn follow_role(&mut self) {
        let leads = self.quorum.leads();
        if self.machine.as_ref().is_some_and(|machine| leads != Some(machine.epoch)) {
            self.active.send_replace(None);
            if let Some(machine) = self.machine.take() {
                logging::info(format_args!(
                    "no longer the active controller of epoch {}",
                    machine.epoch
                ));
                machine.resign();
            }
        }
        let Some(epoch) = leads.filter(|_| self.machine.is_none()) else { return };
        if self.quorum.voter.applied.borrow().epoch != epoch {
            return;
        }
        let Some(metadata) = self.quorum.settled().await else { return };
        if self.quorum.leads() != Some(epoch) {
            return;
        }
        let end = metadata.end_offset();
        logging::info(format_args!("active controller in epoch {epoch}, at metadata offset {end}"));
        let mut outputs = Vec::new();
        let settings = self.settings.clone();
        let timeline =
            Some((Timeline::new(uuid::Uuid::new_v4().as_fields().0), Some(wall_clock_ms())));
        let controller =
            Controller::start_on(timeline, settings, metadata, end, clock::now(), &mut outputs);
        let mut machine = Machine {
            epoch,
            controller,
            pending: Vec::new(),
            proposed_end: end,
            flush_at: None,
            next_request: 0,
            waiting: BTreeMap::new(),
            proposals: VecDeque::new(),
            held: VecDeque::new(),
            voter: self.quorum.voter.clone(),
            linger: self.linger,
            queue: self.queue.clone(),
        };
        machine.voter.metrics.activated(&self.settings);
        machine.execute(outputs);
        self.machine = Some(machine);
        self.propose_due().await;
        self.active.send_replace(Some(epoch));
    }

    fn take_committed(&mut self) {
        let Some(machine) = &mut self.machine else { return };
        let applied = *self.quorum.voter.applied.borrow();
        machine.committed(applied);
    }

    fn drain(&mut self, asked: &mut mpsc::Receiver<QueuedRequest>) {
        while let Ok(ask) = asked.try_recv() {
            self.on_request(ask);
        }
    }

    fn on_request(&mut self, ask: QueuedRequest) {
        match &mut self.machine {
            Some(machine) => machine.on_request(ask),
            None => {
                if let Some(response) = not_controller(&ask.body) {
                    // The client may have disconnected.
                    let _ = ask.answer.send(response);
                }
            }
        }
    }

    async fn tick(&mut self, asked: &mut mpsc::Receiver<QueuedRequest>) {
        let is_due = |machine: &Machine| clock::now() >= machine.controller.deadline();
        if self.machine.as_ref().is_some_and(is_due) {
            // Handle the heartbeats that arrived while a sync blocked this thread, before the tick
            // expires any broker's session.
            tokio::task::yield_now().await;
            self.drain(asked);
            if let Some(machine) = &mut self.machine {
                machine.step(Input::Tick);
            }
        }
    }

    async fn propose_due(&mut self) {
        let Some(machine) = &mut self.machine else { return };
        if machine.flush_at.is_some_and(|flush_at| Instant::now() >= flush_at) {
            let batch = machine.take_batch();
            machine.held.push_back((Instant::now() + self.commit_delay, batch));
        }
        while machine.held.front().is_some_and(|&(until, _)| until <= Instant::now() + TIMER_SLACK)
        {
            if let Some((until, batch)) = machine.held.pop_front() {
                std::thread::sleep(until.saturating_duration_since(Instant::now()));
                self.quorum.propose(batch).await;
            }
        }
    }
}

impl Machine {
    fn on_request(&mut self, ask: QueuedRequest) {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        let now = clock::now();
        self.voter.metrics.taken(now.since(ask.asked));
        let is_timed = matches!(ask.body, Request::AlterPartition(_));
        let waiting = Waiting {
            timed: is_timed.then_some((ask.asked, now)),
            if_deposed: not_controller(&ask.body),
            answer: ask.answer,
        };
        self.waiting.insert(request, waiting);
        self.step_until(Input::Request { request, body: ask.body }, ask.deadline);
    }

    fn committed(&mut self, applied: Applied) {
        if applied.epoch != self.epoch {
            // The last applied entry is from another term, so the applied offsets may hold another
            // leader's records, and do not confirm this term's proposals.
            return;
        }
        let end = applied.end_offset;
        let now = clock::now();
        let done = self.proposals.partition_point(|&(of, _)| of <= end);
        for (_, proposed) in self.proposals.drain(..done) {
            self.voter.metrics.committed(now.since(proposed));
        }
        self.step(Input::Committed { end });
    }

    fn respond(&self, waiting: Waiting, response: Response) {
        if let Some((asked, decided)) = waiting.timed {
            let now = clock::now();
            let metrics = &self.voter.metrics;
            metrics.alter_partition(Stage::Queue, decided.since(asked));
            metrics.alter_partition(Stage::Commit, now.since(decided));
            metrics.alter_partition(Stage::Total, now.since(asked));
        }
        // The client may have disconnected.
        let _ = waiting.answer.send(response);
    }

    fn step(&mut self, input: Input) {
        self.step_until(input, None);
    }

    fn step_until(&mut self, input: Input, deadline: Option<MonotonicTime>) {
        let mut outputs = Vec::new();
        self.controller.step_until(clock::now(), input, deadline, &mut outputs);
        self.voter.metrics.recovering(self.controller.recovery_count());
        self.execute(outputs);
    }

    fn execute(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Append { base_offset, mut records } => {
                    let expected = self.proposed_end.plus(self.pending.len() as i64);
                    assert!(base_offset == expected, "{base_offset}");
                    decisions::lines(self.controller.metadata(), &records)
                        .iter()
                        .for_each(logging::info);
                    decisions::warnings(&self.controller, &records).iter().for_each(logging::warn);
                    self.pending.append(&mut records);
                    self.flush_at.get_or_insert_with(|| Instant::now() + self.linger);
                }
                Output::Respond { request, response } => {
                    if let Some(waiting) = self.waiting.remove(&request) {
                        self.respond(waiting, response);
                    }
                }
                Output::AskReplicaLogs { query, broker, endpoint, partitions } => {
                    let question = LogInfoQuery { query, broker, endpoint, partitions };
                    let ask = replica_logs::query(question, self.queue.clone());
                    tokio::task::spawn_local(ask);
                }
            }
        }
    }

    /// Encodes all pending records as one batch, so that they are committed atomically.
    fn take_batch(&mut self) -> Bytes {
        self.flush_at = None;
        let (base_offset, now_ms) = (self.proposed_end, wall_clock_ms());
        let batch = encode_metadata_batch(&self.pending, base_offset, self.epoch, now_ms);
        self.proposed_end = self.proposed_end.plus(self.pending.len() as i64);
        self.pending.clear();
        self.proposals.push_back((self.proposed_end, clock::now()));
        batch
    }

    fn resign(self) {
        for waiting in self.waiting.into_values() {
            if let Some(response) = waiting.if_deposed {
                let _ = waiting.answer.send(response);
            }
        }
    }
}

#[cfg(test)]
mod tests;
