//! Runs two cells at the same time on one topic, as the halves of one step of a staircase.

use std::thread;

use super::BlockRun;
use crate::analysis::results::measured::Measured;
use crate::analysis::results::observed::evidence::Evidence;
use crate::config::cells::{Block, Cell};
use crate::harness::runner::plan::cell::{self, CellObservations};
use crate::harness::runner::run::RunError;
use crate::load::driver::run::run_cell;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::threads;

/// The distance between the seeds of a topic's cells. A consumer recognises its own cell's records
/// by the seed, to which each repeat adds one.
const SEEDS_PER_CELL: u64 = 1 << 16;

impl BlockRun<'_, '_> {
    /// Runs `halves` together on the topic of the first cell of `block`. The second half has the
    /// consumer, which reads the records of both, and the brokers' counters are stored with it.
    pub(crate) fn share_step(&mut self, block: &Block, halves: &[Cell; 2]) -> Result<(), RunError> {
        let ([guest, host], first) = (halves, block.cells[0]);
        if !self.is_warm {
            self.prepare(&Block { cells: vec![first], ..block.clone() })?;
        }
        let of_guest = self.on_topic_of(&first, guest)?;
        let (of_guest, controls) = self.complete_spec(&of_guest);
        let spec = self.on_topic_of(&first, host)?;
        let mut guest_outcome = None;
        let observed = self.observe(host, spec.clone(), |cells, spec| {
            // The host's threads take the CPUs that pinning would choose.
            let of_guest =
                &CellSpec { consume: false, pin: false, clocks: spec.clocks.clone(), ..of_guest };
            let (bootstrap, stop) = (cells.system.bootstrap(), cells.run.stop);
            thread::scope(|scope| {
                let load = || run_cell(bootstrap, of_guest, &controls, stop, &mut |_| {});
                let beside =
                    threads::start_in(scope, "producer", load).map_err(RunError::Thread)?;
                let own = cells.load_and_inject(spec, None);
                let beside = beside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                let own = own?;
                guest_outcome = Some(beside?);
                Ok(own)
            })
        })?;
        let (Some((measured, _)), Some((outcome, load))) = (observed, guest_outcome) else {
            return Ok(());
        };
        let of_guest = cell::measured(self.repeat, spec.duration, outcome, surroundings(&measured));
        let all = &mut *self.run.measurements;
        let evidence = all.evidence[host.index].last().expect("an observed load has evidence");
        let evidence = Evidence { load, ..evidence.clone() };
        all.evidence[guest.index].push(evidence);
        all.readers[guest.index].push(Default::default());
        all.repeats[guest.index].push(of_guest);
        self.record(host, &spec, measured)?;
        // Write the page cache back now, so that the disk's counters charge this step with it.
        self.run.settle();
        Ok(())
    }

    /// Selects the topic of `first`, and returns the specification of the load of `cell` on it.
    fn on_topic_of(&mut self, first: &Cell, cell: &Cell) -> Result<CellSpec, RunError> {
        let spec = self.begin_cell(cell)?;
        let seed = spec.seed.wrapping_add(SEEDS_PER_CELL * (1 + cell.index as u64));
        Ok(CellSpec { topic: self.begin_cell(first)?.topic, seed, ..spec })
    }
}

/// Returns the observations of the machine during `measured`, for a load that ran beside it.
fn surroundings(measured: &Measured) -> CellObservations {
    CellObservations {
        nodes: measured.nodes.clone(),
        device: measured.device.clone(),
        power_loss_doubt: measured.power_loss_doubt.clone(),
        contamination: measured.contamination.clone(),
        events: Vec::new(),
        failovers: Vec::new(),
        check: None,
        group: None,
        traffic: measured.traffic.clone(),
        links: measured.links.clone(),
    }
}
