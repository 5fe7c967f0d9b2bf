//! The findings of a survey with a need.

use super::{WIDTH, labelled, untested};
use crate::config::units::show_size;
use crate::report::document::{Block, Table};
use crate::results::stalls::Cause;
use crate::survey::need::Outcome;
use crate::survey::questions::verdict::{rebuild_text, sentence};
use crate::survey::questions::{drive, mode_label, preset};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, ModeVerdict, Summary, UnbrokenRun, Verdict, number};
use crate::types::cold::ColdSort;

pub(super) fn findings(survey: &Survey, summary: &Summary, verdict: &Verdict) -> Vec<Block> {
    let mut modes = Vec::from_iter(&verdict.modes);
    modes.cold_sort_by_key(|it| {
        (!verdict.need.is_decided_by(&it.durability), it.outcome != verdict.outcome)
    });
    let deciding = modes.first().copied().filter(|it| verdict.need.is_decided_by(&it.durability));
    let mut top = vec![Block::Headline(summary.conclusion.clone())];
    top.extend(
        deciding
            .map(sentence)
            .into_iter()
            .chain(drive::slowdown(&survey.record))
            .map(Block::Paragraph),
    );
    let run = deciding.and_then(|it| it.run.as_ref());
    let open = run.filter(|_| verdict.outcome != Outcome::Fails);
    let rebuild = deciding.filter(|it| it.during_rebuild.is_some());
    let missed = |it: &UnbrokenRun| {
        format!("a stall rarer than one in {:.0} s may have been missed", it.rarest_stall_s)
    };
    let rolls = |it: &UnbrokenRun| {
        (it.deletions_per_log < 1.0).then(|| "retention: the logs grew too slowly".to_owned())
    };
    let command =
        preset::command(&survey.record, WIDTH).filter(|_| verdict.outcome == Outcome::Fails);
    let offer = "the command below tries the preset fast, with the same guarantees";
    let mut bottom = vec![labelled(vec![
        ("Cause", run.and_then(cause)),
        ("Try", deciding.and_then(|it| it.advice.clone())),
        ("Crossed", run.map(crossed)),
        ("Rebuild", rebuild.map(|it| format!("while a replica is copied: {}", rebuild_text(it)))),
        ("Drive", drive::speeds(&survey.record)),
        ("Untested", open.map(missed)),
        ("", open.and_then(rolls)),
        ("", open.and_then(|_| untested(survey))),
        ("Fast", command.as_ref().map(|_| offer.to_owned()).or_else(|| preset::gain(survey))),
    ])];
    bottom.extend(command.map(Block::Verbatim));
    vec![Block::group(top), table(summary, verdict, &modes).into(), Block::group(bottom)]
}

fn table(summary: &Summary, verdict: &Verdict, modes: &[&ModeVerdict]) -> Table {
    let late =
        verdict.need.p99_ms.map(|ms| format!("% over {ms} ms\n(1 allowed)")).unwrap_or_default();
    let mut table = Table::new(&[""]).words(&[""]).numbers(&[
        "ran,\ns",
        &late,
        "p99,\nms",
        "worst,\nms",
        "most\nMB/s",
    ]);
    for mode in modes.iter().filter(|it| it.run.is_some() || it.p99_ms.is_some()) {
        let (label, run) = (mode_label(&mode.durability), mode.run.as_ref());
        let is_brief = run.is_some() && !verdict.need.is_decided_by(&mode.durability);
        let late =
            run.and_then(|it| it.late_percent).map(|it| match it.range.filter(|_| !is_brief) {
                Some((low, high)) => {
                    format!("{} ({}-{})", number(it.median), number(low), number(high))
                }
                None => number(it.median),
            });
        table.push([
            Some(label.to_owned()),
            Some(if is_brief { "brief look" } else { mode.outcome.name() }.to_owned()),
            run.map(|it| format!("{:.0}", it.measured_s)),
            Some(late.unwrap_or_default()),
            mode.p99_ms.map(|it| number(it.median)),
            run.map(|it| number(it.worst_ms)),
            summary.entry("throughput", label, "MB/s").and_then(Entry::short),
        ]);
    }
    table
}

fn cause(run: &UnbrokenRun) -> Option<String> {
    run.late_percent.filter(|it| it.median > 0.0)?;
    Some(match (&run.cause, &run.slowest_stage) {
        (Some(cause), _) => format!("of most late records: {}", Cause::named(cause).label()),
        (None, Some(stage)) => format!("no stalls, but the usual latency: mostly {stage}"),
        (None, None) => "no stalls, but the usual latency".to_owned(),
    })
}

fn crossed(run: &UnbrokenRun) -> String {
    let scaled = format!("; segments scaled down to {}", show_size(run.segment_bytes));
    format!(
        "{} GB; {:.0} rolls, {:.0} deletions a log{}",
        number(run.written_bytes / 1e9),
        run.rolls_per_log.floor(),
        run.deletions_per_log.floor(),
        if run.has_scaled_segments { &scaled } else { "" },
    )
}
