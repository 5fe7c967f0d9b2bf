//! Explains why no run of a history is comparable with a new one, and decides whether that is to be
//! expected.

use serde::Serialize;

use crate::analysis::compare::comparable::Kind;
use crate::runtime::measure::machine::differences;

use super::continuity::is_same_cluster;
use super::entry::{Entry, EntryCell};
use super::matching::Matcher;
use super::names::without_rate;
use super::{environment, settings, text};

/// The largest ratio between two achieved rates that is not reported as a change of the rate
/// setting.
const RATE_RATIO_MAX: f64 = 1.1;

/// How a run differs from the closest run of a history that has no comparable one.
#[derive(Debug, Serialize)]
pub(super) struct Mismatch {
    /// The commit and the start time of the closest run.
    commit: String,
    started_at: String,
    differences: Vec<String>,
    /// The values to add to `--allow` to judge the run. The list is empty if no value would.
    pub(super) allow: Vec<Kind>,
    /// Whether a new machine or an upgrade of ackmark explains all differences.
    pub(super) expected: bool,
    /// The changes since the closest run, the worst first. They are not judged.
    pub(super) changes: Vec<Change>,
}

/// A metric's value in the closest run and in the new one.
#[derive(Debug, Serialize)]
pub(super) struct Change {
    pub(super) cell: String,
    pub(super) figure: String,
    unit: String,
    #[serde(skip)]
    pub(super) is_rate: bool,
    pub(super) base: f64,
    pub(super) new: f64,
}

impl Mismatch {
    /// Compares the new run with the closest earlier one. Returns `None` if the history is empty.
    /// `metrics` names the metrics of a cell whose changes are listed.
    pub(super) fn of(
        matcher: &Matcher<'_>,
        metrics: impl Fn(&EntryCell) -> Vec<String>,
    ) -> Option<Mismatch> {
        let (run, closest) = (matcher.run, closest(matcher)?);
        let (mut differences, mut allow) = (Vec::new(), Vec::new());
        if !matcher.shares_environment(closest) {
            differences.extend(environment_differences(closest, run));
            allow.push(Kind::Environment);
        }
        if !matcher.shares_cell(closest) {
            differences.push(workload_difference(closest, run));
            allow.push(Kind::Workload);
        }
        // Even under `--allow workload`, the regression gate matches cells by their names.
        if !run.cells.iter().any(|cell| closest.cell(&cell.name).is_some()) {
            allow.clear();
        }
        Some(Mismatch {
            commit: closest.commit.clone(),
            started_at: closest.started_at.clone(),
            differences,
            allow,
            expected: is_expected(matcher, closest),
            changes: changes(closest, run, metrics),
        })
    }

    pub(super) fn description(&self) -> String {
        format!(
            "since the run of {} on {}, {}",
            text::commit(&self.commit),
            text::date(&self.started_at),
            self.differences.join("; ")
        )
    }
}

impl Change {
    /// Returns the factor by which the metric got worse.
    fn worsening(&self) -> f64 {
        if self.is_rate { self.base / self.new } else { self.new / self.base }
    }
}

/// Returns whether a changed workload or cluster leaves `history` without a run that is comparable
/// with `run`. A first run, a new machine and an upgrade of ackmark are not such changes.
pub(crate) fn loses_baseline(history: &[Entry], run: &Entry, allow: &[Kind]) -> bool {
    let matcher = Matcher::new(history, run, allow);
    matcher.comparable().is_empty()
        && closest(&matcher).is_some_and(|closest| !is_expected(&matcher, closest))
}

/// Returns the latest of the earlier runs that are most like the new one and can start a baseline.
fn closest<'a>(matcher: &Matcher<'a>) -> Option<&'a Entry> {
    matcher.earlier.iter().copied().filter(|earlier| !earlier.awaits_acceptance()).max_by_key(
        |earlier| {
            (
                matcher.shares_environment(earlier),
                // An upgrade explains differences only on its first run. After that, the lines of
                // earlier builds, least of all those without settings, must not hide a change of the
                // workload.
                earlier.has_build_of(matcher.run),
                !earlier.workload_settings.is_empty(),
                is_expected(matcher, earlier),
                environment::is_same_hardware(earlier, matcher.run),
                matcher.shares_cell(earlier),
            )
        },
    )
}

/// Returns whether the new run differs from `earlier` only in its machine or its release of
/// ackmark, and not in the cluster or the workload that the user chose.
fn is_expected(matcher: &Matcher<'_>, earlier: &Entry) -> bool {
    let run = matcher.run;
    let has_same_cluster = matcher.allows(Kind::Environment)
        || is_same_cluster(earlier.cluster.as_ref(), run.cluster.as_ref());
    has_same_cluster
        && (matcher.shares_cell(earlier)
            || is_upgrade_alone(earlier, run)
            || has_reread_acks(matcher, earlier))
}

