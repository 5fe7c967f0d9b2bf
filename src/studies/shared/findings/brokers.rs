//! Finds the brokers whose partitions were late, from what each acknowledged as a leader.

use serde::{Deserialize, Serialize};

use crate::analysis::results::client_view::LeaderRecords;
use crate::analysis::results::culprit::{GAP, LATE_FRACTION_MAX, late_share};

/// The leaders whose records were late far more often than the others'. The cause may also be a
/// slow follower of theirs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LateBrokers {
    /// The ids of these leaders.
    pub(crate) brokers: Vec<i32>,
    /// The percentage of late records among those that these brokers acknowledged.
    pub(crate) late_percent: f64,
    /// The percentage of late records among those that the other brokers acknowledged.
    pub(crate) others_late_percent: f64,
}

impl LateBrokers {
    /// Finds the leaders that stand out. Returns `None` if no broker had more late records than a
    /// p99 allows, or if all were alike.
    pub(crate) fn of(leaders: &[LeaderRecords]) -> Option<LateBrokers> {
        let mut leaders: Vec<_> =
            leaders.iter().copied().filter(|leader| leader.records > 0).collect();
        leaders.sort_by(|a, b| late_share(&[*b]).total_cmp(&late_share(&[*a])));
        let stands_out = |pair: &[LeaderRecords]| {
            late_share(&pair[..1]) > LATE_FRACTION_MAX.max(GAP * late_share(&pair[1..]))
        };
        let (late, others) = leaders.split_at(leaders.windows(2).position(stands_out)? + 1);
        Some(LateBrokers {
            brokers: late.iter().map(|leader| leader.broker).collect(),
            late_percent: 100.0 * late_share(late),
            others_late_percent: 100.0 * late_share(others),
        })
    }
}
