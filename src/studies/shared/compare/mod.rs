//! Compares two surveys side by side, such as those of two disks, of two file systems, or of the
//! same one twice.

mod differences;

use serde::Serialize;

use self::differences::{engines, labels, load_facts, measured_directory};
use super::figure::Figure;
use super::findings::verdict::Verdict;
use super::need::Need;
use super::page::{by_load, pictures};
use super::questions::{answer, capacity, drive, is_long_run, mode_label, system, verdict};
use super::segments;
use super::stored::Survey;
use super::summary::{Column, Entry, Metric, Summary, Table, number};
use super::system::System;
use super::terminal_summary::DETAILS_WIDTH;
use super::workloads::Part;
use crate::analysis::report::document::{self, Block};
use crate::analysis::results::schema::RunResult;
use crate::config::units::show_size;
use crate::kafka::types::DurabilityMode;
use crate::studies::survey::charts;
use crate::studies::survey::findings::Findings;

const UNEQUAL_LOADS: &str = "unequal loads";
const ONE_SYNC: &str = "one sync";
const BY_RANGES: &str = "A change is marked if each value lies outside the other's range.";
const BY_INTERVALS: &str = "In brackets: 95 % intervals. A change is marked if the 95 % interval \
                            of its ratio excludes 1.";
const MARKS: &str = "~: decided by few stalls; ?: very noisy; +: or more; *: did not run as \
                     planned (see the warnings below); n/a: not measured in that survey; -: no \
                     value or no ratio.";
/// The workloads of an earlier release's survey at its light load and at half its maximum.
const LIGHT: &str = "survey-light";
const HALF: &str = "survey-half";

#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    /// The host and setup of the base survey. `new` has those of the new survey.
    base: String,
    new: String,
    conditions: Vec<Condition>,
    tables: Vec<Figures>,
    cautions: Vec<String>,
    conclusion: String,
    /// Where each survey is stored, as the user named it.
    #[serde(skip)]
    folders: Option<[String; 2]>,
    /// The directory whose disk each survey measured. A survey of a running cluster has none.
    #[serde(skip)]
    directories: [Option<String>; 2],
    /// The number of leading entries of `cautions` that say why the two surveys are hard to
    /// compare.
    #[serde(skip)]
    difference_count: usize,
    #[serde(skip)]
    findings: [Option<Findings>; 2],
}

/// One fact about the disk or the load, with its value in each survey.
#[derive(Debug, Serialize)]
struct Condition {
    name: &'static str,
    base: Option<String>,
    new: Option<String>,
}

impl Condition {
    fn has_value(&self) -> bool {
        self.base.is_some() || self.new.is_some()
    }
}

/// The paired values of one table that both surveys have.
#[derive(Debug, Serialize)]
struct Figures {
    id: String,
    question: String,
    figures: Vec<Pair>,
}

#[derive(Debug, Serialize)]
struct Pair {
    row: String,
    column: Column,
    base: Entry,
    new: Entry,
    /// The new value divided by the base value. Null for text, and where lower bounds leave open
    /// which value is higher.
    ratio: Option<f64>,
    differs: bool,
    /// Why the two values are not comparable, if they are not. Such a pair is never marked as a
    /// change.
    unlike: Option<&'static str>,
    /// Whether the new survey is the slower one, if the pair shows that either is.
    #[serde(skip)]
    is_slower: Option<bool>,
}

