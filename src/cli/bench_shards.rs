//! `ackmark bench-shards`: puts a fixed load on simulated brokers. `scripts/bench_shards.py` runs
//! it under valgrind.

use std::path::PathBuf;

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::cluster::node::broker::bench::shards::{self, Case};
use crate::harness::machine::scratch::Scratch;

/// Print as JSON the work that each shard (event loop) of three brokers does under a fixed load, on
/// simulated I/O
#[derive(Debug, Args)]
pub(super) struct BenchShardsArguments {
    /// Directory for the log files during the run; the files stay empty
    directory: PathBuf,
    /// Number of shards (event loops) of each broker
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=16))]
    shards: u16,
    /// Number of producer connections to each broker
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=16))]
    connections: u16,
    /// Size of a batch, in records of about 1 KiB
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=256))]
    batch_kib: u16,
    /// Number of measured batches per partition; the warm-up sends the same number first
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=96))]
    partition_batches: u16,
    /// Use the replication settings of preset=fast
    #[arg(long)]
    fast: bool,
}

pub(super) fn run(arguments: &BenchShardsArguments) -> Result<Exit, Failure> {
    let scratch = Scratch::create(&arguments.directory).map_err(|error| Failure::usage(&error))?;
    let case = Case {
        shards: arguments.shards.into(),
        connections: arguments.connections.into(),
        batch_kib: arguments.batch_kib.into(),
        partition_batches: arguments.partition_batches.into(),
        is_fast: arguments.fast,
    };
    let counts = shards::run(scratch.path(), case).map_err(|error| Failure::failed(&*error))?;
    super::print(&format!("{}\n", serde_json::json!(counts)))?;
    Ok(Exit::Done)
}
