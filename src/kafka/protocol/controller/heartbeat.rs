//! Broker sessions: heartbeats, fencing, unfencing and controlled shutdown.
//!
//! ```text
//! FENCED -> UNFENCED: it has applied its registration and does not want to be fenced
//! FENCED -> SHUTDOWN_NOW: it wants to shut down
//! UNFENCED -> FENCED: it wants to be fenced, or its session expired
//! UNFENCED -> CONTROLLED_SHUTDOWN: it wants to shut down and leads a partition
//! UNFENCED -> SHUTDOWN_NOW: it wants to shut down and leads none
//! CONTROLLED_SHUTDOWN -> SHUTDOWN_NOW: it leads none, and every active broker has applied that
//! ```
//! Source: spec/kip966.md 2.2.

use std::collections::BTreeMap;
use std::time::Duration;

use super::capacity::Resources;
use super::{Controller, Heartbeat, HeartbeatReply};
use crate::kafka::protocol::metadata::{BrokerRegistration, ClusterMetadata};
use crate::kafka::types::{BrokerId, ErrorCode, MonotonicTime, Offset};

/// A broker's state in the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// The broker may neither lead nor join an ISR.
    Fenced,
    /// The broker is in full service.
    Unfenced,
    /// The broker is handing over its leaderships before it stops.
    ControlledShutdown,
    /// The broker may stop at once.
    ShutdownNow,
}

/// The inputs to a broker's state transition, besides its heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerView {
    /// The broker's current state.
    pub state: BrokerState,
    /// Offset of the record that registered the broker.
    pub registration_offset: Offset,
    /// Whether the broker leads any partition.
    pub leads_any: bool,
    /// The offset of the last metadata record written when the broker's controlled shutdown began,
    /// if it has begun.
    pub controlled_shutdown_offset: Option<Offset>,
    /// Lowest metadata end offset that an active broker reported; `None` if none is active.
    pub lowest_active_end: Option<Offset>,
}

/// Returns the state that a broker enters when this heartbeat arrives.
pub fn next_state(view: &BrokerView, heartbeat: &Heartbeat) -> BrokerState {
    match view.state {
        BrokerState::Fenced if heartbeat.want_shut_down => BrokerState::ShutdownNow,
        BrokerState::Fenced => {
            let ready = !heartbeat.want_fence && is_caught_up(view, heartbeat);
            if ready { BrokerState::Unfenced } else { BrokerState::Fenced }
        }
        BrokerState::Unfenced => match (heartbeat.want_fence, heartbeat.want_shut_down) {
            (true, true) => BrokerState::ShutdownNow,
            (true, false) => BrokerState::Fenced,
            (false, true) if view.leads_any => BrokerState::ControlledShutdown,
            (false, true) => BrokerState::ShutdownNow,
            (false, false) => BrokerState::Unfenced,
        },
        BrokerState::ControlledShutdown => {
            if view.leads_any || !handover_seen(view) {
                BrokerState::ControlledShutdown
            } else {
                BrokerState::ShutdownNow
            }
        }
        BrokerState::ShutdownNow => BrokerState::ShutdownNow,
    }
}

/// Returns the heartbeat response for the transition to `next`.
pub(super) fn reply(view: &BrokerView, heartbeat: &Heartbeat, next: BrokerState) -> HeartbeatReply {
    HeartbeatReply {
        is_caught_up: is_caught_up(view, heartbeat),
        is_fenced: matches!(next, BrokerState::Fenced | BrokerState::ShutdownNow),
        should_shut_down: next == BrokerState::ShutdownNow,
    }
}

fn is_caught_up(view: &BrokerView, heartbeat: &Heartbeat) -> bool {
    heartbeat.metadata_end > view.registration_offset
}

fn handover_seen(view: &BrokerView) -> bool {
    match (view.controlled_shutdown_offset, view.lowest_active_end) {
        (Some(handover), Some(lowest_end)) => lowest_end > handover,
        (None, _) | (_, None) => true,
    }
}

