//! The settings of the producers that come from Kafka's client configuration.

use std::sync::Arc;

use crate::config::workload::{Client, Codec, Load, Samples};

/// The settings of the independent producers, each of which batches like a separate Kafka client.
/// Each field except `count` and `samples` has the value of the key of [`Load`] with its name.
#[derive(Clone, Debug)]
pub struct ProducerSettings {
    /// The number of independent producers. With 0, the load generator's threads divide the
    /// partitions among themselves, and only `client_id` applies.
    pub(crate) count: u32,
    pub(crate) partition_groups: u32,
    pub(crate) client: Client,
    pub(crate) client_id: String,
    pub(crate) send_buffer_bytes: u64,
    pub(crate) request_bytes_max: u64,
    pub(crate) batch_records_max: u32,
    pub(crate) sticky_ms: u32,
    pub(crate) buffer_bytes: u64,
    pub(crate) compression: Codec,
    /// The sample records from which values are drawn.
    pub(crate) samples: Option<Arc<Samples>>,
}

impl ProducerSettings {
    pub(crate) fn of(load: &Load) -> ProducerSettings {
        ProducerSettings {
            count: load.producers,
            partition_groups: load.partition_groups,
            client: load.client,
            client_id: load.client_id.clone(),
            send_buffer_bytes: load.send_buffer_bytes,
            request_bytes_max: load.request_bytes_max,
            batch_records_max: load.batch_records_max,
            sticky_ms: load.sticky_ms,
            buffer_bytes: load.buffer_bytes,
            compression: load.compression,
            samples: load.samples.clone(),
        }
    }
}

impl Default for ProducerSettings {
    fn default() -> ProducerSettings {
        ProducerSettings::of(&Load::plain())
    }
}
