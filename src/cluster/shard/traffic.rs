//! Counts the bytes that a shard exchanges with clients, followers and the controller, for
//! [`crate::runtime::measure::traffic`].

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::env::ShardEnv;
use super::state::{Context, Shard};
use crate::config::units::show_duration;
use crate::kafka::types::{BrokerId, Engine, Purpose, ToldTraffic, TopicId};
use crate::kafka::wire::{ApiKey, status};
use crate::runtime::engine::ConnectionId;
use crate::runtime::measure::traffic::{Traffic, WithZone};

/// The size in bytes of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// The counters for an accepted connection.
pub(super) struct Peer {
    /// Whether the peer is a follower. If so, all of the connection's traffic counts as
    /// replication.
    is_follower: bool,
    counted: Arc<WithZone>,
}

impl Peer {
    /// Creates the counters for a new connection, whose peer counts as a client until a request
    /// shows that it is a follower.
    pub(super) fn new(traffic: &Traffic) -> Peer {
        Peer { is_follower: false, counted: traffic.with(None) }
    }

    /// Counts this connection's further traffic as replication with the zone of `replica`, the
    /// broker that a request names as its sender. Does nothing if the metadata lacks that broker,
    /// or the peer is already known to be a follower.
    pub(super) fn identify(&mut self, shard: &Shard, traffic: &Traffic, replica: Option<BrokerId>) {
        if !self.is_follower
            && let Some(follower) = replica.and_then(|id| shard.metadata.broker(id))
        {
            *self = Peer { is_follower: true, counted: traffic.with(follower.rack.as_deref()) };
        }
    }

    pub(super) fn count_request(&self, api: ApiKey, frame_bytes: usize) {
        self.counted.received(self.purpose(api), frame_bytes + LENGTH_BYTES);
    }

    pub(super) fn count_response(&self, api: ApiKey, frame: &[Bytes]) {
        let bytes: usize = frame.iter().map(Bytes::len).sum();
        self.counted.sent(self.purpose(api), bytes + LENGTH_BYTES);
    }

    fn purpose(&self, api: ApiKey) -> Purpose {
        match api {
            _ if self.is_follower => Purpose::Replication,
            ApiKey::Produce => Purpose::Produce,
            ApiKey::Fetch => Purpose::Consume,
            _ => Purpose::Other,
        }
    }
}

impl<P: ShardEnv> Context<'_, P> {
    /// Returns the traffic that all shards of this broker have counted.
    pub(super) fn traffic_report(&self) -> ToldTraffic {
        ToldTraffic { broker_epoch: self.shard.epoch, exchanges: self.env.traffic().exchanges() }
    }

    /// Adds the broker's status to `response`, if `request` asks for it. The status holds the
    /// broker's settings, under the keys that set them in a workload file, and the health of its
    /// object store.
    pub(super) fn with_status(
        &self,
        request: &DescribeClusterRequest,
        response: DescribeClusterResponse,
    ) -> DescribeClusterResponse {
        if !status::is_requested(request) {
            return response;
        }
        let config = &self.shard.config;
        let mut entries = vec![
            ("engine", config.engine.unwrap_or(Engine::Uring).name().to_owned()),
            ("durability", config.log.durability.name().to_owned()),
            ("commit_route", config.log.commit_route.name().to_owned()),
            ("commit_pipeline_depth", config.log.commit_pipeline_depth.to_string()),
            ("fetch_pipeline", config.replica_fetch_pipeline.name().to_owned()),
            ("fetch_depth", config.fetch_mode().depth().to_string()),
            ("serve_followers", config.replica_serve_followers.name().to_owned()),
            ("replication", config.replication.name().to_owned()),
            ("upload_interval", show_duration(config.upload_interval)),
            ("store_profile", config.store_profile.name().to_owned()),
            ("shards", config.shards.to_string()),
            ("idle", config.idle.name().to_owned()),
        ];
        entries.extend(self.env.traffic().store.status());
        entries.push(crate::runtime::measure::delay::status());
        status::attach(response, &entries)
    }

    /// Counts `records` that this leader sends directly to a follower, if the follower should
    /// normally have read them from the object store.
    #[inline]
    pub(super) fn count_fallback(&self, topic: TopicId, records: &[Bytes]) {
        if self.shard.config.replication.has_store()
            && self.shard.metadata.topic(topic).is_some_and(|topic| !topic.name.starts_with("__"))
        {
            self.env.traffic().store.fell_back(records.iter().map(Bytes::len).sum());
        }
    }

    /// Counts and sends a frame to the controller.
    pub(super) fn send_to_controller(&mut self, connection: ConnectionId, frame: Bytes) {
        let counted = self.env.traffic().with(None);
        counted.sent(Purpose::Controller, frame.len() + LENGTH_BYTES);
        self.io.send(connection, frame, &[]);
    }

    /// Counts a frame from the controller.
    pub(super) fn heard_controller(&self, frame: &Bytes) {
        let counted = self.env.traffic().with(None);
        counted.received(Purpose::Controller, frame.len() + LENGTH_BYTES);
    }
}