/// Compares `new` with `base`. A ratio that differs from 1 by no more than `same_within` does not
/// count as a change.
pub(crate) fn compare(base: &Survey, new: &Survey, same_within: f64) -> Comparison {
    let [one, other] = [base, new].map(answer);
    let shared = |(question, table): (&str, &Table)| {
        let (_, twin) = tables(&other).find(|(_, twin)| twin.id == table.id)?;
        let figures = pairs(table, twin, same_within, [base, new]);
        let is_compared = (table.is_main || twin.is_main) && !figures.is_empty();
        is_compared.then(|| Figures { id: table.id.clone(), question: question.into(), figures })
    };
    let capacities = base.record.capacity.as_ref().zip(new.record.capacity.as_ref());
    // Two capacity searches store runs at different loads, so their tables cannot be compared.
    let tables = if capacities.is_some() {
        Vec::new()
    } else {
        tables(&one).filter_map(shared).collect::<Vec<_>>()
    };
    let mut cautions = Vec::new();
    let systems = [base, new].map(|survey| system::name(&survey.record));
    if systems[0] != systems[1] {
        cautions.push(format!(
            "the systems differ: base is on {}; new is on {}",
            systems[0], systems[1]
        ));
    }
    let topic = |survey: &Survey| {
        let description = survey.record.cluster.as_ref()?.topic_description();
        Some(description.unwrap_or_else(|| "the default".to_owned()))
    };
    if let [Some(base), Some(new)] = [base, new].map(topic)
        && base != new
    {
        cautions.push(format!("the topics differ: base has {base}; new has {new}"));
    }
    let load = |survey: &Survey| {
        let need = survey.record.need.clone()?;
        let bytes_per_s = if capacities.is_some() { 0.0 } else { need.bytes_per_s };
        Some(Need { system: System::Ackmark, bytes_per_s, ..need })
    };
    let mut all = tables.iter().flat_map(|table| &table.figures);
    if load(base) != load(new) {
        cautions
            .push("the surveys were asked to judge different loads or latency limits".to_owned());
    } else if all.any(|pair| pair.unlike == Some(UNEQUAL_LOADS)) {
        cautions.push(
            "each survey chose its own loads and sizes, so some values were measured at unequal \
             loads"
                .to_owned(),
        );
    }
    let producers = |survey: &Survey| Some(survey.record.experiment.as_ref()?.producers);
    if let [Some(before), Some(after)] = [base, new].map(producers) {
        if let Some([base, new]) = differences::of([base, new].map(load_facts)) {
            cautions.push(format!("the loads differ: base has {base}; new has {new}"));
        }
        if before != after {
            cautions.push(format!("the producers differ: base has {before}; new has {after}"));
        }
    }
    if let [Some(base), Some(new)] = [base, new].map(engines)
        && base != new
    {
        cautions.push(format!("the engines differ: base has {base}; new has {new}"));
    }
    let segment_bytes = |survey: &Survey| {
        if survey.record.cluster.is_some() {
            return None;
        }
        let mut runs = survey.results.iter().filter(|own| own.cells.iter().any(is_long_run));
        let of_staircase = survey.record.experiment.as_ref().map(|own| own.segment_bytes);
        of_staircase.or_else(|| runs.find_map(segments::bytes_of))
    };
    if let [Some(base), Some(new)] = [base, new].map(segment_bytes)
        && base != new
    {
        let [base, new] = [base, new].map(show_size);
        cautions
            .push(format!("the runs had different segment sizes: base has {base}; new has {new}"));
    }
    if base.record.method != new.record.method {
        cautions.push("change of method: the surveys were measured in different ways".to_owned());
    }
    let difference_count = cautions.len();
    for (side, own, theirs) in [("base", &one, &other), ("new", &other, &one)] {
        let whose =
            |caution: &String| if theirs.cautions.contains(caution) { "both" } else { side };
        let own = own.cautions.iter().filter(|caution| side == "base" || whose(caution) == side);
        cautions.extend(own.map(|caution| format!("{}: {caution}", whose(caution))));
    }
    let conditions = conditions([(base, &one), (new, &other)]);
    let directories = [base, new].map(measured_directory);
    let conclusion = capacities
        .map_or_else(|| conclusion(&tables, [base, new], [&one, &other]), capacity::difference);
    let [base, new] = [&one, &other].map(|summary| format!("{}; {}", summary.host, summary.setup));
    let findings = [one.findings, other.findings];
    Comparison {
        base,
        new,
        conditions,
        tables,
        cautions,
        conclusion,
        folders: None,
        directories,
        difference_count,
        findings,
    }
}

