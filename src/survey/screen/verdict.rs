//! The screen of a survey with a need.

use super::{WIDTH, labelled, unmeasured_rolls, untested};
use crate::config::units::show_size;
use crate::report::document::{Block, Entry, Table};
use crate::report::stalls::{pauses_text, shares_text};
use crate::results::stalls::Cause;
use crate::survey::bottleneck::Bottleneck;
use crate::survey::figure::Figure;
use crate::survey::findings::verdict::{ModeVerdict, UnbrokenRun, Verdict};
use crate::survey::need::Outcome;
use crate::survey::questions::verdict::{rebuild_text, sentence};
use crate::survey::questions::{drive, preset, system};
use crate::survey::stored::Survey;
use crate::survey::summary::{Summary, number};
use crate::survey::system::System;
use crate::survey::workloads::{Part, mode_named};
use crate::types::cold::ColdSort;

/// Leaves out the `dropped` lines that matter least, all of which the page has.
pub(super) fn findings(
    survey: &Survey,
    summary: &Summary,
    verdict: &Verdict,
    dropped: usize,
) -> Vec<Block> {
    let record = &survey.record;
    let mut modes = Vec::from_iter(&verdict.modes);
    modes.cold_sort_by_key(|mode| {
        (!verdict.need.is_decided_by(&mode.durability), mode.outcome != verdict.outcome)
    });
    let deciding =
        modes.first().copied().filter(|mode| verdict.need.is_decided_by(&mode.durability));
    let mut top = vec![Block::Headline(summary.conclusion.clone())];
    top.extend(
        deciding.and_then(|mode| system::against_control(verdict, mode)).map(Block::paragraph),
    );
    top.extend(
        deciding
            .map(|mode| sentence(record, Part::Need, mode))
            .into_iter()
            .chain(drive::slowdown(&survey.record))
            .map(Block::Paragraph),
    );
    let run = deciding.and_then(|mode| mode.run.as_ref());
    let open = run.filter(|_| verdict.outcome != Outcome::Fails);
    let rebuild = deciding.filter(|mode| mode.during_rebuild.is_some());
    let missed = |run: &UnbrokenRun| {
        format!("a stall rarer than one in {:.0} s may have been missed", run.rarest_stall_s)
    };
    let retention = |run: &UnbrokenRun| {
        (run.deletions_per_log.or(run.rolls_per_log)? < 1.0)
            .then(|| "retention: the logs grew too slowly".to_owned())
    };
    let bottleneck = run.and_then(|run| run.bottleneck);
    let pauses = run.and_then(|run| run.pauses);
    let rolls = run
        .and_then(|run| run.rolls.as_ref())
        .filter(|rolls| open.is_some() || rolls.is_shrunken());
    let command = preset::command(&survey.record, WIDTH).filter(|_| {
        verdict.outcome == Outcome::Fails && bottleneck.is_none_or(Bottleneck::is_eased_by_fast)
    });
    let offer = "the command below tries the preset fast, with the same guarantees";
    let (is_own, is_existing) =
        (record.system() == System::Ackmark, record.system() == System::Existing);
    let unseen = "the cluster's drives, segment rolls, write-back and other load";
    let of_cluster = crate::survey::cluster::lines(survey).into_iter();
    let mut lines = Vec::from_iter(of_cluster.map(|(label, text)| (label, Some(text))));
    lines.extend([
        ("Cause", run.and_then(|run| cause(run, is_existing))),
        (
            if is_existing { "Driver" } else { "Machine" },
            pauses.map(|cost| pauses_text(cost, "")).filter(|_| dropped < 5),
        ),
        ("Try", deciding.and_then(|mode| mode.advice.clone())),
        ("Client", system::producers(survey).filter(|_| !is_own)),
        ("Wrote", run.map(written).filter(|_| dropped < 4)),
        ("Rolls", rolls.and_then(unmeasured_rolls)),
        (
            "Rebuild",
            rebuild.map(|mode| format!("while a replica is copied: {}", rebuild_text(mode))),
        ),
        (
            "Load",
            drive_load(survey, verdict).filter(|_| !is_existing && (dropped < 3 || open.is_none())),
        ),
        ("Drive", drive::speeds(&survey.record)),
        ("Slow", drive::slow_drives(&survey.record)),
        ("Untested", open.map(missed)),
        ("", open.and_then(retention).filter(|_| dropped < 5)),
        ("", open.and_then(|_| untested(survey)).filter(|_| dropped < 2)),
        ("Not seen", run.filter(|_| is_existing).map(|_| unseen.to_owned())),
        (
            "Fast",
            command
                .as_ref()
                .map(|_| offer.to_owned())
                .or_else(|| preset::gain(survey, &summary.findings.presets)),
        ),
    ]);
    let mut bottom = vec![labelled(lines)];
    bottom.extend(command.map(Block::Verbatim));
    if is_own {
        bottom.extend(for_kafka(survey, dropped > 0));
    }
    vec![Block::group(top), table(survey, summary, verdict, &modes).into(), Block::group(bottom)]
}

