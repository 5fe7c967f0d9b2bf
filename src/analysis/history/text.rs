//! Describes a history's events (changes, each with all the metrics that it moved) in words, for
//! the terminal and for the top of the HTML report.

use std::collections::BTreeSet;

use crate::analysis::report::document::{self, Block, UNLIMITED};
use crate::analysis::report::numbers;
use crate::analysis::report::words::counted;

use super::changes::RUNS_MIN;
use super::events::{Event, Finding, Kind, Movement, Overview};
use super::series::{Series, Step, StepRange};
use super::titles;

/// The number of digits of a commit id that are shown.
const COMMIT_WIDTH: usize = 12;
/// The minimum number of hex digits of a full commit id, which is the length of a SHA-1 hash.
const COMMIT_ID_DIGITS: usize = 40;
/// The maximum numbers of metrics and of cells (combinations of settings) that the one-line
/// description of a change names. Further ones are only counted, unless there is just one more. The
/// lines of detail list all of them.
const METRICS_NAMED_MAX: usize = 6;
const CELLS_NAMED_MAX: usize = 3;

/// Renders the steps, drifts and other changes that were found in `trends`. Each line ends with `\n`.
pub(crate) fn render(workload: &str, trends: &[Series]) -> String {
    let overview = Overview::of(trends);
    let mut summary = vec![Block::Paragraph(format!("{workload}: {}", headline(&overview)))];
    let mut details = Vec::new();
    for (number, event) in overview.newest_first() {
        let line =
            vec![format!("{number}. {}: {}", when(&overview, event), what(&overview, event))];
        summary.push(if event.is_worse() { Block::Warnings(line) } else { Block::List(line) });
        let rows = Block::List(detail_lines(&overview, event));
        details.push(Block::section(format!("Change {number}"), vec![rows]));
    }
    summary.extend(scope(trends).into_iter().map(Block::Paragraph));
    details.insert(0, Block::group(summary));
    document::text(&details, UNLIMITED)
}

/// Returns the headline, such as `2 changes in 36 series of up to 14 runs`.
pub(super) fn headline(overview: &Overview<'_>) -> String {
    let trends = overview.trends;
    let runs = trends.iter().map(|trend| trend.points.len()).max().unwrap_or(0);
    let history = format!("{} series of up to {}", trends.len(), counted(runs, "run"));
    match overview.events.len() {
        0 if runs < RUNS_MIN => history,
        0 => format!("no change in {history}"),
        events => format!("{} in {history}", counted(events, "change")),
    }
}

/// Returns lines that say how many series had no change or were too short to search, and on which
/// machines they were measured.
pub(super) fn scope(trends: &[Series]) -> Vec<String> {
    let (long, short): (Vec<&Series>, Vec<&Series>) =
        trends.iter().partition(|trend| trend.is_long_enough());
    let steady = long.iter().filter(|trend| trend.is_steady()).count();
    let mut lines = Vec::new();
    if !long.is_empty() {
        lines.push(format!("{steady} series without a step or drift"));
    }
    if !short.is_empty() {
        lines.push(format!("{} series too short: detection needs {RUNS_MIN} runs", short.len()));
    }
    let reruns = trends.iter().flat_map(|trend| {
        let points = trend.reruns.iter().map(|&at| &trend.points[at]);
        points.map(|point| (&point.started_at, &point.commit))
    });
    match reruns.collect::<BTreeSet<_>>().len() {
        0 => {}
        1 => lines.push("1 rerun of an older commit is left out of steps and drifts".to_owned()),
        count => {
            lines.push(format!("{count} reruns of older commits are left out of steps and drifts"));
        }
    }
    match &titles::machines(trends)[..] {
        [only] => lines.push(format!("Measured on {only}")),
        several => lines.extend(
            (1..).zip(several).map(|(number, machine)| format!("Machine {number}: {machine}")),
        ),
    }
    lines
}

