//! A cluster's load, as workload keys and as operations per second.

use crate::analysis::report::numbers;
use crate::config::keys::units::{self, Scalar};

/// The size of a Kafka record batch header, in bytes.
const BATCH_HEAD_BYTES: f64 = 61.0;
/// The assumed overhead of a record besides its value, in bytes.
const RECORD_HEAD_BYTES: f64 = 16.0;

/// A load, described by the numeric values of its workload keys.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Load {
    /// Records per second over all partitions.
    pub rate: f64,
    /// The size of a record's value, in bytes.
    pub record_bytes: f64,
    /// The number of partitions over which the records are spread evenly.
    pub partitions: f64,
    /// The number of partitions that are not written to.
    pub idle_partitions: f64,
    /// The number of producer connections per leader.
    pub connections: f64,
    /// The maximum size of a batch, in bytes.
    pub batch_bytes: f64,
    /// The maximum batching delay (`linger.ms`), in seconds.
    pub linger_s: f64,
}

/// The work that a load asks of a cluster, from which the model's terms are counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Demand {
    /// Records per second.
    pub records: f64,
    /// Batches per second. Each batch is sent in a produce request of its own.
    pub batches: f64,
    /// Bytes of record values per second.
    pub bytes: f64,
    /// The number of partitions that are written to.
    pub partitions: f64,
    /// The number of partitions that are not written to.
    pub idle_partitions: f64,
    /// The number of producer connections per leader.
    pub connections: f64,
}

impl Load {
    /// Returns the number of records per batch: those that fall due while the first one lingers,
    /// limited by the batch size.
    pub fn batch_records(&self) -> f64 {
        let fit = (self.batch_bytes - BATCH_HEAD_BYTES) / (self.record_bytes + RECORD_HEAD_BYTES);
        let due = 1.0 + (self.rate / self.partitions * self.linger_s).floor();
        due.min(fit.floor()).max(1.0)
    }

    /// Converts the load to operations per second.
    pub fn demand(&self) -> Demand {
        Demand {
            records: self.rate,
            batches: self.rate / self.batch_records(),
            bytes: self.rate * self.record_bytes,
            partitions: self.partitions,
            idle_partitions: self.idle_partitions,
            connections: self.connections,
        }
    }
}

/// A workload key, such as `rate`, with the functions that access its field of a `Load`.
pub struct Key {
    /// The key's name in a workload, without its table.
    pub name: &'static str,
    /// Returns the key's value in a load.
    pub of: fn(&Load) -> f64,
    /// Sets the key's value in a load.
    pub set: fn(&mut Load, f64),
    /// Parses and validates a value.
    read: fn(&str) -> Result<f64, String>,
    /// Formats a value as a user would write it.
    pub show: fn(f64) -> String,
}

/// Every key of a [`Load`], in the order in which they appear in a cell's name.
pub const KEYS: [Key; 7] = [
    Key {
        name: "rate",
        of: |load| load.rate,
        set: |load, value| load.rate = value,
        read: |text| units::rate(&Scalar::Text(text.to_owned())).map(|rate| rate as f64),
        show: |value| format!("{}/s", numbers::count(value)),
    },
    Key {
        name: "partitions",
        of: |load| load.partitions,
        set: |load, value| load.partitions = value,
        read: |text| count(text, 1),
        show: whole,
    },
    Key {
        name: "idle_partitions",
        of: |load| load.idle_partitions,
        set: |load, value| load.idle_partitions = value,
        read: |text| count(text, 0),
        show: whole,
    },
    Key {
        name: "connections",
        of: |load| load.connections,
        set: |load, value| load.connections = value,
        read: |text| count(text, 1),
        show: whole,
    },
    Key {
        name: "record_bytes",
        of: |load| load.record_bytes,
        set: |load, value| load.record_bytes = value,
        read: size,
        show: |value| units::show_size(value as u64),
    },
    Key {
        name: "batch_bytes",
        of: |load| load.batch_bytes,
        set: |load, value| load.batch_bytes = value,
        read: size,
        show: |value| units::show_size(value as u64),
    },
    Key {
        name: "linger",
        of: |load| load.linger_s,
        set: |load, value| load.linger_s = value,
        read: |text| units::duration_from_str(text).map(|time| time.as_secs_f64()),
        show: |value| {
            units::show_duration(std::time::Duration::from_nanos((value * 1e9).round() as u64))
        },
    },
];

/// The largest number of partitions or connections that a `KEY=VALUE` setting accepts.
const COUNT_MAX: u64 = 1_000_000_000;

fn count(text: &str, least: u64) -> Result<f64, String> {
    let count = text.parse().ok().filter(|count| (least..=COUNT_MAX).contains(count));
    count.map(|count: u64| count as f64).ok_or(format!("must be {least} to {COUNT_MAX}"))
}

fn size(text: &str) -> Result<f64, String> {
    units::size_in(1..=1 << 30)(&Scalar::Text(text.to_owned())).map(|bytes| bytes as f64)
}

fn whole(value: f64) -> String {
    format!("{value:.0}")
}

/// Parses `KEY=VALUE` into the key's index in [`KEYS`] and the value.
///
/// # Errors
/// A message that describes the allowed input.
pub fn setting(text: &str) -> Result<(usize, f64), String> {
    let names = KEYS.map(|key| key.name).join(", ");
    let (name, value) =
        text.split_once('=').ok_or_else(|| format!("must be KEY=VALUE with a key of {names}"))?;
    let index = KEYS.iter().position(|key| key.name == name);
    let index = index.ok_or_else(|| format!("{name}: must be one of {names}"))?;
    let value = (KEYS[index].read)(value).map_err(|allowed| format!("{name}: {allowed}"))?;
    Ok((index, value))
}
