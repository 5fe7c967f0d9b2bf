//! Estimates the cost of one round of each workload of the short measurement, and decides which
//! controllers fit the budget.

use std::path::Path;
use std::time::Duration;

use super::division::Room;
use crate::analysis::report::words::listed;
use crate::analysis::results::rule_costs::EVENTS_MIN;
use crate::config::cells::Cell;
use crate::config::units::show_duration;
use crate::config::workload::Workload;
use crate::harness::runner::session::Repeats;
use crate::kafka::types::DurabilityMode;
use crate::studies::isr_cost::plan::{Choices, Kind, Plan, SyncTimes};
use crate::studies::shared::cost::{self, Cost, Footprint};
use crate::studies::shared::machine::Result;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::summary::number;

/// The milliseconds by which the commits of the slower controllers take longer, unless the user names
/// others. Those that do not fit are left out, the slowest first.
const DEFAULT_DELAYS_MS: [u64; 3] = [5, 25, 100];
/// The slower controllers skip one in this many rounds. Their costs are far above the noise, so they
/// need fewer outages than the machine's own controller.
const SKIP_PERIOD: usize = 3;
/// The factor by which the short measurement's time exceeds its estimated minimum, because some
/// outages turn out to be unusable.
pub(super) const MARGIN: f64 = 1.2;
/// The fewest rounds with all replicas in sync. Together they have the 1,000 samples that a p99
/// needs.
const HEALTHY_ROUNDS_MIN: usize = 14;
/// The seconds for the probes, the deletion of the logs and the storing of the results.
pub(super) const FIXED_S: f64 = 3.0;
/// The number of rounds whose logs the free space must hold, since logs are deleted only once half
/// of it is used.
const ROUNDS_OF_SPACE: f64 = 4.0;

/// One workload of the short measurement.
pub(super) struct Work {
    pub(super) kind: Kind,
    pub(super) workload: Workload,
    /// The combinations of the workload's matrix values that are measured.
    cells: Vec<Cell>,
    /// The estimated time and bytes of one round, which runs every combination of the workload's
    /// matrix once.
    pub(super) round: Cost,
    rounds_min: usize,
}

impl Work {
    pub(super) fn new(
        request: &Request,
        plan: &Plan,
        kind: Kind,
        mode: DurabilityMode,
    ) -> Result<Work> {
        let mut workload =
            Workload::from_text(Path::new("isr-cost"), &plan.workload(kind, mode.name(), 1))?;
        workload.cluster.more_data_dirs = request.directories[1..].to_vec();
        let (method, mut cells) = (plan.method(kind), workload.cells());
        let all = cells.len();
        cells.retain(|cell| method.measures(cell));
        let guess =
            cost::guess(&workload, method, f64::INFINITY).times(cells.len() as f64 / all as f64);
        let round = Cost { bytes: guess.bytes * replica_factor(&workload), ..guess };
        let outage_rounds = EVENTS_MIN.div_ceil(plan.events_per_repeat());
        let rounds_min = match kind {
            Kind::Healthy => HEALTHY_ROUNDS_MIN,
            Kind::Outages => outage_rounds,
            Kind::Slower(_) => outage_rounds - outage_rounds / SKIP_PERIOD,
        };
        Ok(Work { kind, workload, cells, round, rounds_min })
    }

    /// Returns the cost of the fewest rounds from which a conclusion can be drawn.
    pub(super) fn least(&self) -> Cost {
        self.round.times(self.rounds_min as f64)
    }

    /// Returns whether this workload runs in `round`, which counts from 1.
    pub(super) fn runs_in(&self, round: usize) -> bool {
        !matches!(self.kind, Kind::Slower(_)) || !round.is_multiple_of(SKIP_PERIOD)
    }

    /// Returns what all replicas have written in `session`.
    pub(super) fn written_bytes(&self, session: &dyn Repeats) -> f64 {
        let of_cell = |(cell, repeats): (Cell, &[_])| {
            let loads =
                repeats.iter().map(|repeat| cost::written_bytes(&self.workload, &cell, repeat));
            let topics =
                if self.kind == Kind::Healthy { repeats.len().min(1) } else { repeats.len() };
            let per_topic = f64::from(REPLICAS) * Footprint::of(&self.workload, &cell).fixed_bytes;
            loads.sum::<f64>() + per_topic * topics as f64
        };
        replica_factor(&self.workload) * session.cells().into_iter().map(of_cell).sum::<f64>()
    }

    /// Returns the space that the logs of one round take, if every one has a whole segment.
    fn occupied_bytes(&self) -> f64 {
        let cluster = &self.workload.cluster;
        (self.cells.len() * cluster.replication_factor) as f64 * cluster.segment_bytes as f64
    }
}

