//! Manages the metadata connection, which creates the topic, waits for its leaders, and refreshes
//! the metadata when a leader has moved.
//!
//! States: `Versions` → `Create` → (`Identify`, for an idempotent producer) → `Describe` →
//! `Settled` → `Describe` (on [`MetadataClient::refresh`]) → … . Only `Identify` pipelines
//! requests. After a lost connection, the client moves to the next known broker. NOT_CONTROLLER
//! leads from `Create` through `FindController` back to `Versions`, on a connection to the
//! controller.

mod known;
mod view;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    InitProducerIdRequest, InitProducerIdResponse, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use self::known::KnownBrokers;
pub use self::view::View;
use crate::kafka::types::{Acks, BrokerId, ErrorCode, MonotonicTime, ProducerId};
use crate::kafka::wire::{self, ApiKey, Request, Response, VersionRange};
use crate::load::client::errors::{self, Reaction, THROTTLE_WAIT_MAX};
use crate::load::client::link::Link;
use crate::load::client::permissions::{Operation, Permissions};
use crate::load::client::topics::{assigned, creatable};
use crate::load::client::versions::{self, API_VERSIONS_VERSION};
use crate::load::driver::CLIENT_ID;
use crate::load::driver::error::{self, DriverError};
use crate::load::driver::messages::{FETCH, PRODUCE, Versions};
use crate::load::driver::spec::CellSpec;
use crate::runtime::engine::{ConnectionId, Io};

const CREATE_TOPICS: VersionRange = VersionRange { min: 2, max: 7 };
pub(super) const METADATA: VersionRange = VersionRange { min: 4, max: 12 };
const INIT_PRODUCER_ID: VersionRange = VersionRange { min: 0, max: 4 };
/// The last version of Fetch that identifies topics by name.
const FETCH_BY_NAME_MAX: i16 = 12;

/// The pause between metadata requests while the topic is not ready. It is short, because it adds
/// to every measured outage and an election takes only milliseconds.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);
/// The first version of Metadata that reports authorized operations (KIP-430).
const METADATA_WITH_OPERATIONS: i16 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Versions,
    Create,
    FindController,
    Identify,
    Describe,
    Settled,
}

/// The negotiated API versions. Before negotiation they are the newest that the load generator
/// supports.
#[derive(Clone, Copy, Debug)]
struct NegotiatedVersions {
    api_versions: i16,
    create_topics: i16,
    metadata: i16,
    /// The version of InitProducerId, which is negotiated only for an idempotent producer.
    init_producer_id: i16,
    load: Versions,
}

impl NegotiatedVersions {
    const NEWEST: NegotiatedVersions = NegotiatedVersions {
        api_versions: API_VERSIONS_VERSION,
        create_topics: CREATE_TOPICS.max,
        metadata: METADATA.max,
        init_producer_id: INIT_PRODUCER_ID.max,
        load: Versions { produce: PRODUCE.max, fetch: FETCH.max },
    };
}

/// The topic to create or to describe.
#[derive(Clone, Debug)]
struct Topic {
    name: StrBytes,
    partitions: i32,
    replication_factor: i16,
    assignment: Vec<Vec<BrokerId>>,
    configs: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    correlation_id: i32,
    /// The number of identical requests that were pipelined after this one.
    following: usize,
    at: MonotonicTime,
}

/// Creates a topic and keeps its metadata current.
#[derive(Debug)]
pub struct MetadataClient {
    topic: Topic,
    known: KnownBrokers,
    link: Link,
    /// The index of the controller in `known`, if the connection must move there because a broker
    /// answered NOT_CONTROLLER.
    controller: Option<usize>,
    step: Step,
    negotiated: NegotiatedVersions,
    pending: Option<PendingRequest>,
    send_at: MonotonicTime,
    create_attempts: u32,
    has_topic: bool,
    is_idempotent: bool,
    producers: usize,
    producer_ids: Vec<ProducerId>,
    request_timeout: Duration,
    /// Whether Metadata requests ask for the user's authorized operations, if the broker supports
    /// that. They do under `acks=0`, where no produce response would report a missing permission.
    wants_operations: bool,
    lacks_write_permission: bool,
    lacks_topic: bool,
    /// The error of the latest response, if it had a retriable one.
    last_error: Option<DriverError>,
    backs_off: bool,
    /// The total time by which quotas have delayed the creation of the topic.
    throttled: Duration,
}