/// Returns whether the new run has other cells than `earlier` only because an upgrade read another
/// `acks` from the same file. Runs with different `acks` are never compared.
fn has_reread_acks(matcher: &Matcher<'_>, earlier: &Entry) -> bool {
    let run = matcher.run;
    let other_words = |cell: &EntryCell| {
        cell.name.split(' ').filter(|word| !word.starts_with("acks=")).collect::<Vec<_>>().join(" ")
    };
    let is_namesake =
        |then: &EntryCell| run.cells.iter().any(|now| other_words(now) == other_words(then));
    run.may_have_reread_acks()
        && matcher.continues(earlier)
        && earlier.cells.iter().any(is_namesake)
}

/// Returns whether `run` comes from another build of ackmark than `earlier`, has a cell of the same
/// name, and has every setting of `earlier` with the same value.
///
/// An upgrade may add settings, but it changes none: a new default continues the series as a change
/// of method. A setting that has returned to its default is therefore the user's change.
fn is_upgrade_alone(earlier: &Entry, run: &Entry) -> bool {
    !run.has_build_of(earlier)
        && namesakes(earlier, run).is_some()
        && settings::changed(earlier, run).is_empty()
        && settings::removed(earlier, run).is_empty()
}

fn environment_differences(earlier: &Entry, run: &Entry) -> Vec<String> {
    let mut found = Vec::new();
    if let (Some(then), Some(now)) = (&earlier.cluster, &run.cluster)
        && !then.is_same(now)
    {
        found.push(format!("the cluster was {then} and is {now}"));
    }
    let facts = differences(&earlier.machine_facts, &run.machine_facts);
    found.extend(facts.map(|(key, then, now)| format!("{key} was {then} and is {now}")));
    if found.is_empty() {
        found.push(format!("the machine was another one ({})", earlier.place()));
    }
    found
}

/// Describes what differs between the cells of `earlier` and of `run`.
fn workload_difference(earlier: &Entry, run: &Entry) -> String {
    let mut changed = settings::changed(earlier, run);
    if changed.is_empty() {
        changed = match run.has_build_of(earlier) {
            true => settings::added_or_removed(earlier, run),
            false => settings::removed(earlier, run),
        };
    }
    if !changed.is_empty() {
        let changed =
            changed.iter().map(|(key, then, now)| format!("{key} was {then} and is {now}"));
        return changed.collect::<Vec<_>>().join("; ");
    }
    // The lines of earlier releases have no settings, only cell names, digests and values.
    let Some((then, now)) = namesakes(earlier, run) else {
        let [then, now] = [earlier, run].map(|run| {
            run.cells.iter().map(|cell| cell.name.as_str()).collect::<Vec<_>>().join(", ")
        });
        return format!("the cells were {then} and are {now}");
    };
    let rate = |cell: &EntryCell| cell.figure("rate").map(|figure| figure.value);
    let rates = match rate(then).zip(rate(now)) {
        Some((then, now)) if then.max(now) > RATE_RATIO_MAX * then.min(now) => {
            format!(" (its rate was {then:.0}/s and is {now:.0}/s)")
        }
        _ => String::new(),
    };
    format!(
        "{} changed in a way that the history does not record{rates}; `ackmark compare` on both \
         results names the settings",
        now.name
    )
}

/// Returns the first cells of `earlier` and of `run` whose names differ at most in the rate.
fn namesakes<'a>(earlier: &'a Entry, run: &'a Entry) -> Option<(&'a EntryCell, &'a EntryCell)> {
    earlier.cells.iter().find_map(|then| {
        let is_namesake = |now: &&EntryCell| without_rate(&now.name) == without_rate(&then.name);
        Some((then, run.cells.iter().find(is_namesake)?))
    })
}

fn changes(
    earlier: &Entry,
    run: &Entry,
    metrics: impl Fn(&EntryCell) -> Vec<String>,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for cell in &run.cells {
        let Some(before) = counterpart(earlier, run, cell) else { continue };
        for name in metrics(cell) {
            let Some((base, new)) = before.figure(&name).zip(cell.figure(&name)) else {
                continue;
            };
            changes.push(Change {
                cell: cell.name.clone(),
                figure: name,
                unit: new.unit.clone(),
                is_rate: new.bigger_is_better,
                base: base.value,
                new: new.value,
            });
        }
    }
    changes.retain(|change| change.base > 0.0);
    changes.sort_by(|one, other| other.worsening().total_cmp(&one.worsening()));
    changes
}

/// Returns the cell of `earlier` that has the name of `cell`, or else the same distinguishing words
/// in its name. If all cells changed from `fsync` to `direct`, `acks=1` thus still finds `acks=1`.
fn counterpart<'a>(earlier: &'a Entry, run: &Entry, cell: &EntryCell) -> Option<&'a EntryCell> {
    earlier.cell(&cell.name).or_else(|| {
        let words = distinguishing_words(run, cell);
        earlier.cells.iter().find(|other| distinguishing_words(earlier, other) == words)
    })
}

/// Returns the words of the name of `cell` that some other cell of `run` lacks.
fn distinguishing_words<'a>(run: &Entry, cell: &'a EntryCell) -> Vec<&'a str> {
    let is_common =
        |word: &str| run.cells.iter().all(|other| other.name.split(' ').any(|own| own == word));
    cell.name.split(' ').filter(|word| !is_common(word)).collect()
}
