//! Divides the budget and the write cap of `isr-cost` between its two measurements.

use std::time::Duration;

use super::long_outage::LongWork;
use super::schedule::{FIXED_S, Schedule};
use super::{Job, Measurement};
use crate::config::units::show_duration;
use crate::studies::isr_cost::plan::{Plan, SyncTimes};
use crate::studies::shared::machine::Result;
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::schedule::Cost;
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
    pub(super) long: Option<LongWork>,
    /// The seconds after the start at which measuring ends, and the write cap in bytes.
    pub(super) allowed: Cost,
    /// Sentences on what was left out.
    pub(super) notes: Vec<String>,
}

/// The limits that the machine sets.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) cap_bytes: f64,
    pub(super) free_bytes: u64,
}

pub(super) fn left_out(reason: &str) -> String {
    format!("The long outage was left out: {reason}.")
}

pub(super) fn refusal(reason: &str) -> SurveyError {
    SurveyError::Unfit(format!("the long outage cannot be measured: {reason}"))
}

/// Returns the seconds that the short measurement gets before the long outage gets any.
fn time_needed_s(short: &Schedule) -> f64 {
    SHORT_TIME.as_secs_f64().max(SHORT_MARGIN * short.least().seconds)
}

impl Division {
    /// Plans the measurements of `job`. `long` is the long outage, or the reason why it cannot run.
    /// Fails if the short measurement does not fit, or the long outage if it alone was selected.
    pub(super) fn new(
        request: &Request,
        job: &Job,
        syncs: SyncTimes,
        room: Room,
        long: std::result::Result<LongWork, String>,
    ) -> Result<Division> {
        let total = Cost { seconds: request.budget.as_secs_f64(), bytes: room.cap_bytes };
        let allowed = Cost { seconds: total.seconds - FIXED_S / 2.0, ..total };
        let long_s = long.as_ref().map_or(0.0, |work| work.least().seconds);
        let fitting = |spent: Cost| {
            let work = long?;
            work.check(spent, total.less(spent), room.free_bytes).map(|()| work)
        };
        if job.only == Some(Measurement::LongOutage) {
            let plan = Plan::of_cluster(&job.choices).map_err(SurveyError::Unfit)?;
            let work = fitting(Cost { seconds: FIXED_S, bytes: 0.0 });
            let long = Some(work.map_err(|reason| refusal(&reason))?);
            return Ok(Division { plan, short: None, long, allowed, notes: Vec::new() });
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
        let mut notes = short.notes.clone();
        let long = match job.only {
            Some(_) => None,
            None => fitting(spent).map_err(|reason| notes.push(left_out(&reason))).ok(),
        };
        let reserved =
            long.as_ref().map(|work| Cost { seconds: work.reserved_s(), ..work.least() });
        let spare = total.less(reserved.unwrap_or_default());
        let seconds = if job.has_budget { spare.seconds.max(needed_s) } else { needed_s };
        short.limit_to(Cost { seconds: seconds.min(total.seconds), ..spare });
        Ok(Division { plan: short.plan.clone(), short: Some(short), long, allowed, notes })
    }

    /// Tells the user what is measured, how long that takes and how much it writes.
    pub(super) fn announcement(&self, budget: Duration) -> String {
        let modes = self.short.iter().flat_map(|short| &short.modes);
        let mut parts: Vec<&str> = modes.map(|mode| mode_label(mode.mode.name())).collect();
        parts.extend(self.long.as_ref().map(|_| "the long outage"));
        let short_bytes = self.short.as_ref().map(|short| short.bytes_in(short.allowed.seconds));
        let long_bytes = self.long.as_ref().map(|work| work.least().bytes);
        let time = match (&self.short, &self.long) {
            (Some(short), None) => Duration::from_secs(short.budget.as_secs_f64().ceil() as u64),
            _ => budget,
        };
        format!(
            "This measures {}. It takes up to {} and writes about {} GB.",
            parts.join(", then "),
            show_duration(time),
            number(short_bytes.into_iter().chain(long_bytes).sum::<f64>() / 1e9),
        )
    }
}
