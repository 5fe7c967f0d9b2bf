//! Decodes a client's frame and passes the request to its handler.

use bytes::Bytes;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, DescribeClusterRequest, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};

use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::limits::{self, REPEATS_MAX};
use super::scatter::Requests;
use super::slots::Slot;
use super::state::{Context, Shard};
use super::{Host, controller_api, cx, groups, log_dirs, log_info, offsets, producer_ids};
use crate::kafka::types::{ErrorCode, MonotonicTime};
use crate::kafka::wire::{self, ApiKey, Decoded, Listener, Request, RequestHead, Response};
use crate::runtime::engine::{ConnectionId, Io};

impl<P: ShardEnv> Host<P> {
    /// Handles a frame of the client in `slot`.
    pub(super) fn on_request(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        slot: Slot,
        frame: &Bytes,
        received: MonotonicTime,
    ) {
        let cx = cx!(self, io);
        let (clients, replicas) = (&mut self.clients, &mut self.replicas);
        let (head, body) = match self.decoder.decode(frame) {
            Ok(decoded) => decoded,
            Err(error) => {
                cx.env.on_protocol_error(format_args!("{error}"));
                return clients.close(cx.io, connection);
            }
        };
        if limits::is_repetitive(&body) {
            let api = head.api;
            cx.env.on_protocol_error(format_args!(
                "{api} request: more than {REPEATS_MAX} entries repeat an earlier one"
            ));
            self.decoder.clear();
            return clients.close(cx.io, connection);
        }
        let request = clients.begin_request(cx, slot, head, &body, frame.len(), received);
        let Some(request) = request else {
            return cx.shard.fail_invariant("a client connection has no state");
        };
        match body {
            Decoded::Produce(body) => self.produces.start(cx, clients, replicas, request, body),
            Decoded::Fetch(body) => self.fetches.start(cx, clients, replicas, request, body),
            Decoded::Other(body) => self.requests.start(cx, clients, request, *body),
        }
        self.decoder.clear();
        clients.pause_if_needed(cx, slot, replicas.overview.undurable_bytes);
    }

    /// Starts the requests that were held back because their client was at a limit, for the clients
    /// that are below their limits again.
    pub(super) fn start_held_requests(&mut self, io: &mut dyn Io) {
        let mut index = 0;
        while let Some(slot) = self.clients.paused(index) {
            index += 1;
            while let Some((connection, (frame, received))) =
                self.clients.next_ready(cx!(self, io), slot)
            {
                self.on_request(io, connection, slot, &frame, received);
                self.deliver_messages(io);
            }
        }
    }

    /// Starts the Produce requests that backpressure had held back on a connection that has now
    /// closed. They must not be dropped, because a producer with `acks=0` may disconnect as soon as
    /// it has sent its last batch.
    pub(super) fn start_held_produces(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        let Some(slot) = self.clients.slot(connection) else { return };
        while let Some((frame, received)) = self.clients.next_held(slot) {
            if frame.starts_with(&ApiKey::Produce.code().to_be_bytes()) {
                self.on_request(io, connection, slot, &frame, received);
            }
        }
    }
}