/// Returns the factor that scales a survey's estimates, which are for three replicas, to the
/// replication factor of `workload`.
pub(super) fn replica_factor(workload: &Workload) -> f64 {
    workload.cluster.replication_factor as f64 / f64::from(REPLICAS)
}

pub(super) struct Schedule {
    pub(super) plan: Plan,
    pub(super) mode: DurabilityMode,
    /// The workloads with paused followers, one for each controller.
    pub(super) outages: Vec<Work>,
    pub(super) healthy: Work,
    /// The seconds after the start at which the short measurement ends, and its write cap in bytes.
    pub(super) total: Cost,
    /// A sentence on the controllers that were left out.
    pub(super) note: Option<String>,
}

impl Schedule {
    /// Plans the short measurement, with the default controllers that fit into `curve_s` seconds.
    /// Fails if the budget, the cap on writes or the free space is too small to draw a conclusion.
    pub(super) fn new(
        request: &Request,
        choices: &Choices,
        syncs: SyncTimes,
        curve_s: f64,
        Room { cap_bytes, free_bytes }: Room,
    ) -> Result<Schedule> {
        let total = Cost { seconds: request.budget.as_secs_f64(), bytes: cap_bytes };
        let mode = choices.short_mode();
        let with = |delays: &[Duration]| -> Result<Schedule> {
            let plan = Plan::new(choices, syncs, delays).map_err(SurveyError::Unfit)?;
            let work = |kind: Kind| Work::new(request, &plan, kind, mode);
            let healthy = work(Kind::Healthy)?;
            let outages = plan.outage_kinds().into_iter().map(work).collect::<Result<_>>()?;
            Ok(Schedule { plan, mode, outages, healthy, total, note: None })
        };
        let mut schedule = with(choices.controller_delays.as_deref().unwrap_or_default())?;
        let wants_defaults = choices.controller_delays.is_none() && !choices.is_null_test;
        if wants_defaults && !schedule.outages.is_empty() {
            let delays = DEFAULT_DELAYS_MS.map(Duration::from_millis);
            let room = Cost { seconds: curve_s, ..total };
            for count in 1..=delays.len() {
                let reason = match with(&delays[..count]) {
                    Ok(larger) if larger.least().times(MARGIN).fits(room) => {
                        schedule = larger;
                        continue;
                    }
                    Ok(larger) if MARGIN * larger.least().bytes > room.bytes => "--max-write",
                    Ok(_) => "--budget",
                    Err(_) => "--outage",
                };
                let missing: Vec<String> =
                    DEFAULT_DELAYS_MS[count - 1..].iter().map(u64::to_string).collect();
                let missing = listed(&missing);
                let note = format!("{reason} left no room for commits of {missing} ms more.");
                schedule.note = Some(note);
                break;
            }
        }
        schedule.check(request.budget, free_bytes)?;
        Ok(schedule)
    }

    fn check(&self, budget: Duration, free_bytes: u64) -> Result<()> {
        let (plan, needed) = (&self.plan, self.least());
        if needed.seconds > self.total.seconds {
            let purpose = match self.outages.is_empty() {
                true => format!("{HEALTHY_ROUNDS_MIN} rounds"),
                false => format!("{EVENTS_MIN} outages of {} ms", plan.outage_ms),
            };
            return Err(SurveyError::Unfit(format!(
                "--budget {}: must be at least {:.0}s, for {purpose} under each variant{}",
                show_duration(budget),
                needed.seconds.ceil(),
                plan.long_linger().map(|setting| format!(" with {setting}")).unwrap_or_default(),
            )));
        }
        if needed.bytes > self.total.bytes {
            return Err(SurveyError::Wear(self.total.bytes, needed.bytes));
        }
        let space = ROUNDS_OF_SPACE * self.works().map(Work::occupied_bytes).fold(0.0, f64::max);
        if space > free_bytes as f64 {
            return Err(SurveyError::Unfit(format!(
                "DIR has {} MB free, but must have {} MB",
                number(free_bytes as f64 / 1e6),
                number(space / 1e6),
            )));
        }
        Ok(())
    }

    pub(super) fn works(&self) -> impl Iterator<Item = &Work> {
        self.outages.iter().chain([&self.healthy])
    }

    /// Returns the cost of the fewest rounds from which a conclusion can be drawn.
    pub(super) fn least(&self) -> Cost {
        self.works().map(Work::least).fold(Cost { seconds: FIXED_S, bytes: 0.0 }, Cost::plus)
    }

    /// Estimates the bytes that the measurement writes if it lasts for `seconds`.
    pub(super) fn bytes_in(&self, seconds: f64) -> f64 {
        let least = self.least();
        (least.bytes * seconds / least.seconds).min(self.total.bytes)
    }
}
