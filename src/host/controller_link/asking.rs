//! Requests to the controller, and their answers, which come in order.

use bytes::Bytes;

use super::ControllerLink;
use super::messages::{checked, is_not_controller, partition_answers};
use crate::host::env::ShardEnv;
use crate::host::message::{Message, Part};
use crate::host::shard::Context;
use crate::protocol::broker::{IsrProposalsInput, LifecycleInput};
use crate::protocol::controller::HeartbeatReply;
use crate::types::{BrokerEpoch, MonotonicTime};
use crate::wire::{self, ApiKey, Request, Response};

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
const ALTER_PARTITION_VERSION: i16 = 3;

/// A request the controller has not answered.
pub(super) enum Asked {
    Registration,
    Heartbeat,
    /// And when it left.
    AlterPartition(MonotonicTime),
    Forward(Part, ApiKey, i16),
}

impl Asked {
    fn api(&self) -> (ApiKey, i16) {
        match self {
            Asked::Registration => (ApiKey::BrokerRegistration, REGISTRATION_VERSION),
            Asked::Heartbeat => (ApiKey::BrokerHeartbeat, HEARTBEAT_VERSION),
            Asked::AlterPartition(_) => (ApiKey::AlterPartition, ALTER_PARTITION_VERSION),
            Asked::Forward(_, api, version) => (*api, *version),
        }
    }
}

impl ControllerLink {
    /// A frame that answers `asked`; whether it makes sense.
    pub(super) fn request_answered<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        asked: Asked,
        frame: Bytes,
    ) -> bool {
        let (api, version) = asked.api();
        let Ok((_, response)) = wire::parse_response(api, version, frame) else { return false };
        if is_not_controller(&response)
            && let Some(connection) = self.requests.up()
        {
            self.passed_on = Some(asked);
            cx.io.close(connection);
            return true;
        }
        match (asked, response) {
            (Asked::Registration, Response::BrokerRegistration(response)) => {
                let answer = checked(response.error_code, BrokerEpoch(response.broker_epoch));
                self.step_lifecycle(cx, LifecycleInput::Registered(answer));
            }
            (Asked::Heartbeat, Response::BrokerHeartbeat(response)) => {
                let reply = HeartbeatReply {
                    is_caught_up: response.is_caught_up,
                    is_fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                };
                let answer = checked(response.error_code, reply);
                self.step_lifecycle(cx, LifecycleInput::Heartbeat(answer));
            }
            (Asked::AlterPartition(sent), Response::AlterPartition(response)) => {
                self.answered_sent_at = sent;
                let answers = partition_answers(&response);
                self.step_proposals(cx, IsrProposalsInput::Answered(answers));
            }
            (Asked::Forward(part, ..), response) => {
                cx.shard.post(part.origin, Message::Forwarded(part, Some(Box::new(response))));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn ask<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        asked: Asked,
        request: &Request,
    ) {
        let Some(connection) = self.requests.up() else { return };
        let (_, version) = asked.api();
        match wire::encode_request(0, &cx.shard.client_id, version, request) {
            Ok(frame) => {
                if matches!(asked, Asked::Registration | Asked::Heartbeat) {
                    self.lifecycle_frame = frame.clone();
                }
                if self.asked.is_empty() {
                    self.last_heard = cx.io.now();
                }
                self.asked.push_back(asked);
                cx.tell_controller(connection, frame);
            }
            Err(_) => cx.io.close(connection),
        }
    }
}