impl MetadataClient {
    /// Connects to `bootstrap`, and returns a client that first creates the topic of `spec`.
    pub fn create_topic(io: &mut dyn Io, bootstrap: SocketAddr, spec: &CellSpec) -> MetadataClient {
        MetadataClient {
            topic: Topic {
                name: StrBytes::from_string(spec.topic.clone()),
                partitions: i32::try_from(spec.partitions).unwrap_or(i32::MAX),
                replication_factor: spec.replication_factor,
                assignment: Vec::new(),
                configs: spec.topic_configs.clone(),
            },
            known: KnownBrokers::new(bootstrap, spec.access.tls.clone()),
            link: Link::open_with(io, bootstrap, spec.access.tls.clone()),
            controller: None,
            step: Step::Versions,
            negotiated: NegotiatedVersions::NEWEST,
            pending: None,
            send_at: MonotonicTime::ZERO,
            create_attempts: 0,
            has_topic: false,
            is_idempotent: spec.idempotent,
            producers: 1,
            producer_ids: Vec::new(),
            request_timeout: spec.request_timeout,
            wants_operations: spec.acks == Acks::None,
            lacks_write_permission: false,
            lacks_topic: false,
            last_error: None,
            backs_off: false,
            throttled: Duration::ZERO,
        }
    }

    /// Connects to `bootstrap`, and returns a client for an additional producer on the existing
    /// topic of `spec`.
    pub fn produce_to_topic(
        io: &mut dyn Io,
        bootstrap: SocketAddr,
        spec: &CellSpec,
    ) -> MetadataClient {
        MetadataClient { has_topic: true, ..MetadataClient::create_topic(io, bootstrap, spec) }
    }

    /// Connects to `bootstrap`, and returns a client for a consumer of the existing topic of
    /// `spec`.
    pub fn describe_topic(
        io: &mut dyn Io,
        bootstrap: SocketAddr,
        spec: &CellSpec,
    ) -> MetadataClient {
        MetadataClient {
            is_idempotent: false,
            ..MetadataClient::produce_to_topic(io, bootstrap, spec)
        }
    }

    /// Adds brokers to try if the bootstrap broker cannot be reached.
    pub(super) fn with_brokers(mut self, addresses: &[SocketAddr]) -> MetadataClient {
        for address in addresses {
            self.known.add(*address, None);
        }
        self
    }

    /// Sets the replica lists that are assigned round-robin to the new topic's partitions.
    pub(super) fn with_assignment(mut self, assignment: &[Vec<BrokerId>]) -> MetadataClient {
        self.topic.assignment = assignment.to_vec();
        self
    }

    /// Sets the number of producers that need an id if they are idempotent.
    pub(super) fn with_producers(self, producers: usize) -> MetadataClient {
        MetadataClient { producers, ..self }
    }

    /// Makes this client, and the links to the leaders that it finds, back off as Kafka's Java
    /// client does.
    pub(super) fn back_off_as_java(&mut self) {
        self.backs_off = true;
        self.link.back_off_as_java();
    }

    /// Returns the time by which quotas have delayed the topic's creation, which does not count
    /// against the set-up timeout.
    pub(super) fn throttled(&self) -> Duration {
        self.throttled
    }

    /// Returns the address of the current connection.
    pub(super) fn address(&self) -> SocketAddr {
        self.link.address()
    }

    /// Takes the error of the latest response, which explains why the set-up timed out.
    pub(super) fn take_last_error(&mut self) -> Option<DriverError> {
        self.last_error.take()
    }

    /// Returns whether the cluster reported that the user may not write to the topic.
    pub(super) fn lacks_write_permission(&self) -> bool {
        self.lacks_write_permission
    }

    /// Returns whether the broker that responded last did not know the topic.
    pub(super) fn lacks_topic(&self) -> bool {
        self.lacks_topic
    }

