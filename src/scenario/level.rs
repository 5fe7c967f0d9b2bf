//! Warms up Kafka until its latency stops falling. JIT compilation takes minutes on few CPUs.

use std::time::Duration;

use crate::config::cells::{Block, Cell};
use crate::config::workload::Pacing;
use crate::driver::error::DriverError;
use crate::driver::spec::CellSpec;
use crate::results::steady::NOT_LEVEL;
use crate::types::{Acks, SystemKind};

use super::block::Cells;
use super::cell;
use super::run::RunError;

/// Consecutive windows whose medians must agree.
const WINDOWS: usize = 3;
/// Largest ratio between those medians.
const APART_MAX: f64 = 1.1;
/// After this many windows the run continues with a warning, and reports show no ratios.
const WINDOWS_MAX: usize = 16;
/// A new topic's first records wait for its followers to find it.
const WINDOW_WARMUP: Duration = Duration::from_secs(1);

impl Cells<'_, '_> {
    /// Loads Kafka in windows until their p50 is level; in one if it was so in an earlier round. Each
    /// record is sent once the one before is answered: the faster the brokers, the more they are asked.
    pub(super) fn level(&mut self, block: &Block) -> Result<(), RunError> {
        let workload = &self.run.settings.workload;
        let window = workload.load.level_window;
        if block.system == SystemKind::Ackmark || window.is_zero() {
            return Ok(());
        }
        // Waits for a disk compile nothing.
        let asks_most = |cell: &&Cell| (!cell.durability.is_synced(), cell.acks == Acks::All);
        let Some(cell) = block.cells.iter().max_by_key(asks_most) else { return Ok(()) };
        let pacing = match cell.pacing {
            Pacing::Max => Pacing::Max,
            _ => Pacing::Closed,
        };
        let is_warm = self.is_warm;
        let is_enough = |medians_ns: &[Option<u64>]| match is_warm {
            true => !medians_ns.is_empty(),
            false => is_level(medians_ns),
        };
        let mut medians_ns = Vec::new();
        while !is_enough(&medians_ns) && !self.run.is_stopped() {
            if medians_ns.len() == WINDOWS_MAX {
                let words = format!("{}: {}", block.system.name(), not_level(&medians_ns));
                self.run.progress.note(&words);
                self.run.book.warnings.push(words);
                break;
            }
            // Each broker leads one; more would stay behind as idle ones.
            let partitions = workload.cluster.brokers as u32;
            let spec = cell::spec(workload, &Cell { pacing, partitions, ..*cell }, self.repeat)?;
            let topic = format!("level-{}-{}", self.repeat, medians_ns.len());
            let spec = CellSpec { topic, warmup: WINDOW_WARMUP, duration: window, ..spec };
            match self.drive(&self.fit(spec, cell.durability)) {
                Ok((outcome, _)) => {
                    let response = &outcome.acknowledged_latency.response;
                    medians_ns.push(response.value_at_quantile(0.5));
                }
                Err(RunError::Driver(DriverError::Stopped)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Whether the last windows, whose p50 these are, agree. One in which nothing was answered agrees with none.
fn is_level(medians_ns: &[Option<u64>]) -> bool {
    let Some(first) = medians_ns.len().checked_sub(WINDOWS) else { return false };
    let last: Option<Vec<u64>> = medians_ns[first..].iter().copied().collect();
    let last = last.unwrap_or_default();
    let (low, high) = (last.iter().min(), last.iter().max());
    low.zip(high).is_some_and(|(&low, &high)| high as f64 <= low as f64 * APART_MAX)
}

/// What is said of a system that did not get there.
fn not_level(medians_ns: &[Option<u64>]) -> String {
    let last = medians_ns.iter().rev().take(WINDOWS).rev();
    let shown = |p50: &Option<u64>| {
        p50.map_or("no answer".to_owned(), |p50| format!("{:.3} ms", p50 as f64 / 1e6))
    };
    let last: Vec<String> = last.map(shown).collect();
    let (windows, last) = (medians_ns.len(), last.join(", "));
    format!("after {windows} windows of load {NOT_LEVEL}: {last}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_is_warm_once_three_windows_agree() {
        let is_level = |medians_ns: &[u64]| {
            is_level(&medians_ns.iter().copied().map(Some).collect::<Vec<_>>())
        };
        assert!(!is_level(&[]) && !is_level(&[100, 100]));
        assert!(!is_level(&[900, 400, 200]));
        assert!(!is_level(&[200, 110, 100]), "still falling");
        assert!(is_level(&[900, 110, 105, 100]));
        assert!(!is_level(&[100, 100, 100, 120]), "the last ones count");
    }

    #[test]
    fn a_system_that_answers_nothing_is_not_warm() {
        assert!(!is_level(&[None, None, None]));
        assert!(!is_level(&[Some(100), Some(100), None]));
        let medians_ns = [Some(9), Some(1_000_000), None, Some(3_500_000)];
        assert!(not_level(&medians_ns).ends_with("1.000 ms, no answer, 3.500 ms"));
    }
}
