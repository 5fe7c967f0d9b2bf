//! Measures the CPU load of a cluster's processes during a cell's measured period. Setup, warm-up
//! and drain are excluded, since their cost does not depend on the rate.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::hosts::{Hosts, prefix};
use crate::harness::deployment::monitor::agent::{HostRequest, NodesUse};
use crate::harness::deployment::monitor::remote::Pending;
use crate::harness::machine::cpu_time;
use crate::harness::machine::host_facts::kernel_id;
use crate::harness::machine::samplers::cpu_ticks::idle_time;
use crate::harness::machine::samplers::demand::Demand;
use crate::load::driver::{Phase, Progress};

/// The first and the last sample of every process's CPU time within the measured period.
#[derive(Debug, Default)]
pub(crate) struct CpuUse {
    first: Option<Sample>,
    last: Option<Sample>,
    samples_threads: bool,
    /// The remote hosts from which CPU samples are requested. It is `None` for a local run, and
    /// unless `samples_threads` is set.
    hosts: Option<Hosts>,
    /// The first and the latest sample request to each host.
    requests: Vec<Vec<Pending>>,
    /// The samples that each host returned.
    remote: Vec<CpuUse>,
    /// The samples that [`AroundLoad`] took before and after the load, if any.
    around: Option<Box<CpuUse>>,
}

#[derive(Clone, Debug)]
struct Sample {
    /// The time since the load began.
    at: Duration,
    used: Vec<(String, Duration)>,
    threads: Vec<(String, Demand)>,
    /// The mean idle time of the CPUs on the load generator's machine, if threads are sampled.
    idle: Option<Duration>,
}

impl Sample {
    fn take(cluster: Option<&Cluster>, at: Duration, with_threads: bool) -> Sample {
        let driver = ("driver", std::process::id());
        let processes = || cluster.into_iter().flat_map(Cluster::processes).chain([driver]);
        let sampled = processes().filter(|_| with_threads);
        let threads = sampled.map(|(name, pid)| (name.to_owned(), Demand::of(pid))).collect();
        let used =
            processes().filter_map(|(name, pid)| Some((name.to_owned(), cpu_time(pid)?))).collect();
        let idle = with_threads.then(idle_time).flatten();
        Sample { at, used, threads, idle }
    }
}

/// Samples the threads' scheduler times just before and after a load, when sampling cannot delay
/// any record.
pub(crate) struct AroundLoad {
    began: Instant,
    first: Sample,
}

impl AroundLoad {
    pub(crate) fn begin(cluster: Option<&Cluster>) -> AroundLoad {
        AroundLoad { began: Instant::now(), first: Sample::take(cluster, Duration::ZERO, true) }
    }

    pub(crate) fn end(self, cluster: Option<&Cluster>, cpu: &mut CpuUse) {
        let last = Some(Sample::take(cluster, self.began.elapsed(), true));
        cpu.around = Some(Box::new(CpuUse { first: Some(self.first), last, ..CpuUse::default() }));
    }
}

impl CpuUse {
    /// Creates a sampler without samples. With `samples_threads`, it also reads each thread's
    /// scheduler times. That is optional because reading a file for each thread affects tail
    /// latencies.
    pub(crate) fn new(samples_threads: bool, hosts: Option<&Hosts>) -> CpuUse {
        let hosts = hosts.filter(|_| samples_threads).cloned();
        CpuUse { samples_threads, hosts, ..CpuUse::default() }
    }

    /// Forgets the samples so far.
    pub(crate) fn restart(&mut self) {
        *self = CpuUse::new(self.samples_threads, self.hosts.as_ref());
    }

    /// Takes a sample if the cell is in its measured period. Unless threads are sampled too, this
    /// costs two system calls per process, on the load generator's thread.
    pub(crate) fn look(&mut self, cluster: Option<&Cluster>, now: &Progress<'_>) {
        if now.phase != Phase::Measuring {
            return;
        }
        let sample = Sample::take(cluster, now.elapsed, self.samples_threads);
        self.first.get_or_insert_with(|| sample.clone());
        self.last = Some(sample);
        if let Some((hosts, cluster)) = self.hosts.as_ref().zip(cluster) {
            self.requests.truncate(1);
            self.requests.push(hosts.send(&HostRequest::Use { prefix: prefix(cluster.folder()) }));
        }
    }

