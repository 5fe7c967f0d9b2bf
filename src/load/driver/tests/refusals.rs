//! Tests that an error from the cluster is reported by its name, and does not turn into a timeout.

use super::*;
use crate::runtime::engine::Io as _;

const TOPIC_AUTHORIZATION_FAILED: ErrorCode = ErrorCode::Other(29);

#[test]
fn a_missing_permission_ends_the_cell_at_once_and_the_topic_is_still_deleted() {
    type Change = fn(&mut Fake);
    let cases: [(Change, &str); 3] = [
        (
            |fake| fake.metadata_error = TOPIC_AUTHORIZATION_FAILED,
            "TOPIC_AUTHORIZATION_FAILED in the response to Metadata from 127.0.0.1:9000;",
        ),
        (
            |fake| fake.producer_id_error = ErrorCode::ClusterAuthorizationFailed,
            "CLUSTER_AUTHORIZATION_FAILED in the response to InitProducerId from 127.0.0.1:9000;",
        ),
        (
            |fake| fake.refuse = [TOPIC_AUTHORIZATION_FAILED; 2_000].into(),
            "TOPIC_AUTHORIZATION_FAILED in the response to Produce from broker 0 at 127.0.0.1:9000;",
        ),
    ];
    for (change, expected) in cases {
        let mut fake = Fake::new(3);
        change(&mut fake);
        let spec = CellSpec { idempotent: true, retry: Retry::UntilAcknowledged, ..spec() };
        let error = run(&mut fake, &spec).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert_eq!(error.uncreated_topic(), None);
        assert!(fake.now().0 < S + 100 * MS);
    }
}

#[test]
fn a_timeout_in_set_up_reports_the_error_behind_it() {
    let mut fake = Fake::new(3);
    fake.unreachable = Some(2);
    let error = run(&mut fake, &spec()).unwrap_err().to_string();
    assert_eq!(error, "cannot connect to broker 2 at 127.0.0.1:9002: connection refused");

    let mut fake = Fake::new(3);
    fake.producer_id_error = ErrorCode::CoordinatorLoadInProgress;
    let error = run(&mut fake, &CellSpec { idempotent: true, ..spec() }).unwrap_err().to_string();
    assert!(error.contains("COORDINATOR_LOAD_IN_PROGRESS in the response to Init"), "{error}");
}

#[test]
fn a_cell_begins_at_another_broker_if_the_bootstrap_broker_is_down() {
    let mut fake = Fake::new(3);
    fake.kill_at(0, 0);
    let spec = CellSpec { other_brokers: vec![fake.address(1)], ..spec() };
    let outcome = run(&mut fake, &spec).unwrap();
    assert_eq!(outcome.counts.records_acknowledged, 1_000);
}

#[test]
fn under_acks_0_closed_connections_and_a_missing_write_permission_are_seen() {
    let mut fake = Fake::new(1);
    fake.refuse = [TOPIC_AUTHORIZATION_FAILED; 2_000].into();
    // The user may Read and Describe, but not Write.
    fake.authorized_operations = 0x108;
    let spec = CellSpec { acks: Acks::None, ..spec() };
    let evidence = run_part(&mut fake, &spec).unwrap().evidence;
    assert!(evidence.producer.disconnects > 20 && evidence.producer.lacks_write_permission);
    assert_eq!(evidence.consumer.committed_records, 0);
}
