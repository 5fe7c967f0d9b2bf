//! The chart of one metric over time. Unlike a report's chart, it draws each point as an element of
//! its own, so that the browser can show the point's title on hover.

use askama::Template;

use crate::analysis::history::events::{Kind, Overview};
use crate::analysis::history::series::{Point, Series};
use crate::analysis::history::text;
use crate::analysis::history::titles::MODES;
use crate::analysis::report::html::chart::{
    LinearScale, LogScale, Mark, Tick, path, percent, stagger,
};
use crate::analysis::report::numbers;

/// The maximum number of commit labels on the axis, which is as many slanted labels as fit on a
/// phone.
const LABELS_MAX: usize = 14;
/// The number of digits of a commit id on the axis, as in git's abbreviation.
const ID_DIGITS: usize = 7;
/// The maximum length of an axis label that is not a commit id. A longer one is cut at its start.
const LABEL_CHARACTERS_MAX: usize = 12;
/// The maximum number of runs for which confidence intervals are drawn. With more runs the dots are
/// small, and the intervals would hide them.
pub(super) const SPARSE_RUNS_MAX: usize = 100;
/// The number of latest runs of a series that all get a dot.
pub(super) const RECENT_RUNS: usize = 120;
/// The number of periods into which the runs before the [`RECENT_RUNS`] are divided. Each period
/// gets up to three dots, and is about as wide as one of them.
const OLD_PERIODS_MAX: usize = 80;
/// Values that span more than this ratio get a logarithmic axis, on which the lowest stay readable.
const LINEAR_RATIO_MAX: f64 = 10.0;
/// The distance between the dots of one run's durability modes, as a fraction of a run's width. It
/// keeps equal values from hiding each other.
const MODES_APART: f64 = 0.14;

#[derive(Template)]
#[template(path = "trend.html")]
struct Chart<'a> {
    title: &'a str,
    description: String,
    y_title: String,
    x_title: String,
    y_ticks: Vec<Tick>,
    x_ticks: Vec<Tick>,
    /// The grid lines, as SVG path data.
    grid: String,
    curves: Vec<Curve<'a>>,
    /// The markers of the events, each labelled with its event's number.
    marks: Vec<Mark>,
    is_dense: bool,
}

/// The drawing of one series (a metric's values over the runs) in a chart.
struct Curve<'a> {
    name: &'a str,
    /// The CSS class that gives the curve its colour.
    class: String,
    dots: Vec<Dot>,
    /// SVG path data of the confidence intervals.
    intervals: String,
    /// SVG path data of the baselines and drifts.
    fitted: String,
}

struct Dot {
    /// The dot's position, in percent of the plot's size from its left and its top edge.
    x: String,
    y: String,
    hover: String,
    /// Whether the run measured an older commit again. Its dot is then hollow.
    is_rerun: bool,
    /// Whether the value failed the regression gate. Its dot then has a ring around it.
    has_failed: bool,
}

enum Scale {
    /// The axis starts at zero, so that half the latency is half the height.
    Linear(LinearScale),
    Logarithmic(LogScale),
}

