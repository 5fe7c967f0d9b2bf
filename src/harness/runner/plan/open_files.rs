//! Fits a workload's connections and replicas into the limit on open files.
//!
//! A broker closes the connections beyond its limit, which a client cannot tell from a failure. The
//! brokers of a run are therefore configured for the workload's connections, and a workload that
//! cannot fit is refused before its load.

use rustix::process::{Resource, getrlimit};

use crate::config::cells::{Block, Cell};
use crate::config::workload::{Fault, Workload};
use crate::harness::deployment::hosts::Hosts;
use crate::kafka::protocol::controller::{connections_max, limit_beside, replicas_max};
use crate::kafka::types::{Engine, SystemKind};

const GENERATOR: &str = "the load generator";
/// The files that the load generator's process has open besides its clients' connections.
const GENERATOR_OWN_FILES: u64 = 64;
/// The files that a Kafka broker has open besides its connections and logs. Most are its jars.
const KAFKA_OWN_FILES: u64 = 150;
/// The sockets that the load generator's process holds for a connection through the relay: the
/// client's, and both of the relay's.
const RELAYED_SOCKETS: u64 = 3;
/// The kernel spreads connections over a broker's shards by a hash, and each shard accepts only an
/// equal part of the broker's limit. A shard is given room for this many standard deviations above
/// the mean.
const SPREAD_DEVIATIONS: f64 = 4.0;
/// The connections that a shard accepts for monitoring and administration, if the files suffice.
const SPARE_CONNECTIONS_PER_SHARD: u64 = 16;

/// A workload does not fit into the limit on open files.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{process} may have {limit} files open, which is too few for {load}: raise the limit with \
     `ulimit -n {enough}` or LimitNOFILE, or use fewer producers, connections or partitions; see \
     docs/guides/troubleshooting.md"
)]
pub struct TooFewFiles {
    process: String,
    limit: u64,
    load: String,
    /// A limit that suffices for every process that shares this one.
    enough: u64,
}

/// The connections and replicas of one cell.
#[derive(Clone, Copy, Debug)]
struct Demand {
    /// The sockets of the load generator's process.
    sockets: u64,
    /// The connection limit that the busiest broker needs.
    connections: u64,
    /// The replicas of the busiest broker.
    replicas: u64,
    shards: u64,
    system: SystemKind,
    /// The files that a broker opens for each connection.
    files_each: u64,
}

impl Demand {
    fn of(workload: &Workload, cell: &Cell, brokers: usize) -> Demand {
        let load = &workload.load;
        let [brokers, threads, shards] =
            [brokers.max(1), load.threads, cell.cluster.shards].map(|count| count as u64);
        let partitions = u64::from(cell.partitions);
        let leaders = brokers.min(partitions);
        // The threads divide the partitions among themselves, and connect only to their leaders.
        let thread_links = partitions.min(threads * leaders);
        let producer_links = match u64::from(load.producers) {
            0 => thread_links,
            count => count * leaders.min(partitions.div_ceil(load.partition_groups.into())),
        };
        let draining = if load.backlog_bytes > 0 { load.backlog_subscriptions } else { 0 };
        let subscribers = (load.subscriptions.saturating_sub(1) + draining) as u64;
        let consumers = load.consumers as u64;
        let fetch_links = partitions.min(consumers.next_multiple_of(threads) * leaders)
            + subscribers * partitions.min(consumers * leaders);
        let links = producer_links * cell.connections as u64 + fetch_links;
        // All connections for metadata may go to one broker, as do those to a group's coordinator.
        let metadata = threads.min(partitions) + subscribers;
        let members = cell.group.map_or(0, |group| group.members as u64);
        let followers = (brokers - 1) * shards;
        let connections = links.div_ceil(leaders) + metadata + 2 * members + followers;
        let offsets =
            if members > 0 { workload.cluster.offsets_topic.partitions as u64 } else { 0 };
        let copies = workload.cluster.replication_factor as u64;
        let is_relayed = workload.faults.iter().any(Fault::is_of_network);
        let is_own = cell.system == SystemKind::Ackmark;
        Demand {
            sockets: (links + metadata) * if is_relayed { RELAYED_SOCKETS } else { 1 },
            connections: if is_own { with_spread(connections, shards) } else { connections },
            replicas: ((partitions + offsets) * copies).div_ceil(brokers),
            shards,
            system: cell.system,
            files_each: if cell.engine == Engine::Glommio { 2 } else { 1 },
        }
    }

    fn fits_generator(self, limit: u64) -> bool {
        self.sockets + GENERATOR_OWN_FILES <= limit
    }

    fn fits_broker(self, limit: u64) -> bool {
        let Demand { connections, replicas, files_each, .. } = self;
        match self.system {
            SystemKind::Ackmark => {
                connections_max(limit, files_each, Some(connections)) == connections
                    && replicas <= replicas_max(limit_beside(limit, connections * files_each))
            }
            SystemKind::Kafka => connections + replicas + KAFKA_OWN_FILES <= limit,
        }
    }
}

