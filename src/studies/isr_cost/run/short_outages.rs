//! Runs the short measurement of `isr-cost`: rounds of outages, in which the controllers are
//! interleaved, and then rounds with all replicas in sync.

use super::Runner;
use super::schedule::{FIXED_S, Schedule, Work};
use crate::harness::runner::session::Repeats;
use crate::studies::isr_cost::plan::Kind;
use crate::studies::shared::cost::Cost;
use crate::studies::shared::machine::Result;

/// The most rounds of a workload. More would hardly narrow an interval, and make the result large.
const ROUNDS_MAX: usize = 200;
/// The fraction of the time that is spent with all replicas in sync. Outages get the larger part,
/// because each gives only one sample.
const HEALTHY_FRACTION: f64 = 0.15;

/// A workload that is being measured, with what its `rounds` have cost so far.
struct Running<'a> {
    work: &'a Work,
    session: Box<dyn Repeats>,
    rounds: f64,
    spent: Cost,
}

impl Runner<'_> {
    pub(super) fn measure_short(&mut self, schedule: &Schedule) -> Result<()> {
        let end = schedule.total.less(Cost { seconds: FIXED_S / 2.0, bytes: 0.0 });
        let (least, part) = (schedule.healthy.least(), self.left(end).times(HEALTHY_FRACTION));
        let of_outages = end.less(if least.fits(part) { part } else { least });
        let healthy = std::slice::from_ref(&schedule.healthy);
        for (works, allowed) in [(&schedule.outages[..], of_outages), (healthy, end)] {
            let mut all = Vec::new();
            for work in works.iter().filter(|_| !self.is_interrupted()) {
                let method = schedule.plan.method(work.kind);
                let session = self.machine.open(work.workload.clone(), method)?;
                all.push(Running { work, session, rounds: 0.0, spent: Cost::default() });
            }
            let measured = self.interleave(&mut all, allowed, end);
            self.results.extend(all.iter_mut().filter_map(|one| one.session.result()));
            measured?;
        }
        Ok(())
    }

    /// Repeats `all` for as long as another round fits into `allowed`. A round may run on until `end`.
    fn interleave(&mut self, all: &mut [Running<'_>], allowed: Cost, end: Cost) -> Result<()> {
        let Some(first) = all.first() else { return Ok(()) };
        let (has_outages, machine) = (first.work.kind != Kind::Healthy, self.machine);
        let free_bytes = machine.free_bytes();
        let expected = |one: &Running<'_>| match one.rounds > 0.0 {
            true => one.spent.times(1.0 / one.rounds),
            false => one.work.round,
        };
        for round in 1..=ROUNDS_MAX {
            let mut due: Vec<usize> = (0..all.len()).collect();
            due.retain(|index| all[*index].work.runs_in(round));
            let costs = due.iter().map(|index| expected(&all[*index]));
            let needed = costs.fold(Cost::default(), Cost::plus);
            if self.is_interrupted() || !needed.fits(self.left(allowed)) {
                break;
            }
            if has_outages {
                self.announce(&format!("paused followers, round {round}"));
            } else if round == 1 {
                self.announce("all replicas in sync");
            }
            // No controller always runs first.
            if round.is_multiple_of(2) {
                due.reverse();
            }
            for index in due {
                let (one, began) = (&mut all[index], machine.elapsed());
                if !self.repeat(one.session.as_mut(), end)? {
                    return Ok(());
                }
                let bytes = one.work.written_bytes(one.session.as_ref());
                self.written_bytes += bytes - one.spent.bytes;
                let seconds = one.spent.seconds + (machine.elapsed() - began).as_secs_f64();
                (one.rounds, one.spent) = (one.rounds + 1.0, Cost { seconds, bytes });
                // A deletion can stall the disk, so the files stay until space is short.
                if has_outages && machine.free_bytes() < free_bytes / 2 {
                    machine.delete(all.iter().flat_map(|one| one.session.folders()).collect())?;
                }
            }
        }
        Ok(())
    }
}
