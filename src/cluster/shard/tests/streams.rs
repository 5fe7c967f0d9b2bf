//! Tests of fetch streams, frame by frame.

use super::*;
use crate::kafka::wire::{Decoded, FetchParams, FetchTopics, FrameEncoder, RequestDecoder};

const AMPLE: u64 = 1 << 30;

/// Builds the entry that asks for the records of partition 0 from `offset` on.
fn listing(offset: i64) -> FetchPartition {
    FetchPartition {
        current_leader_epoch: Some(LeaderEpoch(4)),
        ..FetchPartition::plain(PartitionId(0), Offset(offset), 1 << 20)
    }
}

fn acknowledgement(offset: i64, durable: i64) -> FetchPartition {
    let durable_offset = Some(Offset(durable));
    FetchPartition { durable_offset, partition_max_bytes: 0, ..listing(offset) }
}

impl Leader {
    /// Returns a leader with an open stream for partition 0, whose first response has been taken.
    fn streaming(credit: u64) -> Leader {
        let mut leader = Leader::of(1);
        leader.update_stream(credit, &[listing(0)], &[]);
        assert_eq!(wire::streamed_after(&leader.io.sent[0].1), Some(1));
        assert_eq!(leader.streamed(), [0]);
        leader
    }

    fn update_stream(
        &mut self,
        credit: u64,
        listed: &[FetchPartition],
        forgotten: &[TopicPartition],
    ) {
        let params = FetchParams {
            replica: Some(FetchingReplica { id: FOLLOWER, epoch: Some(EPOCH) }),
            max_wait_ms: WAIT.as_millis() as i32,
            min_bytes: 1,
            max_bytes: 10 << 20,
            session_epoch: -1,
            stream_credit: Some(credit),
            ..FetchParams::default()
        };
        let (mut topics, mut encoder) = (FetchTopics::default(), FrameEncoder::default());
        listed.iter().for_each(|partition| topics.push_by_id(TOPIC, *partition));
        encoder.fetch_request("follower", 17, &params, &topics, forgotten);
        encoder.finish(|pieces| self.frame(REPLICA, &pieces[0]));
    }

    /// The number of batches in each response since the last call.
    fn streamed(&mut self) -> Vec<usize> {
        let batches = |response: &FetchResponse| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions
                .flat_map(|partition| &partition.records)
                .map(|chunk| record::batches(chunk).count())
                .sum()
        };
        self.answers(REPLICA).iter().map(batches).collect()
    }

    fn first_machine(&self) -> &Partition {
        self.host.replicas().next().unwrap().1
    }
}

#[test]
fn appends_are_streamed_at_once_and_count_only_when_acknowledged() {
    let mut leader = Leader::streaming(AMPLE);
    (0..3).for_each(|_| leader.produce_with(-1, 0));
    assert_eq!(leader.streamed(), [1, 1, 1]);
    assert_eq!(leader.first_machine().acknowledged_by(FOLLOWER), Some(Offset::ZERO));
    leader.update_stream(AMPLE, &[acknowledgement(3, 2)], &[]);
    assert_eq!(leader.first_machine().high_watermark(), Offset(2));
    assert!(leader.streamed().is_empty(), "an acknowledgement has no response");
    leader.produce(0);
    assert_eq!(leader.streamed(), [1]);
    assert_eq!(leader.first_machine().acknowledged_by(FOLLOWER), Some(Offset(2)));
}

#[test]
fn a_stream_waits_for_credit_and_then_catches_up() {
    let mut leader = Leader::streaming(100);
    (0..5).for_each(|_| leader.produce(0));
    assert_eq!(leader.streamed(), [1]);
    leader.update_stream(AMPLE, &[], &[]);
    assert_eq!(leader.streamed(), [1, 3]);
}

#[test]
fn a_stream_waits_for_its_socket_and_resumes_without_a_request() {
    let mut leader = Leader::streaming(AMPLE);
    leader.io.not_reading = Some(REPLICA);
    let frame = produce_value(1, 0, &vec![0; 1_000_000]);
    (0..7).for_each(|_| leader.frame(PRODUCER, &frame));
    assert_eq!(leader.streamed(), [1; 5]);
    leader.on(Event::Woken);
    assert_eq!(leader.streamed(), [1; 2]);
}

#[test]
fn a_silent_follower_s_reads_are_not_repeated() {
    let mut leader = Leader::streaming(AMPLE);
    leader.wait(Duration::from_secs(6));
    assert_eq!(leader.first_machine().waiting_fetches().count(), 0);
    leader.update_stream(AMPLE, &[], &[]);
    assert_eq!(leader.first_machine().waiting_fetches().count(), 1);
}

#[test]
fn an_idle_stream_carries_the_high_watermark() {
    let mut leader = Leader::streaming(AMPLE);
    leader.produce(0);
    leader.update_stream(AMPLE, &[acknowledgement(1, 1)], &[]);
    assert_eq!(leader.streamed(), [1]);
    leader.wait(WAIT / 2);
    leader.update_stream(AMPLE, &[], &[]);
    assert_eq!(told(&leader.answers(REPLICA)[0]), [(0, 1, false)]);
}

#[test]
fn a_forgotten_or_failed_partition_is_streamed_only_once_listed_again() {
    let mut leader = Leader::streaming(AMPLE);
    leader.update_stream(AMPLE, &[], &[id(0)]);
    leader.produce(0);
    leader.update_stream(AMPLE, &[listing(2)], &[]);
    leader.produce(0);
    leader.produce(0);
    let responses = leader.answers(REPLICA);
    let errors: Vec<_> =
        responses.iter().map(|response| response.topics[0].partitions[0].error).collect();
    assert_eq!(errors, [ErrorCode::OffsetOutOfRange]);
    leader.update_stream(AMPLE, &[listing(1)], &[]);
    assert_eq!(leader.streamed(), [2]);
}

#[test]
fn a_follower_opens_a_session_with_a_leader_that_has_no_streams() {
    let mut broker = Leader::of(0);
    let config = Arc::make_mut(&mut broker.host.shard.config);
    config.replica_fetch_pipeline = crate::kafka::types::FetchPipeline::Pipelined;
    config.replica_fetch_depth = 4;
    let followed = Record::Partition(id(0), PartitionRegistration::created(&[FOLLOWER, OWN]));
    let records = Arc::new(vec![(Offset(3), followed)]);
    broker.host.on_message(&mut broker.io, Message::Metadata(records));
    broker.host.on_batch_end(&mut broker.io);
    let connection = ConnectionId(9092);
    broker.on(Event::Connected { connection });

    let mut decoder = RequestDecoder::default();
    let mut take_request = |broker: &mut Leader| {
        let (_, frame) = broker.io.sent.pop().unwrap();
        let Ok((head, Decoded::Fetch(fetch))) = decoder.decode(&frame) else { panic!("no fetch") };
        let FetchParams { stream_credit, session_epoch, .. } = fetch.params;
        (head, (stream_credit, session_epoch, fetch.topics.partitions().len()))
    };
    let (head, opening) = take_request(&mut broker);
    assert_eq!(opening, (Some(4 << 20), -1, 0));
    let plain = FetchResponse { error: ErrorCode::None, session_id: 0, topics: Vec::new() };
    broker.frame(connection, &wire::encode_fetch_response(&head, &plain).concat());
    assert_eq!(take_request(&mut broker).1, (None, 0, 1));
}
