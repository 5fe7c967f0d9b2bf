//! Divides the budget and the write cap of `isr-cost` between its two measurements.

use std::time::Duration;

use super::long_outage::LongWork;
use super::schedule::{FIXED_S, Schedule};
use super::{Job, Measurement, lowering};
use crate::analysis::report::words::listed;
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
/// The factor by which the short measurement's time exceeds its estimated minimum, because some
/// outages turn out to be unusable.
const SHORT_MARGIN: f64 = 1.2;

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
/// are, one note gives the first reason.
pub(super) fn left_out(missing: &[(Incident, String)], is_all: bool) -> Vec<String> {
    let note = |(incident, reason): &(Incident, String)| {
        let what = if is_all { "long outage" } else { incident.noun() };
        format!("The {what} was left out: {reason}.")
    };
    missing.iter().take(if is_all { 1 } else { missing.len() }).map(note).collect()
}

pub(super) fn refusal(what: &str, reason: &str) -> SurveyError {
    SurveyError::Unfit(format!("the {what} cannot be measured: {reason}"))
}

/// Returns the incidents that fit into `total` once `spent` is used, and notes on the others. Fails
/// if the job requires one of those, or if nothing is left to measure.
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
            Err(reason) if job.requires(incident) => return Err(refusal(incident.noun(), &reason)),
            Err(reason) => missing.push((incident, reason)),
        }
    }
    match missing.first() {
        Some((_, reason)) if works.is_empty() && job.only.is_some() => {
            Err(refusal("long outage", reason))
        }
        _ => {
            notes.retain(|_| !works.is_empty());
            notes.extend(left_out(&missing, works.is_empty()));
            Ok((works, notes))
        }
    }
}

/// Returns the seconds that the short measurement gets before the long outage gets any.
fn time_needed_s(short: &Schedule) -> f64 {
    SHORT_TIME.as_secs_f64().max(SHORT_MARGIN * short.least().seconds)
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

        let schedule = |budget| Schedule::new(request, &job.choices, syncs, budget, room);
        let mut short = match job.has_budget {
            true => schedule(request.budget)?,
            false => schedule(SHORT_TIME).or_else(|_| schedule(request.budget))?,
        };
        let needed_s = time_needed_s(&short);
        let mut spent = Cost { seconds: needed_s, bytes: short.bytes_in(needed_s) };
        // The budget that the long outage asks for may also admit fsync to the short measurement,
        // which then needs more time.
        if needed_s + long_s > total.seconds
            && let Ok(larger) = schedule(Duration::from_secs_f64((needed_s + long_s).ceil()))
        {
            spent.seconds = needed_s.max(time_needed_s(&larger));
        }
        let (long, left_out) = match job.only {
            Some(_) => (Vec::new(), Vec::new()),
            None => fitting(job, long, spent, total, room.free_bytes)?,
        };
        let notes = [short.notes.clone(), left_out].concat();
        let reserved_s = long.iter().map(LongWork::reserved_s).sum();
        let spare = total.less(Cost { seconds: reserved_s, ..LongWork::total(&long) });
        let seconds = if job.has_budget { spare.seconds.max(needed_s) } else { needed_s };
        short.limit_to(Cost { seconds: seconds.min(total.seconds), ..spare });
        Ok(Division { plan: short.plan.clone(), short: Some(short), long, allowed, notes })
    }

    /// Tells the user what is measured, how long that takes and how much it writes.
    pub(super) fn announcement(&self, budget: Duration) -> String {
        let modes = self.short.iter().flat_map(|short| &short.modes);
        let mut parts: Vec<&str> = modes.map(|mode| mode_label(mode.mode.name())).collect();
        let nouns = self.long.iter().map(|work| format!("a {}", work.incident().noun()));
        let incidents = listed(&nouns.collect::<Vec<_>>());
        parts.extend((!self.long.is_empty()).then_some(incidents.as_str()));
        let short_bytes = self.short.as_ref().map(|short| short.bytes_in(short.allowed.seconds));
        let long_bytes = LongWork::total(&self.long).bytes;
        let time = match (&self.short, &self.long[..]) {
            (Some(short), []) => Duration::from_secs(short.budget.as_secs_f64().ceil() as u64),
            _ => budget,
        };
        format!(
            "This measures {}. It takes up to {} and writes about {} GB.",
            parts.join(", then "),
            show_duration(time),
            number((short_bytes.unwrap_or(0.0) + long_bytes) / 1e9),
        )
    }
}
