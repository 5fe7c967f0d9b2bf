//! Draws line charts that fit any width and colour theme. The module knows nothing about results.
//!
//! The plot is an SVG that is stretched to its box, with lines that keep their thickness. Labels are
//! positioned in percent in an SVG around it, so they keep their size on a phone. No chart crate
//! draws in this way. Coordinates are thousandths of the plot, and y points downwards. A chart is
//! readable without the style sheet, for the reason that the module `paint` gives.

use std::fmt::Write;

use askama::Template;

use super::paint;

/// The width and the height of the SVG's coordinate system.
const SIDE: f64 = 1000.0;

/// The minimum distance between labels of the x axis, as a fraction of the plot's width. Closer
/// labels are left out.
const X_LABELS_APART: f64 = 0.13;

/// The minimum distance between the labels of marks in one row, as a fraction of the plot's width.
const FLAGS_APART: f64 = 0.09;
const FLAG_LEVELS: usize = 3;

/// The longest logarithmic axis, in decades, on which the ticks at 2 and 5 times a power of ten are
/// labelled too.
const DECADES_FINE_MAX: f64 = 2.4;

/// A chart, ready to be drawn.
#[derive(Debug, Template)]
#[template(path = "chart.html")]
pub struct Chart {
    /// The chart's alternative text for screen readers.
    pub description: String,
    /// The title above the y axis, including the unit.
    pub y_title: String,
    /// The title below the x axis, including the unit.
    pub x_title: String,
    /// The labels and grid lines of the y axis.
    pub y_ticks: Vec<Tick>,
    /// The labels and grid lines of the x axis.
    pub x_ticks: Vec<Tick>,
    /// The lines, in drawing order, so that later ones cover earlier ones.
    pub lines: Vec<Line>,
    /// The events marked along the x axis.
    pub marks: Vec<Mark>,
}

/// A labelled place on an axis.
#[derive(Clone, Debug, PartialEq)]
pub struct Tick {
    /// The position as a fraction of the axis, measured from the left or from the top.
    pub at: f64,
    /// The label. It is empty if only a grid line is drawn.
    pub label: String,
}

/// One line of a chart.
#[derive(Debug)]
pub struct Line {
    /// The CSS classes that give the line its colour and dash pattern.
    pub class: String,
    /// The line's shape, as SVG path data.
    pub path: String,
    /// The numbers from which the line was drawn, for programs that read the report. The text may
    /// be empty.
    pub values: String,
}

/// A highlighted instant or period.
#[derive(Clone, Debug, PartialEq)]
pub struct Mark {
    /// The start, as a fraction of the x axis.
    pub from: f64,
    /// The end, as a fraction of the x axis. It equals `from` for an instant.
    pub to: f64,
    /// A short label, which the text below the chart explains. It is empty for a mere divider.
    pub label: String,
    /// The label's row, from 0 to 2; see [`stagger`].
    pub level: usize,
}

impl Chart {
    /// Returns all grid lines as one SVG path.
    fn grid(&self) -> String {
        let mut path = String::new();
        for tick in &self.y_ticks {
            let _ = write!(path, "M0 {}H1000", place(tick.at));
        }
        for tick in &self.x_ticks {
            let _ = write!(path, "M{} 0V1000", place(tick.at));
        }
        path
    }
}

impl Line {
    fn attributes(&self) -> String {
        paint::line(&self.class)
    }
}

impl Tick {
    pub(crate) fn percent(&self) -> String {
        percent(self.at)
    }
}

impl Mark {
    pub(crate) fn percent(&self) -> String {
        percent(self.from)
    }

    /// Returns the distance in pixels from the top of the plot to the baseline of the label.
    pub(crate) fn label_y(&self) -> usize {
        12 + 16 * self.level
    }

    fn x(&self) -> i64 {
        place(self.from)
    }

    fn width(&self) -> i64 {
        place(self.to) - place(self.from)
    }
}

/// A logarithmic axis whose ends are 1, 2 or 5 times a power of ten.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LogScale {
    low: f64,
    high: f64,
}

