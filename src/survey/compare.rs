//! Two surveys side by side: two drives, two file systems, or one of them twice.

use serde::Serialize;

use super::estimate::Estimate;
use super::questions::answer;
use super::render::wrapped;
use super::stored::Survey;
use super::summary::{Entry, Summary, Table, number};
use crate::report::table::laid_out;

const LEGEND: &str = "A change is marked if each figure lies outside the other's range.";

#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    /// Host and setup of each survey.
    base: String,
    new: String,
    tables: Vec<Figures>,
    cautions: Vec<String>,
}

/// The figures of one table that both surveys have.
#[derive(Debug, Serialize)]
struct Figures {
    id: &'static str,
    question: &'static str,
    figures: Vec<Pair>,
}

#[derive(Debug, Serialize)]
struct Pair {
    row: String,
    column: &'static str,
    base: Entry,
    new: Entry,
    /// New over base; null for text and for what is too noisy.
    ratio: Option<f64>,
    differs: bool,
}

/// Ratios within `same_within` of 1 are no change.
pub(crate) fn compare(base: &Survey, new: &Survey, same_within: f64) -> Comparison {
    let [one, other] = [base, new].map(answer);
    let shared = |(question, table): (&'static str, &Table)| {
        let (_, twin) = tables(&other).find(|(_, it)| it.id == table.id)?;
        let figures = pairs(table, twin, same_within);
        (!figures.is_empty()).then_some(Figures { id: table.id, question, figures })
    };
    let mut cautions = Vec::new();
    if base.record.need != new.record.need {
        cautions.push("the surveys were given different needs".to_owned());
    } else if base.record.need.is_none() && base.record.plan != new.record.plan {
        cautions.push(
            "each survey chose its own loads and sizes, so latencies above light load are of \
             different rates; for equal ones, run the second with --rates-from"
                .to_owned(),
        );
    }
    if base.record.bare.is_empty() != new.record.bare.is_empty() {
        cautions.push("only one survey has a bare writer: their methods may differ".to_owned());
    }
    for (side, own, theirs) in [("base", &one, &other), ("new", &other, &one)] {
        let whose = |it: &String| if theirs.cautions.contains(it) { "both" } else { side };
        let own = own.cautions.iter().filter(|it| side == "base" || whose(it) == side);
        cautions.extend(own.map(|it| format!("{}: {it}", whose(it))));
    }
    let [base, new] = [&one, &other].map(|it| format!("{}; {}", it.host, it.setup));
    Comparison { base, new, tables: tables(&one).filter_map(shared).collect(), cautions }
}

fn tables(summary: &Summary) -> impl Iterator<Item = (&'static str, &Table)> {
    let all =
        summary.sections.iter().flat_map(|it| it.tables.iter().map(|table| (it.question, table)));
    all.filter(|(_, table)| table.on_screen)
}

fn pairs(base: &Table, new: &Table, same_within: f64) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for row in &base.rows {
        let Some(twin) = new.rows.iter().find(|it| it.label == row.label) else { continue };
        for (column, (base, new)) in base.columns.iter().zip(row.entries.iter().zip(&twin.entries))
        {
            if matches!((base, new), (Entry::Missing, Entry::Missing)) {
                continue;
            }
            let [one, other] = [base, new].map(|it| it.estimate().filter(|it| !it.is_too_noisy()));
            let both = one.zip(other).filter(|(one, _)| one.median > 0.0);
            let ratio = both.map(|(one, other)| other.median / one.median);
            let is_outside = |it: Estimate, of: Estimate| {
                of.range.is_some_and(|(low, high)| !(low..=high).contains(&it.median))
            };
            let differs = both.is_some_and(|(a, b)| is_outside(a, b) && is_outside(b, a))
                && ratio.is_some_and(|ratio| (ratio - 1.0).abs() > same_within);
            let (row, base, new) = (row.label.clone(), base.clone(), new.clone());
            pairs.push(Pair { row, column, base, new, ratio, differs });
        }
    }
    pairs
}

impl Comparison {
    pub(crate) fn text(&self) -> String {
        let mut text = wrapped("base: ", &self.base) + &wrapped("new:  ", &self.new);
        text += &wrapped("", LEGEND);
        for table in &self.tables {
            let unit = if table.id.ends_with("_ms") { " (ms)" } else { "" };
            text += &format!("\n{}{unit}\n", table.question);
            let row = |it: &Pair| {
                let [base, new] =
                    [&it.base, &it.new].map(Entry::texts).map(|(a, b)| format!("{a} {b}"));
                let word = match it.ratio.filter(|_| it.differs) {
                    Some(ratio) if ratio > 1.0 => " HIGHER",
                    Some(_) => " LOWER",
                    None => "",
                };
                let ratio = it.ratio.map(|it| format!("{}x{word}", number(it))).unwrap_or_default();
                [format!("{}: {}", it.row, it.column), base, new, ratio]
            };
            text +=
                &laid_out(["", "base", "new", "new / base"], table.figures.iter().map(row), |_| {
                    false
                });
        }
        text.push('\n');
        text.extend(self.cautions.iter().map(|caution| wrapped("! ", caution)));
        text
    }
}
