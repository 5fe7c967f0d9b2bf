//! Estimates how many producer threads the load generator needs on a machine that runs no brokers.
//!
//! The cost constants are seconds of a producer thread's CPU time per request, batch, record and
//! byte. They are estimates for a 2 GHz CPU and JSON records, and no benchmark checks them.

use super::need::Need;
use super::stored::Record;
use crate::config::workload::{Client, Codec};

const REQUEST_S: f64 = 20e-6;
const BATCH_S: f64 = 4e-6;
const RECORD_S: f64 = 0.3e-6;
const BYTE_S: f64 = 1e-9;
/// The fraction of the time that a thread is planned to be busy. The remainder lets it catch up
/// after a stall.
const BUSY_FRACTION: f64 = 0.5;
/// The largest mean request size, in bytes, at which one thread may both produce and consume.
/// Reading back a larger request would delay the thread's sends for too long.
const SMALL_REQUEST_BYTES: f64 = 65_536.0;
const THREADS_MAX: f64 = 64.0;

/// The work that a load gives the load generator. All counts are per second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    requests: f64,
    batches: f64,
    records: f64,
    bytes: f64,
    codec: Codec,
    is_compressible: bool,
}

impl Work {
    /// Estimates the work of sending `need` from `producers` producers.
    pub(crate) fn of(record: &Record, need: &Need, producers: u32) -> Work {
        let is_sticky = record.settings.get("partitioner").is_none_or(|name| name == "sticky");
        let open_batches = if is_sticky { 1 } else { record.partitions() };
        // The Java client sends one request per broker, whereas librdkafka sends one per partition.
        let destinations = match need.setup.producers.client {
            Client::Java => record.brokers(),
            Client::Librdkafka => open_batches,
        };
        let records = need.records_per_s() as f64;
        let lingers = f64::from(producers) / need.linger().as_secs_f64();
        let per_s = |each: u32| (lingers * f64::from(each)).max(need.batches_per_s()).min(records);
        Work {
            requests: per_s(open_batches.min(destinations)),
            batches: per_s(open_batches),
            records,
            bytes: need.bytes_per_s,
            codec: need.setup.producers.compression,
            is_compressible: need.setup.producers.payload_file.is_some()
                || record
                    .settings
                    .get("compressibility")
                    .is_some_and(|value| value.parse() != Ok(0.0)),
        }
    }

    /// Returns the number of threads for this work, at most `cpus`. They have enough spare time to
    /// compress every batch, in case no pre-compressed body can be reused.
    pub(crate) fn threads(self, cpus: f64) -> u8 {
        let wanted = self.sending_cpus() / BUSY_FRACTION + self.bytes * self.compressing_s();
        wanted.ceil().min(cpus.floor()).clamp(1.0, THREADS_MAX) as u8
    }

    /// Returns whether a single thread has the time to both send and consume this load. Consuming
    /// is assumed to cost no more than sending.
    pub(crate) fn leaves_time_to_consume(self) -> bool {
        2.0 * self.sending_cpus() / BUSY_FRACTION + self.bytes * self.compressing_s() <= 1.0
            && self.bytes <= SMALL_REQUEST_BYTES * self.requests
    }

    fn sending_cpus(self) -> f64 {
        self.requests * REQUEST_S
            + self.batches * BATCH_S
            + self.records * RECORD_S
            + self.bytes * BYTE_S
    }

    /// Returns the CPU seconds that the codec needs per byte.
    fn compressing_s(self) -> f64 {
        match self.codec {
            Codec::None => 0.0,
            // Every codec quickly gives up on incompressible values, so they all cost about the
            // same.
            _ if !self.is_compressible => 2e-9,
            Codec::Lz4 | Codec::Snappy => 6e-9,
            Codec::Zstd => 12e-9,
            Codec::Gzip => 40e-9,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::studies::shared::system::System;
    use crate::studies::tests::{blank_record, verdict};

    #[test]
    fn large_records_compressible_values_and_librdkafka_with_keys_are_no_light_load() {
        let is_light = |change: fn(&mut Need), (key, value): (&str, &str)| {
            let mut need = Need {
                bytes_per_s: 30e6,
                record_bytes: 1_000,
                partitions: Some(100),
                system: System::Existing,
                ..verdict::need(100.0)
            };
            change(&mut need);
            let mut record = Record { need: Some(need.clone()), ..blank_record() };
            record.settings.insert(key.to_owned(), value.to_owned());
            Work::of(&record, &need, 1).leaves_time_to_consume()
        };
        let (sticky, keys) = (("partitioner", "sticky"), ("partitioner", "key-random"));
        let gzip = |need: &mut Need| need.setup.producers.compression = Codec::Gzip;
        let librdkafka = |need: &mut Need| need.setup.producers.client = Client::Librdkafka;
        assert!(is_light(gzip, sticky) && !is_light(gzip, ("compressibility", "0.5")));
        assert!(is_light(gzip, ("compressibility", "0")));
        assert!(is_light(librdkafka, sticky) && !is_light(librdkafka, keys));
        assert!(is_light(|_| {}, keys));
        assert!(!is_light(|need| need.record_bytes = 500_000, sticky));
    }

    #[test]
    fn the_threads_grow_with_the_load_and_the_codec_up_to_the_cpus() {
        for (bytes, codec, cpus, expected) in [
            (5e6, Codec::Gzip, 64.0, 1),
            (100e6, Codec::None, 64.0, 1),
            (1e9, Codec::None, 13.0, 6),
            (1e9, Codec::Lz4, 13.0, 12),
            (1e9, Codec::Zstd, 13.0, 13),
            (1e9, Codec::Zstd, 2.5, 2),
            (1e9, Codec::Zstd, 0.5, 1),
            (1e12, Codec::None, 512.0, 64),
        ] {
            let (batches, records) = (bytes / 16e3, bytes / 1e3);
            let work =
                Work { requests: batches, batches, records, bytes, codec, is_compressible: true };
            assert_eq!(work.threads(cpus), expected, "{work:?} on {cpus}");
            assert_eq!(work.leaves_time_to_consume(), bytes < 100e6);
        }
    }
}