/// Returns the limit under which a broker with `shards` shards accepts all of `connections`.
fn with_spread(connections: u64, shards: u64) -> u64 {
    let mean = connections as f64 / shards as f64;
    let deviation = (mean * (1.0 - 1.0 / shards as f64)).sqrt();
    shards * (mean + SPREAD_DEVIATIONS * deviation).ceil() as u64
}

fn demands(workload: &Workload, cells: &[Cell], brokers: usize) -> Vec<Demand> {
    cells.iter().map(|cell| Demand::of(workload, cell, brokers)).collect()
}

/// The limits on open files of a run's processes. `None` is a limit that is absent, or that is not
/// checked here.
#[derive(Clone, Debug, Default)]
struct Limits {
    generator: Option<u64>,
    /// The lowest limit of a broker, and the words for that broker in a message.
    broker: Option<(u64, String)>,
}

impl Limits {
    fn of_generator() -> Limits {
        Limits { generator: getrlimit(Resource::Nofile).current, broker: None }
    }

    /// Returns the limits with brokers on `hosts`, or else on this machine. A broker raises its
    /// soft limit to the hard one.
    fn with_brokers(hosts: Option<&Hosts>) -> Limits {
        let broker = match hosts {
            None => getrlimit(Resource::Nofile).maximum.map(|limit| (limit, "a broker".to_owned())),
            Some(hosts) => {
                let limits = hosts.machines().iter().filter_map(|machine| {
                    let broker = format!("a broker on {}", machine.host().address);
                    Some((machine.facts.open_files_max?, broker))
                });
                limits.min()
            }
        };
        Limits { broker, ..Limits::of_generator() }
    }

    fn brokers_at_once(&self, each: u64, brokers: u64) -> Result<u64, TooFewFiles> {
        let limit = self.generator.unwrap_or(u64::MAX);
        match limit.saturating_sub(GENERATOR_OWN_FILES) / each.max(1) {
            0 => Err(TooFewFiles {
                process: GENERATOR.to_owned(),
                limit,
                load: format!("its own files and {each} connections to each broker"),
                enough: (each * brokers + GENERATOR_OWN_FILES).next_power_of_two(),
            }),
            count => Ok(count.min(brokers.max(1))),
        }
    }

    fn check(&self, demands: &[Demand]) -> Result<(), TooFewFiles> {
        let fits_all = |limit: &u64| {
            demands.iter().all(|demand| {
                demand.fits_generator(*limit)
                    && (self.broker.is_none() || demand.fits_broker(*limit))
            })
        };
        let refusal = |process: &str, limit: u64, load: String| {
            let mut powers = (0..u64::BITS).map(|exponent| 1 << exponent);
            let enough = powers.find(fits_all).expect("a workload's counts are bounded");
            Err(TooFewFiles { process: process.to_owned(), limit, load, enough })
        };
        for demand in demands {
            if let Some(limit) = self.generator.filter(|limit| !demand.fits_generator(*limit)) {
                let load = format!("its own files and {} connections", demand.sockets);
                return refusal(GENERATOR, limit, load);
            }
            if let Some((limit, broker)) = &self.broker
                && !demand.fits_broker(*limit)
            {
                let Demand { connections, replicas, .. } = demand;
                let load = format!("{connections} connections and {replicas} replicas");
                return refusal(broker, *limit, load);
            }
        }
        Ok(())
    }
}

/// Checks that the load generator and the brokers, which run on `hosts` or else on this machine,
/// may open the files that `workload` needs.
pub(crate) fn check(workload: &Workload, hosts: Option<&Hosts>) -> Result<(), TooFewFiles> {
    let demands = demands(workload, &workload.cells(), workload.cluster.brokers);
    Limits::with_brokers(hosts).check(&demands)
}

/// Checks that the load generator may open the connections of `workload` to a running cluster of
/// `brokers` brokers.
pub(crate) fn check_generator(workload: &Workload, brokers: usize) -> Result<(), TooFewFiles> {
    Limits::of_generator().check(&demands(workload, &workload.cells(), brokers))
}

/// Returns to how many of `brokers` brokers this process can have `each` connections open at once.
///
/// # Errors
/// [`TooFewFiles`] if it cannot have them open even to one.
pub(crate) fn brokers_at_once(each: u32, brokers: usize) -> Result<usize, TooFewFiles> {
    Limits::of_generator().brokers_at_once(each.into(), brokers as u64).map(|count| count as usize)
}

/// Returns the `connections_max` for the brokers of `block`, or `None` if their default suffices.
pub(crate) fn raised_connections_max(
    workload: &Workload,
    block: &Block,
    hosts: Option<&Hosts>,
) -> Option<usize> {
    let (limit, _) = Limits::with_brokers(hosts).broker?;
    let demands = demands(workload, &block.cells, workload.cluster.brokers);
    raised(&demands, limit).map(|connections| connections as usize)
}

