//! Measures the load generator's CPU time per record, against a stub broker (the sink) that only
//! acknowledges.

use std::error::Error;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use crate::config::workload::Workload;
use crate::harness::runner::cell;
use crate::load::driver::controls::Controls;
use crate::load::driver::run::{CpuMeter, run_cell};
use crate::load::driver::sink::with_sink;
use crate::load::driver::spec::CellSpec;

pub(crate) const RECORD_BYTES: usize = 1_024;

/// The parameters of one run of the load generator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trial {
    pub(crate) threads: u64,
    /// The offered load, in records per second. With `None`, records are sent at maximum
    /// throughput.
    pub(crate) rate: Option<u64>,
    pub(crate) partitions: u64,
    pub(crate) batch_bytes: u64,
    pub(crate) in_flight: u64,
    pub(crate) seconds: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) records_per_s: f64,
    /// The user and system CPU time of the load generator's threads, in nanoseconds per record. The
    /// sink's thread is not counted.
    pub(crate) cpu_ns_per_record: f64,
}

impl Trial {
    pub(crate) fn run(self) -> Result<Cost, Box<dyn Error>> {
        let workload = Workload::from_text(Path::new("bench-driver"), &self.workload())?;
        let planned = *workload.cells().first().ok_or("the workload has no cell")?;
        let spec = CellSpec { consume: false, ..cell::spec(&workload, &planned, 0)? };
        let (stop, mut caller) = (AtomicBool::new(false), CpuMeter::default());
        let (outcome, evidence) = with_sink(spec.partitions, |sink| {
            run_cell(sink, &spec, &Controls::default(), &stop, &mut |now| caller.sample(&now))
        })??;
        let (acknowledged, due) = (outcome.counts.records_acknowledged, outcome.counts.records_due);
        if acknowledged == 0 || acknowledged < due {
            return Err(format!("only {acknowledged} of {due} records were acknowledged").into());
        }
        let caller_cpus = caller.share.ok_or("the run was too short to measure CPU time")?;
        let cpus = match evidence.threads.producers {
            1 => caller_cpus,
            _ => caller_cpus + evidence.threads.cpus,
        };
        let records_per_s = outcome.achieved_records_per_s;
        Ok(Cost { records_per_s, cpu_ns_per_record: 1e9 * cpus / records_per_s })
    }

    fn workload(self) -> String {
        let Trial { threads, rate, partitions, batch_bytes, in_flight, seconds } = self;
        let (pacing, rate) = match rate {
            Some(rate) => ("linger = '5ms'", format!("rate = ['{rate}/s']")),
            None => ("mode = 'max'", String::new()),
        };
        format!(
            "name = 'bench-driver'\n[load]\n{pacing}\nthreads = {threads}\nwarmup = '300ms'\n\
             duration = '{seconds}s'\nbatch_bytes = {batch_bytes}\nin_flight_max = {in_flight}\n\
             [matrix]\nacks = ['all']\nrecord_bytes = [{RECORD_BYTES}]\n\
             partitions = [{partitions}]\n{rate}\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sink_acknowledges_every_record_of_several_threads() {
        let trial = Trial {
            threads: 2,
            rate: Some(500),
            partitions: 4,
            batch_bytes: 16_384,
            in_flight: 5,
            seconds: 1,
        };
        let cost = trial.run().expect("all that was due is acknowledged");
        assert!(cost.records_per_s > 0.0 && cost.cpu_ns_per_record > 0.0, "{cost:?}");
    }
}
