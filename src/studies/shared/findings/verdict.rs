//! Computes the verdict: whether each durability mode sustains the required load, the highest load
//! that it sustains, and why.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::brokers::LateBrokers;
use super::{find, is_marked, per_log};
use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::schema::Cell;
use crate::analysis::results::storage::Counter;
use crate::config::units::duration_from_str;
use crate::studies::drive::shares::whole;
use crate::studies::shared::capacity::Capacity;
use crate::studies::shared::capacity::bracket::Bracket;
use crate::studies::shared::capacity::search::SETTLED;
use crate::studies::shared::capacity::trial::Trial;
use crate::studies::shared::estimate::Estimate;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::judge::LATE_FRACTION_MAX;
use crate::studies::shared::judge::account::Account;
use crate::studies::shared::judge::advice::{self, Change, Effect, Trials};
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::drive_use::Sustained;
use crate::studies::shared::judge::evidence::Evidence;
use crate::studies::shared::judge::queues::Run;
use crate::studies::shared::need::{Finding, Need, Outcome, asked_mode};
use crate::studies::shared::questions::reasons::{self, Explanation};
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::slices::Slice;
use crate::studies::shared::stored::{Method, Record, Survey};
use crate::studies::shared::tail::Tail;
use crate::studies::shared::workloads::Part;

