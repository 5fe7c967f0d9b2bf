//! Extracts how long records waited for their consumer in each quarter of a second, during an event
//! and outside all events.
//!
//! An event's longest pause grows with the event's duration. Waits per quarter of a second do not,
//! so the two periods can be compared.

use crate::analysis::results::group::DELAY_STEP_NS;
use crate::analysis::results::schema::{EventCost, PartitionTimeline};

/// Returns the longest wait of a record for its consumer in each quarter of a second of `event`, in
/// microseconds. Only partitions that the event affected in one of the ways in `classes`, such as
/// `untouched`, are included.
pub(super) fn in_event(
    partitions: &[PartitionTimeline],
    event: &EventCost,
    classes: &[&str],
) -> Vec<u64> {
    let is_meant = |class: &str| classes.contains(&class);
    let felt = partitions.iter().zip(&event.felt).filter(|(_, felt)| is_meant(&felt.class));
    felt.flat_map(|(one, _)| waits(one, |quarter| overlaps(event, quarter))).collect()
}

/// Returns the longest wait in each quarter of a second without an event, in microseconds. Time
/// after the first broker fault is excluded, because its effects outlast the event that the members
/// see.
pub(super) fn without_event(partitions: &[PartitionTimeline], events: &[EventCost]) -> Vec<u64> {
    let faults = events.iter().filter(|event| !is_of_members(&event.kind));
    let until_us = faults.map(|event| event.at_us).min().unwrap_or(u64::MAX);
    let is_quiet = |quarter: (u64, u64)| {
        quarter.1 <= until_us && !events.iter().any(|event| overlaps(event, quarter))
    };
    partitions.iter().flat_map(|one| waits(one, is_quiet)).collect()
}

/// Returns whether an event of this `kind` affects group members rather than a broker.
pub(super) fn is_of_members(kind: &str) -> bool {
    !kind.contains(' ') || kind.ends_with("group-leader")
}

fn overlaps(event: &EventCost, (from_us, until_us): (u64, u64)) -> bool {
    event.at_us < until_us && from_us < event.until_us
}

fn waits(
    partition: &PartitionTimeline,
    is_meant: impl Fn((u64, u64)) -> bool,
) -> impl Iterator<Item = u64> {
    let quarters = (0..).map(|index: u64| index * DELAY_STEP_NS / 1_000);
    let waits = quarters.zip(&partition.delay_us).filter(move |&(from_us, &wait_us)| {
        wait_us > 0 && is_meant((from_us, from_us + DELAY_STEP_NS / 1_000))
    });
    waits.map(|(_, wait_us)| *wait_us)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::schema::FeltPause;

    fn event(kind: &str, at_ms: u64, until_ms: u64) -> EventCost {
        let felt = |class: &str| FeltPause {
            class: class.to_owned(),
            pause_us: 0,
            quiet_us: 0,
            unowned_us: 0,
        };
        EventCost {
            kind: kind.to_owned(),
            at_us: at_ms * 1_000,
            until_us: until_ms * 1_000,
            rounds: 1,
            members: 1,
            transfers: 0,
            revocations: 0,
            stopped_world_us: 0,
            lost_partition_us: 0,
            away_partition_us: 0,
            round_bytes: 0,
            embedded_bytes: 0,
            felt: vec![felt("untouched"), felt("lost")],
        }
    }

    #[test]
    fn a_quarter_is_an_event_s_or_quiet_and_after_a_broker_s_fault_neither() {
        let partition = |delay_us: &[u64]| PartitionTimeline {
            owners: Vec::new(),
            pauses_us: Vec::new(),
            delay_us: delay_us.to_vec(),
        };
        let partitions = [partition(&[1, 2, 3, 0, 5, 6, 7, 8]), partition(&[10; 8])];
        let events = [event("join", 300, 500), event("kill group-coordinator", 1_500, 1_600)];
        assert_eq!(in_event(&partitions, &events[0], &["untouched"]), [2]);
        assert_eq!(in_event(&partitions, &events[0], &["lost", "returned"]), [10]);
        assert_eq!(without_event(&partitions, &events), [1, 3, 5, 6, 10, 10, 10, 10, 10]);
    }
}
