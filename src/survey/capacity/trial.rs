//! What the judge made of one load, as far as the search needs it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::observed::keeps_up;
use crate::survey::findings::verdict::ModeVerdict;
use crate::survey::judge::LATE_SHARE_MAX;
use crate::survey::judge::evidence::Flaw;
use crate::survey::judge::queues::Queue;
use crate::survey::need::{Need, Outcome};
use crate::survey::questions::reasons::Explanation;

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(in crate::survey) struct Trial {
    pub(in crate::survey) durability: String,
    pub(in crate::survey) bytes_per_s: f64,
    /// Whether it was planned to be long enough to hold. Any other is a short step.
    pub(in crate::survey) is_whole: bool,
    pub(in crate::survey) measured_s: f64,
    pub(in crate::survey) outcome: Outcome,
    pub(in crate::survey) reason: String,
    pub(in crate::survey) cause: Option<String>,
    pub(in crate::survey) explanation: Option<Explanation>,
    /// What the records around the p99 mostly waited for, if every queue was level.
    pub(in crate::survey) slowest_stage: Option<String>,
    pub(in crate::survey) p50_ms: Option<f64>,
    pub(in crate::survey) p99_ms: Option<f64>,
    pub(in crate::survey) end_to_end_p99_ms: Option<f64>,
    /// What the client saw of a load that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::survey) client_view: Option<ClientView>,
    /// Whether a passing disturbance may be why it did not pass.
    #[serde(skip)]
    pub(super) needs_repeat: bool,
    /// Whether every queue was level.
    #[serde(skip)]
    pub(super) is_level: bool,
    /// Whether the p99 is a lower bound, because records were never acknowledged.
    pub(in crate::survey) is_p99_higher: bool,
    /// Whether it held or, as a short step, showed nothing against its load but perhaps one stall.
    pub(in crate::survey) passes: bool,
    /// Whether the driver or its network may have held the load back.
    pub(in crate::survey) is_driver_bound: bool,
    /// What the system passed on while a queue grew.
    pub(in crate::survey) limit_bytes_per_s: Option<f64>,
    /// The time since the previous trial ended, and the load that was acknowledged in it.
    pub(in crate::survey) took_s: f64,
    pub(in crate::survey) acknowledged_bytes: f64,
    /// The upper bound of the share of its records that stalls and rolls make late, if they were its fault.
    #[serde(skip)]
    pub(super) stalled_share: Option<f64>,
    /// The load that a run needs for meeting its rolls, if their bound would leave it undecided.
    #[serde(skip)]
    pub(super) rolls_bytes: f64,
}

impl Trial {
    /// See [`Explanation::named_limit`].
    pub(in crate::survey) fn named_limit(&self) -> Option<String> {
        self.explanation.as_ref()?.named_limit()
    }

    /// Returns the text for the column "limited by". Earlier releases stored only a symptom.
    pub(in crate::survey) fn limited_by(&self) -> Option<String> {
        match &self.explanation {
            Some(explanation) => explanation.limited_by(),
            None => self.cause.clone(),
        }
    }

    /// `None` if the load was not run.
    pub(in crate::survey) fn of(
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
        let is_in_time =
            lateness.is_none_or(|it| it.late.share_without_largest() <= LATE_SHARE_MAX);
        let decision = &run.decision;
        let would_recur = decision.would_recur(evidence, is_whole);
        let is_clean = is_level && is_in_time && !is_throttled && decision.excuse.is_none();
        let unseen_share = lateness.map_or(0.0, |it| it.unseen_share);
        let has_stalls = evidence.shares.main_cause().is_some() || unseen_share > LATE_SHARE_MAX;
        // A throttled client gets less than its quota until it has made up for its burst.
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
                        && !matches!(evidence.flaw, Some(Flaw::EndedEarly(_) | Flaw::Stopped(_)))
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
                Some(it) if has_stalls && (is_level || !is_in_time) && !has_limit => {
                    Some(it.late.at_most(1.0) + unseen_share)
                }
                _ => None,
            },
            rolls_bytes: match &evidence.rolls {
                Some(rolls) if unseen_share > LATE_SHARE_MAX / 2.0 && !rolls.is_shrunken() => {
                    need.bytes_per_s * rolls.sufficient_run_s()
                }
                _ => 0.0,
            },
        })
    }
}
