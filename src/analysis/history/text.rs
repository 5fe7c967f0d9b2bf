//! A history as text for the terminal.

use std::collections::BTreeSet;

use crate::analysis::report::document::{self, Block, UNLIMITED};
use crate::analysis::report::numbers;
use crate::kafka::types::cold::ColdSort;

use super::changes::RUNS_MIN;
use super::series::{MethodChange, Series, Step};
use super::trend::{Drift, EnvironmentChange, StepRange, Trend};

/// Digits of a commit id that are shown.
const COMMIT_WIDTH: usize = 12;
/// Digits of a full commit id, at least.
const COMMIT_ID_DIGITS: usize = 40;

/// The series with their changes, lines ended with `\n`.
pub fn render(workload: &str, series: &[Series]) -> String {
    render_trends(workload, &Vec::from_iter(series.iter().cloned().map(Trend::from)))
}

/// As [`render`], with drifts and changes of environment.
pub(crate) fn render_trends(workload: &str, trends: &[Trend]) -> String {
    document::text(&[summary(workload, trends)], UNLIMITED)
}

/// What changed, for the terminal and the top of the page.
pub(super) fn summary(workload: &str, trends: &[Trend]) -> Block {
    let runs = trends.iter().map(|trend| trend.series.points.len()).max().unwrap_or(0);
    let mut blocks =
        vec![Block::Paragraph(format!("{workload}: {} series, up to {runs} runs", trends.len()))];
    for trend in trends {
        let Series { cell, figure, machine_name, .. } = &trend.series;
        blocks.push(Block::section(format!("{cell}: {figure} ({machine_name})"), findings(trend)));
    }
    blocks.extend(marks(trends).into_iter().map(Block::Paragraph));
    let (long, short): (Vec<&Trend>, Vec<&Trend>) =
        trends.iter().partition(|trend| trend.series.is_long_enough());
    let steady = long.iter().filter(|trend| trend.is_steady()).count();
    if !long.is_empty() {
        blocks.push(Block::Paragraph(format!("{steady} series without a step or drift")));
    }
    if !short.is_empty() {
        let text = format!("{} series too short: detection needs {RUNS_MIN} runs", short.len());
        blocks.push(Block::Paragraph(text));
    }
    Block::group(blocks)
}

/// Steps and drifts in order of time. Those for the worse are warnings.
fn findings(trend: &Trend) -> Vec<Block> {
    let series = &trend.series;
    let steps = series.steps.iter().zip(&trend.step_ranges);
    let steps = steps.map(|(step, range)| (step.at, step.is_worse, ranged(series, step, range)));
    let drifts = trend.drifts.iter().map(|it| (it.first, it.is_worse, drift(series, it)));
    let of_environment = trend.environment_changes.iter().filter_map(|change| {
        let step = change.step.as_ref()?;
        let size = size(series, step.is_worse, step.before, step.after);
        Some((step.at, step.is_worse, format!("{size}, at a {}", environment(series, change))))
    });
    let mut all = Vec::from_iter(steps.chain(of_environment).chain(drifts));
    all.cold_sort_by_key(|(at, ..)| *at);
    let block = |(_, is_worse, words)| match is_worse {
        true => Block::Warnings(vec![words]),
        false => Block::List(vec![words]),
    };
    all.into_iter().map(block).collect()
}

/// Each change of method or environment once.
fn marks(trends: &[Trend]) -> BTreeSet<String> {
    let mut marks = BTreeSet::new();
    for Trend { series, environment_changes, .. } in trends {
        let methods = series.method_changes.iter();
        marks.extend(methods.map(|it| format!("{}: {}", series.cell, method_change(series, it))));
        marks.extend(environment_changes.iter().map(|change| environment(series, change)));
    }
    marks
}

/// `worse by 15 %: 66.4 us -> 76.1 us, between 1f3a… and 9c2b…`
pub fn described(series: &Series, step: &Step) -> String {
    let size = size(series, step.is_worse, step.before, step.after);
    format!("{size}, between {} and {}", commit(&step.last_before), commit(&step.first_after))
}

/// As [`described`], over all commits that may have caused the step.
pub(super) fn ranged(series: &Series, step: &Step, range: &StepRange) -> String {
    let steal = range.steal.map(|steal| format!(", but {steal}")).unwrap_or_default();
    if range.earliest == range.latest {
        return described(series, step) + &steal;
    }
    format!(
        "{}, between {} and {} ({} candidate runs, most likely {}){steal}",
        size(series, step.is_worse, step.before, step.after),
        commit(&range.last_before),
        commit(&range.first_after),
        range.latest - range.earliest + 1,
        commit(&step.first_after)
    )
}

fn drift(series: &Series, drift: &Drift) -> String {
    format!(
        "drift, {} over {} runs from {} to {}",
        size(series, drift.is_worse, drift.before, drift.after),
        drift.last - drift.first + 1,
        date(&series.points[drift.first].started_at),
        date(&series.points[drift.last].started_at)
    )
}

fn size(series: &Series, is_worse: bool, before: f64, after: f64) -> String {
    format!(
        "{} by {:.0} %: {} -> {}",
        if is_worse { "worse" } else { "better" },
        100.0 * (after / before - 1.0).abs(),
        value(series, before),
        value(series, after)
    )
}

/// `change of method (segments, zero-fill -> segments, fallocate) at 9c2b…`
pub(super) fn method_change(series: &Series, change: &MethodChange) -> String {
    let first = commit(&series.points[change.at].commit);
    format!("change of method ({} -> {}) at {first}", change.before, change.after)
}

/// `change of environment (kernel.release 6.1 -> 6.12) on 2026-03-01`
pub(super) fn environment(series: &Series, change: &EnvironmentChange) -> String {
    let day = date(&series.points[change.at].started_at);
    format!("change of environment ({}) on {day}", change.what)
}

/// A figure of `series` with its unit.
pub fn value(series: &Series, value: f64) -> String {
    numbers::rate_or_latency(value, series.bigger_is_better)
}

/// A full commit id is abbreviated. Any other label stays whole, since its end may tell it apart.
pub fn commit(commit: &str) -> &str {
    let is_id = commit.len() >= COMMIT_ID_DIGITS && commit.bytes().all(|it| it.is_ascii_hexdigit());
    if is_id { &commit[..COMMIT_WIDTH] } else { commit }
}

/// The day of an RFC 3339 time.
pub(super) fn date(time: &str) -> &str {
    time.split_once('T').map_or(time, |(day, _)| day)
}
