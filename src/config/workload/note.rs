//! Notes on a workload's settings, which are printed before a run and stored with its result.

use std::fmt;

/// Something about a workload's settings that readers of its results must know.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Note {
    /// A setting was chosen for the workload, or has no effect.
    Setting(String),
    /// A key that the workload leaves out has another default, because the workload runs Kafka.
    KafkaDefault {
        /// The key, as `table.key`.
        key: &'static str,
        /// The default and the reason for it.
        default: String,
    },
    /// The results are not those of the usual setup.
    Distortion {
        /// What differs, in a few words.
        brief: String,
        /// What follows from the difference.
        detail: &'static str,
    },
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Setting(text) => f.write_str(text),
            Note::KafkaDefault { key, default } => {
                write!(f, "change of method with Kafka: {key} defaults to {default}")
            }
            Note::Distortion { brief, detail } => write!(f, "{brief}: {detail}"),
        }
    }
}
