//! Timelines, which distinguish a metadata log from one that was restored from a backup and has
//! grown again.
//!
//! Offsets and Raft terms repeat after a restore. Each active controller therefore begins its first
//! batch with a random timeline id, and the metadata keeps every id with the offset at which it
//! began. If two logs have a record at the same offset on the same timeline, they are equal up to
//! that offset.
//!
//! The ids are stored as configuration values of broker -1, which no request can change and earlier
//! releases ignore.

use super::lineage::{Lineage, Takeover};
use super::{ClusterMetadata, ConfigResource, Record};
use crate::kafka::types::{BrokerId, LeaderEpoch, Offset};

const RESOURCE: ConfigResource = ConfigResource::Broker(BrokerId(-1));
/// The prefix of the configuration key that stores the id of a timeline (the records that one
/// active controller wrote). The timeline's first offset follows, zero-padded so that the keys sort
/// by offset.
const KEY_PREFIX: &str = "ackmark.timeline.";
/// The prefix of the configuration key that stores the wall-clock time at which a controller took
/// over. The offset of that controller's first record follows.
const TIME_PREFIX: &str = "ackmark.takeover-ms.";

/// The id of a timeline: the records that one active controller wrote.
///
/// A broker's metadata fetch carries the id in its last fetched epoch. Ids are larger than every
/// Raft term, which other readers put into that field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Timeline(pub(super) i32);

impl Timeline {
    /// The timeline of the records before the first timeline id, which an earlier release wrote.
    pub(crate) const FIRST: Timeline = Timeline(1 << 30);

    pub(crate) fn new(random: u32) -> Timeline {
        Timeline(Timeline::FIRST.0 | (random >> 2).max(1).cast_signed())
    }

    pub(crate) fn to_epoch(self) -> LeaderEpoch {
        LeaderEpoch(self.0)
    }

    /// Returns the metadata record that marks `offset` as the start of this timeline (the records
    /// that one active controller writes).
    pub(crate) fn record(self, offset: Offset) -> Record {
        let name = format!("{KEY_PREFIX}{:020}", offset.0);
        Record::Config { resource: RESOURCE, name, value: Some(self.0.to_string()) }
    }

    /// Returns the metadata record that stores `began_ms`, the wall-clock time at which a
    /// controller took over. `offset` is that of the controller's first record.
    pub(crate) fn time_record(offset: Offset, began_ms: i64) -> Record {
        let (name, value) = (time_key(offset), Some(began_ms.to_string()));
        Record::Config { resource: RESOURCE, name, value }
    }

    /// Returns whether `record` marks a controller's takeover, with either its timeline id or its
    /// wall-clock time.
    pub(crate) fn owns(record: &Record) -> bool {
        matches!(record, Record::Config { resource, .. } if *resource == RESOURCE)
    }

    /// Returns the timeline that `record` begins, if any.
    pub(crate) fn begun_by(record: &Record) -> Option<Timeline> {
        match record {
            Record::Config { resource, name, value: Some(value) } if *resource == RESOURCE => {
                parse(name, value).map(|(_, timeline)| timeline)
            }
            _ => None,
        }
    }
}

fn time_key(start: Offset) -> String {
    format!("{TIME_PREFIX}{:020}", start.0)
}

fn parse(key: &str, value: &str) -> Option<(Offset, Timeline)> {
    Some((Offset(key.strip_prefix(KEY_PREFIX)?.parse().ok()?), Timeline(value.parse().ok()?)))
}

/// Identifies the contents of a metadata log up to `end`, so that a copy of it can be compared with
/// another log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MetadataMark {
    /// The id of the stretch of the log, written by one active controller, that holds the last
    /// record.
    pub(crate) timeline: Timeline,
    pub(crate) end: Offset,
}

