//! Measures interference from other processes, on this machine or on the worst host of a run.

use std::io;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::deployment::hosts::Hosts;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::host_facts::kernel_id;
use crate::harness::machine::samplers::interference::{Observation, RunProcesses};

const DRIVER: &str = "driver";
const IO_PRESSURE: &str = "io_pressure_us";
/// The JSON key of each interference metric, whose highest value over all hosts is reported. The
/// optional second key names a related value that is taken from the host with that highest value.
const METRICS: [(&str, Option<&str>); 10] = [
    ("steal_percent", Some("steal_level")),
    ("cpu_pressure_us", None),
    ("memory_pressure_us", None),
    (IO_PRESSURE, None),
    ("cgroup_throttled_us", None),
    ("timer_late_us", None),
    ("other_cpu_percent", Some("other_cpu_process")),
    ("other_write_bytes_per_s", Some("other_write_process")),
    ("other_read_bytes_per_s", None),
    ("other_reads_per_s", None),
];

/// A running observation of the interference on all of a run's machines, which
/// [`Interference::finish`] ends.
pub(crate) struct Interference<'a> {
    here: Observation,
    hosts: Option<&'a Hosts>,
}

impl<'a> Interference<'a> {
    /// Starts observing this machine and any remote `hosts`. With `is_full`, other processes are
    /// observed in addition to the kernel's totals. The disks of the local data `directories` are
    /// observed only if there are no `hosts`.
    pub(crate) fn start(
        directories: &[&Path],
        hosts: Option<&'a Hosts>,
        is_full: bool,
        is_max_throughput: bool,
    ) -> io::Result<Interference<'a>> {
        let run = |hosts: &Hosts, kernel: &str| RunProcesses {
            folder: hosts.folder().to_owned(),
            driver: (kernel == kernel_id()).then(std::process::id),
        };
        if let Some(hosts) = hosts {
            let requests = hosts.machines().iter().map(|machine| {
                let run = is_full.then(|| run(hosts, &machine.facts.kernel));
                machine.remote.send(&HostRequest::Observe(run))
            });
            for pending in requests.into_iter().collect::<Vec<_>>() {
                // Ignore errors. A host that fails appears as null in the result.
                let _ = pending.wait::<()>();
            }
        }
        let here = match hosts {
            _ if !is_full => Observation::totals(),
            None => Observation::full(directories, None, is_max_throughput)?,
            Some(hosts) => Observation::full(
                &directories[..0],
                Some(run(hosts, kernel_id())),
                is_max_throughput,
            )?,
        };
        Ok(Interference { here, hosts })
    }

    /// Ends the observation, and returns the JSON object that a result stores as the repeat's
    /// `contamination`.
    pub(crate) fn finish(self) -> Value {
        let Some(hosts) = self.hosts else { return self.here.finish() };
        let pending = hosts.send(&HostRequest::Observed);
        let mut driver = self.here.finish();
        // Omit the I/O pressure of the load generator's machine, since no record is written to its
        // disks.
        driver[IO_PRESSURE] = Value::Null;
        let names = hosts.machines().iter().map(|machine| machine.host().address.to_string());
        let remote = names
            .zip(pending.into_iter().map(|response| response.wait::<Value>().unwrap_or_default()));
        worst(remote.chain([(DRIVER.to_owned(), driver)]).collect())
    }
}

/// Returns the highest value of each metric over all hosts, and each host's own values under the
/// key `by_host`.
fn worst(by_host: Vec<(String, Value)>) -> Value {
    let mut all = json!({});
    for (metric, companion) in METRICS {
        let level = |metrics: &Value| metrics[metric].as_f64().unwrap_or(-1.0);
        let known = by_host.iter().filter(|(_, metrics)| !metrics[metric].is_null());
        let Some((host, highest)) = known.max_by(|a, b| level(&a.1).total_cmp(&level(&b.1))) else {
            continue;
        };
        all[metric] = highest[metric].clone();
        if let Some(key) = companion {
            all[key] = match highest[key].as_str().filter(|_| key.ends_with("_process")) {
                Some(process) => format!("{process} on {host}").into(),
                None => highest[key].clone(),
            };
        }
    }
    all["by_host"] = Value::Object(by_host.into_iter().collect());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_figure_is_that_of_the_worst_host_which_is_named() {
        let a = json!({"steal_percent": 20.0, "steal_level": "bad", "other_cpu_percent": 1});
        let b = json!({"steal_percent": "unknown", "steal_level": "unknown",
            "other_cpu_percent": 50, "other_cpu_process": "make"});
        let hosts = [("a", a), ("b", b), ("c", Value::Null)];
        let mut all = worst(hosts.map(|(name, metrics)| (name.to_owned(), metrics)).into());
        assert_eq!(all.as_object_mut().unwrap().remove("by_host").unwrap()["c"], Value::Null);
        let expected = json!({"steal_percent": 20.0, "steal_level": "bad",
            "other_cpu_percent": 50, "other_cpu_process": "make on b"});
        assert_eq!(all, expected);
    }
}
