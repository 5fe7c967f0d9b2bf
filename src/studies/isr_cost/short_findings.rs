//! Computes the findings of the short measurement of `isr-cost` from its results: each rule's cost,
//! the clients' total waits, the commits that they wait for, and the excluded measurements.

use std::time::Duration;

use super::plan::{Kind, Plan, Situation};
use super::stored::{Commit, Cost, Curve, Findings, Healthy, LeftOut, Point, Wait};
use crate::analysis::results::outages::{Outage, Side, followers_stop};
use crate::analysis::results::rule_costs::{
    Added, Client, Rule, Statistic, Variant, events, healthy,
};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::statistics::in_quadrature;
use crate::analysis::statistics::median::median;

/// The results of one durability mode.
pub(crate) struct ModeResults<'a> {
    plan: &'a Plan,
    mode: &'a str,
    healthy: &'a [Cell],
    outages: &'a [Cell],
    /// The outages under each controller with its delay in ms, beginning with the machine's own.
    controllers: Vec<(u64, &'a [Cell])>,
}

impl<'a> ModeResults<'a> {
    pub(crate) fn new(plan: &'a Plan, mode: &'a str, results: &'a [RunResult]) -> ModeResults<'a> {
        let cells = |kind: Kind| {
            let name = kind.workload_name(mode);
            let result = results.iter().find(|result| result.workload.name == name);
            result.map_or(&[][..], |result| &result.cells)
        };
        let (healthy, outages) = (cells(Kind::Healthy), cells(Kind::Outages));
        let slower = plan.slower_controllers.iter();
        let slower = slower.map(|slower| (slower.delay_ms, cells(Kind::Slower(*slower))));
        let controllers = [(0, outages)].into_iter().chain(slower).collect();
        ModeResults { plan, mode, healthy, outages, controllers }
    }

    /// Returns the usable outages that produced `situation`, from the runs of `client` under the
    /// replication rules of `variant`.
    pub(super) fn events(
        &self,
        situation: Situation,
        client: Client,
        variant: Variant,
    ) -> Vec<&'a Outage> {
        self.events_of(client.cell(self.outages, variant), situation)
    }

