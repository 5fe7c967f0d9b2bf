//! The user's producers, and the defaults of Kafka's Java client.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::workload::{Codec, Samples};

/// The defaults of `linger.ms`, `batch.size` and `max.in.flight.requests.per.connection` in the Java
/// producer of Kafka 4.
pub(crate) const JAVA_LINGER: Duration = Duration::from_millis(5);
pub(crate) const JAVA_BATCH_BYTES: u64 = 16 << 10;
pub(crate) const JAVA_IN_FLIGHT: u32 = 5;

/// What a batch takes beside its records, and about what a record takes beside its value.
pub(crate) const BATCH_HEADER_BYTES: f64 = 61.0;
pub(crate) const FRAMING_BYTES: f64 = 10.0;

/// What the user left open is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Producers {
    pub(crate) count: Option<u32>,
    /// Whether `count` came from `--driver-threads`.
    pub(crate) is_one_per_thread: bool,
    pub(crate) batch_bytes: Option<u64>,
    pub(crate) in_flight: Option<u32>,
    pub(crate) idempotent: Option<bool>,
    pub(crate) buffer_bytes: Option<u64>,
    pub(crate) compression: Codec,
    pub(crate) payload_file: Option<String>,
    #[serde(skip)]
    pub(crate) samples: Option<Arc<Samples>>,
    pub(crate) client_id: Option<String>,
}

impl Producers {
    pub(crate) fn compresses(&self) -> bool {
        self.compression != Codec::None
    }

    /// Whether they ask for something that only `load.producers` can do.
    pub(crate) fn are_independent(&self) -> bool {
        self.count.is_some()
            || self.compresses()
            || self.payload_file.is_some()
            || self.buffer_bytes.is_some()
    }

    /// The keys of `[load]` that the user set, except for the count.
    pub(crate) fn keys(&self) -> Vec<(&'static str, String)> {
        let keys = [
            ("batch_bytes", self.batch_bytes.map(|bytes| format!("{bytes}B"))),
            ("in_flight_max", self.in_flight.map(|count| count.to_string())),
            ("idempotent", self.idempotent.map(|flag| flag.to_string())),
            ("buffer_bytes", self.buffer_bytes.map(|bytes| format!("{bytes}B"))),
            ("compression", self.compresses().then(|| self.compression.name().to_owned())),
            ("payload_file", self.payload_file.clone()),
            ("client_id", self.client_id.clone()),
        ];
        keys.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }
}
