//! Explains why no run of a history is comparable with a new one, and decides whether that is to be
//! expected.

use serde::Serialize;

use crate::analysis::compare::comparable::Kind;
use crate::runtime::measure::machine::differences;

use super::continuity::is_same_cluster;
use super::entry::{Entry, EntryCell};
use super::matching::Matcher;
use super::{environment, settings, text};

/// The largest ratio between two achieved rates that is not reported as a change of the rate
/// setting.
const RATE_RATIO_MAX: f64 = 1.1;

/// How a run differs from the closest run of a history, if some or all of its cells cannot be compared.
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
    /// Whether the closest run has another revision of the method.
    #[serde(skip)]
    pub(super) has_new_revision: bool,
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
    /// Compares the new run with the [`reference()`] run, if there is one. `metrics` names the metrics
    /// of a cell whose changes are listed.
    pub(super) fn of(
        matcher: &Matcher<'_>,
        metrics: impl Fn(&EntryCell) -> Vec<String>,
    ) -> Option<Mismatch> {
        let (run, closest) = (matcher.run, reference(matcher)?);
        let (mut differences, mut allow) = (Vec::new(), Vec::new());
        differences.extend(closest.revision().change_to(run.revision()));
        let has_new_revision = !matcher.shares_revision(closest);
        let has_other_cells = !matcher.shares_cell(closest) || matcher.replaces_cell(closest);
        if !matcher.shares_environment(closest) {
            differences.extend(environment_differences(closest, run));
            allow.push(Kind::Environment);
        }
        if has_other_cells && !(has_new_revision && run.is_upgrade_of(closest)) {
            differences.push(workload_difference(closest, run));
            allow.push(Kind::Workload);
        }
        // Even under `--allow workload`, the regression gate matches cells by their names.
        if has_new_revision || !run.cells.iter().any(|cell| closest.cell(&cell.name).is_some()) {
            allow.clear();
        }
        Some(Mismatch {
            commit: closest.commit.clone(),
            started_at: closest.started_at.clone(),
            differences,
            allow,
            expected: is_expected(matcher, closest),
            has_new_revision,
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

/// Returns whether a changed workload or cluster leaves cells of `run` without a comparable run in
/// `history`. A first run, a new machine and an upgrade of ackmark are not such changes.
pub(crate) fn loses_baseline(history: &[Entry], run: &Entry, allow: &[Kind]) -> bool {
    let matcher = Matcher::new(history, run, allow);
    reference(&matcher).is_some_and(|earlier| !is_expected(&matcher, earlier))
}

/// Returns the earlier run against which the new run's differences are explained. Returns `None` if
/// the history is empty, or if no difference prevents the comparison.
fn reference<'a>(matcher: &Matcher<'a>) -> Option<&'a Entry> {
    match &matcher.comparable()[..] {
        [] => predecessor(matcher).or_else(|| closest(matcher)),
        comparable => matcher.partly_replaced(comparable),
    }
}

/// Returns the latest run of the same job under another revision of the method.
///
/// A revision explains other settings only once, so that a later change of the same setting is the
/// user's. Jobs that share a history each have their own predecessor.
fn predecessor<'a>(matcher: &Matcher<'a>) -> Option<&'a Entry> {
    let runs = matcher.earlier.iter().copied().filter(|run| !run.awaits_acceptance());
    let (current, others): (Vec<&Entry>, Vec<&Entry>) = runs
        .filter(|run| matcher.shares_environment(run))
        .partition(|run| matcher.shares_revision(run));
    let latest = others.into_iter().rfind(|earlier| is_expected(matcher, earlier))?;
    let has_successor = current.iter().any(|run| run.is_upgrade_of(latest));
    (matcher.shares_cell(latest) || !has_successor).then_some(latest)
}

/// Returns the latest of the earlier runs that are most like the new one and can start a baseline.
fn closest<'a>(matcher: &Matcher<'a>) -> Option<&'a Entry> {
    matcher.earlier.iter().copied().filter(|earlier| !earlier.awaits_acceptance()).max_by_key(
        |earlier| {
            (
                matcher.shares_environment(earlier),
                matcher.shares_revision(earlier),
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
    let has_same_cells = matcher.shares_cell(earlier) && !matcher.replaces_cell(earlier);
    has_same_cluster && (has_same_cells || run.is_upgrade_of(earlier))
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
    let mut changed = settings::changed_by_user(earlier, run);
    if changed.is_empty() && run.has_build_of(earlier) {
        changed = settings::added_or_removed(earlier, run);
    }
    if !changed.is_empty() {
        let changed =
            changed.iter().map(|(key, then, now)| format!("{key} was {then} and is {now}"));
        return changed.collect::<Vec<_>>().join("; ");
    }
    // The lines of earlier releases have no settings, only cell names, digests and values.
    let Some((then, now)) = run.namesakes(earlier) else {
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
