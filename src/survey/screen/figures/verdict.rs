//! The further figures of a survey with a need.

use super::{WIDTH, labelled, unmeasured_rolls};
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::stalls::{pauses_text, shares_text};
use crate::analysis::results::stalls::Cause;
use crate::config::units::show_size;
use crate::kafka::types::cold::ColdSort;
use crate::survey::cluster;
use crate::survey::figure::Figure;
use crate::survey::findings::verdict::{ModeVerdict, UnbrokenRun, Verdict};
use crate::survey::judge::advice::Change;
use crate::survey::judge::outcome::Reason;
use crate::survey::judge::queues::Queue;
use crate::survey::need::{Need, Outcome};
use crate::survey::questions::verdict::rebuild_text;
use crate::survey::questions::{counted, drive, preset, reasons, system};
use crate::survey::screen::lines::{Line, stacked};
use crate::survey::stored::{Record, Survey};
use crate::survey::summary::{Summary, number};
use crate::survey::workloads::{Part, mode_named};

pub(super) fn findings(survey: &Survey, summary: &Summary, verdict: &Verdict) -> Vec<Block> {
    let record = &survey.record;
    let need = &verdict.need;
    let mut modes = Vec::from_iter(&verdict.modes);
    modes.cold_sort_by_key(|mode| {
        (!need.is_decided_by(&mode.durability), mode.outcome != verdict.outcome)
    });
    let Some(&mode) = modes.first() else { return Vec::new() };
    let top = Vec::from_iter(system::against_control(record, verdict, mode).map(Block::paragraph));
    let mut lines = lines(survey, need, mode);
    lines.push(("Fast", preset::gain(survey, &summary.findings.presets)));
    let mut bottom = vec![labelled(lines)];
    if mode.changes.iter().any(|(change, effect)| *change == Change::Fast && !effect.falls_short())
        && let Some(command) = preset::command(record, WIDTH)
    {
        bottom.push(Block::paragraph("The preset fast keeps the same guarantees:"));
        bottom.push(Block::Verbatim(command));
    }
    if record.profile().has_own_brokers {
        bottom.extend(for_kafka(survey, need));
    }
    vec![Block::group(top), table(survey, summary, verdict, &modes).into(), Block::group(bottom)]
}

/// What stands below the table, for the deciding `mode`.
fn lines(survey: &Survey, need: &Need, mode: &ModeVerdict) -> Vec<Line> {
    let record = &survey.record;
    let profile = survey.record.profile();
    let run = mode.run.as_ref();
    let pauses = run.and_then(|run| Some(pauses_text(run.evidence.pauses?, "")));
    let tried = mode.changes.iter().map(|(change, effect)| {
        format!("{}: {}", reasons::change(record, need, change), reasons::effect(*effect))
    });
    let advice = stacked(tried).or(mode.advice.clone());
    let mut lines = setting(survey);
    lines.extend([
        ("Symptom", run.and_then(|run| cause(run, need))),
        ("Try", advice),
        (if profile.shows_machine { "Machine" } else { "Driver" }, pauses),
    ]);
    let control = run.and_then(|run| run.evidence.control);
    lines.push((
        "No broker",
        control.map(|it| {
            format!(
                "the same writes and syncs had a p99 of {} ms over {} s",
                number(it.p99_ms),
                it.seconds
            )
        }),
    ));
    let rebuild =
        mode.during_rebuild.map(|_| format!("while a replica is copied: {}", rebuild_text(mode)));
    lines.extend([
        ("Consumer", run.map(end_to_end)),
        ("Load", load(record, need)),
        ("Drive", run.and_then(sustained).or_else(|| drive::speeds(record))),
        ("Wrote", run.map(written)),
        ("Rebuild", rebuild),
    ]);
    let Some(run) = run else { return lines };
    let is_open = mode.outcome != Outcome::Fails;
    let rolls = run.evidence.rolls.as_ref().filter(|rolls| is_open || rolls.is_shrunken());
    lines.push(("Rolls", rolls.and_then(unmeasured_rolls)));
    lines.push(("Not seen", is_open.then(|| unseen(record, run))));
    lines
}

/// The cluster and the producers, beyond what every screen says of them.
pub(super) fn setting(survey: &Survey) -> Vec<Line> {
    let mut lines =
        Vec::from_iter(cluster::lines(survey).into_iter().map(|(label, text)| (label, Some(text))));
    lines.retain(|(label, _)| !["Health", "Unloaded"].contains(label));
    lines.push(("Client", system::producers(survey)));
    lines
}