/// The number of stalls that a run must expect in order to observe at least one with 95 %
/// probability, by the Poisson distribution.
const STALLS_EXPECTED: f64 = 3.0;
/// The start of the names of the workloads at maximum throughput in an earlier release's verdict.
const MAXIMA_PREFIX: &str = "survey-peak-";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Verdict {
    /// The required load and its limits.
    pub(crate) need: Need,
    /// The worst outcome among the requested durability modes.
    pub(crate) outcome: Outcome,
    /// The verdict for each durability mode.
    pub(crate) modes: Vec<ModeVerdict>,
    /// In a verdict on Kafka, the control: the same runs on ackmark's brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) control: Vec<ModeVerdict>,
    /// After a failure, the same runs on ackmark's brokers under the preset `fast`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fast: Vec<ModeVerdict>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ModeVerdict {
    /// The brokers' durability mode.
    pub(crate) durability: String,
    /// Whether the load holds in this mode.
    pub(crate) outcome: Outcome,
    /// The reason for the outcome, in words.
    pub(crate) reason: String,
    /// The p99 of the time until a record was acknowledged, in milliseconds.
    pub(crate) p99_ms: Option<Estimate>,
    /// The highest load, in bytes per second, that met the requirement.
    pub(crate) highest_bytes_per_s: Option<f64>,
    /// The lowest load above `highest_bytes_per_s`, in bytes per second, that did not meet the
    /// requirement.
    pub(crate) exceeded_at_bytes_per_s: Option<f64>,
    /// Whether the search ended before `highest_bytes_per_s` and `exceeded_at_bytes_per_s` were
    /// close together.
    pub(crate) is_search_unfinished: bool,
    /// The bottleneck in a few words. If the load was not sustained, this is the limit in
    /// `explanation`. Otherwise it is what limits the highest rate.
    pub(crate) limited_by: Option<String>,
    /// The outcome while a replica was being rebuilt. Only earlier releases measured it.
    pub(crate) during_rebuild: Option<Rebuilt>,
    /// What to try next.
    pub(crate) advice: Option<String>,
    /// The part of `advice` that is known to make a failed load hold.
    #[serde(default)]
    pub(crate) sufficient_advice: Option<String>,
    /// Each change that is advised after a failed run, with what is known of its effect.
    #[serde(skip)]
    pub(crate) changes: Vec<(Change, Effect)>,
    /// The summary's explanation of the run: what was busy, and what limited the load.
    #[serde(default)]
    pub(crate) explanation: Option<Explanation>,
    /// The measurements of the run, or of the worse one if the mode ran twice. Null if the load was
    /// not run.
    pub(crate) run: Option<UnbrokenRun>,
    /// Whether the mode's cell did not run as its label says.
    #[serde(skip)]
    is_marked: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UnbrokenRun {
    /// The measured time, in seconds.
    pub(crate) measured_s: f64,
    /// The percentage of records that exceeded the latency limit, with the confidence bounds that
    /// decide the verdict.
    pub(crate) late_percent: Option<Estimate>,
    /// The median time until a record was acknowledged, in milliseconds.
    #[serde(default)]
    pub(crate) p50_ms: Option<f64>,
    /// The longest time until a record was acknowledged, in milliseconds.
    pub(crate) worst_ms: f64,
    /// The cause of the stalls that delayed most of the late records. Null if those records were
    /// not in stalls.
    pub(crate) cause: Option<String>,
    /// The stage in which the records near the p99 spent the most time.
    pub(crate) slowest_stage: Option<String>,
    /// A stall that occurs less often than once in this many seconds may have been missed.
    pub(crate) rarest_stall_s: f64,
    /// The bytes that all replicas wrote for the acknowledged records.
    pub(crate) written_bytes: f64,
    /// The number of segment rolls per log. This field, `deletions_per_log` and `segment_bytes` are
    /// null if the brokers are not ackmark's and do not reveal them.
    pub(crate) rolls_per_log: Option<f64>,
    /// The number of segment deletions per log.
    pub(crate) deletions_per_log: Option<f64>,
    /// The size of a segment, in bytes.
    pub(crate) segment_bytes: Option<u64>,
    /// Whether the segments were made smaller for the run.
    pub(crate) has_scaled_segments: bool,
    /// The percentage of records that were never acknowledged. If there are any, `worst_ms` is a
    /// lower bound. Above 1 %, so is the p99.
    #[serde(default)]
    pub(crate) unanswered_percent: f64,
    /// The percentage of records that segment rolls may make late in the long run, in addition to
    /// `late_percent`.
    #[serde(default)]
    pub(crate) unseen_late_percent: Option<f64>,
    /// The leaders whose records were late far more often than the others', if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) late_brokers: Option<LateBrokers>,
    /// What the client observed of the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client_view: Option<ClientView>,
    /// Whether one or two stalls decide the p99.
    #[serde(skip)]
    has_few_stalls: bool,
    /// The p99, in milliseconds, of the time from a record's scheduled send until a consumer had
    /// it. Only records that were consumed count.
    #[serde(default)]
    pub(crate) end_to_end_p99_ms: Option<f64>,
    /// The longest such time of any consumed record, in milliseconds.
    #[serde(default)]
    pub(crate) end_to_end_worst_ms: Option<f64>,
    /// What happened to the records that were not delivered.
    #[serde(default)]
    pub(crate) account: Account,
    /// The throughput that the disk sustained. Null unless a disk was observed at its limit.
    #[serde(default)]
    pub(crate) drive_sustained: Option<Sustained>,
    #[serde(skip)]
    pub(crate) evidence: Evidence,
    #[serde(skip)]
    pub(crate) decision: Decision,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Rebuilt {
    /// Whether the load holds while a replica is being rebuilt.
    pub(crate) outcome: Outcome,
    /// The p99 of the time until a record was acknowledged, in milliseconds.
    pub(crate) p99_ms: Option<f64>,
    /// The seconds that the slowest rebuild took. Null unless every rebuild finished.
    pub(crate) took_s: Option<f64>,
}

impl Verdict {
    /// Returns the requested durability modes, beginning with one whose outcome is the verdict's.
    pub(crate) fn deciding_modes(&self) -> Vec<&ModeVerdict> {
        let mut modes: Vec<&ModeVerdict> =
            self.modes.iter().filter(|mode| self.need.is_decided_by(&mode.durability)).collect();
        modes.sort_by_key(|mode| mode.outcome != self.outcome);
        modes
    }

    /// Returns the words that end the verdict's sentence if differences were waived.
    pub(crate) fn waived(&self) -> String {
        let mut differences = self.need.setup.differences.clone();
        for run in self.deciding_modes().into_iter().filter_map(|mode| mode.run.as_ref()) {
            differences.merge(&run.evidence.differences);
        }
        differences.qualifier()
    }

    /// Returns whether a run with the preset `fast` is worthwhile, to test a piece of advice or to
    /// tell whether the machine is to blame.
    pub(crate) fn asks_for_fast(&self) -> bool {
        self.untested_changes().any(|change| *change == Change::Fast)
            || (self.outcome == Outcome::Fails
                && self.control.iter().any(|control| control.outcome != Outcome::Holds))
    }

    /// Returns the lighter load that is advised, if it has not yet been shown to hold.
    pub(crate) fn untested_need(&self) -> Option<Need> {
        let rates = self.untested_changes().filter_map(|change| match change {
            Change::Need(bytes_per_s) if self.need.system.profile().has_own_brokers => {
                Some(*bytes_per_s)
            }
            _ => None,
        });
        Some(Need { bytes_per_s: rates.reduce(f64::min)?, ..self.need.clone() })
    }

    fn untested_changes(&self) -> impl Iterator<Item = &Change> {
        let open = self.modes.iter().filter(|mode| mode.sufficient_advice.is_none());
        open.flat_map(|mode| &mode.changes).map(|(change, _)| change)
    }
}

impl ModeVerdict {
    /// Names the bottleneck, if one was identified. See [`Explanation::named_limit`].
    pub(crate) fn named_limit(&self) -> Option<String> {
        self.explanation.as_ref()?.named_limit()
    }

    pub(crate) fn asks_for_control(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.decision.asks_for_control(&run.evidence))
    }

    pub(crate) fn is_limited_by_producers(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.decision.is_limited_by_producers())
    }

    pub(crate) fn p99(&self) -> Option<Figure> {
        Some(Figure {
            marked: self.is_marked,
            lower_bound: self
                .run
                .as_ref()
                .is_some_and(|run| run.unanswered_percent > 100.0 * LATE_FRACTION_MAX),
            few_stalls: self.run.as_ref().map(|run| run.has_few_stalls),
            ..Figure::from(self.p99_ms?)
        })
    }
}

