//! Names what limited a cell that ran flat out, from what was observed during it.
//!
//! The bounds are fitted on throttled disks and starved processes. `make calibrate` checks them.

use serde::Deserialize;

use super::slices::OTHER_CPU;
use crate::analysis::results::schema::{Cell, Repeat};
use crate::kafka::types::DurabilityMode;
use crate::kafka::types::cold::ColdSort;
use crate::runtime::measure::stage::Stage;

/// A thread or the CPUs count as saturated from this share on.
pub(super) const SATURATED: f64 = 0.8;
/// The same for a thread whose control group is throttled all along. Its waits for a CPU are long,
/// and the kernel counts each only when it ends.
const SATURATED_UNDER_QUOTA: f64 = 0.5;
/// Logs also sync and write metadata, so they fill a disk before they reach its sequential rate.
pub(super) const DISK_BOUND: f64 = 0.65;
/// Followers wait for the disk if syncs take this share of their fetch cycle.
const SYNC_BOUND: f64 = 0.6;
/// The network is the limit if transfers take this share of a fetch cycle or of a produce request.
const NETWORK_BOUND: f64 = 0.6;
/// Write-back has fallen behind if it takes this share of the time after the load has ended.
const WRITE_BACK_BOUND: f64 = 0.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Disk,
    Syncs,
    WriteBack,
    Network,
    BrokerCpu,
    Driver,
    Unclear,
}

impl Limit {
    pub(super) fn name(self) -> &'static str {
        match self {
            Limit::Disk => "disk",
            Limit::Syncs => "disk syncs",
            Limit::WriteBack => "disk write-back",
            Limit::Network => "network",
            Limit::BrokerCpu => "broker CPU",
            Limit::Driver => "driver",
            Limit::Unclear => "unclear",
        }
    }
}

/// The figures of a node's `process` in a result that bear on the limit.
#[derive(Debug, Deserialize)]
struct Process {
    measured_cpus: Option<f64>,
    host_cpu_share: Option<f64>,
    machine_busy_share: Option<f64>,
    busiest_thread_runnable: Option<f64>,
}

/// What one round showed; `None` where it could not be observed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    pub(super) is_synced: bool,
    /// Whether the logs are in memory, where no disk can be the limit.
    pub(super) is_memory: bool,
    /// Acknowledged bytes over what the disk writes alone.
    pub(super) of_disk: Option<f64>,
    /// The share of a page-cache run that went to write-back after the load had ended.
    pub(super) writing_back: Option<f64>,
    /// The part of that share in which the brokers still worked off the producers' backlog.
    pub(super) draining: f64,
    /// Share of the time that the busiest thread ran or waited for a CPU.
    pub(super) broker_thread: Option<f64>,
    pub(super) driver_thread: Option<f64>,
    /// Whether a quota held the driver's control group back for most of the time, on every CPU.
    pub(super) is_throttled: bool,
    /// Whether the nodes and the driver ran on several machines.
    pub(super) is_apart: bool,
    /// Shares of all CPUs; if apart, what the run used of the busiest machine of each.
    pub(super) broker_cpus: Option<f64>,
    pub(super) driver_cpus: Option<f64>,
    /// The share of a single machine's CPUs that the run took, with the kernel threads that did its I/O.
    pub(super) machine_cpus: Option<f64>,
    /// The share that other processes took.
    pub(super) other_cpus: f64,
    /// Share of a follower's fetch cycle spent writing and syncing, over all rounds.
    pub(super) syncing: Option<f64>,
    /// Over hosts: the share of that cycle, or of a produce request if larger, spent in transit.
    pub(super) in_transit: Option<f64>,
}

impl Evidence {
    pub(super) fn of(
        cell: &Cell,
        repeat: &Repeat,
        cpus: Option<f64>,
        of_disk: Option<f64>,
    ) -> Evidence {
        let over =
            |name: &str, figure: fn(Process) -> Option<f64>, combine: fn(f64, f64) -> f64| {
                let nodes = repeat.nodes.iter().filter(|node| node.name.starts_with(name));
                nodes
                    .filter_map(|node| figure(Process::deserialize(&node.process).ok()?))
                    .reduce(combine)
            };
        let of_host = |name: &str| over(name, |process| process.host_cpu_share, f64::max);
        let share = |name: &str| {
            of_host(name).or_else(|| {
                Some(over(name, |process| process.measured_cpus, |a, b| a + b)? / cpus?)
            })
        };
        let stage = |stage: Stage| {
            cell.stages.iter().find(|known| known.name == stage.name())?.latency.mean_ns
        };
        let others = [Stage::FetchTransfer, Stage::FollowerAppend, Stage::AcknowledgeTransfer];
        let others: f64 = others.into_iter().filter_map(stage).sum();
        let foreign = OTHER_CPU.amount(&repeat.contamination) / 100.0;
        let throttled_us = repeat.contamination["cgroup_throttled_us"].as_f64();
        Evidence {
            is_synced: cell.factors.durability != DurabilityMode::PageCache.name(),
            is_memory: false,
            of_disk,
            writing_back: None,
            draining: 0.0,
            broker_thread: over("broker", |process| process.busiest_thread_runnable, f64::max),
            driver_thread: over("driver", |process| process.busiest_thread_runnable, f64::max),
            is_throttled: throttled_us
                .zip(cpus)
                .is_some_and(|(us, cpus)| us / 1e6 > SATURATED * cpus * repeat.measured_s),
            is_apart: of_host("driver").is_some(),
            broker_cpus: share("broker"),
            driver_cpus: share("driver"),
            machine_cpus: over("broker", |process| process.machine_busy_share, f64::max)
                .map(|busy| busy - foreign),
            other_cpus: foreign,
            syncing: stage(Stage::FollowerSync).map(|sync| sync / (sync + others)),
            in_transit: if cell.links.is_empty() { None } else { in_transit(stage) },
        }
    }

