//! A history as one HTML file: no network, no script, light and dark, a chart per series.

use std::fmt::Write as _;

use crate::report::html::chart::LinearScale;
use crate::report::numbers;

use super::series::{Point, Series};
use super::text;
use super::trend::Trend;

const WIDTH: f64 = 640.0;
/// Of the plot; the labels of the runs are below it.
const HEIGHT: f64 = 180.0;
const LABELS_HEIGHT: f64 = 34.0;
/// Space for the labels on the left, and around the plot.
const LEFT: f64 = 72.0;
const MARGIN: f64 = 12.0;
/// Most runs that are labelled with date and commit.
const LABELS_MAX: usize = 4;

const LEGEND: &str = "<p class=\"note\">Dots: runs, with 95 % confidence intervals. Orange: fitted \
    level or drift. Dashed: a step, shaded over the runs where it may lie. Solid vertical line: a \
    change of environment or method. Hover for details.</p>\n";

const STYLE: &str = "
:root { color-scheme: light dark; --ink: #1b1b1b; --paper: #fff; --soft: #767676; --line: #2459a8;
  --level: #b06a00; --worse: #b3261e; --better: #1a7f37; }
@media (prefers-color-scheme: dark) { :root { --ink: #e6e6e6; --paper: #16181c; --soft: #9a9a9a;
  --line: #8ab4f8; --level: #f2b35d; --worse: #ff8a80; --better: #7ee2a0; } }
body { font: 16px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper);
  max-width: 44rem; margin: 0 auto; padding: 1rem; }
h1, h2, h3 { line-height: 1.2; } h3 { margin: 1rem 0 0; font-size: 1rem; }
svg { width: 100%; height: auto; display: block; }
svg text { font: 13px system-ui, sans-serif; fill: var(--soft); }
.axis { stroke: var(--soft); stroke-width: 0.5; } .range { stroke: var(--line); opacity: 0.35; }
circle { fill: var(--line); } .level { stroke: var(--level); stroke-width: 2; fill: none; }
.step { stroke: var(--soft); stroke-dasharray: 3 3; }
.span { fill: var(--soft); opacity: 0.2; } .mark { stroke: var(--ink); stroke-width: 2; }
.worse { color: var(--worse); } .better { color: var(--better); } .note { color: var(--soft); }
ul { padding-left: 1.2rem; }
";

/// The page.
pub fn render(workload: &str, series: &[Series]) -> String {
    render_trends(workload, &Vec::from_iter(series.iter().cloned().map(Trend::from)))
}

/// As [`render`], with drifts and changes of environment.
pub(crate) fn render_trends(workload: &str, trends: &[Trend]) -> String {
    let name = escaped(workload);
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{name} over time</title>\n<style>{STYLE}</style>\n</head>\n<body>\n\
         <h1>{name} over time</h1>\n"
    );
    page.push_str(&summary(trends));
    page.push_str(LEGEND);
    let mut cell = String::new();
    for one in trends {
        let heading = format!("{} · {}", one.series.cell, one.series.machine_name);
        if heading != cell {
            let _ = writeln!(page, "<h2>{}</h2>", escaped(&heading));
            cell = heading;
        }
        page.push_str(&section(one));
    }
    page.push_str("</body>\n</html>\n");
    page
}

fn summary(trends: &[Trend]) -> String {
    let mut items = String::new();
    for trend in trends {
        for (is_worse, words) in text::findings(trend) {
            let class = if is_worse { "worse" } else { "better" };
            let text = format!("{}, {}: {words}", trend.series.cell, trend.series.figure);
            let _ = writeln!(items, "<li class=\"{class}\">{}</li>", escaped(&text));
        }
    }
    let lead = if items.is_empty() { "No step or drift was found." } else { "Steps and drifts:" };
    for words in text::marks(trends) {
        let _ = writeln!(items, "<li>{}</li>", escaped(&words));
    }
    format!("<p>{lead}</p>\n<ul>\n{items}</ul>\n")
}

fn section(trend: &Trend) -> String {
    let series = &trend.series;
    let unit = if series.bigger_is_better { ", records/s" } else { "" };
    let note = match series.is_long_enough() {
        true => String::new(),
        false => format!(
            " <span class=\"note\">({} runs: too few to detect changes)</span>",
            series.points.len()
        ),
    };
    format!("<h3>{}{unit}{note}</h3>\n{}", escaped(&series.figure), chart(trend))
}

/// From value and index to the chart's coordinates. The vertical axis starts at zero: half the
/// latency is half the height.
struct Scale {
    values: LinearScale,
    step: f64,
}

impl Scale {
    fn of(series: &Series) -> Scale {
        let values = series.points.iter().map(|point| point.value);
        let gaps = series.points.len().saturating_sub(1).max(1) as f64;
        // From 6 on, ticks are whole numbers.
        let high = (1.1 * values.fold(0.0, f64::max)).max(6.0);
        Scale { values: LinearScale { high }, step: (WIDTH - LEFT - MARGIN) / gaps }
    }

    fn x(&self, index: usize) -> f64 {
        LEFT + index as f64 * self.step
    }

    fn y(&self, value: f64) -> f64 {
        MARGIN + (1.0 - self.values.share(value)) * (HEIGHT - 2.0 * MARGIN)
    }
}

fn chart(trend: &Trend) -> String {
    let series = &trend.series;
    let scale = Scale::of(series);
    let label = format!("{}, {}: {} runs", series.cell, series.figure, series.points.len());
    let mut svg = format!(
        "<svg viewBox=\"0 0 {WIDTH} {}\" role=\"img\" aria-label=\"{}\">\n",
        HEIGHT + LABELS_HEIGHT,
        escaped(&label)
    );
    svg.push_str(&axes(series, &scale));
    svg.push_str(&changes(trend, &scale));
    for stretch in &trend.stretches {
        let _ = writeln!(
            svg,
            "<line class=\"level\" x1=\"{:.1}\" x2=\"{:.1}\" y1=\"{:.1}\" y2=\"{:.1}\"/>",
            scale.x(stretch.runs.start),
            scale.x(stretch.runs.end - 1),
            scale.y(stretch.ends.0),
            scale.y(stretch.ends.1)
        );
    }
    for (index, point) in series.points.iter().enumerate() {
        svg.push_str(&dot(series, &scale, index, point));
    }
    svg.push_str("</svg>\n");
    svg
}

/// Round values on the left; dates and commits below.
fn axes(series: &Series, scale: &Scale) -> String {
    let label = |value: f64| match series.bigger_is_better {
        true => numbers::count(value),
        false => numbers::latency(value.round() as u64),
    };
    let mut svg = String::new();
    for tick in scale.values.x_ticks(label) {
        let y = scale.y(tick.at * scale.values.high);
        let _ = writeln!(
            svg,
            "<line class=\"axis\" x1=\"{LEFT}\" x2=\"{WIDTH}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>\
             <text x=\"0\" y=\"{:.1}\">{}</text>",
            y + 4.0,
            tick.label
        );
    }
    let count = series.points.len().min(LABELS_MAX);
    let last = series.points.len().saturating_sub(1);
    for index in (0..count).map(|label| label * last / (count - 1).max(1)) {
        let (point, x) = (&series.points[index], scale.x(index));
        let anchor = if index > 0 && index == last { "end" } else { "middle" };
        let _ = writeln!(
            svg,
            "<line class=\"axis\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{}\" y2=\"{HEIGHT}\"/>",
            HEIGHT - MARGIN
        );
        let rows = [(13.0, text::date(&point.started_at)), (29.0, text::commit(&point.commit))];
        for (below, words) in rows {
            let _ = writeln!(
                svg,
                "<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"{anchor}\">{}</text>",
                HEIGHT + below,
                escaped(words)
            );
        }
    }
    svg
}

/// A vertical line before the first run of each step, method and environment.
fn changes(trend: &Trend, scale: &Scale) -> String {
    let series = &trend.series;
    let before = |at: usize| scale.x(at) - scale.step / 2.0;
    let mut svg = String::new();
    for range in trend.step_ranges.iter().filter(|range| range.earliest < range.latest) {
        let (x, until) = (before(range.earliest), before(range.latest));
        let _ = writeln!(
            svg,
            "<rect class=\"span\" x=\"{x:.1}\" width=\"{:.1}\" height=\"{HEIGHT}\"/>",
            until - x
        );
    }
    let steps = series.steps.iter().zip(&trend.step_ranges);
    let steps = steps.map(|(step, range)| (step.at, "step", text::ranged(series, step, range)));
    let methods = series.method_changes.iter();
    let methods = methods.map(|it| (it.at, "mark", text::method_change(series, it)));
    let environments = trend.environment_changes.iter();
    let environments = environments.map(|it| (it.at, "mark", text::environment(series, it)));
    for (at, class, words) in steps.chain(methods).chain(environments) {
        let x = before(at);
        let _ = writeln!(
            svg,
            "<line class=\"{class}\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"0\" y2=\"{HEIGHT}\"><title>{}</title></line>",
            escaped(&words)
        );
    }
    svg
}

fn dot(series: &Series, scale: &Scale, index: usize, point: &Point) -> String {
    let (x, y) = (scale.x(index), scale.y(point.value));
    let range = point.interval.map_or(String::new(), |(low, high)| {
        format!(
            "<line class=\"range\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{:.1}\" y2=\"{:.1}\"/>",
            scale.y(low),
            scale.y(high)
        )
    });
    let title = format!(
        "{}, {}, {}, ackmark {}",
        text::value(series, point.value),
        point.started_at,
        text::commit(&point.commit),
        point.version
    );
    format!(
        "{range}<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\"><title>{}</title></circle>\n",
        escaped(&title)
    )
}

/// Text inside HTML and its attributes.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
