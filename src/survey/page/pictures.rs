//! The charts of a survey's page.

use crate::report::document::Picture;
use crate::report::html::chart::{
    Chart, Line, LinearScale, LogScale, Mark, Tick, dots, path, round_latency,
};
use crate::report::stalls;
use crate::survey::estimate::Estimate;
use crate::survey::outage::{Point, Timeline};
use crate::survey::plan::REPLICAS;
use crate::survey::questions::durability::{ALL, LOADS, ONE, Series, Writer};
use crate::survey::questions::{drift, mode_label, tails, verdict};
use crate::survey::stored::Survey;
use crate::survey::workloads::{MODES, Part};

/// Of the percentile curves: tenfold steps towards 100 %, and points in each.
const DECADES: u32 = 3;
const POINTS_PER_DECADE: u32 = 6;

/// Charts under one heading.
pub(super) struct Gallery {
    pub(super) title: &'static str,
    pub(super) note: &'static str,
    pub(super) pictures: Vec<Picture>,
}

struct Curve {
    class: String,
    name: String,
    points: Vec<(f64, f64)>,
    /// At each x, the range of y.
    ranges: Vec<(f64, (f64, f64))>,
    has_dots: bool,
}

/// An axis: its title, its ticks from the low end, and the place of a value on it.
struct Axis {
    title: &'static str,
    ticks: Vec<Tick>,
    share: Box<dyn Fn(f64) -> f64>,
}

pub(super) fn of(survey: &Survey) -> Vec<Gallery> {
    let mut galleries = vec![
        Gallery {
            title: "Latency against throughput",
            note: "A line that turns upwards has met the mode's limit. Vertical bars are ranges.",
            pictures: Vec::from_iter(by_load(&[("", survey)])),
        },
        Gallery {
            title: "Latency by percentile",
            note: "A line ends where its range becomes wider than 3x.",
            pictures: LOADS.into_iter().filter_map(|it| by_percentile(survey, it)).collect(),
        },
        Gallery {
            title: "One outage",
            note: "Both followers are paused in the shaded span, under acks=1 in the page cache. \
                   The leader goes on acknowledging. The high watermark, up to which consumers \
                   read, stands still until a follower is back in the ISR.",
            pictures: survey.record.timeline.as_ref().map(outage).unwrap_or_default(),
        },
    ];
    galleries.retain(|gallery| !gallery.pictures.is_empty());
    galleries
}

/// The latency of each paced unbroken run, with its stalls and storage events.
pub(super) fn over_time(survey: &Survey) -> impl Iterator<Item = Picture> {
    let runs = tails::runs(survey).into_iter();
    runs.filter_map(|(title, cell)| Some(Picture { title, ..stalls::chart(cell)? }))
}

impl Curve {
    fn new(class: impl ToString, name: impl ToString, points: Vec<(f64, f64)>) -> Curve {
        let (class, name) = (class.to_string(), name.to_string());
        Curve { class, name, points, ranges: Vec::new(), has_dots: false }
    }
}

impl Axis {
    fn linear(title: &'static str, values: impl Iterator<Item = f64>) -> Axis {
        let scale = LinearScale { high: 1.05 * values.fold(f64::MIN_POSITIVE, f64::max) };
        let ticks = scale.x_ticks(|value| format!("{}", (value * 1e3).round() / 1e3));
        Axis { title, ticks, share: Box::new(move |value| scale.share(value)) }
    }

