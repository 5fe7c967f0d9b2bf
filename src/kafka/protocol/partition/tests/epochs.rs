//! How a leader handles metadata and fetches from other epochs, and how epochs reset lag.

use super::*;
use crate::kafka::protocol::partition::Ignored;

fn in_epoch(epoch: i32, partition_epoch: i32, isr: &[i32]) -> Input {
    Input::Metadata(PartitionMetadata {
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        ..metadata(1, &[1, 2, 3], isr)
    })
}

/// If the leader's epoch rises by more than one, it forgets its followers' offsets. Another broker
/// may have led in the skipped epoch and made them truncate.
#[test]
fn after_a_skipped_leader_epoch_nothing_is_known_of_the_followers() {
    for (epoch, high_watermark) in [(6, 15), (7, 10)] {
        let mut machine = Machine::leader_in_sync(settings(2), &[1, 2, 3], &[1, 2]);
        machine.produce(Acks::Leader, 5);
        machine.fetch(2, 15);
        machine.step(in_epoch(epoch, 3, &[1, 2]));
        machine.durable(15);
        assert_eq!(machine.high_watermark(), high_watermark, "epoch {epoch}");
        machine.fetch(2, 15);
        assert_eq!(machine.high_watermark(), 15);
    }
}

#[test]
fn metadata_older_in_one_of_its_epochs_changes_nothing() {
    for (epoch, partition_epoch) in [(4, 2), (6, 0), (4, 0)] {
        let mut machine = Machine::leader(settings(2), &[1, 2, 3], &[1, 2]);
        let out = machine.step(in_epoch(epoch, partition_epoch, &[1, 2, 3]));
        assert_eq!(out, [Output::Ignored(Ignored::MetadataOutdated)]);
        assert_eq!(machine.partition.committed_isr(), ids(&[1, 2]));
    }
}

#[test]
fn a_broker_that_is_no_replica_follows_nobody() {
    let mut machine = Machine::new(settings(1), log(&[(4, 0)], 0, 10, 10));
    assert_eq!(machine.step(Input::Metadata(metadata(2, &[2, 3], &[2, 3]))), []);
    assert_eq!(machine.partition.leader(), Some(BrokerId(2)));
}

#[test]
fn inputs_for_another_role_say_so() {
    let mut leads = Machine::leader(settings(1), &[1, 2], &[1]);
    let offsets = Input::LeaderOffsets { log_start_offset: Offset(0), log_end_offset: Offset(9) };
    assert_eq!(leads.step(offsets), [Output::Ignored(Ignored::NotFollowing)]);
    let known = [Output::Ignored(Ignored::DurableKnown)];
    assert_eq!(leads.durable(10), known);
    let mut follows = Machine::new(settings(1), log(&[(4, 0)], 0, 10, 10));
    follows.step(Input::Metadata(metadata(2, &[1, 2], &[1, 2])));
    assert_eq!(
        follows.step(Input::ForgetFetch(RequestId(1))),
        [Output::Ignored(Ignored::NotLeading)]
    );
    assert_eq!(follows.durable(10), known);
}

#[test]
fn metadata_of_the_same_leader_epoch_leaves_the_lag_clocks() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2, 3], &[1, 2]);
    machine.produce(Acks::Leader, 10);
    machine.now_ms += LAG_MS;
    machine.step(in_epoch(5, 1, &[1, 2]));
    machine.produce(Acks::Leader, 10);
    machine.fetch(2, 20);
    machine.tick_at(START_MS + LAG_MS + 1);
    let pending = machine.partition.pending_isr().expect("2 was last caught up at the start");
    assert_eq!(pending.members, ids(&[2]));
}

/// When a leader epoch begins, ISR members count as caught up at that moment, and replicas outside
/// the ISR as never having been caught up (spec/kip966.md 1.2).
#[test]
fn what_a_replica_outside_the_isr_held_in_the_epoch_before_does_not_make_it_caught_up() {
    let settings = Settings { isr_expand: IsrExpand::CaughtUp, ..settings(3) };
    let mut machine = Machine::leader_in_sync(settings, &[1, 2, 3], &[1, 2]);
    machine.fetch(3, 8);
    machine.step(in_epoch(6, 3, &[1, 2]));
    machine.produce(Acks::Leader, 5);
    for (offset, joins) in [(10, false), (15, true)] {
        machine.fetch(3, offset);
        assert_eq!(machine.partition.is_isr_pending(), joins, "fetch at {offset}");
    }
}

