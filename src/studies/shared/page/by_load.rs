//! The charts of latency against throughput, for one survey or for two that are compared.

use super::pictures::{Axis, Curve, picture};
use crate::analysis::report::document::{Block, Picture};
use crate::analysis::report::html::chart::{Line, Mark, path};
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::load_curve::{self, Percentile};
use crate::studies::shared::findings::{Findings, verdict};
use crate::studies::shared::questions::{loaded_linger, mode_label};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::{ALL_MODES, MODES};

const TITLE: &str = "Latency against throughput";
const NOISY_POINTS: &str =
    "Values whose 95 % interval spans more than a factor of 3 are too noisy, and are not drawn.";

/// The load axis is logarithmic if a durability mode's maximum throughput exceeds the highest
/// measured load by this factor. On a linear axis, all points would then be crowded at its left
/// end.
const LOG_AXIS_FROM: f64 = 5.0;

/// One survey in a chart: the suffix of its names in the legend, the survey and its findings. A
/// second survey is drawn dashed.
type Side<'a> = (&'a str, &'a Survey, &'a Findings);

/// One mode of one survey.
struct Series<'a> {
    survey: &'a Survey,
    findings: &'a Findings,
    mode: DurabilityMode,
    /// The CSS class of the mode's colour.
    colour: String,
    /// The CSS class of the survey's dashes.
    dashes: String,
    name: String,
}

/// The lines of one chart.
struct Curves {
    drawn: Vec<Curve>,
    /// Whether a measured point was too noisy to be drawn.
    omits_points: bool,
}

/// Returns the charts with their caption, or `None` if they would add nothing to the tables.
pub(crate) fn section(sides: &[Side<'_>]) -> Option<Block> {
    let verdicts = sides.iter().filter(|(_, survey, _)| survey.record.need.is_some()).count();
    let (note, pictures) = match verdicts {
        0 => of_modes(sides)?,
        _ if verdicts == sides.len() => of_verdicts(sides)?,
        // A verdict's latencies include the linger and a plain survey's do not, so the two cannot
        // share a chart.
        _ => return None,
    };
    let gallery = Block::Gallery(pictures.into_iter().map(Block::from).collect());
    Some(Block::section(TITLE, vec![Block::note(note), gallery]))
}

/// Draws the p50 and the p99 without the linger, on equal axes, and marks each mode's maximum. A
/// percentile that was measured at only one load gets no chart.
fn of_modes(sides: &[Side<'_>]) -> Option<(String, Vec<Picture>)> {
    let series = series(sides);
    let charts = [Percentile::P50, Percentile::P99].map(|percentile| {
        let points = |series: &Series<'_>| {
            load_curve::of(series.survey, series.findings, series.mode, percentile)
        };
        (percentile, Curves::of(&series, points))
    });
    let [(_, p50s), (_, p99s)] = &charts;
    if !p50s.has_line() {
        return None;
    }
    let drawn = || charts.iter().filter(|(_, curves)| curves.has_line());
    let all: Vec<Curve> = drawn().flat_map(|(_, curves)| curves.drawn.clone()).collect();
    let maxima: Vec<(&Series<'_>, f64)> =
        series.iter().filter_map(|series| Some((series, series.maximum()?))).collect();
    let (lowest, highest) = load_range(&all);
    let end = maxima.iter().map(|(_, maximum)| *maximum).fold(highest, f64::max);
    let x = match end > LOG_AXIS_FROM * highest {
        true => Axis::load(lowest, end),
        false => Axis::linear("offered MB/s", [end].into_iter()),
    };
    let mut pictures = Vec::new();
    for (percentile, curves) in drawn() {
        let title = format!("{} of acks=all, without linger", percentile.name());
        let mut picture = picture(title, &x, Axis::latency(&all)?, &curves.drawn, Vec::new());
        picture.chart.lines.extend(maxima.iter().map(|(series, maximum)| {
            let at = (x.share)(*maximum);
            let path = path([Some((at, 0.0)), Some((at, 1.0))]);
            let dashes = if series.dashes == "d0" { "d2" } else { "d1" };
            Line { class: format!("{} {dashes}", series.colour), path, values: String::new() }
        }));
        // A mode without a point in this chart still has a line at its maximum throughput, which
        // needs a legend entry.
        for (series, _) in &maxima {
            let entry = series.legend();
            if !picture.legend.contains(&entry) {
                picture.legend.push(entry);
            }
        }
        pictures.push(picture);
    }
    let has_linger = sides.iter().any(|(_, survey, _)| loaded_linger(survey).is_some());
    let sentences = [
        has_linger.then_some(
            "Above light load, batches linger before they are sent. The tables include that time, \
             and these charts leave it out.",
        ),
        (!maxima.is_empty())
            .then_some("A broken vertical line marks each mode's maximum throughput."),
        Some(if p99s.has_line() {
            "The p99 is not measured at every load."
        } else if p99s.drawn.is_empty() && !p99s.omits_points {
            "No p99 was measured; that needs more --budget or --max-write."
        } else {
            "The p99 is known at one load only, and is in the tables; a curve needs --budget 10m."
        }),
        (p50s.omits_points || p99s.omits_points).then_some(NOISY_POINTS),
        Some("Thin bars show each value's uncertainty."),
    ];
    Some((sentences.into_iter().flatten().collect::<Vec<_>>().join(" "), pictures))
}

/// Draws the p50 at the required load and at the other loads that were tried. All have the same
/// linger.
fn of_verdicts(sides: &[Side<'_>]) -> Option<(String, Vec<Picture>)> {
    let curves = Curves::of(&series(sides), |series| {
        let rates = verdict::p50_by_rate(series.survey, series.mode.name()).into_iter();
        rates.map(|(rate, p50)| (series.survey.record.megabytes(rate), p50)).collect()
    });
    if !curves.has_line() {
        return None;
    }
    let Curves { drawn: curves, omits_points } = curves;
    let need = sides.first()?.1.record.need.as_ref()?;
    let x = Axis::linear("offered MB/s", [load_range(&curves).1].into_iter());
    let at = (x.share)(need.bytes_per_s / 1e6);
    let mark = Mark { from: at, to: at, label: "need".to_owned(), level: 0 };
    let title = format!("p50 of acks={}", need.acks);
    let picture = picture(title, &x, Axis::latency(&curves)?, &curves, vec![mark]);
    let note = "The times include the producers' linger, as in the verdict. Loads other than the \
         required one ran only briefly. Thin bars show each value's uncertainty.";
    let note = if omits_points { format!("{note} {NOISY_POINTS}") } else { note.to_owned() };
    Some((note, vec![picture]))
}

fn series<'a>(sides: &[Side<'a>]) -> Vec<Series<'a>> {
    let modes = MODES.into_iter().chain(ALL_MODES.into_iter().filter(|mode| !MODES.contains(mode)));
    let mut series = Vec::new();
    for (side, &(suffix, survey, findings)) in sides.iter().enumerate() {
        series.extend(modes.clone().enumerate().map(|(index, mode)| Series {
            survey,
            findings,
            mode,
            colour: format!("m{index}"),
            dashes: format!("d{side}"),
            name: format!("{}{suffix}", mode_label(mode.name())),
        }));
    }
    series
}

