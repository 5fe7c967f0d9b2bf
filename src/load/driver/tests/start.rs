//! Tests cells that have a scheduled start time.

use super::independent::{java, sticky, sustain};
use super::*;
use crate::kafka::types::MonotonicTime;

/// The scheduled start, which is later than the set-up timeout would allow.
const START: MonotonicTime = MonotonicTime(15 * S);

fn scheduled() -> CellSpec {
    CellSpec { start_at: Some(START), ..sticky(2, java(1_000.0, 5)) }
}

#[test]
fn the_warm_up_begins_at_the_given_time() {
    let spec = scheduled();
    let outcome = sustain(&mut Fake::new(3), &spec);
    assert_eq!(outcome.measured_from, START.plus(spec.warmup));
}

#[test]
fn a_cell_that_is_unready_or_frozen_at_its_start_sends_nothing() {
    let spec = CellSpec { setup_timeout: Duration::from_secs(60), ..scheduled() };
    let mut unready = Fake::new(3);
    unready.producer_id_error = ErrorCode::CoordinatorLoadInProgress;
    let mut frozen = Fake::new(3);
    frozen.freeze = Some((START.0 - S, START.0 + S));
    for mut fake in [unready, frozen] {
        let error = run(&mut fake, &spec).err();
        assert!(matches!(error, Some(DriverError::Stopped)), "{error:?}");
        assert_eq!(fake.produce_requests, 0);
    }
}
