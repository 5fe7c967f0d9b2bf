//! Computes what the min-ISR gate and the leader's wait for the controller cost while followers
//! leave and rejoin the ISR.

use super::{counted_repeats, find, has, rounds};
use crate::analysis::results::outages::{self, ONE_FOLLOWER, TWO_FOLLOWERS};
use crate::analysis::results::rule_costs::{self, Added, Client, Rule, Variant};
use crate::analysis::results::schema::{Cell, Factors, Repeat};
use crate::analysis::statistics::median::median;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::runtime::measure::isr::{IsrEvent, IsrEventKind, IsrInterval, StallReason};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::{OUTAGE_MODES, Part};

/// The findings of a survey's injected outages. All times are in milliseconds.
#[derive(Debug)]
pub(crate) struct Outages {
    /// The delays when one follower is paused, in `page-cache` mode and under KIP-966's rules.
    pub(crate) one: Held,
    /// How long clients were blocked while both followers were paused. Each durability mode has
    /// three entries: KIP-966, no min-ISR gate, and a leader that does not wait for the controller
    /// to commit ISR changes.
    pub(crate) both: Vec<BothStop>,
    pub(crate) rejoins: [Rejoin; 2],
    /// The rejoin of a follower in `page-cache` mode, with an emulated distance between zones.
    pub(crate) distant_rejoin: Rejoin,
    /// What the min-ISR gate adds to reads of `acks=1` records when both followers stop.
    pub(crate) gate: Added,
    /// What the wait for the controller adds to `acks=all` writes when both followers stop.
    pub(crate) controller_wait: Added,
}

/// How long an outage blocked each kind of client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The time for which consumers of `acks=1` records were blocked.
    pub(crate) reads: Option<Figure>,
    /// The time for which producers with `acks=all` were blocked.
    pub(crate) writes: Option<Figure>,
    /// The part of `writes` that was spent waiting for the controller.
    pub(crate) controller: Option<Figure>,
}

/// The effects of pausing both followers. The `visible` fields time when `acks=1` records reached a
/// consumer. The `acknowledged` and `refused` fields are about `acks=all` writes.
#[derive(Debug)]
pub(crate) struct BothStop {
    pub(crate) mode: DurabilityMode,
    pub(crate) variant: Variant,
    pub(crate) held: Held,
    pub(crate) watermark_stall: Option<Figure>,
    pub(crate) mean_visible: Option<Figure>,
    pub(crate) mean_acknowledged: Option<Figure>,
    pub(crate) refused_batches: Option<Figure>,
    pub(crate) commit: Option<Figure>,
    pub(crate) rejoin_to_move: Option<Figure>,
    pub(crate) worst_visible: Option<Figure>,
    pub(crate) worst_acknowledged: Option<Figure>,
}

/// The ISR expansion that ends an outage under KIP-966's rules. Times start at the fetch with which
/// the follower had caught up.
#[derive(Debug)]
pub(crate) struct Rejoin {
    pub(crate) mode: DurabilityMode,
    pub(crate) visible: Option<Figure>,
    pub(crate) accepted: Option<Figure>,
    pub(crate) commit: Option<Figure>,
    /// The time that the controller took to commit the ISR expansion, as a percentage of the time
    /// until the records became visible to consumers.
    pub(crate) commit_percent: Option<Figure>,
}

impl Outages {
    pub(super) fn of(survey: &Survey, drift: f64) -> Outages {
        let cached = DurabilityMode::PageCache;
        let one = [Acks::Leader, Acks::All]
            .map(|acks| find(survey, Part::OneFollower, |factors| has(factors, cached, acks)));
        Outages {
            one: Held::of(one, ONE_FOLLOWER),
            both: OUTAGE_MODES
                .into_iter()
                .flat_map(|mode| Variant::ALL.map(|variant| BothStop::of(survey, mode, variant)))
                .collect(),
            rejoins: OUTAGE_MODES.map(|mode| Rejoin::of(survey, Part::Gate, mode, drift)),
            distant_rejoin: Rejoin::of(survey, Part::DistantGate, cached, drift),
            gate: added(survey, Rule::Gate, Client::Acks1Reads),
            controller_wait: added(survey, Rule::ControllerWait, Client::AcksAllWrites),
        }
    }

    /// Returns the delays when both followers are paused, under the same conditions as
    /// [`Outages::one`], and the rejoin that ends that outage.
    pub(crate) fn both_in_page_cache(&self) -> Option<(Held, &Rejoin)> {
        let cached = DurabilityMode::PageCache;
        let outage = self
            .both
            .iter()
            .find(|outage| (outage.mode, outage.variant) == (cached, Variant::Kip966))?;
        Some((outage.held, self.rejoins.iter().find(|rejoin| rejoin.mode == cached)?))
    }
}

