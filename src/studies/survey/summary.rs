//! Words a survey's findings: the decision, one table, and what limits the result.

use super::findings::{Aspect, BOTH_ACKS, Bounded, Findings};
use crate::analysis::report::document::{Block, Table};
use crate::analysis::report::words::{counted, listed};
use crate::config::units::show_size;
use crate::harness::machine::other_work;
use crate::kafka::types::Acks;
use crate::studies::shared::questions::drive;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;
use crate::studies::shared::terminal_summary::busy;
use crate::studies::shared::terminal_summary::lines::{self, Line};
use crate::studies::shared::workloads::mode_named;

const NEXT: &str = "test your own load with --need RATE --p99 TIME, and add --system\u{a0}kafka \
                    for Kafka, on which fsync costs far more";

/// Returns the decision and the table, and the labelled lines below them. The first of those is
/// *Tested*, and the last is *Next*.
pub(crate) fn answer(survey: &Survey, findings: &Findings) -> (Vec<Block>, Vec<Line>) {
    let mut blocks = vec![Block::Headline(decision(findings))];
    blocks.extend((findings.experiment.rounds > 0).then(|| table(findings).into()));
    let tested = format!("{}: {}", lines::brokers(survey), load(survey, findings));
    let mut all = vec![("Tested", Some(tested))];
    let sides = &findings.experiment.sides;
    let is_synced =
        |side: usize| mode_named(&sides[side].durability).is_some_and(|m| m.is_synced());
    let synced = findings.bottlenecks.iter().find(|own| is_synced(own.side));
    match synced.or(findings.bottlenecks.first()) {
        Some(own) => {
            let at = format!("the maximum of {}", findings.label(own.side));
            all.push(("Limit", own.decision.sentence.as_ref().map(|s| lines::limit_at(s, &at))));
            all.extend(busy::lines(survey, &own.usage, &sides[own.side].durability));
        }
        None => all.push(("Drive", drive::speeds(&survey.record))),
    }
    let wait = (!survey.record.drive.other_work.is_empty()).then_some(other_work::ADVICE);
    all.extend([
        ("Slow", drive::slow_drives(&survey.record)),
        lines::burst(survey, None),
        lines::unusual(survey),
        ("Untested", lines::untested_flushes(survey)),
        ("Next", Some(wait.unwrap_or(NEXT).to_owned())),
    ]);
    (blocks, all)
}

/// Returns the decision in up to three sentences.
pub(crate) fn decision(findings: &Findings) -> String {
    let sentences = [added_latency(findings), maxima(findings), steady(findings)];
    let sentences: Vec<String> = sentences.into_iter().flatten().collect();
    match sentences.is_empty() {
        true => "The table has all that was measured, since no two sides share a load.".to_owned(),
        false => sentences.join(" "),
    }
}

/// Returns the lightest and the heaviest load that the sides have in common.
fn ends(findings: &Findings) -> Vec<f64> {
    let loads = findings.common_loads();
    let mut ends: Vec<f64> = loads.first().into_iter().chain(loads.last()).copied().collect();
    ends.dedup();
    ends
}

/// Says what the second side adds to the latency of the first.
fn added_latency(findings: &Findings) -> Option<String> {
    let of = |acks: Acks, names_loads: bool| {
        let at = |rate_bytes_per_s: f64| {
            let added = findings.difference(1, Aspect::AddedP50 { acks, rate_bytes_per_s })?;
            let load = if names_loads {
                format!(" at {}", megabytes(rate_bytes_per_s))
            } else {
                String::new()
            };
            Some(format!("{}{load}", quantity(added, number, " ms")))
        };
        let each: Option<Vec<String>> = ends(findings).into_iter().map(at).collect();
        Some(listed(&each.filter(|each| !each.is_empty())?))
    };
    let all = of(Acks::All, true)?;
    let leader = of(Acks::Leader, false).map(|added| format!(" With acks=1, it adds {added}."));
    let [base, own] = [0, 1].map(|side| findings.label(side));
    Some(format!(
        "Compared with {base}, {own} adds {all} to the p50 of acks=all.{}",
        leader.unwrap_or_default()
    ))
}

/// Says how the maximum changes from each side to the next.
fn maxima(findings: &Findings) -> Option<String> {
    let change = |side: usize| {
        let percent = findings.difference(side, Aspect::Maximum)?;
        let from = if side == 1 {
            format!("from {} ", findings.label(0))
        } else {
            "from there ".to_owned()
        };
        Some(format!("by {} {from}to {}", quantity(percent, signed, " %"), findings.label(side)))
    };
    let changes: Vec<String> = (1..findings.experiment.sides.len()).filter_map(change).collect();
    if changes.is_empty() {
        let maximum = findings.maximum(0)?.map(|bytes| bytes / 1e6);
        let label = findings.label(0);
        return Some(format!("The maximum of {label} is {}.", quantity(maximum, number, " MB/s")));
    }
    Some(format!("The maximum throughput changes {}.", listed(&changes)))
}

