//! Draws the curves of one survey, or of two that are compared.

use super::findings::{self, BOTH_ACKS, Bounded, Findings, NINES, Point};
use super::summary::megabytes;
use crate::analysis::report::document::{Block, Picture};
use crate::analysis::report::html::chart::{Line, Tick, path};
use crate::kafka::types::Acks;
use crate::studies::shared::page::pictures::{Axis, Curve, picture};
use crate::studies::shared::summary::number;

const NOTE: &str = "Thin bars are 95 % intervals. A broken vertical line marks a side's maximum \
                    throughput with acks=all.";

/// A survey's findings, with the words that follow its sides' names in a legend. A second survey is
/// drawn dashed.
pub(crate) type Labelled<'a> = (&'a str, &'a Findings);
type Percentile = (&'static str, fn(&Point) -> Option<Bounded>);

/// One curve with its appearance.
struct Series<'a> {
    curve: &'a findings::Curve,
    colour: usize,
    is_second: bool,
    name: String,
}

/// Returns the charts of the p50 and the p99 against the load, and of the percentiles at the
/// heaviest load that the sides have in common. Returns `None` if no latency was measured.
pub(crate) fn section(surveys: &[Labelled<'_>]) -> Option<Block> {
    let all = series(surveys);
    let loads = all.iter().flat_map(|own| &own.curve.points).map(|point| point.rate_bytes_per_s);
    let maxima = all.iter().filter_map(|own| Some(own.curve.maximum_bytes_per_s?.value));
    let (lowest, highest) =
        (loads.clone().reduce(f64::min)?, loads.chain(maxima).reduce(f64::max)?);
    let x = Axis::load(lowest / 1e6, highest / 1e6);
    let mut pictures = Vec::new();
    let percentiles: [Percentile; 2] = [("p50", |own| Some(own.p50_ms)), ("p99", |own| own.p99_ms)];
    for percentile in percentiles {
        pictures
            .extend(BOTH_ACKS.into_iter().filter_map(|acks| by_load(&all, &x, percentile, acks)));
    }
    let loads = surveys[0].1.common_loads();
    let is_shared = |load: &&f64| surveys.iter().all(|(_, own)| own.common_loads().contains(*load));
    if let Some(&load) = loads.iter().rfind(is_shared) {
        pictures.extend(BOTH_ACKS.into_iter().filter_map(|acks| by_percentile(&all, load, acks)));
    }
    let gallery = Block::Gallery(pictures.into_iter().map(Block::from).collect());
    Some(Block::section("Latency against throughput", vec![gallery, Block::note(NOTE)]))
}

/// Lists the curves of `surveys`. Sides of the same name get the same colour.
fn series<'a>(surveys: &[Labelled<'a>]) -> Vec<Series<'a>> {
    let (mut labels, mut all) = (Vec::new(), Vec::new());
    for (index, &(suffix, findings)) in surveys.iter().enumerate() {
        for curve in &findings.curves {
            let label = findings.label(curve.side);
            let name = format!("{label}{suffix}");
            let colour = labels.iter().position(|known| *known == label).unwrap_or(labels.len());
            labels.extend((colour == labels.len()).then_some(label));
            all.push(Series { curve, colour: colour % 8, is_second: index > 0, name });
        }
    }
    all
}

impl Series<'_> {
    fn line(&self, points: Vec<(f64, f64)>) -> Curve {
        let class = format!("m{} d{}", self.colour, u8::from(self.is_second));
        Curve::new(class, &self.name, points)
    }

    fn against_load(&self, of: fn(&Point) -> Option<Bounded>) -> Curve {
        let points = self.curve.points.iter();
        let known = points.filter_map(|point| Some((point.rate_bytes_per_s / 1e6, of(point)?)));
        let mut line = self.line(known.clone().map(|(load, ms)| (load, ms.value)).collect());
        line.ranges = known.filter_map(|(load, ms)| Some((load, ms.range()?))).collect();
        line.has_dots = true;
        if let Some(maximum) = self.curve.maximum_bytes_per_s {
            line.name += &format!(" (maximum {} MB/s)", number(maximum.value / 1e6));
        }
        line
    }
}

/// Draws one percentile of `acks`, on a latency axis that is the same for both `acks`.
fn by_load(all: &[Series<'_>], x: &Axis, (name, of): Percentile, acks: Acks) -> Option<Picture> {
    let both: Vec<Curve> = all.iter().map(|own| own.against_load(of)).collect();
    let own = || all.iter().filter(|own| own.curve.acks == acks);
    let lines = own().map(|own| own.against_load(of)).filter(|line| !line.points.is_empty());
    let lines = Some(lines.collect::<Vec<_>>()).filter(|lines| !lines.is_empty())?;
    let title = format!("{name} of acks={acks}");
    let mut picture = picture(title, x, Axis::latency(&both)?, &lines, Vec::new());
    picture.chart.lines.extend(own().filter_map(|own| {
        let at = (x.share)(own.curve.maximum_bytes_per_s?.value / 1e6);
        Some(Line {
            class: format!("m{} d{}", own.colour, if own.is_second { 1 } else { 2 }),
            path: path([Some((at, 0.0)), Some((at, 1.0))]),
            values: String::new(),
        })
    }));
    Some(picture)
}

fn by_percentile(all: &[Series<'_>], load: f64, acks: Acks) -> Option<Picture> {
    let line = |own: &Series<'_>| Some(own.line(own.curve.at(load)?.percentiles.clone()));
    let both: Vec<Curve> = all.iter().filter_map(line).collect();
    let lines: Vec<Curve> =
        all.iter().filter(|own| own.curve.acks == acks).filter_map(line).collect();
    let share = |nines: f64| nines / f64::from(NINES);
    let named = [(2_f64.log10(), "p50"), (1.0, "p90"), (2.0, "p99"), (3.0, "p99.9")];
    let ticks = named.map(|(nines, label)| Tick { at: share(nines), label: label.to_owned() });
    let x = Axis { title: "percentile (log)", ticks: ticks.into(), share: Box::new(share) };
    let title = format!("Percentiles of acks={acks} at {}", megabytes(load));
    Some(picture(title, &x, Axis::latency(&both)?, &lines, Vec::new()))
}
