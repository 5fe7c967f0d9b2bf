//! `ackmark bench-relay` and `ackmark bench-shard`, with which `scripts/bench_request.py` measures
//! the cost of one request.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::cluster::node::broker::bench;
use crate::harness::machine::bare::relay::{self, Load};
use crate::harness::machine::scratch::Scratch;

/// Print as JSON the cost of a request to a leader and two followers that only append and forward
/// it
#[derive(Debug, Args)]
pub(super) struct BenchRelayArguments {
    /// Directory for the logs during the run
    directory: PathBuf,
    /// Size of a request, in bytes
    #[arg(long, default_value_t = 1_094, value_parser = value_parser!(u32).range(1..=64 << 20))]
    bytes: u32,
    /// Rate in requests per second; without this flag, 32 requests are kept in flight
    #[arg(long, value_parser = value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// Measured time, in milliseconds
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u64).range(1..=3_600_000))]
    milliseconds: u64,
}

/// Replicate requests between three shards on simulated I/O, so that callgrind can count
/// instructions
#[derive(Debug, Args)]
pub(super) struct BenchShardArguments {
    /// Directory for the log files during the run; the files stay empty
    directory: PathBuf,
    /// Number of requests to send after the warm-up
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=50_000))]
    requests: u64,
}

pub(super) fn run_relay(arguments: &BenchRelayArguments) -> Result<Exit, Failure> {
    let BenchRelayArguments { ref directory, bytes, rate, milliseconds } = *arguments;
    let scratch = Scratch::create(directory).map_err(|error| Failure::usage(&error))?;
    let duration = Duration::from_millis(milliseconds);
    let cost = relay::run(scratch.path(), Load { request_bytes: bytes as usize, rate, duration })
        .map_err(|error| {
        Failure::invalid(format!("relay in {}: {error}", directory.display()))
    })?;
    super::print(&format!("{}\n", serde_json::json!(cost)))?;
    Ok(Exit::Done)
}

pub(super) fn run_shard(arguments: &BenchShardArguments) -> Result<Exit, Failure> {
    let scratch = Scratch::create(&arguments.directory).map_err(|error| Failure::usage(&error))?;
    bench::run(scratch.path(), arguments.requests).map_err(|error| Failure::failed(&*error))?;
    Ok(Exit::Done)
}