/// Says that a verdict on ackmark's brokers is none on Kafka, and how to get that.
fn for_kafka(survey: &Survey, is_brief: bool) -> Vec<Block> {
    let short =
        if survey.is_on_hosts() { "use `ackmark drive --need`" } else { "add --system kafka" };
    match system::kafka_command(survey, WIDTH).filter(|_| !is_brief) {
        Some(command) => vec![
            Block::paragraph(
                "This shows what the machine allows, on ackmark's brokers. For Apache Kafka:",
            ),
            Block::Verbatim(command),
        ],
        None => vec![Block::paragraph(format!(
            "This shows what the machine allows. For Kafka, {short}."
        ))],
    }
}

fn table(survey: &Survey, summary: &Summary, verdict: &Verdict, modes: &[&ModeVerdict]) -> Table {
    let late =
        verdict.need.p99_ms.map(|ms| format!("% over {ms} ms\n(1 allowed)")).unwrap_or_default();
    let headings = ["ran,\ns", &late, "p99,\nms", "worst,\nms", "flat out,\nMB/s"];
    // Only ackmark's brokers are also run at full speed.
    let columns = headings.len() - usize::from(verdict.need.system != System::Ackmark);
    let mut table = Table::new(&[""]).words(&[""]).numbers(&headings[..columns]);
    let mut shown = Vec::new();
    let controls = verdict.control.iter().map(|mode| (Part::Control, mode));
    let rows = modes.iter().map(|mode| (Part::Need, *mode)).chain(controls);
    for (part, mode) in rows.filter(|(_, mode)| mode.run.is_some() || mode.p99_ms.is_some()) {
        let run = mode.run.as_ref();
        let is_brief = run.is_some() && !verdict.need.is_decided_by(&mode.durability);
        let late = run.and_then(|run| run.late_percent).map(|percent| Entry {
            aside: if is_brief { String::new() } else { Figure::from(percent).range_text() },
            ..number(percent.value).into()
        });
        let worst = run.filter(|run| run.worst_ms > 0.0).and_then(|run| {
            Some(Figure {
                lower_bound: run.unanswered_percent > 0.0,
                ..Figure::of(&[Some(run.worst_ms)])?
            })
        });
        let peak = mode_named(&mode.durability)
            .and_then(|mode| summary.findings.peak(mode)?.megabytes_per_s);
        // The outcome already says if the load did not run as asked.
        let figures = [mode.p99().map(|p99| p99.marked_if(false)), worst, peak];
        shown.extend(figures.into_iter().flatten());
        let first = [
            system::label(&survey.record, part, &mode.durability).into(),
            if is_brief { "brief look" } else { mode.outcome.name() }.into(),
            run.map(|run| format!("{:.0}", run.measured_s)).into(),
            late.unwrap_or_default(),
        ];
        table.push(
            first
                .into_iter()
                .chain(figures.map(|figure| figure.map(Figure::text).into()))
                .take(2 + columns),
        );
    }
    let control = verdict
        .control
        .first()
        .map(|_| format!("{}; the control is ackmark's brokers", system::name(&survey.record)));
    table.with_note(
        Vec::from_iter(control.into_iter().chain(Figure::legend(&shown).map(str::to_owned)))
            .join("; "),
    )
}

/// What the need amounts to on a drive that replicas share.
fn drive_load(survey: &Survey, verdict: &Verdict) -> Option<String> {
    let (copies, bytes_per_s) = (survey.record.copies(), verdict.need.bytes_per_s);
    let (each, sum) = (number(bytes_per_s / 1e6), drive::megabytes(&survey.record, bytes_per_s));
    (copies > 1).then(|| format!("{copies} copies of {each} MB/s are {sum} MB/s on one drive"))
}

/// The late records' shares if stalls are the bottleneck, and otherwise its name.
fn cause(run: &UnbrokenRun, is_existing: bool) -> Option<String> {
    if is_existing && run.bottleneck == Some(Bottleneck::Stalls(Cause::Unknown)) {
        return Some("stalls, whose cause a client cannot see".to_owned());
    }
    let is_stalls = run.shares.main_cause().map(Bottleneck::Stalls) == run.bottleneck;
    shares_text(&run.shares).filter(|_| is_stalls).or_else(|| run.bottleneck.map(Bottleneck::words))
}

fn written(run: &UnbrokenRun) -> String {
    let gigabytes = number(run.written_bytes / 1e9);
    let Some((segment_bytes, rolls)) = run.segment_bytes.zip(run.rolls_per_log) else {
        return format!("{gigabytes} GB over all replicas");
    };
    let deletions =
        run.deletions_per_log.map(|count| format!(" and {:.0} deletions", count.floor()));
    format!(
        "{gigabytes} GB in segments of {}; {:.0} rolls{} a log",
        show_size(segment_bytes),
        rolls.floor(),
        deletions.unwrap_or_default()
    )
}
