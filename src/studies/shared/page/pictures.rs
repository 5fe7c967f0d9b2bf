//! Draws the charts of a survey's HTML report.

use crate::analysis::report::document::Picture;
use crate::analysis::report::html::chart::{
    Chart, Line, LinearScale, LogScale, Mark, Tick, dots, path, round_latency,
};
use crate::analysis::report::stalls;
use crate::studies::shared::questions::labelled_runs;
use crate::studies::shared::stored::Survey;

/// The factor by which an axis extends beyond its largest value, so that no point lies on the edge.
const AXIS_MARGIN: f64 = 1.05;
/// The largest factor by which uncertainty ranges may extend a latency axis beyond its points.
const RANGE_BEYOND_POINTS_MAX: f64 = 2.0;

pub(crate) struct Curve {
    pub(crate) class: String,
    pub(crate) name: String,
    pub(crate) points: Vec<(f64, f64)>,
    /// The uncertainty range of y at each x.
    pub(crate) ranges: Vec<(f64, (f64, f64))>,
    pub(crate) has_dots: bool,
}

/// An axis: its title, its ticks from the low end, and the function that maps a value to a position
/// from 0 to 1.
pub(crate) struct Axis {
    pub(crate) title: &'static str,
    pub(crate) ticks: Vec<Tick>,
    pub(crate) share: Box<dyn Fn(f64) -> f64>,
}

/// Draws latency over time for each long continuous run at a fixed rate, with its stalls and
/// storage events.
pub(crate) fn over_time(survey: &Survey) -> Vec<Picture> {
    let (titles, cells): (Vec<_>, Vec<_>) = labelled_runs(survey).into_iter().unzip();
    let limit_ns =
        survey.record.need.as_ref().and_then(|need| need.p99_ms).map(|ms| (ms * 1e6) as u64);
    let runs = titles.into_iter().zip(&cells);
    runs.filter_map(|(title, cell)| {
        Some(Picture { title, ..stalls::chart(cell, &cells, limit_ns)? })
    })
    .collect()
}

impl Curve {
    pub(crate) fn new(class: impl ToString, name: impl ToString, points: Vec<(f64, f64)>) -> Curve {
        let class = class.to_string();
        let name = name.to_string();
        Curve { class, name, points, ranges: Vec::new(), has_dots: false }
    }
}

impl Axis {
    pub(crate) fn linear(title: &'static str, values: impl Iterator<Item = f64>) -> Axis {
        let scale = LinearScale { high: AXIS_MARGIN * values.fold(f64::MIN_POSITIVE, f64::max) };
        let ticks = scale.x_ticks(|value| format!("{}", (value * 1e3).round() / 1e3));
        Axis { title, ticks, share: Box::new(move |value| scale.share(value)) }
    }

    /// Makes an axis for loads in MB/s, which is logarithmic if they span more than a decade.
    pub(crate) fn load(lowest: f64, highest: f64) -> Axis {
        match LogScale::of([1e6 * lowest, 1e6 * highest]) {
            Some(scale) if highest > 10.0 * lowest => Axis {
                title: "offered MB/s (log)",
                ticks: scale
                    .y_ticks(|bytes| (bytes.round() / 1e6).to_string())
                    .into_iter()
                    .map(flipped)
                    .collect(),
                share: Box::new(move |megabytes| scale.share(1e6 * megabytes)),
            },
            _ => Axis::linear("offered MB/s", [highest].into_iter()),
        }
    }

    /// Makes an axis for the y values of `curves`, which are in ms.
    pub(crate) fn latency(curves: &[Curve]) -> Option<Axis> {
        let points = curves.iter().flat_map(|curve| &curve.points).map(|(_, ms)| *ms);
        // A wide range would flatten the curves, so its bar ends at the axis.
        let floor_ms = points.clone().fold(f64::MAX, f64::min) / RANGE_BEYOND_POINTS_MAX;
        let ceiling_ms = points.clone().fold(0.0, f64::max) * RANGE_BEYOND_POINTS_MAX;
        let ranges = curves.iter().flat_map(|curve| &curve.ranges);
        let ends = ranges.flat_map(|(_, (low, high))| [low.max(floor_ms), high.min(ceiling_ms)]);
        let scale = LogScale::of(points.chain(ends).map(|ms| ms * 1e6))?;
        let ticks = scale.y_ticks(round_latency).into_iter().map(flipped).collect();
        Some(Axis {
            title: "latency (log)",
            ticks,
            share: Box::new(move |ms| scale.share(ms * 1e6)),
        })
    }
}

