//! Estimates the cost of one round of each workload of the short measurement, and decides which
//! durability modes fit the budget.

use std::path::Path;
use std::time::Duration;

use super::division::Room;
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
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::summary::number;

/// The multiple of its time up to which a round may run on before it is cut short. The value is a
/// convention.
pub(super) const OVERRUN_MAX: f64 = 1.1;
/// The modes that are measured unless the user names some. The second is dropped if it does not fit
/// the budget.
const DEFAULT_MODES: [DurabilityMode; 2] = [DurabilityMode::PageCache, DurabilityMode::Fsync];
/// The fewest rounds with all replicas in sync. Together they have the 1,000 samples that a p99
/// needs.
const HEALTHY_ROUNDS_MIN: usize = 14;
/// The seconds for the probes, the deletion of the logs and the storing of the results.
pub(super) const FIXED_S: f64 = 3.0;
/// The number of rounds whose logs the free space must hold, since logs are deleted only once half
/// of it is used.
const ROUNDS_OF_SPACE: f64 = 4.0;

/// One workload of one mode.
pub(super) struct Work {
    pub(super) kind: Kind,
    mode: DurabilityMode,
    pub(super) workload: Workload,
    /// The combinations of the workload's matrix values that are measured.
    cells: Vec<Cell>,
    /// The estimated time and bytes of one round, which runs every combination of the workload's
    /// matrix once.
    pub(super) round: Cost,
    pub(super) rounds_min: usize,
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
        let rounds_min = match kind {
            Kind::Healthy => HEALTHY_ROUNDS_MIN,
            Kind::Outages => EVENTS_MIN.div_ceil(plan.events_per_repeat()),
        };
        Ok(Work { kind, mode, workload, cells, round, rounds_min })
    }

    /// Returns the cost of the fewest rounds from which a conclusion can be drawn.
    pub(super) fn least(&self) -> Cost {
        self.round.times(self.rounds_min as f64)
    }

    /// Returns the line of progress for `round`, which counts from 1.
    pub(super) fn label(&self, round: usize) -> String {
        let mode = mode_label(self.mode.name());
        match self.kind {
            Kind::Healthy => format!("{mode}: all replicas in sync"),
            Kind::Outages => format!("{mode}: paused followers, round {round}"),
        }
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
fn replica_factor(workload: &Workload) -> f64 {
    workload.cluster.replication_factor as f64 / f64::from(REPLICAS)
}

/// The workloads of one mode.
pub(super) struct ModeWork {
    pub(super) mode: DurabilityMode,
    pub(super) healthy: Work,
    /// The workload with paused followers. `None` if the partition has no follower.
    pub(super) outages: Option<Work>,
}

impl ModeWork {
    pub(super) fn works(&self) -> impl Iterator<Item = &Work> {
        self.outages.iter().chain([&self.healthy])
    }

    pub(super) fn least(&self) -> Cost {
        self.works().map(Work::least).fold(Cost::default(), Cost::plus)
    }
}

/// Returns the plan for disks with these `syncs`, and the workloads of each of `modes`.
fn plan_modes(
    request: &Request,
    choices: &Choices,
    syncs: SyncTimes,
    modes: &[DurabilityMode],
) -> Result<(Plan, Vec<ModeWork>)> {
    let plan = Plan::new(choices, syncs).map_err(SurveyError::Unfit)?;
    let mode_work = |mode: &DurabilityMode| {
        let work = |kind| Work::new(request, &plan, kind, *mode);
        let outages = (!plan.outages().is_empty()).then(|| work(Kind::Outages)).transpose()?;
        Ok(ModeWork { mode: *mode, healthy: work(Kind::Healthy)?, outages })
    };
    let modes = modes.iter().map(mode_work).collect::<Result<_>>()?;
    Ok((plan, modes))
}

/// Returns the cost of the fewest rounds of `modes` from which a conclusion can be drawn.
fn least(modes: &[ModeWork]) -> Cost {
    modes.iter().map(ModeWork::least).fold(Cost { seconds: FIXED_S, bytes: 0.0 }, Cost::plus)
}

pub(super) struct Schedule {
    pub(super) plan: Plan,
    pub(super) modes: Vec<ModeWork>,
    /// Whether the modes after the first may be dropped, because the user named none.
    pub(super) are_modes_optional: bool,
    pub(super) budget: Duration,
    /// The seconds after the start at which measuring ends, and the write cap in bytes.
    pub(super) allowed: Cost,
    /// Sentences on the modes that were dropped.
    pub(super) notes: Vec<String>,
}

impl Schedule {
    /// Plans the durability modes that fit. Fails if the budget, the cap on writes or the free
    /// space is too small to draw a conclusion.
    pub(super) fn new(
        request: &Request,
        choices: &Choices,
        syncs: SyncTimes,
        budget: Duration,
        Room { cap_bytes, free_bytes }: Room,
    ) -> Result<Schedule> {
        let total = Cost { seconds: budget.as_secs_f64(), bytes: cap_bytes };
        let are_modes_optional = choices.modes.is_empty();
        let wanted = if are_modes_optional { &DEFAULT_MODES[..] } else { &choices.modes };
        let mut planned = plan_modes(request, choices, syncs, wanted);
        let obstacle = match planned.as_ref().map(|(_, modes)| least(modes)) {
            Ok(needed) if needed.fits(total) => None,
            Ok(needed) if needed.seconds > total.seconds => {
                Some("--budget left no room for fsync.")
            }
            Ok(_) => Some("--max-write left no room for fsync."),
            Err(_) => Some("This disk's syncs need a longer --outage, so fsync was left out."),
        };
        let notes: Vec<String> =
            obstacle.filter(|_| are_modes_optional).map(str::to_owned).into_iter().collect();
        if !notes.is_empty() {
            // Without fsync, slow syncs on the brokers' disk no longer require a longer lag limit.
            let syncs = SyncTimes { brokers: None, ..syncs };
            planned = plan_modes(request, choices, syncs, &DEFAULT_MODES[..1]);
        }
        let (plan, modes) = planned?;
        let needed = least(&modes);
        if needed.seconds > total.seconds {
            let purpose = match plan.outages().is_empty() {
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
        if needed.bytes > total.bytes {
            return Err(SurveyError::Wear(total.bytes, needed.bytes));
        }
        let space =
            modes.iter().flat_map(ModeWork::works).map(Work::occupied_bytes).fold(0.0, f64::max);
        if ROUNDS_OF_SPACE * space > free_bytes as f64 {
            return Err(SurveyError::Unfit(format!(
                "DIR has {} MB free, but must have {} MB",
                number(free_bytes as f64 / 1e6),
                number(ROUNDS_OF_SPACE * space / 1e6),
            )));
        }
        let allowed = Cost { seconds: total.seconds - FIXED_S / 2.0, ..total };
        Ok(Schedule { plan, modes, are_modes_optional, budget, allowed, notes })
    }

    pub(super) fn least(&self) -> Cost {
        least(&self.modes)
    }

    /// Sets the time and the bytes that the short measurement may use.
    pub(super) fn limit_to(&mut self, total: Cost) {
        self.budget = Duration::from_secs_f64(total.seconds);
        self.allowed = Cost { seconds: total.seconds - FIXED_S / 2.0, ..total };
    }

    /// Estimates the bytes that the measurement writes if it lasts for `seconds`.
    pub(super) fn bytes_in(&self, seconds: f64) -> f64 {
        let bytes_per_s = |mode: &ModeWork| mode.least().bytes / mode.least().seconds;
        let mean_per_s = self.modes.iter().map(bytes_per_s).sum::<f64>() / self.modes.len() as f64;
        (mean_per_s * seconds).min(self.allowed.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::studies::shared::request::Options;

    #[test]
    fn fsync_gives_way_to_a_small_budget_or_a_slow_disk_unless_the_user_named_it() {
        let planned = |budget_s: u64, sync_ms: u64, modes: &[DurabilityMode]| {
            let request = Request {
                directories: vec![".".into()],
                budget: Duration::from_secs(budget_s),
                earlier: None,
                executable: "ackmark".into(),
                options: Options::default(),
            };
            let choices = Choices {
                modes: modes.to_vec(),
                outage: None,
                replication_factor: 3,
                min_isr: 2,
                has_kafka_controller: false,
                is_null_test: false,
                settings: Default::default(),
            };
            let syncs =
                SyncTimes { brokers: Some(Duration::from_millis(sync_ms)), controller: None };
            let room = Room { cap_bytes: 250e9, free_bytes: u64::MAX };
            let schedule = Schedule::new(&request, &choices, syncs, request.budget, room).ok()?;
            Some((schedule.modes.len(), schedule.notes.len(), schedule.plan.outage_ms))
        };
        assert_eq!(planned(180, 1, &[]), Some((2, 0, 200)));
        assert_eq!(planned(90, 1, &[]), Some((1, 1, 200)));
        assert_eq!(planned(180, 30, &[]), Some((1, 1, 200)));
        assert_eq!(planned(1_200, 30, &[]), Some((2, 0, 800)));
        assert_eq!(planned(90, 1, &DEFAULT_MODES), None);
        assert_eq!(planned(30, 1, &[]), None);
    }
}
