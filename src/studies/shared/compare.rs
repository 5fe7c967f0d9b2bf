//! Compares two surveys side by side, such as those of two disks, of two file systems, or of the
//! same one twice.

use std::path::Path;

use serde::Serialize;

use super::figure::Figure;
use super::findings::{Findings, stalls};
use super::need::Need;
use super::page::{by_load, pictures};
use super::questions::{answer, capacity, drive, loaded_linger, rate_text, system, verdict};
use super::segments;
use super::stored::Survey;
use super::summary::{Column, Entry, Metric, Summary, Table, number};
use super::system::System;
use super::terminal_summary::DETAILS_WIDTH;
use super::workloads::Part;
use crate::analysis::report::document::{self, Block};
use crate::config::units::show_size;
use crate::harness::machine::scratch;
use crate::kafka::types::DurabilityMode;

const UNEQUAL_LOADS: &str = "unequal loads";
const ONE_SYNC: &str = "one sync";
const LEGEND: &str = "A change is marked if each value lies outside the other's range. ~: decided by few stalls; \
     ?: very noisy; +: or more; *: did not run as planned (see the warnings below); n/a: not \
     measured in that survey; -: no value or no ratio.";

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
    findings: [Findings; 2],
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
    id: &'static str,
    question: &'static str,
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
    let shared = |(question, table): (&'static str, &Table)| {
        let (_, twin) = tables(&other).find(|(_, twin)| twin.id == table.id)?;
        let figures = pairs(table, twin, same_within, [base, new]);
        (!figures.is_empty()).then_some(Figures { id: table.id, question, figures })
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
    if load(base) != load(new) {
        cautions
            .push("the surveys were asked to judge different loads or latency limits".to_owned());
    } else if tables
        .iter()
        .flat_map(|table| &table.figures)
        .any(|pair| pair.unlike == Some(UNEQUAL_LOADS))
    {
        cautions.push(
            "each survey chose its own loads and sizes, so some values were measured at unequal \
             loads; for equal ones, run the second with --rates-from"
                .to_owned(),
        );
    }
    if let [Some(base), Some(new)] = [base, new].map(loaded_linger)
        && base != new
    {
        cautions.push(format!(
            "above light load the batches linger for {base} in base and {new} in new, which is \
             part of every latency"
        ));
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
        stalls::runs(survey).find_map(|(part, _)| segments::bytes_of(survey.result(part)?))
    };
    if let [Some(base), Some(new)] = [base, new].map(segment_bytes)
        && base != new
    {
        let [base, new] = [base, new].map(show_size);
        cautions.push(format!(
            "tail latency was measured with different segment sizes: base has {base}; new \
                 has {new}"
        ));
    }
    if base.record.method != new.record.method {
        cautions.push(
            "change of method: only one survey measured with long unbroken runs and reused its \
             topics between slices"
                .to_owned(),
        );
    } else if base.record.bare.is_empty() != new.record.bare.is_empty() {
        cautions.push(
            "only one survey also measured the disk without brokers (the bare writer), so their \
             methods may differ"
                .to_owned(),
        );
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
    let [base, new] = [&one, &other].map(|summary| format!("{}; {}", summary.host, summary.setup));
    let conclusion =
        capacities.map_or_else(|| conclusion(&tables, [&one, &other]), capacity::difference);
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

/// Returns the first directory that `survey` was given.
fn measured_directory(survey: &Survey) -> Option<String> {
    if survey.record.cluster.is_some() {
        return None;
    }
    let path = Path::new(drive::environment(survey).filesystem.directory.text()?);
    // A survey that ran no load recorded only the temporary folder of its disk probes, so use that
    // folder's parent.
    let is_scratch = path
        .file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(scratch::NAME_PREFIX));
    Some(if is_scratch { path.parent()? } else { path }.display().to_string())
}

fn engines(survey: &Survey) -> Option<String> {
    if survey.record.system() != System::Ackmark {
        return None;
    }
    let result = survey.results.first()?;
    let driver = if result.has_epoll_driver() { "epoll" } else { "uring" };
    Some(format!(
        "brokers on {} and the load generator on {driver}",
        result.cells.first()?.factors.engine
    ))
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
            ("with fsync", speed(record.drive.synced_speed(DurabilityMode::Fsync))),
            (ONE_SYNC, record.drive.sync_ms().map(|ms| number(ms) + " ms")),
            (
                "syncs of all replicas",
                record.drive.syncs_per_s.map(|rate| number(1e3 / rate) + " ms"),
            ),
            ("slowdown", drive::slowdown(record)),
            ("light load", rate(survey, Part::Light)),
            ("half load", rate(survey, Part::Half)),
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

/// Returns the record rate of `part` in each survey, and whether the two loads are equal apart from
/// their rates.
fn rates(surveys: [&Survey; 2], part: Part) -> Option<([Option<u64>; 2], bool)> {
    let [base, new] = surveys.map(|survey| Some(&survey.cells(part).first()?.factors));
    let [base, new] = [base?, new?].map(|factors| {
        (factors.rate_per_s, (factors.record_bytes, factors.partitions, &factors.acks))
    });
    let has_same_linger =
        !part.is_loaded() || loaded_linger(surveys[0]) == loaded_linger(surveys[1]);
    Some(([base.0, new.0], base.1 == new.1 && has_same_linger))
}

/// Returns whether one survey took the values of `column` from short repeats (slices), and the
/// other from long continuous runs.
fn has_other_method([base, new]: [&Survey; 2], column: Column) -> bool {
    let is_unbroken = matches!(
        column.basis,
        Some((Metric::P90 | Metric::P99, _) | (_, Part::PeakSynced | Part::Need))
    );
    is_unbroken && base.record.method != new.record.method
}

fn tables(summary: &Summary) -> impl Iterator<Item = (&'static str, &Table)> {
    let all = summary
        .sections
        .iter()
        .flat_map(|section| section.tables.iter().map(|table| (section.question, table)));
    all.filter(|(_, table)| table.is_main)
}

fn pairs(base: &Table, new: &Table, same_within: f64, surveys: [&Survey; 2]) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for row in &base.rows {
        let Some(twin) = new.rows.iter().find(|twin| twin.label == row.label) else { continue };
        for (column, entries) in base.columns.iter().zip(row.entries.iter().zip(&twin.entries)) {
            pairs.extend(Pair::of(&row.label, *column, entries, same_within, surveys));
        }
    }
    pairs
}

impl Pair {
    fn of(
        row: &str,
        column: Column,
        (base, new): (&Entry, &Entry),
        same_within: f64,
        surveys: [&Survey; 2],
    ) -> Option<Pair> {
        if base.is_missing() && new.is_missing() {
            return None;
        }
        let (metric, part) = column.basis?;
        let both = base.figure().zip(new.figure()).filter(|(base, new)| {
            // A lower bound cannot be ranked against a value that may lie above it.
            let is_open = |bound: &Figure, other: &Figure| {
                bound.lower_bound && (other.lower_bound || other.value() > bound.value())
            };
            base.value() > 0.0 && !is_open(base, new) && !is_open(new, base)
        });
        let ratio = both.map(|(base, new)| new.value() / base.value());
        let is_outside = |figure: Figure, of: Figure| {
            of.estimate.range.is_some_and(|(low, high)| !(low..=high).contains(&figure.value()))
        };
        let change = ratio.filter(|ratio| {
            (ratio - 1.0).abs() > same_within
                && both.is_some_and(|(a, b)| is_outside(a, b) && is_outside(b, a))
        });
        let ([base_rate, new_rate], is_alike) = rates(surveys, part).unwrap_or(([None; 2], true));
        let has_other_method = has_other_method(surveys, column);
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
        let row = row.to_owned();
        let base = base.clone();
        let new = new.clone();
        Some(Pair { row, column, base, new, ratio, differs, unlike, is_slower })
    }
}

/// Writes the conclusion: the metrics in which the new survey is slower or faster, and the largest
/// factor for each.
fn conclusion(tables: &[Figures], summaries: [&Summary; 2]) -> String {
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
            let own =
                pairs().filter(|pair| pair.column.basis.is_some_and(|(own, _)| own == metric));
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
        sentences.push("The surveys have no metric in common.".to_owned());
    } else if open > 0 {
        sentences.push(format!(
            "{open} of {all} values cannot be compared: they lack a range, or differ in load, \
             method or system."
        ));
    }
    let has = |metric| pairs().any(|pair| pair.column.basis.is_some_and(|(own, _)| own == metric));
    if has(Metric::P50) && !has(Metric::P90) && !has(Metric::P99) {
        sentences.push(
            "No tail latency was compared, so stalls do not show; raise --budget.".to_owned(),
        );
    }
    if let [Some(base), Some(new)] =
        summaries.map(|summary| Some(summary.verdict.as_ref()?.outcome.name()))
    {
        let [base, new] = [base, new].map(str::to_uppercase);
        sentences.insert(0, format!("The verdict was {base} and is {new}."));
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
        let [before, after] = &self.findings;
        let charts = pictures::capacities(&[(", base", base), (", new", new)])
            .map(Block::from)
            .or_else(|| by_load::section(&[(", base", base, before), (", new", new, after)]));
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
        blocks.extend(charts.into_iter().chain(self.tables.first().map(|_| Block::note(LEGEND))));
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
        let unit = match self.id {
            "p90_ms" => " (p90, ms)",
            id if id.ends_with("_ms") => " (ms)",
            _ => "",
        };
        Block::section(format!("{}{unit}", self.question), vec![table.into()])
    }
}
