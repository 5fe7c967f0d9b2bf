//! Reduces the verdict on one load to the facts that the capacity search needs.

use serde::{Deserialize, Serialize};

use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::observed::keeps_up;
use crate::studies::shared::findings::verdict::ModeVerdict;
use crate::studies::shared::judge::LATE_FRACTION_MAX;
use crate::studies::shared::judge::evidence::Flaw;
use crate::studies::shared::judge::queues::Queue;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions::reasons::Explanation;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Trial {
    /// The brokers' durability mode.
    pub(crate) durability: String,
    /// The load, in bytes per second.
    pub(crate) bytes_per_s: f64,
    /// Whether the run was planned to be long enough for the outcome HOLDS. Otherwise it is a short
    /// step, which only guides the search.
    pub(crate) is_whole: bool,
    /// The measured time, in seconds.
    pub(crate) measured_s: f64,
    /// Whether the load holds.
    pub(crate) outcome: Outcome,
    /// The reason for the outcome, in words.
    pub(crate) reason: String,
    /// What the records were observed to wait for. Null if the run neither failed nor had a late
    /// record.
    pub(crate) cause: Option<String>,
    /// What was busy, and what limited the load.
    pub(crate) explanation: Option<Explanation>,
    /// The stage in which the records near the p99 spent the most time. Set only if no backlog (of
    /// producers, followers, consumers or the disk) grew.
    pub(crate) slowest_stage: Option<String>,
    /// The median time until a record was acknowledged, in milliseconds.
    pub(crate) p50_ms: Option<f64>,
    /// The p99 of the time until a record was acknowledged, in milliseconds.
    pub(crate) p99_ms: Option<f64>,
    /// The p99 of the time until a consumer had a record, in milliseconds.
    pub(crate) end_to_end_p99_ms: Option<f64>,
    /// What the client observed of the brokers. Set only for a load that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_view: Option<ClientView>,
    /// Whether the run must be repeated, because a temporary disturbance may be why it did not
    /// pass.
    #[serde(skip)]
    pub(super) needs_repeat: bool,
    /// Whether no observed backlog grew during the run.
    #[serde(skip)]
    pub(super) is_level: bool,
    /// Whether the p99 is a lower bound, because records were never acknowledged.
    pub(crate) is_p99_higher: bool,
    /// Whether the load held or, in a run that was too short for that outcome, showed no sign of
    /// overload apart from at most one stall.
    pub(crate) passes: bool,
    /// Whether the load generator or its network may have held the load back.
    pub(crate) is_driver_bound: bool,
    /// The throughput, in bytes per second, that the system achieved while it was overloaded and a
    /// queue grew.
    pub(crate) limit_bytes_per_s: Option<f64>,
    /// The seconds since the previous trial ended.
    pub(crate) took_s: f64,
    /// The bytes that were acknowledged during `took_s`.
    pub(crate) acknowledged_bytes: f64,
    /// The upper bound of the fraction of records that stalls and segment rolls make late. Set only
    /// if those, and not a throughput limit, are the problem.
    #[serde(skip)]
    pub(super) stalled_share: Option<f64>,
    /// The bytes that a run must send in order to include segment rolls, if the estimated cost of
    /// unobserved rolls would leave it inconclusive. Otherwise 0.
    #[serde(skip)]
    pub(super) rolls_bytes: f64,
}

impl Trial {
    /// Names the bottleneck, if one was identified. See [`Explanation::named_limit`].
    pub(crate) fn named_limit(&self) -> Option<String> {
        self.explanation.as_ref()?.named_limit()
    }

    /// Returns the text for the column "limited by". Earlier releases stored only a symptom.
    pub(crate) fn limited_by(&self) -> Option<String> {
        match &self.explanation {
            Some(explanation) => explanation.limited_by(),
            None => self.cause.clone(),
        }
    }

    /// Builds the trial from the verdict `mode`. Returns `None` if the load was not run.
    pub(crate) fn of(
        need: &Need,
        mode: &ModeVerdict,
        is_whole: bool,
        took_s: f64,
    ) -> Option<Trial> {
        let run = mode.run.as_ref()?;
        let evidence = &run.evidence;
        let lateness = run.evidence.lateness.as_ref();
        let queues = evidence.queues();
        let is_level = queues.iter().all(|queue| matches!(queue, Queue::Level | Queue::Unseen));
        let is_throttled =
            run.client_view.as_ref().is_some_and(|view| view.throttled_responses > 0);
        let is_in_time = lateness
            .is_none_or(|lateness| lateness.late.share_without_largest() <= LATE_FRACTION_MAX);
        let decision = &run.decision;
        let would_recur = decision.would_recur(evidence, is_whole);
        let is_clean = is_level && is_in_time && !is_throttled && decision.excuse.is_none();
        let unseen_share = lateness.map_or(0.0, |lateness| lateness.unseen_share);
        let has_stalls = evidence.shares.main_cause().is_some() || unseen_share > LATE_FRACTION_MAX;
        // A throttled client gets less than its quota until it has made up for its burst, so its
        // throughput does not show the limit.
        let has_limit = !is_throttled
            && queues.iter().any(|queue| matches!(queue, Queue::Grew(_)))
            && evidence.final_bytes_per_s > 0.0
            && !keeps_up(evidence.final_bytes_per_s / need.bytes_per_s);
        Some(Trial {
            durability: mode.durability.clone(),
            bytes_per_s: need.bytes_per_s,
            is_whole,
            measured_s: run.measured_s,
            outcome: mode.outcome,
            reason: mode.reason.clone(),
            explanation: mode.explanation.clone(),
            cause: decision.symptom.clone(),
            slowest_stage: if is_level { run.slowest_stage.clone() } else { None },
            end_to_end_p99_ms: run.end_to_end_p99_ms,
            client_view: run.client_view.clone().filter(|_| mode.outcome == Outcome::Fails),
            needs_repeat: match mode.outcome {
                Outcome::Fails => !would_recur,
                Outcome::Inconclusive => !is_clean && evidence.standstill.is_some() && !would_recur,
                Outcome::Holds => false,
            },
            is_level,
            p50_ms: run.p50_ms,
            p99_ms: mode.p99_ms.map(|p99| p99.value),
            is_p99_higher: mode.p99().is_some_and(|p99| p99.lower_bound),
            passes: match mode.outcome {
                Outcome::Holds => true,
                Outcome::Inconclusive => {
                    !is_whole
                        && is_clean
                        && !matches!(
                            evidence.flaw,
                            Some(Flaw::EndedEarly(_) | Flaw::Stopped(_) | Flaw::Differs(_))
                        )
                }
                Outcome::Fails => false,
            },
            is_driver_bound: decision.is_driver_bound(),
            limit_bytes_per_s: has_limit.then_some(evidence.final_bytes_per_s),
            took_s,
            acknowledged_bytes: need.bytes_per_s
                * run.measured_s
                * (1.0 - run.unanswered_percent / 100.0),
            stalled_share: match lateness {
                Some(lateness) if has_stalls && (is_level || !is_in_time) && !has_limit => {
                    Some(lateness.late.at_most(1.0) + unseen_share)
                }
                _ => None,
            },
            rolls_bytes: match &evidence.rolls {
                Some(rolls) if unseen_share > LATE_FRACTION_MAX / 2.0 && !rolls.is_shrunken() => {
                    need.bytes_per_s * rolls.sufficient_run_s()
                }
                _ => 0.0,
            },
        })
    }
}
