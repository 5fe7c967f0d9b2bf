//! Builds the summary of a capacity search.

use super::busy;
use super::lines::{self, Line, stacked};
use crate::analysis::report::document::Block;
use crate::studies::shared::capacity::bracket::Bracket;
use crate::studies::shared::capacity::plateau::Plateau;
use crate::studies::shared::capacity::trial::Trial;
use crate::studies::shared::capacity::{Capacity, End};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::verdict::{ModeVerdict, Verdict};
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::capacity::{breakdown, ending, loads, megabytes};
use crate::studies::shared::questions::counted;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;

pub(super) fn answer(
    survey: &Survey,
    verdict: &Verdict,
    capacity: &Capacity,
) -> (Vec<Block>, Vec<Line>) {
    let need = &verdict.need;
    let Bracket { held, failed, .. } = Bracket::of(&capacity.trials);
    let short = capacity.limiting_trial();
    let explanation = short.and_then(|trial| trial.explanation.as_ref());
    let run = verdict.modes.first().and_then(|mode| mode.run.as_ref());
    let p99 = verdict.modes.first().and_then(ModeVerdict::p99);

    let headline = breakdown(capacity)
        .unwrap_or_else(|| format!("CAPACITY: {}{}", loads(capacity), lines::p99_limit(need)));
    let mut top = vec![Block::Headline(format!("{headline}{}.", verdict.waived()))];
    top.extend(held.map(|trial| holding(need, trial, p99)).map(Block::Paragraph));
    top.extend(short.map(|trial| {
        let result = explanation.map_or(&trial.reason, |explanation| &explanation.result);
        Block::Paragraph(format!("At {} MB/s, {result}.", megabytes(trial.bytes_per_s)))
    }));

    top.extend(
        capacity.plateau.iter().map(|found| Block::Paragraph(plateau(found, held.is_some()))),
    );
    let mode = need.durability.first().map_or("", String::as_str);
    let tested = lines::tested(survey, need, mode);
    let mut lines = vec![(
        "Tested",
        Some(format!("{tested}, at {}", counted(capacity.by_load().len(), "load"))),
    )];
    if let Some(trial) = short.or(held) {
        let limit = match explanation {
            Some(explanation) => explanation.limit_words.clone(),
            None => failed.and_then(|trial| trial.cause.clone()),
        };
        let load = megabytes(trial.bytes_per_s);
        lines.push((
            "Limit",
            Some(limit.map_or(format!("none found at {load} MB/s"), |words| {
                lines::limit_at(&words, &format!("{load} MB/s"))
            })),
        ));
        lines.extend(
            trial
                .explanation
                .iter()
                .flat_map(|explanation| busy::lines(survey, &explanation.usage, mode)),
        );
    }
    let view = short.and_then(|trial| trial.client_view.as_ref());
    lines.extend(lines::problems(survey, need, run, view, explanation));
    let stop = capacity.stops.last();
    lines.extend([
        (
            "Stopped",
            stop.map(|stop| {
                format!(
                    "at {} MB/s, to protect other clients: {}",
                    megabytes(stop.bytes_per_s),
                    stop.sign
                )
            }),
        ),
        ("Once", once(capacity)),
        ("Ended", ending(capacity).filter(|_| !capacity.has_broken_down()).map(str::to_owned)),
        ("Untested", held.and(run).map(|run| lines::untested(survey, run))),
    ]);
    let remedy = explanation.and_then(|explanation| explanation.remedy.as_deref()).map(lines::step);
    let looser = capacity.plateau.as_ref().map(|plateau| {
        format!(
            "if you can accept more latency, repeat with --p99\u{a0}{}ms",
            plateau.looser_limit_ms()
        )
    });
    let mut steps: Vec<_> = [to_go_on(capacity), remedy, looser, lines::for_kafka(survey, need)]
        .into_iter()
        .flatten()
        .collect();
    steps.dedup();
    steps.truncate(2);
    lines.push((
        "Next",
        stacked(steps).or_else(|| Some("confirm it with a larger --budget".to_owned())),
    ));
    (vec![Block::group(top)], lines)
}

/// Describes the load that held. `p99` is the value of the report's table, whose doubt applies here
/// too.
fn holding(need: &Need, trial: &Trial, p99: Option<Figure>) -> String {
    let doubt = p99.map_or("", Figure::qualifier);
    let latency = trial
        .p50_ms
        .zip(trial.p99_ms)
        .map(|(p50, p99)| format!(": p50 {} ms, p99 {doubt}{} ms", number(p50), number(p99)));
    let read = need
        .end_to_end_p99_ms
        .and(trial.end_to_end_p99_ms)
        .map(|ms| format!("; end-to-end p99 {} ms", number(ms)));
    format!(
        "{} MB/s held for {:.0} s{}{}.",
        megabytes(trial.bytes_per_s),
        trial.measured_s,
        latency.unwrap_or_default(),
        read.unwrap_or_default()
    )
}

fn plateau(plateau: &Plateau, has_held: bool) -> String {
    let Plateau { bytes_per_s: (lightest, heaviest), p99_ms: (low, high), looser } = plateau;
    let lead = if has_held {
        "Only a very light load meets this limit"
    } else {
        "A lighter load hardly helps"
    };
    let allowed = looser.as_ref().and_then(|looser| {
        Some(format!(
            " With a limit of {} ms, {} MB/s held.",
            looser.p99_ms,
            megabytes(looser.holds_bytes_per_s?)
        ))
    });
    format!(
        "{lead}: from {} to {} MB/s, the p99 stayed between {} and {} ms.{}",
        megabytes(*lightest),
        megabytes(*heaviest),
        number(*low),
        number(*high),
        allowed.unwrap_or_default()
    )
}

/// Formats the lightest run that failed once but does not count, because no second run confirmed
/// it.
fn once(capacity: &Capacity) -> Option<String> {
    let passing = capacity.events.iter().map(|trial| (trial, "A second run did not confirm that"));
    let open =
        capacity.unconfirmed.iter().map(|trial| (trial, "The search ended before a second run"));
    let (trial, sequel) =
        passing.chain(open).min_by(|a, b| a.0.bytes_per_s.total_cmp(&b.0.bytes_per_s))?;
    let result =
        trial.explanation.as_ref().map_or(&trial.reason, |explanation| &explanation.result);
    Some(format!("at {} MB/s, {result}. {sequel}", megabytes(trial.bytes_per_s)))
}

/// Returns the advice that lets another search go further, if something other than the brokers
/// ended this one.
fn to_go_on(capacity: &Capacity) -> Option<String> {
    let words = match capacity.ended_by {
        End::Settled | End::Lightest | End::Trickle | End::Driver => return None,
        End::OtherClients | End::Unhealthy => return Some(capacity.stops.last()?.sign.advice()),
        End::Undecided | End::Budget => "repeat with a larger --budget",
        End::UpTo => "repeat with a higher --up-to",
        End::MaxWrite => "repeat with a larger --max-write",
        End::Space => "free some space, and repeat",
        End::Interrupt | End::Error => "repeat the search",
    };
    Some(words.to_owned())
}