    pub(super) fn limit(&self) -> Limit {
        let reaches = |share: Option<f64>, bound| share.is_some_and(|share| share >= bound);
        let is_saturated = |thread, is_throttled| {
            reaches(thread, if is_throttled { SATURATED_UNDER_QUOTA } else { SATURATED })
        };
        let is_driver_saturated = is_saturated(self.driver_thread, self.is_throttled);
        let is_broker_saturated =
            is_saturated(self.broker_thread, self.is_throttled && !self.is_apart);
        // The driver's threads do the write-back, so it also lags if they are starved.
        let lags_by = |share| {
            !self.is_memory
                && reaches(self.writing_back, share)
                && !is_driver_saturated
                && !self.is_throttled
        };
        // A backlog of the producers may be the CPUs' doing, so they are asked first.
        if lags_by(WRITE_BACK_BOUND + self.draining) {
            return Limit::WriteBack;
        }
        let both = self.broker_cpus.zip(self.driver_cpus);
        let all_cpus = both.map(|(a, b)| if self.is_apart { a.max(b) } else { a + b });
        let larger_user =
            if self.driver_cpus > self.broker_cpus { Limit::Driver } else { Limit::BrokerCpu };
        match (is_broker_saturated, is_driver_saturated) {
            _ if reaches(all_cpus, SATURATED) => larger_user,
            (true, true) => larger_user,
            (true, false) => Limit::BrokerCpu,
            (false, true) => Limit::Driver,
            _ if lags_by(WRITE_BACK_BOUND) => Limit::WriteBack,
            _ if !self.is_memory && reaches(self.of_disk, DISK_BOUND) => Limit::Disk,
            _ if reaches(self.machine_cpus, SATURATED) => larger_user,
            // A starved thread also makes transfers and syncs look slow.
            _ if self.broker_thread.is_none() => Limit::Unclear,
            _ if reaches(self.machine_cpus, SATURATED - self.other_cpus) => Limit::Unclear,
            _ if reaches(self.in_transit, NETWORK_BOUND) => Limit::Network,
            _ if self.is_memory => Limit::Unclear,
            _ if self.is_synced && reaches(self.syncing, SYNC_BOUND) => Limit::Syncs,
            _ => Limit::Unclear,
        }
    }
}

/// Computes [`Evidence::in_transit`] from the stages' means.
fn in_transit(mean_ns: impl Fn(Stage) -> Option<f64>) -> Option<f64> {
    let sum = |stages: &[Stage]| stages.iter().filter_map(|stage| mean_ns(*stage)).sum::<f64>();
    let fetching = sum(&[Stage::FetchTransfer, Stage::AcknowledgeTransfer]);
    let cycle =
        fetching + sum(&[Stage::FollowerAppend, Stage::FollowerSync, Stage::EventLoopStall]);
    let request = sum(&Stage::ALL) - sum(&[Stage::Linger, Stage::ScheduleLag]);
    let shares = [fetching / cycle, sum(&[Stage::Send, Stage::Return]) / request];
    shares.into_iter().filter(|share| share.is_finite()).reduce(f64::max)
}

/// Every limit that was seen with its number of rounds, the most frequent first.
pub(super) fn tally(rounds: &[Evidence]) -> Vec<(Limit, usize)> {
    let count = |limit| (limit, rounds.iter().filter(|round| round.limit() == limit).count());
    let mut counts = [
        Limit::Disk,
        Limit::Syncs,
        Limit::WriteBack,
        Limit::Network,
        Limit::BrokerCpu,
        Limit::Driver,
        Limit::Unclear,
    ]
    .map(count)
    .to_vec();
    counts.retain(|(_, count)| *count > 0);
    counts.cold_sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_link_to_the_followers_or_from_the_driver_is_the_network() {
        for (send, transfer, sync, broker_thread, limit) in [
            (1.0, 200.0, 5.0, 0.1, Limit::Network),
            (200.0, 1.0, 5.0, 0.1, Limit::Network),
            (1.0, 1.0, 5.0, 0.1, Limit::Syncs),
            (1.0, 200.0, 5.0, 0.9, Limit::BrokerCpu),
        ] {
            let evidence = Evidence {
                is_synced: true,
                broker_thread: Some(broker_thread),
                syncing: Some(sync / (sync + transfer)),
                in_transit: in_transit(|stage| match stage.name() {
                    "schedule_lag" => Some(9_000.0),
                    "send" => Some(send),
                    "follower_fetch_transfer" => Some(transfer),
                    "follower_sync" => Some(sync),
                    _ => None,
                }),
                ..Evidence::default()
            };
            assert_eq!(evidence.limit(), limit, "{evidence:?}");
        }
        assert_eq!(in_transit(|_| None), None);
    }
}