/// Returns whether the tables mark `figure` as very noisy (`?`). The p99 of a long continuous run
/// never has that mark, because its wide range comes from stalls, which the chart must show.
fn is_too_noisy(figure: &Figure) -> bool {
    figure.too_noisy && figure.few_stalls.is_none()
}

impl Curves {
    /// Makes a line of each of `series` from its points, which are pairs of MB/s and ms.
    fn of(series: &[Series<'_>], points_of: impl Fn(&Series<'_>) -> Vec<(f64, Figure)>) -> Curves {
        let mut curves = Curves { drawn: Vec::new(), omits_points: false };
        for series in series {
            let (noisy, points): (Vec<_>, Vec<_>) =
                points_of(series).into_iter().partition(|(_, figure)| is_too_noisy(figure));
            curves.omits_points |= !noisy.is_empty();
            curves.drawn.extend(series.curve(&points));
        }
        curves
    }

    fn has_line(&self) -> bool {
        self.drawn.iter().any(|curve| curve.points.len() > 1)
    }
}

/// Returns the lowest and the highest load of all points, in MB/s.
fn load_range(curves: &[Curve]) -> (f64, f64) {
    let loads = curves.iter().flat_map(|curve| &curve.points).map(|(load, _)| *load);
    (loads.clone().fold(f64::MAX, f64::min), loads.fold(0.0, f64::max))
}

impl Series<'_> {
    /// Returns the mode's maximum throughput in MB/s, if it was measured.
    fn maximum(&self) -> Option<f64> {
        Some(self.findings.usual_maximum(self.mode)?.value())
    }

    /// Returns the CSS classes and the name of the mode in a legend.
    fn legend(&self) -> (String, String) {
        let maximum = self.maximum().filter(|_| self.survey.record.need.is_none());
        let name = match maximum {
            Some(maximum) => format!("{} (maximum {} MB/s)", self.name, number(maximum)),
            None => self.name.clone(),
        };
        (format!("{} {}", self.colour, self.dashes), name)
    }

    /// Returns the line through `points`, which are pairs of MB/s and ms, if there are any.
    fn curve(&self, points: &[(f64, Figure)]) -> Option<Curve> {
        let (class, name) = self.legend();
        (!points.is_empty()).then(|| Curve {
            class,
            name,
            points: points.iter().map(|(load, ms)| (*load, ms.value())).collect(),
            ranges: points
                .iter()
                .filter_map(|(load, ms)| Some((*load, ms.estimate.range?)))
                .collect(),
            has_dots: true,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::analysis::report::document;
    use crate::studies::shared::findings::latency::Load;

    #[test]
    fn a_p99_of_one_load_is_not_charted() {
        let stored = Path::new("fixtures/releases/ce0d03a/surveys/survey/stored");
        let survey = Survey::load(stored).expect("a stored survey");
        let charts = section(&[("", &survey, &Findings::of(&survey))]).expect("a chart");
        let page = document::page("", &[charts]);
        assert!(page.contains("p50 of acks=all") && !page.contains("p99 of acks=all"));
        assert!(page.contains("The p99 is known at one load only"));
    }

    #[test]
    fn a_noisy_p50_is_left_out_and_the_caption_says_so() {
        let stored = Path::new("fixtures/releases/2afb42f6/surveys/survey/stored");
        let survey = Survey::load(stored).expect("a stored survey");
        let page = |noisy_loads: &[Load]| {
            let mut findings = Findings::of(&survey);
            for latency in &mut findings.latencies {
                let too_noisy = noisy_loads.contains(&latency.load);
                latency.p50 = latency.p50.map(|p50| Figure { too_noisy, ..p50 });
            }
            section(&[("", &survey, &findings)]).map(|block| document::page("", &[block]))
        };
        assert!(!page(&[]).expect("a chart").contains(NOISY_POINTS));
        assert!(page(&[Load::Heavy]).expect("a chart").contains(NOISY_POINTS));
        assert_eq!(page(&[Load::Half, Load::Heavy]), None);
    }
}