impl LogScale {
    /// Returns the shortest axis that contains the positive `values`, or `None` if there are none.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<LogScale> {
        let (low, high) = values
            .into_iter()
            .filter(|value| *value > 0.0)
            .fold((f64::MAX, 0.0_f64), |(low, high), value| (low.min(value), high.max(value)));
        (high > 0.0).then(|| {
            let (low, high) = (round_down(low), round_up(high));
            LogScale { low, high: if high > low { high } else { round_up(low * 1.01) } }
        })
    }

    /// Returns the position of `value` as a fraction of the axis from its low end, clamped to 0 to
    /// 1.
    pub fn share(&self, value: f64) -> f64 {
        let value = value.max(self.low);
        ((value / self.low).ln() / (self.high / self.low).ln()).clamp(0.0, 1.0)
    }

    /// Returns the ticks for a y axis, positioned from the top. They are at the powers of ten and,
    /// on a short axis, also at 2 and 5 times those.
    pub fn y_ticks(&self, label: impl Fn(f64) -> String) -> Vec<Tick> {
        let fine = (self.high / self.low).log10() <= DECADES_FINE_MAX;
        let tick = |value: f64| {
            let power = mantissa(value) == 1;
            let label = if fine || power { label(value) } else { String::new() };
            Tick { at: 1.0 - self.share(value), label }
        };
        self.round_values()
            .into_iter()
            .filter(|value| fine || mantissa(*value) == 1)
            .map(tick)
            .collect()
    }

    /// Returns all values on the axis that are 1, 2 or 5 times a power of ten, in ascending order.
    pub fn round_values(&self) -> Vec<f64> {
        let mut values = vec![self.low];
        let mut value = self.low;
        while value < self.high * 0.999 {
            value = round_up(value * 1.01);
            values.push(value);
        }
        values
    }
}

/// Rounds `value` down to 1, 2 or 5 times a power of ten.
fn round_down(value: f64) -> f64 {
    let power = 10_f64.powf((value * (1.0 + 1e-9)).log10().floor());
    let factor = [5.0, 2.0].into_iter().find(|factor| factor * power <= value * (1.0 + 1e-9));
    power * factor.unwrap_or(1.0)
}

/// Rounds `value` up to 1, 2 or 5 times a power of ten.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf((value * (1.0 - 1e-9)).log10().floor());
    let factor = [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= value * (1.0 - 1e-9));
    power * factor.unwrap_or(10.0)
}

fn mantissa(round: f64) -> u32 {
    let power = 10_f64.powf((round * (1.0 + 1e-9)).log10().floor());
    (round / power).round() as u32
}

/// Maps values between `low` and `high` onto a logarithmic axis that ends just beyond them.
pub fn between(low: f64, high: f64) -> impl Fn(f64) -> f64 {
    move |value| 0.03 + 0.94 * (value / low).ln() / (high / low).ln()
}

/// A linear axis from zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinearScale {
    /// The value at the axis's end, which must be above zero.
    pub high: f64,
}

impl LinearScale {
    /// Returns the position of `value` as a fraction of the axis, clamped to 0 to 1.
    pub fn share(&self, value: f64) -> f64 {
        (value / self.high).clamp(0.0, 1.0)
    }

    /// Returns up to seven ticks for an x axis, at multiples of a round step.
    pub fn x_ticks(&self, label: impl Fn(f64) -> String) -> Vec<Tick> {
        let step = round_up(self.high / 6.0);
        let count = (self.high / step * (1.0 + 1e-9)).floor() as u32;
        let value = |index: u32| f64::from(index) * step;
        (0..=count)
            .map(|index| Tick { at: self.share(value(index)), label: label(value(index)) })
            .collect()
    }
}

/// Clears the label of each tick that is too close to the previous label.
pub fn thin_labels(mut ticks: Vec<Tick>) -> Vec<Tick> {
    let mut last = f64::MIN;
    for tick in ticks.iter_mut().filter(|tick| !tick.label.is_empty()) {
        if tick.at - last < X_LABELS_APART {
            tick.label.clear();
        } else {
            last = tick.at;
        }
    }
    ticks
}

/// Puts each mark's label into the first row in which it does not touch the previous label. `marks`
/// must be sorted by position.
pub fn stagger(marks: &mut [Mark]) {
    let mut last = [f64::MIN; FLAG_LEVELS];
    for mark in marks.iter_mut().filter(|mark| !mark.label.is_empty()) {
        let free = last.iter().position(|last| mark.from - last >= FLAGS_APART);
        mark.level = free.unwrap_or(FLAG_LEVELS - 1);
        last[mark.level] = mark.from;
    }
}

