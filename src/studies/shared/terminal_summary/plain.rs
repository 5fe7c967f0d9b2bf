//! Builds the summary of a survey without `--need`.

use super::doubts::Doubts;
use super::lines::{self, Line, stacked};
use super::{busy, decision, modes};
use crate::analysis::report::document::Block;
use crate::harness::machine::other_work;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::Fsync;
use crate::runtime::measure::warning::Severity;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::questions::isr::min_isr_lines;
use crate::studies::shared::questions::{cautions, drive, throughput};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;

const NEXT: [&str; 2] = [
    "test your own load: repeat with --need RATE --p99 TIME",
    "compare another drive at these loads: add --rates-from THIS_SURVEY",
];
const LONGER: &str = "decide fsync's cost: repeat on a quiet host with a larger --budget";
const MORE_BYTES: &str = "for more certain values, repeat with a larger --max-write";

/// A part of the summary that is left to the report if the summary would be too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    SecondStep,
    Cpus,
    PlainWrites,
    LimitEvidence,
    Drive,
    Untested,
    /// The table's rows for `acks=1`.
    LeaderRows,
    /// The machine's unusual settings, which can be the cause of a difference between the modes.
    Unusual,
    /// All but the first of the warnings under each label.
    FurtherWarnings,
    Limit,
    Disk,
    Table,
}

impl Cut {
    /// The parts, from the one that matters least to the decision.
    pub(super) const IN_ORDER: [Cut; 12] = [
        Cut::SecondStep,
        Cut::Cpus,
        Cut::PlainWrites,
        Cut::LimitEvidence,
        Cut::Drive,
        Cut::Untested,
        Cut::LeaderRows,
        Cut::Unusual,
        Cut::FurtherWarnings,
        Cut::Limit,
        Cut::Disk,
        Cut::Table,
    ];
}

/// Returns the summary without its `cuts`.
pub(super) fn answer(
    survey: &Survey,
    findings: &Findings,
    cuts: &[Cut],
) -> (Vec<Block>, Vec<Line>) {
    let (table, doubts) = modes::table(survey, findings, cuts);
    let mut opening = decision::blocks(survey, findings);
    if !cuts.contains(&Cut::PlainWrites) {
        opening.extend(
            decision::plain_writes(survey, findings).map(lines::ended).map(Block::Paragraph),
        );
    }
    let limit = limit(findings, !cuts.contains(&Cut::LimitEvidence));
    let mut lines = vec![
        ("Tested", Some(lines::brokers(survey))),
        ("Limit", limit.filter(|_| !cuts.contains(&Cut::Limit))),
    ];
    let is_kept = |(cut, _): &(Option<Cut>, Line)| cut.is_none_or(|cut| !cuts.contains(&cut));
    lines.extend(
        conditions(survey, findings, cuts).into_iter().filter(is_kept).map(|(_, line)| line),
    );
    let steps = if cuts.contains(&Cut::SecondStep) { 1 } else { NEXT.len() };
    lines.push(("Next", stacked(next_steps(survey, findings, doubts).take(steps))));
    let mut blocks = vec![Block::group(opening)];
    if !cuts.contains(&Cut::Table) {
        blocks.push(table.into());
    }
    (blocks, lines)
}

/// Returns the stacked `warnings`, or only the first if the others are among the `cuts`.
pub(super) fn folded(warnings: Option<String>, cuts: &[Cut]) -> Option<String> {
    let warnings = warnings?;
    match warnings.split_once('\n').filter(|_| cuts.contains(&Cut::FurtherWarnings)) {
        Some((first, _)) => Some(format!("{first} More are in the details")),
        None => Some(warnings),
    }
}

/// Returns the lines that only the report has: the summary's `cuts`, and the outage.
pub(super) fn details(survey: &Survey, findings: &Findings, cuts: &[Cut]) -> Vec<Line> {
    let of_limit = if cuts.contains(&Cut::Limit) { Cut::Limit } else { Cut::LimitEvidence };
    let mut all = vec![
        (Some(Cut::PlainWrites), ("No broker", decision::plain_writes(survey, findings))),
        (Some(Cut::Disk), ("Disk", lines::disks(survey))),
        (Some(of_limit), ("Limit", limit(findings, true))),
        (Some(Cut::FurtherWarnings), ("Slow", drive::slow_drives(&survey.record))),
    ];
    all.extend(conditions(survey, findings, cuts));
    all.retain(|(cut, _)| cut.is_some_and(|cut| cuts.contains(&cut)));
    let outage = ("Min ISR", min_isr_lines(&findings.outages, survey.record.outage()));
    all.into_iter().map(|(_, line)| line).chain([outage]).collect()
}

/// Returns the lines on the machine during the survey, each with the cut that removes it.
fn conditions(survey: &Survey, findings: &Findings, cuts: &[Cut]) -> Vec<(Option<Cut>, Line)> {
    let mut lines = Vec::new();
    match findings.peak(Fsync).and_then(|peak| Some((peak, peak.usage()?))) {
        Some((peak, usage)) => {
            let is_rough = throughput::doubts_cpu_time(peak, findings.drift);
            // The line on the CPUs comes first, and those on the disk and the network follow.
            let own = [Cut::Cpus, Cut::Drive, Cut::Drive].map(Some);
            lines.extend(own.into_iter().zip(busy::lines(survey, &usage, Fsync.name(), is_rough)));
        }
        None => lines.push((Some(Cut::Drive), ("Drive", drive::speeds(&survey.record)))),
    }
    lines.extend([
        (None, ("Slow", folded(drive::slow_drives(&survey.record), cuts))),
        (None, lines::burst(survey, None)),
        (Some(Cut::Unusual), lines::unusual(survey)),
        (None, ("Long run", long_run(findings))),
        (Some(Cut::Untested), ("Untested", lines::untested_flushes(survey))),
    ]);
    lines
}

/// Yields the next steps. Those that would improve this survey's own values come first.
fn next_steps(
    survey: &Survey,
    findings: &Findings,
    doubts: Doubts,
) -> impl Iterator<Item = String> {
    // On a RAM disk, or on a volume that syncs every write, the modes do not differ however large
    // the budget is.
    let mut warnings = cautions::of_modes(survey).into_iter();
    let may_differ = warnings.all(|warning| warning.severity != Severity::OtherMode);
    let mut costs =
        Load::MAIN.into_iter().filter_map(|load| findings.fsync_cost(load, Acks::All.into()));
    let longer = (may_differ && costs.any(|cost| cost.added_ms().is_none())).then_some(LONGER);
    let wait = (!survey.record.drive.other_work.is_empty()).then_some(other_work::ADVICE);
    let repeats = [wait, longer, doubts.has_write_cap.then_some(MORE_BYTES)];
    repeats.into_iter().flatten().chain(NEXT).map(str::to_owned)
}

/// Names what limited fsync's maximum, and gives the evidence if `is_whole` is set.
fn limit(findings: &Findings, is_whole: bool) -> Option<String> {
    let words = findings.peak(Fsync)?.typical()?.1.sentence.as_ref()?;
    let load = format!("fsync's maximum, {} MB/s", findings.usual_maximum(Fsync)?.in_words());
    Some(lines::limit_at(if is_whole { words } else { lines::split_limit(words).0 }, &load))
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
