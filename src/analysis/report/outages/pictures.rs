//! The timelines of an event, with a line for each set of rules.

use super::{Group, Row};
use crate::analysis::report::document::{Block, Picture};
use crate::analysis::report::html::chart::{
    Chart, Line, LinearScale, Mark, Tick, path, thin_labels,
};
use crate::analysis::results::outages::{HoldUp, Outage, TIMELINE_STEPS};

/// Rules that make no difference draw the same line, so later ones are dashed.
const CLASSES: [&str; 4] = ["c0", "c1 d1", "c2 d2", "c3 d2"];

/// The time since the fault and the age of the oldest waiting record, both in ms.
type Points = Vec<(f64, f64)>;

pub(super) fn of(group: &Group<'_>) -> Block {
    let pictures = [
        picture(group, "acks=1 reads", |row| points(&row.acks_1, |it| it.reads.as_ref())),
        picture(group, "acks=all writes", |row| points(&row.acks_all, |it| it.writes.as_ref())),
    ];
    let pictures = pictures.into_iter().flatten().map(Block::from).collect();
    Block::section(group.heading(), vec![Block::Gallery(pictures)])
}

fn points(outages: &[&Outage], side: fn(&Outage) -> Option<&HoldUp>) -> Option<Points> {
    outages.iter().find_map(|outage| {
        let step_ms = (outage.fault_ns / TIMELINE_STEPS) as f64 / 1e6;
        let ages = side(outage)?.timeline_us.iter().zip(1_u32..);
        let points =
            Vec::from_iter(ages.map(|(us, step)| (f64::from(step) * step_ms, *us as f64 / 1e3)));
        (!points.is_empty()).then_some(points)
    })
}

fn picture(group: &Group<'_>, title: &str, of: fn(&Row<'_>) -> Option<Points>) -> Option<Picture> {
    let rows = group.rows.iter().zip(CLASSES.into_iter().cycle());
    let series =
        Vec::from_iter(rows.filter_map(|(row, class)| Some((class, &row.rules, of(row)?))));
    let points = series.iter().flat_map(|(_, _, points)| points).copied();
    let (last_ms, oldest_ms) = points.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))?;
    let [x, y] = [last_ms, 1.1 * oldest_ms].map(|high| LinearScale { high: high.max(6.0) });
    let ticks = |scale: LinearScale| scale.x_ticks(|ms| format!("{ms:.0}"));
    let lines = series.iter().map(|(class, _, points)| Line {
        class: (*class).to_owned(),
        path: path(points.iter().map(|(at, age)| Some((x.share(*at), y.share(*age))))),
        values: String::new(),
    });
    let back = x.share(group.fault_ns() / 1e6);
    let chart = Chart {
        description: format!("{title} while {}", group.event),
        y_title: "age of the oldest waiting record, ms".to_owned(),
        x_title: "ms since the fault".to_owned(),
        y_ticks: ticks(y).into_iter().map(|tick| Tick { at: 1.0 - tick.at, ..tick }).collect(),
        x_ticks: thin_labels(ticks(x)),
        lines: lines.collect(),
        marks: vec![Mark { from: back, to: back, label: "back".to_owned(), level: 0 }],
    };
    let legend = series.iter().map(|(class, rules, _)| ((*class).to_owned(), (*rules).clone()));
    Some(Picture { title: title.to_owned(), chart, legend: legend.collect() })
}
