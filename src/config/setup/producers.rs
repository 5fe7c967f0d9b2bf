//! Describes the user's producers, and has the defaults of their client libraries.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::workload::{Client, Codec, Samples};

/// The defaults of `linger.ms`, `batch.size` and `max.in.flight.requests.per.connection` in the Java
/// producer of Kafka 4.
pub(crate) const JAVA_LINGER: Duration = Duration::from_millis(5);
pub(crate) const JAVA_BATCH_BYTES: u64 = 16 << 10;
pub(crate) const JAVA_IN_FLIGHT: u32 = 5;

/// The default of librdkafka's `batch.size` and `message.max.bytes`, in bytes. Its default linger
/// equals Java's.
pub(crate) const LIBRDKAFKA_BATCH_BYTES: u64 = 1_000_000;
/// With idempotence, librdkafka sends a partition's next batch only while fewer records than this are
/// unanswered.
pub(crate) const LIBRDKAFKA_UNANSWERED_MAX: u64 = 5;
/// The most requests in flight per connection that ackmark supports. It stands in for librdkafka's
/// default of a million.
pub(crate) const IN_FLIGHT_MAX: u32 = 65_536;
/// The most requests in flight per connection for load generator threads that divide the partitions
/// among themselves. Above it, those threads would shrink their requests to bound their memory. A
/// producer configuration file with a higher value is therefore run with `load.producers`, where
/// each producer batches like a Kafka client.
const SHARED_IN_FLIGHT_MAX: u32 = 256;
/// The bytes that a batch takes besides its records. `FRAMING_BYTES` is roughly what a record takes
/// besides its value.
pub(crate) const BATCH_HEADER_BYTES: f64 = 61.0;
pub(crate) const FRAMING_BYTES: f64 = 10.0;

/// The settings of the user's producers. A setting that the user did not give is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Producers {
    /// The client library that the producers emulate.
    pub(crate) client: Client,
    /// Whether a configuration file described the producers.
    pub(crate) has_file: bool,
    /// Whether that file was an application's log, or a Spring Boot or Kafka Connect file. Only
    /// releases up to 27354fc8 recorded this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) are_of_application: bool,
    /// Whether producers for ackmark's own brokers have the Java client's defaults. Earlier
    /// releases chose others, unless the user described Java producers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_java_defaults: bool,
    /// Whether the user's file chose a sticky partitioner. The workload stores the choice.
    #[serde(skip)]
    pub(crate) ignores_keys: bool,
    /// The number of producers.
    pub(crate) count: Option<u32>,
    /// Whether `count` came from `--driver-threads`.
    pub(crate) is_one_per_thread: bool,
    /// The size limit of a batch (`batch.size`), in bytes.
    pub(crate) batch_bytes: Option<u64>,
    /// The most unanswered requests on one connection (`max.in.flight.requests.per.connection`).
    pub(crate) in_flight: Option<u32>,
    /// Whether the producers are idempotent (`enable.idempotence`).
    pub(crate) idempotent: Option<bool>,
    /// Each producer's memory for unacknowledged records (`buffer.memory`), in bytes.
    pub(crate) buffer_bytes: Option<u64>,
    /// The size of each socket's send buffer, in bytes. With 0, the kernel chooses it.
    pub(crate) send_buffer_bytes: Option<u64>,
    /// The size limit of a request (`max.request.size`), in bytes.
    pub(crate) request_bytes_max: Option<u64>,
    /// The most records in one batch (`batch.num.messages`).
    pub(crate) batch_records_max: Option<u64>,
    /// The milliseconds for which a producer keeps to one partition
    /// (`sticky.partitioning.linger.ms`).
    pub(crate) sticky_ms: Option<u64>,
    /// Whether the producers give up on a batch after its first error.
    pub(crate) never_retries: bool,
    /// The codec that compresses the batches (`compression.type`).
    pub(crate) compression: Codec,
    /// The file of sample records.
    pub(crate) payload_file: Option<String>,
    /// A digest that identifies the sample records of `payload_file`.
    pub(crate) payload_digest: Option<String>,
    /// The total size of the distinct records in `payload_file`, in bytes.
    pub(crate) distinct_payload_bytes: Option<u64>,
    #[serde(skip)]
    pub(crate) samples: Option<Arc<Samples>>,
    /// The producers' `client.id`.
    pub(crate) client_id: Option<String>,
}

impl Producers {
    /// Returns the number of producers if the user gave it directly, and not only through the
    /// number of threads.
    pub(crate) fn named_count(&self) -> Option<u32> {
        self.count.filter(|_| !self.is_one_per_thread)
    }

    pub(crate) fn compresses(&self) -> bool {
        self.compression != Codec::None
    }

    /// Returns whether a batch of `plain_bytes` before compression repeats sample records often
    /// enough to compress better than real records would. That is assumed above a tenth of the
    /// samples' size, where one record in twenty is a repeat.
    pub(crate) fn is_ratio_flattered(&self, plain_bytes: u64) -> bool {
        self.compresses()
            && self.distinct_payload_bytes.is_some_and(|bytes| bytes < 10 * plain_bytes)
    }

    /// Returns whether these settings can be imitated only by producers that each batch like a
    /// separate Kafka client (`load.producers`).
    pub(crate) fn are_independent(&self) -> bool {
        self.count.is_some()
            || self.compresses()
            || self.payload_file.is_some()
            || self.buffer_bytes.is_some()
            || self.client != Client::Java
            || self.send_buffer_bytes.is_some()
            || self.request_bytes_max.is_some()
            || (self.has_file && self.in_flight > Some(SHARED_IN_FLIGHT_MAX))
    }

    /// Returns the user's producer settings as keys and values of a workload's `[load]` table.
    /// Unset settings and the number of producers are left out.
    pub(crate) fn keys(&self) -> Vec<(&'static str, String)> {
        let keys = [
            ("batch_bytes", self.batch_bytes.map(|bytes| format!("{bytes}B"))),
            ("in_flight_max", self.in_flight.map(|count| count.to_string())),
            ("idempotent", self.idempotent.map(|flag| flag.to_string())),
            ("buffer_bytes", self.buffer_bytes.map(|bytes| format!("{bytes}B"))),
            ("client", (self.client != Client::Java).then(|| self.client.name().to_owned())),
            ("send_buffer_bytes", self.send_buffer_bytes.map(|bytes| format!("{bytes}B"))),
            ("request_bytes_max", self.request_bytes_max.map(|bytes| format!("{bytes}B"))),
            ("batch_records_max", self.batch_records_max.map(|count| count.to_string())),
            ("partitioner", self.ignores_keys.then(|| "sticky".to_owned())),
            ("sticky_ms", self.sticky_ms.map(|ms| ms.to_string())),
            ("retry", self.never_retries.then(|| "never".to_owned())),
            ("compression", self.compresses().then(|| self.compression.name().to_owned())),
            ("payload_file", self.payload_file.clone()),
            ("client_id", self.client_id.clone()),
        ];
        keys.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }
}