    /// Schedules a request for new metadata. Does nothing if a request is already scheduled or in
    /// flight, or the topic is still being set up.
    pub fn refresh(&mut self, now: MonotonicTime) {
        if self.step == Step::Settled {
            self.step = Step::Describe;
            self.send_at = self.send_at.max(now);
        }
    }

    /// Returns the API and the version of the current step's request.
    fn current_api(&self) -> Option<(ApiKey, i16)> {
        match self.step {
            Step::Versions => Some((ApiKey::ApiVersions, self.negotiated.api_versions)),
            Step::Create => Some((ApiKey::CreateTopics, self.negotiated.create_topics)),
            Step::Identify => Some((ApiKey::InitProducerId, self.negotiated.init_producer_id)),
            Step::FindController | Step::Describe => {
                Some((ApiKey::Metadata, self.negotiated.metadata))
            }
            Step::Settled => None,
        }
    }

    /// Returns the API of the pending request, for timeout messages.
    pub fn waiting_for(&self) -> ApiKey {
        self.current_api().map_or(ApiKey::Metadata, |(api, _)| api)
    }

    /// Returns whether `connection` is this client's.
    pub fn owns(&self, connection: ConnectionId) -> bool {
        self.link.owns(connection)
    }

    /// Marks the connection as established.
    pub fn on_connected(&mut self) {
        self.link.on_connected();
    }

    /// Handles a closed connection by moving to the next known broker.
    pub fn on_closed(&mut self, now: MonotonicTime) {
        self.link.on_closed(now);
        self.try_next_broker();
    }

    fn try_next_broker(&mut self) {
        self.pending = None;
        let next = self.known.select(self.known.current() + 1, &mut self.link);
        self.link.redirect(next);
    }

    /// Sends the next request if it is due, and closes a connection that has timed out.
    pub fn on_tick(&mut self, io: &mut dyn Io, now: MonotonicTime) -> Result<(), DriverError> {
        if self.pending.is_some_and(|pending| pending.at.plus(self.request_timeout) <= now) {
            self.link.give_up(io, now);
            self.try_next_broker();
        }
        if let Some(controller) = self.controller.take() {
            self.link.give_up(io, now);
            let address = self.known.select(controller, &mut self.link);
            self.link.moved_to(address);
        }
        self.link.reopen_if_due(io, now);
        let Some((api, version)) = self.current_api() else { return Ok(()) };
        let (Some(connection), None) = (self.link.up(), self.pending) else { return Ok(()) };
        if self.send_at > now {
            return Ok(());
        }
        let request = self.request(api);
        let count =
            if self.step == Step::Identify { self.producers - self.producer_ids.len() } else { 1 };
        for following in (0..count).rev() {
            let correlation_id = self.link.correlation_id();
            let frame = wire::encode_request(correlation_id, CLIENT_ID, version, &request)
                .map_err(DriverError::Request)?;
            io.send(connection, frame, &[]);
            self.pending.get_or_insert(PendingRequest { correlation_id, following, at: now });
        }
        self.create_attempts += u32::from(api == ApiKey::CreateTopics);
        Ok(())
    }