impl MetadataMark {
    /// Returns the timeline id and end offset that a broker's metadata fetch carries, or `None` if
    /// `last_epoch` holds no timeline id, as from an earlier release.
    pub(crate) fn of_fetch(last_epoch: Option<LeaderEpoch>, end: Offset) -> Option<MetadataMark> {
        let epoch = last_epoch.filter(|epoch| epoch.0 >= Timeline::FIRST.0)?;
        Some(MetadataMark { timeline: Timeline(epoch.0), end })
    }
}

impl ClusterMetadata {
    /// Returns each timeline with its first offset, the latest first.
    fn timelines(&self) -> impl Iterator<Item = (Offset, Timeline)> {
        let settings = self.configs.get(&RESOURCE).into_iter().flatten().rev();
        settings.filter_map(|(key, value)| parse(key, value))
    }

    /// Returns the same as [`ClusterMetadata::divergence`], except that a divergence is reported as
    /// [`Lineage::SUPERSEDED`] if the broker has missed a rebuild of this metadata log. `words` is
    /// the broker's encoded history of controller takeovers.
    pub(crate) fn diverging_epoch(
        &self,
        mark: MetadataMark,
        words: &[i32],
    ) -> Option<(LeaderEpoch, Offset)> {
        let diverging = self.divergence(mark)?;
        let lineage = self.lineage();
        let is_superseded = lineage.rebuilt_ms() > lineage.of_other(mark, words).rebuilt_ms();
        Some(if is_superseded { Lineage::SUPERSEDED } else { diverging })
    }

    pub(crate) fn lineage(&self) -> Lineage {
        let takeover = |(start, timeline)| {
            let began = self.config(&RESOURCE, &time_key(start)).and_then(|ms| ms.parse().ok());
            Takeover { start, timeline, began_ms: began.unwrap_or(0) }
        };
        let mut takeovers: Vec<Takeover> = self.timelines().map(takeover).collect();
        takeovers.reverse();
        Lineage { takeovers, end: self.end_offset() }
    }

    /// Returns `None` if this metadata log continues the copy that `mark` describes. Otherwise
    /// returns the diverging epoch for a fetch response: the id of the copy's last timeline (one
    /// controller's records), and the offset at which that ends in this log, or offset 0 if this
    /// log lacks it.
    pub(crate) fn divergence(&self, mark: MetadataMark) -> Option<(LeaderEpoch, Offset)> {
        let mut end = self.end_offset();
        let all = self.timelines().chain([(Offset::ZERO, Timeline::FIRST)]);
        for (start, _) in all.take_while(|(_, timeline)| *timeline != mark.timeline) {
            end = start;
        }
        (end < mark.end).then_some((mark.timeline.to_epoch(), end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `metadata` after `count` more records, on a new timeline if `random` is given.
    fn grown(metadata: &ClusterMetadata, random: Option<u32>, count: usize) -> ClusterMetadata {
        let mut grown = metadata.clone();
        let first = random.map(|random| Timeline::new(random).record(grown.end_offset()));
        for record in first.into_iter().chain(vec![Record::ClearElr { topic: None }; count]) {
            grown.take(grown.end_offset(), record).unwrap();
        }
        grown
    }

    #[test]
    fn a_log_continues_its_own_past_and_nothing_else_even_as_a_snapshot() {
        let released = grown(&ClusterMetadata::default(), None, 3);
        let backup = grown(&released, Some(100), 3);
        let later = grown(&backup, None, 1);
        let failed_over = grown(&later, Some(200), 3);
        let restored = grown(&backup, Some(300), 50);
        let emptied = grown(&ClusterMetadata::default(), Some(400), 50);
        let logs = [released, backup, later, failed_over, restored, emptied];
        let pasts: [&[usize]; 6] = [&[0], &[0, 1], &[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 4], &[5]];
        for (log, past) in logs.iter().zip(pasts) {
            let mut snapshot = ClusterMetadata::default();
            snapshot.take_all(log.to_records()).unwrap();
            let continued =
                (0..6).filter(|&at| snapshot.divergence(logs[at].lineage().mark()).is_none());
            assert_eq!(continued.into_iter().collect::<Vec<_>>(), past);
        }
    }
}
