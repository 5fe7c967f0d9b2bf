//! Values of the keys of `[load]` for independent producers (`load.producers`), each of which
//! batches like a separate Kafka client.

use serde::{Deserialize, Serialize};

pub(crate) const PRODUCERS_MAX: u32 = 2_000;
pub(crate) const JAVA_SEND_BUFFER_BYTES: u64 = 128 << 10;
pub(crate) const STICKY_MS_MAX: u64 = 900_000;

/// A client library.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