/// A follower that acknowledges with its fetch offset, as in Kafka, stays in sync only if a fetch
/// reaches the log end offset that the leader had at the previous fetch.
#[test]
fn a_classic_follower_that_never_holds_what_there_was_at_its_last_fetch_leaves_the_isr() {
    for (third, leaves) in [(150, true), (200, false)] {
        let mut machine = Machine::leader_in_sync(settings(1), &[1, 2], &[1, 2]);
        machine.now_ms += LAG_MS / 2;
        machine.produce(Acks::Leader, 90);
        machine.fetch(2, 10);
        machine.now_ms += 100;
        machine.produce(Acks::Leader, 100);
        machine.fetch(2, 50);
        machine.now_ms += 100;
        machine.produce(Acks::Leader, 100);
        machine.fetch(2, third);
        machine.tick_at(START_MS + LAG_MS + 1);
        assert_eq!(machine.partition.is_isr_pending(), leaves, "third fetch at {third}");
    }
}

#[test]
fn a_replica_that_has_not_fetched_holds_no_high_watermark_back_once_it_left_the_isr() {
    let mut machine = Machine::leader(settings(1), &[1, 2, 3], &[1, 2, 3]);
    machine.step(in_epoch(5, 2, &[1, 2]));
    machine.produce(Acks::Leader, 5);
    machine.durable(15);
    machine.fetch(2, 15);
    assert_eq!(machine.high_watermark(), 15);
}

#[test]
fn the_lag_timer_never_runs_more_often_than_every_millisecond() {
    let settings = Settings { lag_time_max: Duration::ZERO, ..settings(1) };
    let machine = Machine::leader(settings, &[1, 2], &[1]);
    assert_eq!(machine.partition.deadline(), Some(at_ms(START_MS + 1)));
}

#[test]
fn an_earlier_life_of_a_follower_is_refused_whoever_else_there_is() {
    let mut machine = Machine::leader(settings(1), &[1, 2, 3], &[1, 2, 3]);
    let epoch = Some(BrokerEpoch(broker_epoch(2).0 - 1));
    let fetcher = Fetcher::Follower { id: BrokerId(2), epoch, log_start_offset: Offset::ZERO };
    let (request, out) = machine.fetch_as(fetcher, 10, None, None);
    let answer = fetch_answer(&out, request).expect("refused");
    assert_eq!(answer.error, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_fetch_at_the_very_log_start_is_served() {
    let mut machine = Machine::new(settings(1), log(&[(4, 5)], 5, 10, 10));
    machine.step(Input::Metadata(metadata(1, &[1, 2], &[1, 2])));
    let epoch = Some(broker_epoch(2));
    let fetcher = Fetcher::Follower { id: BrokerId(2), epoch, log_start_offset: Offset(5) };
    let (request, out) = machine.fetch_as(fetcher, 5, None, Some(LeaderEpoch(4)));
    let answer = fetch_answer(&out, request).expect("served");
    assert_eq!((answer.error, answer.until), (ErrorCode::None, Offset(10)));
}

/// With `hwm.gate = legacy`, an `acks=all` request whose ISR has fallen under min ISR fails only
/// when the high watermark passes its record.
#[test]
fn the_legacy_gate_fails_nobody_before_the_high_watermark_has_passed() {
    let produce_under_min_isr = ProduceUnderMinIsr::Fail;
    let settings = Settings { hwm_gate: HwmGate::Legacy, produce_under_min_isr, ..settings(3) };
    let mut machine = Machine::leader_in_sync(settings, &[1, 2, 3], &[1, 2, 3]);
    let (request, _) = machine.produce(Acks::All, 5);
    machine.durable(15);
    machine.step(Input::Peers(peers(&[3])));
    machine.step(in_epoch(5, 2, &[1, 2]));
    assert_eq!(produce_answer(&machine.out, request), None);
    let (_, out) = machine.fetch(2, 15);
    let told = Err(ErrorCode::NotEnoughReplicasAfterAppend);
    assert_eq!(produce_answer(&out, request), Some(told));
}

#[test]
fn forgetting_a_fetch_leaves_the_others() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2, 3], &[1]);
    machine.step(Input::Peers(peers(&[2, 3])));
    let (follower, _) = machine.fetch(2, 10);
    let (other_follower, _) = machine.fetch(3, 10);
    let (consumer, _) = machine.consume(10);
    let (other_consumer, _) = machine.consume(10);
    assert_eq!(machine.step(Input::ForgetFetch(follower)), []);
    assert_eq!(machine.step(Input::ForgetFetch(consumer)), []);
    machine.out.clear();
    machine.produce(Acks::Leader, 5);
    machine.durable(15);
    for (request, is_answered) in
        [(follower, false), (other_follower, true), (consumer, false), (other_consumer, true)]
    {
        assert_eq!(fetch_answer(&machine.out, request).is_some(), is_answered, "{request:?}");
    }
}

#[test]
fn who_does_not_lead_sends_no_records() {
    let mut machine = Machine::new(settings(1), log(&[(4, 0)], 0, 10, 10));
    machine.step(Input::Metadata(metadata(2, &[1, 2], &[1, 2])));
    let (request, out) = machine.consume(4);
    let answer = fetch_answer(&out, request).expect("refused");
    assert_eq!((answer.error, answer.until), (ErrorCode::NotLeaderOrFollower, Offset(4)));
}
