//! Metadata Fetch: brokers follow the metadata log with Kafka's long-polled Fetch.
//!
//! Only the active controller serves records; other voters return the leader that they know. The
//! high watermark is the applied offset, so only committed records are readable. Source:
//! spec/kafka-wire.md 2.2.
//!
//! Snapshots need no separate protocol. A snapshot is a log with gaps that ends where the retained
//! entries begin, and a fetch at offset 0 returns all of it, regardless of size limits. A fetch
//! inside the snapshot gets OFFSET_OUT_OF_RANGE and must restart from 0.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use super::describe_quorum::Observers;
use super::raft::Quorum;
use crate::cluster::shard::metadata_copy::lineage_words;
use crate::kafka::protocol::metadata::MetadataMark;
use crate::kafka::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId};
use crate::kafka::wire::{
    CurrentLeader, FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
    FetchTopicResponse,
};

/// The longest that a fetch waits for records, even if it requests a longer wait.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The most bytes of records in one response. A single batch that is larger is still returned.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// What connections need to answer fetches.
#[derive(Clone)]
pub(super) struct MetadataReader {
    pub(super) quorum: Quorum,
    /// The current epoch while this voter is the active controller.
    pub(super) active: watch::Receiver<Option<LeaderEpoch>>,
    pub(super) cluster_id: Rc<str>,
    pub(super) node_id: BrokerId,
    pub(super) observers: Rc<Observers>,
}

impl MetadataReader {
    /// Serves a fetch, waiting up to its maximum wait for records.
    pub(super) async fn respond(&self, request: &FetchRequest) -> FetchResponse {
        let asked = match self.only_partition(request) {
            Ok(asked) => asked,
            Err(error) => return FetchResponse { error, session_id: 0, topics: vec![] },
        };
        if self.active.borrow().is_some()
            && let Some(mark) =
                MetadataMark::of_fetch(asked.1.last_fetched_epoch, asked.1.fetch_offset)
            && let Some(diverging) =
                self.quorum.voter.diverging_epoch(mark, &lineage_words(request))
        {
            let mut response = self.response(asked.0, asked.1.partition, Ok(Bytes::new()));
            response.topics[0].partitions[0].diverging = Some(diverging);
            return response;
        }
        let records = match self.check(asked.0, asked.1) {
            Ok(epoch) => {
                if let Some(replica) = request.replica {
                    self.observers.fetched(replica.id, asked.1.fetch_offset);
                }
                self.records(request, asked.1, epoch).await
            }
            Err(error) => Err(error),
        };
        self.response(asked.0, asked.1.partition, records)
    }

    fn only_partition<'a>(
        &self,
        request: &'a FetchRequest,
    ) -> Result<(&'a FetchTopic, &'a FetchPartition), ErrorCode> {
        if request.cluster_id.as_ref().is_some_and(|id| id.as_str() != &*self.cluster_id) {
            return Err(ErrorCode::InconsistentClusterId);
        }
        if request.replica.is_some_and(|replica| replica.id == self.node_id) {
            return Err(ErrorCode::UnknownServerError);
        }
        let [topic] = request.topics.as_slice() else { return Err(ErrorCode::InvalidRequest) };
        let [partition] = topic.partitions.as_slice() else {
            return Err(ErrorCode::InvalidRequest);
        };
        Ok((topic, partition))
    }

    /// Validates the fetch, and returns the epoch in which this controller is active.
    fn check(&self, topic: &FetchTopic, asked: &FetchPartition) -> Result<LeaderEpoch, ErrorCode> {
        if topic.topic.id != TopicId::METADATA {
            return Err(ErrorCode::UnknownTopicId);
        }
        if asked.partition != PartitionId(0) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let epoch = (*self.active.borrow()).ok_or(ErrorCode::NotLeaderOrFollower)?;
        match asked.current_leader_epoch {
            Some(believed) if believed < epoch => return Err(ErrorCode::FencedLeaderEpoch),
            Some(believed) if believed > epoch => return Err(ErrorCode::UnknownLeaderEpoch),
            Some(_) | None => {}
        }
        let start = self.quorum.voter.log.borrow().start_offset();
        let is_kept = asked.fetch_offset == Offset::ZERO || asked.fetch_offset >= start;
        if !is_kept || asked.fetch_offset > self.committed() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        Ok(epoch)
    }

    async fn records(
        &self,
        request: &FetchRequest,
        asked: &FetchPartition,
        epoch: LeaderEpoch,
    ) -> Result<Bytes, ErrorCode> {
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let mut applied = self.quorum.voter.applied.subscribe();
        let mut active = self.active.clone();
        if request.min_bytes > 0 {
            let moved = async {
                tokio::select! {
                    _ = applied.wait_for(|applied| applied.end_offset > asked.fetch_offset) => {}
                    _ = active.wait_for(|active| *active != Some(epoch)) => {}
                }
            };
            // After a timeout or a shutdown, respond with what is readable now.
            let _ = tokio::time::timeout(wait.min(WAIT_MAX), moved).await;
        }
        if *self.active.borrow() != Some(epoch) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let log = self.quorum.voter.log.borrow();
        if asked.fetch_offset < log.start_offset() {
            // The requested records have been purged, perhaps while the fetch waited. Only a fetch
            // at offset 0 gets the snapshot that replaced them, because a snapshot is consistent
            // only as a whole.
            let is_whole = asked.fetch_offset == Offset::ZERO;
            let records = is_whole.then(|| self.quorum.snapshot_records());
            return records.ok_or(ErrorCode::OffsetOutOfRange);
        }
        let bytes_max = request.max_bytes.min(asked.partition_max_bytes);
        let bytes_max = usize::try_from(bytes_max).unwrap_or(0).min(RESPONSE_BYTES_MAX);
        Ok(log.read(asked.fetch_offset, self.committed(), bytes_max))
    }

    fn response(
        &self,
        topic: &FetchTopic,
        partition: PartitionId,
        records: Result<Bytes, ErrorCode>,
    ) -> FetchResponse {
        let error = records.as_ref().err().copied().unwrap_or(ErrorCode::None);
        let is_stale = matches!(
            error,
            ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::NotLeaderOrFollower
        );
        let (id, epoch) = match *self.active.borrow() {
            Some(epoch) => (Some(self.node_id), epoch),
            None => self.quorum.leader(),
        };
        let partition = FetchPartitionResponse {
            error,
            high_watermark: Some(self.committed()),
            log_start_offset: Some(Offset::ZERO),
            current_leader: is_stale.then_some(CurrentLeader { id, epoch }),
            records: vec![records.unwrap_or_default()],
            ..FetchPartitionResponse::empty(partition)
        };
        let topics =
            vec![FetchTopicResponse { topic: topic.topic.clone(), partitions: vec![partition] }];
        FetchResponse { error: ErrorCode::None, session_id: 0, topics }
    }

    fn committed(&self) -> Offset {
        self.quorum.voter.applied.borrow().end_offset
    }
}