    /// For the y values of `curves`, which are in ms.
    fn latency(curves: &[Curve]) -> Option<Axis> {
        let points = curves.iter().flat_map(|it| &it.points).map(|(_, ms)| *ms);
        let ends = curves.iter().flat_map(|it| &it.ranges).flat_map(|(_, it)| [it.0, it.1]);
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

fn picture(title: String, x: &Axis, y: Axis, curves: &[Curve], marks: Vec<Mark>) -> Picture {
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
        legend: curves.iter().map(|it| (it.class.clone(), it.name.clone())).collect(),
    }
}

/// The slices of `mode` at each rate that was measured, ascending.
fn series_by_rate(survey: &Survey, mode: &str) -> Vec<Series> {
    match &survey.record.need {
        Some(need) => {
            let ladder = verdict::ladder(survey, need, mode);
            ladder.rungs().map(|rung| Series::from(rung.slices.clone())).collect()
        }
        None => [Part::Light, Part::Half, Part::Heavy]
            .map(|it| Series::of(survey, it, mode, ALL))
            .into(),
    }
}

/// The median against the load, for surveys with a suffix for their legend. Later ones are dashed.
pub(in crate::survey) fn by_load(surveys: &[(&str, &Survey)]) -> Option<Picture> {
    let mut curves = Vec::new();
    for (dashes, (suffix, survey)) in surveys.iter().enumerate() {
        let (record, drift) = (&survey.record, drift::of(survey));
        let others = record.modes.iter().map(String::as_str).filter(|it| !MODES.contains(it));
        for (index, mode) in MODES.into_iter().chain(others).enumerate() {
            let figure = |series: &Series| {
                let p50 = series.p50()?.widened(drift);
                (!p50.is_too_noisy())
                    .then_some((record.megabytes(series.slices.first()?.rate_per_s), p50))
            };
            let figures: Vec<(f64, Estimate)> =
                series_by_rate(survey, mode).iter().filter_map(figure).collect();
            let points = figures.iter().map(|(at, it)| (*at, it.median)).collect();
            let ranges = figures.iter().filter_map(|(at, it)| Some((*at, it.range?))).collect();
            let name = format!("{}{suffix}", mode_label(mode));
            curves.push(Curve {
                ranges,
                has_dots: true,
                ..Curve::new(format!("m{index} d{dashes}"), name, points)
            });
        }
    }
    curves.retain(|curve| !curve.points.is_empty());
    let x = Axis::linear("offered MB/s", curves.iter().flat_map(|it| &it.points).map(|it| it.0));
    let need = surveys.first()?.1.record.need.as_ref();
    let at = need.map(|need| (x.share)(need.bytes_per_s / 1e6));
    let mark = at.map(|at| Mark { from: at, to: at, label: "need".to_owned(), level: 0 });
    let title = format!("p50 with acks={}", need.map_or("all", |need| &need.acks));
    Some(picture(title, &x, Axis::latency(&curves)?, &curves, Vec::from_iter(mark)))
}

fn by_percentile(survey: &Survey, (load, part): (&str, Part)) -> Option<Picture> {
    let curve = |index: usize, writer: Writer| {
        let point = |step: u32| {
            let decades = f64::from(step) / f64::from(POINTS_PER_DECADE);
            let figure =
                tails::quantile(survey, part, MODES[index], writer, 1.0 - 10_f64.powf(-decades));
            Some((decades, figure.sharp()?))
        };
        let points =
            (POINTS_PER_DECADE / 3..=DECADES * POINTS_PER_DECADE).map_while(point).collect();
        let (dashes, acks) = if writer == ALL { (0, "all") } else { (1, "1") };
        Curve::new(
            format!("m{index} d{dashes}"),
            format!("{}, acks={acks}", mode_label(MODES[index])),
            points,
        )
    };
    let all = (0..MODES.len()).flat_map(|index| [ALL, ONE].map(|it| curve(index, it)));
    let curves = Vec::from_iter(all.filter(|curve| !curve.points.is_empty()));
    let share = |decades: f64| decades / f64::from(DECADES);
    let named = [(2_f64.log10(), "p50"), (1.0, "p90"), (2.0, "p99"), (3.0, "p99.9")];
    let ticks = named.map(|(decades, label)| Tick { at: share(decades), label: label.to_owned() });
    let x = Axis { title: "percentile (log)", ticks: ticks.into(), share: Box::new(share) };
    let title = format!("At {load} load");
    Some(picture(title, &x, Axis::latency(&curves)?, &curves, Vec::new()))
}

fn outage(timeline: &Timeline) -> Vec<Picture> {
    let end_ms = timeline.points.last().map_or(0.0, |it| it.at_ms);
    let x = Axis::linear("ms", [end_ms / 1.05].into_iter());
    let (from, to) = ((x.share)(timeline.paused_ms), (x.share)(timeline.resumed_ms));
    let draw = |title: &str, y: Axis, curves: &[Curve]| {
        let paused = Mark { from, to, label: String::new(), level: 0 };
        picture(title.to_owned(), &x, y, curves, vec![paused])
    };
    let curve = |class: &str, name: &str, of: fn(&Point) -> Option<f64>| {
        let points = timeline.points.iter().filter_map(|it| Some((it.at_ms, of(it)?)));
        Curve::new(class, name, points.collect())
    };
    let ends = timeline.isr_sizes.iter().skip(1).map(|(at, _)| *at).chain([end_ms]);
    let steps = timeline.isr_sizes.iter().zip(ends);
    let steps = steps.flat_map(|(&(from, size), to)| [(from, size as f64), (to, size as f64)]);
    let sizes = [
        Curve::new("m2", "in-sync replicas", steps.collect()),
        Curve::new("max d2", "min ISR", vec![(0.0, 2.0), (end_ms, 2.0)]),
    ];
    let offsets = [
        curve("m0", "acknowledged", |it| Some(it.acknowledged as f64)),
        curve("m1", "high watermark", |it| Some(it.committed as f64)),
    ];
    let waits = [
        curve("m0", "until acknowledged", |it| it.acknowledged_after_ms),
        curve("m1", "until visible", |it| it.committed_after_ms),
    ];
    let records = Axis::linear("records", offsets[0].points.iter().map(|it| it.1));
    let mut pictures = vec![
        draw("ISR size", Axis::linear("replicas", [f64::from(REPLICAS)].into_iter()), &sizes),
        draw("High watermark", records, &offsets),
    ];
    pictures.extend(Axis::latency(&waits).map(|y| draw("Latency, by the time due", y, &waits)));
    pictures
}
