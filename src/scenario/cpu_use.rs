//! How busy a cluster's processes are while a cell is measured: without the creation of its topic, its
//! warm-up and its end, which cost the same at every rate.

use std::time::Duration;

use crate::driver::{Phase, Progress};
use crate::environment::cpu_time;
use crate::environment::demand::Demand;
use crate::system::embedded::Cluster;

/// CPU time of every process at two instants of the measured part, as far apart as was seen.
#[derive(Debug, Default)]
pub(super) struct CpuUse {
    first: Option<Sample>,
    last: Option<Sample>,
    samples_threads: bool,
}

#[derive(Clone, Debug)]
struct Sample {
    /// Since the load began.
    at: Duration,
    used: Vec<(String, Duration)>,
    threads: Vec<(String, Demand)>,
}

impl CpuUse {
    /// Sampling threads reads a file for each, which would show in tail latencies.
    pub(super) fn new(samples_threads: bool) -> CpuUse {
        CpuUse { samples_threads, ..CpuUse::default() }
    }

    /// Forgets the samples so far.
    pub(super) fn restart(&mut self) {
        *self = CpuUse::new(self.samples_threads);
    }

    /// Looks where the cell is measuring: two system calls a process, on the load's own thread.
    pub(super) fn look(&mut self, cluster: Option<&Cluster>, now: &Progress<'_>) {
        if now.phase != Phase::Measuring {
            return;
        }
        let driver = ("driver", std::process::id());
        let processes = || cluster.into_iter().flat_map(Cluster::processes).chain([driver]);
        let sampled = processes().filter(|_| self.samples_threads);
        let threads = sampled.map(|(name, pid)| (name.to_owned(), Demand::of(pid))).collect();
        let used =
            processes().filter_map(|(name, pid)| Some((name.to_owned(), cpu_time(pid)?))).collect();
        let sample = Sample { at: now.elapsed, used, threads };
        self.first.get_or_insert_with(|| sample.clone());
        self.last = Some(sample);
    }

    /// How many CPUs the process `name` kept busy between the first look and the last.
    pub(super) fn cpus(&self, name: &str) -> Option<f64> {
        let (first, last) = self.first.as_ref().zip(self.last.as_ref())?;
        let of = |sample: &Sample| {
            sample.used.iter().find(|(known, _)| known == name).map(|(_, used)| *used)
        };
        let used = of(last)?.checked_sub(of(first)?)?;
        let passed = last.at.checked_sub(first.at).filter(|passed| !passed.is_zero())?;
        Some(used.as_secs_f64() / passed.as_secs_f64())
    }

    /// The share of that time in which the busiest thread of `name` ran or waited for a CPU.
    pub(super) fn busiest_thread(&self, name: &str) -> Option<f64> {
        let (first, last) = self.first.as_ref().zip(self.last.as_ref())?;
        let [then, now] =
            [first, last].map(|it| it.threads.iter().find(|(known, _)| known == name));
        let runnable = now?.1.busiest_since(&then?.1)?;
        let passed = last.at.checked_sub(first.at).filter(|passed| !passed.is_zero())?;
        Some(runnable.div_duration_f64(passed).min(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, used_ms: u64) -> Sample {
        let used = vec![("broker-1".to_owned(), Duration::from_millis(used_ms))];
        Sample { at: Duration::from_millis(at_ms), used, threads: Vec::new() }
    }

    #[test]
    fn what_was_used_between_two_looks_is_told_by_the_second() {
        let between = |first, last| {
            CpuUse { first: Some(first), last: Some(last), ..CpuUse::default() }.cpus("broker-1")
        };
        assert_eq!(between(sample(500, 70), sample(2_500, 570)), Some(0.25));
        assert_eq!(between(sample(500, 70), sample(500, 70)), None, "one look tells nothing");
        assert_eq!(between(sample(500, 70), sample(900, 10)), None, "another process by that name");
        assert_eq!(CpuUse::default().cpus("broker-1"), None);
    }
}