/// Draws the chart of one metric. `metric` holds the indexes of its series in `overview`, none of
/// which may be empty. `axis` holds the positions (slots) of the history's shared time axis that
/// the chart shows.
pub(super) fn render(overview: &Overview<'_>, metric: &[usize], axis: &[usize]) -> String {
    let first = &overview.trends[metric[0]];
    let points = metric.iter().flat_map(|&series| &overview.trends[series].points);
    let scale = Scale::of(&points.map(|point| point.value).collect::<Vec<_>>());
    let is_dense = axis.len() > SPARSE_RUNS_MAX;
    let curve = |(rank, &series): (usize, &usize)| {
        let shift = MODES_APART * (rank as f64 - (metric.len() - 1) as f64 / 2.0);
        let x = |&slot: &usize| left_edge(axis, slot) + (0.5 + shift) / axis.len() as f64;
        let xs: Vec<f64> = overview.timeline.slots_of[series].iter().map(x).collect();
        curve(overview, series, &xs, &scale, is_dense)
    };
    let (x_ticks, y_ticks) = (commit_ticks(overview, axis), scale.ticks(first));
    let columns = x_ticks.iter().map(|tick| [Some((tick.at, 0.0)), Some((tick.at, 1.0)), None]);
    let rows =
        y_ticks.iter().map(|tick| 1.0 - tick.at).map(|y| [Some((0.0, y)), Some((1.0, y)), None]);
    let [from, to] = [axis[0], axis[axis.len() - 1]]
        .map(|slot| text::date(&overview.timeline.slots[slot].started_at));
    let unit = if first.bigger_is_better { "records/s" } else { "latency" };
    let chart = Chart {
        title: &first.figure,
        description: format!("{}, {}", overview.titles[metric[0]].without_mode, first.figure),
        y_title: match scale {
            Scale::Linear(_) => unit.to_owned(),
            Scale::Logarithmic(_) => format!("{unit}, logarithmic"),
        },
        x_title: format!("commits from {from} to {to}"),
        grid: path(columns.chain(rows).flatten()),
        y_ticks,
        x_ticks,
        curves: metric.iter().enumerate().map(curve).collect(),
        marks: marks(overview, metric, axis),
        is_dense,
    };
    chart.to_string()
}

/// Returns the name of a series within its chart: its durability mode or, if it has none, the name
/// of its cell (combination of settings).
pub(super) fn name<'a>(overview: &Overview<'a>, series: usize) -> &'a str {
    let cell = overview.trends[series].cell.as_str();
    overview.titles[series].mode.map_or(cell, |mode| MODES[mode])
}

/// Draws a series whose points lie at the fractions `xs` of the plot's width.
fn curve<'a>(
    overview: &Overview<'a>,
    series: usize,
    xs: &[f64],
    scale: &Scale,
    is_dense: bool,
) -> Curve<'a> {
    let (trend, name) = (&overview.trends[series], name(overview, series));
    let stroke = |first: usize, last: usize, (from, to): (f64, f64)| {
        [Some((xs[first], scale.height(from))), Some((xs[last], scale.height(to))), None]
    };
    let drawn = drawn(&trend.points);
    let points = || drawn.iter().map(|&index| (index, &trend.points[index]));
    let dots = points().map(|(index, point)| {
        let is_rerun = trend.reruns.contains(&index);
        let has_failed = trend.failures.binary_search(&index).is_ok();
        let failed = if has_failed { "\nfailed the regression gate" } else { "" };
        let rerun = if is_rerun { "\nrerun of an older commit" } else { "" };
        Dot {
            x: percent(xs[index]),
            y: percent(1.0 - scale.height(point.value)),
            hover: format!(
                "{name}: {}\n{}\n{}{failed}{rerun}",
                text::value(trend, point.value),
                text::commit(&point.commit),
                point.started_at
            ),
            is_rerun,
            has_failed,
        }
    });
    let intervals = points()
        .filter(|_| !is_dense)
        .filter_map(|(index, point)| Some(stroke(index, index, point.interval?)));
    let fitted = (trend.stretches.iter())
        .map(|stretch| stroke(stretch.runs.start, stretch.runs.end - 1, stretch.ends));
    Curve {
        name,
        class: format!("m{}", overview.titles[series].mode.unwrap_or(0)),
        dots: dots.collect(),
        intervals: path(intervals.flatten()),
        fitted: path(fitted.flatten()),
    }
}

/// Returns the indexes of the points that get a dot: the recent ones, and the lowest, the median and
/// the highest of each earlier period. The page thus stops growing, but shows every spike.
fn drawn(points: &[Point]) -> Vec<usize> {
    let first_recent = points.len().saturating_sub(RECENT_RUNS);
    let mut old: Vec<usize> = (0..first_recent).collect();
    let mut drawn: Vec<usize> = (first_recent..points.len()).collect();
    for period in old.chunks_mut(first_recent.div_ceil(OLD_PERIODS_MAX).max(1)) {
        period.sort_by(|&one, &other| points[one].value.total_cmp(&points[other].value));
        drawn.extend([0, period.len() / 2, period.len() - 1].map(|rank| period[rank]));
    }
    drawn.sort_unstable();
    drawn.dedup();
    drawn
}

