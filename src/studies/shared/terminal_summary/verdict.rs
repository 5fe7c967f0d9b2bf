//! Builds the summary of a survey with `--need`.

use super::lines::{self, Line, stacked};
use super::{busy, delay, shares};
use crate::analysis::report::document::{Block, Entry, Table};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::verdict::{ModeVerdict, Verdict};
use crate::studies::shared::judge::advice::{Change, Effect};
use crate::studies::shared::judge::outcome::Reason;
use crate::studies::shared::judge::queues::Lag;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions::verdict::outcomes;
use crate::studies::shared::questions::{mode_label, reasons};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{capitalised, number};
use crate::studies::shared::workloads::Part;

const STEPS_MAX: usize = 2;
const FAST: &str = "the brokers' fastest settings (--set\u{a0}preset=fast)";

pub(super) fn answer(survey: &Survey, verdict: &Verdict) -> (Vec<Block>, Vec<Line>) {
    let need = &verdict.need;
    let headline = format!(
        "{}: {} MB/s{}{}{}.",
        outcomes(verdict),
        number(need.bytes_per_s / 1e6),
        lines::p99_limit(need),
        shares::scope(&survey.record),
        verdict.waived()
    );
    let deciding = verdict.deciding_modes();
    let Some((&mode, others)) = deciding.split_first() else {
        return (vec![Block::Headline(headline)], vec![("Next", None)]);
    };
    let run = mode.run.as_ref();
    let explanation = mode.explanation.as_ref();

    let tested = lines::tested(survey, need, &mode.durability);
    let twice = if survey.result(Part::Again).is_some() { "twice " } else { "" };
    let mut lines = vec![match run {
        Some(run) => ("Tested", Some(format!("{tested}, {twice}for {:.0} s", run.measured_s))),
        None if !survey.record.shares().is_empty() => ("Planned", Some(tested)),
        None => (if survey.results.is_empty() { "Not run" } else { "Tested" }, Some(tested)),
    }];
    lines.push(shares::line(&survey.record));
    if let Some(explanation) = explanation {
        lines.push(("Limit", explanation.limit_words.clone()));
        lines.push(("Delay", run.and_then(|run| delay::line(&survey.record, need, run))));
        lines.extend(busy::lines(survey, &explanation.usage, &mode.durability));
    }
    lines.extend(lines::problems(survey, need, run, None, explanation));
    if let (Some(sign), Some(run)) = (survey.record.stop(), run)
        && !matches!(run.decision.reason, Reason::Flaw(_))
    {
        lines.push(("Stopped", Some(format!("early, to protect other clients: {sign}"))));
    }
    let has_others = !others.is_empty();
    let others = others.iter().filter(|other| other.outcome != Outcome::Holds).map(|other| {
        format!("{} {}: {}", mode_label(&other.durability), other.outcome.name(), result(other))
    });
    lines.push((
        "Also",
        stacked(others.chain(comparison(survey, verdict, mode)).chain(tried_in_vain(mode))),
    ));
    if mode.outcome == Outcome::Holds {
        let untested = |run| lines::untested(survey, run) + &shares::untested(&survey.record, run);
        lines.push(("Untested", run.map(untested)));
    }
    lines.push(("Next", stacked(next_steps(survey, need, mode).into_iter().take(STEPS_MAX))));
    let mut blocks = if has_others && deciding.iter().any(|mode| mode.run.is_some()) {
        let label = mode_label(&mode.durability);
        let sentence =
            format!("With {label}, {}. The lines below are about {label}.", result(mode));
        vec![Block::Headline(headline), table(survey, verdict).into(), Block::Paragraph(sentence)]
    } else {
        let latency = latency(need, mode).unwrap_or_default();
        let sentence = format!("{}{latency}.", capitalised(result(mode)));
        vec![Block::group(vec![Block::Headline(headline), Block::Paragraph(sentence)])]
    };
    blocks.extend(shares::table(survey, verdict.outcome));
    (blocks, lines)
}

