//! Collects a run's measurements and builds its result.

use std::collections::BTreeMap;
use std::time::{Instant, SystemTime};

use crate::analysis::results::measured::{self, Measured};
use crate::analysis::results::observed::{self, evidence::Evidence};
use crate::analysis::results::procedure::Procedure;
use crate::analysis::results::readers::{self, ReadersMeasured};
use crate::analysis::results::revision;
use crate::analysis::results::storage::Storage;
use crate::analysis::results::sweeps::{Saturation, mode, sweeps};
use crate::analysis::results::{described, group, outages, schema, stalls, time, waits};
use crate::config::cells::Cell;
use crate::config::workload::{Fault, Pacing, Workload};
use crate::harness::deployment::child::{ChildError, Ending};
use crate::harness::machine::Environment;
use crate::harness::machine::cpu::topology::Topology;
use crate::kafka::types::BrokerId;
use crate::runtime::measure::clock::BothClocks;
use crate::runtime::measure::clocks::Sighting;
use crate::runtime::measure::isr::IsrEvent;
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{MachineFact, Severity, Warning};

use super::audit;
use super::observe::devices::Devices;
use super::observe::floors::RunFloors;
use super::observe::floors::distance::with_distance;
use super::observe::machine::MachineUse;
use super::plan::engines;

/// The smallest step of the wall clock that causes a warning, in nanoseconds. A smaller difference
/// could be just the delay between two clock reads on a busy machine.
const WALL_STEP_NOTED_NS: i128 = 50_000_000;

/// The identity and starting conditions of a run.
pub(crate) struct Origin<'a> {
    pub(crate) workload: &'a Workload,
    /// The run's id, which is a random UUID.
    pub(crate) run_id: &'a str,
    /// The number of the run's processes on this host, counting the nodes and the load generator.
    pub(crate) processes: usize,
    pub(crate) started: (SystemTime, Instant),
    /// The wall clock and the monotonic clock at the start, from which a later step of the wall
    /// clock is detected.
    pub(crate) clocks: BothClocks,
}

/// The measurements of a run so far.
pub(crate) struct Measurements {
    /// Each cell's repeats, in matrix order.
    pub(crate) repeats: Vec<Vec<Measured>>,
    /// Each cell's storage counters, for the repeats in which brokers reported them.
    pub(crate) storage: Vec<Vec<Storage>>,
    /// The facts about how each repeat really ran, such as its topic's settings and the CPU
    /// placement, indexed like `repeats`.
    pub(crate) evidence: Vec<Vec<Evidence>>,
    /// Each cell's device usage, stalls and steady-state verdicts.
    pub(crate) machine: Vec<MachineUse>,
    pub(crate) devices: Devices,
    /// The measurements of the consumers in each repeat, indexed like `repeats`.
    pub(crate) readers: Vec<Vec<ReadersMeasured>>,
    /// The result of each search for the highest sustained rate. Cells that differ only in their
    /// rate share one entry.
    saturations: Vec<(Cell, Saturation)>,
    /// For each cell, the reason why a repeat is missing, if one is.
    pub(crate) failures: Vec<Option<String>>,
    /// The description of the first unexpected exit of a node. It is stored apart from `failures`,
    /// because the exit may not have cost any cell a repeat.
    pub(crate) death: Option<String>,
    /// Why syncs in the data directory may not reach stable storage, if there is doubt.
    pub(crate) power_loss_doubt: Option<String>,
    /// The version of Apache Kafka, once the run has started it.
    pub(crate) kafka_version: Option<String>,
    /// The latest reading of each broker's clock.
    pub(crate) clocks: Vec<(BrokerId, Sighting)>,
    /// Whether to sample how busy each thread is.
    pub(crate) samples_threads: bool,
    /// How the repeats are run, or `None` if each creates a topic.
    pub(crate) procedure: Option<Procedure>,
    /// The indexes of the cells that are deliberately not measured (see `Method::measures`). The
    /// result omits them.
    pub(crate) skipped_cells: Vec<usize>,
    pub(crate) warnings: Vec<Warning>,
}

