//! The broker lifecycle: registration, heartbeats, unfencing and controlled shutdown.
//!
//! ```text
//! STARTING -> RECOVERY: the controller reports that the broker has caught up
//! RECOVERY -> RUNNING: the controller reports that it is unfenced
//! any but SHUTTING_DOWN -> PENDING_CONTROLLED_SHUTDOWN: shutdown requested, registered
//! any but SHUTTING_DOWN -> SHUTTING_DOWN: shutdown requested, not registered
//! PENDING_CONTROLLED_SHUTDOWN -> SHUTTING_DOWN: the controller allows it
//! STARTING, RECOVERY, RUNNING -> STARTING: STALE_BROKER_EPOCH; it registers again
//! ```
//! At most one request is in flight. Source: spec/kip966.md 2.1, 2.2.

use std::time::Duration;

use crate::kafka::protocol::controller::{Heartbeat, HeartbeatReply, Registration};
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerEpoch, BrokerId, ErrorCode, MonotonicTime, Offset};

/// The heartbeat interval while starting; short, so that a broker without recovery work starts
/// quickly.
const STARTING_SPACING: Duration = Duration::from_millis(10);
/// The heartbeat interval after the first response to a shutdown request. It is short, so that an
/// idle broker stops quickly.
const FIRST_SHUTDOWN_SPACING: Duration = Duration::from_millis(50);

/// Returns whether a broker registered with `epoch` may become leader or follower according to
/// `metadata`, which is only once `metadata` contains that registration.
///
/// Older metadata may make the broker leader in an epoch whose records it has since lost, and
/// followers still in that epoch would truncate their logs to match.
pub fn may_take_roles(
    metadata: &ClusterMetadata,
    broker: BrokerId,
    epoch: Option<BrokerEpoch>,
) -> bool {
    epoch.is_some() && metadata.broker(broker).map(|known| known.epoch) == epoch
}

/// A broker's lifecycle state, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleState {
    /// The broker is not registered, or has not yet applied its own registration record.
    Starting,
    /// The broker has caught up with the metadata log but is still fenced.
    Recovery,
    /// The broker is unfenced, or temporarily fenced because its session expired.
    Running,
    /// The broker is waiting for the controller to move its leaderships.
    PendingControlledShutdown,
    /// The broker may stop.
    ShuttingDown,
}

/// An event for a [`Lifecycle`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleInput {
    /// The response to [`LifecycleOutput::Register`].
    Registered(Result<BrokerEpoch, ErrorCode>),
    /// The response to [`LifecycleOutput::Heartbeat`].
    Heartbeat(Result<HeartbeatReply, ErrorCode>),
    /// The connection closed; a request in flight will get no response.
    Disconnected,
    /// The broker has applied, and not just read, all metadata records below this offset.
    MetadataApplied(Offset),
    /// The logs are recovered and the replicas have become leaders or followers, so the broker may
    /// be unfenced.
    Ready,
    /// Start a controlled shutdown.
    ShutDown,
    /// The time returned by `deadline` has come.
    Tick,
}

/// An action for the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LifecycleOutput {
    /// Send BrokerRegistration.
    Register(Registration),
    /// Send BrokerHeartbeat.
    Heartbeat(Heartbeat),
    /// The broker has registered and received this new broker epoch.
    Epoch(BrokerEpoch),
    /// The broker has entered this state.
    State(LifecycleState),
    /// The controller will never accept this registration; the process should end.
    Refused(ErrorCode),
}

/// The lifecycle state machine of one broker.
///
/// Invariants: there is no deadline while a request is in flight; `epoch` is known in every state
/// but `Starting` and `ShuttingDown`.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    registration: Registration,
    heartbeat_interval: Duration,
    state: LifecycleState,
    epoch: Option<BrokerEpoch>,
    metadata_end: Offset,
    ready: bool,
    in_flight: bool,
    /// When to send next, if nothing is in flight.
    next_send: MonotonicTime,
    /// Whether the next request follows the current one's response without a delay, because the
    /// broker became ready or began to shut down while that request was in flight.
    send_again: bool,
    shutdown_answered: bool,
}

impl Lifecycle {
    /// Creates the lifecycle of a broker that registers at once. `registration` carries the
    /// incarnation id of this process and, if the last shutdown was clean, the previous broker
    /// epoch.
    pub fn new(
        registration: Registration,
        heartbeat_interval: Duration,
        now: MonotonicTime,
    ) -> Lifecycle {
        Lifecycle {
            registration,
            heartbeat_interval,
            state: LifecycleState::Starting,
            epoch: None,
            metadata_end: Offset::ZERO,
            ready: false,
            in_flight: false,
            next_send: now,
            send_again: false,
            shutdown_answered: false,
        }
    }

    /// Returns the current state.
    #[cfg(any(test, feature = "internals"))]
    pub fn state(&self) -> LifecycleState {
        self.state
    }

