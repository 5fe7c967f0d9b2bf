//! Shard 0's connections to the controller: registration, heartbeats, the metadata log, the ISR
//! proposals of all shards, and requests forwarded for clients.
//!
//! `protocol::broker` decides what to send and when. Both connections move to the next controller
//! when the current one disconnects, returns NOT_CONTROLLER or times out. The timeout is needed
//! because TCP takes minutes to detect a network failure.

mod channel;
mod machines;
mod messages;
mod metadata_feed;
mod requests;
mod trust;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::channel::Channel;
pub use self::messages::registration;
use self::metadata_feed::{FetchOutcome, Position};
use self::requests::Pending;
use super::env::ShardEnv;
use super::message::{Message, ShardId, ToController};
use super::roles::halt_outdated;
use super::state::Context;
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::{
    EarlierRun, IsrProposals, IsrProposalsInput, IsrProposalsOutput, Lifecycle, LifecycleInput,
    LifecycleOutput,
};
use crate::kafka::protocol::controller::Registration;
use crate::kafka::protocol::metadata;
use crate::kafka::types::{MonotonicTime, Offset};
use crate::runtime::engine::{ConnectionId, Io};

/// The longest that a controlled shutdown waits for the controller's approval before the broker
/// stops anyway.
const SHUTDOWN_WAIT_MAX: Duration = Duration::from_secs(5);

/// A broker's client of the controller quorum.
pub struct ControllerLink {
    addresses: Vec<SocketAddr>,
    /// The time after which a controller that has not answered an outstanding request is given up.
    silence_max: Duration,
    /// Index of the presumed active controller, modulo the number of addresses.
    current: usize,
    /// The addresses that have already been logged as belonging to another cluster's controller.
    foreign: BTreeSet<SocketAddr>,
    earlier_run: EarlierRun,
    /// The end offset of the broker's metadata that was sent in the last probe: the fetch with
    /// which a new connection checks that the controller's log continues that metadata.
    probed_end: Offset,
    /// Whether it has been logged that the controllers' metadata log does not continue this
    /// broker's copy, and no check of a new connection has succeeded since.
    has_diverged: bool,
    has_asked_for_restart: bool,
    /// The last registration or heartbeat, kept to resend it after NOT_CONTROLLER.
    lifecycle_frame: Bytes,
    /// The registration or heartbeat that was refused with NOT_CONTROLLER, and is to be resent to
    /// the next controller.
    to_resend: Option<Pending>,
    registration: Registration,
    heartbeat_interval: Duration,
    /// The state machine for registration and heartbeats. `None` until the broker listens.
    lifecycle: Option<Lifecycle>,
    proposals: IsrProposals,
    /// Send time of the AlterPartition request whose response arrived last.
    alter_partition_sent_at: MonotonicTime,
    /// The connection for all requests except metadata fetches. Responses arrive in request order.
    requests: Channel,
    in_flight: VecDeque<Pending>,
    /// The connection for metadata fetches, which is separate so that a long poll delays no other
    /// request.
    feed: Channel,
    position: Position,
    /// The offset up to which each shard (event-loop thread of this broker) has applied the
    /// metadata log, exclusive.
    applied: BTreeMap<ShardId, Offset>,
    /// The time from which `silence_max` is measured: the latest response on either connection, the
    /// latest connection attempt, or the latest request sent while none was outstanding.
    timeout_start: MonotonicTime,
    shutdown_deadline: Option<MonotonicTime>,
    lifecycle_outputs: Vec<LifecycleOutput>,
    proposal_outputs: Vec<IsrProposalsOutput>,
}

impl ControllerLink {
    /// Creates a link that connects once the broker listens. `registration` tells the controller
    /// whether the previous shutdown was clean.
    pub fn new(
        config: &BrokerConfig,
        registration: Registration,
        silence_max: Duration,
    ) -> ControllerLink {
        ControllerLink {
            addresses: config.controllers.clone(),
            silence_max,
            current: 0,
            foreign: BTreeSet::new(),
            lifecycle_frame: Bytes::new(),
            earlier_run: EarlierRun::Unknown,
            probed_end: Offset::ZERO,
            has_diverged: false,
            has_asked_for_restart: false,
            to_resend: None,
            registration,
            heartbeat_interval: config.heartbeat_interval,
            lifecycle: None,
            proposals: IsrProposals::new(config.node_id).under(config.alter_partition),
            alter_partition_sent_at: MonotonicTime::ZERO,
            requests: Channel::Down { retry_at: MonotonicTime::ZERO },
            in_flight: VecDeque::new(),
            feed: Channel::Down { retry_at: MonotonicTime::ZERO },
            position: Position::START,
            applied: BTreeMap::new(),
            timeout_start: MonotonicTime::ZERO,
            shutdown_deadline: None,
            lifecycle_outputs: Vec::new(),
            proposal_outputs: Vec::new(),
        }
    }

