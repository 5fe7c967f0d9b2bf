//! What each mode carries at full speed, against the disk alone, and what limits it.

use super::{Rounds, counted, counted_repeats, drift, drive, find, mode_label, per_log, rounds};
use crate::results::schema::{Cell, Repeat, Status};
use crate::survey::estimate::{Estimate, paired};
use crate::survey::judge::ON_DISK_SHARE_MIN;
use crate::survey::limit::{Evidence, Limit, tally};
use crate::survey::plan::{RECORD_BYTES, REPLICAS};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, number, quantity};
use crate::survey::tail::records_by_second;
use crate::survey::workloads::{MODES, Part};

/// The page cache's intake is worth a sentence from this multiple of its throughput on.
const INTAKE_NOTED: f64 = 1.2;

/// A throughput's range comes from at most so many parts of its runs.
const PARTS_MAX: usize = 10;

const BURST: &str = "Runs of this length cannot rule out an SLC cache, or a cloud volume's burst \
    credits, which can last over 30 minutes.";
const METHOD: &str = "MB/s counts each record's value once; the disks write it three times. The \
    disk's own figure is from six sequential O_DIRECT writers of 1 MiB blocks, flush included, in \
    the same round; where the file system has no O_DIRECT, they sync every block instead. \
    A synced mode's share is of writers that sync every block as that mode does, \
    one for each log. Where the disk's speed varies, a mode can exceed 100 %. Each mode runs without \
    a break, with retention and segments small enough to roll. The page cache is written back all along, and its time includes the \
    write-back that is left at the end; the disk is its limit if that is a quarter of the time. A \
    thread is busy while it runs or waits for a CPU. The brokers or the driver (the load generator) \
    are the limit if one of their threads is 80 % busy; if both are, or all CPUs, whichever uses \
    more CPU time. Otherwise the disk is, if the rate reaches 65 % of its figure. Below that the \
    network between hosts is, if transfers take 60 % of a fetch cycle or a produce request. The disk's \
    syncs are, if they take 60 % of a follower's fetch cycle: a follower fetches 1 MiB of a \
    partition and syncs it before it fetches again, so more partitions may carry more.";

/// One mode flat out.
pub(in crate::survey) struct Peak<'a> {
    cell: &'a Cell,
    /// With its write-back, where that was timed.
    pub(super) megabytes_per_s: Option<Estimate>,
    percent_of_disk: Option<Estimate>,
    evidence: Vec<Evidence>,
}

