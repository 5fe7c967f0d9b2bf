//! The findings of a survey without a need.

use super::{labelled, untested};
use crate::report::document::{Block, Table};
use crate::statistics::median::median;
use crate::survey::limit::Limit;
use crate::survey::questions::durability::{ALL, LOADS, Series};
use crate::survey::questions::throughput::Peak;
use crate::survey::questions::{drive, isr, mode_label, preset, rate_text, scale, tails};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Summary, number};
use crate::survey::workloads::{MANY_PARTITIONS, MODES, Part, ZONE_RTT_MS};

/// Each column's heading, and the table that has its figures.
const FIGURES: [(&str, &str); 4] =
    [("p50", "p50_ms"), ("p90", "p90_ms"), ("p99", "p99_ms"), ("worst", "worst_ms")];

pub(super) fn findings(survey: &Survey, summary: &Summary) -> Vec<Block> {
    let slowdown = drive::slowdown(&survey.record);
    let headlines = [cost(survey, summary), slowdown.or_else(|| capacity(survey, summary))];
    let runs = Vec::from_iter(tails::runs(survey).into_iter().map(|(_, cell)| cell));
    let outage = isr::sentences(&|id| summary.table(id), |it| Some(it.short()? + " ms"));
    let outage = (!outage.is_empty()).then(|| outage.join(".\n"));
    let (fast, scale) = (preset::gain(survey), partitions(summary));
    // A long survey needs this line for its own findings.
    let next = (fast.is_none() || scale.is_none())
        .then(|| "a verdict on your own load: --need 50MB/s --p99 10ms".to_owned());
    vec![
        Block::group(headlines.into_iter().flatten().map(Block::Headline).collect()),
        table(survey, summary).into(),
        labelled(vec![
            ("Drive", drive::speeds(&survey.record)),
            ("Tail", tails::stalls(&runs)),
            ("Fast", fast),
            ("Zones", zones(survey)),
            ("Outage", outage),
            ("Scale", scale),
            ("Long run", scale::steady(survey).map(|it| it.short())),
            ("Untested", untested(survey)),
            ("Next", next),
        ]),
    ]
}

fn cost(survey: &Survey, summary: &Summary) -> Option<String> {
    let added = |(load, part): (&str, Part)| {
        let p50 =
            |mode| summary.entry("p50_ms", mode_label(mode), &format!("{load}, acks=all"))?.sharp();
        let ms = (p50(MODES[1])? - p50(MODES[0])?).max(0.0);
        Some(format!("{} ms at {}", number(ms), rate_text(survey, part)))
    };
    let added = Vec::from_iter(LOADS.into_iter().filter_map(added));
    (!added.is_empty())
        .then(|| format!("To an acks=all write, fsync adds {}.", added.join(" and ")))
}

fn capacity(survey: &Survey, summary: &Summary) -> Option<String> {
    let most = |mode| summary.entry("throughput", mode_label(mode), "MB/s")?.value_or_range();
    let limit = Peak::of(survey, MODES[1])?.limit().filter(|it| *it != Limit::Unclear);
    let limit = limit.map(|it| format!(", limited by {}", it.name())).unwrap_or_default();
    let cached = most(MODES[0]).map(|it| format!("; the page cache {it}")).unwrap_or_default();
    Some(format!("fsync carries {} MB/s{limit}{cached}.", most(MODES[1])?))
}

/// Has only the columns and rows that were measured.
fn table(survey: &Survey, summary: &Summary) -> Table {
    let rows = Vec::from_iter(
        ["all", "1"].into_iter().flat_map(|acks| MODES.map(|it| (acks, mode_label(it)))),
    );
    let (mut table, mut columns) = (Table::new(&["", ""]), Vec::new());
    let mut add = |group: &str, heading: &str, entries: Vec<Option<String>>| {
        if entries.iter().any(Option::is_some) {
            table = std::mem::take(&mut table).group(group, &[heading]);
            columns.push(entries);
        }
    };
    // There is room for the tail of one load.
    let heavier = if survey.cells(Part::Half).is_empty() { Part::Light } else { Part::Half };
    for (load, part) in LOADS {
        for (heading, id) in &FIGURES[..if part == heavier { FIGURES.len() } else { 1 }] {
            let entry = |(acks, mode): &(&str, &str)| {
                let entry = summary.entry(id, mode, &format!("{load}, acks={acks}"))?;
                // There is no room for ranges in every column, and a median seldom needs one.
                if *id == "p50_ms" { entry.short() } else { entry.value_or_range() }
            };
            add(
                &format!("at {}", rate_text(survey, part)),
                heading,
                rows.iter().map(entry).collect(),
            );
        }
    }
    let most = |(acks, mode): &(&str, &str)| {
        summary.entry("throughput", mode, "MB/s").filter(|_| *acks == "all")?.value_or_range()
    };
    add("most", "MB/s", rows.iter().map(most).collect());
    let mut above = "";
    for (at, &(acks, mode)) in rows.iter().enumerate() {
        if columns.iter().any(|it| it[at].is_some()) {
            let is_first = std::mem::replace(&mut above, acks) != acks;
            let labels =
                [if is_first { format!("acks={acks}") } else { String::new() }, mode.to_owned()];
            table.push(
                labels
                    .into_iter()
                    .chain(columns.iter().map(|it| it[at].clone().unwrap_or_default())),
            );
        }
    }
    table.with_note(legend(survey, summary, heavier).unwrap_or_default())
}

fn legend(survey: &Survey, summary: &Summary, load: Part) -> Option<String> {
    let medians = summary.table("p50_ms")?.rows.iter().flat_map(|row| &row.entries);
    let errors =
        medians.filter_map(Entry::estimate).filter_map(|it| Some(it.range?.1 / it.median - 1.0));
    let error = median(errors).map(|it| format!(" A p50 repeats within {:.0} %.", 100.0 * it));
    let run = tails::unbroken(load).and_then(|it| survey.cells(it).first()?.repeats.first());
    let tails = match run {
        Some(run) => format!(" Tails: runs of {:.0} s.", run.measured_s),
        None if summary.table("p90_ms").is_some() => String::new(),
        None => " Tails: raise --budget.".to_owned(),
    };
    Some(format!("In ms; + means or more.{}{tails}", error.unwrap_or_default()))
}

fn zones(survey: &Survey) -> Option<String> {
    let p50 = |mode| Series::of(survey, Part::Distant, mode, ALL).entry(Series::p50).short();
    let (cached, synced) = (p50(MODES[0])?, p50(MODES[1])?);
    Some(format!(
        "{ZONE_RTT_MS} ms apart (emulated): acks=all takes {cached} ms, with fsync {synced} ms"
    ))
}

fn partitions(summary: &Summary) -> Option<String> {
    let row = format!("{MANY_PARTITIONS} partitions");
    let p50 = |column| summary.entry("partitions_ms", &row, column)?.short();
    Some(format!(
        "{row} take {} ms with fsync, {} ms with a journal",
        p50("segments, median")?,
        p50("journal, median")?
    ))
}