fn flipped(tick: Tick) -> Tick {
    Tick { at: 1.0 - tick.at, ..tick }
}

pub(crate) fn picture(
    title: String,
    x: &Axis,
    y: Axis,
    curves: &[Curve],
    marks: Vec<Mark>,
) -> Picture {
    let place = |(at, value): (f64, f64)| ((x.share)(at), (y.share)(value));
    let mut lines = Vec::new();
    let mut draw =
        |class: String, path: String| lines.push(Line { class, path, values: String::new() });
    for curve in curves {
        let points = || curve.points.iter().copied().map(place);
        draw(curve.class.clone(), path(points().map(Some)));
        if curve.has_dots {
            let bar = |&(at, (low, high)): &(f64, (f64, f64))| {
                [Some(place((at, low))), Some(place((at, high))), None]
            };
            draw(format!("{} dot", curve.class), dots(points()));
            draw(format!("{} range", curve.class), path(curve.ranges.iter().flat_map(bar)));
        }
    }
    Picture {
        chart: Chart {
            description: title.clone(),
            y_title: y.title.to_owned(),
            x_title: x.title.to_owned(),
            y_ticks: y.ticks.iter().cloned().map(flipped).collect(),
            x_ticks: x.ticks.clone(),
            lines,
            marks,
        },
        title,
        legend: curves.iter().map(|curve| (curve.class.clone(), curve.name.clone())).collect(),
    }
}

/// Draws the latency at each load that the capacity searches tried, with their latency limits. Each
/// survey comes with a suffix for its names in the legend, and a second survey is dashed.
pub(crate) fn capacities(surveys: &[(&str, &Survey)]) -> Option<Picture> {
    let found: Vec<_> =
        surveys.iter().map(|(_, survey)| survey.record.capacity.as_ref()).collect::<Option<_>>()?;
    let loads =
        found.iter().flat_map(|capacity| &capacity.trials).map(|trial| trial.bytes_per_s / 1e6);
    let highest = loads.clone().fold(0.0, f64::max);
    let x = Axis::load(loads.fold(highest, f64::min), highest);
    let mut curves = Vec::new();
    let mut marks = Vec::new();
    for (dashes, ((suffix, survey), capacity)) in surveys.iter().zip(found).enumerate() {
        for (index, name) in ["p50", "p99"].into_iter().enumerate() {
            let trials = capacity.by_load().into_iter();
            let points = trials.filter_map(|trial| {
                Some((trial.bytes_per_s / 1e6, [trial.p50_ms, trial.p99_ms][index]?))
            });
            let curve = Curve::new(
                format!("m{index} d{dashes}"),
                format!("{name}{suffix}"),
                points.collect(),
            );
            curves.push(Curve { has_dots: true, ..curve });
        }
        if let Some(ms) = survey.record.need.as_ref()?.p99_ms {
            let points = vec![(0.0, ms), (AXIS_MARGIN * highest, ms)];
            curves.push(Curve::new("max d2", format!("limit of {ms} ms{suffix}"), points));
        }
        // Marks are drawn in an alarm colour, so only the load that fails gets one.
        if let Some(at) = capacity.fails_bytes_per_s.map(|rate| (x.share)(rate / 1e6)) {
            marks.push(Mark { from: at, to: at, label: format!("fails{suffix}"), level: dashes });
        }
    }
    Some(picture("Latency against load".to_owned(), &x, Axis::latency(&curves)?, &curves, marks))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latency_axis_holds_a_narrow_range_and_cuts_a_wide_one_at_both_ends() {
        let axis = |range: (f64, f64)| {
            let curve = Curve::new("m0", "fsync", vec![(1.0, 5.0), (2.0, 50.0)]);
            Axis::latency(&[Curve { ranges: vec![(2.0, range)], ..curve }]).unwrap()
        };
        let narrow = axis((3.0, 90.0));
        assert!((narrow.share)(3.0) > 0.0 && (narrow.share)(90.0) < 1.0);
        let wide = axis((1e-4, 1e8));
        assert!((wide.share)(50.0) - (wide.share)(5.0) > 0.5);
    }
}
