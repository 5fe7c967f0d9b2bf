//! The timelines of a metadata log, by which brokers' copies are compared.
//!
//! Logs fork only when controllers are restored or emptied, and offsets do not compare beyond a fork.
//! The cluster's history is the branch of the latest rebuild. Otherwise it is the one that stayed longer
//! on the last common timeline or, if both left it at one offset, the one that did so first.

use std::cmp::Reverse;

use super::timeline::{MetadataMark, Timeline};
use crate::kafka::types::{LeaderEpoch, Offset};

/// A longer lineage is not sent. Derived: its words stay far below the limit on a request's elements.
const TAKEOVERS_SENT_MAX: usize = 10_000;

/// Stands for the time of a rebuild's own timeline, which all voters must write alike.
pub(super) const REBUILD_MS: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Takeover {
    pub(super) start: Offset,
    pub(super) timeline: Timeline,
    /// 0 if its release did not record the time.
    pub(super) began_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The earliest first.
    pub(super) takeovers: Vec<Takeover>,
    pub(crate) end: Offset,
}

impl Lineage {
    pub(crate) const EMPTY: Lineage = Lineage { takeovers: Vec::new(), end: Offset::ZERO };

    /// The diverging epoch for a broker that has missed a rebuild. No timeline has this epoch.
    pub(crate) const SUPERSEDED: (LeaderEpoch, Offset) = (LeaderEpoch(0), Offset::ZERO);

    pub(crate) fn mark(&self) -> MetadataMark {
        let timeline = self.takeovers.last().map_or(Timeline::FIRST, |last| last.timeline);
        MetadataMark { timeline, end: self.end }
    }

    /// Orders a log above its own past, and the cluster's history above other branches. Between
    /// branches without times, the one that more of `all` have taken ranks higher.
    pub(crate) fn rank(&self, all: &[&Lineage]) -> impl Ord + use<> {
        let steps = self.takeovers.iter().enumerate().map(|(index, takeover)| {
            let sharing = all.iter().filter(|other| other.takeovers.get(index) == Some(takeover));
            (takeover.start, Some((Reverse(takeover.began_ms), sharing.count(), takeover.timeline)))
        });
        (self.rebuilt_ms(), Vec::from_iter(steps.chain([(self.end, None)])))
    }

    pub(crate) fn ends_in_rebuild(&self) -> bool {
        self.takeovers.last().is_some_and(|last| last.began_ms == REBUILD_MS)
    }

    /// When a controller first became active after the latest rebuild.
    pub(super) fn rebuilt_ms(&self) -> Option<i64> {
        let rebuilds = self.takeovers.windows(2).filter(|pair| pair[0].began_ms == REBUILD_MS);
        rebuilds.map(|pair| pair[1].began_ms).max()
    }

    /// Five words for each takeover, which a broker sends beside its mark.
    pub(crate) fn to_words(&self) -> Vec<i32> {
        if self.takeovers.len() > TAKEOVERS_SENT_MAX {
            return Vec::new();
        }
        let words = |&Takeover { start: Offset(start), timeline, began_ms }: &Takeover| {
            [
                timeline.0,
                (start >> 32) as i32,
                start as i32,
                (began_ms >> 32) as i32,
                began_ms as i32,
            ]
        };
        self.takeovers.iter().flat_map(words).collect()
    }

    /// The lineage of a broker that has sent `mark` and `words`. An earlier release sends no words;
    /// its timeline is then looked up in this lineage, and taken for a later one if it is missing.
    pub(crate) fn of_other(&self, mark: MetadataMark, words: &[i32]) -> Lineage {
        let join = |high: i32, low: i32| (i64::from(high) << 32) | i64::from(low.cast_unsigned());
        let takeover = |words: &[i32; 5]| Takeover {
            timeline: Timeline(words[0]),
            start: Offset(join(words[1], words[2])),
            began_ms: join(words[3], words[4]),
        };
        let mut takeovers: Vec<Takeover> = words.as_chunks().0.iter().map(takeover).collect();
        if takeovers.is_empty() && mark.timeline != Timeline::FIRST {
            takeovers.clone_from(&self.takeovers);
            match takeovers.iter().position(|known| known.timeline == mark.timeline) {
                Some(index) => takeovers.truncate(index + 1),
                None => takeovers.push(Takeover {
                    start: self.end,
                    timeline: mark.timeline,
                    began_ms: 0,
                }),
            }
        }
        Lineage { takeovers, end: mark.end }
    }
}
