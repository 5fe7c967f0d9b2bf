//! The keys of `[load]` for independent producers (`load.producers`), each of which batches like a
//! separate Kafka client.
//!
//! These keys came after the fields of [`Load`](super::load::Load) were released, so they are
//! stored with the cluster's [later settings](super::later_settings).

#![allow(dead_code, reason = "`keys!` also declares what only node files need")]

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::samples::Samples;
use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{bytes, choice, count, words};

pub(crate) const PRODUCERS_MAX: u32 = 2_000;
pub(crate) const JAVA_SEND_BUFFER_BYTES: u64 = 128 << 10;
pub(crate) const STICKY_MS_MAX: u64 = 900_000;

keys! {
    /// The keys of `[load]` that are not fields of `Load`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LaterLoad in "load" {
        /// The number of independent producers, each of which writes to all partitions and batches
        /// like the library that the key client names. They need a fixed rate, no faults and no
        /// consumer group. With 0, the load generator's threads divide the partitions among
        /// themselves instead.
        producers: u32 = key(0, count(0..=PRODUCERS_MAX.into()));
        /// The client library whose batching the independent producers imitate. It does not change
        /// the default of any other key.
        client: Client = key(Client::Java, choice(&Client::ALL));
        /// The size of each producer socket's send buffer (send.buffer.bytes). With 0, the kernel
        /// chooses it.
        send_buffer_bytes: u64 = key(JAVA_SEND_BUFFER_BYTES, bytes(0..=1 << 31));
        /// The size at which an independent producer stops adding batches to a produce request
        /// (max.request.size). A single batch that is larger is still sent.
        request_bytes_max: u64 = key(1 << 20, bytes(1..=1 << 31));
        /// The most records in one batch (batch.num.messages); only for client = "librdkafka".
        batch_records_max: u32 = key(10_000, count(1..=1_000_000));
        /// The milliseconds for which a producer sends to one partition before it picks another
        /// (sticky.partitioning.linger.ms); only for client = "librdkafka".
        sticky_ms: u32 = key(10, count(0..=STICKY_MS_MAX));
        /// The memory that each producer has for records that are not yet acknowledged
        /// (buffer.memory); only for client = "java".
        buffer_bytes: u64 = key(32 << 20, bytes(1 << 10..=1 << 40));
        /// The codec with which the producers compress their batches (compression.type).
        compression: Codec = key(Codec::None, choice(&Codec::ALL));
        /// A file or directory of sample records from which the producers draw their values.
        /// matrix.record_bytes must be the samples' mean length.
        payload_file: String = key(String::new(), words("a path"));
        /// The client.id of produce requests. If it is empty, ackmark-driver is used.
        client_id: String = key(String::new(), words("up to 255 bytes"));
    }
    besides {
        /// The sample records read from `payload_file`.
        samples: Option<Arc<Samples>> = None;
    }
}

/// A client library.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Client {
    #[default]
    Java,
    Librdkafka,
}

impl Client {
    pub(crate) const ALL: [(&'static str, Client); 2] =
        [("java", Client::Java), ("librdkafka", Client::Librdkafka)];

    pub(crate) fn name(self) -> &'static str {
        Client::ALL[self as usize].0
    }

    pub(crate) fn label(self) -> &'static str {
        if self == Client::Java { "Java" } else { self.name() }
    }
}

/// A value of `compression.type`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Codec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    pub(crate) const ALL: [(&'static str, Codec); 5] = [
        ("none", Codec::None),
        ("gzip", Codec::Gzip),
        ("snappy", Codec::Snappy),
        ("lz4", Codec::Lz4),
        ("zstd", Codec::Zstd),
    ];

    pub(crate) fn name(self) -> &'static str {
        Codec::ALL[self as usize].0
    }
}
