//! How a log's offsets and leader epochs are kept consistent.

use super::*;
use crate::kafka::protocol::partition::leader_epochs::truncation;

fn entries(epochs: &LeaderEpochs) -> Vec<(i32, i64)> {
    epochs.entries().iter().map(|&(epoch, start)| (epoch.0, start.0)).collect()
}

/// A checkpoint may be older or newer than what a torn tail has left.
#[test]
fn recovered_ends_are_made_consistent() {
    let mut torn = log(&[(4, 0), (5, 5), (6, 6)], 5, 3, 20);
    torn.durable_offset = Offset(9);
    let recovered = torn.recovered();
    let ends = [recovered.log_end_offset, recovered.durable_offset, recovered.high_watermark];
    assert_eq!(ends, [Offset(5); 3]);
    // The epoch of a leader that has written nothing yet begins at the log end offset, and is kept.
    assert_eq!(entries(&recovered.epochs), [(4, 0), (5, 5)]);
    let mut behind = log(&[(4, 5)], 5, 10, 2);
    behind.durable_offset = Offset::ZERO;
    let recovered = behind.recovered();
    assert_eq!((recovered.durable_offset, recovered.high_watermark), (Offset(5), Offset(5)));
}

#[test]
fn an_epoch_that_is_named_twice_begins_where_it_began() {
    let epochs = [(5, 10), (5, 8)].map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start)));
    assert_eq!(entries(&LeaderEpochs::from_entries(epochs)), [(5, 10)]);
}

#[test]
fn a_log_without_the_leaders_epoch_is_cut_at_the_leaders_end_of_it_or_kept() {
    for (leader_end, to) in [(3, 3), (30, 10)] {
        let cut = truncation(&log(&[(4, 0)], 0, 10, 10), (LeaderEpoch(9), Offset(leader_end)));
        assert_eq!((cut.to, cut.complete), (Offset(to), true));
    }
}

#[test]
fn nothing_past_the_end_of_the_log_is_durable() {
    let mut machine = Machine::leader(settings(1), &[1], &[1]);
    machine.produce(Acks::Leader, 5);
    machine.durable(99);
    assert_eq!(machine.high_watermark(), 15);
    machine.produce(Acks::Leader, 5);
    assert_eq!(machine.high_watermark(), 15);
    assert_eq!(machine.durable(16), [Output::HighWatermark(Offset(16))]);
}

#[test]
fn what_becomes_durable_without_a_role_is_durable() {
    let mut machine = Machine::leader(settings(1), &[1], &[1]);
    machine.produce(Acks::Leader, 5);
    let of = |leader: Option<i32>, epoch: i32| {
        Input::Metadata(PartitionMetadata {
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            ..metadata(1, &[1], &[1])
        })
    };
    machine.step(of(None, 6));
    machine.durable(15);
    machine.step(of(Some(1), 7));
    assert_eq!(machine.high_watermark(), 15);
}
