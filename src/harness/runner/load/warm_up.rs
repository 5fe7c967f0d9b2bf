//! Warms up Kafka until its latency is stable and its JIT compilers are idle.
//!
//! Stable latency alone is not enough: on few CPUs the load starves the compilers, and Kafka stays
//! uniformly slow for minutes.

use std::time::{Duration, Instant};

use crate::analysis::results::steady::{NOT_LEVEL, STILL_COMPILING};
use crate::config::cells::{Block, Cell};
use crate::config::workload::Pacing;
use crate::harness::deployment::member::Member;
use crate::harness::machine::samplers::demand::Demand;
use crate::kafka::types::{Acks, SystemKind};
use crate::load::driver::error::DriverError;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::warning::{Severity, Warning};

use super::BlockRun;
use crate::harness::runner::plan::cell;
use crate::harness::runner::run::RunError;

/// The number of consecutive load windows whose median latencies must agree for the latency to
/// count as stable.
const WINDOWS: usize = 3;
/// Latency counts as stable if the highest median of the last `WINDOWS` warm-up loads is at most
/// this multiple of the lowest.
const MEDIAN_RATIO_MAX: f64 = 1.1;
/// The most short loads (windows) that are run to warm up Kafka. If Kafka is not warm by then, the
/// run continues with a warning, and reports show no ratios to Kafka.
const WINDOWS_MAX: usize = 40;
/// The most warm-up windows if each is shorter than [`WINDOW_SHORT`], as under `--quick`.
const SHORT_WINDOWS_MAX: usize = 16;
const WINDOW_SHORT: Duration = Duration::from_secs(5);
/// The common part of the names of HotSpot's compiler threads, `C1 CompilerThread0` and `C2
/// CompilerThread0`, after the kernel has truncated them to 15 bytes.
const COMPILER_THREADS: &str = " CompilerThre";
/// The largest fraction of a warm-up load's duration for which a JIT compiler thread may be
/// runnable if the JVM is to count as warm. Each new topic causes some compilation, whereas a
/// thread with a backlog is runnable all the time.
const COMPILING_FRACTION_MAX: f64 = 0.5;
/// The unmeasured time at the start of each warm-up load, which covers the delay until a new
/// topic's followers begin to fetch.
const WINDOW_WARMUP: Duration = Duration::from_secs(1);

/// The measurements of one warm-up window.
#[derive(Default)]
struct Window {
    p50_ns: Option<u64>,
    /// The fraction of the window for which the busiest compiler thread was runnable.
    compiling: f64,
    /// The estimated bytes that all replicas together wrote.
    bytes: f64,
}

