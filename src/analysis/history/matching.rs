//! Decides which earlier runs, and which of their cells, a new run is compared with.

use std::collections::BTreeMap;

use crate::analysis::compare::adapted;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::results::revision::Method;

use super::continuity::is_same_cluster;
use super::entry::{Entry, EntryCell};
use super::environment;
use super::names::without_rate;

/// The number of consecutive disturbed runs from which the disturbance counts as the machine's
/// normal state. Its baselines would otherwise never get another run.
const LASTING_DISTURBANCE_RUNS: usize = 10;

/// A new run, and the earlier runs that may serve as its baseline.
pub(super) struct Matcher<'a> {
    pub(super) run: &'a Entry,
    /// The runs of the history, oldest first, without the reruns of older commits.
    pub(super) earlier: Vec<&'a Entry>,
    hosts: BTreeMap<&'a str, &'a str>,
    allow: &'a [Kind],
}

impl<'a> Matcher<'a> {
    /// `history` must be sorted by time and must not contain `run`. The kinds of difference in
    /// `allow` do not prevent a match.
    pub(super) fn new(history: &'a [Entry], run: &'a Entry, allow: &'a [Kind]) -> Matcher<'a> {
        let hosts = environment::hosts(&history.iter().chain([run]).collect::<Vec<_>>());
        let earlier: Vec<_> = history.iter().filter(|earlier| !earlier.is_rerun()).collect();
        Matcher { run, earlier, hosts, allow }
    }

    pub(super) fn allows(&self, kind: Kind) -> bool {
        self.allow.contains(&kind)
    }

    /// Returns the earlier runs that have the new run's revision of the method, its environment and at
    /// least one of its cells.
    ///
    /// A run that awaits acceptance cannot be the first of them. After another run, which `--allow`
    /// can make comparable, it is judged like any other before it enters a baseline.
    pub(super) fn comparable(&self) -> Vec<&'a Entry> {
        let earlier = self.earlier.iter().copied().filter(|run| self.shares_revision(run));
        let matching = earlier.filter(|run| self.shares_environment(run) && self.shares_cell(run));
        matching.skip_while(|run| run.awaits_acceptance()).collect()
    }

