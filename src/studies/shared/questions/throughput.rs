//! Describes and tabulates the maximum throughput of each durability mode.

use super::{counted, drive, maxima, mode_label};
use crate::config::units::show_size;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::throughput::Peak;
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::limits::in_words;
use crate::studies::shared::judge::max_throughput::Round;
use crate::studies::shared::plan::RECORD_BYTES;
use crate::studies::shared::segments::MIB;
use crate::studies::shared::settings;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::{Column, Entry, Metric, Row, Section, Table, number};
use crate::studies::shared::workloads::{ALL_MODES, Part};

/// The page cache's acknowledged rate gets a sentence of its own if it exceeds the throughput with
/// write-back by this factor. The value is a convention.
const INTAKE_NOTED: f64 = 1.2;

const BURST: &str = "Runs of this length cannot rule out a drive's write cache, or a cloud volume's burst \
    credits, which can last over 30 minutes.";
const METHOD: &str = "MB/s counts each record's value once; the disks write it three times. The disk's unsynced \
     speed is that of six sequential O_DIRECT writers of 1 MiB blocks, flush included; where the \
     file system has no O_DIRECT, they sync every block instead. Its speed with a mode's syncs is \
     that of one writer per log that syncs every block as that mode does. Each mode's percentage \
     is relative to the speed with its own syncs, in the same round. A mode can exceed 100 % if \
     the disk's speed varies, or if one of its syncs covers more than 1 MiB. Each mode runs without a \
     break, with retention. The page cache is written back throughout, and its time includes the \
     write-back that is left at the end; the disk is its limit if that takes a quarter of the \
     time. A thread is busy while it runs or waits for a CPU. The limit is named by the same \
     rules as in a verdict. In the tables, \"driver\" is the load generator.";

pub(super) fn section(record: &Record, findings: &Findings) -> Section {
    let question = "How many MB/s does each mode sustain, and what limits it?";
    let mut answers: Vec<_> = disk_speed(record, findings.drift).into_iter().collect();
    answers.extend(drive::speeds(record).map(|speeds| format!("The disk alone {speeds}.")));
    // A verdict's summary already shows the slowdown, together with what the disk's counters
    // showed.
    if record.need.is_none() {
        answers.extend(drive::slowdown(record));
    }
    let carried: Vec<_> = findings
        .peaks
        .iter()
        .filter_map(|peak| {
            let rate = findings.usual_maximum(peak.mode)?.text();
            Some(format!("{} {rate} MB/s", mode_label(peak.mode.name())))
        })
        .collect();
    answers.extend(
        (!carried.is_empty()).then(|| format!("The brokers sustain: {}.", carried.join(", "))),
    );
    answers.extend(maxima::doubts(findings));
    answers.extend(intake(record, findings));
    answers.extend(findings.peaks.first().map(|_| burst(record)));

    let mut rates = Vec::new();
    let mut evidence = Vec::new();
    let mut machine = Vec::new();
    for mode in ALL_MODES {
        let label = mode_label(mode.name());
        let peak = findings.peak(mode);
        if peak.is_some() || record.modes.iter().any(|name| name == mode.name()) {
            let rounds = peak.map_or(&[][..], |peak| &peak.rounds);
            let rate = findings.usual_maximum(mode);
            let percent = peak.and_then(|peak| peak.percent_of_disk);
            rates.push(Row::new(
                label,
                [rate.into(), percent.into(), peak.map_or(Entry::Missing, limits)],
            ));
            let [own @ .., with_kernel] = shares(rounds, findings.drift);
            evidence.push(Row::new(label, own));
            machine.push(Row::new(label, [with_kernel]));
        }
    }
    let columns = [
        ("MB/s", Metric::Throughput),
        ("% of the disk's", Metric::Other),
        ("limited by", Metric::Other),
    ];
    let mut tables = vec![
        Table {
            id: "throughput",
            title: title(&findings.peaks)
                .unwrap_or_else(|| "Maximum throughput: not measured".to_owned()),
            columns: columns
                .map(|(heading, metric)| Column::of(heading, metric, Part::PeakSynced))
                .into(),
            rows: rates,
            is_main: true,
        },
        Table {
            id: "evidence_percent",
            title: "Evidence for the limit, in %".to_owned(),
            columns: Column::plain(&[
                "busiest broker thread",
                "busiest driver thread",
                "all CPUs: brokers",
                "all CPUs: driver",
                "followers writing, all rounds",
            ]),
            rows: evidence,
            is_main: false,
        },
        Table {
            id: "machine_cpu_percent",
            title: "CPU time with the kernel's I/O, in %".to_owned(),
            columns: Column::plain(&["all CPUs"]),
            rows: machine,
            is_main: false,
        },
    ];
    tables.extend(maxima::table(record, findings));
    let method = [METHOD, &follower(record), maxima::METHOD].join(" ");
    Section { question, answers, tables, method }
}