impl<'a> Peak<'a> {
    pub(in crate::survey) fn of(survey: &'a Survey, mode: &str) -> Option<Peak<'a>> {
        let record = &survey.record;
        let part = if mode == MODES[0] { Part::PeakCached } else { Part::PeakSynced };
        let cell = find(survey, part, |it| it.durability == mode)?;
        let writing_back = |index: usize, repeat: &Repeat| {
            let left_s = record.write_back_s.get(index).filter(|_| part == Part::PeakCached)?;
            Some(left_s / (left_s + repeat.measured_s + cell.warmup_s().unwrap_or(0.0)))
        };
        let rate = |index: usize, repeat: &Repeat| {
            record.megabytes(stored_per_s(cell, repeat))
                * (1.0 - writing_back(index, repeat).unwrap_or(0.0))
        };
        let disk = |index: usize| record.disk_bytes_per_s.get(index).map(|bytes| bytes / 1e6);
        // Not the quota: it is the driver's, and shows as waiting time of the threads that it holds back.
        let cpus = survey.results.first()?.environment["cpu"]["allowed_count"].as_f64();
        let evidence = |(index, repeat): (usize, &Repeat)| Evidence {
            writing_back: writing_back(index, repeat),
            is_memory: record.drive.is_memory,
            ..Evidence::of(cell, repeat, cpus, disk(index).map(|disk| rate(index, repeat) / disk))
        };
        let complete = counted_repeats(cell).filter(|(_, it)| it.status == Status::Complete);
        let rates = rounds(Some(cell), |index, repeat| Some(rate(index, repeat)));
        let alike = record.drive.synced_bytes_per_s.get(mode).unwrap_or(&record.disk_bytes_per_s);
        let disks = rounds(Some(cell), |index, _| Some(alike.get(index)? / 1e6));
        Some(Peak {
            cell,
            megabytes_per_s: if cell.is_unbroken_run() {
                mean(cell, &rates)
            } else {
                Estimate::of(&rates)
            },
            percent_of_disk: Estimate::of(&paired(&rates, &disks, |a, b| 100.0 * a / b)),
            evidence: complete.map(evidence).collect(),
        })
    }

    /// In most rounds.
    pub(in crate::survey) fn limit(&self) -> Option<Limit> {
        tally(&self.evidence).first().map(|(limit, _)| *limit)
    }
}

/// The records that reached the disk, per second of load.
fn stored_per_s(cell: &Cell, repeat: &Repeat) -> f64 {
    if !cell.is_unbroken_run() || cell.factors.durability != MODES[0] {
        return repeat.achieved_per_s;
    }
    // The write-back's time includes the records that were acknowledged after the load's end.
    let acknowledged = repeat.counts.acknowledged_records as f64 / repeat.measured_s;
    let on_disk = cell.storage.as_ref().and_then(|it| it.device_bytes_per_replicated_byte);
    acknowledged * on_disk.filter(|it| *it > 0.0 && *it < ON_DISK_SHARE_MIN).unwrap_or(1.0)
}

/// The mean of the runs' `rates`, with a range from their seconds.
fn mean(cell: &Cell, rates: &Rounds) -> Option<Estimate> {
    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len() as f64;
    let seconds = counted_repeats(cell).flat_map(|(_, repeat)| records_by_second(repeat));
    let seconds = Vec::from_iter(seconds);
    let parts = Vec::from_iter(seconds.chunks(seconds.len().div_ceil(PARTS_MAX).max(1)).map(mean));
    let rates = Vec::from_iter(rates.iter().flatten().copied());
    (!rates.is_empty()).then(|| Estimate::of_mean(mean(&rates), &parts))
}

pub(super) fn section(survey: &Survey) -> Section {
    let question = "How many MB/s does each mode carry, and what limits it?";
    let cells = survey.cells(Part::PeakCached).iter().chain(survey.cells(Part::PeakSynced));
    let peaks = Vec::from_iter(cells.filter_map(|it| Peak::of(survey, &it.factors.durability)));
    let disk: Rounds = match &survey.record.drive.probes[..] {
        [] => survey.record.disk_bytes_per_s.iter().map(|it| Some(it / 1e6)).collect(),
        probes => probes.iter().map(|it| Some(it.bytes_per_s / 1e6)).collect(),
    };
    let drift = drift::of(survey);
    let mut answers = Vec::from_iter(Estimate::of(&disk).map(|each| {
        let each = quantity(&each.widened(drift), " MB/s");
        match survey.record.devices {
            1 => format!("Three replicas share the disk. Its own speed, for each: {each}."),
            2 => format!("Two replicas share a disk. The disks' own speed per replica: {each}."),
            _ => format!("Each replica has its own disk. The slowest one's own speed: {each}."),
        }
    }));
    answers.extend(drive::slowdown(&survey.record));
    let carried = Vec::from_iter(peaks.iter().filter_map(|it| {
        let rate = it.megabytes_per_s.filter(|it| !it.widened(drift).is_too_noisy())?.median;
        Some(format!("{} {} MB/s", mode_label(&it.cell.factors.durability), number(rate)))
    }));
    answers.extend(
        (!carried.is_empty()).then(|| format!("The brokers carry: {}.", carried.join(", "))),
    );
    answers.extend(peaks.iter().filter_map(|peak| intake(survey, peak)));
    answers.extend(peaks.first().map(|_| BURST.to_owned()));
    let rows = |entries: fn(&Peak<'_>) -> Vec<Entry>| {
        let label = |it: &Peak<'_>| mode_label(&it.cell.factors.durability).to_owned();
        let entries = |it| entries(it).into_iter().map(|it| it.widened(drift)).collect();
        peaks.iter().map(|it| Row { label: label(it), entries: entries(it) }).collect()
    };
    let tables = vec![
        Table {
            id: "throughput",
            title: title(&peaks),
            columns: vec!["MB/s", "% of the disk's", "limited by"],
            rows: rows(|it| {
                vec![it.megabytes_per_s.into(), it.percent_of_disk.into(), limits(&it.evidence)]
            }),
            is_main: true,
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
            rows: rows(|it| shares(&it.evidence)),
            is_main: false,
        },
    ];
    Section { question, answers, tables, method: METHOD.to_owned() }
}

/// The length of a run, and the least that one wrote and rolled.
fn title(peaks: &[Peak<'_>]) -> String {
    let least = |of: fn(&Cell) -> f64| {
        let each = peaks.iter().map(|it| of(it.cell) / it.cell.repeats.len() as f64);
        number(each.reduce(f64::min).unwrap_or(0.0))
    };
    format!(
        "Flat out with acks=all for {} s, which wrote at least {} GB and rolled each log {} times",
        least(|cell| cell.repeats.iter().map(|it| it.measured_s).sum()),
        least(|cell| cell.counts.acknowledged_value_bytes as f64 * f64::from(REPLICAS) / 1e9),
        least(|cell| per_log(cell, "rolls") * cell.repeats.len() as f64),
    )
}

/// What the page cache takes while it has room.
fn intake(survey: &Survey, peak: &Peak<'_>) -> Option<String> {
    let record = &survey.record;
    if peak.cell.factors.durability != MODES[0] {
        return None;
    }
    if record.write_back_s.is_empty() {
        return Some("The page cache's figure does not include its write-back.".to_owned());
    }
    let intake = rounds(Some(peak.cell), |_, it| Some(record.megabytes(it.achieved_per_s)));
    let intake = Estimate::of(&intake)?.widened(drift::of(survey));
    let offered = record.plan.page_cache_per_s.map(|it| f64::from(it) * RECORD_BYTES / 1e6);
    let offered = offered.map(|it| format!(" of {} MB/s offered", number(it))).unwrap_or_default();
    (intake.median > INTAKE_NOTED * peak.megabytes_per_s?.median).then(|| {
        format!("Until it is full, the page cache takes {}{offered}.", quantity(&intake, " MB/s"))
    })
}

/// The two most frequent: `disk in 4 of 6 rounds, broker CPU in 2`
fn limits(rounds: &[Evidence]) -> Entry {
    let mut clauses: Vec<String> = tally(rounds)
        .iter()
        .take(2)
        .map(|(limit, count)| format!("{} in {count}", limit.name()))
        .collect();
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
