//! The lineage of a metadata log: the sequence of its timelines, by which brokers' copies of the
//! log are compared. A timeline is the stretch of the log that one active controller wrote.
//!
//! A log forks only when the controllers are restored from a backup or emptied, and offsets cannot
//! be compared beyond a fork. The branch with the latest rebuild from a broker's copy counts as the
//! cluster's history. Without a rebuild, it is the branch that stayed longer on the last common
//! timeline or, if both left it at the same offset, the one that did so earlier.

use std::cmp::Reverse;

use super::timeline::{MetadataMark, Timeline};
use crate::kafka::types::{LeaderEpoch, Offset};

/// The maximum number of controller takeovers that a broker lists when it describes its metadata; a
/// longer list is omitted. At five integers per takeover, this stays far below the limit on a
/// request's elements.
const TAKEOVERS_SENT_MAX: usize = 10_000;

/// The placeholder for `Takeover::began_ms` that marks a rebuild of the metadata from a broker's
/// copy. A real time cannot be used, because all voters must write identical records.
pub(super) const REBUILD_MS: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Takeover {
    pub(super) start: Offset,
    pub(super) timeline: Timeline,
    /// The wall-clock time at which this controller took over, in milliseconds, or 0 if the release
    /// that wrote it did not record that. `REBUILD_MS` marks a metadata rebuild.
    pub(super) began_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The controller takeovers in the metadata log, earliest first. Each began a new stretch of
    /// the log with its own id (a timeline).
    pub(super) takeovers: Vec<Takeover>,
    pub(crate) end: Offset,
}

impl Lineage {
    pub(crate) const EMPTY: Lineage = Lineage { takeovers: Vec::new(), end: Offset::ZERO };

    /// The diverging epoch and offset with which a controller answers the metadata fetch of a
    /// broker that has missed a metadata rebuild. No stretch of the metadata log has this epoch.
    pub(crate) const SUPERSEDED: (LeaderEpoch, Offset) = (LeaderEpoch(0), Offset::ZERO);

    pub(crate) fn mark(&self) -> MetadataMark {
        let timeline = self.takeovers.last().map_or(Timeline::FIRST, |last| last.timeline);
        MetadataMark { timeline, end: self.end }
    }

    /// Returns a key that ranks this copy of the metadata log among the copies in `all`. The copy
    /// with the highest key is the one to rebuild the controllers from.
    ///
    /// A log ranks above its own prefixes. After a fork, the branch that counts as the cluster's
    /// history (see the module's comment) ranks above the other branches. If branches have no
    /// recorded start times, the one that more copies in `all` have taken ranks higher.
    pub(crate) fn rank(&self, all: &[&Lineage]) -> impl Ord + use<> {
        let steps = self.takeovers.iter().enumerate().map(|(index, takeover)| {
            let sharing = all.iter().filter(|other| other.takeovers.get(index) == Some(takeover));
            (takeover.start, Some((Reverse(takeover.began_ms), sharing.count(), takeover.timeline)))
        });
        (self.rebuilt_ms(), steps.chain([(self.end, None)]).collect::<Vec<_>>())
    }

    pub(crate) fn ends_in_rebuild(&self) -> bool {
        self.takeovers.last().is_some_and(|last| last.began_ms == REBUILD_MS)
    }

    /// Returns when a controller first became active after the metadata was last rebuilt from a
    /// broker's copy, in wall-clock milliseconds.
    pub(super) fn rebuilt_ms(&self) -> Option<i64> {
        let rebuilds = self.takeovers.windows(2).filter(|pair| pair[0].began_ms == REBUILD_MS);
        rebuilds.map(|pair| pair[1].began_ms).max()
    }

    /// Encodes the history of controller takeovers as five 32-bit integers each, which a broker
    /// sends to describe its copy of the metadata.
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

    /// Decodes another broker's history of controller takeovers from `words`, and from `mark`,
    /// which says where its metadata ends.
    ///
    /// A broker with more than `TAKEOVERS_SENT_MAX` takeovers sends no `words`, and nor does any
    /// fetch but a probe. The last takeover that `mark` names is then looked up in this history
    /// and, if it is not there, assumed to follow it.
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