/// Says how the followers of this survey's brokers fetch.
fn follower(record: &Record) -> String {
    let is_pipelined = match record.settings.contains_key("fetch_pipeline") {
        true => record.has_setting("fetch_pipeline", "pipelined"),
        false => record.is_fast(),
    };
    if is_pipelined {
        return "A follower receives further records while it syncs the earlier ones.".to_owned();
    }
    let bytes = settings::size(&record.settings, "replica_fetch_bytes_max").unwrap_or(MIB);
    format!(
        "Except under preset=fast, a follower fetches {} of a partition and syncs it before it \
         fetches again.",
        show_size(bytes)
    )
}

/// Returns whether the tables mark a share of the CPU time at `peak` as uncertain.
pub(crate) fn doubts_cpu_time(peak: &Peak, drift: f64) -> bool {
    let [_, _, brokers, load_generator, _, machine] = shares(&peak.rounds, drift);
    let is_doubted = |entry| matches!(entry, Entry::Figure(figure) if figure.is_uncertain());
    [brokers, load_generator, machine].into_iter().any(is_doubted)
}

fn burst(record: &Record) -> String {
    let has_kept_speed = !record.drive.is_memory && record.drive.slowdown().is_none();
    let Some(probe) = record.drive.probes.last().filter(|_| has_kept_speed) else {
        return BURST.to_owned();
    };
    let written = drive::gigabytes(record, probe.written_bytes);
    format!("The disk was last probed after {written} GB had been written. {BURST}")
}

fn disk_speed(record: &Record, drift: f64) -> Option<String> {
    let each = drive::probed_megabytes(record)?.widened(drift).quantity(" MB/s");
    Some(match record.devices {
        1 => format!("Three replicas share the disk. Its unsynced speed, for each: {each}."),
        2 => format!("Two replicas share a disk. The disks' unsynced speed per replica: {each}."),
        _ => format!("Each replica has its own disk. The slowest one's unsynced speed: {each}."),
    })
}

/// Formats the table's title from the shortest run, the fewest bytes written and the fewest rolls
/// among `peaks`.
fn title(peaks: &[Peak]) -> Option<String> {
    let least = |of: fn(&Peak) -> f64| peaks.iter().map(of).reduce(f64::min).map(number);
    let segment_bytes = peaks.iter().filter_map(|peak| peak.segment_bytes).min();
    Some(format!(
        "Maximum throughput with acks=all for {} s, which wrote at least {} GB and rolled each \
         log {} times{}",
        least(|peak| peak.run_s)?,
        least(|peak| peak.written_bytes / 1e9)?,
        least(|peak| peak.rolls)?,
        segment_bytes
            .map(|bytes| format!(", with segments of {}", show_size(bytes)))
            .unwrap_or_default(),
    ))
}

/// Formats the rate that the page cache accepts until it is full, if that is clearly above its
/// throughput.
fn intake(record: &Record, findings: &Findings) -> Option<String> {
    let peak = findings.peak(DurabilityMode::PageCache)?;
    if record.write_back_s.is_empty() {
        return Some("The page cache's throughput does not include its write-back.".to_owned());
    }
    let intake = peak.intake_megabytes_per_s?;
    let offered = record.plan.page_cache_per_s.map(|rate| f64::from(rate) * RECORD_BYTES / 1e6);
    let offered =
        offered.map(|rate| format!(" of {} MB/s offered", number(rate))).unwrap_or_default();
    (intake.value() > INTAKE_NOTED * findings.usual_maximum(peak.mode)?.value()).then(|| {
        format!("Until it is full, the page cache takes {}{offered}.", intake.quantity(" MB/s"))
    })
}

/// Formats the two most frequent bottlenecks, as in `disk in 4 of 6 rounds (drive bandwidth),
/// broker CPU in 2`. The brackets hold the exact name of the bottleneck that the summary describes.
fn limits(peak: &Peak) -> Entry {
    let mut clauses: Vec<String> =
        peak.tally().iter().take(2).map(|(limit, count)| format!("{limit} in {count}")).collect();
    let Some(first) = clauses.first_mut() else { return Entry::Missing };
    *first += &format!(" of {}", counted(peak.rounds.len(), "round"));
    if let Some((_, decision)) = peak.typical() {
        let name = decision.limits.first().map(|row| in_words(row.name));
        first.extend(name.filter(|name| name != decision.label).map(|name| format!(" ({name})")));
    }
    Entry::Text(clauses.join(", "))
}

fn shares(rounds: &[(Round, Decision)], drift: f64) -> [Entry; 6] {
    let percent = |share: fn(&Round) -> Option<f64>| {
        let percents: Vec<_> =
            rounds.iter().map(|(round, _)| Some(100.0 * share(round)?)).collect();
        Entry::from(Figure::of(&percents).map(|figure| figure.widened(drift)))
    };
    let syncing = rounds.first().and_then(|(round, _)| round.cycle.syncing);
    [
        percent(|round| round.usage.broker_thread),
        percent(|round| round.driver_thread),
        percent(|round| round.usage.brokers),
        percent(|round| round.usage.load_generator),
        syncing.map_or(Entry::Missing, |share| Entry::Text(number(100.0 * share))),
        percent(|round| round.machine_cpus),
    ]
}
