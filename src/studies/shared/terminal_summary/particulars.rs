//! Builds the report section "Details of the runs", with the facts about a verdict's runs that
//! neither its summary nor its stored tables have.
//!
//! Nothing here states a verdict's outcome or names its limit, since the summary does that.

use super::lines::{Line, stacked};
use super::{WIDTH, labelled};
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::stalls::shares_text;
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::stalls::Cause;
use crate::config::units::show_size;
use crate::studies::drive::cluster;
use crate::studies::shared::capacity::Capacity;
use crate::studies::shared::capacity::bracket::Bracket;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::verdict::{ModeVerdict, UnbrokenRun, Verdict};
use crate::studies::shared::judge::advice::Change;
use crate::studies::shared::judge::limits::FETCH_QUOTA;
use crate::studies::shared::judge::outcome::Reason;
use crate::studies::shared::judge::queues::Queue;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions::{
    capacity, counted, mode_label, preset, reasons, rolls, system,
};
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::summary::{Summary, number};
use crate::studies::shared::workloads::{Part, mode_named};

pub(crate) fn section(survey: &Survey, summary: &Summary) -> Block {
    let blocks = match (&summary.verdict, &survey.record.capacity) {
        (Some(verdict), Some(found)) => of_search(survey, verdict, found),
        (Some(verdict), None) => of_verdict(survey, verdict),
        (None, _) => Vec::new(),
    };
    Block::section("Details of the runs", blocks)
}

fn of_search(survey: &Survey, verdict: &Verdict, found: &Capacity) -> Vec<Block> {
    let Bracket { held, upper, failed, .. } = Bracket::of(&found.trials);
    let open = upper.filter(|trial| {
        trial.outcome == Outcome::Inconclusive && (trial.is_whole || trial.is_driver_bound)
    });
    // The limit may have been identified at a lighter load than the one that failed.
    let has_limit =
        found.limiting_trial().into_iter().chain(failed).any(|trial| trial.named_limit().is_some());
    let unexplained = failed.filter(|_| !has_limit);
    let mut lines = vec![
        ("Symptom", unexplained.and_then(|trial| trial.cause.clone())),
        ("Once", stacked(found.events.iter().chain(&found.unconfirmed).map(capacity::reason))),
        ("Unclear", open.map(capacity::reason)),
    ];
    let stored_run = verdict.modes.first().and_then(|mode| mode.run.as_ref());
    lines.extend(stored_run.into_iter().flat_map(|run| seen_by_client(&survey.record, run)));
    if let Some(run) = held.and(stored_run) {
        lines.extend([
            ("Consumer", Some(end_to_end(run) + " at the load that holds")),
            ("Rolls", run.evidence.rolls.as_ref().and_then(rolls::unmeasured)),
            ("Not seen", Some(unseen(&survey.record, run))),
        ]);
    }
    vec![capacity::table(found).into(), labelled(lines)]
}

fn of_verdict(survey: &Survey, verdict: &Verdict) -> Vec<Block> {
    let record = &survey.record;
    let Some(&mode) = verdict.deciding_modes().first() else { return Vec::new() };
    let tried = mode.changes.iter().map(|(change, effect)| {
        format!("{}: {}", reasons::change(record, &verdict.need, change), reasons::effect(*effect))
    });
    let mut lines = vec![("Try", stacked(tried))];
    lines.extend(mode.run.iter().flat_map(|run| of_run(record, &verdict.need, mode, run)));
    if verdict.deciding_modes().len() > 1 {
        lines.insert(0, ("Mode", Some(mode_label(&mode.durability).to_owned())));
    }
    let mut blocks = vec![runs(record, verdict).into(), labelled(lines)];

    let may_fast_help = mode
        .changes
        .iter()
        .any(|(change, effect)| *change == Change::Fast && !effect.falls_short());
    let has_own_brokers = record.profile().has_own_brokers;
    let mut asked = verdict.need.durability.iter().filter_map(|name| mode_named(name));
    let lack = if asked.any(|mode| mode.is_direct()) { ", which has no O_DIRECT" } else { "" };
    for (lead, command) in [
        (
            "The preset fast keeps the same guarantees:".to_owned(),
            preset::command(record, WIDTH).filter(|_| may_fast_help),
        ),
        (
            format!("These were ackmark's brokers. For Apache Kafka{lack}:"),
            system::kafka_command(survey, WIDTH).filter(|_| has_own_brokers),
        ),
    ] {
        if let Some(command) = command {
            blocks.extend([Block::paragraph(lead), Block::Verbatim(command)]);
        }
    }
    blocks
}

/// Returns two lines of the report: the broker that the client found at fault, and the leader
/// changes and ISR shrinks that it saw.
fn seen_by_client(record: &Record, run: &UnbrokenRun) -> [Line; 2] {
    let view = run.client_view.as_ref();
    // For a running cluster, the summary already names the broker.
    let broker = view.filter(|_| record.cluster.is_none()).and_then(culprit);
    [("Broker", broker.map(|broker| broker.words())), ("Changes", view.and_then(cluster::changes))]
}