impl Measurements {
    pub(crate) fn new(workload: &Workload) -> Measurements {
        let cells = workload.cells().len();
        Measurements {
            repeats: (0..cells).map(|_| Vec::new()).collect(),
            storage: vec![Vec::new(); cells],
            evidence: vec![Vec::new(); cells],
            machine: vec![MachineUse::default(); cells],
            devices: Devices::default(),
            readers: vec![Vec::new(); cells],
            saturations: Vec::new(),
            failures: vec![None; cells],
            death: None,
            power_loss_doubt: None,
            kafka_version: None,
            clocks: Vec::new(),
            samples_threads: false,
            procedure: None,
            skipped_cells: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Records `error` if it is the first unexpected exit of a node. A lost ssh connection does not
    /// count, since it only loses a repeat.
    pub(crate) fn note_death(&mut self, error: &ChildError) {
        if error.ending().is_some_and(|ending| ending != Ending::ConnectionLost) {
            self.death.get_or_insert_with(|| error.to_string());
        }
    }

    /// Whether nothing was measured yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.repeats.iter().all(Vec::is_empty)
    }

    /// Returns the saturation rate found for cells that differ from `cell` only in their rate, if
    /// it has been searched for.
    pub(crate) fn saturation(&self, cell: &Cell) -> Option<&Saturation> {
        let mode = mode(cell);
        self.saturations.iter().find(|(known, _)| *known == mode).map(|(_, found)| found)
    }

    pub(crate) fn add_saturation(&mut self, cell: &Cell, found: Saturation) {
        self.saturations.push((mode(cell), found));
    }

    /// Returns `cell` with the saturation rate filled in, if its rate is a percentage of saturation
    /// and the search has run.
    pub(crate) fn resolved(&self, cell: &Cell) -> Cell {
        let pacing = match cell.pacing {
            Pacing::Share { percent, arrival, .. } => {
                let saturation_per_s = self.saturation(cell).and_then(|found| found.rate_per_s);
                Pacing::Share { percent, saturation_per_s, arrival }
            }
            known => known,
        };
        Cell { pacing, ..*cell }
    }

    /// Moves a topic's ISR `events` into the measurements of `repeat` of `cell`. Events that began
    /// after that load ended stay in `events`, because a later load or the shutdown caused them.
    pub(crate) fn add_events(&mut self, cell: &Cell, repeat: usize, events: &mut Vec<IsrEvent>) {
        let measured = self.repeats[cell.index].iter_mut();
        if let Some(measured) = measured.rev().find(|measured| measured.repeat == repeat) {
            let end_ns = measured.ended_ns.unwrap_or(u64::MAX);
            measured.isr_events.extend(events.extract_if(.., |event| event.began_ns() <= end_ns));
        }
    }

    /// Builds the result from the measurements so far. `interrupted` explains any missing repeats.
    pub(crate) fn result(
        &self,
        origin: &Origin<'_>,
        environment: &Environment,
        floors: &RunFloors,
        interrupted: bool,
    ) -> schema::RunResult {
        let (workload, started) = (origin.workload, origin.started);
        let cell = |planned: &Cell| {
            let repeats = &self.repeats[planned.index];
            let topics = self.evidence[planned.index]
                .iter()
                .filter_map(|evidence| evidence.topic.as_ref().ok());
            let floor = floors.of(workload, planned).map(|floor| {
                let crossings = topics.map(|topic| topic.crossings);
                let has_store = planned.cluster.replication.has_store();
                with_distance(floor, planned.acks, has_store, planned.cluster.zone_rtt, crossings)
            });
            let mut cell = measured::cell(workload, planned, repeats, floor);
            cell.storage = Storage::merged(&self.storage[planned.index], &cell.counts);
            waits::apply(&mut cell, repeats, &self.evidence[planned.index]);
            observed::apply(workload, &mut cell, repeats, &self.evidence[planned.index]);
            self.machine[planned.index].apply(&mut cell, workload.load.until_steady);
            stalls::complete(&mut cell, planned.acks, repeats);
            let evidence = &self.evidence[planned.index];
            outages::apply(&mut cell, &workload.faults, planned.acks, repeats, evidence);
            if let Some(procedure) = self.procedure {
                cell.set_procedure(procedure);
            }
            readers::apply(&workload.load, &mut cell, &self.readers[planned.index]);
            if !workload.faults.is_empty() {
                cell.warnings.extend(
                    audit::beyond_guarantee(workload, planned).map(schema::CellWarning::Other),
                );
            }
            if let Some(reason) = &self.failures[planned.index] {
                cell.status_reason = Some(schema::StatusReason::Other(reason.clone()));
            }
            cell
        };
        let mut planned: Vec<Cell> =
            workload.cells().iter().map(|cell| self.resolved(cell)).collect();
        planned.retain(|cell| !self.skipped_cells.contains(&cell.index));
        let mut cells: Vec<schema::Cell> = planned.iter().map(cell).collect();
        cells.iter_mut().enumerate().for_each(|(position, cell)| cell.index = position);
        measured::compare_to_page_cache(&mut cells);
        let doubts = measured::power_loss_doubts(&mut cells, self.power_loss_doubt.as_deref());
        let partial = cells.iter().find(|cell| cell.status == schema::Status::Partial);
        let slowdown = workload.load.injected_slowdown;
        let injected = (slowdown > 0.0).then(|| {
            format!(
                "INJECTED SLOWDOWN: every acknowledgement was deliberately delayed by {:.0} % of \
                 its latency, so these measurements do not show ackmark's real performance",
                100.0 * slowdown
            )
        });
        // These warnings about power loss get the lowest severity, because the summary already
        // shows each doubt with the cells that it concerns.
        let mut warnings: Vec<Warning> = doubts.into_iter().map(Warning::background).collect();
        warnings.extend(injected.map(|text| Warning::new(Severity::Distortion, text)));
        warnings.extend(workload.notes.iter().map(engines::typed_note));
        let step = wall_step(BothClocks::read().wall_step_ns(&origin.clocks));
        warnings.extend(step.map(Warning::background));
        let facts = environment.warnings(origin.processes);
        let of_host = facts.iter().filter(|fact| !fact.is_raised_per_directory());
        warnings.extend(of_host.map(crate::harness::machine::Warning::typed));
        // Warn about this machine's storage only if nodes run on it. With remote hosts or an
        // external cluster, only the load generator runs here.
        if origin.processes > 1 {
            warnings.extend(storage_facts::warnings(&environment.recorded()));
        }
        warnings.extend(Topology::capture().warnings(workload.cluster.pin));
        let mut placements =
            self.evidence.iter().flatten().filter_map(|evidence| evidence.placement.as_ref());
        warnings.extend(placements.clone().find_map(|found| self.devices.numa_warning(found)));
        // Warn that threads are not pinned only if there are known to be enough cores for pinning,
        // which does harm with too few.
        if !workload.cluster.pin
            && placements.any(|placement| placement.cores >= placement.cores_needed)
        {
            let unpinned = Warning::background("broker threads are not pinned to CPUs");
            warnings.push(unpinned.describing(MachineFact::UnpinnedThreads));
        }
        if workload.has_distance() {
            warnings.push(Warning::background(
                "distance is emulated on loopback by holding frames back; bandwidth, packet loss \
                 and congestion control are not",
            ));
        }
        if workload.faults.iter().any(Fault::is_of_network) {
            warnings.push(Warning::background(
                "network faults come from the harness's own TCP relay on loopback, not from \
                 packet loss; every connection runs through the relay, which adds to each latency",
            ));
        }
        if workload.faults.iter().any(Fault::is_page_cache_loss) {
            warnings.push(Warning::background(
                "page-cache loss: each broker's logs are on their own ext4 on a loop device \
                 (direct I/O to a file in the data directory), which is shut down by ioctl; this \
                 loses what the kernel had not written, but not the device's own cache",
            ));
        }
        let storage = |fault: &Fault| fault.kind.is_of_storage() && !fault.is_page_cache_loss();
        if workload.faults.iter().any(storage) {
            warnings.push(Warning::new(
                Severity::Setup,
                "disk faults are injected in the broker, at each write or sync call; the device \
                 itself is healthy",
            ));
        }
        if workload.faults.iter().any(|fault| fault.kind.is_of_buckets()) {
            warnings.push(Warning::new(
                Severity::Setup,
                "bucket faults are injected in the brokers, before each request; the buckets \
                 themselves are healthy",
            ));
        }
        warnings.extend(self.warnings.iter().cloned());
        let groups = self.repeats.iter().flatten().filter_map(|repeat| repeat.group.as_ref());
        let mut result = schema::RunResult {
            schema_version: schema::SCHEMA_VERSION,
            tool: tool(),
            revision: revision::Method::Run.current(),
            run_id: origin.run_id.to_owned(),
            started_at: time::rfc3339(started.0),
            wall_time_s: (started.1.elapsed().as_secs_f64() * 1e3).round() / 1e3,
            status: match (interrupted || self.death.is_some(), partial) {
                (false, None) => schema::Status::Complete,
                (true, _) | (_, Some(_)) => schema::Status::Partial,
            },
            status_reason: match interrupted {
                true => Some(schema::INTERRUPTED.to_owned()),
                false => partial
                    .and_then(|cell| {
                        Some(format!("{}: {}", cell.name, cell.status_reason.as_deref()?))
                    })
                    .or_else(|| self.death.clone()),
            },
            environment: self.devices.added_to(environment.recorded()),
            floors: floors.to_json(),
            workload: described::workload(workload),
            parts: BTreeMap::new(),
            sweeps: sweeps(workload, &planned, &cells, |mode| self.saturation(mode).cloned()),
            cells,
            warnings: Vec::new(),
            differences: workload.differences.with(group::unfinished_pause(groups)),
        };
        if let Some(version) = &self.kafka_version {
            result.environment.kafka_version = version.as_str().into();
        }
        result.add_warnings(warnings);
        result
    }
}

/// Returns a warning if `step_ns` shows that the wall clock was stepped during the run. Slewing is
/// not detected.
fn wall_step(step_ns: i128) -> Option<String> {
    let seconds = step_ns as f64 / 1e9;
    (step_ns.abs() >= WALL_STEP_NOTED_NS).then(|| {
        format!(
            "the wall clock was stepped by {seconds:+.3} s during the run (or the machine \
             slept): record timestamps are affected, but latencies are not, as they use the \
             monotonic clock"
        )
    })
}

/// The name, version and build of this program.
pub fn tool() -> schema::Tool {
    schema::Tool {
        name: env!("CARGO_PKG_NAME").to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: crate::kafka::types::commit::current().to_owned(),
        build: if cfg!(debug_assertions) { "debug" } else { "release" }.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_step_of_the_wall_clock_is_told_with_its_size() {
        assert_eq!(wall_step(0), None);
        assert_eq!(wall_step(-20_000_000), None);
        let back = wall_step(-3_600_000_000_000).expect("told");
        assert!(back.contains("by -3600.000 s"), "{back}");
        assert!(wall_step(250_000_000).expect("told").contains("by +0.250 s"));
    }
}
