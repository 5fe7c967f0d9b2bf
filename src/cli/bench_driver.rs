//! `ackmark bench-driver`: measures the load generator's CPU time per record. `make bench-driver`
//! runs it.

use clap::{Args, value_parser};

use super::exit::{Exit, Failure};
use crate::analysis::statistics::median::median;
use crate::harness::components::driver::{Cost, RECORD_BYTES, Trial};
use crate::harness::components::rounds::{Ratios, interleaved};

/// The two thread counts whose CPU time per record is compared.
const THREADS: [u64; 2] = [1, 4];
/// The target for one thread, in GB of payload per CPU second. `CPU_RATIO_MAX` is the other target:
/// the CPU time per record with four threads, divided by that with one.
const GB_PER_CPU_SECOND_MIN: f64 = 1.5;
const CPU_RATIO_MAX: f64 = 1.15;

/// Measure the load generator's CPU time per 1 KiB record, against a server that only acknowledges
#[derive(Debug, Args)]
pub(super) struct BenchDriverArguments {
    /// Number of interleaved runs with one thread and with four; their medians are reported
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Measured time of each run, in seconds
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Rate of the open-loop runs, in records per second
    #[arg(long, default_value_t = 500_000, value_parser = value_parser!(u64).range(1..=10_000_000))]
    rate: u64,
    /// Number of partitions of the topic
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u64).range(4..=1_000))]
    partitions: u64,
    /// Maximum size of a record batch, in bytes
    #[arg(long, default_value_t = 65_536, value_parser = value_parser!(u64).range(2_048..=1_048_576))]
    batch_bytes: u64,
    /// Maximum number of requests in flight per thread
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=1_024))]
    in_flight: u64,
}

pub(super) fn run(arguments: &BenchDriverArguments) -> Result<Exit, Failure> {
    let BenchDriverArguments { rounds, seconds, rate, partitions, batch_bytes, in_flight } =
        *arguments;
    super::print("mode  threads  records/s  CPU ns/record  GB/CPU s  against 1 thread\n")?;
    let mut is_met = true;
    for (mode, rate) in [("max", None), ("open", Some(rate))] {
        let mut costs: [Vec<Cost>; 2] = Default::default();
        for round in 0..rounds as usize {
            for side in interleaved(round, THREADS.len()) {
                let threads = THREADS[side];
                let trial = Trial { threads, rate, partitions, batch_bytes, in_flight, seconds };
                costs[side].push(trial.run().map_err(|error| Failure::failed(&*error))?);
            }
        }
        let of = |costs: &[Cost], value: fn(&Cost) -> f64| {
            median(costs.iter().map(value)).unwrap_or(f64::NAN)
        };
        let each_ns =
            |costs: &[Cost]| costs.iter().map(|cost| cost.cpu_ns_per_record).collect::<Vec<_>>();
        let single_rounds = each_ns(&costs[0]);
        let single_ns = of(&costs[0], |cost| cost.cpu_ns_per_record);
        is_met &= RECORD_BYTES as f64 / single_ns >= GB_PER_CPU_SECOND_MIN;
        for (threads, costs) in THREADS.into_iter().zip(&costs) {
            let (rate, ns) =
                (of(costs, |cost| cost.records_per_s), of(costs, |cost| cost.cpu_ns_per_record));
            let (gb, ratio) = (RECORD_BYTES as f64 / ns, ns / single_ns);
            is_met &= ratio <= CPU_RATIO_MAX;
            let ratios = Ratios::of(&each_ns(costs), &single_rounds);
            let ratio = ratios.around(ratio, |value| value <= CPU_RATIO_MAX);
            super::print(&format!("{mode:4}{threads:9}{rate:11.0}{ns:15.0}{gb:10.2}  {ratio}\n"))?;
        }
    }
    let (verdict, exit) = if is_met { ("PASS", Exit::Done) } else { ("SHORT", Exit::Short) };
    super::print(&format!(
        "driver: {verdict} (targets for the medians: at least {GB_PER_CPU_SECOND_MIN} GB per CPU \
         second, at most {CPU_RATIO_MAX}x with four threads)\n"
    ))?;
    Ok(exit)
}