pub(crate) fn of(survey: &Survey, need: &Need) -> Verdict {
    if let (Method::Slices, Some(stored)) = (survey.record.method, &survey.record.summary.verdict) {
        let mut verdict = stored.clone();
        for mode in &mut verdict.modes {
            mode.is_marked =
                is_marked(cells(survey, &mode.durability).next().map(|(_, cell)| cell));
        }
        return verdict;
    }
    let [control, fast, lowered] = [Part::Control, Part::Fast, Part::Lowered].map(|part| {
        let of_cell = |cell: &Cell| {
            judged(
                survey,
                asked_mode(&cell.factors.durability),
                run(survey, part, cell),
                Trials::default(),
            )
        };
        survey.cells(part).iter().map(of_cell).collect::<Vec<_>>()
    });
    let of_mode = |name: &String| {
        if !need.is_decided_by(name) {
            // Earlier releases also ran the modes that the user had not named.
            return stored_mode(&survey.record, name).cloned();
        }
        let effect = |tried: &[ModeVerdict]| {
            let mode = tried.iter().find(|mode| mode.durability == *name)?;
            Some(Effect::Tried(mode.outcome, mode.run.as_ref()?.measured_s))
        };
        let lowered =
            survey.record.lowered.as_ref().map(|need| need.bytes_per_s).zip(effect(&lowered));
        Some(mode(survey, need, name, Trials { fast: effect(&fast), lowered }))
    };
    let modes: Vec<_> = survey.record.modes.iter().filter_map(of_mode).collect();
    let outcome = |name: &String| {
        modes
            .iter()
            .find(|mode| mode.durability == *name)
            .map_or(Outcome::Inconclusive, |mode| mode.outcome)
    };
    let outcome = need.durability.iter().map(outcome).max().unwrap_or(Outcome::Inconclusive);
    let outcome = survey.record.capacity.as_ref().map_or(outcome, Capacity::outcome);
    Verdict { need: need.clone(), outcome, modes, control, fast }
}

