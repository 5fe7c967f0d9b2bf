//! Draws the timelines of an event, with a line for each combination of the replication rules (the
//! min-ISR gate and the wait for the controller).

use super::{Group, Row};
use crate::analysis::report::document::{Block, Picture};
use crate::analysis::report::html::chart::{
    Chart, Line, LinearScale, Mark, Tick, path, stagger, thin_labels,
};
use crate::analysis::results::outages::{HoldUp, Outage, Side, TIMELINE_STEPS, unpaused};

/// The CSS classes of the lines. Variants that behave alike draw the same line, so the later ones
/// are dashed.
pub(crate) const CLASSES: [&str; 4] = ["c0", "c1 d1", "c2 d2", "c3 d2"];

/// The length of a timeline, in ms, from which its axes are in seconds.
const SECONDS_FROM_MS: f64 = 12_000.0;

/// One line of a timeline: the age of the oldest waiting write or read during one outage.
pub(crate) struct Series<'a> {
    pub(crate) class: &'static str,
    pub(crate) label: String,
    /// The duration of the outage's fault, in nanoseconds.
    pub(crate) fault_ns: u64,
    pub(crate) hold_up: &'a HoldUp,
}

impl Series<'_> {
    /// Returns the time since the fault and the age of the oldest waiting record, both in ms.
    fn points(&self) -> impl Iterator<Item = (f64, f64)> {
        let step_ms = (self.fault_ns / TIMELINE_STEPS) as f64 / 1e6;
        let ages_us = self.hold_up.timeline_us.iter();
        ages_us.zip(1_u32..).map(move |(us, step)| (f64::from(step) * step_ms, *us as f64 / 1e3))
    }
}

pub(super) fn of(group: &Group<'_>) -> Block {
    let back = [(group.fault_ns() / 1e6, "back")];
    let picture = |title: &str, side: Side, of: for<'a> fn(&'a Row<'a>) -> &'a [&'a Outage]| {
        let rows = group.rows.iter().zip(CLASSES.into_iter().cycle());
        let series = rows.filter_map(|(row, class)| {
            let outage = shown(of(row), side)?;
            let (fault_ns, hold_up) = (outage.fault_ns, side.of(outage)?);
            Some(Series { class, label: row.rules.clone(), fault_ns, hold_up })
        });
        timeline(title, group.event, &series.collect::<Vec<_>>(), &back)
    };
    let pictures = [
        picture("acks=1 reads", Side::Reads, |row| &row.acks_1),
        picture("acks=all writes", Side::Writes, |row| &row.acks_all),
    ];
    let pictures = pictures.into_iter().flatten().map(Block::from).collect();
    Block::section(group.heading(), vec![Block::Gallery(pictures)])
}

/// Returns the outage to draw: the one with the median delay for `side` (writes or reads), which is
/// the value that the table shows. Results of earlier releases may lack its timeline, and then the
/// outage with the closest delay that has one is returned.
fn shown<'a>(outages: &[&'a Outage], side: Side) -> Option<&'a Outage> {
    let median_ns = side.of(side.median(outages)?)?.late_ns();
    let distances = unpaused(outages).into_iter().filter_map(|outage| {
        let held = side.of(outage).filter(|held| !held.timeline_us.is_empty())?;
        Some((held.late_ns().abs_diff(median_ns), outage))
    });
    distances.min_by_key(|(distance_ns, _)| *distance_ns).map(|(_, outage)| outage)
}

/// Draws `series` during `event`. `marks` are labelled instants in ms, in order of time. Series with
/// the same label share an entry of the legend.
pub(crate) fn timeline(
    title: &str,
    event: &str,
    series: &[Series<'_>],
    marks: &[(f64, &str)],
) -> Option<Picture> {
    let points = series.iter().flat_map(Series::points);
    let (last_ms, oldest_ms) = points.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))?;
    // The labels of several marks take up to three rows above the lines.
    let headroom = if marks.len() > 1 { 1.35 } else { 1.1 };
    let [x, y] = [last_ms, headroom * oldest_ms].map(|high| LinearScale { high: high.max(6.0) });
    let (unit, unit_ms) = if last_ms < SECONDS_FROM_MS { ("ms", 1.0) } else { ("s", 1e3) };
    let ticks = |scale: LinearScale| scale.x_ticks(|ms| (ms.round() / unit_ms).to_string());
    let lines = series.iter().map(|series| Line {
        class: series.class.to_owned(),
        path: path(series.points().map(|(at, age)| Some((x.share(at), y.share(age))))),
        values: String::new(),
    });
    let mark = |(ms, label): &(f64, &str)| Mark {
        from: x.share(*ms),
        to: x.share(*ms),
        label: (*label).to_owned(),
        level: 0,
    };
    let mut marks: Vec<Mark> = marks.iter().map(mark).collect();
    stagger(&mut marks);
    let chart = Chart {
        description: format!("{title} while {event}"),
        y_title: format!("age of the oldest waiting record, {unit}"),
        x_title: format!("{unit} since the fault"),
        y_ticks: ticks(y).into_iter().map(|tick| Tick { at: 1.0 - tick.at, ..tick }).collect(),
        x_ticks: thin_labels(ticks(x)),
        lines: lines.collect(),
        marks,
    };
    let mut legend: Vec<(String, String)> =
        series.iter().map(|series| (series.class.to_owned(), series.label.clone())).collect();
    legend.dedup();
    Some(Picture { title: title.to_owned(), chart, legend })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::outages::HoldUp;

    #[test]
    fn the_chart_shows_the_median_outage_or_else_the_nearest_with_a_timeline() {
        let shown_ns = |has_timeline: [bool; 5]| {
            let outage = |(held_ns, has_timeline): (u64, bool)| Outage {
                reads: Some(HoldUp {
                    held_ns,
                    timeline_us: vec![1; usize::from(has_timeline)],
                    ..HoldUp::default()
                }),
                machine_paused: held_ns == 900,
                ..Outage::default()
            };
            let outages: Vec<Outage> =
                [900, 10, 40, 25, 30].into_iter().zip(has_timeline).map(outage).collect();
            let chosen = shown(&outages.iter().collect::<Vec<_>>(), Side::Reads)?;
            Some(chosen.reads.as_ref()?.held_ns)
        };
        assert_eq!(shown_ns([true; 5]), Some(25));
        assert_eq!(shown_ns([true, true, true, false, true]), Some(30));
        assert_eq!(shown_ns([true, false, false, false, false]), None);
    }
}
