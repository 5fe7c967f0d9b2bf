//! How a shard (a broker's event-loop thread) lays out the logs of its partitions on disk.

use super::DurabilityMode;

/// Where an append is made durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LogLayout {
    /// Appends are made durable in the partition's own segment file, as in Kafka: one sync per
    /// partition written.
    #[default]
    Segments,
    /// Batches are stored in a journal that all partitions of one shard (a broker's event-loop
    /// thread) share, so one sync covers all of them. Only batches that outlive their neighbours
    /// are copied to segment files.
    Journal,
}

impl LogLayout {
    /// Every layout, by name.
    pub const ALL: [(&str, LogLayout); 2] =
        [("segments", LogLayout::Segments), ("journal", LogLayout::Journal)];

    /// Returns the name used in configuration files and reports.
    pub fn name(self) -> &'static str {
        LogLayout::ALL[self as usize].0
    }

    /// Returns the layout that `mode` runs with. The page-cache modes do not use a journal.
    pub fn under(self, mode: DurabilityMode) -> LogLayout {
        if mode.is_synced() || mode.is_direct() { self } else { LogLayout::Segments }
    }
}

/// How a segment's space is allocated before appends reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Preparation {
    /// The whole segment is written with zeros first, so every byte is written twice.
    ZeroFill,
    /// fallocate(2) runs ahead of the appends.
    Fallocate,
    /// Appends extend the file, as in Kafka by default.
    Growing,
    /// As `Fallocate`, but the files of expired segments are overwritten instead of freed.
    Recycle,
}

impl Preparation {
    /// Every preparation, by name.
    pub const ALL: [(&str, Preparation); 4] = [
        ("zero-fill", Preparation::ZeroFill),
        ("fallocate", Preparation::Fallocate),
        ("growing", Preparation::Growing),
        ("recycle", Preparation::Recycle),
    ];

    /// Returns the name used in configuration files and reports.
    pub fn name(self) -> &'static str {
        Preparation::ALL[self as usize].0
    }

    /// Returns the way of allocating segment space that a broker uses under the durability `mode`,
    /// unless it is configured otherwise.
    pub fn default_for(mode: DurabilityMode) -> Preparation {
        match mode {
            DurabilityMode::Direct => Preparation::Recycle,
            _ => Preparation::Fallocate,
        }
    }
}

/// How much of a log's unwritten data goes into one commit group: the batches that are written and
/// synced together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupCommit {
    /// The batches that are synced together are limited to one write of at most about 1 MiB.
    Bounded,
    /// All of a log's unwritten batches are synced together, after several writes if necessary.
    Whole,
}

impl GroupCommit {
    pub(crate) const ALL: [(&str, GroupCommit); 2] =
        [("bounded", GroupCommit::Bounded), ("whole", GroupCommit::Whole)];
}

/// When a `page-cache` log has its pages written to the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WriteBack {
    /// A rolled segment is synced, as in Kafka.
    AtRoll,
    /// A rolled segment is synced, but write-back of its pages is already started as they are
    /// appended, so that the sync causes no burst of writes.
    Paced,
}

impl WriteBack {
    pub(crate) const ALL: [(&str, WriteBack); 2] =
        [("at-roll", WriteBack::AtRoll), ("paced", WriteBack::Paced)];
}
