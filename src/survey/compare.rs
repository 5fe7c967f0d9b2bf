//! Two surveys side by side: two drives, two file systems, or one of them twice.

use serde::Serialize;

use super::estimate::Estimate;
use super::page::pictures;
use super::questions::{answer, drive, rate_text, verdict};
use super::screen::DETAILS_WIDTH;
use super::stored::Survey;
use super::summary::{Entry, Summary, Table, number};
use super::workloads::Part;
use crate::report::document::{self, Block};

const UNEQUAL_LOADS: &str = "unequal loads";
const LEGEND: &str = "A change is marked if each figure lies outside the other's range.";

#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    /// Host and setup of each survey.
    base: String,
    new: String,
    conditions: Vec<Condition>,
    tables: Vec<Figures>,
    cautions: Vec<String>,
}

/// A fact about the drive or the load of each survey.
#[derive(Debug, Serialize)]
struct Condition {
    name: &'static str,
    base: Option<String>,
    new: Option<String>,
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
    /// New over base; null for text and for a range wider than 3x.
    ratio: Option<f64>,
    differs: bool,
    /// Why the two figures are not of the same thing; then they never count as different.
    unlike: Option<&'static str>,
}

/// Ratios within `same_within` of 1 are no change.
pub(crate) fn compare(base: &Survey, new: &Survey, same_within: f64) -> Comparison {
    let [one, other] = [base, new].map(answer);
    let shared = |(question, table): (&'static str, &Table)| {
        let (_, twin) = tables(&other).find(|(_, it)| it.id == table.id)?;
        let figures =
            pairs(table, twin, same_within, |column| unlike([base, new], table.id, column));
        (!figures.is_empty()).then_some(Figures { id: table.id, question, figures })
    };
    let tables = Vec::from_iter(tables(&one).filter_map(shared));
    let mut cautions = Vec::new();
    if base.record.need != new.record.need {
        cautions.push("the surveys were given different needs".to_owned());
    } else if tables.iter().flat_map(|it| &it.figures).any(|it| it.unlike == Some(UNEQUAL_LOADS)) {
        cautions.push(
            "each survey chose its own loads and sizes, so some figures are of unequal loads; \
             for equal ones, run the second with --rates-from"
                .to_owned(),
        );
    }
    if let [Some(base), Some(new)] = [base, new].map(engines)
        && base != new
    {
        cautions.push(format!("the engines differ: base has {base}; new has {new}"));
    }
    if base.record.method != new.record.method {
        cautions.push(
            "change of method: only one survey has unbroken runs and standing topics".to_owned(),
        );
    } else if base.record.bare.is_empty() != new.record.bare.is_empty() {
        cautions.push("only one survey has a bare writer: their methods may differ".to_owned());
    }
    for (side, own, theirs) in [("base", &one, &other), ("new", &other, &one)] {
        let whose = |it: &String| if theirs.cautions.contains(it) { "both" } else { side };
        let own = own.cautions.iter().filter(|it| side == "base" || whose(it) == side);
        cautions.extend(own.map(|it| format!("{}: {it}", whose(it))));
    }
    let conditions = conditions([(base, &one), (new, &other)]);
    let [base, new] = [&one, &other].map(|it| format!("{}; {}", it.host, it.setup));
    Comparison { base, new, conditions, tables, cautions }
}

fn engines(survey: &Survey) -> Option<String> {
    let result = survey.results.first()?;
    let driver = if result.has_epoll_driver() { "epoll" } else { "uring" };
    Some(format!("brokers on {} and the driver on {driver}", result.cells.first()?.factors.engine))
}

fn conditions(sides: [(&Survey, &Summary); 2]) -> Vec<Condition> {
    let rate = |survey: &Survey, part| survey.result(part).map(|_| rate_text(survey, part));
    let [base, new] = sides.map(|(survey, summary)| {
        let record = &survey.record;
        let speed =
            |bytes_per_s: Option<f64>| Some(drive::megabytes(record, bytes_per_s?) + " MB/s");
        [
            ("drive", Some(drive::heading(survey))),
            ("unsynced", speed(record.disk_speed())),
            ("with fsync", speed(drive::synced_speed(record))),
            ("one sync", record.drive.syncs_per_s.map(|it| number(1e3 / it) + " ms")),
            ("slowdown", drive::slowdown(record)),
            ("light load", rate(survey, Part::Light)),
            ("half load", rate(survey, Part::Half)),
            ("need", record.need.as_ref().map(verdict::load)),
            ("verdict", summary.verdict.as_ref().map(|it| it.outcome.name().to_owned())),
        ]
    });
    let both =
        base.into_iter().zip(new).map(|((name, base), (_, new))| Condition { name, base, new });
    both.filter(|it| it.base.is_some() || it.new.is_some()).collect()
}