    fn address(&self) -> SocketAddr {
        self.addresses[self.current % self.addresses.len()]
    }

    /// When `tick` must be called next.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let lifecycle = self.lifecycle.as_ref();
        let is_up = self.requests.up().is_some();
        let wants_feed = lifecycle.is_some_and(|lifecycle| lifecycle.epoch().is_some());
        MonotonicTime::earliest([
            self.requests.retry_at().filter(|_| lifecycle.is_some()),
            self.feed.retry_at().filter(|_| wants_feed),
            lifecycle.and_then(Lifecycle::deadline).filter(|_| is_up),
            self.proposals.deadline().filter(|_| is_up),
            self.timeout_deadline(),
            self.shutdown_deadline,
        ])
    }

    /// When the controller times out, if a response or a connection attempt is outstanding.
    fn timeout_deadline(&self) -> Option<MonotonicTime> {
        // While the metadata connection is open, a fetch is always outstanding on it.
        let awaits_metadata = self.feed.id().is_some();
        let awaits_response = match self.requests {
            Channel::Connecting(_) => true,
            Channel::Up(_) => !self.in_flight.is_empty(),
            Channel::Down { .. } => false,
        };
        (awaits_metadata || awaits_response).then(|| self.timeout_start.plus(self.silence_max))
    }

    /// Starts registering this broker with the controller. Called once the broker listens on
    /// `bound`.
    pub(super) fn start<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, bound: SocketAddr) {
        match self.earlier_run {
            EarlierRun::Unknown => cx.shard.unverified_stop = self.registration.previous_epoch,
            EarlierRun::ActedOn(_) => {}
            EarlierRun::FoundOutdated => {
                return halt_outdated(cx, format_args!("an earlier start found that"));
            }
        }
        let bound = cx.shard.config.advertised.unwrap_or(bound);
        self.registration.endpoints = vec![metadata::Endpoint::plain_text(bound)];
        let registration = self.registration.clone();
        let lifecycle = Lifecycle::new(registration, self.heartbeat_interval, cx.io.now());
        self.lifecycle = Some(lifecycle);
        self.tick(cx);
    }

    /// Handles timeouts, reconnects and steps the state machines.
    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        if self.shutdown_deadline.take_if(|at| *at <= now).is_some() {
            return cx.shard.post(ShardId::FIRST, Message::Close);
        }
        let Some(lifecycle) = &self.lifecycle else { return };
        let is_registered = lifecycle.epoch().is_some();
        if self.timeout_deadline().is_some_and(|at| at <= now) {
            // Restart the timeout, so that it does not fire again before the engine reports the
            // closed connections.
            self.timeout_start = now;
            let open = [self.requests.id(), self.feed.id()];
            open.into_iter().flatten().for_each(|connection| cx.io.close(connection));
            return;
        }
        if self.requests.is_due(now) {
            self.requests = Channel::Connecting(cx.io.connect(self.address()));
            self.timeout_start = now;
        }
        if is_registered && self.feed.is_due(now) {
            self.connect_feed(cx.io);
            self.timeout_start = now;
        }
        if self.requests.up().is_some() {
            self.step_lifecycle(cx, LifecycleInput::Tick);
            self.step_proposals(cx, IsrProposalsInput::Tick);
        }
    }

    fn connect_feed(&mut self, io: &mut dyn Io) {
        self.feed = Channel::Connecting(io.connect(self.address()));
    }

    /// Handles a newly established connection to the controller by sending its first request.
    /// Ignores any other connection.
    pub(super) fn connected<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
    ) {
        if self.requests.id() == Some(connection) {
            let lineage = self.acted_on(cx.shard);
            if lineage.end == Offset::ZERO && cx.shard.epoch.is_none() {
                // An unregistered broker without metadata has nothing to compare with the
                // controller's log, so it sends no probe fetch. The registration itself checks the
                // cluster id.
                return self.open_requests(cx, connection);
            }
            self.probed_end = lineage.end;
            let probe = metadata_feed::probe(cx.shard, &lineage);
            cx.send_to_controller(connection, probe);
        } else if self.feed.id() == Some(connection) {
            self.feed = Channel::Up(connection);
            self.position.cancel_reload();
            self.fetch_metadata(cx);
        }
    }

    fn open_requests<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, connection: ConnectionId) {
        self.requests = Channel::Up(connection);
        match self.to_resend.take() {
            Some(pending) => {
                self.in_flight.push_back(pending);
                cx.send_to_controller(connection, self.lifecycle_frame.clone());
            }
            // Tell the state machine for registration and heartbeats that any request that it
            // produced while disconnected was never sent.
            None => self.step_lifecycle(cx, LifecycleInput::Disconnected),
        }
        self.step_proposals(cx, IsrProposalsInput::Connected);
    }

    /// Handles the closing of a connection to the controller. Ignores any other connection.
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
            cx.env.set_last_heartbeat(None);
            self.current += 1;
            for pending in std::mem::take(&mut self.in_flight) {
                pending.fail(cx.shard);
            }
            if self.to_resend.is_none() {
                self.step_lifecycle(cx, LifecycleInput::Disconnected);
            }
            self.step_proposals(cx, IsrProposalsInput::Disconnected);
        }
    }

    /// Handles a response. Closes the connection if it is malformed or unexpected.
    pub(super) fn on_frame<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        frame: Bytes,
    ) {
        self.timeout_start = cx.io.now();
        cx.heard_controller(&frame);
        let is_valid = if self.feed.id() == Some(connection) {
            self.metadata_fetched(cx, frame)
        } else if matches!(self.requests, Channel::Connecting(probed) if probed == connection) {
            self.probed(cx, connection, frame)
        } else if self.requests.id() == Some(connection)
            && let Some(pending) = self.in_flight.pop_front()
        {
            self.on_response(cx, pending, frame)
        } else {
            false
        };
        if !is_valid {
            cx.io.close(connection);
        }
    }

    // --- requests from shards --------------------------------------------------------------------

    /// Handles a message from a shard.
    pub(super) fn take<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, message: ToController) {
        match message {
            ToController::Propose(id, proposal) => {
                self.step_proposals(cx, IsrProposalsInput::Propose(id, proposal));
            }
            ToController::Forward(part, version, request) => {
                if self.requests.up().is_none() {
                    return cx.shard.post(part.origin, Message::Forwarded(part, None));
                }
                let pending = Pending::Forward(part, request.api(), version);
                self.send(cx, pending, &request);
            }
            ToController::Applied(shard, end) => {
                self.applied.insert(shard, end);
                let applied = cx.shard.shards().map(|shard| self.applied.get(&shard));
                // The minimum is `None` until every shard has applied something.
                if let Some(Some(&end)) = applied.min() {
                    self.step_lifecycle(cx, LifecycleInput::MetadataApplied(end));
                    self.step_lifecycle(cx, LifecycleInput::Ready);
                }
            }
        }
    }

    /// Starts a controlled shutdown, which moves leaderships first. The broker stops at once
    /// instead on a second call, or if no controller is connected.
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
            let frame = metadata_feed::request(cx.shard, &self.position);
            cx.send_to_controller(connection, frame);
        }
    }

    fn metadata_fetched<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, frame: Bytes) -> bool {
        match metadata_feed::parse_response(frame, self.position.fetch_offset()) {
            Ok(FetchOutcome::Records(records)) => {
                if let Some(records) = self.position.advance(records) {
                    let records = Arc::new(records);
                    cx.shard.post_all(|| Message::Metadata(records.clone()));
                }
                self.fetch_metadata(cx);
                true
            }
            Ok(FetchOutcome::Purged) => {
                cx.env.log(format_args!(
                    "metadata log: offset {} is below the controller's log start; loading its snapshot",
                    self.position.fetch_offset()
                ));
                self.position.reload();
                self.fetch_metadata(cx);
                true
            }
            Ok(FetchOutcome::NotActive) => {
                self.feed.up().into_iter().for_each(|connection| cx.io.close(connection));
                true
            }
            Ok(FetchOutcome::Foreign) => {
                self.report_foreign(cx);
                false
            }
            Ok(FetchOutcome::Diverged) => {
                self.report_diverged(cx);
                false
            }
            Ok(FetchOutcome::Superseded) => {
                self.ask_for_restart(cx);
                false
            }
            Ok(FetchOutcome::Invalid) => false,
            Err(error) => {
                cx.shard.fail(error);
                true
            }
        }
    }
}