/// Describes when an event happened: a range of commits for a step, and dates for anything else.
pub(super) fn when(overview: &Overview<'_>, event: &Event<'_>) -> String {
    let first = &event.findings[0];
    let day = |slot: usize| date(&overview.timeline.slots[slot].started_at);
    match first.kind {
        Kind::Step(step, range) => format!("{} on {}", commits(step, range), day(first.slot)),
        Kind::Drift(_) => {
            let slots = || event.findings.iter().map(|finding| &finding.slots);
            let start = slots().map(|slots| *slots.start()).min().unwrap_or(first.slot);
            let end = slots().map(|slots| *slots.end()).max().unwrap_or(first.slot);
            format!("drift from {} to {}", day(start), day(end))
        }
        Kind::Environment(what, _) => {
            format!("change of environment ({what}) on {}", day(first.slot))
        }
        Kind::Settings(change) => {
            let commit = commit(&overview.timeline.slots[first.slot].commit);
            format!("change of settings ({}) at {commit} on {}", change.what, day(first.slot))
        }
        Kind::Method(..) => {
            let commit = commit(&overview.timeline.slots[first.slot].commit);
            format!("change of method at {commit} on {}", day(first.slot))
        }
    }
}

/// Describes an event's effect, as in `worse by 48 to 55 % in acknowledged p50 and consumed p50,
/// for acks=all fsync`.
pub(super) fn what(overview: &Overview<'_>, event: &Event<'_>) -> String {
    let in_direction = |is_worse: bool| {
        let (mut findings, percents): (Vec<&Finding<'_>>, Vec<f64>) = (event.movements())
            .filter(|(_, movement)| movement.is_worse == is_worse)
            .map(|(finding, movement)| (finding, movement.percent().round()))
            .unzip();
        let least = percents.iter().copied().reduce(f64::min)?;
        let most = percents.iter().copied().fold(least, f64::max);
        let size = if least < most { format!("{least} to {most}") } else { least.to_string() };
        findings.sort_by_key(|finding| finding.series);
        let metrics = findings.iter().map(|finding| &overview.trends[finding.series].figure);
        let cells = findings.iter().map(|finding| &overview.titles[finding.series].whole);
        Some(format!(
            "{} by {size} % in {}, for {}",
            direction(is_worse),
            listed(metrics, METRICS_NAMED_MAX, "metric"),
            listed(cells, CELLS_NAMED_MAX, "cell")
        ))
    };
    let mut parts: Vec<String> = [true, false].into_iter().filter_map(in_direction).collect();
    parts.extend(event.findings.iter().find_map(stolen_time));
    parts.extend(event.findings.iter().find_map(other_commits));
    let cells = event.findings.iter().map(|finding| &overview.titles[finding.series].whole);
    let cells = listed(cells, CELLS_NAMED_MAX, "cell");
    match event.findings[0].kind {
        Kind::Settings(change) if change.is_allowed => {
            format!("the runs before and after it are analysed together, for {cells}")
        }
        Kind::Settings(_) | Kind::Method(..) => {
            format!("the runs before and after it are analysed separately, for {cells}")
        }
        _ if parts.is_empty() => "no step is attributed to it".to_owned(),
        _ => parts.join("; "),
    }
}

/// Returns a line for each series that moved in `event`, or for each cell whose method changed.
pub(super) fn detail_lines(overview: &Overview<'_>, event: &Event<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for (finding, movement) in in_order_of_series(event) {
        let series = &overview.trends[finding.series];
        let (cell, size) = (&overview.titles[finding.series].whole, size(series, movement));
        let position = position(overview, finding).map(|words| format!(", {words}"));
        lines.push(format!("{cell}: {} {size}{}", series.figure, position.unwrap_or_default()));
    }
    for finding in &event.findings {
        let Kind::Method(before, after) = finding.kind else { continue };
        let cell = &overview.titles[finding.series].whole;
        let line = format!("{cell}: change of method ({before} -> {after})");
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

fn in_order_of_series<'a>(event: &'a Event<'a>) -> Vec<(&'a Finding<'a>, Movement)> {
    let mut movements: Vec<_> = event.movements().collect();
    movements.sort_by_key(|(finding, _)| finding.series);
    movements
}

/// Describes when the step or drift `finding` happened according to its own metric's values,
/// ignoring the other metrics that changed with it.
fn position(overview: &Overview<'_>, finding: &Finding<'_>) -> Option<String> {
    match finding.kind {
        Kind::Step(step, range) => {
            let stolen = stolen_time(finding).map(|words| format!(", {words}"));
            Some(commits(step, range) + &stolen.unwrap_or_default())
        }
        Kind::Drift(drift) => {
            let points = &overview.trends[finding.series].points;
            let [from, to] = [drift.first, drift.last].map(|at| date(&points[at].started_at));
            Some(format!(
                "as a drift over {} runs from {from} to {to}",
                drift.last - drift.first + 1
            ))
        }
        Kind::Environment(..) | Kind::Settings(_) | Kind::Method(..) => None,
    }
}

/// Names the commits around a step that is attributed to a change of environment, since they may
/// have caused it instead.
fn other_commits(finding: &Finding<'_>) -> Option<String> {
    let Kind::Environment(_, Some(step)) = finding.kind else { return None };
    let (from, to) = (commit(&step.last_before), commit(&step.first_after));
    (from != to).then(|| format!("the commit changed too, from {from} to {to}"))
}

fn stolen_time(finding: &Finding<'_>) -> Option<String> {
    let Kind::Step(_, range) = finding.kind else { return None };
    range.steal.map(|steal| format!("but {steal}"))
}

/// Describes the range of commits that may have caused a step.
fn commits(step: &Step, range: &StepRange) -> String {
    let (from, to) = (commit(&range.last_before), commit(&range.first_after));
    match range.candidates {
        _ if range.last_before == range.first_after => format!("at the unchanged commit {to}"),
        1 => format!("between {from} and {to}"),
        runs => format!(
            "between {from} and {to} ({runs} candidate runs, most likely {})",
            commit(&step.first_after)
        ),
    }
}

/// Joins the distinct `names` into a list. If there are at least two more than `most`, those beyond
/// the first `most` are counted instead of named.
fn listed<'a>(names: impl Iterator<Item = &'a String>, most: usize, noun: &str) -> String {
    let mut distinct: Vec<&str> = Vec::new();
    for name in names {
        if !distinct.contains(&name.as_str()) {
            distinct.push(name);
        }
    }
    match (distinct.len().saturating_sub(most), &distinct[..]) {
        (_, [] | [_]) => distinct.concat(),
        (0 | 1, [others @ .., last]) => format!("{} and {last}", others.join(", ")),
        (more, _) => format!("{} and {more} more {noun}s", distinct[..most].join(", ")),
    }
}