    /// Returns the time at which [`MetadataClient::on_tick`] must next be called.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        if let Some(pending) = self.pending {
            return Some(pending.at.plus(self.request_timeout));
        }
        let send_at = self.current_api().and(self.link.up()).map(|_| self.send_at);
        send_at.or(self.link.reopen_at())
    }

    /// Handles a response. If it is a Metadata response for the topic, returns the topic's leaders
    /// and their addresses.
    pub fn on_frame(
        &mut self,
        frame: BytesMut,
        now: MonotonicTime,
    ) -> Result<Option<View>, DriverError> {
        let (Some(pending), Some((api, version))) = (self.pending.take(), self.current_api())
        else {
            return Ok(None);
        };
        self.link.on_response();
        self.send_at = now.plus(if self.backs_off { errors::RETRY_BACKOFF } else { RETRY_BACKOFF });
        let address = self.link.address();
        let answer = |source| DriverError::Answer { address, source };
        let (correlation_id, response) =
            wire::parse_response(api, version, frame.freeze()).map_err(answer)?;
        if correlation_id != pending.correlation_id {
            return Ok(None);
        }
        if let Some(following) = pending.following.checked_sub(1) {
            self.pending =
                Some(PendingRequest { correlation_id: correlation_id + 1, following, at: now });
        }
        match response {
            Response::ApiVersions(response) => self.on_versions(&response, now)?,
            Response::CreateTopics(response) => self.on_created(&response)?,
            Response::InitProducerId(response) => self.on_identified(&response)?,
            Response::Metadata(response) if self.step == Step::FindController => {
                self.on_controller(&response)?;
            }
            Response::Metadata(response) => return self.on_metadata(&response).map(Some),
            _ => {}
        }
        Ok(None)
    }

    fn on_versions(
        &mut self,
        response: &ApiVersionsResponse,
        now: MonotonicTime,
    ) -> Result<(), DriverError> {
        let is_too_new = response.error_code == ErrorCode::UnsupportedVersion.code();
        if is_too_new && self.negotiated.api_versions > 0 {
            self.negotiated.api_versions = 0;
            return Ok(());
        }
        let address = self.link.address();
        let newest = |api, usable| {
            let found = versions::newest(response, api, usable);
            found.ok_or(DriverError::Version { address, api, usable })
        };
        self.negotiated = NegotiatedVersions {
            api_versions: self.negotiated.api_versions,
            create_topics: match self.has_topic {
                true => CREATE_TOPICS.max,
                false => newest(ApiKey::CreateTopics, CREATE_TOPICS)?,
            },
            metadata: newest(ApiKey::Metadata, METADATA)?,
            init_producer_id: match self.is_idempotent {
                true => newest(ApiKey::InitProducerId, INIT_PRODUCER_ID)?,
                false => INIT_PRODUCER_ID.max,
            },
            load: Versions {
                produce: newest(ApiKey::Produce, PRODUCE)?,
                fetch: newest(ApiKey::Fetch, FETCH)?,
            },
        };
        self.step = if self.has_topic { self.after_create() } else { Step::Create };
        self.send_at = now;
        Ok(())
    }

    fn on_created(&mut self, response: &CreateTopicsResponse) -> Result<(), DriverError> {
        let name = self.topic.name.clone();
        let topic = || name.to_string();
        let Some(result) = response.topics.first() else { return Ok(()) };
        self.last_error = None;
        let throttle = errors::throttle(response.throttle_time_ms);
        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => self.step = self.after_create(),
            // An earlier attempt created the topic, but its response was lost.
            ErrorCode::TopicAlreadyExists if self.create_attempts > 1 => {
                self.step = self.after_create();
            }
            ErrorCode::TopicAlreadyExists => return Err(DriverError::TopicExists(topic())),
            ErrorCode::NotController => self.step = Step::FindController,
            code if errors::reaction(code) == Reaction::AwaitQuota
                && self.throttled + throttle <= THROTTLE_WAIT_MAX =>
            {
                self.throttled += throttle;
                self.send_at = self.send_at.plus(throttle);
            }
            code if matches!(
                errors::reaction(code),
                Reaction::Retry | Reaction::RefreshMetadata
            ) =>
            {
                self.check(ApiKey::CreateTopics, result.error_code)?
            }
            code => {
                let reason = result.error_message.as_ref();
                let mut reason = reason.map_or(String::new(), |words| format!(": {words}"));
                if crate::load::driver::error::is_unauthorized(code) {
                    reason += " (the user needs the Create permission on it; see --topic-prefix and --topic)";
                } else if errors::reaction(code) == Reaction::AwaitQuota {
                    reason.extend(errors::advice(code).map(|advice| format!(" ({advice})")));
                }
                return Err(DriverError::TopicRefused { topic: topic(), code, reason });
            }
        }
        Ok(())
    }

    fn after_create(&self) -> Step {
        if self.is_idempotent { Step::Identify } else { Step::Describe }
    }

    fn on_identified(&mut self, response: &InitProducerIdResponse) -> Result<(), DriverError> {
        self.check(ApiKey::InitProducerId, response.error_code)?;
        if response.error_code == ErrorCode::None.code() {
            self.producer_ids.push(ProducerId(response.producer_id.0));
        }
        if self.producer_ids.len() == self.producers {
            self.step = Step::Describe;
        }
        Ok(())
    }

    fn on_controller(&mut self, response: &MetadataResponse) -> Result<(), DriverError> {
        let address = self.learn(response)?.address_of(BrokerId(response.controller_id.0));
        let broker =
            response.brokers.iter().find(|broker| broker.node_id == response.controller_id);
        let host = broker.map(|broker| broker.host.as_str());
        let index = address.map(|address| self.known.add(address, host));
        self.controller = index.filter(|index| *index != self.known.current());
        self.step = if self.controller.is_some() { Step::Versions } else { Step::Create };
        Ok(())
    }

    fn on_metadata(&mut self, response: &MetadataResponse) -> Result<View, DriverError> {
        if let Some(topic) = response.topics.first() {
            self.check(ApiKey::Metadata, topic.error_code)?;
            self.lacks_write_permission = Permissions::of(topic).lacks(Operation::Write);
            self.lacks_topic = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        }
        let mut view = self.learn(response)?;
        // A cluster with `inter.broker.protocol.version` below 2.8 assigns no topic ids.
        if view.topic_id.is_nil() && view.leaders.iter().any(Option::is_some) {
            view.versions.fetch = view.versions.fetch.min(FETCH_BY_NAME_MAX);
        }
        view.backs_off = self.backs_off;
        view.producer_ids.clone_from(&self.producer_ids);
        self.step = Step::Settled;
        Ok(view)
    }

    fn learn(&mut self, response: &MetadataResponse) -> Result<View, DriverError> {
        let mut view = View::of(
            response,
            self.topic.partitions.unsigned_abs() as usize,
            self.negotiated.load,
        )?;
        for (broker, &(id, address)) in response.brokers.iter().zip(&view.brokers) {
            self.known.add(address, Some(broker.host.as_str()));
            view.tls.extend(self.known.tls_for(&broker.host).map(|tls| (id, tls)));
        }
        Ok(view)
    }

    /// Returns an error if `code` is not retriable. A retriable error is kept in `last_error`, to
    /// be reported if the set-up times out.
    fn check(&mut self, api: ApiKey, code: i16) -> Result<(), DriverError> {
        let code = ErrorCode::from_code(code);
        self.last_error = (code != ErrorCode::None).then(|| {
            DriverError::refused(&self.topic.name, api, code, &self.link.address().to_string())
        });
        self.last_error.take_if(|_| error::is_fatal(code)).map_or(Ok(()), Err)
    }

    fn request(&self, api: ApiKey) -> Request {
        match api {
            ApiKey::ApiVersions if self.negotiated.api_versions == 0 => {
                Request::ApiVersions(ApiVersionsRequest::default())
            }
            ApiKey::ApiVersions => versions::request(CLIENT_ID),
            ApiKey::CreateTopics => Request::CreateTopics(self.create_request()),
            ApiKey::InitProducerId => Request::InitProducerId(
                InitProducerIdRequest::default()
                    .with_transactional_id(None)
                    .with_producer_id((-1).into())
                    .with_producer_epoch(-1),
            ),
            _ => {
                let topic = MetadataRequestTopic::default()
                    .with_name(Some(TopicName(self.topic.name.clone())));
                let wants_operations =
                    self.wants_operations && self.negotiated.metadata >= METADATA_WITH_OPERATIONS;
                let request = MetadataRequest::default()
                    .with_topics(Some(vec![topic]))
                    .with_include_topic_authorized_operations(wants_operations);
                Request::Metadata(request.with_allow_auto_topic_creation(false))
            }
        }
    }

    fn create_request(&self) -> CreateTopicsRequest {
        let Topic { name, partitions, replication_factor, assignment, configs } = &self.topic;
        let topic =
            assigned(creatable(name, (*partitions, *replication_factor), configs), assignment);
        let timeout_ms = wire::millis(self.request_timeout);
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms)
    }
}
