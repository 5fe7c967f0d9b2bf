//! The screen of a survey with a need.

use super::{WIDTH, labelled, unmeasured_rolls, untested};
use crate::config::units::show_size;
use crate::report::document::{Block, Entry, Table};
use crate::survey::bottleneck::Bottleneck;
use crate::survey::figure::Figure;
use crate::survey::findings::verdict::{ModeVerdict, UnbrokenRun, Verdict};
use crate::survey::need::Outcome;
use crate::survey::questions::verdict::{rebuild_text, sentence};
use crate::survey::questions::{drive, mode_label, preset};
use crate::survey::stored::Survey;
use crate::survey::summary::{Summary, number};
use crate::survey::workloads::mode_named;
use crate::types::cold::ColdSort;

pub(super) fn findings(survey: &Survey, summary: &Summary, verdict: &Verdict) -> Vec<Block> {
    let mut modes = Vec::from_iter(&verdict.modes);
    modes.cold_sort_by_key(|mode| {
        (!verdict.need.is_decided_by(&mode.durability), mode.outcome != verdict.outcome)
    });
    let deciding =
        modes.first().copied().filter(|mode| verdict.need.is_decided_by(&mode.durability));
    let mut top = vec![Block::Headline(summary.conclusion.clone())];
    top.extend(
        deciding
            .map(sentence)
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
        (run.deletions_per_log < 1.0).then(|| "retention: the logs grew too slowly".to_owned())
    };
    let bottleneck = run.and_then(|run| run.bottleneck);
    let rolls = run
        .and_then(|run| run.rolls.as_ref())
        .filter(|rolls| open.is_some() || rolls.is_shrunken());
    let command = preset::command(&survey.record, WIDTH).filter(|_| {
        verdict.outcome == Outcome::Fails && bottleneck.is_none_or(Bottleneck::is_eased_by_fast)
    });
    let offer = "the command below tries the preset fast, with the same guarantees";
    let mut bottom = vec![labelled(vec![
        ("Cause", bottleneck.map(Bottleneck::words)),
        ("Try", deciding.and_then(|mode| mode.advice.clone())),
        ("Wrote", run.map(written)),
        ("Rolls", rolls.and_then(unmeasured_rolls)),
        (
            "Rebuild",
            rebuild.map(|mode| format!("while a replica is copied: {}", rebuild_text(mode))),
        ),
        ("Load", drive_load(survey, verdict)),
        ("Drive", drive::speeds(&survey.record)),
        ("Slow", drive::slow_drives(&survey.record)),
        ("Untested", open.map(missed)),
        ("", open.and_then(retention)),
        ("", open.and_then(|_| untested(survey))),
        (
            "Fast",
            command
                .as_ref()
                .map(|_| offer.to_owned())
                .or_else(|| preset::gain(survey, &summary.findings.presets)),
        ),
    ])];
    bottom.extend(command.map(Block::Verbatim));
    vec![Block::group(top), table(survey, summary, verdict, &modes).into(), Block::group(bottom)]
}

fn table(survey: &Survey, summary: &Summary, verdict: &Verdict, modes: &[&ModeVerdict]) -> Table {
    let late =
        verdict.need.p99_ms.map(|ms| format!("% over {ms} ms\n(1 allowed)")).unwrap_or_default();
    let mut table = Table::new(&[""]).words(&[""]).numbers(&[
        "ran,\ns",
        &late,
        "p99,\nms",
        "worst,\nms",
        "flat out,\nMB/s",
    ]);
    let mut shown = Vec::new();
    for mode in modes.iter().filter(|mode| mode.run.is_some() || mode.p99_ms.is_some()) {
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
        let figures = [mode.p99(survey).map(|p99| p99.marked_if(false)), worst, peak];
        shown.extend(figures.into_iter().flatten());
        let first = [
            mode_label(&mode.durability).into(),
            if is_brief { "brief look" } else { mode.outcome.name() }.into(),
            run.map(|run| format!("{:.0}", run.measured_s)).into(),
            late.unwrap_or_default(),
        ];
        table.push(first.into_iter().chain(figures.map(|figure| figure.map(Figure::text).into())));
    }
    table.with_note(Vec::from_iter(Figure::legend(&shown)).join("; "))
}

/// What the need amounts to on a drive that replicas share.
fn drive_load(survey: &Survey, verdict: &Verdict) -> Option<String> {
    let (copies, bytes_per_s) = (survey.record.copies(), verdict.need.bytes_per_s);
    let (each, sum) = (number(bytes_per_s / 1e6), drive::megabytes(&survey.record, bytes_per_s));
    (copies > 1).then(|| format!("{copies} copies of {each} MB/s are {sum} MB/s on one drive"))
}

fn written(run: &UnbrokenRun) -> String {
    format!(
        "{} GB in segments of {}; {:.0} rolls and {:.0} deletions a log",
        number(run.written_bytes / 1e9),
        show_size(run.segment_bytes),
        run.rolls_per_log.floor(),
        run.deletions_per_log.floor(),
    )
}