impl BlockRun<'_, '_> {
    /// Warms up Kafka's JVMs: runs one cell for each durability mode and `acks`, then repeats a
    /// short load (a window) until latency is stable and the JIT compilers are idle, or a limit is
    /// reached. A cluster that was warmed up in an earlier round gets at most one window.
    pub(crate) fn warm_up_jvm(&mut self, block: &Block) -> Result<(), RunError> {
        let window = self.run.settings.workload.load.level_window;
        let has_stayed_warm = self.is_warm && self.method().stays_warm;
        if block.system == SystemKind::Ackmark || window.is_zero() || has_stayed_warm {
            return Ok(());
        }
        if !self.is_warm {
            for (index, cell) in code_paths(&block.cells).iter().enumerate() {
                let bytes = self.window_bytes(cell, cell.pacing.rate_per_s().unwrap_or(0) as f64);
                let pacing = if self.may_write(2.0 * bytes) { cell.pacing } else { Pacing::Closed };
                self.run_window(
                    &Cell { pacing, ..*cell },
                    format!("path-{}-{index}", self.repeat),
                )?;
            }
        }
        // Warm up with the cell that has the most requests per second, because requests trigger
        // compilation.
        let request_rate_rank =
            |cell: &&Cell| (!cell.durability.is_synced(), cell.acks == Acks::All);
        let Some(cell) = block.cells.iter().max_by_key(request_rate_rank) else { return Ok(()) };
        let pacing = match cell.pacing {
            Pacing::Max => Pacing::Max,
            _ => Pacing::Closed,
        };
        let windows_max = if window < WINDOW_SHORT { SHORT_WINDOWS_MAX } else { WINDOWS_MAX };
        let mut medians_ns = Vec::new();
        loop {
            let topic = format!("level-{}-{}", self.repeat, medians_ns.len());
            let Window { p50_ns, compiling, bytes } =
                self.run_window(&Cell { pacing, ..*cell }, topic)?;
            medians_ns.push(p50_ns);
            if self.is_warm || self.run.is_stopped() {
                return Ok(());
            }
            let Some(reason) = why_cold(&medians_ns, compiling) else { return Ok(()) };
            let system = block.system.name();
            let is_last = medians_ns.len() == windows_max;
            if is_last || !self.may_write(bytes) {
                let limit = if is_last { "load.level_window" } else { "--max-write" };
                let words = format!("{system}: {reason}; raise {limit}, or use more CPUs");
                self.run.progress.note(&words);
                let brief = "Kafka's warm-up ended before it had settled: it may get faster";
                let mut warning = Warning::new(Severity::Distortion, words).with_brief(brief);
                warning.is_cold_kafka = true;
                self.run.measurements.warnings.push(warning);
                return Ok(());
            }
            if medians_ns.len().is_multiple_of(WINDOWS) {
                self.run.progress.note(&format!("warming {system} up: {reason}"));
            }
        }
    }

    /// Returns the bytes that all replicas together write in one window of `cell` at
    /// `records_per_s`.
    fn window_bytes(&self, cell: &Cell, records_per_s: f64) -> f64 {
        let workload = &self.run.settings.workload;
        let seconds = (WINDOW_WARMUP + workload.load.level_window).as_secs_f64();
        (workload.cluster.replication_factor * cell.record_bytes) as f64 * records_per_s * seconds
    }

    fn may_write(&self, bytes: f64) -> bool {
        let written = self.run.slices.as_ref().map_or(0.0, |slices| slices.warm_up_bytes);
        self.method().warm_up_bytes_max.is_none_or(|most| written + bytes <= most)
    }

    /// Samples the runnable time of the brokers' JIT compiler threads. The sample is empty for a
    /// cluster that this run did not start.
    fn compilers(&self) -> Demand {
        let brokers = self.system.seen().into_iter().flat_map(|cluster| cluster.brokers());
        Demand::of_named(brokers.filter_map(Member::pid), COMPILER_THREADS)
    }

    /// Runs one window of `cell`'s load, which is not recorded.
    fn run_window(&mut self, cell: &Cell, topic: String) -> Result<Window, RunError> {
        if self.run.is_stopped() {
            return Ok(Window::default());
        }
        let workload = &self.run.settings.workload;
        // Give each broker one partition to lead.
        let partitions = workload.cluster.brokers as u32;
        let spec = cell::spec(workload, &Cell { partitions, ..*cell }, self.repeat)?;
        let duration = workload.load.level_window;
        let spec = CellSpec { topic, warmup: WINDOW_WARMUP, duration, ..spec };
        let spec = self.fit(spec, cell.durability);
        // Ignore a lack of space here. It is reported before a measured load that needs the space.
        let _ = self.run.make_room(2 * workload.planned_cell_bytes(cell));
        let (compilers, began) = (self.compilers(), Instant::now());
        let driven = self.drive(&spec);
        let runnable = self.compilers().busiest_since(&compilers).unwrap_or_default();
        let compiling = runnable.div_duration_f64(began.elapsed()).min(1.0);
        self.delete_finished_topic(&spec.topic);
        match driven {
            Ok((outcome, _)) => {
                let p50_ns = outcome.acknowledged_latency.response.value_at_quantile(0.5);
                let bytes = self.window_bytes(cell, outcome.achieved_records_per_s);
                if let Some(slices) = &mut self.run.slices {
                    slices.warm_up_bytes += bytes;
                }
                Ok(Window { p50_ns, compiling, bytes })
            }
            Err(RunError::Driver(DriverError::Stopped)) => Ok(Window::default()),
            Err(error) => Err(error),
        }
    }
}

