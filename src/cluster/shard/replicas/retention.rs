//! Applies a topic's log settings to its replicas, and deletes the oldest records of their logs:
//! for retention, for DeleteRecords, or to follow the leader's log start. The rules are in
//! `protocol::retention` and the partition's state machine.

use super::{Replica, Replicas, check};
use crate::cluster::shard::describe::is_internal;
use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::message::{OffsetFound, Part, PartitionResponse};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::kafka::protocol::retention::{Progress, Schedule, Segment, end_of_older};
use crate::kafka::record::{BatchHeader, TIMESTAMP_AHEAD_MS_MAX};
use crate::kafka::types::{
    DurabilityMode, ErrorCode, MonotonicTime, Offset, ProducerId, TopicPartition,
};

/// The default limit, in bytes, of an internal topic's segment size. It is small because those
/// topics keep little data, and disk space is freed only a whole segment at a time.
const INTERNAL_SEGMENT_BYTES_MAX: u64 = 16 << 20;

/// One replica's retention state.
#[derive(Default)]
pub(super) struct Retention {
    schedule: Schedule,
    /// The committed offset at which the size limit is next checked, besides the periodic checks.
    check_offset: Option<Offset>,
    /// The largest record timestamp, in milliseconds since the Unix epoch, that is accepted without
    /// reading the clock again.
    timestamp_max_ms: i64,
    deletions: Vec<Deletion>,
    /// Whether the topic sets `flush.messages` or `flush.ms` although this log's durability mode
    /// cannot obey them.
    lacks_flush: bool,
}

/// A DeleteRecords that waits for the low watermark.
struct Deletion {
    part: Part,
    before: Offset,
    deadline: MonotonicTime,
}

impl Retention {
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.deletions
            .iter()
            .map(|deletion| deletion.deadline)
            .chain(self.schedule.deadline())
            .min()
    }

    /// Returns the size in bytes of the largest batch that a producer may append: the lower of the
    /// topic's limit and the broker's `bytes_max`. Fails if the log cannot obey the topic's flush
    /// settings.
    pub(super) fn admit(&self, bytes_max: usize) -> Result<usize, ErrorCode> {
        if self.lacks_flush {
            return Err(ErrorCode::PolicyViolation);
        }
        let of_topic = self.schedule.policy().message_bytes_max;
        Ok(of_topic.map_or(bytes_max, |bytes| bytes_max.min(bytes as usize)))
    }

    /// Refuses a batch whose timestamp is more than `TIMESTAMP_AHEAD_MS_MAX` in the future, because
    /// it would keep all later batches from expiring.
    pub(super) fn check_timestamps(
        &mut self,
        header: &BatchHeader,
        env: &impl ShardEnv,
    ) -> Result<(), ErrorCode> {
        let timestamp_ms = header.max_timestamp_ms.max(header.base_timestamp_ms);
        if timestamp_ms > self.timestamp_max_ms {
            self.timestamp_max_ms = env.wall_ms().saturating_add(TIMESTAMP_AHEAD_MS_MAX);
        }
        if timestamp_ms > self.timestamp_max_ms { Err(ErrorCode::InvalidTimestamp) } else { Ok(()) }
    }
}

impl<L: Log> Replica<L> {
    /// Returns the offset at which the segments that are within `local.retention.ms` begin.
    pub(in crate::cluster::shard) fn local_start_offset(&self, wall_ms: i64) -> Offset {
        let limit_ms = self.retention.schedule.policy().local_retention_ms;
        let end = limit_ms.and_then(|ms| end_of_older(&self.segments(), ms, wall_ms));
        end.unwrap_or(self.log.log_start_offset())
    }

    /// Before an append: begins a new segment if the active one is older than `segment.ms`.
    pub(super) fn roll_if_old(&mut self, now: MonotonicTime) {
        if self.retention.schedule.must_roll(now) {
            self.log.roll();
        }
    }

    /// The segments that have records above the log start.
    fn segments(&self) -> Vec<Segment> {
        let (all, start) = (self.log.segments(), self.machine.log_start_offset());
        let kept = all.iter().filter(|segment| segment.end_offset > segment.base_offset.max(start));
        kept.map(|segment| Segment {
            end_offset: segment.end_offset,
            bytes: segment.bytes,
            largest_timestamp_ms: segment.largest_timestamp_ms,
        })
        .collect()
    }

    /// Applies retention if a check is due. Returns whether a new segment was begun.
    fn expire(&mut self, now: MonotonicTime, env: &impl ShardEnv) -> bool {
        let progress = Progress {
            committed: self.machine.high_watermark().min(self.machine.durable_offset()),
            active_segment_start: self.log.active_segment_start(),
        };
        let has_grown = self.retention.check_offset.is_some_and(|at| at <= progress.committed);
        if !self.retention.schedule.observe(now, progress) && !has_grown {
            return false;
        }
        self.apply_retention(now, env)
    }

