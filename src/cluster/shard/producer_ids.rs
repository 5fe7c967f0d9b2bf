//! InitProducerId: gives idempotent producers ids that are unique in the cluster. Each shard hands
//! out ids from a block that the controller has allocated to it. Every id has producer epoch 0, so
//! a producer that was fenced gets a new id.
//!
//! If two producers arrive while a shard has no ids left, each causes a block to be requested, and
//! only the later block is kept.

use std::ops::Range;

use kafka_protocol::messages::{AllocateProducerIdsRequest, InitProducerIdResponse};

use super::state::Shard;
use crate::kafka::types::{BrokerEpoch, ErrorCode};
use crate::kafka::wire::{Request, Response};

/// The version of AllocateProducerIds that is sent to the controller.
pub(super) const ALLOCATE_VERSION: i16 = 0;

/// The unused remainder of this shard's block of producer ids.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    block: Range<i64>,
}

impl ProducerIds {
    pub(super) fn discard_below(&mut self, id: i64) {
        self.block.start = self.block.start.max(id);
    }

    /// Returns an InitProducerId response with the next id, or `None` if the block is used up.
    pub(super) fn next(&mut self) -> Option<Response> {
        let id = self.block.next()?;
        let answer = InitProducerIdResponse::default().with_producer_id(id.into());
        Some(Response::InitProducerId(answer.with_producer_epoch(0)))
    }

    /// Handles the controller's response to [`request`], which is `None` if the controller was
    /// unreachable. Returns the response for the waiting producer.
    pub(super) fn allocated(&mut self, response: Option<&Response>) -> Response {
        if let Some(Response::AllocateProducerIds(block)) = response
            && block.error_code == ErrorCode::None.code()
        {
            let start = block.producer_id_start.0;
            self.block = start..start.saturating_add(block.producer_id_len.into());
        }
        // As in Kafka, this error makes clients retry.
        self.next().unwrap_or_else(|| refuse(ErrorCode::CoordinatorLoadInProgress))
    }
}

/// An InitProducerId response with `error` and no producer id.
pub(super) fn refuse(error: ErrorCode) -> Response {
    let response = InitProducerIdResponse::default().with_error_code(error.code());
    Response::InitProducerId(response.with_producer_id((-1).into()).with_producer_epoch(-1))
}

/// The request to the controller for a block of producer ids.
pub(super) fn request(shard: &Shard) -> Request {
    let epoch = shard.epoch.unwrap_or(BrokerEpoch(-1));
    Request::AllocateProducerIds(
        AllocateProducerIdsRequest::default()
            .with_broker_id(shard.config.node_id.0.into())
            .with_broker_epoch(epoch.0),
    )
}
