//! Formats a verdict, and builds its table.

use super::{mode_label, system};
use crate::kafka::types::DurabilityMode::PageCache;
use crate::studies::shared::findings::verdict::{ModeVerdict, Verdict};
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::stored::{Method, Record, Survey};
use crate::studies::shared::summary::{Column, Entry, Metric, Row, Section, Table, number};
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::Part;

const METHOD: &str = "Each mode named by --durability runs the load without a break, with retention and \
     segments of full size. Its p99 is within the limit if at most 1 % of the records exceed it; \
     a record that is never acknowledged counts as late. The percentage of late records has 95 % \
     confidence bounds, for which stalls, not records, are the independent events. A mode holds \
     if the upper bound is at most 1 %, fails if the lower bound is above 1 %, and is \
     inconclusive otherwise. It also fails if producers, followers or consumers fall behind for \
     good, if the drive stores the logs more slowly than they are written to the page cache, or \
     if a record is refused, unanswered or lost.";
const AGAIN: &str = "With several modes, each runs twice, the second time in the reverse order. Its worse run \
     counts.";
const ROLLS: &str = "Segment rolls that did not occur during the run are added to the upper bound at their true \
     frequency, as if appends waited until the drive had written what a roll flushes.";
const JAVA_PRODUCERS: &str = "Producers batch, linger, retry and choose partitions as Kafka's Java producer does. \
     Latency runs from a record's scheduled send \
     time, so it includes the linger and any wait for a free in-flight slot.";
const KAFKA: &str = "Kafka is warmed up first, and its segment rolls are inferred from the bytes written. The \
     control run on ackmark's brokers has the same producers and segments.";
const EXISTING: &str = "The cluster's drives, rolls and write-back cannot be seen. Its leaders \
    and ISRs are read twice a second.";
const EXTRAS: &str = "After a failure, shorter runs under the same rules test the advice. The highest rate comes \
     from runs of 3 s, which miss rare stalls: confirm it with --need max.";
const METHOD_OF_SLICES: &str = "An earlier release judged each mode by the p99 of short slices, \
    each on a new topic. They saw no roll, write-back or retention, so run the survey again before \
    you rely on this verdict.";

pub(crate) fn load(need: &Need) -> String {
    let limit = need.limits_in_words("p99");
    format!("{} MB/s at acks={}{limit}", number(need.bytes_per_s / 1e6), need.acks)
}

pub(crate) fn sentence(record: &Record, part: Part, mode: &ModeVerdict) -> String {
    if mode.is_limited_by_producers() {
        return format!("The producers are the limit: {}.", mode.reason);
    }
    let verb = if mode.outcome == Outcome::Inconclusive { "is " } else { "" };
    format!(
        "{} {verb}{}: {}.",
        system::label(record, part, &mode.durability),
        mode.outcome.name(),
        mode.reason
    )
}

pub(super) fn section(survey: &Survey, verdict: &Verdict) -> Section {
    let row = |mode: &ModeVerdict| {
        let entries = [mode.p99().into(), highest(mode), mode.limited_by.clone().into()];
        Row::new(mode_label(&mode.durability), entries)
    };
    let columns =
        [("p99, ms", Metric::P99), ("highest MB/s", Metric::Other), ("limited by", Metric::Other)];
    let linger_ms = number(verdict.need.linger().as_secs_f64() * 1e3);
    let record = &survey.record;
    let runs =
        [("verdict", Part::Need, &verdict.modes), ("control", Part::Control, &verdict.control)];
    let runs = runs.into_iter().filter(|(_, part, modes)| *part == Part::Need || !modes.is_empty());
    let table = |(id, part, modes): (&str, Part, &Vec<ModeVerdict>)| {
        let about = match (record.system(), part) {
            (System::Ackmark, _) if record.capacity.is_none() => {
                "the search for the highest rate misses rare stalls".to_owned()
            }
            (_, Part::Control) => "on ackmark's brokers, as the control".to_owned(),
            _ => format!("on {}", system::name(record)),
        };
        Table {
            id: id.to_owned(),
            title: format!("{}; batches linger for {linger_ms} ms; {about}", load(&verdict.need)),
            columns: columns.map(|(heading, metric)| Column::of(heading, metric)).into(),
            rows: modes.iter().map(row).collect(),
            is_main: part == Part::Need,
        }
    };
    let of_own_brokers = [
        Some(METHOD),
        survey.result(Part::Again).map(|_| AGAIN),
        Some(ROLLS),
        verdict.need.has_java_defaults().then_some(JAVA_PRODUCERS),
        Some(EXTRAS),
    ];
    Section {
        question: "Does each mode sustain the load?".to_owned(),
        answers: runs
            .clone()
            .chain([("fast", Part::Fast, &verdict.fast)])
            .flat_map(|(_, part, modes)| modes.iter().map(move |mode| sentence(record, part, mode)))
            .collect(),
        tables: runs.map(table).collect(),
        method: match (record.method, record.system()) {
            (Method::Slices, _) => METHOD_OF_SLICES.to_owned(),
            _ if record.capacity.is_some() => [super::capacity::METHOD, METHOD].join(" "),
            (_, System::Ackmark) => {
                of_own_brokers.into_iter().flatten().collect::<Vec<_>>().join(" ")
            }
            (_, System::Kafka) => [METHOD, ROLLS, JAVA_PRODUCERS, KAFKA].join(" "),
            (_, System::Existing) => [METHOD, JAVA_PRODUCERS, EXISTING].join(" "),
        },
    }
}

