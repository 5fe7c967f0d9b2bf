//! Extracts the model's inputs from the cells of results, and splits the cells into a training set
//! and a held-out validation set.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::analysis::compare::comparable::differences;
use crate::analysis::results::schema::{Cell, Factors, Repeat, RunResult, Status};
use crate::config::keys::factor::Factor;
use crate::config::keys::replication::factors::FACTORS;
use crate::config::keys::units;

use super::costs::Busy;
use super::load::{Demand, KEYS, Load};

/// The minimum number of distinct values that a key needs for its largest to be held out, so that
/// two remain for fitting.
const VALUES_MIN: usize = 3;
/// The cluster keys that change the work per record. Results that differ in them cannot be
/// combined.
const CLUSTER_KEYS: [&str; 2] = ["brokers", "replication_factor"];

/// Why results cannot be used.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum UnfitError {
    /// No cell has CPU usage that was measured at a known rate.
    #[error(
        "{workload}: no cell has CPU usage at a known rate; use `ackmark run` of this release with \
         an open loop, numeric rates and no faults"
    )]
    NoCells {
        /// The workload's name.
        workload: String,
    },
    /// The results come from different machines or clusters.
    #[error("{first} and {other} cannot be combined: {key} is {one} and {two}")]
    Differ {
        /// The first result's workload.
        first: String,
        /// The other result's workload.
        other: String,
        /// The key that differs.
        key: String,
        /// The key's value in the first result.
        one: String,
        /// The key's value in the other result.
        two: String,
    },
    /// The environment has no number of CPUs.
    #[error("{workload}: environment.effective_cpus is {value}: must be a number above 0")]
    Cpus {
        /// The workload's name.
        workload: String,
        /// The value found.
        value: Value,
    },
}

/// The load and the CPU usage of one cell, averaged over its repeats.
#[derive(Clone, Debug, PartialEq)]
pub struct Observed {
    /// The requested load.
    pub load: Load,
    /// The achieved operations per second.
    pub demand: Demand,
    /// The CPU usage.
    pub busy: Busy,
    /// The number of CPUs available.
    pub cpus: f64,
    /// The number of brokers that share the requests.
    pub brokers: f64,
    /// The number of event loops per broker.
    pub shards: f64,
    /// The median service time of a produce request in seconds, if there were enough samples.
    pub way_s: Option<f64>,
}

/// The outcome of a saturation search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Searched {
    /// The load, with its rate set to the saturation rate that was found.
    pub load: Load,
    /// The number of CPUs available.
    pub cpus: f64,
}

/// The measurements (cells) that differ only in their load, to which one cost model is fitted.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// A label made of the factors that the cells share.
    pub name: String,
    /// The training cells, to which the CPU costs are fitted.
    pub seen: Vec<Observed>,
    /// The validation cells: those beyond the training range, and those whose rate is a percentage
    /// of the saturation rate.
    pub held_out: Vec<Observed>,
    /// The workload keys whose largest value is held out of the fit, to validate it.
    pub held_out_by: Vec<&'static str>,
    /// The saturation searches, which are not fitted but used to validate the model.
    pub searched: Vec<Searched>,
}

/// Groups the cells of `results` that differ only in their load. The groups are in the order of
/// their first cells.
///
/// # Errors
/// [`UnfitError`]
pub fn groups(results: &[RunResult]) -> Result<Vec<Group>, UnfitError> {
    let mut groups: Vec<(Factors, Group)> = Vec::new();
    for result in results {
        if let Some(first) = results.first() {
            belong_together(first, result)?;
        }
        let value = &result.environment.effective_cpus;
        let workload = || result.workload.name.clone();
        let cpus = value.copied().filter(|cpus| *cpus > 0.0);
        let cpus =
            cpus.ok_or_else(|| UnfitError::Cpus { workload: workload(), value: value.to_json() })?;
        let mut is_used = false;
        for cell in &result.cells {
            let Some(load) = load(result, cell) else { continue };
            let Some(observed) = observed(cell, load, cpus) else { continue };
            let key = without_load(&cell.factors);
            let known = groups.iter().position(|(known, _)| *known == key);
            let index = known.unwrap_or_else(|| {
                groups.push((key, Group::default()));
                groups.len() - 1
            });
            let group = &mut groups[index].1;
            is_used = true;
            match cell.factors.rate_percent {
                None => group.seen.push(observed),
                Some(percent) => {
                    group.held_out.push(observed);
                    group.add_searched(
                        Load { rate: load.rate * 100.0 / f64::from(percent), ..load },
                        cpus,
                    );
                }
            }
        }
        if !is_used {
            return Err(UnfitError::NoCells { workload: workload() });
        }
    }
    let names: Vec<String> = groups.iter().map(|(key, _)| name(key, &groups)).collect();
    let split = |(name, (_, group)): (String, (Factors, Group))| Group { name, ..group.split() };
    Ok(names.into_iter().zip(groups).map(split).collect())
}

/// Names the group `key` by acks, durability and the factors that distinguish it from the others.
fn name(key: &Factors, groups: &[(Factors, Group)]) -> String {
    let is_told = |factor: &&Factor<Factors>| {
        let value = (factor.value)(key);
        ["acks", "durability"].contains(&factor.key)
            || groups.iter().any(|(other, _)| (factor.value)(other) != value)
    };
    let words = FACTORS.iter().filter(is_told).filter_map(|factor| factor.name(key));
    words.collect::<Vec<_>>().join(" ")
}

