//! What each mode sustains, against the disk alone, and what limits it.

use super::{Rounds, counted, megabytes, mode_label, rate_text, rounds};
use crate::results::schema::{Cell, Status};
use crate::survey::estimate::{Estimate, paired};
use crate::survey::limit::{Evidence, tally};
use crate::survey::plan::REPLICAS;
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, number, quantity};
use crate::survey::workloads::{MODES, Part};

const METHOD: &str = "MB/s counts each record's value once; the disks write it three times. The \
    disk's own figure is from six sequential writers of 1 MiB blocks, flush included, in the same \
    round; where the disk's speed varies, a mode can exceed it. The page cache must write \
    everything back eventually, so its figure is capped at the most that the disk wrote in that \
    round. A thread is busy while it runs or waits for a CPU. The brokers or the driver (the load \
    generator) are the limit if one of their threads is 80 % busy; if both are, or all CPUs, \
    whichever uses more CPU time. Otherwise the disk is, if the rate reaches 65 % of its figure or \
    syncs take 60 % of a follower's fetch cycle. Bursts do not exhaust a drive's write cache: see \
    question 4.";

pub(super) fn section(survey: &Survey) -> Section {
    let disk: Rounds = survey.record.disk_bytes_per_s.iter().map(|it| Some(it / 1e6)).collect();
    let mut answers = Vec::from_iter(Estimate::of(&disk).map(|each| {
        let all = number(each.median * f64::from(REPLICAS));
        let each = quantity(&each, " MB/s");
        match survey.record.devices {
            1 => format!("The disk alone writes {all} MB/s. Three replicas share it: {each} each."),
            2 => format!("Two replicas share a disk. Alone, the disks write {each} per replica."),
            _ => format!("Each replica has its own disk. Alone, the slowest writes {each}."),
        }
    }));
    let (mut rows, mut evidence_rows) = (Vec::new(), Vec::new());
    for cell in survey.cells(Part::PeakCached).iter().chain(survey.cells(Part::PeakSynced)) {
        let acknowledged = rounds(Some(cell), |repeat| Some(megabytes(repeat.achieved_per_s)));
        let evidence = evidence(survey, cell, &paired(&acknowledged, &disk, |a, b| a / b));
        let mut sustained = acknowledged.clone();
        if cell.factors.durability == MODES[0] {
            let written = most_written(survey, &disk);
            sustained = paired(&acknowledged, &written, f64::min);
            answers.extend(burst(survey, &acknowledged, &written));
        }
        let label = mode_label(&cell.factors.durability).to_owned();
        let percent = paired(&sustained, &disk, |a, b| 100.0 * a / b);
        let entries = vec![Entry::of(&sustained), Entry::of(&percent), limits(&evidence)];
        evidence_rows.push(Row { label: label.clone(), entries: shares(&evidence) });
        rows.push(Row { label, entries });
    }
    let first = survey.cells(Part::PeakSynced).first().and_then(|cell| cell.repeats.first());
    let seconds = first.map_or(0.0, |repeat| repeat.measured_s);
    let tables = vec![
        Table {
            id: "throughput",
            title: format!("Flat out with acks=all, in bursts of {seconds:.1} s"),
            columns: vec!["MB/s", "% of the disk's", "limited by"],
            rows,
        },
        Table {
            id: "evidence_percent",
            title: "Evidence for the limit, in %".to_owned(),
            columns: vec![
                "busiest broker thread",
                "busiest driver thread",
                "all CPUs: brokers",
                "all CPUs: driver",
                "followers writing, all rounds",
            ],
            rows: evidence_rows,
        },
    ];
    let question = "How many MB/s does each mode sustain, and what limits it?";
    Section { question, answers, tables, method: METHOD.to_owned() }
}

/// The highest rate at which the disk was seen to write in each round, alone or in a synced mode.
fn most_written(survey: &Survey, alone: &[Option<f64>]) -> Rounds {
    survey.cells(Part::PeakSynced).iter().fold(alone.to_vec(), |most, cell| {
        paired(&most, &rounds(Some(cell), |it| Some(megabytes(it.achieved_per_s))), f64::max)
    })
}

fn burst(survey: &Survey, acknowledged: &[Option<f64>], disk: &[Option<f64>]) -> Option<String> {
    let (burst, disk) = (Estimate::of(acknowledged)?, Estimate::of(disk)?);
    let offered = survey.record.plan.page_cache_per_s.map(rate_text);
    let offered = offered.map(|rate| format!(" of {rate} offered")).unwrap_or_default();
    (burst.median > disk.median).then(|| {
        format!("Until it is full, the page cache takes {}{offered}.", quantity(&burst, " MB/s"))
    })
}

fn evidence(survey: &Survey, cell: &Cell, of_disk: &[Option<f64>]) -> Vec<Evidence> {
    // Not the quota: it is the driver's, and shows as waiting time of the threads that it holds back.
    let cpus =
        survey.results.first().and_then(|it| it.environment["cpu"]["allowed_count"].as_f64());
    let rounds = cell.repeats.iter().zip(of_disk).filter(|(it, _)| it.status == Status::Complete);
    rounds.map(|(repeat, of_disk)| Evidence::of(cell, repeat, cpus, *of_disk)).collect()
}

/// `disk in 4 of 6 rounds, broker CPU in 2`
fn limits(rounds: &[Evidence]) -> Entry {
    let mut clauses: Vec<String> =
        tally(rounds).iter().map(|(limit, count)| format!("{} in {count}", limit.name())).collect();
    let Some(first) = clauses.first_mut() else { return Entry::Missing };
    *first += &format!(" of {}", counted(rounds.len(), "round"));
    Entry::Text(clauses.join(", "))
}

fn shares(rounds: &[Evidence]) -> Vec<Entry> {
    let percent = |share: fn(&Evidence) -> Option<f64>| {
        Entry::of(&rounds.iter().map(|it| Some(100.0 * share(it)?)).collect::<Rounds>())
    };
    let syncing = rounds.first().and_then(|round| round.syncing);
    vec![
        percent(|it| it.broker_thread),
        percent(|it| it.driver_thread),
        percent(|it| it.broker_cpus),
        percent(|it| it.driver_cpus),
        syncing.map_or(Entry::Missing, |share| Entry::Text(number(100.0 * share))),
    ]
}