/// Builds the table with a row for each requested mode.
fn table(survey: &Survey, verdict: &Verdict) -> Table {
    let need = &verdict.need;
    let mut table = Table::new(&[""])
        .words(&["verdict"])
        .numbers(&["p50, ms", "p99, ms", "% late"])
        .words(&["limit"]);
    let mut p99s = Vec::new();
    for mode in verdict.modes.iter().filter(|mode| need.is_decided_by(&mode.durability)) {
        // A run whose latency means nothing gets none here either.
        let run = mode.run.as_ref().filter(|_| latency(need, mode).is_some());
        let p99 = run.and(mode.p99()).map(|p99| Figure { marked: false, ..p99 });
        p99s.extend(p99);
        table.push([
            Entry::from(mode_label(&mode.durability)),
            mode.outcome.name().into(),
            run.and_then(|run| run.p50_ms).map(number).into(),
            p99.map(Figure::text).into(),
            run.and_then(|run| run.late_percent).map(|percent| number(percent.value)).into(),
            mode.named_limit().unwrap_or_default().into(),
        ]);
    }
    let of_runs =
        survey.result(Part::Again).map(|_| "Each row is the worse of the mode's two runs");
    table.with_note(of_runs.into_iter().chain(Figure::legend(&p99s)).collect::<Vec<_>>().join("; "))
}

fn result(mode: &ModeVerdict) -> &str {
    mode.explanation.as_ref().map_or(&mode.reason, |explanation| &explanation.result)
}

/// Formats the run's latency. Returns `None` if a backlog grew, because latency then only reflects
/// how long the run lasted. The backlog of an outage ends with it, so that latency is shown.
fn latency(need: &Need, mode: &ModeVerdict) -> Option<String> {
    let run = mode.run.as_ref()?;
    let has_backlog = run.evidence.producers.has_grown() || run.evidence.consumers.has_grown();
    match run.decision.reason {
        Reason::Lag(Lag::Producers(_)) if mode.outcome == Outcome::Inconclusive => {}
        Reason::Lag(_) if delay::had_outage(run) && !has_backlog => {}
        Reason::Lag(_) | Reason::Flaw(_) => return None,
        _ => {}
    }
    let Some(p99) = mode.p99().map(Figure::in_words) else {
        return Some(format!(
            "; p50 {} ms, worst {} ms",
            number(run.p50_ms?),
            number(run.worst_ms)
        ));
    };
    if let Some(read_ms) = need.end_to_end_p99_ms.and(run.end_to_end_p99_ms) {
        return Some(format!(
            "; p99 {p99} ms to the acknowledgement, and {} ms end to end",
            number(read_ms)
        ));
    }
    let until = if need.end_to_end_p99_ms.is_some() { " to the acknowledgement" } else { "" };
    Some(format!("; p50 {} ms, p99 {p99} ms{until}", number(run.p50_ms?)))
}

/// Describes how ackmark's brokers did with a load that Kafka failed, which tells whether the
/// machine is to blame.
///
/// The default settings of those brokers have stalls of their own, so only a failure under the
/// preset `fast` counts against the machine.
fn comparison(survey: &Survey, verdict: &Verdict, mode: &ModeVerdict) -> Option<String> {
    if mode.outcome != Outcome::Fails
        || mode.is_limited_by_producers()
        || verdict.control.is_empty()
    {
        return None;
    }
    let [usual, fast] = [&verdict.control, &verdict.fast]
        .map(|runs| runs.iter().find(|own| own.durability == mode.durability));
    let own = fast.or(usual)?;
    let lead = match fast {
        Some(_) => "with preset=fast, ackmark's own brokers",
        None => "in a control run, ackmark's own brokers",
    };
    let open = "whether the machine is to blame is open";
    Some(match own.outcome {
        Outcome::Holds => {
            // The report lists both control runs, so give the outcome of the first one too.
            let first = match fast.and(usual).map(|usual| usual.outcome) {
                Some(Outcome::Fails) => "; with their defaults, they failed",
                Some(Outcome::Inconclusive) => "; with their defaults, it was inconclusive",
                Some(Outcome::Holds) | None => "",
            };
            format!("{lead} passed the same test on this machine{first}")
        }
        Outcome::Fails if fast.is_some() || survey.record.is_fast() => {
            format!("{lead} failed here too: {}", result(own))
        }
        Outcome::Fails => format!("{lead} failed here too, but preset=fast was not tried: {open}"),
        Outcome::Inconclusive if fast.is_some() => {
            format!("{open} (the control run with preset=fast was inconclusive)")
        }
        Outcome::Inconclusive => format!("{open} (the control run was inconclusive)"),
    })
}