fn conditions(sides: [(&Survey, &Summary); 2]) -> Vec<Condition> {
    let rate = |survey: &Survey, name: &str| {
        let asked_per_s = named(survey, name)?.cells.first()?.rate.asked_per_s?;
        Some(number(survey.record.megabytes(asked_per_s)) + " MB/s")
    };
    let [base, new] = sides.map(|(survey, summary)| {
        let record = &survey.record;
        let speed =
            |bytes_per_s: Option<f64>| Some(drive::megabytes(record, bytes_per_s?) + " MB/s");
        [
            ("drive", Some(drive::heading(survey))),
            ("unsynced", speed(record.disk_speed())),
            ("with fsync", speed(record.drive.synced_speed(DurabilityMode::Fsync))),
            (ONE_SYNC, record.drive.sync_ms().map(|ms| number(ms) + " ms")),
            (
                "syncs of all replicas",
                record.drive.syncs_per_s.map(|rate| number(1e3 / rate) + " ms"),
            ),
            ("slowdown", drive::slowdown(record)),
            ("light load", rate(survey, LIGHT)),
            ("half load", rate(survey, HALF)),
            ("load", summary.findings.as_ref().map(|_| load_facts(survey).join(", "))),
            (
                "need",
                record.need.as_ref().map(if record.capacity.is_some() {
                    capacity::asked
                } else {
                    verdict::load
                }),
            ),
            ("capacity", record.capacity.as_ref().map(capacity::loads)),
            ("verdict", summary.verdict.as_ref().map(|verdict| verdict.outcome.name().to_owned())),
            ("system", record.need.as_ref().map(|_| system::name(record))),
            ("client", system::producers(survey)),
        ]
    });
    let both =
        base.into_iter().zip(new).map(|((name, base), (_, new))| Condition { name, base, new });
    // Scripts expect the `one sync` entry whenever syncs were probed, even if an older survey has
    // no value for it.
    let has_syncs = sides.iter().any(|(survey, _)| survey.record.drive.syncs_per_s.is_some());
    both.filter(|condition| condition.has_value() || (has_syncs && condition.name == ONE_SYNC))
        .collect()
}

fn named<'a>(survey: &'a Survey, workload: &str) -> Option<&'a RunResult> {
    survey.results.iter().find(|result| result.workload.name == workload)
}

/// Returns the result whose load the values under `heading` in the table `id` were measured at. A
/// staircase has none, because its rows name their loads.
fn source<'a>(survey: &'a Survey, id: &str, heading: &str) -> Option<&'a RunResult> {
    match id {
        "verdict" => survey.result(Part::Need),
        "throughput" => named(survey, "survey-peak-synced"),
        "further_throughput" if heading.starts_with("keyed") => {
            named(survey, "survey-keyed-synced")
        }
        "partitions_ms" => named(survey, "survey-partitions"),
        "rejoin_ms" | "outage" | "outage_details" => named(survey, "survey-gate"),
        _ if heading.starts_with("light") => named(survey, LIGHT),
        _ if heading.starts_with("half") => named(survey, HALF),
        _ => None,
    }
}

/// Returns the record rate of each of `sources`, and whether their loads are equal apart from that.
fn rates([base, new]: [Option<&RunResult>; 2]) -> Option<([Option<u64>; 2], bool)> {
    let (base, new) = (base?, new?);
    let [one, other] = [&base.cells.first()?.factors, &new.cells.first()?.factors];
    let shapes = [one, other].map(|own| (own.record_bytes, own.partitions, &own.acks));
    // At half load, an earlier release chose the linger itself.
    let has_same_linger = base.workload.name != HALF
        || base.workload.load.get("linger") == new.workload.load.get("linger");
    Some(([one.rate_per_s, other.rate_per_s], shapes[0] == shapes[1] && has_same_linger))
}

fn tables(summary: &Summary) -> impl Iterator<Item = (&str, &Table)> {
    summary.sections.iter().flat_map(|section| {
        section.tables.iter().map(move |table| (section.question.as_str(), table))
    })
}

/// Pairs the entries of two tables by their rows' labels and their columns' headings.
fn pairs(base: &Table, new: &Table, same_within: f64, surveys: [&Survey; 2]) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for row in &base.rows {
        for (index, column) in base.columns.iter().enumerate() {
            let Some(twin) = new.entry(&row.label, &column.heading) else { continue };
            let loads = rates(surveys.map(|survey| source(survey, &base.id, &column.heading)));
            let entries = (row.at(index), twin);
            pairs.extend(Pair::of(&row.label, column, entries, loads, same_within, surveys));
        }
    }
    pairs
}

