//! How many producer threads the load generator needs on a machine that runs no brokers.
//!
//! The costs are seconds of a producer thread's CPU time. They are estimates for a CPU of 2 GHz and
//! JSON samples, and no benchmark checks them.

use super::need::Need;
use crate::config::workload::Codec;

const REQUEST_S: f64 = 20e-6;
const BATCH_S: f64 = 4e-6;
const RECORD_S: f64 = 0.3e-6;
const BYTE_S: f64 = 1e-9;
/// A thread is planned to be busy for this share of the time, so that it catches up after a stall.
const BUSY_SHARE: f64 = 0.5;
const THREADS_MAX: f64 = 64.0;

/// A load, in units per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    requests: f64,
    batches: f64,
    records: f64,
    bytes: f64,
    codec: Codec,
    has_samples: bool,
}

impl Work {
    /// That of so many `producers`, each of which fills `open_batches` at a time.
    pub(super) fn of(need: &Need, producers: u32, open_batches: u32) -> Work {
        let records = need.records_per_s() as f64;
        let lingered = f64::from(producers) / need.linger().as_secs_f64();
        let requests = lingered.max(need.batches_per_s()).min(records);
        Work {
            requests,
            batches: (lingered * f64::from(open_batches)).max(requests).min(records),
            records,
            bytes: need.bytes_per_s,
            codec: need.setup.producers.compression,
            has_samples: need.setup.producers.payload_file.is_some(),
        }
    }

    /// The threads for it on so many `cpus`. Their spare time lets them compress every batch, in case
    /// no prepared body fits.
    pub(super) fn threads(self, cpus: f64) -> u8 {
        let wanted = self.sending_cpus() / BUSY_SHARE + self.bytes * self.compressing_s();
        wanted.ceil().min(cpus.floor()).clamp(1.0, THREADS_MAX) as u8
    }

    /// Whether one thread has the time to consume it too, which takes no longer than to send it.
    pub(super) fn leaves_time_to_consume(self) -> bool {
        2.0 * self.sending_cpus() / BUSY_SHARE + self.bytes * self.compressing_s() <= 1.0
    }

    fn sending_cpus(self) -> f64 {
        self.requests * REQUEST_S
            + self.batches * BATCH_S
            + self.records * RECORD_S
            + self.bytes * BYTE_S
    }

    /// What the codec takes for a byte.
    fn compressing_s(self) -> f64 {
        match self.codec {
            Codec::None => 0.0,
            // Every codec soon gives up on random values.
            _ if !self.has_samples => 2e-9,
            Codec::Lz4 | Codec::Snappy => 6e-9,
            Codec::Zstd => 12e-9,
            Codec::Gzip => 40e-9,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
                Work { requests: batches, batches, records, bytes, codec, has_samples: true };
            assert_eq!(work.threads(cpus), expected, "{work:?} on {cpus}");
            assert_eq!(work.leaves_time_to_consume(), bytes < 100e6);
        }
    }
}