/// Why the figures in `column` of the table `id` cannot be compared, if so.
fn unlike(surveys: [&Survey; 2], id: &str, column: &str) -> Option<&'static str> {
    let part = match id {
        "throughput" => Part::PeakSynced,
        "verdict" => Part::Need,
        "rejoin_ms" => Part::Gate,
        "partitions_ms" => Part::Partitions,
        _ if column.starts_with("light") => Part::Light,
        _ => Part::Half,
    };
    let [base, new] = surveys.map(|survey| {
        let factors = &survey.cells(part).first()?.factors;
        Some((factors.rate_per_s, factors.record_bytes, factors.partitions, &factors.acks))
    });
    let is_unbroken = ["throughput", "verdict", "p90_ms"].contains(&id) || column.ends_with("p99");
    match base.zip(new) {
        Some((base, new)) if base != new => Some(UNEQUAL_LOADS),
        _ => (is_unbroken && surveys[0].record.method != surveys[1].record.method)
            .then_some("other method"),
    }
}

fn tables(summary: &Summary) -> impl Iterator<Item = (&'static str, &Table)> {
    let all =
        summary.sections.iter().flat_map(|it| it.tables.iter().map(|table| (it.question, table)));
    all.filter(|(_, table)| table.is_main)
}

fn pairs(
    base: &Table,
    new: &Table,
    same_within: f64,
    unlike: impl Fn(&str) -> Option<&'static str>,
) -> Vec<Pair> {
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
            let unlike = unlike(column);
            let differs = unlike.is_none()
                && both.is_some_and(|(a, b)| is_outside(a, b) && is_outside(b, a))
                && ratio.is_some_and(|ratio| (ratio - 1.0).abs() > same_within);
            let (row, base, new) = (row.label.clone(), base.clone(), new.clone());
            pairs.push(Pair { row, column, base, new, ratio, differs, unlike });
        }
    }
    pairs
}

impl Comparison {
    pub(crate) fn text(&self) -> String {
        document::text(&self.blocks(None), DETAILS_WIDTH)
    }

    pub(crate) fn page(&self, base: &Survey, new: &Survey) -> String {
        let chart = pictures::by_load(&[(", base", base), (", new", new)]);
        document::page("Two surveys compared", &self.blocks(chart.map(Block::from)))
    }

    fn blocks(&self, chart: Option<Block>) -> Vec<Block> {
        let mut conditions = document::Table::new(&[""]).words(&["base", "new"]);
        for Condition { name, base, new } in &self.conditions {
            conditions.push([Some((*name).to_owned()), base.clone(), new.clone()]);
        }
        let mut blocks = vec![conditions.into()];
        blocks.extend(chart.into_iter().chain([Block::note(LEGEND)]));
        blocks.extend(self.tables.iter().map(Figures::block));
        blocks.push(Block::Labelled(vec![
            ("base:".into(), self.base.clone()),
            ("new:".into(), self.new.clone()),
        ]));
        blocks.push(Block::Warnings(self.cautions.clone()));
        blocks
    }
}

impl Figures {
    fn block(&self) -> Block {
        let mut table = document::Table::new(&[""]).words(&["base", "new", "new / base"]);
        for pair in &self.figures {
            let [base, new] = [&pair.base, &pair.new]
                .map(Entry::texts)
                .map(|(text, aside)| document::Entry { aside, ..text.into() });
            let change = match (pair.unlike, pair.ratio) {
                (Some(why), _) => why.to_owned(),
                (None, Some(ratio)) if !pair.differs => format!("{}x", number(ratio)),
                (None, Some(ratio)) => {
                    format!("{}x {}", number(ratio), if ratio > 1.0 { "HIGHER" } else { "LOWER" })
                }
                (None, None) => String::new(),
            };
            table.push([format!("{}: {}", pair.row, pair.column).into(), base, new, change.into()]);
        }
        let unit = match self.id {
            "p90_ms" => " (p90, ms)",
            id if id.ends_with("_ms") => " (ms)",
            _ => "",
        };
        Block::section(format!("{}{unit}", self.question), vec![table.into()])
    }
}