    /// Returns the runs among `comparable` that form the baselines of `cell`, each with its twin of
    /// that cell. Disturbed runs are left out, unless all of the latest runs were disturbed.
    pub(super) fn baseline_runs(
        &self,
        comparable: &[&'a Entry],
        cell: &EntryCell,
    ) -> Vec<(&'a Entry, &'a EntryCell)> {
        let twins = comparable.iter().filter_map(|run| Some((*run, self.twin(run, cell)?)));
        let mut runs: Vec<_> = twins.skip_while(|(run, _)| run.awaits_acceptance()).collect();
        let is_calm = |run: &Entry| !run.is_disturbed() && !run.awaits_acceptance();
        if runs.iter().rev().take(LASTING_DISTURBANCE_RUNS).any(|(run, _)| is_calm(run)) {
            runs.retain(|(run, _)| !run.is_disturbed());
        }
        runs
    }

    pub(super) fn shares_revision(&self, earlier: &Entry) -> bool {
        !earlier.revision().differs_from(self.run.revision())
    }

    /// Returns one of the `comparable` runs if the user has since replaced one of its cells by a cell
    /// that has no baseline, as by changing one part of the workload.
    pub(super) fn partly_replaced(&self, comparable: &[&'a Entry]) -> Option<&'a Entry> {
        let cells = self.run.cells.iter();
        let mut new_cells = cells.filter(|cell| self.baseline_runs(comparable, cell).is_empty());
        new_cells.find_map(|cell| {
            let mut accepted = comparable.iter().copied().filter(|run| !run.awaits_acceptance());
            let with_name = accepted.clone().rfind(|run| run.cell(&cell.name).is_some());
            let latest = with_name.or_else(|| accepted.next_back())?;
            (self.replaces_cell(latest) && !self.was_measured_elsewhere(cell)).then_some(latest)
        })
    }

    /// Returns whether `cell` had a baseline on another machine or under another revision. Jobs that
    /// share a history and some of their cells then each start their new baseline.
    fn was_measured_elsewhere(&self, cell: &EntryCell) -> bool {
        self.earlier.iter().any(|earlier| {
            let is_revised = !self.shares_revision(earlier) && self.run.is_upgrade_of(earlier);
            !earlier.awaits_acceptance()
                && is_same_cluster(earlier.cluster.as_ref(), self.run.cluster.as_ref())
                && (is_revised || self.twin(earlier, cell).is_some())
        })
    }

    /// Returns whether the user replaced a cell of `earlier` by another.
    pub(super) fn replaces_cell(&self, earlier: &Entry) -> bool {
        let is_replacement = |cell: &EntryCell| match self.run.revision().method {
            // A survey chooses the rates of some cells, and `isr-cost` leaves out or renames what
            // does not fit.
            Method::Survey => false,
            Method::IsrCost => earlier.cell(&cell.name).is_some(),
            Method::Run | Method::Verdict | Method::Drive => true,
        };
        !self.allows(Kind::Workload)
            && earlier.cells.iter().any(|cell| self.misses(earlier, cell))
            && self
                .run
                .cells
                .iter()
                .any(|cell| self.twin(earlier, cell).is_none() && is_replacement(cell))
            && !self.run.is_upgrade_of(earlier)
    }

    /// Returns whether `earlier` counts as measured on the new run's machine and cluster.
    pub(super) fn shares_environment(&self, earlier: &Entry) -> bool {
        let host = |run: &Entry| self.hosts.get(run.machine.as_str()).copied();
        earlier.machine == self.run.machine
            || host(self.run).is_some() && host(earlier) == host(self.run)
            || self.allows(Kind::Environment)
    }

    pub(super) fn shares_cell(&self, earlier: &Entry) -> bool {
        earlier.cells.iter().any(|cell| self.is_measured(earlier, cell))
    }

    /// Returns whether the new run measured `cell`, a cell of `earlier`.
    fn is_measured(&self, earlier: &Entry, cell: &EntryCell) -> bool {
        self.run.cells.iter().any(|own| self.are_twins(earlier, own, cell))
    }

    /// Returns the cell of `earlier` that measured the same as `cell`, a cell of the new run.
    fn twin<'e>(&self, earlier: &'e Entry, cell: &EntryCell) -> Option<&'e EntryCell> {
        earlier.cells.iter().find(|other| self.are_twins(earlier, other, cell))
    }

    /// Returns whether the metric `name` is comparable between `cell` and its `twin` in `earlier`.
    /// That is so for all metrics unless `isr-cost` adapted its workload.
    pub(super) fn compares(
        &self,
        name: &str,
        cell: &EntryCell,
        (earlier, twin): (&Entry, &EntryCell),
    ) -> bool {
        self.has_same_settings(earlier, cell, twin) || adapted::is_unaffected(&cell.name, name)
    }

    /// Returns whether the new run lacks `cell`, a cell of `earlier`, and should not. A measurement
    /// of single values may be left out, and a survey may choose other rates. The second rate of
    /// `ci-replication`, which releases up to b564ec2e added to a cell's name, is no longer measured.
    pub(super) fn misses(&self, earlier: &Entry, cell: &EntryCell) -> bool {
        let is_left_out =
            earlier.single_values.contains_key(&cell.name) && self.run.cell(&cell.name).is_none();
        let has_ended = earlier.workload == "ci-replication"
            && cell.name.strip_suffix(" 2000/s").is_some_and(|stem| earlier.cell(stem).is_some());
        let has_other_rates = self.run.revision().method == Method::Survey
            && self.run.cell(&cell.name).is_none()
            && self.run.cells.iter().any(|own| without_rate(&own.name) == without_rate(&cell.name));
        !is_left_out && !has_ended && !has_other_rates && !self.is_measured(earlier, cell)
    }

    fn are_twins(&self, earlier: &Entry, one: &EntryCell, other: &EntryCell) -> bool {
        one.name == other.name
            && (self.has_same_settings(earlier, one, other) || self.run.adapts(earlier, &one.name))
    }

    fn has_same_settings(&self, earlier: &Entry, one: &EntryCell, other: &EntryCell) -> bool {
        one.settings == other.settings && self.run.has_linger_scope_of(earlier)
            || self.allows(Kind::Workload)
    }
}

/// Returns the commits that make `run` a rerun of an older commit if one of them descends from its
/// own. They are those of the comparable runs that did not start after it, oldest first.
///
/// Runs before the latest accepted one are left out, so that the runs after an accepted rollback
/// count although the abandoned commits descend from theirs.
pub(crate) fn preceding_commits<'a>(
    history: &'a [Entry],
    run: &'a Entry,
    allow: &'a [Kind],
) -> Vec<&'a str> {
    let mut runs = Matcher::new(history, run, allow).comparable();
    runs.retain(|earlier| earlier.started_at <= run.started_at);
    let from = runs.iter().rposition(|earlier| earlier.accepted).unwrap_or(0);
    runs[from..].iter().map(|earlier| earlier.commit.as_str()).collect()
}
