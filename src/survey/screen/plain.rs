//! The screen of a survey without a need.

use super::lines::{self, Line, stacked};
use super::{busy, modes};
use crate::analysis::report::document::Block;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{DirectDsync, Fsync, PageCache};
use crate::survey::findings::Findings;
use crate::survey::findings::latency::{Load, Writer};
use crate::survey::questions::isr::min_isr_lines;
use crate::survey::questions::{drive, loaded_linger, rate_text};
use crate::survey::stored::Survey;
use crate::survey::summary::number;
use crate::survey::workloads::Part;

const NEXT: [&str; 2] = [
    "test your own load: repeat with --need RATE --p99 TIME",
    "compare another drive at these loads: add --rates-from THIS_SURVEY",
];

pub(super) fn answer(survey: &Survey, findings: &Findings) -> (Vec<Block>, Vec<Line>) {
    let table = modes::table(survey, findings);
    let mut tested = vec![lines::brokers(survey)];
    if survey.record.modes.iter().any(|mode| mode == DirectDsync.name()) {
        tested.push("O_DIRECT is with O_DSYNC, which syncs each write".to_owned());
    }
    if let Some(linger) = loaded_linger(survey).filter(|_| survey.result(Part::Half).is_some()) {
        let rate = rate_text(survey, Part::Half);
        tested.push(format!("at {rate}, the times include up to {linger} of linger"));
    }
    let mut lines = vec![("Tested", stacked(tested)), ("Limit", limit(findings))];
    match findings.peak(Fsync).and_then(|peak| peak.typical()) {
        Some((round, _)) => lines.extend(busy::lines(survey, &round.usage)),
        None => lines.push(("Drive", drive::speeds(&survey.record))),
    }
    lines.extend([
        ("Slow", drive::slow_drives(&survey.record)),
        lines::burst(survey, None),
        lines::unusual(survey),
        ("Min ISR", outage(survey, findings)),
        ("Long run", long_run(findings)),
        ("Untested", lines::untested_flushes(survey)),
        ("Next", stacked(NEXT.map(str::to_owned))),
    ]);
    (vec![Block::group(cost(survey, findings)), table.into()], lines)
}

/// What fsync adds to the p50 of `writer`.
fn added_by_fsync(findings: &Findings, load: Load, writer: Writer) -> Option<String> {
    let p50 = |mode| findings.latency(load, mode, writer)?.p50;
    let synced = p50(Fsync)?;
    let cached = p50(PageCache)?;
    let ms = synced.value() - cached.value();
    match (ms > 0.0, synced.too_noisy || cached.too_noisy) {
        (true, false) => Some(format!("{} ms", number(ms))),
        (true, true) => Some(format!("roughly {} ms", number(ms))),
        (false, false) => Some("nothing".to_owned()),
        (false, true) => None,
    }
}

fn cost(survey: &Survey, findings: &Findings) -> Vec<Block> {
    let at_each_load = |writer: Writer| {
        let each = Load::MAIN.into_iter().filter_map(|load| {
            let is_queued = writer != Writer::Bare && findings.is_fsync_waiting_for_cpus(load);
            let caveat = if is_queued { " (mostly waiting for a CPU)" } else { "" };
            Some(format!(
                "{} at {}{caveat}",
                added_by_fsync(findings, load, writer)?,
                rate_text(survey, load.slices())
            ))
        });
        each.reduce(|first, second| format!("{first} and {second}"))
    };
    let Some(times) = at_each_load(Acks::All.into()) else { return Vec::new() };
    let mut blocks = vec![Block::Headline(format!("fsync adds {times} to the p50 of acks=all."))];
    blocks.extend(at_each_load(Writer::Bare).map(|times| {
        Block::Paragraph(format!("To plain file writes, without brokers, it adds {times}."))
    }));
    blocks
}

fn limit(findings: &Findings) -> Option<String> {
    let peak = findings.peak(Fsync)?;
    let words = peak.typical()?.1.sentence.as_ref()?;
    Some(format!("at fsync's maximum of {} MB/s, {words}", peak.megabytes_per_s?.in_words()))
}

fn outage(survey: &Survey, findings: &Findings) -> Option<String> {
    min_isr_lines(&findings.outages, survey.record.outage())
}

fn long_run(findings: &Findings) -> Option<String> {
    findings.steady.as_ref().map(|steady| {
        let state = if steady.doubt.is_some() { "not yet steady" } else { "steady" };
        let rate = steady.megabytes_per_s.in_words();
        format!(
            "fsync carries {rate} MB/s after {} s and {} GB: {state}",
            steady.seconds,
            number(steady.gigabytes)
        )
    })
}