/// What the run cannot have met, beyond the screen's line "Untested".
pub(super) fn unseen(record: &Record, run: &UnbrokenRun) -> String {
    let stalls = format!("a stall rarer than one in {:.0} s", run.rarest_stall_s);
    if !record.profile().shows_machine {
        format!("the cluster's drives, segment rolls, write-back and other load; {stalls}")
    } else if run.deletions_per_log.or(run.rolls_per_log).is_some_and(|count| count < 1.0) {
        format!("{stalls}; retention, since the logs grew too slowly")
    } else {
        stalls
    }
}

/// Says that a verdict on ackmark's brokers is none on Kafka, and how to get that.
fn for_kafka(survey: &Survey, need: &Need) -> Vec<Block> {
    if let Some(command) = system::kafka_command(survey, WIDTH) {
        let is_direct =
            need.durability.iter().filter_map(|name| mode_named(name)).any(|mode| mode.is_direct());
        let lack = if is_direct { ", which has no O_DIRECT" } else { "" };
        let lead = format!("These were ackmark's brokers. For Apache Kafka{lack}:");
        return vec![Block::paragraph(lead), Block::Verbatim(command)];
    }
    Vec::new()
}

fn table(survey: &Survey, summary: &Summary, verdict: &Verdict, modes: &[&ModeVerdict]) -> Table {
    let late = match (verdict.need.p99_ms, verdict.need.end_to_end_p99_ms) {
        (_, Some(_)) => "% over limit\n(range)".to_owned(),
        (Some(ms), None) => format!("% over {ms} ms\n(range)"),
        (None, None) => String::new(),
    };
    let headings = ["ran,\ns", &late, "p99,\nms", "worst,\nms", "most,\nMB/s"];
    // Only ackmark's brokers are also run at full speed.
    let columns = headings.len() - usize::from(!survey.record.profile().has_own_brokers);
    let mut table = Table::new(&[""]).words(&[""]).numbers(&headings[..columns]);
    let mut shown = Vec::new();
    let mut rows = Vec::from_iter(modes.iter().map(|mode| (Part::Need, *mode)));
    if survey.record.profile().has_control {
        rows.extend(verdict.control.iter().map(|mode| (Part::Control, mode)));
        rows.extend(verdict.fast.iter().map(|mode| (Part::Fast, mode)));
    }
    for (part, mode) in
        rows.into_iter().filter(|(_, mode)| mode.run.is_some() || mode.p99_ms.is_some())
    {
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
            if is_brief { "too short" } else { mode.outcome.name() }.into(),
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
fn load(record: &Record, need: &Need) -> Option<String> {
    let copies = record.copies();
    let each = number(need.bytes_per_s / 1e6);
    let sum = drive::megabytes(record, need.bytes_per_s);
    let is_shared = copies > 1 && record.profile().shows_machine;
    (is_shared && !need.setup.producers.compresses())
        .then(|| format!("{copies} copies of {each} MB/s are {sum} MB/s on one drive"))
}

pub(super) fn end_to_end(run: &UnbrokenRun) -> String {
    let of =
        if run.evidence.consumers == Queue::Level { "" } else { ", of the records that it got" };
    match run.end_to_end_p99_ms {
        Some(ms) => format!("end-to-end p99 {} ms{of}", number(ms)),
        None => "got too few batches for an end-to-end p99".to_owned(),
    }
}

fn sustained(run: &UnbrokenRun) -> Option<String> {
    let limit = run.drive_sustained?;
    let [megabytes, writes] = [limit.bytes_per_s / 1e6, limit.writes_per_s].map(number);
    Some(format!("sustained {megabytes} MB/s in {writes} requests a second, by its counters"))
}

/// The shares of the records over the limit if they were in stalls, and otherwise the symptom.
fn cause(run: &UnbrokenRun, need: &Need) -> Option<String> {
    let symptom = run.decision.symptom.clone()?;
    let shares = &run.evidence.shares;
    match shares.main_cause() {
        None => Some(symptom),
        _ if matches!(run.decision.reason, Reason::Lag(_)) => Some(symptom),
        Some(Cause::Unknown) if !need.system.profile().shows_machine => Some(symptom),
        Some(_) => shares_text(&format!("over {} ms", need.limit_ms()?), shares),
    }
}

fn written(run: &UnbrokenRun) -> String {
    let gigabytes = number(run.written_bytes / 1e9);
    let Some((segment_bytes, rolls)) = run.segment_bytes.zip(run.rolls_per_log) else {
        return format!("{gigabytes} GB over all replicas");
    };
    let mut events = counted(rolls as usize, "roll");
    events.extend(
        run.deletions_per_log.map(|all| format!(" and {}", counted(all as usize, "deletion"))),
    );
    format!("{gigabytes} GB in segments of {}; {events} a log", show_size(segment_bytes))
}