/// Returns whether `base` and `new` differ by more than their uncertainty. Their ranges are
/// confidence intervals if `are_intervals` is set, and otherwise predict another survey's value.
fn are_apart(base: Figure, new: Figure, are_intervals: bool) -> bool {
    let excludes = |range: Option<(f64, f64)>, value: f64| {
        range.is_some_and(|(low, high)| value < low || high < value)
    };
    match are_intervals {
        true => excludes(new.estimate.over(base.estimate).range, 1.0),
        false => {
            excludes(base.estimate.range, new.value()) && excludes(new.estimate.range, base.value())
        }
    }
}

impl Pair {
    fn of(
        row: &str,
        column: &Column,
        (base, new): (&Entry, &Entry),
        loads: Option<([Option<u64>; 2], bool)>,
        same_within: f64,
        surveys: [&Survey; 2],
    ) -> Option<Pair> {
        if base.is_missing() && new.is_missing() {
            return None;
        }
        let metric = column.metric?;
        let both = base.figure().zip(new.figure()).filter(|(base, new)| {
            // A lower bound cannot be ranked against a value that may lie above it.
            let is_open = |bound: &Figure, other: &Figure| {
                bound.lower_bound && (other.lower_bound || other.value() > bound.value())
            };
            base.value() > 0.0 && !is_open(base, new) && !is_open(new, base)
        });
        let ratio = both.map(|(base, new)| new.value() / base.value());
        let are_intervals = surveys.iter().all(|survey| survey.record.experiment.is_some());
        let change = ratio.filter(|ratio| {
            (ratio - 1.0).abs() > same_within
                && both.is_some_and(|(base, new)| are_apart(base, new, are_intervals))
        });
        let ([base_rate, new_rate], is_alike) = loads.unwrap_or(([None; 2], true));
        // Short repeats and long continuous runs agree only on medians.
        let has_other_method = surveys[0].record.method != surveys[1].record.method
            && matches!(metric, Metric::P90 | Metric::P99 | Metric::Throughput);
        let is_same_system = surveys[0].record.system() == surveys[1].record.system();
        let is_alike = is_alike && is_same_system;
        let unlike = match is_alike && base_rate == new_rate {
            _ if !is_same_system => Some("other system"),
            true => has_other_method.then_some("other method"),
            false => Some(UNEQUAL_LOADS),
        };
        // If the two surveys ran at different rates, one counts as slower only if it also had the
        // lower rate. A heavier load could explain the difference by itself.
        let is_slower = change.map(|ratio| (ratio > 1.0) != (metric == Metric::Throughput)).filter(
            |is_slower| {
                is_alike
                    && !has_other_method
                    && (base_rate == new_rate || *is_slower == (new_rate < base_rate))
            },
        );
        let differs = unlike.is_none() && change.is_some();
        let (row, column) = (row.to_owned(), column.clone());
        let base = base.clone();
        let new = new.clone();
        Some(Pair { row, column, base, new, ratio, differs, unlike, is_slower })
    }
}

