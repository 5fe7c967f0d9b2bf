//! Collects what the safety checks could not observe on a running cluster. A problem there would
//! not have stopped the load, so the user is told.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use crate::analysis::results::culprit::broker_names;

/// The number of consecutive failed readings after which a safety check is reported as not working.
const FAILURES_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum BlindSpot {
    FreeSpace {
        /// The broker's id.
        broker: i32,
    },
    /// The high watermarks of this leader could not be read, so its followers' lag is unknown.
    FollowerLag {
        /// The broker's id.
        broker: i32,
    },
    UnlistedTopics,
    HiddenTopics,
    SlowListing {
        /// The seconds between two listings of the other topics.
        interval_s: u64,
    },
    /// A load ended before its consumers had read everything, so the remaining records were not
    /// checked for other producers' data.
    UnreadRecords,
}

/// Returns the words that complete "the safety checks could not see", or `None` if `spots` is
/// empty.
pub(crate) fn in_words(spots: &[BlindSpot]) -> Option<String> {
    let mut of_space = Vec::new();
    let mut of_lag = Vec::new();
    let mut of_topics = None;
    let mut of_records = None;
    for spot in spots {
        match *spot {
            BlindSpot::FreeSpace { broker } => of_space.push(broker),
            BlindSpot::FollowerLag { broker } => of_lag.push(broker),
            BlindSpot::UnlistedTopics => {
                of_topics = Some("other topics' ISRs, since listing them failed".to_owned());
            }
            BlindSpot::HiddenTopics => {
                of_topics = Some("other topics' ISRs, since this login sees none".to_owned());
            }
            BlindSpot::SlowListing { .. } if spots.contains(&BlindSpot::UnlistedTopics) => {}
            BlindSpot::SlowListing { interval_s } => {
                of_topics = Some(format!(
                    "other topics' ISRs more often than every {interval_s} s, since listing them is slow"
                ));
            }
            BlindSpot::UnreadRecords => {
                of_records =
                    Some("whether other producers wrote any of the records left unread".to_owned());
            }
        }
    }
    let of_brokers =
        |what, ids: Vec<i32>| (!ids.is_empty()).then(|| format!("{what} {}", broker_names(&ids)));
    let parts = [
        of_brokers("the free space of", of_space),
        of_brokers("the followers' lag behind", of_lag),
        of_topics,
        of_records,
    ];
    parts.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}

/// What could not be checked, over all loads. Clones share the same set.
#[derive(Clone, Debug, Default)]
pub(super) struct BlindSpots(Arc<Mutex<BTreeSet<BlindSpot>>>);

impl BlindSpots {
    pub(super) fn add(&self, spot: BlindSpot) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(spot);
    }

    pub(super) fn all(&self) -> Vec<BlindSpot> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().copied().collect()
    }

    pub(super) fn readings_of(&self, spot: BlindSpot) -> Readings {
        Readings { spots: self.clone(), spot, failures: 0 }
    }
}

/// Counts the consecutive failed readings of one safety check.
pub(super) struct Readings {
    spots: BlindSpots,
    spot: BlindSpot,
    failures: u32,
}

impl Readings {
    pub(super) fn count(&mut self, has_seen: bool) {
        self.failures = if has_seen { 0 } else { self.failures + 1 };
        if self.failures == FAILURES_MAX {
            self.spots.add(self.spot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_in_a_row_blind_a_guard_and_each_guard_is_named_once() {
        let spots = BlindSpots::default();
        let mut readings = spots.readings_of(BlindSpot::FreeSpace { broker: 2 });
        [false, false, true, false, false]
            .into_iter()
            .for_each(|has_seen| readings.count(has_seen));
        assert_eq!(in_words(&spots.all()), None);
        readings.count(false);
        spots.add(BlindSpot::FreeSpace { broker: 1 });
        spots.add(BlindSpot::SlowListing { interval_s: 30 });
        spots.add(BlindSpot::SlowListing { interval_s: 26 });
        assert_eq!(
            in_words(&spots.all()).unwrap(),
            "the free space of brokers 1, 2; other topics' ISRs more often than every 30 s, since \
             listing them is slow"
        );
    }
}
