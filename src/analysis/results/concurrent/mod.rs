//! Merges the runs of several load generators that loaded one cluster at the same time into one
//! result, from which a verdict is computed.
//!
//! Counts and rates are added, histograms are merged, and the worst of each observation is kept.
//! The merged result is never stored: it has no stages, and describes the machine of the busiest
//! load generator.

mod series;
mod views;

use std::collections::BTreeMap;

use super::measured::{self, total_counts, total_errors};
use super::observed::Observation;
use super::schema::{Cell, CellLatency, CellWarning, Latency, Rate, Repeat, RunResult, Status};
use super::stalls::Pauses;
use super::steady::{SteadyState, SteadyWindow};
use crate::runtime::measure::histogram::{HistogramError, LatencyHistogram};
use crate::runtime::measure::warning;

/// Merges `runs` into one result. There must be at least one run, and each must have a cell with a
/// repeat. `has_one_topic` says whether all runs wrote to the same topic.
pub(crate) fn merge(runs: &[&RunResult], has_one_topic: bool) -> Result<RunResult, HistogramError> {
    let cpus = |run: &RunResult| run.cells[0].client_view().and_then(|view| view.driver_cpus);
    let busiest =
        runs.iter().fold(runs[0], |most, run| if cpus(run) > cpus(most) { run } else { most });
    let cells: Vec<_> = runs.iter().map(|run| &run.cells[0]).collect();
    let mut whole = RunResult {
        cells: vec![cell(&cells, has_one_topic)?],
        warnings: warning::distinct(runs.iter().flat_map(|run| &run.warnings)),
        ..busiest.clone()
    };
    runs.iter().for_each(|run| whole.differences.merge(&run.differences));
    for key in ["producers", "threads"] {
        let counts = runs.iter().filter_map(|run| run.workload.load.get(key)?.as_u64());
        whole.workload.load.insert(key.to_owned(), counts.sum::<u64>().into());
    }
    Ok(whole)
}

fn cell(cells: &[&Cell], has_one_topic: bool) -> Result<Cell, HistogramError> {
    let merged =
        |of: fn(&CellLatency) -> &Latency| latency(cells.iter().map(|cell| of(&cell.latency)));
    let latency = CellLatency {
        acknowledged: merged(|all| &all.acknowledged)?,
        committed: merged(|all| &all.committed)?,
        consumed: merged(|all| &all.consumed)?,
        acknowledged_service: merged(|all| &all.acknowledged_service)?,
        schedule_lag: merged(|all| &all.schedule_lag)?,
        failed: merged(|all| &all.failed)?,
    };
    let repeat = repeat(&cells.iter().map(|cell| &cell.repeats[0]).collect::<Vec<_>>())?;
    let total = |of: fn(&Rate) -> f64| cells.iter().map(|cell| of(&cell.rate)).sum();
    let windows = cells.iter().filter_map(|cell| cell.steady_state.as_ref()?.windows.first());
    let windows = vec![window(&windows.into_iter().collect::<Vec<_>>(), has_one_topic)?];
    Ok(Cell {
        status: repeat.status,
        status_reason: repeat.status_reason.clone(),
        counts: repeat.counts,
        errors: repeat.errors.clone(),
        rate: Rate {
            asked_per_s: cells.iter().map(|cell| cell.rate.asked_per_s).sum(),
            achieved_per_s: total(|rate| rate.achieved_per_s),
            achieved_value_bytes_per_s: total(|rate| rate.achieved_value_bytes_per_s),
            replicated_value_bytes_per_s: total(|rate| rate.replicated_value_bytes_per_s),
        },
        latency,
        repeats: vec![repeat],
        warnings: distinct(cells.iter().flat_map(|cell| &cell.warnings)),
        observed: worst_observations(cells),
        steady_state: cells[0].steady_state.clone().map(|state| SteadyState { windows, ..state }),
        periods: series::periods(cells),
        stages: Vec::new(),
        stage_bands: Vec::new(),
        readers: None,
        ..cells[0].clone()
    })
}

