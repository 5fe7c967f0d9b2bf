//! The brokers that a verdict is about, and the producers that load them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::plan::DEFAULT_SEGMENT_MIB;
use super::segments::MIB;

/// The defaults of `linger.ms`, `batch.size` and `max.in.flight.requests.per.connection` in the Java
/// producer of Kafka 4.
pub(super) const JAVA_LINGER: Duration = Duration::from_millis(5);
pub(super) const JAVA_BATCH_BYTES: u64 = 16 << 10;
pub(super) const JAVA_IN_FLIGHT: u8 = 5;
/// The default of `log.segment.bytes`.
const KAFKA_SEGMENT_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum System {
    #[default]
    Ackmark,
    Kafka,
    /// A cluster that was started elsewhere.
    #[value(skip)]
    Existing,
}

impl System {
    pub(super) const ALL: [System; 3] = [System::Ackmark, System::Kafka, System::Existing];

    /// The name of the deciding workload. Histories keep the systems apart by it.
    pub(super) fn workload_name(self) -> &'static str {
        match self {
            System::Ackmark => "survey-need",
            System::Kafka => "survey-kafka",
            System::Existing => "survey-cluster",
        }
    }

    pub(super) fn segment_bytes(self) -> u64 {
        match self {
            System::Ackmark => u64::from(DEFAULT_SEGMENT_MIB) * MIB,
            System::Kafka | System::Existing => KAFKA_SEGMENT_BYTES,
        }
    }
}
