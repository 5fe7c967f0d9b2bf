//! The headline ratios and the controller's cost with an emulated round trip between zones.

use super::durability::{ALL, ratio};
use super::{isr, mode_label};
use crate::survey::stored::Survey;
use crate::survey::summary::{Row, Table, quantity};
use crate::survey::workloads::{MODES, Part, ZONE_RTT_MS};

pub(super) const METHOD: &str = "Distance is emulated with zone_rtt: the driver, each broker and \
    the controller are in zones of their own.";

/// One sentence and its figures; `None` if nothing was measured.
pub(super) fn answer(survey: &Survey) -> Option<(String, Table)> {
    let ratios =
        MODES[1..].iter().map(|mode| (mode_label(mode), ratio(survey, Part::Distant, mode, ALL)));
    let ratios = Vec::from_iter(ratios);
    let commit = isr::commit_ms(survey, Part::DistantGate);
    let costs =
        Vec::from_iter(ratios.iter().filter_map(|(mode, it)| {
            Some(format!("{} with {mode}", quantity(&it.estimate()?, "x")))
        }));
    let clauses = [
        (!costs.is_empty())
            .then(|| format!("acks=all's p50 at light load is {}", costs.join(" and "))),
        commit
            .estimate()
            .map(|it| format!("the controller's commit takes {}", quantity(&it, " ms"))),
    ];
    let clauses = Vec::from_iter(clauses.into_iter().flatten());
    let title = format!("With {ZONE_RTT_MS} ms between zones (emulated)");
    let sentence = (!clauses.is_empty()).then(|| format!("{title}, {}.", clauses.join("; ")))?;
    let rows = ratios
        .into_iter()
        .map(|(mode, it)| (format!("{mode}, multiple of the page cache's p50"), it))
        .chain([("controller commit, ms".to_owned(), commit)])
        .map(|(label, entry)| Row { label, entries: vec![entry] });
    let columns = vec!["light load"];
    Some((sentence, Table { id: "distance", title, columns, rows: rows.collect(), is_main: false }))
}