/// Returns the verdict on a survey that ran just one of the loads that a capacity search tries.
pub(crate) fn of_step(survey: &Survey) -> ModeVerdict {
    let Some(cell) = survey.cells(Part::Need).first() else { return ModeVerdict::default() };
    judged(survey, &cell.factors.durability, run(survey, Part::Need, cell), Trials::default())
}

/// Returns the runs of `mode` as the capacity search sees them: its run at the required load,
/// followed by its short runs at other rates.
pub(crate) fn trials(record: &Record, need: &Need, mode: &ModeVerdict) -> Vec<Trial> {
    let steps = record.short_steps.iter().filter(|trial| trial.durability == mode.durability);
    Trial::of(need, mode, false, 0.0).into_iter().chain(steps.cloned()).collect()
}

/// Yields the measurements of each run of the durability `mode` at the required load (`--need`),
/// with the workload that they belong to.
fn cells<'a>(survey: &'a Survey, mode: &str) -> impl Iterator<Item = (Part, &'a Cell)> {
    let of = |part| Some((part, find(survey, part, |factors| factors.durability == mode)?));
    [Part::Need, Part::Again].map(of).into_iter().flatten()
}

/// Returns the verdict on `durability` that `survey.json` stored.
fn stored_mode<'a>(record: &'a Record, durability: &str) -> Option<&'a ModeVerdict> {
    record.summary.verdict.as_ref()?.modes.iter().find(|mode| mode.durability == durability)
}

fn run<'a>(survey: &'a Survey, part: Part, cell: &'a Cell) -> Option<Run<'a>> {
    let record = &survey.record;
    let result = survey.result(part)?;
    let repeat = cell.repeats.first()?;
    let planned = duration_from_str(result.workload.load.get("duration")?.as_str()?).ok()?;
    let need = record.need_of(part)?;
    let planned_s = planned.as_secs_f64();
    Some(Run { need, record, result, cell, repeat, planned_s })
}

/// Returns each rate at which `mode` was measured, in records per second and in ascending order,
/// with its p50.
pub(crate) fn p50_by_rate(survey: &Survey, mode: &str) -> Vec<(f64, Figure)> {
    let own = cells(survey, mode).flat_map(|(_, cell)| Slice::all(Some(cell))).flatten();
    let trials = survey.record.trials.iter().filter(|slice| slice.durability == mode).cloned();
    let mut by_rate = BTreeMap::<u64, Vec<Slice>>::new();
    own.chain(trials)
        .for_each(|slice| by_rate.entry(slice.rate_per_s as u64).or_default().push(slice));
    let p50 = |slices: &[Slice]| Figure::of(&slices.iter().map(Slice::p50_ms).collect::<Vec<_>>());
    by_rate.iter().filter_map(|(rate, slices)| Some((*rate as f64, p50(slices)?))).collect()
}