fn tried_in_vain(mode: &ModeVerdict) -> Option<String> {
    let failed = mode.changes.iter().filter_map(|tried| match tried {
        (Change::Fast, Effect::Tried(Outcome::Fails, _)) => Some(format!("with {FAST}")),
        (Change::Need(rate), Effect::Tried(Outcome::Fails, _)) => {
            Some(format!("at {} MB/s", number(rate / 1e6)))
        }
        _ => None,
    });
    failed
        .reduce(|first, second| format!("{first}, and {second}"))
        .map(|ways| format!("it failed again {ways}"))
}

/// Returns the next steps, the best first.
fn next_steps(survey: &Survey, need: &Need, mode: &ModeVerdict) -> Vec<String> {
    if let Some(share) = survey.record.share().filter(|_| survey.record.foregone.is_none()) {
        return vec![shares::next_step(share)];
    }
    let search = |factor: f64| match survey.record.cluster {
        // `--need max` runs on one machine only. A load that was split over several processes
        // (`--share`) must instead be repeated by hand at another rate.
        Some(_) if !survey.record.shares().is_empty() => {
            let direction = if mode.outcome == Outcome::Holds { "higher" } else { "lower" };
            format!("to find the highest load, repeat all shares with a {direction} --need")
        }
        Some(_) => format!(
            "find the highest load with --need\u{a0}max --up-to\u{a0}{}MB/s",
            number(factor * need.bytes_per_s / 1e6)
        ),
        None => "find the highest load with --need\u{a0}max".to_owned(),
    };
    if mode.outcome == Outcome::Holds {
        return lines::for_kafka(survey, need).into_iter().chain([search(2.0)]).collect();
    }
    if mode.outcome == Outcome::Inconclusive || mode.run.is_none() {
        return vec![lines::step(
            mode.advice.as_deref().unwrap_or("repeat with a larger --budget"),
        )];
    }
    let is_slow_when_idle = mode.run.as_ref().is_some_and(|run| run.evidence.is_slow_when_idle());
    let may_search = !is_slow_when_idle && survey.record.stop().is_none();
    let mut ranked: Vec<_> = mode
        .changes
        .iter()
        .filter_map(|(change, effect)| {
            let words = reasons::change(&survey.record, need, change);
            Some(match (change, effect) {
                (Change::Fast, Effect::Tried(Outcome::Holds, run_s)) => {
                    (0, format!("use {FAST}, which are as durable and held for {run_s:.0} s"))
                }
                (Change::Remedy(_), _) if effect.falls_short() => (
                    1,
                    format!("{}; that removes the largest of several causes", lines::step(&words)),
                ),
                (Change::Remedy(_), _) => (1, lines::step(&words)),
                (_, Effect::Tried(Outcome::Holds, run_s)) => {
                    (2, format!("lower the load: {words} held for {run_s:.0} s"))
                }
                (_, Effect::Enough) => (2, format!("lower the load, and confirm it with {words}")),
                (Change::Need(_), _) if !effect.falls_short() && may_search => (3, search(1.0)),
                _ => return None,
            })
        })
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    if ranked.is_empty() {
        return vec![search(1.0)];
    }
    ranked.into_iter().map(|(_, words)| words).collect()
}