impl Held {
    /// Computes the delays during the outages named `event`, from the cells with `acks=1` and with
    /// `acks=all`.
    fn of([leader, all]: [Option<&Cell>; 2], event: &str) -> Held {
        let figure = |cell: Option<&Cell>, ns: fn(&outages::Outage) -> Option<u64>| {
            let outages = counted_outages(cell?, event).into_iter();
            Figure::of(&outages.map(|outage| Some(ns(outage)? as f64 / 1e6)).collect::<Vec<_>>())
        };
        Held {
            reads: figure(leader, |outage| {
                outage.recovered.then_some(outage.reads.as_ref()?.held_ns)
            }),
            writes: figure(all, |outage| {
                outage.recovered.then_some(outage.writes.as_ref()?.held_ns)
            }),
            controller: figure(all, |outage| Some(outage.causes?.controller_ns())),
        }
    }
}

impl BothStop {
    fn of(survey: &Survey, mode: DurabilityMode, variant: Variant) -> BothStop {
        let [leader, all] =
            [Acks::Leader, Acks::All].map(|acks| both_stop_cell(survey, mode, variant, acks));
        BothStop {
            mode,
            variant,
            held: Held::of([leader, all], TWO_FOLLOWERS),
            watermark_stall: under_min_isr(leader, stall_ms),
            mean_visible: under_min_isr(leader, |_, repeat| Some(repeat.consumed.mean_ns? / 1e6)),
            mean_acknowledged: under_min_isr(all, |_, repeat| {
                Some(repeat.acknowledged.mean_ns? / 1e6)
            }),
            refused_batches: under_min_isr(all, refusals),
            commit: under_min_isr(leader, |cell, repeat| {
                interval_ms(cell, repeat, IsrInterval::AlterCommit)
            }),
            rejoin_to_move: under_min_isr(leader, |cell, repeat| {
                interval_ms(cell, repeat, IsrInterval::ExpandStall)
            }),
            worst_visible: under_min_isr(leader, |_, repeat| {
                Some(repeat.consumed.max_ns? as f64 / 1e6)
            }),
            worst_acknowledged: under_min_isr(all, |_, repeat| {
                Some(repeat.acknowledged.max_ns? as f64 / 1e6)
            }),
        }
    }
}

impl Rejoin {
    fn of(survey: &Survey, part: Part, mode: DurabilityMode, drift: f64) -> Rejoin {
        let cells = survey.cells(part).iter();
        let cells = cells.filter(|cell| {
            cell.factors.durability == mode.name()
                && Variant::of(&cell.factors) == Some(Variant::Kip966)
        });
        let repeats =
            cells.flat_map(|cell| counted_repeats(cell).map(move |(_, repeat)| (cell, repeat)));
        let mut events: Vec<_> =
            repeats.filter_map(|(cell, repeat)| events(cell, repeat)).flatten().collect();
        events.sort_by_key(|event| event.ended_ns());
        let expansions: Vec<_> = events.into_iter().filter_map(Expansion::of).collect();
        let figure = |of: fn(&Expansion) -> f64| {
            Figure::of(&expansions.iter().map(of).map(Some).collect::<Vec<_>>())
        };
        let time = |of| figure(of).map(|time| time.widened(drift));
        let share = figure(|expansion| 100.0 * expansion.commit_ms / expansion.visible_ms);
        Rejoin {
            mode,
            visible: time(|expansion| expansion.visible_ms),
            accepted: time(|expansion| expansion.accepted_ms),
            commit: time(|expansion| expansion.commit_ms),
            commit_percent: share
                .map(|share| share.estimate.map(|percent| percent.min(100.0)).into()),
        }
    }
}

/// One of the events that a [`Rejoin`] summarises.
struct Expansion {
    visible_ms: f64,
    accepted_ms: f64,
    commit_ms: f64,
}

impl Expansion {
    fn of(event: &IsrEvent) -> Option<Expansion> {
        let intervals = event.intervals();
        let ms = |wanted| {
            intervals
                .iter()
                .find(|(interval, _)| *interval == wanted)
                .map(|(_, ns)| *ns as f64 / 1e6)
        };
        Some(Expansion {
            visible_ms: ms(IsrInterval::ExpandStall)?,
            accepted_ms: ms(IsrInterval::ExpandWait)?,
            // Time the commit from the proposal. When the request was sent is unknown if the
            // metadata update arrived before the response.
            commit_ms: ms(IsrInterval::ExpandWait)? - ms(IsrInterval::ExpandDetect)?,
        })
    }
}

