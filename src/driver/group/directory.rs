//! One connection that asks the cluster where things are, for all members of a loop: who leads the
//! topic's partitions, and who coordinates the group.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::link::Link;
use crate::driver::CLIENT_ID;
use crate::driver::address::resolve;
use crate::driver::messages::{FETCH, PRODUCE, Versions};
use crate::driver::metadata::{METADATA, View};
use crate::engine::{ConnectionId, Io};
use crate::types::{ErrorCode, MonotonicTime};
use crate::wire::{self, ApiKey, Request, Response};

use super::spec::GroupSpec;

/// The newest: these brokers are this product's own.
const VERSIONS: Versions = Versions { produce: PRODUCE.max, fetch: FETCH.max };
const FIND_COORDINATOR_VERSION: i16 = 4;
/// A broker that says nothing for so long is left for the next one: one that stands still keeps its
/// connections.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Between two looks at partitions without a leader.
const ASK_AGAIN: Duration = Duration::from_millis(5);

struct Asked {
    correlation_id: i32,
    api: ApiKey,
    at: MonotonicTime,
}

/// What was found.
pub(super) enum Found {
    /// Who leads.
    View(View),
    /// Who coordinates the group; nobody now.
    Coordinator(Option<SocketAddr>),
}

/// Asks the cluster.
pub(super) struct Directory {
    topic: TopicName,
    partitions: usize,
    group: GroupId,
    known: Vec<SocketAddr>,
    link: Link,
    asked: Option<Asked>,
    ask_at: MonotonicTime,
    wants_view: bool,
    wants_coordinator: bool,
}

impl Directory {
    /// Connects, to ask for a view first.
    pub(super) fn open(io: &mut dyn Io, bootstrap: SocketAddr, spec: &GroupSpec) -> Directory {
        Directory {
            topic: TopicName(StrBytes::from_string(spec.topic.clone())),
            partitions: spec.partitions as usize,
            group: GroupId(StrBytes::from_string(spec.id.clone())),
            known: vec![bootstrap],
            link: Link::open(io, bootstrap),
            asked: None,
            ask_at: MonotonicTime::ZERO,
            wants_view: true,
            wants_coordinator: false,
        }
    }

    /// Asks who leads, soon.
    pub(super) fn look_for_leaders(&mut self) {
        self.wants_view = true;
    }

    /// Asks who coordinates.
    pub(super) fn look_for_coordinator(&mut self) {
        self.wants_coordinator = true;
    }

    /// Whether `connection` is this one.
    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.link.owns(connection)
    }

    /// It is up.
    pub(super) fn on_connected(&mut self) {
        self.link.on_connected();
    }

    /// It is gone: the next known broker is asked.
    pub(super) fn on_closed(&mut self, now: MonotonicTime) {
        self.asked = None;
        self.link.on_closed(now);
        let current = self.known.iter().position(|known| *known == self.link.address());
        let next = current.map_or(0, |index| (index + 1) % self.known.len());
        // What listens elsewhere is tried at once.
        self.link.moved_to(self.known[next]);
    }

    /// Sends what is due.
    pub(super) fn pump(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        if self.asked.as_ref().is_some_and(|asked| asked.at.plus(TIMEOUT) <= now) {
            self.link.give_up(io, now);
            self.on_closed(now);
        }
        self.link.reopen_if_due(io, now);
        let (Some(connection), None) = (self.link.up(), &self.asked) else { return };
        let (api, version, request) = match (self.wants_coordinator, self.wants_view) {
            (true, _) => {
                let keys = vec![self.group.0.clone()];
                let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
                let request = Request::FindCoordinator(request);
                (ApiKey::FindCoordinator, FIND_COORDINATOR_VERSION, request)
            }
            (false, true) if self.ask_at <= now => {
                let topic = MetadataRequestTopic::default().with_name(Some(self.topic.clone()));
                let request = MetadataRequest::default().with_topics(Some(vec![topic]));
                (ApiKey::Metadata, METADATA.max, Request::Metadata(request))
            }
            (false, _) => return,
        };
        let correlation_id = self.link.correlation_id();
        // Both are small and of a version that is known.
        let Ok(frame) = wire::encode_request(correlation_id, CLIENT_ID, version, &request) else {
            return;
        };
        io.send(connection, frame, &[]);
        self.asked = Some(Asked { correlation_id, api, at: now });
    }

    /// When [`Directory::pump`] has something to do.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        match (&self.asked, self.link.up()) {
            (Some(asked), _) => Some(asked.at.plus(TIMEOUT)),
            (None, Some(_)) if self.wants_coordinator => Some(MonotonicTime::ZERO),
            (None, Some(_)) => self.wants_view.then_some(self.ask_at),
            (None, None) => self.link.reopen_at(),
        }
    }

    /// What a frame says; `None` if it is no answer.
    pub(super) fn on_frame(
        &mut self,
        io: &mut dyn Io,
        frame: BytesMut,
        now: MonotonicTime,
    ) -> Option<Found> {
        let asked = self.asked.take()?;
        let version = match asked.api {
            ApiKey::FindCoordinator => FIND_COORDINATOR_VERSION,
            _ => METADATA.max,
        };
        let answer = wire::parse_response(asked.api, version, frame.freeze());
        let answer = answer.ok().filter(|(id, _)| *id == asked.correlation_id);
        match answer {
            Some((_, Response::FindCoordinator(response))) => {
                self.wants_coordinator = false;
                Some(Found::Coordinator(coordinator(&response)))
            }
            Some((_, Response::Metadata(response))) => {
                self.ask_at = now.plus(ASK_AGAIN);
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
