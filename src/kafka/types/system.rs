//! The system under test.

/// A system whose nodes a run can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SystemKind {
    /// ackmark's own nodes.
    Ackmark,
    /// Apache Kafka's nodes.
    Kafka,
}

impl SystemKind {
    /// Every variant with its name on the command line.
    pub const ALL: [(&'static str, SystemKind); 2] =
        [("ackmark", SystemKind::Ackmark), ("kafka", SystemKind::Kafka)];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            SystemKind::Ackmark => "ackmark",
            SystemKind::Kafka => "kafka",
        }
    }
}
