//! Divides the budget and the write cap of `isr-cost` between its two measurements.

use std::time::Duration;

use super::long_outage::LongWork;
use super::schedule::{FIXED_S, MARGIN, Schedule};
use super::{Job, Measurement, lowering};
use crate::analysis::report::words::{counted, listed};
use crate::config::units::show_duration;
use crate::studies::isr_cost::long_outage::incident::Incident;
use crate::studies::isr_cost::plan::{Plan, SyncTimes};
use crate::studies::shared::cost::Cost;
use crate::studies::shared::machine::Result;
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::summary::number;

/// The time that the short measurement gets before the long outage gets any.
const SHORT_TIME: Duration = Duration::from_secs(180);

/// The measurements that will run.
pub(super) struct Division {
    pub(super) plan: Plan,
    pub(super) short: Option<Schedule>,
    /// The incidents, in order.
    pub(super) long: Vec<LongWork>,
    /// The seconds after the start at which measuring ends, and the write cap in bytes.
    pub(super) allowed: Cost,
    /// Sentences on what was left out or lowered.
    pub(super) notes: Vec<String>,
}

/// The limits that the machine sets.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) cap_bytes: f64,
    pub(super) free_bytes: u64,
}

/// An incident with its work, or with the reason why it cannot run.
pub(super) type Planned = (Incident, std::result::Result<LongWork, String>);

/// Returns the notes on the incidents that are `missing`, each with its reason. If `is_all` of them
/// are, one note gives the first reason. Fails if `job` requires one of them, or if it needs some
/// incident: as its only measurement, or to apply the user's timeouts.
pub(super) fn left_out(
    job: &Job,
    missing: &[(Incident, String)],
    is_all: bool,
) -> Result<Vec<String>> {
    let needs_any = job.only.is_some() || job.choices.timeout_key().is_some();
    let required = missing.iter().find(|(incident, _)| job.requires(*incident));
    if let Some((incident, reason)) = required.or(missing.first().filter(|_| is_all && needs_any)) {
        let what = if required.is_some() { incident.noun() } else { "long outage" };
        return Err(SurveyError::Unfit(format!("the {what} cannot be measured: {reason}")));
    }
    let note = |(incident, reason): &(Incident, String)| {
        let what = if is_all { "long outage" } else { incident.noun() };
        format!("The {what} was left out: {reason}.")
    };
    Ok(missing.iter().take(if is_all { 1 } else { missing.len() }).map(note).collect())
}

/// Returns the incidents that fit into `total` once `spent` is used, and notes on the others.
fn fitting(
    job: &Job,
    mut planned: Vec<Planned>,
    spent: Cost,
    total: Cost,
    free_bytes: u64,
) -> Result<(Vec<LongWork>, Vec<String>)> {
    let mut notes = lowering::fit(&mut planned, total.less(spent), free_bytes)?;
    let are_named = !job.incidents.is_empty();
    let all = LongWork::total(planned.iter().flat_map(|(_, work)| work));
    let (mut works, mut missing) = (Vec::new(), Vec::new());
    // Once an incident lacks room, no later and less important one takes its place.
    let mut room = Ok(());
    for (incident, work) in planned {
        let checked = work.and_then(|work| {
            // The budget that a refusal names must suffice for all incidents that the user named.
            let others = if are_named { all.less(work.least()) } else { LongWork::total(&works) };
            let spent = spent.plus(others);
            room = room.clone().and_then(|()| work.check(spent, total.less(spent), free_bytes));
            room.clone().map(|()| work)
        });
        match checked {
            Ok(work) => works.push(work),
            Err(reason) => missing.push((incident, reason)),
        }
    }
    notes.retain(|_| !works.is_empty());
    notes.extend(left_out(job, &missing, works.is_empty())?);
    Ok((works, notes))
}

impl Division {
    /// Plans the measurements of `job`. Fails if the short measurement does not fit, an incident
    /// that the user named, or every incident if only the long outage was selected.
    pub(super) fn new(
        request: &Request,
        job: &Job,
        syncs: SyncTimes,
        room: Room,
        long: Vec<Planned>,
    ) -> Result<Division> {
        let total = Cost { seconds: request.budget.as_secs_f64(), bytes: room.cap_bytes };
        let allowed = Cost { seconds: total.seconds - FIXED_S / 2.0, ..total };
        let long_s = LongWork::total(long.iter().flat_map(|(_, work)| work)).seconds;
        if job.only == Some(Measurement::LongOutage) {
            let plan = Plan::of_cluster(&job.choices).map_err(SurveyError::Unfit)?;
            let spent = Cost { seconds: FIXED_S, bytes: 0.0 };
            let (long, notes) = fitting(job, long, spent, total, room.free_bytes)?;
            return Ok(Division { plan, short: None, long, allowed, notes });
        }

        // The default controllers take no time from the incidents beyond `SHORT_TIME`.
        let curve_s = match job.only {
            Some(_) => total.seconds,
            None => (total.seconds - long_s).max(SHORT_TIME.min(request.budget).as_secs_f64()),
        };
        let mut short = Schedule::new(request, &job.choices, syncs, curve_s, room)?;
        let needed_s = SHORT_TIME.as_secs_f64().max(MARGIN * short.least().seconds);
        let spent = Cost { seconds: needed_s, bytes: short.bytes_in(needed_s) };
        let (long, left_out) = match job.only {
            Some(_) => (Vec::new(), Vec::new()),
            None => fitting(job, long, spent, total, room.free_bytes)?,
        };
        let notes = short.note.iter().cloned().chain(left_out).collect();
        let reserved_s = long.iter().map(LongWork::reserved_s).sum();
        let spare = total.less(Cost { seconds: reserved_s, ..LongWork::total(&long) });
        let seconds = if job.has_budget { spare.seconds.max(needed_s) } else { needed_s };
        short.total = Cost { seconds: seconds.min(total.seconds), ..spare };
        let allowed = if long.is_empty() { short.total } else { allowed };
        Ok(Division { plan: short.plan.clone(), short: Some(short), long, allowed, notes })
    }

    /// Tells the user what is measured, how long that takes and how much it writes.
    pub(super) fn announcement(&self, budget: Duration) -> String {
        let of_short = self.short.as_ref().map(|short| {
            let controllers = counted(short.outages.len().max(1), "controller");
            format!("short outages with {} and {controllers}", mode_label(short.mode.name()))
        });
        let mut parts: Vec<&str> = of_short.iter().map(String::as_str).collect();
        let nouns = self.long.iter().map(|work| format!("a {}", work.incident().noun()));
        let incidents = listed(&nouns.collect::<Vec<_>>());
        parts.extend((!self.long.is_empty()).then_some(incidents.as_str()));
        let short_bytes = self.short.as_ref().map(|short| short.bytes_in(short.total.seconds));
        let long_bytes = LongWork::total(&self.long).bytes;
        let short_s = self.allowed.seconds.ceil() as u64;
        let time = if self.long.is_empty() { Duration::from_secs(short_s) } else { budget };
        format!(
            "This measures {}. It takes up to {} and writes about {} GB.",
            parts.join(", then "),
            show_duration(time),
            number((short_bytes.unwrap_or(0.0) + long_bytes) / 1e9),
        )
    }
}
