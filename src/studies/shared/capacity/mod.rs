//! Searches for the highest load that a system sustains, by running a series of verdicts at
//! different rates.
//!
//! Each run becomes a [`trial`]. A trial is either a *short step*, which only guides the search, or
//! a *whole run*, which is long enough for the outcome HOLDS. A [`bracket`] combines the trials
//! into bounds, [`search`] chooses the next load from those, and [`series`] runs the loads on a
//! machine or a cluster. The survey that is stored is the verdict on the load that held, with a
//! [`Capacity`] in its record.

pub(crate) mod bracket;
pub(crate) mod plateau;
pub(crate) mod search;
pub(crate) mod series;
pub(crate) mod trial;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::bracket::Bracket;
use self::plateau::Plateau;
use self::trial::Trial;
use super::need::{Need, Outcome};
use super::stored::Record;
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::schema::RunResult;
use crate::studies::drive::harm::Sign;

/// If the load that failed exceeds the load that held by more than this factor, an undecided search
/// reports its capacity only as a lower bound.
const LOWER_BOUND_ONLY_FACTOR: f64 = 2.0;

/// The options of a capacity search (`--need max`).
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Goal {
    /// The highest load to try (`--up-to`), in bytes per second; null if there is no limit.
    pub(crate) up_to_bytes_per_s: Option<f64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Capacity {
    #[serde(flatten)]
    pub(crate) goal: Goal,
    /// The highest load, in bytes per second, that held in a full-length run.
    pub(crate) holds_bytes_per_s: Option<f64>,
    /// The lowest load, in bytes per second, that failed twice, or that failed once because of an
    /// identified limit.
    pub(crate) fails_bytes_per_s: Option<f64>,
    /// Whether the capacity is only a lower bound, because something other than the brokers ended
    /// the search.
    pub(crate) is_at_least: bool,
    /// Why the search ended.
    pub(crate) ended_by: End,
    /// The runs of the search, in chronological order.
    pub(crate) trials: Vec<Trial>,
    /// The loads that were stopped, or not started, to protect a cluster's other clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) stops: Vec<Stop>,
    /// The runs that failed or stalled once, but did better when repeated. These are not listed in
    /// `trials`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) events: Vec<Trial>,
    /// A run that failed or stalled, and that could not be repeated before the search ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unconfirmed: Option<Trial>,
    /// Set if several loads missed the latency limit with about the same p99.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) plateau: Option<Plateau>,
    /// The result of the load that failed, which is stored in a file of its own.
    #[serde(skip)]
    pub(crate) failing_run: Option<Arc<RunResult>>,
}

/// A load that was stopped, or not started, to protect a cluster's other clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Stop {
    /// The load, in bytes per second.
    pub(crate) bytes_per_s: f64,
    /// What the safety checks observed.
    pub(crate) sign: Sign,
}

/// Why a search tried no further load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// The load that holds and the load that fails are close together.
    Settled,
    /// The loads between the one that holds and the one that fails were inconclusive.
    Undecided,
    /// Not even the lightest load held.
    Lightest,
    /// Only a very light load held, far below a range of loads that all missed the latency limit
    /// alike, so the capacity was not worth narrowing down.
    Trickle,
    /// The load generator or its network could not send more.
    Driver,
    UpTo,
    Budget,
    MaxWrite,
    Space,
    Interrupt,
    /// A run could not start or did not finish.
    Error,
    /// A heavier load was stopped twice to protect the cluster's other clients.
    OtherClients,
    /// The cluster did not recover.
    Unhealthy,
}

impl Capacity {
    /// Returns the run of the search that did not pass and whose evidence names what limits the
    /// capacity.
    pub(crate) fn limiting_trial(&self) -> Option<&Trial> {
        let Bracket { upper, failed, .. } = Bracket::of(&self.trials);
        if self.ended_by == End::Driver {
            upper
        } else {
            failed.or(upper.filter(|trial| !trial.passes))
        }
    }

