//! Builds the summary of a survey without `--need`.

use super::doubts::Doubts;
use super::lines::{self, Line, stacked};
use super::{busy, modes};
use crate::analysis::report::document::Block;
use crate::harness::machine::other_work;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{DirectDsync, Fsync};
use crate::runtime::measure::warning::Severity;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::fsync_cost::{Certainty, FsyncCost};
use crate::studies::shared::findings::latency::{Load, Writer};
use crate::studies::shared::questions::isr::min_isr_lines;
use crate::studies::shared::questions::{cautions, drive, rate_text, throughput};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;

const NEXT: [&str; 2] = [
    "test your own load: repeat with --need RATE --p99 TIME",
    "compare another drive at these loads: add --rates-from THIS_SURVEY",
];
const LONGER: &str = "decide fsync's cost: repeat on a quiet host with a larger --budget";
const MORE_BYTES: &str = "for more certain values, repeat with a larger --max-write";
const PLAIN_WRITES_COST_MORE: &str =
    " That is a separate test, and not a part of the brokers' cost.";

pub(super) fn answer(survey: &Survey, findings: &Findings) -> (Vec<Block>, Vec<Line>) {
    let (table, doubts) = modes::table(survey, findings);
    let mut tested = vec![lines::brokers(survey)];
    if survey.record.modes.iter().any(|mode| mode == DirectDsync.name()) {
        tested.push("O_DIRECT is used with O_DSYNC, which syncs each write".to_owned());
    }
    let mut lines = vec![("Tested", stacked(tested)), ("Limit", limit(findings))];
    match findings.peak(Fsync).and_then(|peak| Some((peak, peak.usage()?))) {
        Some((peak, usage)) => {
            let is_rough = throughput::doubts_cpu_time(peak, findings.drift);
            lines.extend(busy::lines(survey, &usage, Fsync.name(), is_rough));
        }
        None => lines.push(("Drive", drive::speeds(&survey.record))),
    }
    lines.extend([
        ("Fast", fast(survey, findings)),
        ("Slow", drive::slow_drives(&survey.record)),
        lines::burst(survey, None),
        lines::unusual(survey),
        ("Min ISR", outage(survey, findings)),
        ("Long run", long_run(findings)),
        ("Untested", lines::untested_flushes(survey)),
        ("Next", next_steps(survey, findings, doubts)),
    ]);
    (vec![Block::group(cost(survey, findings)), table.into()], lines)
}

/// Describes what fsync adds at `rate`, or why that is not known.
fn added_by_fsync(cost: FsyncCost, rate: &str) -> String {
    let [added, synced, cached] =
        [cost.synced_ms - cost.cached_ms, cost.synced_ms, cost.cached_ms].map(number);
    let both = format!("{synced} ms with it and {cached} ms without");
    match cost.certainty {
        Certainty::Measured => format!("{added} ms at {rate}"),
        Certainty::Rough => format!("roughly {added} ms at {rate}"),
        Certainty::Undecided => format!("an undecided amount at {rate} ({both}: within the noise)"),
        Certainty::TooFewSlices => {
            format!("an undecided amount at {rate} ({both}: too few measurements)")
        }
        Certainty::Impossible => {
            format!("an unknown amount at {rate} ({both}: an impossible result)")
        }
    }
}

fn cost(survey: &Survey, findings: &Findings) -> Vec<Block> {
    let at_each_load = |writer: Writer| {
        let each = Load::MAIN.into_iter().filter_map(|load| {
            let is_queued = writer != Writer::Bare && findings.is_fsync_waiting_for_cpus(load);
            let caveat = if is_queued { " (mostly waiting for a CPU)" } else { "" };
            let cost = findings.fsync_cost(load, writer)?;
            Some(added_by_fsync(cost, &rate_text(survey, load.slices())) + caveat)
        });
        each.reduce(|first, second| format!("{first} and {second}"))
    };
    let Some(times) = at_each_load(Acks::All.into()) else { return Vec::new() };
    let mut blocks = vec![Block::Headline(format!("fsync adds {times} to the p50 of acks=all."))];
    let costs_plain_writes_more = Load::MAIN.into_iter().any(|load| {
        let added = |writer| findings.fsync_cost(load, writer)?.added_ms();
        added(Writer::Bare).zip(added(Acks::All.into())).is_some_and(|(plain, own)| plain > own)
    });
    let remark = if costs_plain_writes_more { PLAIN_WRITES_COST_MORE } else { "" };
    blocks.extend(at_each_load(Writer::Bare).map(|times| {
        Block::Paragraph(format!("To plain file writes, without brokers, it adds {times}.{remark}"))
    }));
    blocks
}

/// Returns the next steps. Those that would improve this survey's own values come first.
fn next_steps(survey: &Survey, findings: &Findings, doubts: Doubts) -> Option<String> {
    // On a RAM disk, or on a volume that syncs every write, the modes do not differ however large
    // the budget is.
    let mut warnings = cautions::of_modes(survey).into_iter();
    let may_differ = warnings.all(|warning| warning.severity != Severity::OtherMode);
    let mut costs =
        Load::MAIN.into_iter().filter_map(|load| findings.fsync_cost(load, Acks::All.into()));
    let longer = (may_differ && costs.any(|cost| cost.added_ms().is_none())).then_some(LONGER);
    let wait = (!survey.record.drive.other_work.is_empty()).then_some(other_work::ADVICE);
    let repeats = [wait, longer, doubts.has_write_cap.then_some(MORE_BYTES)];
    stacked(repeats.into_iter().flatten().chain(NEXT).take(NEXT.len()).map(str::to_owned))
}

/// Says what the preset `fast` reached, if the survey compared it with the defaults.
fn fast(survey: &Survey, findings: &Findings) -> Option<String> {
    Some(format!(
        "with --set\u{a0}preset=fast, fsync's p50 at {} was {} ms instead of {} ms; repeat with \
         that flag to measure its maximum",
        rate_text(survey, Part::Preset),
        findings.presets.fast?.in_words(),
        findings.presets.default?.in_words()
    ))
}

fn limit(findings: &Findings) -> Option<String> {
    let peak = findings.peak(Fsync)?;
    let words = peak.typical()?.1.sentence.as_ref()?;
    let load = format!("fsync's maximum, {} MB/s", peak.megabytes_per_s?.in_words());
    Some(lines::limit_at(words, &load))
}

fn outage(survey: &Survey, findings: &Findings) -> Option<String> {
    min_isr_lines(&findings.outages, survey.record.outage())
}

fn long_run(findings: &Findings) -> Option<String> {
    findings.steady.as_ref().map(|steady| {
        let state = if steady.doubt.is_some() { "not yet steady" } else { "steady" };
        let rate = steady.megabytes_per_s.in_words();
        format!(
            "fsync sustains {rate} MB/s after {} s and {} GB: {state}",
            steady.seconds,
            number(steady.gigabytes)
        )
    })
}