fn highest(mode: &ModeVerdict) -> Entry {
    let [highest, exceeded] = [mode.highest_bytes_per_s, mode.exceeded_at_bytes_per_s]
        .map(|rate| rate.map(|bytes| number(bytes / 1e6)));
    Entry::Text(match (highest, exceeded) {
        (Some(highest), Some(exceeded)) => format!("{highest}, not {exceeded}"),
        (Some(highest), None) if mode.is_search_unfinished => format!("{highest} or more"),
        (Some(highest), None) => highest,
        (None, Some(exceeded)) => format!("below {exceeded}"),
        (None, None) => return Entry::Missing,
    })
}

/// Names the outcome of each requested mode, the worst first, as in `FAILS for fsync; HOLDS for page
/// cache and O_DIRECT`. With a single mode, this is only the outcome.
pub(crate) fn outcomes(verdict: &Verdict) -> String {
    let modes = verdict.deciding_modes();
    if modes.len() < 2 {
        return verdict.outcome.name().to_uppercase();
    }
    let clause = |outcome: Outcome| {
        let own = modes.iter().filter(|mode| mode.outcome == outcome);
        let labels: Vec<&str> = own.map(|mode| mode_label(&mode.durability)).collect();
        let names = match labels.split_last()? {
            (only, []) => (*only).to_owned(),
            (last, others) => format!("{} and {last}", others.join(", ")),
        };
        Some(format!("{} for {names}", outcome.name().to_uppercase()))
    };
    let worst_first = [Outcome::Fails, Outcome::Inconclusive, Outcome::Holds];
    worst_first.into_iter().filter_map(clause).collect::<Vec<_>>().join("; ")
}

pub(super) fn conclusion(verdict: &Verdict) -> String {
    let need = &verdict.need;
    if verdict.deciding_modes().len() > 1 {
        let system = if need.system == System::Kafka { ", on Kafka" } else { "" };
        return format!("{}: {}{system}{}.", outcomes(verdict), load(need), verdict.waived());
    }
    let deciding = verdict.modes.iter().find(|mode| need.is_decided_by(&mode.durability));
    let run = if verdict.outcome == Outcome::Holds {
        deciding.and_then(|mode| mode.run.as_ref())
    } else {
        None
    };
    let length = run.map(|run| format!(", for {:.0} s", run.measured_s)).unwrap_or_default();
    let subject = subject(need);
    let waived = verdict.waived();
    format!("{}: {}{subject}{length}{waived}.", verdict.outcome.name().to_uppercase(), load(need))
}

/// Formats the durability modes and the system, as a clause that follows the load.
pub(super) fn subject(need: &Need) -> String {
    let modes =
        need.durability.iter().map(|mode| mode_label(mode)).collect::<Vec<_>>().join(" and ");
    match need.system {
        System::Ackmark => format!(", {modes}"),
        System::Kafka if need.durability == [PageCache.name()] => ", on Kafka".to_owned(),
        System::Kafka => format!(", on Kafka with {modes}"),
        System::Existing => String::new(),
    }
}
