//! A history as one HTML file: no network, no script, light and dark, a chart per series.

use crate::analysis::report::document::{self, Block, Picture, Table};
use crate::analysis::report::html::chart::{
    Chart, Line, LinearScale, Mark, Tick, dots, path, stagger,
};
use crate::analysis::report::numbers;

use super::series::Series;
use super::text;
use super::trend::Trend;

/// Most runs that are labelled with their date.
const LABELS_MAX: usize = 3;

const LEGEND: &str = "Dots: runs, with 95 % confidence intervals. Orange: fitted level or drift. \
    Flags: a step, shaded over the runs where it may lie, or a change of environment or method.";

/// The page.
pub fn render(workload: &str, series: &[Series]) -> String {
    render_trends(workload, &Vec::from_iter(series.iter().cloned().map(Trend::from)))
}

/// As [`render`], with drifts and changes of environment.
pub(crate) fn render_trends(workload: &str, trends: &[Trend]) -> String {
    let summary = vec![text::summary(workload, trends), Block::note(LEGEND)];
    let mut blocks = vec![Block::section("Summary", summary)];
    let title = |trend: &Trend| format!("{} · {}", trend.series.cell, trend.series.machine_name);
    for cell in trends.chunk_by(|a, b| title(a) == title(b)) {
        let figures = Block::Gallery(cell.iter().map(figure).collect());
        blocks.push(Block::section(title(&cell[0]), vec![figures]));
    }
    document::page(&format!("{workload} over time"), &blocks)
}

/// The chart of one series, what its flags mean, and its runs.
fn figure(trend: &Trend) -> Block {
    let series = &trend.series;
    let before = |run: usize| run as f64 / series.points.len() as f64;
    let (mut marks, mut meanings) = (Vec::new(), Vec::new());
    for (flag, (first, last, words)) in (1..).zip(changes(trend)) {
        let label = format!("{flag}");
        marks.push(Mark { from: before(first), to: before(last), label, level: 0 });
        meanings.push(Block::Note(format!("{flag}: {words}")));
    }
    stagger(&mut marks);
    let picture =
        Picture { title: series.figure.clone(), chart: chart(trend, marks), legend: Vec::new() };
    Block::group(vec![picture.into(), Block::group(meanings), runs(series)])
}

/// Each step and each change of method or environment, with the first and last run where it may lie.
fn changes(trend: &Trend) -> Vec<(usize, usize, String)> {
    let series = &trend.series;
    let steps = series.steps.iter().zip(&trend.step_ranges);
    let steps = steps.map(|(step, it)| (it.earliest, it.latest, text::ranged(series, step, it)));
    let methods = series.method_changes.iter();
    let methods = methods.map(|it| (it.at, it.at, text::method_change(series, it)));
    let environments = trend.environment_changes.iter();
    let environments = environments.map(|it| (it.at, it.at, text::environment(series, it)));
    let mut changes = Vec::from_iter(steps.chain(methods).chain(environments));
    changes.sort();
    changes
}

/// The vertical axis starts at zero: half the latency is half the height.
fn chart(trend: &Trend, marks: Vec<Mark>) -> Chart {
    let Series { cell, figure, points, bigger_is_better, .. } = &trend.series;
    // From 6 on, ticks are whole numbers.
    let y = LinearScale { high: points.iter().map(|it| 1.1 * it.value).fold(6.0, f64::max) };
    let x = |run: usize| (run as f64 + 0.5) / points.len() as f64;
    let place = |run: usize, value: f64| (x(run), y.share(value));
    let stroke = |first, last, (from, to)| [Some(place(first, from)), Some(place(last, to)), None];
    let runs = || points.iter().enumerate();
    let intervals = runs().filter_map(|(run, it)| Some(stroke(run, run, it.interval?)));
    let levels = trend.stretches.iter().map(|it| stroke(it.runs.start, it.runs.end - 1, it.ends));
    let line = |class: &str, path| Line { class: class.to_owned(), path, values: String::new() };
    let y_ticks = y.x_ticks(|value| match bigger_is_better {
        true => numbers::count(value),
        false => numbers::latency(value.round() as u64),
    });
    let labels = points.len().min(LABELS_MAX);
    let labelled = (0..labels).map(|label| label * (points.len() - 1) / (labels - 1).max(1));
    let date = |run: usize| Tick { at: x(run), label: text::date(&points[run].started_at).into() };
    Chart {
        description: format!("{cell}, {figure}: {} runs", points.len()),
        y_title: if *bigger_is_better { "records/s" } else { "latency" }.to_owned(),
        x_title: "runs".to_owned(),
        y_ticks: y_ticks.into_iter().map(|tick| Tick { at: 1.0 - tick.at, ..tick }).collect(),
        x_ticks: labelled.map(date).collect(),
        lines: vec![
            line("c0 range", path(intervals.flatten())),
            line("c1", path(levels.flatten())),
            line("c0 dot", dots(runs().map(|(run, it)| place(run, it.value)))),
        ],
        marks,
    }
}

fn runs(series: &Series) -> Block {
    let mut table = Table::new(&["commit"]).numbers(&[&series.figure, "started", "ackmark"]);
    for point in &series.points {
        let value = text::value(series, point.value);
        table.push([text::commit(&point.commit), &value, &point.started_at, &point.version]);
    }
    let caveat = if series.is_long_enough() { "" } else { ": too few to detect changes" };
    Block::folded(format!("{} runs{caveat}", series.points.len()), vec![table.into()])
}
