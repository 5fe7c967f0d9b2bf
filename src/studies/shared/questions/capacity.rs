//! Formats the result of a capacity search, and builds its table.

use super::verdict::subject;
use crate::analysis::report::document::Table;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::capacity::bracket::Bracket;
use crate::studies::shared::capacity::trial::Trial;
use crate::studies::shared::capacity::{Capacity, End};
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::summary::number;

pub(super) const METHOD: &str = "Short runs find the approximate capacity, and only a full-length run can hold. Each load \
     gets a new topic, and ends early once it has fallen behind or been late for five seconds in \
     a row. A failure without an identified limit counts only if it repeats. If a load passes \
     above the throughput limit that another run hit, that is attributed to burst credit, unless \
     the runs since then have sustained more than that limit on average. The values here are \
     those of the load that held or, if none did, of the lightest.";

/// Formats a rate in MB/s with three significant digits, because neighbouring loads may agree in
/// the first two.
pub(crate) fn megabytes(bytes_per_s: f64) -> String {
    let unit = 10_f64.powf(bytes_per_s.max(1e2).log10().floor() - 2.0);
    ((bytes_per_s / unit).round() * unit / 1e6).to_string()
}

/// Formats the two bounds of a capacity, as in `holds at 84 MB/s, fails at 100 MB/s`.
pub(crate) fn loads(capacity: &Capacity) -> String {
    let held = match capacity.holds_bytes_per_s.map(megabytes) {
        Some(load) if capacity.is_at_least => format!("holds at least {load} MB/s"),
        Some(load) => format!("holds at {load} MB/s"),
        None => "no load held".to_owned(),
    };
    match capacity.fails_bytes_per_s.map(megabytes) {
        Some(load) if capacity.outcome() == Outcome::Fails => format!("fails even at {load} MB/s"),
        Some(load) if capacity.holds_bytes_per_s.is_none() => {
            format!("{held}; fails at {load} MB/s")
        }
        Some(load) => format!("{held}, fails at {load} MB/s"),
        None => held,
    }
}

/// Returns the sentence, without its full stop, that replaces the capacity of a search which broke
/// down.
pub(crate) fn breakdown(capacity: &Capacity) -> Option<String> {
    let ending = ending(capacity).filter(|_| capacity.has_broken_down())?;
    Some(format!("INCONCLUSIVE: the search was ended {ending}"))
}

/// Returns the search's conclusion. `waived` names the differences that the user accepted.
pub(super) fn conclusion(capacity: &Capacity, waived: &str) -> String {
    if let Some(sentence) = breakdown(capacity) {
        return format!("{sentence}{waived}.");
    }
    let limit = capacity.limiting_trial().and_then(|trial| match trial.explanation {
        Some(_) => trial.named_limit(),
        None => trial.limited_by(),
    });
    let limit = limit.map(|words| format!(": {words}")).unwrap_or_default();
    format!("CAPACITY: {}{limit}{waived}.", loads(capacity))
}

/// Formats the conditions of a search, as in `acks=all with a p99 of 10 ms, fsync`.
pub(crate) fn asked(need: &Need) -> String {
    let limit = need.limits_in_words("p99");
    format!("acks={}{limit}{}", need.acks, subject(need))
}

/// Describes what ended the search. Returns `None` if it ended because it had found its answer.
pub(crate) fn ending(capacity: &Capacity) -> Option<&'static str> {
    let last_sign = capacity.stops.last().map(|stop| &stop.sign);
    Some(match capacity.ended_by {
        End::Settled | End::Lightest | End::Trickle => return None,
        End::Undecided => "with the loads in between undecided",
        End::Driver => "by the load generator or its network, which could not send more",
        End::UpTo => "by --up-to",
        End::Budget => "by --budget",
        End::MaxWrite => "by --max-write",
        End::Space => "by the free space",
        End::Interrupt => "by Ctrl-C",
        End::OtherClients => match last_sign {
            Some(Sign::ForeignRecord { .. } | Sign::SharedTopic) => {
                "by someone else's record in the topic"
            }
            Some(Sign::NoRoom { .. }) => "by the topic's retention.bytes",
            Some(Sign::TopicDeleted) => "by the deletion of the topic",
            _ => "by a load that was stopped twice to protect other clients",
        },
        End::Unhealthy => "by a cluster that did not recover",
        End::Error => "by a run that did not finish",
    })
}

/// Formats a trial's load and its result, as in `100 MB/s: it acknowledged 88 % of the load`.
pub(crate) fn reason(trial: &Trial) -> String {
    format!("{} MB/s: {}", megabytes(trial.bytes_per_s), trial.reason)
}

pub(crate) fn outcome_word(trial: &Trial) -> &'static str {
    if trial.passes && !trial.is_whole { "passes a short test" } else { trial.outcome.name() }
}

pub(crate) fn table(capacity: &Capacity) -> Table {
    let bracket = Bracket::of(&capacity.trials);
    let mut table = Table::new(&["MB/s"]).numbers(&["ran, s", "p50, ms", "p99, ms"]).words(&[""]);
    for trial in capacity.by_load() {
        let more = if trial.is_p99_higher { "over " } else { "" };
        let outcome = if bracket.is_on_credit(trial) {
            "passes, perhaps on burst credit"
        } else {
            outcome_word(trial)
        };
        table.push([
            Some(megabytes(trial.bytes_per_s)),
            Some(format!("{:.0}", trial.measured_s)),
            trial.p50_ms.map(number),
            trial.p99_ms.map(|ms| format!("{more}{}", number(ms))),
            Some(outcome.to_owned()),
        ]);
    }
    table
}

/// Describes how two capacities differ. One counts as lower only if it fails at a load at which the
/// other holds.
pub(crate) fn difference((base, new): (&Capacity, &Capacity)) -> String {
    let is_below = |one: &Capacity, other: &Capacity| {
        one.fails_bytes_per_s
            .zip(other.holds_bytes_per_s)
            .is_some_and(|(fails, holds)| fails <= holds)
    };
    let both = base.holds_bytes_per_s.zip(new.holds_bytes_per_s);
    let ratio = both.map(|(base, new)| {
        format!(" The load that holds is {} times the base's.", number(new / base))
    });
    let finding = match (is_below(new, base), is_below(base, new)) {
        (true, _) => "The new capacity is LOWER.",
        (_, true) => "The new capacity is HIGHER.",
        _ => "Neither fails at a load at which the other holds.",
    };
    finding.to_owned() + &ratio.unwrap_or_default()
}