/// Writes the conclusion: the metrics in which the new survey is slower or faster, and the largest
/// factor for each.
fn conclusion(tables: &[Figures], surveys: [&Survey; 2], summaries: [&Summary; 2]) -> String {
    const KINDS: [(Metric, &str); 5] = [
        (Metric::P50, "p50s"),
        (Metric::P90, "p90s"),
        (Metric::P99, "p99s"),
        (Metric::Throughput, "throughputs"),
        (Metric::RejoinTime, "rejoin times"),
    ];
    let pairs =
        || tables.iter().flat_map(|table| &table.figures).filter(|pair| pair.ratio.is_some());
    let sentence = |(is_slower, word): (bool, &str)| {
        let clauses = KINDS.into_iter().filter_map(|(metric, name)| {
            let own = pairs().filter(|pair| pair.column.metric == Some(metric));
            let changed = own.clone().filter(|pair| pair.is_slower == Some(is_slower));
            let factors =
                changed.clone().filter_map(|pair| pair.ratio).map(|ratio| ratio.max(1.0 / ratio));
            let most = number(factors.reduce(f64::max)?);
            Some(format!("{} of {} {name} (up to {most}x)", changed.count(), own.count()))
        });
        let clauses: Vec<_> = clauses.into_iter().collect();
        (!clauses.is_empty())
            .then(|| format!("The new survey is {word} in {}.", clauses.join(", ")))
    };
    let mut sentences: Vec<_> =
        [(true, "slower"), (false, "faster")].into_iter().filter_map(sentence).collect();
    let has_ranges = |pair: &Pair| {
        [&pair.base, &pair.new]
            .iter()
            .all(|entry| entry.figure().is_some_and(|figure| figure.estimate.range.is_some()))
    };
    let open = pairs()
        .filter(|pair| pair.is_slower.is_none() && (pair.unlike.is_some() || !has_ranges(pair)))
        .count();
    let all = pairs().count();
    if sentences.is_empty() && open < all {
        sentences.push(
            "Neither survey is faster by more than the uncertainty of its values.".to_owned(),
        );
    }
    if all == 0 {
        let [base, new] = surveys.map(kind);
        sentences.push(match base == new {
            true => "The surveys have no metric in common.".to_owned(),
            false => {
                format!("The surveys have no metric in common: base is {base}, and new is {new}.")
            }
        });
    } else if open > 0 {
        sentences.push(format!(
            "{open} of {all} values cannot be compared: they lack a range, or differ in load, \
             method or system."
        ));
    }
    let has = |metric| pairs().any(|pair| pair.column.metric == Some(metric));
    if has(Metric::P50) && !has(Metric::P90) && !has(Metric::P99) {
        sentences.push(
            "No tail latency was compared, so stalls do not show; raise --budget.".to_owned(),
        );
    }
    if let [Some(base), Some(new)] = summaries.map(|summary| summary.verdict.as_ref()) {
        sentences.insert(0, outcomes(base, new));
    }
    sentences.join(" ")
}

fn kind(survey: &Survey) -> &'static str {
    match survey.record.need {
        Some(_) => "a verdict on one load",
        None if survey.is_earlier_survey() => "an earlier release's survey, which ran other loads",
        None => "a survey of rising loads",
    }
}

/// Says how the outcome changed, and that of each mode if there are several.
fn outcomes(base: &Verdict, new: &Verdict) -> String {
    let [before, after] = [base, new].map(|verdict| verdict.outcome.name().to_uppercase());
    let mut sentences = vec![format!("The verdict was {before} and is {after}.")];
    let mut modes: Vec<&String> = base.need.durability.iter().collect();
    modes.extend(new.need.durability.iter().filter(|mode| !base.need.durability.contains(mode)));
    if base.need.durability.len().max(new.need.durability.len()) > 1 {
        sentences.extend(modes.into_iter().map(|mode| {
            let [before, after] = [base, new].map(|verdict| {
                let own = verdict.deciding_modes().into_iter().find(|own| own.durability == *mode);
                own.map_or("not tested".to_owned(), |own| own.outcome.name().to_uppercase())
            });
            format!("With {}, it was {before} and is {after}.", mode_label(mode))
        }));
    }
    sentences.join(" ")
}

impl Comparison {
    /// Names the folders in which the base and the new survey are stored.
    pub(crate) fn of_folders(self, folders: [String; 2]) -> Comparison {
        Comparison { folders: Some(folders), ..self }
    }

    pub(crate) fn text(&self) -> String {
        document::text(&self.blocks(None), DETAILS_WIDTH)
    }

    pub(crate) fn page(&self, base: &Survey, new: &Survey) -> String {
        let [first, second] = labels([base, new]).map(|label| format!(", {label}"));
        let surveys = [(first.as_str(), base), (second.as_str(), new)];
        let charts = match &self.findings {
            [Some(before), Some(after)] => {
                charts::section(&[(first.as_str(), before), (second.as_str(), after)])
            }
            _ => pictures::capacities(&surveys)
                .map(Block::from)
                .or_else(|| by_load::section(&surveys)),
        };
        document::page("Two surveys compared", &self.blocks(charts))
    }

