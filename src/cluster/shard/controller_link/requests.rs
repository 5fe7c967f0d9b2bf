//! Sends requests to the controller and handles their responses, which arrive in order.

use bytes::Bytes;

use super::ControllerLink;
use super::messages::{checked, is_not_controller, partition_results};
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::message::{Message, Part};
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::broker::{IsrProposalsInput, LifecycleInput};
use crate::kafka::protocol::controller::HeartbeatReply;
use crate::kafka::types::{BrokerEpoch, MonotonicTime};
use crate::kafka::wire::{self, ApiKey, Request, Response};

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
const ALTER_PARTITION_VERSION: i16 = 3;

/// A request that awaits its response.
pub(super) enum Pending {
    Registration,
    Heartbeat,
    /// An AlterPartition request, with the time at which it was sent.
    AlterPartition(MonotonicTime),
    Forward(Part, ApiKey, i16),
}

impl Pending {
    /// Gives up on the request. If it was forwarded for a client, tells the client's shard that
    /// there will be no response.
    pub(super) fn fail(self, shard: &mut Shard) {
        if let Pending::Forward(part, ..) = self {
            shard.post(part.origin, Message::Forwarded(part, None));
        }
    }

    fn api(&self) -> (ApiKey, i16) {
        match self {
            Pending::Registration => (ApiKey::BrokerRegistration, REGISTRATION_VERSION),
            Pending::Heartbeat => (ApiKey::BrokerHeartbeat, HEARTBEAT_VERSION),
            Pending::AlterPartition(_) => (ApiKey::AlterPartition, ALTER_PARTITION_VERSION),
            Pending::Forward(_, api, version) => (*api, *version),
        }
    }
}

impl ControllerLink {
    /// Handles the response to `pending`. Returns false if it is malformed or of another API.
    pub(super) fn on_response<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        pending: Pending,
        frame: Bytes,
    ) -> bool {
        let (api, version) = pending.api();
        let Ok((_, response)) = wire::parse_response(api, version, frame) else {
            pending.fail(cx.shard);
            return false;
        };
        if is_not_controller(&response)
            && let Some(connection) = self.requests.up()
        {
            self.to_resend = Some(pending);
            cx.io.close(connection);
            return true;
        }
        match (pending, response) {
            (Pending::Registration, Response::BrokerRegistration(response)) => {
                let result = checked(response.error_code, BrokerEpoch(response.broker_epoch));
                self.step_lifecycle(cx, LifecycleInput::Registered(result));
            }
            (Pending::Heartbeat, Response::BrokerHeartbeat(response)) => {
                let reply = HeartbeatReply {
                    is_caught_up: response.is_caught_up,
                    is_fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                };
                let result = checked(response.error_code, reply);
                self.step_lifecycle(cx, LifecycleInput::Heartbeat(result));
            }
            (Pending::AlterPartition(sent), Response::AlterPartition(response)) => {
                self.alter_partition_sent_at = sent;
                let results = partition_results(&response);
                self.step_proposals(cx, IsrProposalsInput::Answered(results));
            }
            (Pending::Forward(part, ..), response) => {
                cx.shard.post(part.origin, Message::Forwarded(part, Some(Box::new(response))));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn send<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        pending: Pending,
        request: &Request,
    ) {
        let Some(connection) = self.requests.up() else { return };
        let (_, version) = pending.api();
        match wire::encode_request(0, &cx.shard.client_id, version, request) {
            Ok(frame) => {
                if matches!(pending, Pending::Registration | Pending::Heartbeat) {
                    self.lifecycle_frame = frame.clone();
                }
                if matches!(pending, Pending::Heartbeat) {
                    cx.env.set_last_heartbeat(Some((self.address(), frame.clone())));
                }
                if self.in_flight.is_empty() {
                    self.timeout_start = cx.io.now();
                }
                self.in_flight.push_back(pending);
                cx.send_to_controller(connection, frame);
            }
            Err(_) => {
                pending.fail(cx.shard);
                cx.io.close(connection);
            }
        }
    }
}
