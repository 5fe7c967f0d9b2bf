//! A replica's read-only queries in each role.

use super::*;

#[test]
fn what_a_replica_says_of_itself_in_each_role() {
    let fresh = || Machine::new(settings(2), log(&[(4, 0)], 0, 10, 10));
    let with = |metadata: PartitionMetadata| {
        let mut machine = fresh();
        machine.step(Input::Metadata(metadata));
        machine
    };
    let nobody = PartitionMetadata { leader: None, ..metadata(1, &[1, 2], &[2]) };
    // The expected values are the leader, the leader epoch, min ISR, whether the ISR is under it,
    // and whether the replica may commit.
    let rows = [
        (fresh(), None, None, None, false, false),
        (with(nobody), None, Some(5), None, false, false),
        (with(metadata(2, &[1, 2], &[2])), Some(2), Some(5), None, false, false),
        (with(metadata(1, &[1, 2], &[1])), Some(1), Some(5), Some(2), true, false),
        (with(metadata(1, &[1, 2], &[1, 2])), Some(1), Some(5), Some(2), false, true),
        (with(metadata(1, &[1], &[1])), Some(1), Some(5), Some(1), false, true),
    ];
    for (index, row) in rows.into_iter().enumerate() {
        let (Machine { partition, .. }, leader, epoch, min_isr, is_under, may_commit) = row;
        assert_eq!(partition.leader(), leader.map(BrokerId), "row {index}");
        assert_eq!(partition.leader_epoch(), epoch.map(LeaderEpoch), "row {index}");
        assert_eq!(partition.min_isr(), min_isr, "row {index}");
        assert_eq!(partition.is_under_min_isr(), is_under, "row {index}");
        assert_eq!(partition.may_commit(), may_commit, "row {index}");
        assert!(!partition.is_isr_pending(), "row {index}");
        let epoch_4 = Some((LeaderEpoch(4), Offset(10)));
        assert_eq!(partition.epoch_end(LeaderEpoch(4)), epoch_4, "row {index}");
    }
}

#[test]
fn the_legacy_gate_may_commit_under_min_isr() {
    let legacy = Settings { hwm_gate: HwmGate::Legacy, ..settings(2) };
    assert!(Machine::leader(legacy, &[1, 2], &[1]).partition.may_commit());
    assert!(Machine::leader(legacy, &[1, 2], &[1, 2]).partition.may_commit());
}

#[test]
fn a_pending_shrink_names_who_leaves() {
    let mut machine = Machine::leader_in_sync(settings(1), &[1, 2, 3], &[1, 2, 3]);
    machine.produce(Acks::Leader, 5);
    machine.now_ms += LAG_MS;
    machine.fetch(2, 15);
    machine.tick_at(START_MS + LAG_MS + 1);
    let pending = machine.partition.pending_isr().expect("3 lags");
    assert_eq!((pending.members, pending.isr_before, pending.isr_after), (ids(&[3]), 3, 2));
}
