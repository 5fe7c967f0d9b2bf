//! The settings of replication through an object store.

/// How a partition's records get to its followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Replication {
    /// Followers fetch the records from the leader.
    Direct,
    /// The leader stores the records as objects, and followers read those.
    RemoteWal,
    /// As `RemoteWal`, and a topic announces every object to all brokers, so that the next leader
    /// knows them.
    RemoteWalTopic,
}

impl Replication {
    /// Every variant with its name.
    pub const ALL: [(&'static str, Replication); 3] = [
        ("direct", Replication::Direct),
        ("remote-wal", Replication::RemoteWal),
        ("remote-wal-topic", Replication::RemoteWalTopic),
    ];

    /// Returns the name used in configuration files and results.
    pub fn name(self) -> &'static str {
        match self {
            Replication::Direct => "direct",
            Replication::RemoteWal => "remote-wal",
            Replication::RemoteWalTopic => "remote-wal-topic",
        }
    }

    /// Returns whether there is an object store.
    pub fn has_store(self) -> bool {
        self != Replication::Direct
    }
}

/// Which records a new leader uploads to the object store again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Republish {
    /// A new leader uploads the records that followers lack, and the whole log if a bucket is lost.
    Comprehensive,
    /// A new leader uploads the records that followers lack and, if a bucket is lost, the whole log
    /// except what tiered storage holds.
    Optimized,
    /// A new leader uploads only the records that followers lack.
    Minimal,
    /// A new leader uploads nothing again, and followers fetch the records that they lack directly
    /// from it.
    None,
}

impl Republish {
    /// Every variant with its name.
    pub const ALL: [(&'static str, Republish); 4] = [
        ("minimal", Republish::Minimal),
        ("none", Republish::None),
        ("comprehensive", Republish::Comprehensive),
        ("optimized", Republish::Optimized),
    ];

    /// Returns the name used in configuration files and results.
    pub fn name(self) -> &'static str {
        Republish::ALL.iter().find(|(_, policy)| *policy == self).map_or("", |(name, _)| name)
    }

    /// Returns the upload policy that applies when a follower lacks records, as opposed to when a
    /// bucket is lost: `None` stays `None`, and every other policy becomes `Minimal`, which uploads
    /// just the lacking records.
    pub fn for_a_follower(self) -> Republish {
        if self == Republish::None { self } else { Republish::Minimal }
    }

    /// Returns whether the policy needs the topic that announces earlier leaders' objects.
    pub fn needs_topic(self) -> bool {
        matches!(self, Republish::Comprehensive | Republish::Optimized)
    }
}

/// The service whose latency a bucket emulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StoreProfile {
    /// No latency is added.
    None,
    /// A store of one zone, such as S3 Express One Zone.
    Express,
    /// A store of a region, such as S3 Standard.
    Standard,
}

impl StoreProfile {
    /// Every variant with its name.
    pub const ALL: [(&'static str, StoreProfile); 3] = [
        ("none", StoreProfile::None),
        ("express", StoreProfile::Express),
        ("standard", StoreProfile::Standard),
    ];

    /// Returns the name used in configuration files and results.
    pub fn name(self) -> &'static str {
        match self {
            StoreProfile::None => "none",
            StoreProfile::Express => "express",
            StoreProfile::Standard => "standard",
        }
    }
}