    /// Builds the report: the conclusion first, then what was compared and the warnings that limit
    /// the conclusion.
    fn blocks(&self, charts: Option<Block>) -> Vec<Block> {
        let mut conditions = document::Table::new(&[""]).words(&["base", "new"]);
        for Condition { name, base, new } in
            self.conditions.iter().filter(|condition| condition.has_value())
        {
            conditions.push([Some((*name).to_owned()), base.clone(), new.clone()]);
        }
        let (differences, own_cautions) = self.cautions.split_at(self.difference_count);
        let mut blocks = vec![
            Block::Headline(self.conclusion.clone()),
            self.names(),
            Block::Warnings(differences.to_vec()),
            conditions.into(),
        ];
        let rule = if self.findings.iter().all(Option::is_some) { BY_INTERVALS } else { BY_RANGES };
        let legend = self.tables.first().map(|_| Block::note(format!("{rule} {MARKS}")));
        blocks.extend(charts.into_iter().chain(legend));
        blocks.extend(self.tables.iter().map(Figures::block));
        let setups = vec![("base:".into(), self.base.clone()), ("new:".into(), self.new.clone())];
        blocks.push(Block::section("Hosts and setups", vec![Block::Labelled(setups)]));
        let own_cautions = vec![Block::Warnings(own_cautions.to_vec())];
        blocks.push(Block::section("Warnings of each survey", own_cautions));
        blocks
    }

    /// Builds the lines that say where each survey is stored, and which directory it measured.
    fn names(&self) -> Block {
        let sides = ["base:", "new:"].into_iter().zip(self.folders.iter().flatten());
        let lines = sides.zip(&self.directories).map(|((side, folder), directory)| {
            let measured = directory.as_ref().map(|directory| format!(", a survey of {directory}"));
            (side.to_owned(), format!("{folder}{}", measured.unwrap_or_default()))
        });
        Block::Labelled(lines.collect())
    }
}

impl Figures {
    fn block(&self) -> Block {
        let mut table = document::Table::new(&[""]).words(&["base", "new", "new / base"]);
        for pair in &self.figures {
            let [base, new] = [&pair.base, &pair.new]
                .map(Entry::texts)
                .map(|(text, aside)| document::Entry { aside, ..text.into() });
            let is_bound = |entry: &Entry| entry.figure().is_some_and(|figure| figure.lower_bound);
            let times = |ratio| match (is_bound(&pair.base), is_bound(&pair.new)) {
                (true, _) => format!("under {}x", number(ratio)),
                (_, true) => format!("over {}x", number(ratio)),
                _ => format!("{}x", number(ratio)),
            };
            let change = match (pair.unlike, pair.ratio) {
                (Some(why), Some(ratio)) => format!("{}, {why}", times(ratio)),
                (Some(why), None) => why.to_owned(),
                (None, Some(ratio)) if !pair.differs => times(ratio),
                (None, Some(ratio)) => {
                    format!("{} {}", times(ratio), if ratio > 1.0 { "HIGHER" } else { "LOWER" })
                }
                (None, None) => document::Entry::missing().text,
            };
            table.push([
                format!("{}: {}", pair.row, pair.column.heading).into(),
                base,
                new,
                change.into(),
            ]);
        }
        let unit = match self.id.as_str() {
            "p90_ms" => " (p90, ms)",
            id if id.ends_with("_ms") => " (ms)",
            _ => "",
        };
        Block::section(format!("{}{unit}", self.question), vec![table.into()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::studies::shared::estimate::Estimate;

    #[test]
    fn two_intervals_differ_only_if_that_of_their_ratio_excludes_one() {
        let figure = |value: f64| {
            Figure::from(Estimate { value, range: Some((value / 1.1, value * 1.1)), rounds: 4 })
        };
        // Each value is outside the other's range, but the two errors together are 14 %.
        assert!(are_apart(figure(100.0), figure(112.0), false));
        assert!(!are_apart(figure(100.0), figure(112.0), true));
        assert!(are_apart(figure(100.0), figure(116.0), true));
        assert!(are_apart(figure(116.0), figure(100.0), true));
    }
}