    /// Waits for the hosts' samples, once the cell is over.
    pub(crate) fn finish(&mut self) {
        let sample = |pending: Pending| {
            let NodesUse { at, used, threads } = pending.wait().ok()?;
            Some(Sample { at, used, threads, idle: None })
        };
        let mut requests = std::mem::take(&mut self.requests).into_iter();
        let pairs = requests.next().into_iter().flatten().zip(requests.flatten());
        self.remote = pairs
            .map(|(first, last)| CpuUse {
                first: sample(first),
                last: sample(last),
                ..CpuUse::default()
            })
            .collect();
    }

    /// Adds the CPU measurements of the process `name` to `process`, its JSON entry in a result.
    pub(crate) fn add_to(&self, name: &str, process: &mut Value) {
        let all = self.by_kernel();
        let Some((kernel, _, own)) =
            all.iter().find(|(_, _, samples)| samples.cpus(name).is_some())
        else {
            return;
        };
        process["measured_cpus"] = own.cpus(name).into();
        let own = own.around.as_deref().unwrap_or(own);
        if let Some(share) = own.thread_time_fraction(name, Demand::busiest_since) {
            process["busiest_thread_runnable"] = share.into();
        }
        if let Some(share) = own.thread_time_fraction(name, Demand::most_queued_since) {
            process["thread_queued_max"] = share.into();
        }
        if let Some(share) = own.machine_busy() {
            process["machine_busy_share"] = share.into();
        }
        let mut shares: BTreeMap<&str, f64> = BTreeMap::new();
        for (kernel, cpus, host) in &all {
            let names = host.last.iter().flat_map(|sample| &sample.used);
            *shares.entry(*kernel).or_default() +=
                names.filter_map(|(name, _)| host.cpus(name)).sum::<f64>() / cpus;
        }
        // Store the host's CPU utilisation only if the run has several machines. With one machine,
        // a reader can derive it from the processes' CPU use and the result's CPU count.
        if shares.len() > 1 {
            process["host_cpu_share"] = shares[*kernel].into();
        }
    }

    /// Returns the kernel id, the CPU count and the samples of each remote host and of this
    /// machine.
    fn by_kernel(&self) -> Vec<(&str, f64, &CpuUse)> {
        let machines = self.hosts.iter().flat_map(Hosts::machines).zip(&self.remote);
        let remote = machines
            .map(|(machine, samples)| (machine.facts.kernel.as_str(), machine.facts.cpus, samples));
        let cpus = std::thread::available_parallelism().map_or(1.0, |count| count.get() as f64);
        let mut all: Vec<_> = remote.into_iter().collect();
        all.push((kernel_id(), cpus, self));
        all
    }

    /// The average number of CPUs that process `name` used between the first and last sample.
    pub(crate) fn cpus(&self, name: &str) -> Option<f64> {
        let (first, last) = self.first.as_ref().zip(self.last.as_ref())?;
        let of = |sample: &Sample| {
            sample.used.iter().find(|(known, _)| known == name).map(|(_, used)| *used)
        };
        let used = of(last)?.checked_sub(of(first)?)?;
        let passed = last.at.checked_sub(first.at).filter(|passed| !passed.is_zero())?;
        Some(used.as_secs_f64() / passed.as_secs_f64())
    }

    /// Returns the fraction of the time in which the allowed CPUs were not idle. Unlike the
    /// processes' own CPU times, this includes the kernel threads that do their I/O.
    fn machine_busy(&self) -> Option<f64> {
        let (first, last) = self.first.as_ref().zip(self.last.as_ref())?;
        let idle = last.idle?.saturating_sub(first.idle?);
        Some((1.0 - idle.div_duration_f64(last.at.checked_sub(first.at)?)).max(0.0))
    }

    /// Returns the time that `increase` selects from the threads of process `name`, such as the
    /// busiest thread's runnable time, as a fraction of the sampled period.
    fn thread_time_fraction(
        &self,
        name: &str,
        increase: fn(&Demand, &Demand) -> Option<Duration>,
    ) -> Option<f64> {
        let (first, last) = self.first.as_ref().zip(self.last.as_ref())?;
        let [then, now] =
            [first, last].map(|sample| sample.threads.iter().find(|(known, _)| known == name));
        let time = increase(&now?.1, &then?.1)?;
        let passed = last.at.checked_sub(first.at).filter(|passed| !passed.is_zero())?;
        Some(time.div_duration_f64(passed).min(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, used_ms: u64) -> Sample {
        let used = vec![("broker-1".to_owned(), Duration::from_millis(used_ms))];
        Sample { at: Duration::from_millis(at_ms), used, threads: Vec::new(), idle: None }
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
