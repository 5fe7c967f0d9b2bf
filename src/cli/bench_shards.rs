//! `ackmark bench-shards`, which `scripts/bench_shards.py` runs under valgrind.

use std::path::PathBuf;

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::cluster::node::broker::bench::shards::{self, Case};
use crate::harness::machine::scratch::Scratch;

/// Print as JSON what each shard of three brokers does under a fixed load, on simulated I/O
#[derive(Debug, Args)]
pub(super) struct BenchShardsArguments {
    /// Holds the logs' empty files during the run
    directory: PathBuf,
    /// Shards of each broker
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=16))]
    shards: u16,
    /// Producer connections to each broker
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=16))]
    connections: u16,
    /// Size of a batch, in records of about 1 KiB
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=256))]
    batch_kib: u16,
    /// Counted batches for each partition, after a warm-up of as many
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=96))]
    partition_batches: u16,
    /// Replicate as preset=fast does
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