    /// Returns the broker epoch, or `None` if the broker is not registered.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        self.epoch
    }

    /// Returns when [`LifecycleInput::Tick`] is due, or `None` while a request is in flight or the
    /// broker is shutting down.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let waiting = self.in_flight || self.state == LifecycleState::ShuttingDown;
        (!waiting).then_some(self.next_send)
    }

    /// Handles one input at `now` and appends the resulting actions to `out`.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: LifecycleInput,
        out: &mut Vec<LifecycleOutput>,
    ) {
        match input {
            LifecycleInput::Registered(answer) => self.registered(now, answer, out),
            LifecycleInput::Heartbeat(answer) => self.heartbeat_answered(now, answer, out),
            LifecycleInput::Disconnected => {
                if self.in_flight {
                    self.answered(now, self.heartbeat_interval);
                }
            }
            LifecycleInput::MetadataApplied(end) => {
                self.metadata_end = self.metadata_end.max(end);
            }
            LifecycleInput::Ready => {
                self.ready = true;
                self.send_soon(now);
            }
            LifecycleInput::ShutDown => self.shut_down(now, out),
            LifecycleInput::Tick => {}
        }
        self.send_if_due(now, out);
    }

    fn registered(
        &mut self,
        now: MonotonicTime,
        answer: Result<BrokerEpoch, ErrorCode>,
        out: &mut Vec<LifecycleOutput>,
    ) {
        match answer {
            Ok(epoch) => {
                self.epoch = Some(epoch);
                // If this process has to register again, that must not count as a clean restart.
                self.registration.previous_epoch = None;
                self.answered(now, Duration::ZERO);
                out.push(LifecycleOutput::Epoch(epoch));
            }
            Err(error) => {
                self.answered(now, self.heartbeat_interval);
                if is_final(error) {
                    out.push(LifecycleOutput::Refused(error));
                }
            }
        }
    }

    fn heartbeat_answered(
        &mut self,
        now: MonotonicTime,
        answer: Result<HeartbeatReply, ErrorCode>,
        out: &mut Vec<LifecycleOutput>,
    ) {
        match answer {
            Ok(reply) => {
                let spacing = self.spacing_after_answer();
                self.answered(now, spacing);
                self.advance(reply, out);
            }
            Err(ErrorCode::StaleBrokerEpoch) => self.lose_registration(now, out),
            Err(_) => self.answered(now, self.heartbeat_interval),
        }
    }

    fn spacing_after_answer(&mut self) -> Duration {
        match self.state {
            LifecycleState::Starting => STARTING_SPACING,
            LifecycleState::PendingControlledShutdown if !self.shutdown_answered => {
                self.shutdown_answered = true;
                FIRST_SHUTDOWN_SPACING
            }
            LifecycleState::Recovery
            | LifecycleState::Running
            | LifecycleState::PendingControlledShutdown
            | LifecycleState::ShuttingDown => self.heartbeat_interval,
        }
    }

    fn advance(&mut self, reply: HeartbeatReply, out: &mut Vec<LifecycleOutput>) {
        match self.state {
            LifecycleState::Starting if reply.is_caught_up => {
                self.enter(LifecycleState::Recovery, out);
            }
            LifecycleState::Recovery if !reply.is_fenced => {
                self.enter(LifecycleState::Running, out);
            }
            LifecycleState::PendingControlledShutdown if reply.should_shut_down => {
                self.enter(LifecycleState::ShuttingDown, out);
            }
            LifecycleState::Starting
            | LifecycleState::Recovery
            | LifecycleState::Running
            | LifecycleState::PendingControlledShutdown
            | LifecycleState::ShuttingDown => {}
        }
    }

    fn lose_registration(&mut self, now: MonotonicTime, out: &mut Vec<LifecycleOutput>) {
        match self.state {
            LifecycleState::PendingControlledShutdown => {
                // An unregistered broker has no leaderships to hand over.
                self.enter(LifecycleState::ShuttingDown, out);
            }
            LifecycleState::Starting | LifecycleState::Recovery | LifecycleState::Running => {
                self.epoch = None;
                self.enter(LifecycleState::Starting, out);
            }
            LifecycleState::ShuttingDown => {}
        }
        self.answered(now, self.heartbeat_interval);
    }

    fn shut_down(&mut self, now: MonotonicTime, out: &mut Vec<LifecycleOutput>) {
        match (self.state, self.epoch) {
            (LifecycleState::PendingControlledShutdown | LifecycleState::ShuttingDown, _) => {}
            (_, None) => self.enter(LifecycleState::ShuttingDown, out),
            (_, Some(_)) => {
                self.enter(LifecycleState::PendingControlledShutdown, out);
                self.send_soon(now);
            }
        }
    }

    fn enter(&mut self, state: LifecycleState, out: &mut Vec<LifecycleOutput>) {
        if self.state != state {
            self.state = state;
            out.push(LifecycleOutput::State(state));
        }
    }

    fn send_soon(&mut self, now: MonotonicTime) {
        if self.in_flight {
            self.send_again = true;
        } else if self.epoch.is_some() {
            self.next_send = now;
        }
    }

    fn answered(&mut self, now: MonotonicTime, spacing: Duration) {
        self.in_flight = false;
        let spacing = if std::mem::take(&mut self.send_again) { Duration::ZERO } else { spacing };
        self.next_send = now.plus(spacing);
    }

    fn send_if_due(&mut self, now: MonotonicTime, out: &mut Vec<LifecycleOutput>) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        self.in_flight = true;
        out.push(match self.epoch {
            None => LifecycleOutput::Register(self.registration.clone()),
            Some(epoch) => LifecycleOutput::Heartbeat(Heartbeat {
                broker: self.registration.broker,
                epoch,
                metadata_end: self.metadata_end,
                want_fence: !self.ready,
                want_shut_down: self.state == LifecycleState::PendingControlledShutdown,
                // A failed log directory terminates the broker, so none is ever offline.
                offline_log_dirs: Vec::new(),
                // The caller fills in the broker's open-file limit and free disk space.
                resources: None,
            }),
        });
    }
}

/// Returns whether a registration error is non-retriable.
fn is_final(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::InconsistentClusterId
            | ErrorCode::InvalidRegistration
            | ErrorCode::UnsupportedVersion
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::BrokerIdNotRegistered
    )
}
