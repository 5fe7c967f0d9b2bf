//! Computes the findings of the short measurement of `isr-cost` from its results: each rule's cost,
//! the clients' total waits, and the number of measurements that were excluded.

use std::time::Duration;

use super::plan::{Kind, Plan, Situation};
use super::stored::{Commit, Cost, Findings, Healthy, LeftOut, Wait};
use crate::analysis::results::outages::{Outage, Side, followers_stop};
use crate::analysis::results::rule_costs::{
    Added, Client, EVENTS_MIN, Rule, Statistic, Variant, events, healthy,
};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::statistics::median::median;

/// The results of one durability mode.
pub(crate) struct ModeResults<'a> {
    plan: &'a Plan,
    mode: &'a str,
    healthy: &'a [Cell],
    outages: &'a [Cell],
}

impl<'a> ModeResults<'a> {
    pub(crate) fn new(plan: &'a Plan, mode: &'a str, results: &'a [RunResult]) -> ModeResults<'a> {
        let [healthy, outages] = Kind::ALL.map(|kind| {
            let name = kind.workload_name(mode);
            let result = results.iter().find(|result| result.workload.name == name);
            result.map_or(&[][..], |result| &result.cells)
        });
        ModeResults { plan, mode, healthy, outages }
    }

    /// Returns the usable outages that produced `situation`, from the runs of `client` under the
    /// replication rules of `variant`.
    pub(super) fn events(
        &self,
        situation: Situation,
        client: Client,
        variant: Variant,
    ) -> Vec<&'a Outage> {
        let name = followers_stop(self.plan.paused_followers(situation).unwrap_or(0) as usize);
        let is_of_situation = |outage: &&Outage| {
            let was_below =
                outage.timing.as_ref().is_some_and(|timing| timing.restored_ns.is_some());
            outage.event == name && was_below == (situation == Situation::BelowMinIsr)
        };
        let all = client.cell(self.outages, variant).into_iter().flat_map(all_outages);
        all.filter(|outage| events::is_usable(outage)).filter(is_of_situation).collect()
    }

    /// Returns whether every cost during an outage is based on enough outages (`EVENTS_MIN`) to
    /// draw a conclusion.
    pub(crate) fn has_enough_events(&self) -> bool {
        let costs = self.costs();
        let mut of_outages = costs.iter().filter(|cost| cost.statistic == Statistic::Held);
        of_outages.all(|cost| cost.added.events >= EVENTS_MIN)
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

    fn waits(&self) -> Vec<Wait> {
        let wait = |situation: Situation, client: Client| {
            let outages = self.events(situation, client, Variant::Kip966);
            let timings = outages.iter().filter_map(|outage| outage.timing.as_ref());
            let backoff_ms = median(timings.map(|timing| timing.backoff_ns() as f64 / 1e6));
            let is_refused = situation == Situation::BelowMinIsr && client.acks() == "all";
            Some(Wait {
                situation,
                client,
                durability: self.mode.to_owned(),
                held_ms: events::held_ms(client, &outages)?,
                backoff_ms: backoff_ms.filter(|_| is_refused),
            })
        };
        let situations = self.plan.outages().into_iter().map(|(situation, _)| situation);
        situations
            .flat_map(|situation| Client::ALL.map(|client| wait(situation, client)))
            .flatten()
            .collect()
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

    /// Returns the median time from the leader's proposal of a shrink until it learns of the commit.
    fn commit_ms(&self) -> Option<f64> {
        let outages = self.outages.iter().flat_map(all_outages);
        let shrinks = outages
            .filter(|outage| events::is_usable(outage))
            .filter_map(|outage| outage.timing.as_ref()?.shrink(outage.fault_ns));
        median(
            shrinks
                .map(|shrink| shrink.committed_ns.saturating_sub(shrink.proposed_ns) as f64 / 1e6),
        )
    }

    fn count_left_out(&self, counts: &mut LeftOut) {
        let all: Vec<&Outage> = self.outages.iter().flat_map(all_outages).collect();
        let paused = all.iter().filter(|outage| outage.machine_paused).count();
        let mut used = 0;
        for (situation, _) in self.plan.outages() {
            for client in [Client::Acks1Writes, Client::AcksAllWrites] {
                let counts =
                    Variant::ALL.map(|variant| self.events(situation, client, variant).len());
                used += counts.iter().sum::<usize>();
            }
        }
        counts.paused_events += paused;
        counts.irregular_events += all.len() - paused - used;
        for cell in self.healthy {
            let is_paused = |repeat: &&_| healthy::is_paused(cell, repeat);
            counts.paused_slices += cell.repeats.iter().filter(is_paused).count();
        }
    }
}

fn all_outages(cell: &Cell) -> impl Iterator<Item = &Outage> {
    cell.steady_state.iter().flat_map(|state| &state.windows).flat_map(|window| &window.outages)
}

/// Returns the findings for each of `modes`. `controller_sync` is the probed time of a sync on the
/// controller's disk.
pub(crate) fn of(
    plan: &Plan,
    modes: &[String],
    results: &[RunResult],
    controller_sync: Option<Duration>,
) -> Findings {
    let modes: Vec<ModeResults<'_>> =
        modes.iter().map(|mode| ModeResults::new(plan, mode, results)).collect();
    let mut left_out = LeftOut::default();
    modes.iter().for_each(|mode| mode.count_left_out(&mut left_out));
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let [linger_ms, delay_ms] = plan.linger_and_delay().map(ms);
    let commit =
        |total_ms| Commit { total_ms, sync_ms: controller_sync.map(ms), linger_ms, delay_ms };
    // The headline describes one mode, so the values of each mode are tested together.
    let costs = modes.iter().map(ModeResults::costs).flat_map(|costs| {
        let count = costs.len();
        costs.into_iter().map(move |cost| Cost { added: cost.added.among(count), ..cost })
    });
    Findings {
        costs: costs.collect(),
        healthy: modes.iter().flat_map(ModeResults::healthy).collect(),
        waits: modes.iter().flat_map(ModeResults::waits).collect(),
        commit: modes.first().and_then(ModeResults::commit_ms).map(commit),
        left_out,
    }
}
