//! Shard 0's link to the controllers: registration and heartbeats, the metadata log, ISR proposals of
//! all shards, and requests passed on for clients.
//!
//! What to send and when is decided by `protocol::broker`; this file carries it. Of several
//! controllers it stays with one until that one is gone, is silent for too long (its network may be;
//! TCP alone would not tell for minutes) or says that it is not the active one, then takes the next in
//! turn, for both connections.

mod asking;
mod channel;
mod machines;
mod messages;
mod metadata_feed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::asking::Asked;
use self::channel::Channel;
pub use self::messages::registration;
use self::metadata_feed::{Fed, Position};
use super::env::ShardEnv;
use super::message::{Message, ShardId, ToController};
use super::shard::Context;
use crate::config::node::BrokerConfig;
use crate::engine::{ConnectionId, Io};
use crate::protocol::broker::{
    IsrProposals, IsrProposalsInput, IsrProposalsOutput, Lifecycle, LifecycleInput, LifecycleOutput,
};
use crate::protocol::controller::Registration;
use crate::protocol::metadata;
use crate::types::{MonotonicTime, Offset};

/// A stop that the controller does not answer ends anyway after this long.
const SHUTDOWN_WAIT_MAX: Duration = Duration::from_secs(5);

/// See the module.
pub struct ControllerLink {
    addresses: Vec<SocketAddr>,
    /// A controller that says nothing for so long, though asked, is given up.
    silence_max: Duration,
    /// Which of them is believed to be active; counts on past the end.
    turn: usize,
    /// Addresses at which another cluster's controller was reported.
    foreign: BTreeSet<SocketAddr>,
    /// The last registration or heartbeat, for the next controller if this one passes it on.
    lifecycle_frame: Bytes,
    /// This one did.
    passed_on: Option<Asked>,
    registration: Registration,
    heartbeat_interval: Duration,
    /// Set once the broker listens.
    lifecycle: Option<Lifecycle>,
    proposals: IsrProposals,
    /// When the AlterPartition request left that was answered last.
    answered_sent_at: MonotonicTime,
    /// Registration, heartbeats, AlterPartition, forwarded requests; answered in order.
    requests: Channel,
    asked: VecDeque<Asked>,
    /// The metadata log: its long poll must not hold up the requests.
    feed: Channel,
    position: Position,
    /// How far each shard has applied it.
    applied: BTreeMap<ShardId, Offset>,
    /// Over either connection; or when one was begun, or asked while it owed nothing.
    last_heard: MonotonicTime,
    shutdown_deadline: Option<MonotonicTime>,
    lifecycle_outputs: Vec<LifecycleOutput>,
    proposal_outputs: Vec<IsrProposalsOutput>,
}

impl ControllerLink {
    /// A link that begins when the broker listens. `registration` says how the last process left what
    /// is stored.
    pub fn new(
        config: &BrokerConfig,
        registration: Registration,
        silence_max: Duration,
    ) -> ControllerLink {
        ControllerLink {
            addresses: config.controllers.clone(),
            silence_max,
            turn: 0,
            foreign: BTreeSet::new(),
            lifecycle_frame: Bytes::new(),
            passed_on: None,
            registration,
            heartbeat_interval: config.heartbeat_interval,
            lifecycle: None,
            proposals: IsrProposals::new(config.node_id).under(config.alter_partition),
            answered_sent_at: MonotonicTime::ZERO,
            requests: Channel::Down { retry_at: MonotonicTime::ZERO },
            asked: VecDeque::new(),
            feed: Channel::Down { retry_at: MonotonicTime::ZERO },
            position: Position::START,
            applied: BTreeMap::new(),
            last_heard: MonotonicTime::ZERO,
            shutdown_deadline: None,
            lifecycle_outputs: Vec::new(),
            proposal_outputs: Vec::new(),
        }
    }

    fn address(&self) -> SocketAddr {
        self.addresses[self.turn % self.addresses.len()]
    }

