//! Finds the brokers whose partitions were late, from what each acknowledged as a leader.

use serde::{Deserialize, Serialize};

use crate::results::client_view::LeaderRecords;
use crate::survey::judge::LATE_SHARE_MAX;

/// Brokers stand out if their late share is this multiple of every other's. It is chosen so that each
/// share may be wrong by the factor of two at which verdicts are calibrated.
const GAP: f64 = 4.0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::survey) struct LateBrokers {
    pub(in crate::survey) brokers: Vec<i32>,
    /// The late records among those that they acknowledged, and the same for the other brokers.
    pub(in crate::survey) late_percent: f64,
    pub(in crate::survey) others_late_percent: f64,
}

impl LateBrokers {
    /// `None` if no broker exceeded the allowed share, or all were alike.
    pub(in crate::survey) fn of(leaders: &[LeaderRecords]) -> Option<LateBrokers> {
        let mut leaders =
            Vec::from_iter(leaders.iter().copied().filter(|leader| leader.records > 0));
        leaders.sort_by(|a, b| late_share(&[*b]).total_cmp(&late_share(&[*a])));
        let stands_out = |pair: &[LeaderRecords]| {
            late_share(&pair[..1]) > LATE_SHARE_MAX.max(GAP * late_share(&pair[1..]))
        };
        let (late, others) = leaders.split_at(leaders.windows(2).position(stands_out)? + 1);
        Some(LateBrokers {
            brokers: late.iter().map(|leader| leader.broker).collect(),
            late_percent: 100.0 * late_share(late),
            others_late_percent: 100.0 * late_share(others),
        })
    }

    /// `broker 2`, or `brokers 2, 5`
    pub(in crate::survey) fn names(&self) -> String {
        let ids = Vec::from_iter(self.brokers.iter().map(i32::to_string));
        format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
    }
}

fn late_share(leaders: &[LeaderRecords]) -> f64 {
    let late: f64 = leaders.iter().map(|leader| leader.late_records as f64).sum();
    late / leaders.iter().map(|leader| leader.records as f64).sum::<f64>()
}