/// The last heartbeat of each broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sessions {
    timeout: Duration,
    next_check: MonotonicTime,
    by_broker: BTreeMap<BrokerId, Session>,
    /// Whether this is the first active controller since the metadata was rebuilt from a broker's
    /// copy.
    follows_rebuild: bool,
}

/// Whether the active controller has heard from the broker that has a session. Sessions that expire
/// together are fenced in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Contact {
    /// The controllers' metadata was rebuilt from a broker's copy. This broker has sent no
    /// heartbeat since, and a new process with its id is trying to register.
    Restarted,
    /// The broker has sent no heartbeat since this controller became active.
    Silent,
    Heard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Session {
    heard: MonotonicTime,
    contact: Contact,
    metadata_end: Offset,
    controlled_shutdown_offset: Option<Offset>,
    /// The resources that the broker last reported.
    resources: Option<Resources>,
}

impl Sessions {
    /// Creates the sessions of a newly active controller. Every unfenced broker gets a session that
    /// starts at `now`.
    pub(super) fn restart(
        metadata: &ClusterMetadata,
        timeout: Duration,
        now: MonotonicTime,
    ) -> Sessions {
        let mut sessions = Sessions {
            timeout,
            next_check: now.plus(timeout / 8),
            by_broker: BTreeMap::new(),
            follows_rebuild: metadata.lineage().ends_in_rebuild(),
        };
        for broker in metadata.brokers().filter(|broker| !broker.fenced) {
            sessions.touch(broker.id, now).contact = Contact::Silent;
        }
        sessions
    }

    pub(super) fn next_check(&self) -> MonotonicTime {
        self.next_check
    }

    /// Returns whether the broker has an unexpired session. Fencing and shutdown end a session.
    pub(super) fn is_live(&self, broker: BrokerId, now: MonotonicTime) -> bool {
        self.by_broker.get(&broker).is_some_and(|session| !self.is_expired(session, now))
    }

    /// Returns whether every broker with a session has contacted this controller, rather than just
    /// being listed as unfenced in the metadata.
    pub(super) fn are_all_heard(&self) -> bool {
        self.by_broker.values().all(|session| session.contact == Contact::Heard)
    }

    fn absent_since_rebuild(&self) -> Vec<BrokerId> {
        let silent =
            self.by_broker.iter().filter(|(_, session)| session.contact == Contact::Silent);
        silent.filter(|_| self.follows_rebuild).map(|(&broker, _)| broker).collect()
    }

    /// Notes that a broker has restarted after the controllers' metadata was rebuilt from a
    /// broker's copy, so that it is fenced before the brokers that have not been heard from at all.
    ///
    /// Those absent brokers may have run for longer and committed more records, so they should
    /// leave the ISRs last and stay eligible to lead.
    pub(super) fn note_restart(&mut self, broker: BrokerId) {
        if let Some(session) = self.by_broker.get_mut(&broker)
            && self.follows_rebuild
            && session.contact == Contact::Silent
        {
            session.contact = Contact::Restarted;
        }
    }

    /// Starts a session for a new incarnation, discarding what the previous one reported.
    pub(super) fn begin(&mut self, broker: BrokerId, now: MonotonicTime) {
        self.end(broker);
        self.touch(broker, now);
    }

    pub(super) fn end(&mut self, broker: BrokerId) {
        self.by_broker.remove(&broker);
    }

    pub(super) fn hear(&mut self, broker: BrokerId, now: MonotonicTime) {
        self.touch(broker, now);
    }

    fn touch(&mut self, broker: BrokerId, now: MonotonicTime) -> &mut Session {
        let new = Session {
            heard: now,
            contact: Contact::Heard,
            metadata_end: Offset::ZERO,
            controlled_shutdown_offset: None,
            resources: None,
        };
        let session = self.by_broker.entry(broker).or_insert(new);
        session.heard = session.heard.max(now);
        session.contact = Contact::Heard;
        session
    }