/// Returns a connection limit above the default for brokers that serve all `demands` with `limit`
/// files. It is up to twice the need, because clients reconnect before a broker sees their old
/// connections close, but it never takes the files that the replicas need.
fn raised(demands: &[Demand], limit: u64) -> Option<u64> {
    let busiest = *demands.iter().max_by_key(|demand| demand.connections)?;
    let replicas = demands.iter().map(|demand| demand.replicas).max()?;
    let ample = 2 * busiest.connections + SPARE_CONNECTIONS_PER_SHARD * busiest.shards;
    let usual = connections_max(limit, busiest.files_each, None);
    (usual + 1..=ample.min(limit))
        .rev()
        .find(|&connections| Demand { connections, replicas, ..busiest }.fits_broker(limit))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn demands_of(keys: &str) -> Vec<Demand> {
        let text = format!("name = 'n'\n{keys}\n");
        let workload = Workload::from_text(Path::new("n.toml"), &text).unwrap();
        demands(&workload, &workload.cells(), workload.cluster.brokers)
    }

    fn check_with(limit: u64, keys: &str) -> Result<(), TooFewFiles> {
        let limits = Limits { generator: Some(limit), broker: Some((limit, "a broker".into())) };
        limits.check(&demands_of(keys))
    }

    #[test]
    fn a_load_that_fits_is_admitted_and_its_brokers_accept_all_its_connections() {
        for (limit, connections, keys) in [
            (4_096, 300, "load.producers = 300\nmatrix.partitions = 3"),
            (4_096, 1_300, "load.producers = 1300\nmatrix.partitions = 3"),
            (4_096, 2_000, "load.producers = 2000\nmatrix.partitions = 1"),
            (4_096, 600, "load.producers = 600\nmatrix.partitions = 700"),
            (4_096, 1_000, "matrix.connections = [1, 1000]\nmatrix.partitions = 10"),
            (4_096, 4 * 100, "load.producers = 300\ncluster.shards = 4\nmatrix.partitions = 12"),
            (1_024, 300, "load.producers = 900\nload.partition_groups = 3\nmatrix.partitions = 3"),
        ] {
            assert_eq!(check_with(limit, keys), Ok(()), "{keys}");
            let demands = demands_of(keys);
            let raised = raised(&demands, limit).unwrap();
            assert!(connections_max(limit, 1, Some(raised)) > connections, "{keys}: {raised}");
            assert!(replicas_max(limit_beside(limit, raised)) >= demands[0].replicas, "{keys}");
        }
    }

    #[test]
    fn brokers_keep_their_default_for_a_load_with_few_connections() {
        for (limit, keys) in [(1_024, ""), (1_024, "matrix.partitions = 192")] {
            assert_eq!(check_with(limit, keys), Ok(()), "{keys}");
            assert_eq!(raised(&demands_of(keys), limit), None, "{keys}");
        }
    }

    #[test]
    fn a_load_that_cannot_fit_is_refused_with_a_limit_that_suffices() {
        for (process, keys) in [
            ("the load generator", "load.producers = 400\nmatrix.partitions = 3"),
            ("the load generator", "load.producers = 400\nmatrix.partitions = 1000"),
            ("a broker", "load.producers = 800\nmatrix.partitions = 1"),
            ("a broker", "load.producers = 400\nmatrix.engine = 'glommio'"),
            ("a broker", "load.producers = 300\nmatrix.partitions = 180"),
            ("a broker", "matrix.partitions = [1, 193]"),
        ] {
            let refusal = check_with(1_024, keys).unwrap_err();
            assert_eq!(refusal.process, process, "{keys}");
            assert!(refusal.to_string().contains(&format!("`ulimit -n {}`", refusal.enough)));
            assert_eq!(check_with(refusal.enough, keys), Ok(()), "{keys}");
            assert!(check_with(refusal.enough / 2, keys).is_err(), "{keys}");
        }
    }

    #[test]
    fn test_connections_go_to_as_many_brokers_at_once_as_the_files_allow() {
        let limits = Limits { generator: Some(1_024), broker: None };
        let at_once = |each| limits.brokers_at_once(each, 3).map_err(|refusal| refusal.enough);
        assert_eq!([20, 400, 960, 961].map(at_once), [Ok(3), Ok(2), Ok(1), Err(4_096)]);
    }

    #[test]
    fn the_files_of_a_running_clusters_brokers_are_not_counted() {
        let limits = Limits { generator: Some(1_024), broker: None };
        assert_eq!(limits.check(&demands_of("matrix.partitions = 5000")), Ok(()));
        assert!(limits.check(&demands_of("load.producers = 400\nmatrix.partitions = 3")).is_err());
    }
}
