//! Checks the targets of the scale experiment. Each cell (combination of settings) with many or
//! idle partitions is compared with the matching cell that has fewer. A broker with many partitions
//! also has targets for its restart and election times.

use serde_json::Value;

use super::bars::Bar;
use super::targets::{Measured, TARGETS};
use super::{claims, numbers};
use crate::analysis::results::schema::{Cell, Factors, RunResult};
use crate::config::keys::units;

/// Judges every scale target for which `result` has measurements. The list is empty if no cell has
/// many partitions or idle ones.
pub fn bars(result: &RunResult) -> Vec<Bar> {
    let of_cell = |cell: &Cell| {
        let twin = |factors: Factors| {
            result.cells.iter().find(|other| other.factors.with_configured_layout() == factors)
        };
        let single = twin(Factors { partitions: 1, ..cell.factors.with_configured_layout() });
        let quiet = twin(Factors { idle_partitions: 0, ..cell.factors.with_configured_layout() });
        let idle = cell.factors.idle_partitions > 0;
        let of_many =
            single.filter(|_| f64::from(cell.factors.partitions) >= TARGETS.scale.p50.applies_from);
        let of_idle = quiet.filter(|quiet| idle && cell.is_steady() && quiet.is_steady());
        [
            of_many.and_then(|single| latency(cell, single)),
            of_idle.and_then(|quiet| cpu(result, cell, quiet)),
            of_idle.and_then(|quiet| memory(cell, quiet)),
            start(cell).filter(|_| idle),
            elections(cell).filter(|_| idle),
        ]
    };
    let own = result.cells.iter().filter(|cell| cell.factors.system == "ackmark");
    own.flat_map(of_cell).flatten().collect()
}

fn latency(cell: &Cell, single: &Cell) -> Option<Bar> {
    let p50 = |cell: &Cell| cell.latency.acknowledged.percentiles_ns.get("p50").copied();
    let (many_ns, one_ns) = p50(cell).zip(p50(single))?;
    let ratio = many_ns as f64 / one_ns.max(1) as f64;
    let measured =
        format!("{ratio:.2}x: {} over {}", numbers::latency(many_ns), numbers::latency(one_ns));
    let ratios =
        claims::paired(cell, single, |many, one| Some(p50(many)? as f64 / p50(one)? as f64));
    Some(TARGETS.scale.p50.judge(&cell.name, Measured::Repeats(ratio, &ratios), measured))
}

fn cpu(result: &RunResult, cell: &Cell, quiet: &Cell) -> Option<Bar> {
    let (own_us, quiet_us) = cpu_us(result, cell).zip(cpu_us(result, quiet))?;
    let ratio = own_us / quiet_us;
    let ratios = claims::paired(cell, quiet, |own, quiet| {
        Some(cpu_us(result, own)? / cpu_us(result, quiet)?)
    });
    let [own, quiet] = [own_us, quiet_us].map(numbers::significant);
    let measured = format!("{ratio:.2}x: {own} us over {quiet} us");
    Some(TARGETS.scale.idle_cpu.judge(&cell.name, Measured::Repeats(ratio, &ratios), measured))
}

/// Returns the CPU time of all brokers per record, in microseconds. The CPU time and the records
/// both include the warm-up.
pub(super) fn cpu_us(result: &RunResult, cell: &Cell) -> Option<f64> {
    let warmup = result.workload_of(cell).load.get("warmup")?.as_str()?;
    let warmup_s = cell.warmup_s().unwrap_or(units::duration_from_str(warmup).ok()?.as_secs_f64());
    let loaded = cell.repeats.iter().map(|one| one.achieved_per_s * (one.measured_s + warmup_s));
    let records: f64 = loaded.sum();
    let cpu_s: f64 = of_brokers(cell, "repeat_cpu_seconds")?.iter().sum();
    (records > 0.0 && cpu_s > 0.0).then_some(1e6 * cpu_s / records)
}

fn memory(cell: &Cell, quiet: &Cell) -> Option<Bar> {
    let idle = f64::from(cell.factors.idle_partitions - quiet.factors.idle_partitions);
    let (own, without) = memory_bytes(cell).zip(memory_bytes(quiet))?;
    let kib = |own: &Cell, quiet: &Cell| {
        Some((memory_bytes(own)? - memory_bytes(quiet)?) / 1024.0 / idle)
    };
    let (each_kib, repeats) = (kib(cell, quiet)?, claims::paired(cell, quiet, kib));
    let [own, without] = [own, without].map(numbers::mebibytes);
    let measured = format!("{each_kib:.1} KiB: {own} against {without}");
    Some(TARGETS.scale.idle_memory.judge(
        &cell.name,
        Measured::Repeats(each_kib, &repeats),
        measured,
    ))
}

/// Returns the brokers' mean memory use at the end of a repeat, in bytes.
pub(super) fn memory_bytes(cell: &Cell) -> Option<f64> {
    let all = of_brokers(cell, "memory_bytes")?;
    Some(all.iter().sum::<f64>() / all.len() as f64)
}