fn of_run(record: &Record, need: &Need, mode: &ModeVerdict, run: &UnbrokenRun) -> Vec<Line> {
    let view = run.client_view.as_ref();
    // The summary omits the counts of throttled responses if it names the fetch quota as the
    // bottleneck, so show them here.
    let limit = mode.explanation.as_ref().and_then(|explanation| explanation.limit.as_deref());
    let quota = view.filter(|_| limit == Some(FETCH_QUOTA.name)).and_then(cluster::quota);
    let is_behind = matches!(run.decision.reason, Reason::Lag(_));
    // A client can see the cause of a stall only if that lies on its own machine.
    let has_causes =
        record.profile().shows_machine || run.evidence.shares.main_cause() != Some(Cause::Unknown);
    let in_stalls = need
        .limit_ms()
        .filter(|_| !is_behind && has_causes)
        .and_then(|ms| shares_text(&format!("over {ms} ms"), &run.evidence.shares));
    // Show what the records waited for only if no bottleneck was named, because it can mislead. On
    // busy CPUs, for example, syncs look slow.
    let symptom = run.decision.symptom.clone().filter(|_| mode.named_limit().is_none());
    let control = run.evidence.control.map(|control| {
        let p99 = number(control.p99_ms);
        format!("the same writes and syncs had a p99 of {p99} ms over {} s", control.seconds)
    });
    let sustained = run.drive_sustained.map(|limit| {
        let [megabytes, writes] = [limit.bytes_per_s / 1e6, limit.writes_per_s].map(number);
        format!("sustained {megabytes} MB/s in {writes} requests a second, by its counters")
    });
    let may_hold = mode.outcome != Outcome::Fails;
    let shown_rolls = run.evidence.rolls.as_ref().filter(|rolls| may_hold || rolls.is_shrunken());
    let [broker, changes] = seen_by_client(record, run);
    vec![
        broker,
        changes,
        ("Quota", quota),
        ("Symptom", symptom.filter(|_| in_stalls.is_none())),
        ("Stalls", in_stalls),
        ("No broker", control),
        ("Consumer", Some(end_to_end(run))),
        ("Drive", sustained),
        ("Wrote", Some(written(run))),
        ("Rolls", shown_rolls.and_then(rolls::unmeasured)),
        ("Not seen", may_hold.then(|| unseen(record, run))),
    ]
}

/// Tabulates the length and the tail latency of each run, including the comparison runs on
/// ackmark's brokers in a verdict on Kafka.
fn runs(record: &Record, verdict: &Verdict) -> Table {
    let late = match (verdict.need.p99_ms, verdict.need.end_to_end_p99_ms) {
        (_, Some(_)) => "% over limit\n(range)".to_owned(),
        (Some(ms), None) => format!("% over {ms} ms\n(range)"),
        (None, None) => String::new(),
    };
    let mut table = Table::new(&[""]).numbers(&["ran,\ns", &late, "p99,\nms", "worst,\nms"]);
    let mut shown = Vec::new();
    let parts = [
        (Part::Need, &verdict.modes),
        (Part::Control, &verdict.control),
        (Part::Fast, &verdict.fast),
    ];
    for (part, modes) in parts {
        for (mode, run) in modes.iter().filter_map(|mode| Some((mode, mode.run.as_ref()?))) {
            let is_deciding = verdict.need.is_decided_by(&mode.durability);
            let late = run.late_percent.map(|percent| Entry {
                aside: if is_deciding { Figure::from(percent).range_text() } else { String::new() },
                ..number(percent.value).into()
            });
            let worst = Figure::of(&[Some(run.worst_ms).filter(|ms| *ms > 0.0)])
                .map(|worst| Figure { lower_bound: run.unanswered_percent > 0.0, ..worst });
            // Omit the `*` mark, since the outcome already says if the load did not run as
            // requested.
            let p99 = mode.p99().map(|p99| p99.marked_if(false));
            shown.extend(p99.into_iter().chain(worst));
            table.push([
                Entry::from(system::label(record, part, &mode.durability)),
                format!("{:.0}", run.measured_s).into(),
                late.unwrap_or_default(),
                p99.map(Figure::text).into(),
                worst.map(Figure::text).into(),
            ]);
        }
    }
    table.with_note(Figure::legend(&shown).collect::<Vec<_>>().join("; "))
}

/// Lists what the run cannot have observed, in addition to the summary's line *Untested*.
fn unseen(record: &Record, run: &UnbrokenRun) -> String {
    let stalls = format!("a stall rarer than one in {:.0} s", run.rarest_stall_s);
    if !record.profile().shows_machine {
        format!("the cluster's drives, segment rolls, write-back and other load; {stalls}")
    } else if run.deletions_per_log.or(run.rolls_per_log).is_some_and(|count| count < 1.0) {
        format!("{stalls}; retention, since the logs grew too slowly")
    } else {
        stalls
    }
}

fn end_to_end(run: &UnbrokenRun) -> String {
    let scope =
        if run.evidence.consumers == Queue::Level { "" } else { ", of the records that it got" };
    match run.end_to_end_p99_ms {
        Some(ms) => format!("end-to-end p99 {} ms{scope}", number(ms)),
        None => "got too few batches for an end-to-end p99".to_owned(),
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
    format!("{gigabytes} GB in segments of {}; {events} per log", show_size(segment_bytes))
}