    fn events_of(&self, cell: Option<&'a Cell>, situation: Situation) -> Vec<&'a Outage> {
        let name = followers_stop(self.plan.paused_followers(situation).unwrap_or(0) as usize);
        let is_of_situation = |outage: &&Outage| {
            let was_below =
                outage.timing.as_ref().is_some_and(|timing| timing.restored_ns.is_some());
            outage.event == name && was_below == (situation == Situation::BelowMinIsr)
        };
        let all = cell.into_iter().flat_map(all_outages);
        all.filter(|outage| events::is_usable(outage)).filter(is_of_situation).collect()
    }

    /// Returns what the wait for each controller adds for `client`, and the slope of that against the
    /// commit time. A leader that does not wait is unaffected by the commit time, so one control
    /// serves for all controllers.
    fn curve(&self, situation: Situation, client: Client) -> Option<Curve> {
        let without = self.events(situation, client, Variant::NoWait);
        let point = |&(delay_ms, cells): &(u64, &'a [Cell])| {
            let with = self.events_of(client.cell(cells, Variant::Kip966), situation);
            let added = events::added(client, &with, &without);
            added.interval_ms()?;
            Some(Point { delay_ms, commit_ms: commit_ms(cells)?, added })
        };
        let points: Vec<Point> = self.controllers.iter().filter_map(point).collect();
        let (commits, reach) = slope(&points)?;
        let (commits_low, commits_high) = (commits - reach, commits + reach);
        Some(Curve { situation, client, commits, commits_low, commits_high, points })
    }

    /// Returns `find` for each client in each kind of outage.
    fn for_each_client<T>(&self, find: impl Fn(Situation, Client) -> Option<T>) -> Vec<T> {
        let situations = self.plan.outages().into_iter().map(|(situation, _)| situation);
        let found = situations.map(|situation| Client::ALL.map(|client| find(situation, client)));
        found.flatten().flatten().collect()
    }

    fn costs(&self) -> Vec<Cost> {
        let outages =
            self.plan.outages().into_iter().map(|(situation, _)| (situation, Statistic::Held));
        let in_sync =
            [Statistic::P50, Statistic::P99].map(|statistic| (Situation::Healthy, statistic));
        let mut costs = Vec::new();
        for (situation, statistic) in in_sync.into_iter().chain(outages) {
            for client in Client::ALL {
                for rule in Rule::ALL {
                    let durability = self.mode.to_owned();
                    let added = self.added(situation, statistic, client, rule);
                    let cost =
                        |added| Cost { situation, rule, client, durability, statistic, added };
                    costs.extend(added.map(cost));
                }
            }
        }
        costs
    }

    /// Returns the latency that `rule` adds for `client` in `situation`. Returns `None` for a p99
    /// with too few samples.
    fn added(
        &self,
        situation: Situation,
        statistic: Statistic,
        client: Client,
        rule: Rule,
    ) -> Option<Added> {
        let variants = [Variant::Kip966, rule.control()];
        if statistic == Statistic::Held {
            let [with, without] = variants.map(|variant| self.events(situation, client, variant));
            return Some(events::added(client, &with, &without));
        }
        match (statistic, variants.map(|variant| client.cell(self.healthy, variant))) {
            (Statistic::P50, [Some(with), Some(without)]) => {
                Some(healthy::added_to_p50(client, [with, without]))
            }
            (Statistic::P50, _) => Some(Added::new(statistic, None, None, 0)),
            (_, [with, without]) => healthy::added_to_p99(client, [with?, without?]),
        }
    }

    fn wait(&self, situation: Situation, client: Client) -> Option<Wait> {
        let outages = self.events(situation, client, Variant::Kip966);
        let timings = outages.iter().filter_map(|outage| outage.timing.as_ref());
        let backoff_ms = median(timings.map(|timing| timing.backoff_ns() as f64 / 1e6));
        let is_refused = situation == Situation::BelowMinIsr && client.acks() == "all";
        let (durability, backoff_ms) = (self.mode.to_owned(), backoff_ms.filter(|_| is_refused));
        let held_ms = events::held_ms(client, &outages)?;
        Some(Wait { situation, client, durability, held_ms, backoff_ms })
    }

    fn healthy(&self) -> Vec<Healthy> {
        let healthy = |client: Client| {
            let latencies = &client.cell(self.healthy, Variant::Kip966)?.latency;
            let latency = match client.side() {
                Side::Writes => &latencies.acknowledged,
                Side::Reads => &latencies.consumed,
            };
            let p50_ms = *latency.percentiles_ns.get("p50")? as f64 / 1e6;
            Some(Healthy { client, durability: self.mode.to_owned(), p50_ms })
        };
        Client::ALL.into_iter().filter_map(healthy).collect()
    }

    fn count_left_out(&self, counts: &mut LeftOut) {
        for cell in self.controllers.iter().flat_map(|(_, cells)| *cells) {
            let paused = all_outages(cell).filter(|outage| outage.machine_paused).count();
            let usable = |(situation, _): (Situation, u32)| self.events_of(Some(cell), situation);
            let used = self.plan.outages().into_iter().flat_map(usable).count();
            counts.paused_events += paused;
            counts.irregular_events += all_outages(cell).count() - paused - used;
        }
        for cell in self.healthy {
            let is_paused = |repeat: &&_| healthy::is_paused(cell, repeat);
            counts.paused_slices += cell.repeats.iter().filter(is_paused).count();
        }
    }
}

/// Returns the least-squares slope of the added latency of `points` against their commit time, and the
/// half-width of its 95 % interval, which follows from the points' own. Each point is a median, so a
/// few disturbed outages do not move the slope. Returns `None` for fewer than two commit times.
fn slope(points: &[Point]) -> Option<(f64, f64)> {
    let mean_ms = points.iter().map(|point| point.commit_ms).sum::<f64>() / points.len() as f64;
    let (mut squares, mut products, mut reach) = (0.0, 0.0, 0.0);
    for Point { commit_ms, added, .. } in points {
        let (offset, ms, (low, high)) =
            (commit_ms - mean_ms, added.added_ms?, added.interval_ms()?);
        squares += offset * offset;
        products += offset * ms;
        reach = in_quadrature(reach, offset * (high - ms).max(ms - low));
    }
    (squares > 0.0).then(|| (products / squares, reach / squares))
}

/// Returns the median time in `cells` from the leader's proposal of a shrink until it learns of the
/// commit.
fn commit_ms(cells: &[Cell]) -> Option<f64> {
    let outages = cells.iter().flat_map(all_outages).filter(|outage| events::is_usable(outage));
    let shrinks = outages.filter_map(|outage| outage.timing.as_ref()?.shrink(outage.fault_ns));
    median(
        shrinks.map(|shrink| shrink.committed_ns.saturating_sub(shrink.proposed_ns) as f64 / 1e6),
    )
}

fn all_outages(cell: &Cell) -> impl Iterator<Item = &Outage> {
    cell.steady_state.iter().flat_map(|state| &state.windows).flat_map(|window| &window.outages)
}

/// Returns the findings of the short measurement in `mode`, which are empty if it has no result.
/// `controller_sync` is the probed time of a sync on the controller's disk.
pub(crate) fn of(
    plan: &Plan,
    mode: Option<&str>,
    results: &[RunResult],
    controller_sync: Option<Duration>,
) -> Findings {
    let Some(mode) = mode else { return Findings::default() };
    let own = ModeResults::new(plan, mode, results);
    let mut left_out = LeftOut::default();
    own.count_left_out(&mut left_out);
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let [linger_ms, delay_ms] = plan.linger_and_delay().map(ms);
    let commit =
        |total_ms| Commit { total_ms, sync_ms: controller_sync.map(ms), linger_ms, delay_ms };
    let mut costs = own.costs();
    let count = costs.len();
    costs.iter_mut().for_each(|cost| cost.added = cost.added.among(count));
    Findings {
        costs,
        controller_curves: own.for_each_client(|situation, client| own.curve(situation, client)),
        healthy: own.healthy(),
        waits: own.for_each_client(|situation, client| own.wait(situation, client)),
        commit: commit_ms(own.outages).map(commit),
        left_out,
    }
}