/// Returns the verdict on the `run` of one durability mode. `trials` has the outcomes of any later
/// runs that tested the advice after a failure: the preset `fast`, and a lighter load.
fn judged(survey: &Survey, durability: &str, run: Option<Run<'_>>, trials: Trials) -> ModeVerdict {
    let record = &survey.record;
    let Finding { outcome, reason, advice } =
        record.foregone.clone().unwrap_or_else(|| Finding::inconclusive("it was not run"));
    let unrun = ModeVerdict {
        durability: durability.to_owned(),
        outcome,
        reason,
        advice,
        is_search_unfinished: true,
        ..ModeVerdict::default()
    };
    let Some((run, tail)) = run.and_then(|run| Some((run, Tail::of(run.cell)?))) else {
        return unrun;
    };

    let mut evidence = Evidence::of(survey, run, &tail);
    whole::add_queues(record, &mut evidence);
    let decision = Decision::of(record, &evidence);
    let (changes, next) = match decision.outcome {
        Outcome::Fails => (advice::to_hold(record, &evidence, &decision, trials), None),
        _ => (Vec::new(), advice::to_decide(&evidence, &decision)),
    };

    let words = |change: &Change| reasons::change(record, run.need, change);
    let hopeful = changes.iter().filter(|(_, effect)| !effect.falls_short());
    let advice = hopeful.map(|(change, _)| change).chain(&next).map(words);
    let enough = changes.iter().find(|(_, effect)| effect.is_enough());
    let remedy = changes
        .iter()
        .map(|(change, _)| change)
        .chain(&next)
        .find(|change| matches!(change, Change::Remedy(_)));
    let explanation = Explanation::of(&evidence, &decision, remedy.map(words));
    ModeVerdict {
        limited_by: explanation.limited_by(),
        explanation: Some(explanation),
        outcome: decision.outcome,
        reason: reasons::reason(&evidence, &decision),
        advice: advice.reduce(|first, second| format!("{first}, or {second}")),
        sufficient_advice: enough.map(|(change, _)| words(change)),
        changes,
        p99_ms: tail.bounded(0.99),
        is_marked: is_marked(Some(run.cell)),
        run: Some(described(run, &tail, evidence, decision)),
        ..unrun
    }
}

/// Returns the run with the worse outcome or, if the outcomes agree, with the higher p99.
fn worse(one: ModeVerdict, other: ModeVerdict) -> ModeVerdict {
    let rank = |mode: &ModeVerdict| (mode.outcome, mode.p99_ms.map(|p99| p99.value));
    if rank(&other) > rank(&one) { other } else { one }
}

fn mode(survey: &Survey, need: &Need, durability: &str, trials: Trials) -> ModeVerdict {
    let runs = cells(survey, durability).filter_map(|(part, cell)| run(survey, part, cell));
    let each = runs.map(|run| judged(survey, durability, Some(run), trials));
    let mut mode = each.reduce(worse).unwrap_or_else(|| judged(survey, durability, None, trials));
    let record = &survey.record;
    let stored = stored_mode(record, durability);
    if let Some(capacity) = &record.capacity {
        mode.highest_bytes_per_s = capacity.holds_bytes_per_s;
        mode.exceeded_at_bytes_per_s = capacity.fails_bytes_per_s;
        mode.is_search_unfinished = capacity.is_at_least;
        mode.limited_by = capacity.limiting_trial().and_then(Trial::limited_by);
    } else if record.short_steps.len() < record.trials.len()
        && let Some(stored) = stored
    {
        // An earlier release searched with short repeats (slices), which the current rules cannot
        // judge, so copy its stored answer.
        mode.highest_bytes_per_s = stored.highest_bytes_per_s;
        mode.exceeded_at_bytes_per_s = stored.exceeded_at_bytes_per_s;
        mode.is_search_unfinished = stored.is_search_unfinished;
        mode.limited_by = mode.limited_by.or_else(|| stored.limited_by.clone());
    } else if record.profile().has_own_brokers {
        let all = self::trials(record, need, &mode);
        let Bracket { lower, upper, .. } = Bracket::of(&all);
        mode.highest_bytes_per_s = lower.map(|trial| trial.bytes_per_s);
        mode.exceeded_at_bytes_per_s = upper.map(|trial| trial.bytes_per_s);
        mode.is_search_unfinished = lower
            .zip(upper)
            .is_none_or(|(lower, upper)| upper.bytes_per_s > SETTLED * lower.bytes_per_s);
        // Earlier releases also measured the maximum throughput, and named its bottleneck.
        let has_maxima = record.results.iter().any(|name| name.contains(MAXIMA_PREFIX));
        mode.limited_by = mode.limited_by.or_else(|| match upper {
            Some(trial) => trial.limited_by(),
            None => stored.filter(|_| has_maxima)?.limited_by.clone(),
        });
    }
    mode.during_rebuild = stored.and_then(|stored| stored.during_rebuild);
    mode
}