/// Returns the measurements of the workload that pauses both followers, for one combination of
/// durability mode, replication rules (`variant`) and `acks`.
fn both_stop_cell(
    survey: &Survey,
    mode: DurabilityMode,
    variant: Variant,
    acks: Acks,
) -> Option<&Cell> {
    let matches =
        |factors: &Factors| has(factors, mode, acks) && Variant::of(factors) == Some(variant);
    [Part::Gate, Part::NoGate, Part::NoWait]
        .into_iter()
        .find_map(|part| find(survey, part, matches))
}

/// Returns the delay that `rule` (the min-ISR gate or the wait for the controller) adds for
/// `client` when both followers are paused, in `page-cache` mode.
fn added(survey: &Survey, rule: Rule, client: Client) -> Added {
    let acks = if client.acks() == "all" { Acks::All } else { Acks::Leader };
    let [with, without] = [Variant::Kip966, rule.control()].map(|variant| {
        let cell = both_stop_cell(survey, DurabilityMode::PageCache, variant, acks);
        cell.map_or_else(Vec::new, |cell| counted_outages(cell, TWO_FOLLOWERS))
    });
    rule_costs::events::added(client, &with, &without)
}

/// Estimates the metric `of` from the rounds in which the ISR fell below min ISR.
fn under_min_isr(cell: Option<&Cell>, of: fn(&Cell, &Repeat) -> Option<f64>) -> Option<Figure> {
    let is_under = |event: &&IsrEvent| matches!(event.kind, IsrEventKind::UnderMinIsr { .. });
    Figure::of(&rounds(cell, |_, repeat| {
        events(cell?, repeat)?.into_iter().find(is_under)?;
        of(cell?, repeat)
    }))
}

/// Returns the outages named `event` in the undisturbed rounds, except those during which the whole
/// machine paused.
fn counted_outages<'a>(cell: &'a Cell, event: &str) -> Vec<&'a outages::Outage> {
    let counted: Vec<usize> = counted_repeats(cell).map(|(_, repeat)| repeat.repeat).collect();
    let windows = cell.steady_state.iter().flat_map(|state| &state.windows);
    let all = windows
        .filter(|window| counted.contains(&window.repeat))
        .flat_map(|window| &window.outages);
    outages::unpaused(&all.filter(|outage| outage.event == event).collect::<Vec<_>>())
}

/// Returns the ISR events of `repeat` that extend into its measured period, or `None` if some
/// events were not stored.
fn events<'a>(cell: &'a Cell, repeat: &Repeat) -> Option<Vec<&'a IsrEvent>> {
    let isr = cell.isr.as_ref()?;
    let from_ns = repeat.measured_from_ns?;
    let is_cut = isr.left_out_events > 0 && isr.events.last()?.repeat <= repeat.repeat;
    let own =
        isr.events.iter().filter(|entry| entry.repeat == repeat.repeat).map(|entry| &entry.event);
    (!is_cut && isr.lost_events == 0)
        .then(|| own.filter(|event| event.ended_ns() >= from_ns).collect())
}

/// Divides `total` by the number of outages in `repeat`. One outage consists of two pauses, one for
/// each follower.
fn per_outage(repeat: &Repeat, total: f64) -> Option<f64> {
    let outages = repeat.events.iter().filter(|event| event.kind == "pause").count() / 2;
    (outages > 0).then(|| total / outages as f64)
}

fn stall_ms(cell: &Cell, repeat: &Repeat) -> Option<f64> {
    let stalled = events(cell, repeat)?.into_iter().filter_map(|event| match event.kind {
        IsrEventKind::Stall { reason, since_ns, until_ns, .. }
            if reason != StallReason::NewLeader =>
        {
            Some(until_ns.saturating_sub(since_ns) as f64 / 1e6)
        }
        _ => None,
    });
    per_outage(repeat, stalled.reduce(|a, b| a + b)?)
}

fn interval_ms(cell: &Cell, repeat: &Repeat, wanted: IsrInterval) -> Option<f64> {
    let intervals = events(cell, repeat)?.into_iter().flat_map(IsrEvent::intervals);
    median(intervals.filter(|(interval, _)| *interval == wanted).map(|(_, ns)| ns as f64 / 1e6))
}

fn refusals(_: &Cell, repeat: &Repeat) -> Option<f64> {
    let refused = repeat.errors.iter().filter(|(name, _)| name.starts_with("NOT_ENOUGH_REPLICAS"));
    per_outage(repeat, refused.map(|(_, count)| count.batches as f64).sum())
}
