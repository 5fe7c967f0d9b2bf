//! How busy a cluster's processes are while a cell is measured: without the creation of its topic, its
//! warm-up and its end, which cost the same at every rate.

use std::time::Duration;

use crate::driver::{Phase, Progress};
use crate::environment::cpu_time;
use crate::system::embedded::Cluster;

/// CPU time of every process at two instants of the measured part, as far apart as was seen.
#[derive(Debug, Default)]
pub(super) struct CpuUse {
    first: Option<Sample>,
    last: Option<Sample>,
}

#[derive(Clone, Debug)]
struct Sample {
    /// Since the load began.
    at: Duration,
    used: Vec<(String, Duration)>,
}

impl CpuUse {
    /// Looks where the cell is measuring: two system calls a process, on the load's own thread.
    pub(super) fn look(&mut self, cluster: Option<&Cluster>, now: &Progress<'_>) {
        if now.phase != Phase::Measuring {
            return;
        }
        let driver = ("driver", std::process::id());
        let used = cluster.into_iter().flat_map(Cluster::processes).chain([driver]);
        let used = used.filter_map(|(name, pid)| Some((name.to_owned(), cpu_time(pid)?))).collect();
        let sample = Sample { at: now.elapsed, used };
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
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, used_ms: u64) -> Sample {
        let used = vec![("broker-1".to_owned(), Duration::from_millis(used_ms))];
        Sample { at: Duration::from_millis(at_ms), used }
    }

    #[test]
    fn what_was_used_between_two_looks_is_told_by_the_second() {
        let between =
            |first, last| CpuUse { first: Some(first), last: Some(last) }.cpus("broker-1");
        assert_eq!(between(sample(500, 70), sample(2_500, 570)), Some(0.25));
        assert_eq!(between(sample(500, 70), sample(500, 70)), None, "one look tells nothing");
        assert_eq!(between(sample(500, 70), sample(900, 10)), None, "another process by that name");
        assert_eq!(CpuUse::default().cpus("broker-1"), None);
    }
}