    #[cold]
    fn apply_retention(&mut self, now: MonotonicTime, env: &impl ShardEnv) -> bool {
        let segments = self.segments();
        let decision = self.retention.schedule.check(now, env.wall_ms(), &segments);
        if let Some(start) = decision.delete_before {
            self.machine.raise_log_start(start);
        }
        let start = self.machine.log_start_offset();
        self.retention.check_offset = self.retention.schedule.next_check_by_size(&segments, start);
        if decision.rolls {
            self.log.roll();
        }
        decision.rolls
    }

    #[cold]
    fn complete_deletions(&mut self, now: MonotonicTime, shard: &mut Shard) {
        self.retention.deletions.retain(|&Deletion { part, before, deadline }| {
            let result = match self.machine.low_watermark() {
                Ok(offset) if offset >= before => {
                    Ok(OffsetFound { offset, leader_epoch: None, timestamp_ms: None })
                }
                Ok(_) if now < deadline => return true,
                Ok(_) => Err(ErrorCode::RequestTimedOut),
                Err(error) => Err(error),
            };
            shard.respond(part, PartitionResponse::Offset(result));
            false
        });
    }
}

impl<L: Log> Replicas<L> {
    /// Applies the topic's current log settings to the replica. Retention acts on them at the
    /// replica's next step.
    pub(super) fn configure<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>, slot: Slot) {
        let Some(replica) = self.get_mut(slot) else { return };
        let Shard { metadata, config, .. } = &*cx.shard;
        let Some(topic) = metadata.topic(replica.id.topic) else { return };
        let log = if topic.name == OFFSETS_TOPIC { config.offsets_log() } else { config.log };
        let mut policy = metadata.log_policy(&topic.name);
        if is_internal(&topic.name) {
            // Brokers write the batches of internal topics themselves, and size them by the
            // broker's `message_bytes_max`, so the topic's own limit on the batch size is ignored.
            policy.message_bytes_max = None;
            policy.segment_bytes.get_or_insert(log.segment_bytes.min(INTERNAL_SEGMENT_BYTES_MAX));
        }
        if policy == *replica.retention.schedule.policy() {
            return;
        }
        replica.retention.schedule.set_policy(cx.io.now(), policy);
        replica.log.set_segment_bytes(policy.segment_bytes);
        let flush = match log.durability {
            mode if mode.is_synced() => None,
            DurabilityMode::PageCacheFlush(own) => policy.flush(Some(own)),
            _ => policy.flush(None),
        };
        replica.retention.lacks_flush = !replica.log.set_flush(flush);
        if replica.retention.lacks_flush {
            cx.env.log(format_args!(
                "{}: durability {} cannot follow the topic's flush.messages or flush.ms: produce \
                 requests are refused until these are removed",
                replica.log.name(),
                log.durability.name(),
            ));
        }
    }

    /// Applies retention, advances the log's start offset to the state machine's, and answers the
    /// DeleteRecords requests that are complete. Called after each step and deadline.
    #[inline]
    pub(super) fn retain<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        now: MonotonicTime,
    ) {
        let Some(replica) = self.get_mut(slot) else { return };
        if replica.log.contents().producers.lacks_bound() {
            replica.log.bound_forgotten_producers(ProducerId(cx.shard.metadata.next_producer_id()));
        }
        let has_rolled = replica.retention.schedule.has_limits() && replica.expire(now, cx.env);
        let start = replica.machine.log_start_offset().min(replica.machine.durable_offset());
        let has_moved = start > replica.log.log_start_offset();
        if has_moved {
            check(cx.shard, replica.log.advance_log_start(cx.io, start));
            replica.send_offsets_soon(now);
        }
        if !replica.retention.deletions.is_empty() {
            replica.complete_deletions(now, cx.shard);
        }
        if has_rolled || has_moved {
            self.mark_dirty(slot);
        }
    }

    /// Deletes the committed records before `start`.
    pub(in crate::cluster::shard) fn raise_log_start<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        start: Offset,
    ) {
        let (Some(slot), now) = (self.slot(id), cx.read_clock()) else { return };
        let Some(replica) = self.get_mut(slot) else { return };
        replica.machine.raise_log_start(start);
        self.retain(cx, slot, now);
        self.touch(slot);
    }

    /// Starts one partition's part of a DeleteRecords request. Unless an error is returned, the
    /// response is sent later.
    pub(super) fn delete_records<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
        before: Offset,
        deadline: MonotonicTime,
    ) -> Result<(), ErrorCode> {
        let Some(replica) = self.slot(id).and_then(|slot| self.get_mut(slot)) else {
            return Err(match cx.shard.metadata.partition(id) {
                Some(_) => ErrorCode::NotLeaderOrFollower,
                None => ErrorCode::UnknownTopicOrPartition,
            });
        };
        let before = replica.machine.delete_records(before)?;
        replica.retention.deletions.push(Deletion { part, before, deadline });
        self.raise_log_start(cx, id, before);
        Ok(())
    }
}
