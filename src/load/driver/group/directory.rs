//! Looks up partition leaders and the group coordinator, over one connection that all members of an
//! event loop share.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::kafka::types::{ErrorCode, MonotonicTime};
use crate::kafka::wire::{self, ApiKey, Request, Response};
use crate::load::client::link::Link;
use crate::load::driver::CLIENT_ID;
use crate::load::driver::address::resolve;
use crate::load::driver::messages::{FETCH, PRODUCE, Versions};
use crate::load::driver::metadata::{METADATA, View};
use crate::runtime::engine::{ConnectionId, Io};

use super::spec::GroupSpec;

/// The Produce and Fetch versions. Groups run only on clusters that the run itself starts, so the
/// newest versions are assumed without negotiation.
const VERSIONS: Versions = Versions { produce: PRODUCE.max, fetch: FETCH.max };
const FIND_COORDINATOR_VERSION: i16 = 4;
/// The time without a response after which the next broker is tried. A timeout is needed because a
/// paused broker keeps its connections open.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The pause between metadata requests while a partition has no leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);

struct PendingRequest {
    correlation_id: i32,
    api: ApiKey,
    at: MonotonicTime,
}

/// The result of a lookup.
pub(super) enum Found {
    /// The partition leaders.
    View(View),
    /// The coordinator's address, or `None` if it is not available.
    Coordinator(Option<SocketAddr>),
}

pub(super) struct Directory {
    topic: TopicName,
    partitions: usize,
    group: GroupId,
    known: Vec<SocketAddr>,
    link: Link,
    pending: Option<PendingRequest>,
    send_at: MonotonicTime,
    wants_view: bool,
    wants_coordinator: bool,
}

impl Directory {
    /// Connects and schedules the first metadata request.
    pub(super) fn open(io: &mut dyn Io, bootstrap: SocketAddr, spec: &GroupSpec) -> Directory {
        Directory {
            topic: TopicName(StrBytes::from_string(spec.topic.clone())),
            partitions: spec.partitions as usize,
            group: GroupId(StrBytes::from_string(spec.id.clone())),
            known: vec![bootstrap],
            link: Link::open(io, bootstrap),
            pending: None,
            send_at: MonotonicTime::ZERO,
            wants_view: true,
            wants_coordinator: false,
        }
    }

    /// Schedules a Metadata request.
    pub(super) fn refresh_leaders(&mut self) {
        self.wants_view = true;
    }

    /// Schedules a FindCoordinator request.
    pub(super) fn refresh_coordinator(&mut self) {
        self.wants_coordinator = true;
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.link.owns(connection)
    }

    pub(super) fn on_connected(&mut self) {
        self.link.on_connected();
    }

    /// Handles the closing of the connection by moving on to the next known broker.
    pub(super) fn on_closed(&mut self, now: MonotonicTime) {
        self.pending = None;
        self.link.on_closed(now);
        let current = self.known.iter().position(|known| *known == self.link.address());
        let next = current.map_or(0, |index| (index + 1) % self.known.len());
        // A different address is tried without a backoff.
        self.link.moved_to(self.known[next]);
    }

    /// Handles timeouts and sends the next scheduled request.
    pub(super) fn pump(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        if self.pending.as_ref().is_some_and(|pending| pending.at.plus(TIMEOUT) <= now) {
            self.link.give_up(io, now);
            self.on_closed(now);
        }
        self.link.reopen_if_due(io, now);
        let (Some(connection), None) = (self.link.up(), &self.pending) else { return };
        let (api, version, request) = match (self.wants_coordinator, self.wants_view) {
            (true, _) => {
                let keys = vec![self.group.0.clone()];
                let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
                let request = Request::FindCoordinator(request);
                (ApiKey::FindCoordinator, FIND_COORDINATOR_VERSION, request)
            }
            (false, true) if self.send_at <= now => {
                let topic = MetadataRequestTopic::default().with_name(Some(self.topic.clone()));
                let request = MetadataRequest::default().with_topics(Some(vec![topic]));
                (ApiKey::Metadata, METADATA.max, Request::Metadata(request))
            }
            (false, _) => return,
        };
        let correlation_id = self.link.correlation_id();
        // Encoding cannot fail: both requests are small and use supported versions.
        let Ok(frame) = wire::encode_request(correlation_id, CLIENT_ID, version, &request) else {
            return;
        };
        io.send(connection, frame, &[]);
        self.pending = Some(PendingRequest { correlation_id, api, at: now });
    }

    /// Returns the time at which [`Directory::pump`] must next be called.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        match (&self.pending, self.link.up()) {
            (Some(pending), _) => Some(pending.at.plus(TIMEOUT)),
            (None, Some(_)) if self.wants_coordinator => Some(MonotonicTime::ZERO),
            (None, Some(_)) => self.wants_view.then_some(self.send_at),
            (None, None) => self.link.reopen_at(),
        }
    }

    /// Decodes a response. Returns `None` if it is malformed or unexpected.
    pub(super) fn on_frame(
        &mut self,
        io: &mut dyn Io,
        frame: BytesMut,
        now: MonotonicTime,
    ) -> Option<Found> {
        let pending = self.pending.take()?;
        let version = match pending.api {
            ApiKey::FindCoordinator => FIND_COORDINATOR_VERSION,
            _ => METADATA.max,
        };
        let answer = wire::parse_response(pending.api, version, frame.freeze());
        let answer = answer.ok().filter(|(id, _)| *id == pending.correlation_id);
        match answer {
            Some((_, Response::FindCoordinator(response))) => {
                self.wants_coordinator = false;
                Some(Found::Coordinator(coordinator(&response)))
            }
            Some((_, Response::Metadata(response))) => {
                self.send_at = now.plus(RETRY_BACKOFF);
                let view = View::of(&response, self.partitions, VERSIONS).ok()?;
                self.wants_view = view.leaders.contains(&None);
                for (_, address) in &view.brokers {
                    if !self.known.contains(address) {
                        self.known.push(*address);
                    }
                }
                Some(Found::View(view))
            }
            _ => {
                self.link.give_up(io, now);
                self.on_closed(now);
                None
            }
        }
    }
}

fn coordinator(response: &FindCoordinatorResponse) -> Option<SocketAddr> {
    let found = response.coordinators.first()?;
    let is_there = ErrorCode::from_code(found.error_code) == ErrorCode::None;
    if !is_there { None } else { resolve(&found.host, found.port).ok() }
}
