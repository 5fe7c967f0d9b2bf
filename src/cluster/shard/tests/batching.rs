//! Tests of the work that a shard does once per batch of events, and of impossible states, which
//! must stop the shard.

use super::*;
use crate::cluster::shard::message::{Part, PartitionResponse, Sender};

#[test]
fn one_response_takes_all_appends_of_a_batch_to_a_follower() {
    let mut leader = Leader::of(2);
    let session = leader.open(REPLICA, 2);
    let mut parked = request(REPLICA, (session, 1), &[(0, 0), (1, 0)]);
    for partition in &mut parked.topics[0].partitions {
        partition.current_leader_epoch = Some(LeaderEpoch(4));
    }
    assert!(leader.fetch(REPLICA, &parked).is_empty());
    for partition in [0, 1, 0, 0] {
        let (frame, received) = (BytesMut::from(&produce_frame(-1, partition)[..]), leader.io.now);
        let event = Event::Frame { connection: PRODUCER, frame, received };
        leader.host.on_event(&mut leader.io, event);
    }
    leader.host.on_batch_end(&mut leader.io);
    let responses = leader.answers(REPLICA);
    let [response] = &responses[..] else { panic!("{responses:?}") };
    let partitions = response.topics[0].partitions.iter();
    let batches = partitions.map(|partition| record::batches(&partition.records[0]).count());
    assert_eq!(batches.collect::<Vec<_>>(), [3, 1]);
}

/// A read for zero bytes completes at once without records, however often it is repeated, so the
/// session must wait for the deadline instead.
#[test]
fn a_session_read_for_no_records_waits_until_its_deadline() {
    let mut leader = Leader::of(1);
    let session = leader.open(REPLICA, 1);
    let mut fetch = request(REPLICA, (session, 1), &[(0, 0)]);
    let partition = &mut fetch.topics[0].partitions[0];
    (partition.durable_offset, partition.partition_max_bytes) = (Some(Offset::ZERO), 0);
    assert!(leader.fetch(REPLICA, &fetch).is_empty());
    assert!(leader.host.deadline().is_some_and(|deadline| deadline > leader.io.now));
    leader.wait(WAIT);
    assert_eq!(leader.answers(REPLICA).len(), 1);
}

#[test]
fn a_response_without_a_request_fails_the_shard() {
    for sender in [Sender::Produce, Sender::FullFetch, Sender::FetchSession, Sender::Client] {
        let mut leader = Leader::of(1);
        leader.produce(0);
        let response = PartitionResponse::Produced(Ok(Offset::ZERO), None);
        let message = Message::Answer(Part::new(ShardId::FIRST, sender, 0), response);
        leader.host.on_message(&mut leader.io, message);
        let failure = leader.host.failure().expect("the shard fails").to_string();
        assert!(failure.starts_with("internal error"), "{sender:?}: {failure}");
    }
}