/// Describes a step, as in `worse by 15 %: 66.4 us -> 76.1 us, between 1f3a… and 9c2b…`.
#[cfg(test)]
pub fn described(series: &Series, step: &Step) -> String {
    let size =
        size(series, Movement { before: step.before, after: step.after, is_worse: step.is_worse });
    format!("{size}, between {} and {}", commit(&step.last_before), commit(&step.first_after))
}

fn size(series: &Series, movement: Movement) -> String {
    format!(
        "{} by {} %: {} -> {}",
        direction(movement.is_worse),
        movement.percent().round(),
        value(series, movement.before),
        value(series, movement.after)
    )
}

fn direction(is_worse: bool) -> &'static str {
    if is_worse { "worse" } else { "better" }
}

/// Formats a value of `series` with its unit.
pub fn value(series: &Series, value: f64) -> String {
    numbers::rate_or_latency(value, series.bigger_is_better)
}

/// Abbreviates a full commit id. Any other label is returned whole, since its end may be what
/// distinguishes it.
pub fn commit(commit: &str) -> &str {
    let is_id =
        commit.len() >= COMMIT_ID_DIGITS && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_id { &commit[..COMMIT_WIDTH] } else { commit }
}

/// Returns the date part of an RFC 3339 time.
pub(super) fn date(time: &str) -> &str {
    time.split_once('T').map_or(time, |(day, _)| day)
}