    /// Returns the resources of the brokers that report them.
    pub(super) fn resources(&self) -> impl Iterator<Item = (BrokerId, Resources)> {
        self.by_broker.iter().filter_map(|(&broker, session)| Some((broker, session.resources?)))
    }

    fn is_expired(&self, session: &Session, now: MonotonicTime) -> bool {
        now.since(session.heard) > self.timeout
    }

    fn longest_silent(&self, metadata: &ClusterMetadata, now: MonotonicTime) -> Option<BrokerId> {
        let unfenced = metadata.brokers().filter(|broker| !broker.fenced);
        let expired = unfenced.filter_map(|broker| {
            let session = self.by_broker.get(&broker.id)?;
            self.is_expired(session, now).then_some((session.heard, session.contact, broker.id))
        });
        expired.min().map(|(.., broker)| broker)
    }

    fn lowest_active_end(&self, metadata: &ClusterMetadata) -> Option<Offset> {
        let active = metadata.brokers().filter(|broker| broker.is_active());
        active
            .map(|broker| self.by_broker.get(&broker.id).map_or(Offset::ZERO, |s| s.metadata_end))
            .min()
    }
}

impl Controller {
    pub(super) fn heartbeat(
        &mut self,
        now: MonotonicTime,
        mut heartbeat: Heartbeat,
    ) -> Result<HeartbeatReply, ErrorCode> {
        let broker = heartbeat.broker;
        self.cluster.current_registration(broker, heartbeat.epoch)?;
        heartbeat.want_fence |= !self.cluster.lose_directories(broker, &heartbeat.offline_log_dirs);
        let registration = self.cluster.current_registration(broker, heartbeat.epoch)?;
        let state = state_of(registration);
        let registration_offset = registration.registration_offset;
        let session = self.sessions.touch(broker, now);
        session.metadata_end = session.metadata_end.max(heartbeat.metadata_end);
        session.resources = heartbeat.resources;
        self.recovery.on_heartbeat(broker);
        let view = BrokerView {
            state,
            registration_offset,
            leads_any: self.cluster.metadata.leads_any(broker),
            controlled_shutdown_offset: session.controlled_shutdown_offset,
            lowest_active_end: self.sessions.lowest_active_end(&self.cluster.metadata),
        };
        let next = next_state(&view, &heartbeat);
        if next != state {
            self.enter(broker, next, now);
        }
        Ok(reply(&view, &heartbeat, next))
    }

    fn enter(&mut self, broker: BrokerId, next: BrokerState, now: MonotonicTime) {
        match next {
            BrokerState::Fenced | BrokerState::ShutdownNow => self.fence(broker),
            BrokerState::Unfenced => self.cluster.unfence(broker),
            BrokerState::ControlledShutdown => {
                self.cluster.begin_controlled_shutdown(broker);
                let handover = self.cluster.next_offset.plus(-1);
                self.sessions.touch(broker, now).controlled_shutdown_offset = Some(handover);
            }
        }
    }

    /// Fences at most one broker whose session has expired. After fencing one, the check stays due,
    /// so that any other expired brokers are fenced on the next ticks without delay.
    pub(super) fn fence_expired(&mut self, now: MonotonicTime) {
        if now < self.sessions.next_check {
            return;
        }
        match self.sessions.longest_silent(&self.cluster.metadata, now) {
            Some(broker) => {
                let absent = self.sessions.absent_since_rebuild();
                if absent.contains(&broker) {
                    self.cluster.distrust_partitions_on(&absent);
                }
                self.fence(broker);
            }
            None => self.sessions.next_check = now.plus(self.sessions.timeout / 8),
        }
    }

    fn fence(&mut self, broker: BrokerId) {
        self.sessions.end(broker);
        self.cluster.fence(broker);
    }
}

fn state_of(registration: &BrokerRegistration) -> BrokerState {
    if registration.fenced {
        BrokerState::Fenced
    } else if registration.in_controlled_shutdown {
        BrokerState::ControlledShutdown
    } else {
        BrokerState::Unfenced
    }
}
