//! Clients' requests: each frame to what answers it.

use bytes::Bytes;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};

use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::message::{Message, ShardId, ToController};
use super::scatter::Requests;
use super::shard::Context;
use super::{controller_api, groups, log_dirs, log_info, offsets, produce, producer_ids};
use crate::engine::ConnectionId;
use crate::types::{ErrorCode, MonotonicTime};
use crate::wire::{self, ApiKey, Listener, Request, Response};

impl Requests {
    /// One request frame of a client.
    pub(super) fn take<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        let bytes = frame.len();
        let (head, request) = match wire::parse_request(Listener::Broker, frame) {
            Ok(understood) => understood,
            Err(error) => {
                cx.env.misunderstood(format_args!("{error}"));
                return clients.end(cx.io, connection);
            }
        };
        clients.note_request(cx, connection, &request, (bytes, received));
        let Some(turn) = clients.take_turn(connection) else { return };
        let asker = RequestContext { connection, turn, head };
        let response = match request {
            Request::Produce(ask) => {
                let version = asker.head.version;
                let scatter = produce::split(&cx.shard.metadata, version, ask, received);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::Fetch(ask) => return self.fetch(cx, clients, (asker, ask), received),
            Request::ListOffsets(ask) => {
                let scatter = offsets::split_list(&cx.shard.metadata, asker.head.version, &ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::OffsetForLeaderEpoch(ask) => {
                let scatter = offsets::split_epoch_ends(&cx.shard.metadata, &ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::DeleteRecords(ask) => {
                let scatter = offsets::split_delete(&cx.shard.metadata, &ask, received);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::GetReplicaLogInfo(ask) => {
                return self.scatter(cx, clients, asker, log_info::split(cx.shard, ask));
            }
            Request::DescribeLogDirs(ask) => {
                let free_bytes = cx.env.resources().map(|resources| resources.free_bytes);
                let scatter = log_dirs::split(cx.shard, asker.head.version, &ask, free_bytes);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::FindCoordinator(ask) => {
                let version = asker.head.version;
                let found = self.offsets_topic.find_coordinator(cx, version, &ask);
                Response::FindCoordinator(found)
            }
            Request::JoinGroup(ask) => {
                let scatter = groups::join(cx.shard, &mut self.member_ids, &asker.head, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::SyncGroup(ask) => {
                let scatter = groups::sync(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::Heartbeat(ask) => {
                let scatter = groups::heartbeat(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::ConsumerGroupHeartbeat(_) if !cx.shard.config.group.reconcile => {
                let refused = ConsumerGroupHeartbeatResponse::default()
                    .with_error_code(ErrorCode::UnsupportedVersion.code());
                Response::ConsumerGroupHeartbeat(refused)
            }
            Request::ConsumerGroupHeartbeat(ask) => {
                let scatter = groups::reconcile(cx.shard, &mut self.member_ids, &asker.head, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::LeaveGroup(ask) => {
                let scatter = groups::leave(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::OffsetCommit(ask) => {
                let scatter = groups::commit(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::OffsetFetch(ask) => {
                let scatter = groups::fetch(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::OffsetDelete(ask) => {
                let scatter = groups::delete_offsets(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::DescribeGroups(ask) => {
                let scatter = groups::describe(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::DeleteGroups(ask) => {
                let scatter = groups::delete(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            Request::ListGroups(ask) => {
                let scatter = groups::list(cx.shard, asker.head.version, ask);
                return self.scatter(cx, clients, asker, scatter);
            }
            wire::forwarded!() => {
                let version = asker.head.version;
                let otherwise = controller_api::unanswered(version, &request);
                let part = self.forward(cx, asker, otherwise);
                let forward = ToController::Forward(part, version, Box::new(request));
                return cx.shard.post(ShardId::FIRST, Message::ToController(forward));
            }
            Request::Metadata(ask) => {
                Response::Metadata(cx.shard.describe_metadata(&asker.head, &ask))
            }
            Request::DescribeCluster(ask) => {
                let described = cx.shard.describe_cluster(&ask);
                let described = cx.with_status(&ask, described);
                let described = wire::tell_clock(described, &ask, (cx.shard.clock, received));
                let report = |since| cx.env.storage_report(since);
                let described = wire::with_storage_report(described, &ask, report);
                Response::DescribeCluster(match wire::asks_traffic(&ask) {
                    true => wire::tell_traffic(described, &cx.told_traffic()),
                    false => described,
                })
            }
            Request::DescribeConfigs(ask) => {
                Response::DescribeConfigs(cx.shard.describe_configs(&ask))
            }
            Request::ListPartitionReassignments(ask) => {
                Response::ListPartitionReassignments(cx.shard.list_reassignments(&ask))
            }
            Request::DescribeTopicPartitions(ask) => {
                Response::DescribeTopicPartitions(cx.shard.describe_topic_partitions(&ask))
            }
            // Nobody has to log in, which is what Kafka says where nobody has.
            Request::SaslHandshake(_) => Response::SaslHandshake(
                SaslHandshakeResponse::default()
                    .with_error_code(ErrorCode::IllegalSaslState.code()),
            ),
            Request::SaslAuthenticate(_) => Response::SaslAuthenticate(
                SaslAuthenticateResponse::default()
                    .with_error_code(ErrorCode::IllegalSaslState.code()),
            ),
            // There are no transactions: what Kafka says of what it does not support.
            Request::InitProducerId(ask) if ask.transactional_id.is_some() => {
                producer_ids::refuse(ErrorCode::UnsupportedVersion)
            }
            Request::InitProducerId(_) => return self.identify(cx, clients, asker),
            Request::ApiVersions(_) | Request::UnsupportedApiVersions => {
                let mut served =
                    wire::api_versions_response(Listener::Broker, &asker.head, &request);
                // Clients use what is listed.
                let hidden = ApiKey::ConsumerGroupHeartbeat.code();
                let reconciles = cx.shard.config.group.reconcile;
                served.api_keys.retain(|listed| reconciles || listed.api_key != hidden);
                Response::ApiVersions(cx.shard.with_features(asker.head.version, served))
            }
            // `parse_request` lets none of these through on a broker's port.
            Request::AlterPartition(_)
            | Request::BrokerRegistration(_)
            | Request::BrokerHeartbeat(_)
            | Request::AllocateProducerIds(_) => return clients.end(cx.io, connection),
        };
        clients.answer(cx.io, &asker, &response);
    }
}
