//! The response to a forwarded request that did not reach the controller or got no response.

use super::{Asked, not_controller, request, response};
use crate::kafka::types::ErrorCode;
use crate::kafka::wire;

/// Builds the NOT_CONTROLLER response to `forwarded`, which makes the client retry. Returns `None`
/// if that API's response cannot carry an error.
pub fn unanswered(version: i16, forwarded: &wire::Request) -> Option<wire::Response> {
    if let wire::Request::DescribeQuorum(_) = forwarded {
        let refusal = kafka_protocol::messages::DescribeQuorumResponse::default();
        let error = ErrorCode::NotController.code();
        return Some(wire::Response::DescribeQuorum(refusal.with_error_code(error)));
    }
    match request(version, forwarded.clone())? {
        Asked::Refused(refusal) => Some(refusal),
        Asked::Controller(input) => response(version, not_controller(&input)?),
    }
}
