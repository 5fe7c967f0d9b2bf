//! Tests the checker on logs whose oldest records were deleted by retention.

use super::*;
use crate::load::checker::expiry::restore;

/// Returns the numbers of expired and of lost records for a replica whose files hold records 6 to
/// 9, and whose log start offset is `start`.
fn expired_and_lost(history: &History, start: i64) -> (u64, u64) {
    let mut replica = Replica::default();
    (6..10).for_each(|number| replica.found(Offset(number as i64), Found::Record { number }, 10));
    let expired = restore(&mut replica, &history.partitions[0], Offset(start));
    let verdict = judge(history, &replicas(replica), ALL);
    assert_eq!(verdict.is_sound(), verdict.lost == 0, "{verdict:?}");
    (expired, verdict.lost)
}

#[test]
fn a_missing_record_is_expired_below_the_log_start_and_lost_above_it() {
    let found = [0, 4, 6, 8].map(|start| expired_and_lost(&history(), start));
    assert_eq!(found, [(0, 6), (4, 2), (6, 0), (6, 0)]);
}

#[test]
fn retention_does_not_hide_a_record_whose_offset_another_one_took() {
    for took in [History::seen, History::acknowledged] {
        let mut history = history();
        history.partitions[0].seen = Default::default();
        assert_eq!(expired_and_lost(&history, 6), (6, 0));
        history.sent(P, 10, 1, false);
        took(&mut history, P, 10, 1, Offset(2));
        assert_eq!(expired_and_lost(&history, 6).1, 1);
    }
}