fn steady(findings: &Findings) -> Option<String> {
    let steady = findings.steady.as_ref()?;
    let state = if steady.doubt.is_some() { "is not yet steady" } else { "is steady" };
    Some(format!(
        "After {} s and {} GB, {} sustains {} MB/s, and {state}.",
        steady.seconds,
        number(steady.gigabytes),
        steady.label,
        number(steady.megabytes_per_s.value)
    ))
}

/// Formats an amount with its unit and its interval, as in `1.2 ms (0.90 to 1.6)`.
pub(super) fn quantity(amount: Bounded, format: fn(f64) -> String, unit: &str) -> String {
    let range = amount.range().map(|(low, high)| format!(" ({} to {})", format(low), format(high)));
    format!("{}{unit}{}", format(amount.value), range.unwrap_or_default())
}

pub(super) fn signed(percent: f64) -> String {
    // Adding zero turns a negative zero into a positive one.
    format!("{:+}", percent.round() + 0.0)
}

pub(super) fn megabytes(bytes_per_s: f64) -> String {
    format!("{} MB/s", bytes_per_s / 1e6)
}

/// Builds the table of each side's latency at the lightest and the heaviest common load, and of its
/// maximum.
pub(crate) fn table(findings: &Findings) -> Table {
    let sides = 0..findings.experiment.sides.len();
    let labels: Vec<String> = sides.clone().map(|side| findings.label(side)).collect();
    let loads = ends(findings);
    let corner = if loads.is_empty() { "" } else { "p50 / p99, ms" };
    let mut table =
        Table::new(&[corner]).numbers(&labels.iter().map(String::as_str).collect::<Vec<_>>());
    let mut push = |label: String, entry: &dyn Fn(usize) -> Option<String>| {
        let entries: Vec<Option<String>> = sides.clone().map(entry).collect();
        if entries.iter().any(Option::is_some) {
            table.push([Some(label)].into_iter().chain(entries));
        }
    };
    for acks in BOTH_ACKS {
        for &load in &loads {
            push(format!("acks={acks} at {}", megabytes(load)), &|side| {
                let point = findings.curve(side, acks).at(load)?;
                let p99 = point.p99_ms.map_or("-".to_owned(), |p99| number(p99.value));
                Some(format!("{} / {p99}", number(point.p50_ms.value)))
            });
        }
    }
    let maximum = |side| Some(findings.maximum(side)?.map(|bytes| bytes / 1e6));
    push("maximum MB/s, acks=all".to_owned(), &|side| Some(number(maximum(side)?.value)));
    push("its 95 % interval".to_owned(), &|side| {
        let (low, high) = maximum(side)?.range()?;
        Some(format!("{}-{}", number(low), number(high)))
    });
    table
}

/// Describes the load, and for how long it was measured.
pub(crate) fn load(survey: &Survey, findings: &Findings) -> String {
    let experiment = &findings.experiment;
    let workload = survey.results.first().map(|result| &result.workload);
    let text = |key: &str| workload?.load.get(key)?.as_str();
    let records = match text("partitioner") {
        Some(name) if name.starts_with("key-") => "keyed",
        other => other.unwrap_or("keyed"),
    };
    let mut parts = vec![format!(
        "{records} records of {} on {}",
        show_size(experiment.record_bytes.into()),
        counted(experiment.partitions as usize, "partition")
    )];
    parts.push(counted(experiment.producers as usize, "producer"));
    let batch_bytes = workload.and_then(|own| own.load.get("batch_bytes")?.as_u64());
    parts.extend(batch_bytes.map(|bytes| format!("batch size {}", show_size(bytes))));
    parts.extend(text("linger").map(|time| format!("linger {time}")));
    parts.extend(text("compression").filter(|codec| *codec != "none").map(str::to_owned));
    parts.push(format!("segments of {}", show_size(experiment.segment_bytes)));
    let held: Vec<f64> =
        experiment.sides.iter().flat_map(|side| &side.maxima).map(|held| held.seconds).collect();
    let held = (!held.is_empty()).then(|| {
        format!(
            ", which held each maximum for {} s",
            number(held.iter().sum::<f64>() / held.len() as f64)
        )
    });
    let rounds = match experiment.rounds {
        0 => return parts.join(", "),
        1 => "There is no interval after one round".to_owned(),
        rounds => format!("Brackets are 95 % intervals of {rounds} rounds"),
    };
    format!("{}. {rounds}{}", parts.join(", "), held.unwrap_or_default())
}
