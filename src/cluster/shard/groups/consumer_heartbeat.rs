//! Validates ConsumerGroupHeartbeat requests (KIP-848) and converts them for the group coordinator.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::requests::{MemberIds, millis, named, respond, split_detailed};
use crate::cluster::shard::scatter::SplitRequest;
use crate::cluster::shard::state::Shard;
use crate::kafka::protocol::group::MemberId;
use crate::kafka::protocol::group::coordinator::{Details, Reconcile, Request};
use crate::kafka::protocol::group::reconcile::{
    Assignor, GroupTimeouts, Heartbeat, JOINS, LEAVES_TEMPORARILY, Subscription,
};
use crate::kafka::types::{ErrorCode, TopicId};
use crate::kafka::wire::{self, RequestHead, Response};

/// A member's session timeout, unless it requests another. The value is the default of Kafka's
/// `group.consumer.session.timeout.ms`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

pub(in crate::cluster::shard) fn reconcile(
    shard: &Shard,
    ids: &mut MemberIds,
    head: &RequestHead,
    request: ConsumerGroupHeartbeatRequest,
) -> SplitRequest {
    let mut response = ConsumerGroupHeartbeatResponse::default();
    let subscription = match subscription(&request) {
        Ok(subscription) => subscription,
        Err((error, message)) => {
            (response.error_code, response.error_message) = (error.code(), Some(message.into()));
            return respond(shard, head.version, Response::ConsumerGroupHeartbeat(response));
        }
    };
    // Leave out the partitions of unknown (deleted) topics from those that the member reports as
    // its own.
    let owned = request.topic_partitions.as_ref().map(|owned| {
        let known = owned.iter().filter_map(|claimed| {
            let topic = shard.metadata.topic(TopicId(claimed.topic_id.into_bytes()))?;
            Some(named(&topic.name, &claimed.partitions))
        });
        known.flatten().collect()
    });
    let session_timeout = wire::session_timeout(&request).unwrap_or(SESSION_TIMEOUT);
    let patience = (request.rebalance_timeout_ms >= 0).then(|| GroupTimeouts {
        session_timeout,
        rebalance_timeout: millis(request.rebalance_timeout_ms),
    });
    let member = match request.member_id.is_empty() {
        // In version 0, a member may leave its id to the coordinator.
        true => ids.next(shard, head.client_id.as_deref().unwrap_or_default()),
        false => MemberId(request.member_id.as_str().into()),
    };
    response.member_id = Some(member.to_string().into());
    let heartbeat = Heartbeat {
        member,
        epoch: request.member_epoch,
        owned,
        is_full: is_full(&request),
        patience,
    };
    let input = Request::Reconcile(Reconcile { heartbeat, partitions: None });
    let details = Details { subscription: Some(subscription), ..Details::default() };
    let response = Response::ConsumerGroupHeartbeat(response);
    split_detailed(shard, head.version, response, [(request.group_id, input, details)])
}

fn is_full(request: &ConsumerGroupHeartbeatRequest) -> bool {
    let subscribes =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    subscribes && request.rebalance_timeout_ms >= 0
}

fn problem(request: &ConsumerGroupHeartbeatRequest) -> Option<&'static str> {
    Some(match (request.member_epoch, request.instance_id.as_deref()) {
        _ if request.group_id.is_empty() => "the group id must not be empty",
        (_, Some("")) => "the instance id must be null or not empty",
        (JOINS, _) if !is_full(request) => "joining needs a subscription and a rebalance timeout",
        (LEAVES_TEMPORARILY, None) => "member epoch -2 needs an instance id",
        (..LEAVES_TEMPORARILY, _) => "the member epoch must be -2 or more",
        _ => return None,
    })
}

fn subscription(
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<Subscription, (ErrorCode, String)> {
    if let Some(problem) = problem(request) {
        return Err((ErrorCode::InvalidRequest, problem.to_owned()));
    }
    let assignor = request.server_assignor.as_deref().map(|name| {
        let message = || format!("assignor {name:?}: must be uniform or range");
        Assignor::named(name).ok_or_else(|| (ErrorCode::UnsupportedAssignor, message()))
    });
    let text = |text: &StrBytes| Arc::<str>::from(text.as_str());
    let names = request.subscribed_topic_names.as_ref();
    let subscription = Subscription {
        names: names.map(|names| names.iter().map(|name| text(&name.0)).collect()),
        pattern: request.subscribed_topic_regex.as_ref().map(text),
        assignor: assignor.transpose()?,
        instance: request.instance_id.as_ref().map(text),
    };
    match subscription.regex() {
        Ok(_) => Ok(subscription),
        Err(error) => {
            let pattern = subscription.pattern.as_deref().unwrap_or_default();
            Err((ErrorCode::InvalidRegularExpression, format!("pattern {pattern:?}: {error}")))
        }
    }
}
