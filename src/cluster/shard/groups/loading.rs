//! Loads a partition of the offsets topic when this broker becomes its leader.
//!
//! The loader fetches like a consumer, so it reads only committed records. Loading ends once the
//! high watermark reaches the log end offset at the time of the election (spec/rebalancing.md 4.3
//! item 2).

use std::time::Duration;

use bytes::Bytes;

use super::super::env::ShardEnv;
use super::super::message::{FetchPart, Fetched, PartitionRequest};
use super::super::state::Context;
use super::{Groups, Purpose};
use crate::kafka::protocol::group::coordinator::Input;
use crate::kafka::protocol::partition::{Fetch, Fetcher, Partition};
use crate::kafka::record;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset, TopicPartition};
use crate::kafka::wire;

const BYTES_MAX: usize = 8 << 20;
/// How long one fetch waits for the high watermark before the next is sent.
const WAIT: Duration = Duration::from_millis(500);

/// The progress of a load.
pub(super) struct Load {
    start: Offset,
    next: Offset,
    end: Offset,
    began: MonotonicTime,
}

impl Load {
    pub(super) fn of(machine: &Partition, now: MonotonicTime) -> Load {
        let (start, end) = (machine.log_start_offset(), machine.log_end_offset());
        Load { start, next: start, end, began: now }
    }
}

impl Groups {
    /// Sends the next fetch, or ends the load so that the coordinator serves requests.
    pub(super) fn continue_load<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
    ) {
        let Some(hosted) = self.coordinators.get_mut(&id) else { return };
        let (Some(epoch), Some(load)) = (hosted.epoch, &hosted.load) else { return };
        let now = cx.io.now();
        if load.next >= load.end {
            let (records, took) = (load.end.0 - load.start.0, now.since(load.began));
            if records > 0 {
                cx.env.log(format_args!(
                    "offsets partition {}: loaded {records} records in {} ms",
                    id.partition,
                    took.as_millis()
                ));
            }
            hosted.load = None;
            return self.step(cx, id, Input::EndLoad);
        }
        let fetch = Fetch {
            fetcher: Fetcher::Consumer,
            offset: load.next,
            current_leader_epoch: Some(epoch),
            last_fetched_epoch: None,
            durable_offset: None,
            wants_records: true,
        };
        let fetch = FetchPart::internal(id, fetch, BYTES_MAX, now, now.plus(WAIT));
        self.send_to_replica(cx, id, Purpose::Load, PartitionRequest::Fetch(fetch));
    }

    pub(super) fn take_records<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        fetched: Fetched,
    ) {
        if fetched.answer.error != ErrorCode::None {
            // Leadership is moving or the disk has failed. No further fetch is sent: the next
            // change of this replica's role ends the load.
            return;
        }
        for chunk in &fetched.records {
            for batch in record::batches(chunk) {
                let Ok((header, range)) = batch else { break };
                if let Some(load) =
                    self.coordinators.get_mut(&id).and_then(|hosted| hosted.load.as_mut())
                {
                    load.next = header.end_offset();
                }
                if !header.is_control() {
                    if let Some(hosted) = self.coordinators.get_mut(&id) {
                        hosted.compacting.committed(header.base_offset, &chunk[range.clone()]);
                    }
                    self.replay(cx, id, &chunk.slice(range));
                }
            }
        }
        self.continue_load(cx, id);
    }

    fn replay<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, id: TopicPartition, batch: &Bytes) {
        let Some(hosted) = self.coordinators.get_mut(&id) else { return };
        for entry in record::records(batch).into_iter().flatten().flatten() {
            let key = batch.slice_ref(entry.key.unwrap_or_default());
            let value = entry.value.map(|value| batch.slice_ref(value));
            match wire::decode_group_record(&key, value.as_ref()) {
                Ok(record) => hosted.machine.replay(record),
                Err(error) => cx.env.log(format_args!(
                    "offsets partition {}: skipping an unreadable record: {error}",
                    id.partition
                )),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::protocol::partition::{LogState, Settings};
    use crate::kafka::types::{
        BrokerEpoch, BrokerId, FetchPipeline, HwmGate, IsrExpand, IsrWait, ProduceUnderMinIsr,
        ServeFollowers,
    };

    /// The previous coordinator may have acknowledged records that lie above the new leader's high
    /// watermark.
    #[test]
    fn a_load_ends_at_the_log_end_offset_not_the_high_watermark() {
        let settings = Settings {
            min_isr: 2,
            hwm_gate: HwmGate::Kip966,
            isr_wait: IsrWait::Controller,
            isr_expand: IsrExpand::Kafka,
            produce_under_min_isr: ProduceUnderMinIsr::Wait,
            fetch_pipeline: FetchPipeline::Classic,
            serve_followers: ServeFollowers::BeforeSync,
            lag_time_max: WAIT,
            fetch_backoff: WAIT,
        };
        let log = LogState {
            log_start_offset: Offset(3),
            log_end_offset: Offset(9),
            durable_offset: Offset(9),
            high_watermark: Offset(5),
            ..LogState::empty()
        };
        let machine = Partition::new(BrokerId(1), BrokerEpoch(1), settings, log);
        let load = Load::of(&machine, MonotonicTime::ZERO);
        assert_eq!((load.start, load.next, load.end), (Offset(3), Offset(3), Offset(9)));
    }
}