/// Returns the SVG path of a line through `points`, which are fractions of the plot from the left
/// and from the *bottom*. `None` breaks the line, and a point without neighbours becomes a dot.
pub fn path(points: impl IntoIterator<Item = Option<(f64, f64)>>) -> String {
    let mut path = String::new();
    let mut drawn = 0;
    for point in points {
        let Some((x, y)) = point else {
            end_run(&mut path, drawn);
            drawn = 0;
            continue;
        };
        let (x, y) = (place(x), place(1.0 - y));
        let _ = match drawn {
            0 => write!(path, "M{x} {y}"),
            _ => write!(path, " {x} {y}"),
        };
        drawn += 1;
    }
    end_run(&mut path, drawn);
    path
}

/// Returns an SVG path with a dot at each of `points`. Each dot is a sub-path of zero length, which
/// round line caps make visible.
pub fn dots(points: impl IntoIterator<Item = (f64, f64)>) -> String {
    let mut path = String::new();
    for (x, y) in points {
        let _ = write!(path, "M{} {}h0", place(x), place(1.0 - y));
    }
    path
}

fn end_run(path: &mut String, drawn: usize) {
    if drawn == 1 {
        path.push_str("h0");
    }
}

fn place(share: f64) -> i64 {
    (share * SIDE).round() as i64
}

/// Formats a fraction as a CSS percentage, such as `12.3%`.
pub fn percent(share: f64) -> String {
    let tenths = (share * SIDE).round() / 10.0;
    format!("{tenths}%")
}

/// Formats a round latency as an axis label, such as `500 ns`, `20 µs` or `1 s`.
pub fn round_latency(value_ns: f64) -> String {
    let (divisor, unit) = match value_ns {
        value if value < 999.5 => (1.0, "ns"),
        value if value < 999.5e3 => (1e3, "µs"),
        value if value < 999.5e6 => (1e6, "ms"),
        _ => (1e9, "s"),
    };
    format!("{}\u{a0}{unit}", (value_ns / divisor).round())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_axis_ends_on_round_values_around_all_of_them() {
        let scale = LogScale::of([66_431.0, 5_907_458.0, 0.0]).expect("positive values");
        assert_eq!(scale, LogScale { low: 50_000.0, high: 10_000_000.0 });
        let labels: Vec<String> = scale
            .y_ticks(round_latency)
            .into_iter()
            .map(|tick| tick.label.replace('\u{a0}', " "))
            .collect();
        let expected = ["50 µs", "100 µs", "200 µs", "500 µs", "1 ms", "2 ms", "5 ms", "10 ms"];
        assert_eq!(labels, expected);
        assert!(LogScale::of([0.0]).is_none());
        let one = LogScale::of([1000.0]).expect("positive");
        assert!(one.high > one.low);
        let wide = LogScale::of([1_000.0, 2e9]).expect("positive");
        assert_eq!(wide.y_ticks(round_latency).len(), 7, "powers of ten only");
    }

    #[test]
    fn shares_run_from_end_to_end() {
        let scale = LogScale::of([10.0, 1000.0]).expect("positive");
        assert_eq!(scale.share(10.0), 0.0);
        assert!((scale.share(100.0) - 0.5).abs() < 1e-9);
        assert_eq!(scale.share(1e9), 1.0);
        assert_eq!(scale.share(0.0), 0.0);
    }

    #[test]
    fn lines_break_and_single_points_show() {
        let points = [Some((0.0, 0.0)), Some((0.5, 1.0)), None, Some((1.0, 0.5))];
        assert_eq!(path(points), "M0 1000 500 0M1000 500h0");
        assert_eq!(dots([(0.5, 0.5)]), "M500 500h0");
    }

    #[test]
    fn labels_keep_apart() {
        let tick = |at: f64| Tick { at, label: "x".to_owned() };
        let kept: Vec<bool> = thin_labels(vec![tick(0.0), tick(0.05), tick(0.2)])
            .iter()
            .map(|tick| !tick.label.is_empty())
            .collect();
        assert_eq!(kept, [true, false, true]);
    }

    #[test]
    fn flags_step_aside() {
        let flag = |from: f64| Mark { from, to: from, label: "1".to_owned(), level: 0 };
        let mut marks = [flag(0.1), flag(0.12), flag(0.3), flag(0.31), flag(0.32)];
        stagger(&mut marks);
        assert_eq!(marks.map(|mark| mark.level), [0, 1, 0, 1, 2]);
    }

    #[test]
    fn a_time_axis_has_round_steps() {
        let ticks = LinearScale { high: 5.4 }.x_ticks(|value| value.to_string());
        let labels: Vec<&str> = ticks.iter().map(|tick| tick.label.as_str()).collect();
        assert_eq!(labels, ["0", "1", "2", "3", "4", "5"]);
    }
}
