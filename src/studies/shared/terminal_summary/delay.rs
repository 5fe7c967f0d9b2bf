//! Formats the summary's line on how long clients waited when a broker or a replica went missing.
//!
//! A p99 does not show that: one outage may delay less than 1 % of a long run's records.

use super::lines::stacked;
use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::culprit::culprit;
use crate::studies::shared::findings::verdict::UnbrokenRun;
use crate::studies::shared::judge::queues::{Lag, Queue};
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::counted;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::number;

/// The min-ISR gate is named if the consumers waited for at least this fraction of the time below
/// min ISR. Brokers without the gate, such as Kafka before 3.7, serve consumers during that time.
const HELD_FRACTION: f64 = 0.5;

/// Returns the longest waits of the producers and the consumers, if `run` had an outage.
pub(super) fn line(record: &Record, need: &Need, run: &UnbrokenRun) -> Option<String> {
    if !had_outage(run) {
        return None;
    }
    let bound = |is_lower: bool| if is_lower { "at least" } else { "up to" };
    let writes = format!(
        "producers waited {} {} ms for an acknowledgement",
        bound(run.unanswered_percent > 0.0),
        number(run.worst_ms)
    );
    let reads = run.end_to_end_worst_ms.map(|ms| {
        let bound = bound(run.account.unread_records > 0);
        format!(", and consumers waited {bound} {} ms for a record", number(ms))
    });
    stacked([writes + &reads.unwrap_or_default()].into_iter().chain(gate(record, need, run)))
}

/// Returns whether a follower left the ISR, a leader changed, or a broker was down or paused.
pub(super) fn had_outage(run: &UnbrokenRun) -> bool {
    let saw_outage = |view: &ClientView| {
        !view.leader_changes.is_empty() || culprit(view).is_some_and(|broker| broker.was_absent())
    };
    run.evidence.followers == Queue::Grew(Lag::LeftIsr)
        || run.client_view.as_ref().is_some_and(saw_outage)
}

/// Names the min-ISR gate if it held acknowledged records back from the consumers. Under
/// `acks=all`, the brokers refuse the records instead, which the line *Refused* shows.
fn gate(record: &Record, need: &Need, run: &UnbrokenRun) -> Option<String> {
    let smallest = run.client_view.as_ref()?.smallest_isr?;
    let min_isr = match &record.cluster {
        Some(cluster) => cluster.min_isr?.min(record.replicas()),
        None => record.min_isr(),
    };
    let has_held = need.acks != "all"
        && smallest.replicas < min_isr
        && smallest.longest_ms > 0
        && run.end_to_end_worst_ms? >= HELD_FRACTION * smallest.longest_ms as f64;
    has_held.then(|| {
        format!(
            "the min-ISR gate hid new records from the consumers while a partition had only {} in \
             sync (min ISR {min_isr})",
            counted(smallest.replicas as usize, "replica")
        )
    })
}