    /// When something is due.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let lifecycle = self.lifecycle.as_ref();
        let is_up = self.requests.up().is_some();
        let wants_feed = lifecycle.is_some_and(|lifecycle| lifecycle.epoch().is_some());
        [
            self.requests.retry_at().filter(|_| lifecycle.is_some()),
            self.feed.retry_at().filter(|_| wants_feed),
            lifecycle.and_then(Lifecycle::deadline).filter(|_| is_up),
            self.proposals.deadline().filter(|_| is_up),
            self.silence_deadline(),
            self.shutdown_deadline,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// When the controller has been silent for too long, if it owes an answer or a connection.
    fn silence_deadline(&self) -> Option<MonotonicTime> {
        // The metadata log is always asked for more.
        let owes_feed = self.feed.id().is_some();
        let owes_answer = match self.requests {
            Channel::Connecting(_) => true,
            Channel::Up(_) => !self.asked.is_empty(),
            Channel::Down { .. } => false,
        };
        (owes_feed || owes_answer).then(|| self.last_heard.plus(self.silence_max))
    }

    /// The broker listens: from now on it may be registered.
    pub(super) fn start<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, bound: SocketAddr) {
        let bound = cx.shard.config.advertised.unwrap_or(bound);
        self.registration.endpoints = vec![metadata::Endpoint::plain_text(bound)];
        let registration = self.registration.clone();
        let lifecycle = Lifecycle::new(registration, self.heartbeat_interval, cx.io.now());
        self.lifecycle = Some(lifecycle);
        self.tick(cx);
    }