/// Returns the process statistic `figure` of every broker at the end of each repeat, or `None` if
/// any lacks it.
fn of_brokers(cell: &Cell, figure: &str) -> Option<Vec<f64>> {
    let nodes = cell.repeats.iter().flat_map(|repeat| &repeat.nodes);
    let brokers = nodes.filter(|node| node.name.starts_with("broker"));
    let figures: Option<Vec<f64>> =
        brokers.map(|node| node.process.get(figure).and_then(Value::as_f64)).collect();
    figures.filter(|figures| !figures.is_empty())
}

fn start(cell: &Cell) -> Option<Bar> {
    let events = cell.repeats.iter().flat_map(|repeat| &repeat.events);
    let ended = events.filter(|event| event.kind == "kill" || event.kind == "stop");
    let started = ended.filter_map(|event| Some((event.until_us?, event.back_us)));
    let took: Vec<Option<u64>> =
        started.map(|(started_us, back_us)| back_us?.checked_sub(started_us)).collect();
    if took.is_empty() {
        return None;
    }
    let judge = |value, shown| Some(TARGETS.scale.start.judge(&cell.name, value, shown));
    let Some(all_us) = took.into_iter().collect::<Option<Vec<u64>>>() else {
        return judge(Measured::Missing, "a broker was not seen to come back".to_owned());
    };
    let longest_us = all_us.into_iter().max()?;
    let measured = numbers::latency(1_000 * longest_us);
    judge(Measured::Exact(longest_us as f64 / 1e6), measured)
}

fn elections(cell: &Cell) -> Option<Bar> {
    let interval = cell.failover.iter().find(|interval| interval.name == "all_elected")?;
    let longest_ns = interval.latency.max_ns?;
    let lost: usize = cell.repeats.iter().map(|repeat| repeat.failovers.len()).sum();
    let judge = |value, shown| Some(TARGETS.scale.elections.judge(&cell.name, value, shown));
    if interval.latency.count < lost as u64 {
        return judge(
            Measured::Missing,
            "a failed broker was not seen to lose all its leaderships".to_owned(),
        );
    }
    judge(Measured::Exact(longest_ns as f64 / 1e9), numbers::latency(longest_ns))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::results::schema::{Event, Node};

    const STORED: &str =
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/results/v2/paced.json"));

    /// Builds a result with a cell of one partition, and a copy of that cell that `change`
    /// modifies.
    fn twins(change: impl FnOnce(&mut Cell)) -> RunResult {
        let mut result: RunResult = serde_json::from_str(STORED).expect("a result");
        result.cells.truncate(1);
        let cell = &mut result.cells[0];
        cell.repeats.truncate(1);
        cell.repeats[0].events.clear();
        with_use(cell, 1.0, 100 << 20);
        let mut twin = cell.clone();
        change(&mut twin);
        result.cells.push(twin);
        for cell in &mut result.cells {
            cell.repeats[0].acknowledged = cell.latency.acknowledged.clone();
            cell.repeats.push(cell.repeats[0].clone());
        }
        result
    }

    fn with_use(cell: &mut Cell, cpu_s: f64, memory_bytes: u64) {
        let process = json!({ "repeat_cpu_seconds": cpu_s, "memory_bytes": memory_bytes });
        cell.repeats[0].nodes = vec![Node { name: "broker-1".to_owned(), process }];
    }

    /// Returns whether each target is met, in order.
    fn met(result: &RunResult) -> Vec<bool> {
        bars(result).iter().map(|bar| bar.is_met).collect()
    }

    #[test]
    fn many_partitions_are_set_against_one() {
        let with = |partitions, slower| {
            twins(|cell| {
                cell.factors.partitions = partitions;
                let p50 = cell.latency.acknowledged.percentiles_ns.get_mut("p50").expect("a p50");
                *p50 = (*p50 as f64 * slower) as u64;
            })
        };
        assert_eq!(met(&with(1_000, 1.4)), [true]);
        assert_eq!(met(&with(1_000, 1.6)), [false]);
        assert!(met(&with(10, 1.6)).is_empty());
        let mut once = with(1_000, 1.4);
        once.cells[1].repeats.truncate(1);
        assert_eq!(met(&once), [false], "one repeat has no interval");
        once.cells.iter_mut().for_each(|cell| cell.factors.system = "kafka".to_owned());
        assert!(met(&once).is_empty());
    }

    #[test]
    fn idle_partitions_are_set_against_none() {
        let with = |cpu_s, memory_bytes| {
            twins(|cell| {
                cell.factors.idle_partitions = 1_024;
                with_use(cell, cpu_s, memory_bytes);
            })
        };
        assert_eq!(met(&with(1.1, 110 << 20)), [true, true]);
        assert_eq!(met(&with(1.3, 117 << 20)), [false, false]);
    }

    #[test]
    fn a_broker_s_start_lasts_until_it_is_back() {
        let with = |idle_partitions, back_us| {
            twins(|cell| {
                cell.factors.idle_partitions = idle_partitions;
                cell.repeats[0].events = vec![Event {
                    at_us: 1,
                    kind: "kill".to_owned(),
                    what: String::new(),
                    until_us: Some(1_000_000),
                    back_us,
                }];
            })
        };
        assert_eq!(met(&with(10_000, Some(5_900_000))), [true]);
        assert_eq!(met(&with(10_000, Some(6_100_000))), [false]);
        assert_eq!(met(&with(10_000, None)), [false], "it stayed away");
        assert!(met(&with(0, Some(6_100_000))).is_empty());
    }
}