fn described(run: Run<'_>, tail: &Tail<'_>, evidence: Evidence, decision: Decision) -> UnbrokenRun {
    let Run { cell, repeat, .. } = run;
    let rolls = evidence.rolls.as_ref();
    let lateness = evidence.lateness.as_ref();
    let counted = |event| cell.client_view().is_none().then(|| per_log(cell, event));
    let record_bytes =
        repeat.counts.sent_batch_bytes as f64 / repeat.counts.sent_records.max(1) as f64;
    // A run that is far behind schedule is still acknowledging records of its warm-up, so also
    // count by the achieved rate.
    let records =
        (repeat.counts.acknowledged_records as f64).max(repeat.achieved_per_s * repeat.measured_s);
    let late = lateness.map(|lateness| &lateness.late).map(|late| Estimate {
        value: late.share(),
        range: Some((late.at_least(1.0), late.at_most(1.0))),
        rounds: 1,
    });
    UnbrokenRun {
        measured_s: repeat.measured_s,
        late_percent: late.map(|late| late.map(|share| 100.0 * share)),
        p50_ms: if tail.records.is_unanswered_at(0.5) {
            None
        } else {
            tail.records.quantile_ms(0.5)
        },
        worst_ms: tail.worst_ms(),
        cause: evidence.shares.main_cause().map(|cause| cause.name().to_owned()),
        slowest_stage: evidence.wait.map(|wait| wait.words().to_owned()),
        rarest_stall_s: repeat.measured_s / STALLS_EXPECTED,
        written_bytes: f64::from(run.record.replicas())
            * records
            * record_bytes.max(f64::from(run.need.record_bytes) / run.cell.compression_ratio()),
        rolls_per_log: counted(Counter::Rolls).or(rolls.map(|rolls| rolls.met)),
        deletions_per_log: counted(Counter::Deletions),
        segment_bytes: rolls.map(|rolls| rolls.segment_bytes),
        has_scaled_segments: rolls.is_some_and(Rolls::is_shrunken),
        late_brokers: cell.client_view().and_then(|view| LateBrokers::of(&view.leaders)),
        client_view: cell.client_view().cloned(),
        unanswered_percent: 100.0 * tail.records.missing_share(),
        unseen_late_percent: rolls.and(lateness).map(|lateness| 100.0 * lateness.unseen_share),
        has_few_stalls: tail.is_decided_by_few_stalls(0.99),
        end_to_end_p99_ms: repeat.consumed.percentiles_ns.get("p99").map(|ns| *ns as f64 / 1e6),
        end_to_end_worst_ms: repeat.consumed.max_ns.map(|ns| ns as f64 / 1e6),
        account: evidence.account.clone(),
        drive_sustained: evidence.sustained,
        evidence,
        decision,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Outcome::{Fails, Holds, Inconclusive};

    #[test]
    fn the_worse_run_has_the_worse_outcome_or_else_the_higher_p99() {
        let run = |(outcome, p99_ms): (Outcome, Option<f64>)| ModeVerdict {
            outcome,
            p99_ms: p99_ms.map(|value| Estimate { value, range: None, rounds: 1 }),
            ..ModeVerdict::default()
        };
        for (better, expected) in [
            ((Holds, Some(9.0)), (Inconclusive, None)),
            ((Inconclusive, Some(9.0)), (Fails, Some(5.0))),
            ((Holds, Some(5.0)), (Holds, Some(9.0))),
        ] {
            for found in [worse(run(better), run(expected)), worse(run(expected), run(better))] {
                assert_eq!((found.outcome, found.p99_ms.map(|p99| p99.value)), expected);
            }
        }
    }
}