/// Returns the left edge of `slot`, a position on the shared time axis, as a fraction of the plot's
/// width. If `axis` lacks the slot, the next one is used.
fn left_edge(axis: &[usize], slot: usize) -> f64 {
    axis.partition_point(|&earlier| earlier < slot) as f64 / axis.len() as f64
}

/// Labels the newest run and evenly spaced earlier ones.
fn commit_ticks(overview: &Overview<'_>, axis: &[usize]) -> Vec<Tick> {
    let labelled = axis.iter().enumerate().rev().step_by(axis.len().div_ceil(LABELS_MAX));
    let tick = |(index, &slot): (usize, &usize)| Tick {
        at: (index as f64 + 0.5) / axis.len() as f64,
        label: abbreviated(&overview.timeline.slots[slot].commit),
    };
    labelled.map(tick).collect()
}

fn abbreviated(commit: &str) -> String {
    if text::commit(commit) != commit {
        return commit[..ID_DIGITS].to_owned();
    }
    match commit.chars().count().saturating_sub(LABEL_CHARACTERS_MAX) {
        0 => commit.to_owned(),
        excess => ['…'].into_iter().chain(commit.chars().skip(excess + 1)).collect(),
    }
}

/// Returns a chart's numbered markers: one for each event (a group of changes with a common cause)
/// that changed one of the series whose indexes are in `metric`.
///
/// If the event changed several of those series, the marker is placed by the change that is
/// narrowed down to the fewest runs.
fn marks(overview: &Overview<'_>, metric: &[usize], axis: &[usize]) -> Vec<Mark> {
    let marks = overview.newest_first().filter_map(|(number, event)| {
        let finding = event.findings.iter().find(|finding| metric.contains(&finding.series))?;
        let (first, last) = match finding.kind {
            Kind::Step(..) => (*finding.slots.start(), *finding.slots.end()),
            // This series shows a gradual drift where another series shows a sudden step for the
            // same event. The drift is taken to be that step blurred by noise, so the marker goes
            // at the step.
            Kind::Drift(_) if matches!(event.findings[0].kind, Kind::Step(..)) => {
                (event.findings[0].slot, event.findings[0].slot)
            }
            _ => (finding.slot, finding.slot),
        };
        let (from, to) = (left_edge(axis, first), left_edge(axis, last));
        Some(Mark { from, to, label: number.to_string(), level: 0 })
    });
    let mut marks: Vec<Mark> = marks.collect();
    marks.sort_by(|a, b| a.from.total_cmp(&b.from));
    stagger(&mut marks);
    marks
}

impl Chart<'_> {
    fn width(&self, mark: &Mark) -> String {
        percent(mark.to - mark.from)
    }
}

impl Scale {
    fn of(values: &[f64]) -> Scale {
        let highest = values.iter().copied().fold(0.0, f64::max);
        let lowest = values.iter().copied().fold(highest, f64::min);
        // Zero has no place on a logarithmic axis.
        let is_wide = lowest > 0.0 && highest > LINEAR_RATIO_MAX * lowest;
        match LogScale::of([lowest, highest]).filter(|_| is_wide && highest < u64::MAX as f64) {
            Some(scale) => Scale::Logarithmic(scale),
            // An axis that reaches at least 6 has only whole numbers as ticks.
            None => Scale::Linear(LinearScale { high: (1.1 * highest).max(6.0) }),
        }
    }

    /// Returns the height of `value` as a fraction of the plot's height.
    fn height(&self, value: f64) -> f64 {
        match self {
            Scale::Linear(scale) => scale.share(value),
            Scale::Logarithmic(scale) => scale.share(value),
        }
    }

    /// Returns the ticks of the value axis, with their positions measured from the top.
    fn ticks(&self, series: &Series) -> Vec<Tick> {
        let label = |value: f64| match series.bigger_is_better {
            true => numbers::count(value),
            false => numbers::latency(value.round() as u64),
        };
        match self {
            Scale::Linear(scale) => {
                let from_bottom = scale.x_ticks(label).into_iter();
                from_bottom.map(|tick| Tick { at: 1.0 - tick.at, ..tick }).collect()
            }
            Scale::Logarithmic(scale) => scale.y_ticks(label),
        }
    }
}