impl Group {
    fn add_searched(&mut self, load: Load, cpus: f64) {
        let searched = Searched { load, cpus };
        if !self.searched.iter().any(|known| known.load == load) {
            self.searched.push(searched);
        }
    }

    /// Moves the cells that have the largest value of any key with enough distinct values from the
    /// training set to the validation set.
    fn split(mut self) -> Group {
        let most = |key: &super::load::Key| {
            let mut values: Vec<f64> = self.seen.iter().map(|cell| (key.of)(&cell.load)).collect();
            values.sort_by(f64::total_cmp);
            values.dedup();
            values.last().copied().filter(|_| values.len() >= VALUES_MIN)
        };
        let limits: Vec<_> = KEYS.iter().filter_map(|key| Some((key, most(key)?))).collect();
        let is_beyond =
            |cell: &Observed| limits.iter().any(|(key, most)| (key.of)(&cell.load) >= *most);
        let (beyond, seen) = self.seen.iter().cloned().partition::<Vec<_>, _>(is_beyond);
        self.held_out_by = limits.iter().map(|(key, _)| key.name).collect();
        self.held_out.splice(0..0, beyond);
        self.seen = seen;
        self
    }
}

fn belong_together(first: &RunResult, other: &RunResult) -> Result<(), UnfitError> {
    let facts = |result: &RunResult| -> BTreeMap<String, String> {
        let cluster = CLUSTER_KEYS.iter().filter_map(|key| {
            Some((format!("cluster.{key}"), result.workload.cluster.get(*key)?.to_string()))
        });
        result.environment.machine_facts().into_iter().chain(cluster).collect()
    };
    let (one, two) = (facts(first), facts(other));
    let differs = differences(&one, &two)
        .next()
        .map(|(key, one, two)| (key.to_owned(), one.to_owned(), two.to_owned()));
    match differs {
        None => Ok(()),
        Some((key, one, two)) => Err(UnfitError::Differ {
            first: first.workload.name.clone(),
            other: other.workload.name.clone(),
            key,
            one,
            two,
        }),
    }
}

/// Returns `factors` with the values that describe the load, such as the rate, cleared.
/// Measurements for which the result is equal share one cost model.
fn without_load(factors: &Factors) -> Factors {
    Factors {
        rate_per_s: None,
        rate_percent: None,
        record_bytes: 0,
        partitions: 0,
        idle_partitions: 0,
        connections: None,
        ..factors.clone()
    }
}

/// Returns the load of `cell`, or `None` if the cell has no fixed rate, is incomplete, had faults
/// or did not use all its connections.
fn load(result: &RunResult, cell: &Cell) -> Option<Load> {
    let setting = |key: &str| result.workload.load.get(key);
    let linger = units::duration_from_str(setting("linger")?.as_str()?).ok()?;
    let (factors, is_whole) = (&cell.factors, cell.status == Status::Complete && cell.is_steady());
    Some(Load {
        rate: factors.rate_per_s.filter(|_| is_whole)? as f64,
        record_bytes: factors.record_bytes as f64,
        partitions: f64::from(factors.partitions),
        idle_partitions: f64::from(factors.idle_partitions),
        connections: factors.connections.filter(|_| cell.used_all_connections(result))? as f64,
        batch_bytes: setting("batch_bytes")?.as_f64()?,
        linger_s: linger.as_secs_f64(),
    })
}

/// Summarises the load and CPU usage of `cell`. Returns `None` if a repeat lacks its processes' CPU
/// usage.
fn observed(cell: &Cell, load: Load, cpus: f64) -> Option<Observed> {
    let repeats: Option<Vec<Busy>> = cell.repeats.iter().map(busy).collect();
    let repeats = repeats.filter(|repeats| !repeats.is_empty())?;
    let mean =
        |part: fn(&Busy) -> f64| repeats.iter().map(part).sum::<f64>() / repeats.len() as f64;
    let busy = Busy { brokers: mean(|busy| busy.brokers), all: mean(|busy| busy.all) };
    let (records, batches) = (cell.counts.sent_records, cell.counts.sent_batches);
    let achieved = cell.rate.achieved_per_s;
    let demand = Demand {
        records: achieved,
        batches: achieved * batches as f64 / records as f64,
        bytes: achieved * load.record_bytes,
        ..load.demand()
    };
    let is_told = records > 0 && busy.brokers > 0.0 && busy.all > busy.brokers;
    let way_ns = cell.latency.acknowledged_service.percentiles_ns.get("p50");
    let way_s = way_ns.map(|way_ns| *way_ns as f64 / 1e9);
    let nodes = cell.repeats.first()?.nodes.iter();
    let brokers = nodes.filter(|node| node.name.starts_with("broker")).count() as f64;
    let shards = cell.factors.shards.unwrap_or(1) as f64;
    is_told.then_some(Observed { load, demand, busy, cpus, brokers, shards, way_s })
}

fn busy(repeat: &Repeat) -> Option<Busy> {
    let used = repeat.nodes.iter().map(|node| {
        let cpus = node.process.get("measured_cpus")?.as_f64()?;
        Some((node.name.starts_with("broker"), cpus))
    });
    let used: Vec<(bool, f64)> = used.collect::<Option<_>>()?;
    let brokers = used.iter().filter(|(is_broker, _)| *is_broker).map(|(_, cpus)| cpus).sum();
    Some(Busy { brokers, all: used.iter().map(|(_, cpus)| cpus).sum() })
}