impl Requests {
    /// Handles a request other than Produce and Fetch.
    fn start<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        request: RequestContext,
        body: Request,
    ) {
        let (head, version) = (&request.head, request.head.version);
        let split = match body {
            Request::ListOffsets(body) => offsets::split_list(&cx.shard.metadata, version, &body),
            Request::OffsetForLeaderEpoch(body) => {
                offsets::split_epoch_ends(&cx.shard.metadata, &body)
            }
            Request::DeleteRecords(body) => {
                offsets::split_delete(&cx.shard.metadata, &body, request.received)
            }
            Request::GetReplicaLogInfo(body) => log_info::split(cx.shard, body),
            Request::DescribeLogDirs(body) => {
                let free_bytes = cx.env.resources().map(|resources| resources.free_bytes);
                log_dirs::split(cx.shard, version, &body, free_bytes)
            }
            Request::JoinGroup(body) => groups::join(cx.shard, &mut self.member_ids, head, body),
            Request::SyncGroup(body) => groups::sync(cx.shard, version, body),
            Request::Heartbeat(body) => groups::heartbeat(cx.shard, version, body),
            Request::ConsumerGroupHeartbeat(body) if cx.shard.config.group.reconcile => {
                groups::reconcile(cx.shard, &mut self.member_ids, head, body)
            }
            Request::LeaveGroup(body) => groups::leave(cx.shard, version, body),
            Request::OffsetCommit(body) => groups::commit(cx.shard, version, body),
            Request::OffsetFetch(body) => groups::fetch(cx.shard, version, body),
            Request::OffsetDelete(body) => groups::delete_offsets(cx.shard, version, body),
            Request::DescribeGroups(body) => groups::describe(cx.shard, version, body),
            Request::DeleteGroups(body) => groups::delete(cx.shard, version, body),
            Request::ListGroups(body) => groups::list(cx.shard, version, body),
            other => return self.start_unsplit(cx, clients, request, other),
        };
        self.scatter(cx, clients, request, split);
    }

    /// Handles a request that involves no partition's replica, by answering it on this shard or
    /// forwarding it to the controller.
    fn start_unsplit<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        request: RequestContext,
        body: Request,
    ) {
        let (head, version) = (&request.head, request.head.version);
        let response = match body {
            wire::forwarded!() => {
                let fallback = controller_api::unanswered(version, &body);
                return self.forward(cx.shard, request, body, fallback);
            }
            Request::FindCoordinator(body) => {
                Response::FindCoordinator(self.offsets_topic.find_coordinator(cx, version, &body))
            }
            Request::ConsumerGroupHeartbeat(_) => Response::ConsumerGroupHeartbeat(
                ConsumerGroupHeartbeatResponse::default()
                    .with_error_code(ErrorCode::UnsupportedVersion.code()),
            ),
            Request::Metadata(body) => Response::Metadata(cx.shard.describe_metadata(head, &body)),
            Request::DescribeCluster(body) => describe_cluster(cx, &body, request.received),
            Request::DescribeConfigs(body) => {
                Response::DescribeConfigs(cx.shard.describe_configs(&body))
            }
            Request::ListPartitionReassignments(body) => {
                Response::ListPartitionReassignments(cx.shard.list_reassignments(&body))
            }
            Request::DescribeTopicPartitions(body) => {
                Response::DescribeTopicPartitions(cx.shard.describe_topic_partitions(&body))
            }
            // Kafka's response on a listener without SASL.
            Request::SaslHandshake(_) => Response::SaslHandshake(
                SaslHandshakeResponse::default()
                    .with_error_code(ErrorCode::IllegalSaslState.code()),
            ),
            Request::SaslAuthenticate(_) => Response::SaslAuthenticate(
                SaslAuthenticateResponse::default()
                    .with_error_code(ErrorCode::IllegalSaslState.code()),
            ),
            // Transactions are not supported.
            Request::InitProducerId(body) if body.transactional_id.is_some() => {
                producer_ids::refuse(ErrorCode::UnsupportedVersion)
            }
            Request::InitProducerId(_) => return self.init_producer_id(cx, clients, request),
            Request::ApiVersions(_) | Request::UnsupportedApiVersions => {
                api_versions(cx.shard, head, &body)
            }
            // The decoder rejects the controller's own APIs on a broker's port.
            _ => return clients.close(cx.io, request.connection),
        };
        clients.respond(cx.io, request, &response);
    }
}

fn describe_cluster<P: ShardEnv>(
    cx: &Context<'_, P>,
    request: &DescribeClusterRequest,
    received: MonotonicTime,
) -> Response {
    let response = cx.with_status(request, cx.shard.describe_cluster(request));
    let response = wire::tell_clock(response, request, (cx.shard.clock, received));
    let report = |since| cx.env.storage_report(since);
    let response = wire::with_storage_report(response, request, report);
    Response::DescribeCluster(match wire::asks_traffic(request) {
        true => wire::tell_traffic(response, &cx.traffic_report()),
        false => response,
    })
}

fn api_versions(shard: &Shard, head: &RequestHead, request: &Request) -> Response {
    let mut response = wire::api_versions_response(Listener::Broker, head, request);
    // Clients use any API that is listed, so ConsumerGroupHeartbeat is listed only if it is
    // enabled.
    let optional = ApiKey::ConsumerGroupHeartbeat.code();
    response.api_keys.retain(|api| shard.config.group.reconcile || api.api_key != optional);
    Response::ApiVersions(shard.with_features(head.version, response))
}
