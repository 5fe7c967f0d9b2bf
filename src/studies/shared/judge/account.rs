//! Checks, after a run's backlog has drained, that every scheduled record was acknowledged,
//! consumed and stored.
//!
//! This check counts records, whereas the other rules infer from rates. Records do not count as
//! missing if they cannot be observed, or if a retry delivered them.

use serde::{Deserialize, Serialize};

use super::BACKLOG_S_MIN;
use super::queues::{Lag, Queue, Remainder, Run};
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::schema::Status;
use crate::kafka::types::DurabilityMode::{Direct, PageCache};
use crate::runtime::measure::storage_facts::ignores_syncs;
use crate::studies::shared::need::asked_mode;

/// The dirty bytes that may remain after the final sync because they belong to logs other than the
/// load's. The value is a convention.
const OTHER_LOGS_BYTES: f64 = 1e6;

/// What happened to the records of a run that were not delivered.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Account {
    /// The number of records that were scheduled to be sent.
    pub(crate) due_records: u64,
    /// The number of records that the producers gave up on after an error.
    pub(crate) refused_records: u64,
    /// The number of records that were never sent. This count, `unanswered_records` and
    /// `unread_records` are zero if the load ended without waiting for its backlog to drain.
    pub(crate) unsent_records: u64,
    /// The number of records that were sent, but got no response.
    pub(crate) unanswered_records: u64,
    /// The number of records that the consumers had not read by the end.
    pub(crate) unread_records: u64,
    /// The error with which the sync of the logs after the load failed, if it did.
    pub(crate) write_error: Option<String>,
    /// Whether a sync returned although its bytes had not reached the disk.
    pub(crate) are_syncs_ignored: bool,
}

impl Account {
    pub(super) fn of(run: Run<'_>) -> Account {
        let Run { record, result, cell, repeat, planned_s, .. } = run;
        let counts = &repeat.counts;
        let is_drained = repeat.status == Status::Complete
            && record.stop().is_none()
            && repeat.measured_s >= planned_s;
        let after_drain = |records: u64| if is_drained { records } else { 0 };
        let lost_between_shares =
            record.cluster.as_ref().map_or(0, |cluster| cluster.balance.lost_records);
        let unread = cell.unread_records(counts).max(lost_between_shares);
        let is_volatile = record.profile().shows_machine
            && cell.factors.durability != Direct.name()
            && ignores_syncs(&result.environment);
        Account {
            due_records: counts.due_records,
            refused_records: counts.failed_records,
            unsent_records: after_drain(counts.unsent_records),
            unanswered_records: after_drain(counts.unanswered_records),
            unread_records: if run.consumers() == Queue::Unseen { 0 } else { after_drain(unread) },
            write_error: cell.write_back().and_then(|logs| logs.error.clone()),
            are_syncs_ignored: is_volatile || (is_drained && unread == 0 && stayed_dirty(run)),
        }
    }

    /// Rates the undelivered records like a backlog: as `Queue::Grew` if the system under test is
    /// at fault, and as `Queue::Unclear` if ackmark itself may be.
    pub(super) fn balance(&self, run: Run<'_>) -> Queue {
        let (remainder, is_the_systems) = if self.write_error.is_some() {
            (Remainder::WriteError, true)
        } else if self.refused_records > 0 {
            (Remainder::Refused, true)
        } else if self.unanswered_records > 0 {
            (Remainder::Unanswered, true)
        } else if self.unsent_records > 0 {
            // Records were never sent although no request was awaiting a response. The producers
            // thus lacked either a leader, which is the cluster's fault, or a connection, which may
            // be ackmark's.
            let lacked_leader = run.cell.client_view().is_some_and(|view| {
                !view.leader_changes.is_empty()
                    || culprit(view).is_some_and(|broker| broker.was_absent())
            });
            (Remainder::Unsent, lacked_leader)
        } else if self.are_syncs_ignored {
            // `page-cache` mode promises no sync, so ignored syncs are no fault there. They only
            // keep ackmark from observing the disk.
            (Remainder::Unsynced, asked_mode(&run.cell.factors.durability) != PageCache.name())
        } else if self.unread_records > 0 {
            (Remainder::Unread, did_consumers_keep_up(run))
        } else {
            return Queue::Level;
        };
        Queue::of(Lag::Remainder(remainder), is_the_systems)
    }
}

/// Returns whether the logs still had dirty pages after their last sync had returned.
fn stayed_dirty(run: Run<'_>) -> bool {
    let Some(logs) = run.cell.write_back() else { return false };
    let counts = &run.repeat.counts;
    // With an earlier release's journal, or with segments that are filled with zeros in advance,
    // segments are left dirty by design.
    if run.writes_per_byte() > 1.0 || counts.acknowledged_records < counts.due_records {
        return false;
    }
    let ended = logs.drives.iter().filter(|drive| drive.has_ended);
    let left: u64 = ended
        .filter_map(|drive| Some(drive.dirty_bytes.last()?.1))
        .chain(logs.unsynced_bytes)
        .sum();
    left as f64
        > OTHER_LOGS_BYTES
            + f64::from(run.record.replicas()) * BACKLOG_S_MIN * run.stored_bytes_per_s()
}

/// Returns whether the consumers kept up with the producers. If they did, any unread records were
/// missing from the log.
///
/// A consumer that stopped for good has no late reads either, so the run's last period must also
/// contain reads.
fn did_consumers_keep_up(Run { cell, repeat, .. }: Run<'_>) -> bool {
    let slowest = repeat.consumed.max_ns.zip(repeat.acknowledged.max_ns);
    cell.periods.last().is_some_and(|last| !last.consumed.ns.is_empty())
        && slowest.is_some_and(|(read, written)| {
            read.saturating_sub(written) as f64 / 1e9 <= BACKLOG_S_MIN
        })
}