    /// Everything whose time has come.
    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        if self.shutdown_deadline.take_if(|at| *at <= now).is_some() {
            return cx.shard.post(ShardId::FIRST, Message::Close);
        }
        let Some(lifecycle) = &self.lifecycle else { return };
        let is_registered = lifecycle.epoch().is_some();
        if self.silence_deadline().is_some_and(|at| at <= now) {
            // Once: that they are closed is told later.
            self.last_heard = now;
            let open = [self.requests.id(), self.feed.id()];
            open.into_iter().flatten().for_each(|connection| cx.io.close(connection));
            return;
        }
        if self.requests.is_due(now) {
            self.requests = Channel::Connecting(cx.io.connect(self.address()));
            self.last_heard = now;
        }
        if is_registered && self.feed.is_due(now) {
            self.connect_feed(cx.io);
            self.last_heard = now;
        }
        if self.requests.up().is_some() {
            self.step_lifecycle(cx, LifecycleInput::Tick);
            self.step_proposals(cx, IsrProposalsInput::Tick);
        }
    }

    fn connect_feed(&mut self, io: &mut dyn Io) {
        self.feed = Channel::Connecting(io.connect(self.address()));
    }

    /// A connection is up, if it is one of this link's.
    pub(super) fn connected<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) {
        if self.requests.id() == Some(connection) {
            // Of the requests only the registration names the cluster. Another cluster's controller
            // at this address would take the others for those of its own broker with this id.
            match self.lifecycle.as_ref().and_then(Lifecycle::epoch) {
                Some(_) => {
                    let probe = metadata_feed::probe(cx.shard, self.position.end);
                    cx.tell_controller(connection, probe);
                }
                None => self.open_requests(cx, connection),
            }
        } else if self.feed.id() == Some(connection) {
            self.feed = Channel::Up(connection);
            self.fetch_metadata(cx);
        }
    }

    fn open_requests<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, connection: ConnectionId) {
        self.requests = Channel::Up(connection);
        match self.passed_on.take() {
            Some(asked) => {
                self.asked.push_back(asked);
                cx.tell_controller(connection, self.lifecycle_frame.clone());
            }
            // A request decided while the link was down has not left.
            None => self.step_lifecycle(cx, LifecycleInput::Disconnected),
        }
        self.step_proposals(cx, IsrProposalsInput::Connected);
    }

    /// Logs, once per address, that the current controller belongs to another cluster.
    fn report_foreign<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let address = self.address();
        if self.foreign.insert(address) {
            cx.env.tell(format_args!(
                "controllers: {address} belongs to another cluster than cluster_id = {:?} and is not used",
                cx.shard.config.cluster_id
            ));
        }
    }

    /// A connection is gone, if it is one of this link's.
    pub(super) fn closed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) {
        let is_feed = self.feed.id() == Some(connection);
        let is_requests = self.requests.id() == Some(connection);
        let is_moving = self.addresses.len() > 1;
        if is_feed || (is_requests && is_moving) {
            self.feed.disconnect(cx.io, connection);
        }
        if is_requests || (is_feed && is_moving) {
            self.requests.disconnect(cx.io, connection);
            self.turn += 1;
            for asked in std::mem::take(&mut self.asked) {
                if let Asked::Forward(part, ..) = asked {
                    cx.shard.post(part.origin, Message::Forwarded(part, None));
                }
            }
            if self.passed_on.is_none() {
                self.step_lifecycle(cx, LifecycleInput::Disconnected);
            }
            self.step_proposals(cx, IsrProposalsInput::Disconnected);
        }
    }

    /// A frame from the controller.
    pub(super) fn answered<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        frame: Bytes,
    ) {
        self.last_heard = cx.io.now();
        cx.heard_controller(&frame);
        let understood = if self.feed.id() == Some(connection) {
            self.metadata_fetched(cx, frame)
        } else if matches!(self.requests, Channel::Connecting(probed) if probed == connection) {
            let is_own = metadata_feed::is_own_cluster(frame);
            match is_own {
                Some(true) => self.open_requests(cx, connection),
                Some(false) => self.report_foreign(cx),
                None => {}
            }
            is_own == Some(true)
        } else if self.requests.id() == Some(connection)
            && let Some(asked) = self.asked.pop_front()
        {
            self.request_answered(cx, asked, frame)
        } else {
            false
        };
        if !understood {
            cx.io.close(connection);
        }
    }

    // --- what shards want of the controller ------------------------------------------------------

    /// A shard's message.
    pub(super) fn take<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, message: ToController) {
        match message {
            ToController::Propose(id, proposal) => {
                self.step_proposals(cx, IsrProposalsInput::Propose(id, proposal));
            }
            ToController::Forward(part, version, request) => {
                if self.requests.up().is_none() {
                    return cx.shard.post(part.origin, Message::Forwarded(part, None));
                }
                let asked = Asked::Forward(part, request.api(), version);
                self.ask(cx, asked, &request);
            }
            ToController::Applied(shard, end) => {
                self.applied.insert(shard, end);
                let applied = cx.shard.shards().map(|shard| self.applied.get(&shard));
                // `None`, the least, while some shard has not applied anything.
                if let Some(Some(&end)) = applied.min() {
                    self.step_lifecycle(cx, LifecycleInput::MetadataApplied(end));
                    self.step_lifecycle(cx, LifecycleInput::Ready);
                }
            }
        }
    }

    /// Asked to stop: hand leaderships over first. Asked again: stop now.
    pub(super) fn begin_shutdown<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if self.shutdown_deadline.is_some() || self.requests.up().is_none() {
            return cx.shard.post(ShardId::FIRST, Message::Close);
        }
        self.shutdown_deadline = Some(cx.io.now().plus(SHUTDOWN_WAIT_MAX));
        self.step_lifecycle(cx, LifecycleInput::ShutDown);
    }

    // --- the metadata log ------------------------------------------------------------------------

    fn fetch_metadata<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        if let Some(connection) = self.feed.up() {
            let frame = metadata_feed::request(cx.shard, self.position.fetch_offset());
            cx.tell_controller(connection, frame);
        }
    }

    fn metadata_fetched<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, frame: Bytes) -> bool {
        match metadata_feed::answer(frame, &self.position) {
            Ok(Fed::Records(records)) => {
                if let Some(records) = self.position.advance(records) {
                    let records = Arc::new(records);
                    cx.shard.post_all(|| Message::Metadata(records.clone()));
                }
                self.fetch_metadata(cx);
                true
            }
            Ok(Fed::Purged) => {
                cx.env.tell(format_args!(
                    "metadata log: offset {} is below the controller's log start; loading its snapshot",
                    self.position.fetch_offset()
                ));
                self.position.reload();
                self.fetch_metadata(cx);
                true
            }
            Ok(Fed::NotActive) => {
                self.feed.up().into_iter().for_each(|connection| cx.io.close(connection));
                true
            }
            Ok(Fed::Foreign) => {
                self.report_foreign(cx);
                false
            }
            Ok(Fed::Nonsense) => false,
            Err(error) => {
                cx.shard.fail(error);
                true
            }
        }
    }
}
