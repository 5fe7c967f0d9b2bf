//! Tests which failed batches are sent again, and in which order.

use super::*;
use crate::kafka::record;

#[test]
fn what_surely_was_not_appended_is_sent_again_and_nothing_else() {
    let mut fake = Fake::new(1);
    let mut refusals = vec![ErrorCode::NotEnoughReplicas; 100];
    refusals.push(ErrorCode::NotLeaderOrFollower);
    fake.refuse = refusals.into();
    let spec = CellSpec { retry: Retry::IfRefused, partitions: 1, ..spec() };
    let outcome = run(&mut fake, &spec).unwrap();
    let verdict = read_back(&fake, &spec, &outcome);
    assert!(verdict.is_sound(), "{verdict:?}");
    assert_eq!(verdict.duplicated_by_retries, 0);
    assert_eq!(verdict.acknowledged, 1_499, "all but the one whose outcome is unknown");
}

#[test]
fn nothing_new_overtakes_what_is_sent_again() {
    let mut fake = Fake::new(1);
    fake.refuse = [ErrorCode::NotEnoughReplicas; 40].into();
    let spec = CellSpec { retry: Retry::IfRefused, partitions: 1, in_flight_max: 1, ..spec() };
    let outcome = run(&mut fake, &spec).unwrap();
    assert_eq!(outcome.counts.records_acknowledged, 1_000);
    let sequences = fake.logs[0].batches.iter().map(|batch| {
        let first = record::records(batch).unwrap().next().unwrap().unwrap();
        super::super::payload::parse_header(first.value.unwrap()).unwrap().sequence
    });
    assert!(sequences.is_sorted(), "the log is in the schedule's order");
}

#[test]
fn a_partition_without_a_leader_waits_for_one_instead_of_failing_records() {
    let (mut fake, spec) = outage(Retry::IfRefused);
    let outcome = run(&mut fake, &spec).unwrap();
    let counts = outcome.counts;
    assert_eq!(counts.records_unsent + counts.records_unanswered, 0, "{counts:?}");
    assert!(counts.records_failed <= 5 + 10, "the window, and one per look around: {counts:?}");
    assert_eq!(counts.records_acknowledged + counts.records_failed, 3_000);
    let verdict = read_back(&fake, &spec, &outcome);
    assert!(verdict.is_sound(), "{verdict:?}");
    assert_eq!(verdict.duplicated_by_retries, 0);
}

#[test]
fn an_idempotent_producer_counts_its_batches_through() {
    let mut fake = Fake::new(1);
    fake.refuse = [ErrorCode::NotEnoughReplicas; 40].into();
    let spec =
        CellSpec { retry: Retry::UntilAcknowledged, idempotent: true, partitions: 2, ..spec() };
    let outcome = run(&mut fake, &spec).unwrap();
    assert_eq!(outcome.counts.records_failed, 0);
    for log in &fake.logs {
        let mut headers: Vec<record::BatchHeader> =
            log.batches.iter().map(|batch| record::parse_batch(batch).unwrap()).collect();
        assert!(headers.len() > 100);
        // The fake broker does not enforce the sequence order.
        headers.sort_by_key(|header| header.base_sequence);
        let mut next = 0;
        for header in headers {
            let place = (header.producer_id, header.producer_epoch, header.base_sequence);
            assert_eq!(place, (fake::PRODUCER_ID.0, 0, next));
            next += header.record_count;
        }
    }
}