    fn of(goal: Goal, trials: Vec<Trial>, ended_by: End) -> Capacity {
        let bracket = Bracket::of(&trials);
        let [holds_bytes_per_s, fails_bytes_per_s] =
            [bracket.held, bracket.failed].map(|trial| trial.map(|trial| trial.bytes_per_s));
        let is_at_least = match ended_by {
            End::Settled | End::Lightest => false,
            End::Undecided => {
                fails_bytes_per_s > holds_bytes_per_s.map(|load| LOWER_BOUND_ONLY_FACTOR * load)
            }
            _ => true,
        };
        Capacity {
            goal,
            holds_bytes_per_s,
            fails_bytes_per_s,
            is_at_least,
            ended_by,
            trials,
            stops: Vec::new(),
            events: Vec::new(),
            unconfirmed: None,
            plateau: None,
            failing_run: None,
        }
    }

    /// Returns the trial whose run is stored: the heaviest that held, or else the last at the
    /// lightest load.
    pub(crate) fn stored_trial(&self) -> Option<&Trial> {
        let lightest =
            self.trials.iter().rev().min_by(|a, b| a.bytes_per_s.total_cmp(&b.bytes_per_s));
        Bracket::of(&self.trials).held.or(lightest)
    }

    /// Returns whether the cluster or a run broke down before the search had ended. A load that held
    /// before then says nothing about the cluster as it is now.
    pub(crate) fn has_broken_down(&self) -> bool {
        matches!(self.ended_by, End::Error | End::Unhealthy)
    }

    pub(crate) fn outcome(&self) -> Outcome {
        match self.stored_trial() {
            _ if self.has_broken_down() => Outcome::Inconclusive,
            _ if self.holds_bytes_per_s.is_some() => Outcome::Holds,
            Some(trial) if self.ended_by == End::Lightest && trial.outcome == Outcome::Fails => {
                Outcome::Fails
            }
            _ => Outcome::Inconclusive,
        }
    }

    /// Returns the last trial of each load, the lightest first.
    pub(crate) fn by_load(&self) -> Vec<&Trial> {
        let each = self.trials.iter().map(|trial| (trial.bytes_per_s as u64, trial));
        each.collect::<BTreeMap<_, _>>().into_values().collect()
    }
}

impl Record {
    /// Returns the capacity that `gate` and `trend` track, or the reason why this search has none.
    /// Returns `None` if the survey is not a capacity search.
    pub(crate) fn capacity_figure(&self) -> Option<Result<CapacityFigure, &'static str>> {
        let capacity = self.capacity.as_ref()?;
        let need = self.need.as_ref()?;
        if capacity.ended_by == End::Interrupt || capacity.has_broken_down() {
            return Some(Err("its search ended early"));
        }
        if capacity.outcome() == Outcome::Inconclusive {
            return Some(Err("its search found no load that holds"));
        }
        let Need { p99_ms, record_bytes, acks, linger_us, durability, setup, .. } = need;
        let asked = serde_json::json!({
            "--p99": p99_ms,
            "--up-to": capacity.goal.up_to_bytes_per_s,
            "--partitions": self.partitions(),
            "--record-bytes": record_bytes,
            "--linger": linger_us,
            "--shards": self.plan.shards,
            "--replication-factor": self.replicas(),
            "--min-isr": self.min_isr(),
            "--producers": setup.producers.count,
        });
        let mut settings = self.settings.clone();
        settings
            .extend(setup.producers.keys().into_iter().map(|(key, value)| (key.to_owned(), value)));
        settings
            .extend(asked.as_object()?.iter().map(|(key, value)| (key.clone(), value.to_string())));
        settings.extend(
            need.end_to_end_p99_ms.map(|ms| ("--end-to-end-p99".to_owned(), ms.to_string())),
        );
        settings.extend(
            setup
                .producers
                .payload_digest
                .clone()
                .map(|digest| ("payload_file".to_owned(), digest)),
        );
        let topic = self.cluster.as_ref().and_then(|cluster| cluster.topic_description());
        settings.extend(topic.map(|description| ("topic".to_owned(), description)));
        let per_s = |bytes_per_s: f64| bytes_per_s / f64::from(*record_bytes);
        Some(Ok(CapacityFigure {
            name: format!(
                "{}: capacity at acks={acks} {}",
                self.profile().workload_name,
                durability.join(",")
            ),
            settings,
            holds_per_s: per_s(capacity.stored_trial()?.bytes_per_s),
            fails_per_s: capacity.fails_bytes_per_s.map(per_s),
        }))
    }
}
