//! `ackmark bench-stream`: measures a minimal replication pipeline, which `scripts/bench_stream.py`
//! compares with the brokers.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::config::units::{self, Scalar};
use crate::harness::machine::bare::stream::Load;
use crate::harness::machine::bare::stream::rolls::{Expiry, Rolls};
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::workloads::ALL_MODES;

/// The number of bytes after which `--recycle` overwrites a log from its start. A broker's log
/// holds this much when its segment size and retention limit are both 32 MiB.
const RECYCLE_BYTES: u64 = 64 << 20;

/// Print as JSON the throughput and latency of three replicas that only receive, checksum, forward
/// and store data
#[derive(Debug, Args)]
pub(super) struct BenchStreamArguments {
    /// Directory for the logs during the run
    directory: PathBuf,
    /// Durability mode in which a replica stores each frame
    #[arg(long, value_name = "MODE", default_value = "fsync", value_parser = mode)]
    durability: DurabilityMode,
    /// Number of partitions, each an independent stream
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=64))]
    partitions: u8,
    /// Total rate of all partitions, in MB/s; without this flag, 8 MiB per partition are kept in
    /// flight
    #[arg(long, value_parser = value_parser!(u32).range(1..=100_000))]
    rate: Option<u32>,
    /// Measured time, in milliseconds
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u64).range(1..=3_600_000))]
    milliseconds: u64,
    /// Warm-up before the measured time, in milliseconds
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u64).range(..=3_600_000))]
    warmup_ms: u64,
    /// Start writeback as each log grows, and overwrite the log from its start every 64 MiB; a
    /// buffered log is synced first
    #[arg(long)]
    recycle: bool,
    /// Start a new segment at this size in MiB, and sync the full segment in the background
    #[arg(long, conflicts_with = "recycle", value_parser = value_parser!(u64).range(1..=1_024))]
    segment_mib: Option<u64>,
    /// How a segment expires once the next one is full: never (the default), delete or recycle
    #[arg(long, requires = "segment_mib", conflicts_with = "recycle", value_parser = expiry)]
    expiry: Option<Expiry>,
    /// Start writeback of a segment while it grows
    #[arg(long, requires = "segment_mib", conflicts_with = "recycle")]
    paced: bool,
}

fn expiry(text: &str) -> Result<Expiry, String> {
    const CHOICES: [(&str, Expiry); 3] =
        [("never", Expiry::Never), ("delete", Expiry::Delete), ("recycle", Expiry::Recycle)];
    units::choice(&CHOICES)(&Scalar::Text(text.to_owned()))
}

fn mode(text: &str) -> Result<DurabilityMode, String> {
    units::choice(&ALL_MODES.map(|mode| (mode.name(), mode)))(&Scalar::Text(text.to_owned()))
}

pub(super) fn run(arguments: &BenchStreamArguments) -> Result<Exit, Failure> {
    let BenchStreamArguments { ref directory, durability, partitions, rate, milliseconds, .. } =
        *arguments;
    let load = Load {
        mode: durability,
        partitions: partitions.into(),
        bytes_per_s: rate.map(|megabytes| 1e6 * f64::from(megabytes)),
        lap_bytes: arguments.recycle.then_some(RECYCLE_BYTES),
        rolls: arguments.segment_mib.map(|mebibytes| Rolls {
            segment_bytes: mebibytes << 20,
            expiry: arguments.expiry.unwrap_or(Expiry::Never),
            is_paced: arguments.paced,
        }),
        warmup: Duration::from_millis(arguments.warmup_ms),
        duration: Duration::from_millis(milliseconds),
    };
    let figures = load.run(directory).map_err(|error| {
        Failure::invalid(format!("{durability} stream in {}: {error}", directory.display()))
    })?;
    super::print(&format!("{}\n", serde_json::json!(figures)))?;
    Ok(Exit::Done)
}