/// Returns the first cell of each combination of durability mode and `acks`. Each must be run,
/// because the JVM compiles only the code paths that have been executed.
fn code_paths(cells: &[Cell]) -> Vec<Cell> {
    let mut paths: Vec<Cell> = Vec::new();
    for cell in cells {
        if !paths.iter().any(|path| (path.durability, path.acks) == (cell.durability, cell.acks)) {
            // Use a closed loop if the rate is a percentage of the saturation rate, which has not
            // been searched for yet.
            let is_share = matches!(cell.pacing, Pacing::Share { .. });
            paths.push(Cell {
                pacing: if is_share { Pacing::Closed } else { cell.pacing },
                ..*cell
            });
        }
    }
    paths
}

/// Returns the reason why Kafka is not warm yet, or `None` if it is. `compiling` is the fraction of
/// the last window for which the busiest compiler thread was runnable.
fn why_cold(medians_ns: &[Option<u64>], compiling: f64) -> Option<String> {
    if !is_level(medians_ns) {
        return Some(not_level(medians_ns));
    }
    let (windows, percent) = (medians_ns.len(), 100.0 * compiling);
    (compiling > COMPILING_FRACTION_MAX).then(|| {
        format!("after {windows} windows of load {STILL_COMPILING}, {percent:.0} % of the time")
    })
}

/// Whether the last `WINDOWS` median latencies of the warm-up loads are within a factor of
/// `MEDIAN_RATIO_MAX`. Returns false if there are fewer, or if one of those loads got no responses.
fn is_level(medians_ns: &[Option<u64>]) -> bool {
    let Some(first) = medians_ns.len().checked_sub(WINDOWS) else { return false };
    let last: Option<Vec<u64>> = medians_ns[first..].iter().copied().collect();
    let last = last.unwrap_or_default();
    let (low, high) = (last.iter().min(), last.iter().max());
    low.zip(high).is_some_and(|(&low, &high)| high as f64 <= low as f64 * MEDIAN_RATIO_MAX)
}

/// Describes a latency that has not stabilised, quoting the medians of the last windows.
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
    use std::path::Path;

    use super::*;
    use crate::config::workload::Workload;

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
    fn level_latency_is_not_warm_while_a_compiler_has_a_backlog() {
        let level = [Some(100); 3];
        assert_eq!(why_cold(&level, 0.1), None);
        assert_eq!(
            why_cold(&level, 0.97).as_deref(),
            Some("after 3 windows of load its JIT compiler was still busy, 97 % of the time")
        );
        assert!(why_cold(&level[..2], 0.0).is_some_and(|reason| reason.contains(NOT_LEVEL)));
    }

    #[test]
    fn each_mode_and_acks_is_run_once_at_a_known_rate() {
        let text = "name = 'w'\n[matrix]\ndurability = ['page-cache', 'fsync']\n\
                    acks = [1, 'all']\nrate = ['50%', '100/s']\n";
        let workload = Workload::from_text(Path::new("w.toml"), text).unwrap();
        let paths = code_paths(&workload.cells());
        let kinds: Vec<_> =
            paths.iter().map(|cell| (cell.durability.is_synced(), cell.acks)).collect();
        assert_eq!(kinds.len(), 4);
        for is_synced in [false, true] {
            assert!(kinds.contains(&(is_synced, Acks::Leader)), "{kinds:?}");
            assert!(kinds.contains(&(is_synced, Acks::All)), "{kinds:?}");
        }
        assert!(paths.iter().all(|cell| cell.pacing == Pacing::Closed));
    }

    #[test]
    fn a_system_that_answers_nothing_is_not_warm() {
        assert!(!is_level(&[None, None, None]));
        assert!(!is_level(&[Some(100), Some(100), None]));
        let medians_ns = [Some(9), Some(1_000_000), None, Some(3_500_000)];
        assert!(not_level(&medians_ns).ends_with("1.000 ms, no answer, 3.500 ms"));
    }
}
