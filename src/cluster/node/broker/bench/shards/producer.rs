//! The benchmark's load: producer connections that keep a fixed number of requests in flight, each
//! with one batch.

use bytes::Bytes;

use super::super::{BROKERS, Failure, PRODUCE_VERSION, produce_request};
use super::{IN_FLIGHT, PARTITIONS};
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{ErrorCode, PartitionId};
use crate::kafka::wire::{self, ProduceResults};
use crate::runtime::engine::framing::FrameReader;
use crate::runtime::measure::clock;

/// The size of a record's value in bytes, chosen so that the encoded record takes about 1 KiB.
const VALUE_BYTES: usize = 1014;

/// One encoded Produce request for each partition, including its length prefix.
pub(super) struct Requests {
    frames: Vec<Bytes>,
    pub(super) batch_bytes: usize,
}

impl Requests {
    pub(super) fn new(batch_kib: usize) -> Requests {
        let mut batch = BatchBuilder::default();
        batch.start(clock::wall_ms());
        for _ in 0..batch_kib {
            batch.push(0, None, &[0xa5; VALUE_BYTES]);
        }
        let batch = batch.finish();
        let frame = |partition: usize| {
            let request = produce_request(PartitionId(partition as i32), batch.clone());
            Bytes::from([&(request.len() as i32).to_be_bytes()[..], &request[..]].concat())
        };
        Requests { frames: (0..PARTITIONS).map(frame).collect(), batch_bytes: batch.len() }
    }

    /// Returns the requests for the partitions that the broker with index `broker` leads.
    pub(super) fn to_leader(&self, broker: usize) -> Vec<Bytes> {
        self.frames.iter().skip(broker).step_by(BROKERS.len()).cloned().collect()
    }
}

/// One connection, which writes to each of its broker's partitions in rotation.
pub(super) struct Producer {
    requests: Vec<Bytes>,
    /// The producer's index among the connections to its broker.
    stripe: Stripe,
    responses: FrameReader,
    quota: usize,
    sent: usize,
    acknowledged: usize,
}

impl Producer {
    pub(super) fn new(requests: Vec<Bytes>, stripe: Stripe) -> Producer {
        let responses = FrameReader::new(i32::MAX as usize);
        Producer { requests, stripe, responses, quota: 0, sent: 0, acknowledged: 0 }
    }

    /// Resets the counters and sets this connection's quota: its part of the `broker_batches`
    /// batches that its broker is to receive.
    pub(super) fn begin(&mut self, broker_batches: usize) {
        (self.quota, self.sent, self.acknowledged) = (self.stripe.part_of(broker_batches), 0, 0);
    }

    pub(super) fn next_request(&mut self) -> Option<Bytes> {
        let is_window_full = self.sent - self.acknowledged >= self.stripe.part_of(IN_FLIGHT);
        if is_window_full || self.sent == self.quota {
            return None;
        }
        self.sent += 1;
        Some(self.requests[(self.stripe.index + self.sent) % self.requests.len()].clone())
    }

    /// Counts the acknowledgements in `bytes`. Any other response is an error.
    pub(super) fn on_responses(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.responses.extend(bytes);
        let invalid = |length: i32| format!("a response of {length} bytes");
        while let Some(frame) = self.responses.next_frame().map_err(invalid)? {
            let mut results = ProduceResults::default();
            wire::decode_produce_response(PRODUCE_VERSION, &frame.freeze(), &mut results)
                .ok_or("a produce response could not be decoded")?;
            match results.partitions() {
                [result] if result.error == ErrorCode::None => self.acknowledged += 1,
                other => return Err(format!("a batch was not acknowledged: {other:?}").into()),
            }
        }
        Ok(())
    }

    /// The batches that were acknowledged since [`Producer::begin`].
    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    pub(super) fn is_done(&self) -> bool {
        self.acknowledged == self.quota
    }
}