/// Merges the concurrent `repeats`. The merged repeat ends with the shortest of them, because the
/// full load lasted only until then.
fn repeat(repeats: &[&Repeat]) -> Result<Repeat, HistogramError> {
    let all = || repeats.iter().copied();
    let measured_s = all().map(|repeat| repeat.measured_s).fold(f64::INFINITY, f64::min);
    let partial = all().find(|repeat| repeat.status == Status::Partial);
    Ok(Repeat {
        measured_s,
        achieved_per_s: all().map(|repeat| series::rate_until(repeat, measured_s)).sum(),
        counts: total_counts(all().map(|repeat| repeat.counts)),
        errors: total_errors(all().flat_map(|repeat| &repeat.errors)),
        acknowledged: latency(all().map(|repeat| &repeat.acknowledged))?,
        committed: latency(all().map(|repeat| &repeat.committed))?,
        consumed: latency(all().map(|repeat| &repeat.consumed))?,
        intervals: series::seconds(all().flat_map(|repeat| &repeat.intervals)),
        ..partial.unwrap_or(repeats[0]).clone()
    })
}

/// Merges latency distributions. The event count, the overflow count and the exact extremes are
/// stored beside the histograms, so they are merged separately.
fn latency<'a>(parts: impl Iterator<Item = &'a Latency>) -> Result<Latency, HistogramError> {
    let parts: Vec<_> = parts.into_iter().collect();
    let total = |of: fn(&Latency) -> u64| parts.iter().map(|part| of(part)).sum();
    let merged =
        histogram(parts.iter().filter_map(|part| part.histogram_v2_deflate_base64.as_ref()))?;
    let count: u64 = total(|part| part.count);
    let sums_ns = parts.iter().filter_map(|part| Some(part.mean_ns? * part.count as f64));
    Ok(Latency {
        count,
        overflow_count: total(|part| part.overflow_count),
        clock_anomaly_count: total(|part| part.clock_anomaly_count),
        min_ns: parts.iter().filter_map(|part| part.min_ns).min(),
        mean_ns: (count > 0).then(|| sums_ns.sum::<f64>() / count as f64),
        max_ns: parts.iter().filter_map(|part| part.max_ns).max(),
        ..measured::latency(&merged.with_event_count(total(Latency::events)))
    })
}

fn histogram<'a>(
    stored: impl Iterator<Item = &'a String>,
) -> Result<LatencyHistogram, HistogramError> {
    let mut merged = LatencyHistogram::new();
    for text in stored {
        merged.merge(&LatencyHistogram::from_base64(text)?);
    }
    Ok(merged)
}

/// Merges the details of the runs' measured periods. A stall of the cluster is listed once for
/// each run that it affected, with that run's records.
fn window(windows: &[&SteadyWindow], has_one_topic: bool) -> Result<SteadyWindow, HistogramError> {
    let all = || windows.iter().copied();
    let mut whole = SteadyWindow {
        warmup_s: all().map(|window| window.warmup_s).fold(0.0, f64::max),
        client_view: views::merge(
            all().filter_map(|window| window.client_view.as_ref()),
            has_one_topic,
        ),
        consumed_intervals: series::seconds(all().flat_map(|window| &window.consumed_intervals)),
        stall_threshold_ns: all().filter_map(|window| window.stall_threshold_ns).min(),
        stall_count: all().map(|window| window.stall_count).sum(),
        stalls: all().flat_map(|window| &window.stalls).cloned().collect(),
        ..SteadyWindow::default()
    };
    whole.stalls.sort_by_key(|stall| stall.at_us);
    for (cause, records) in all().flat_map(|window| &window.unlisted_late_records) {
        *whole.unlisted_late_records.entry(cause.clone()).or_default() += records;
    }
    if let Some(pauses) = all().map(|window| window.pauses.as_ref()).collect::<Option<Vec<_>>>() {
        let unpaused =
            histogram(pauses.iter().map(|part| &part.unpaused_histogram_v2_deflate_base64))?;
        whole.pauses = Some(Pauses {
            watched_ns: pauses.iter().map(|part| part.watched_ns).sum(),
            paused_ns: pauses.iter().map(|part| part.paused_ns).sum(),
            unpaused_histogram_v2_deflate_base64: unpaused.to_base64(),
        });
    }
    Ok(whole)
}

fn worst_observations(cells: &[&Cell]) -> Vec<Observation> {
    let mut worst: Vec<Observation> = Vec::new();
    for seen in cells.iter().flat_map(|cell| &cell.observed) {
        match worst.iter_mut().find(|known| known.factor == seen.factor) {
            Some(known) if seen.verdict > known.verdict => known.clone_from(seen),
            Some(_) => {}
            None => worst.push(seen.clone()),
        }
    }
    worst
}

/// Returns each of `warnings` once, in the order of their texts.
fn distinct<'a>(warnings: impl Iterator<Item = &'a CellWarning>) -> Vec<CellWarning> {
    let by_text: BTreeMap<_, _> = warnings.map(|warning| (warning.to_string(), warning)).collect();
    by_text.into_values().cloned().collect()
}
