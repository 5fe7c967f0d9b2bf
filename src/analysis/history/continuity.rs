//! Decides how a run relates to an earlier one: whether it continues that run's series, is the same
//! job after an upgrade, or is a rerun of an older commit.

use crate::analysis::compare::adapted;
use crate::analysis::results::revision::Revision;
use crate::analysis::results::stored_revision::{self, LINGER_SCOPE};
use crate::runtime::measure::environment::Cluster;

use super::assembly::{ISR_COST_WORKLOAD, NO_USER_SETTINGS, USER_SETTINGS};
use super::entry::{Entry, EntryCell};
use super::names::without_rate;
use super::{settings, text};

impl Entry {
    /// Returns the revision of the method that measured the run. For a line that names none, it
    /// follows from the line's settings and marks.
    pub(super) fn revision(&self) -> Revision {
        self.revision.unwrap_or_else(|| {
            // The cells of a survey or a capacity search are named after their own workloads.
            let own = self.cells.first().and_then(|cell| cell.name.split_once(": "));
            let name = own.map(|(name, _)| name).filter(|name| name.starts_with("survey-"));
            let marks = self.cells.iter().flat_map(|cell| &cell.marks);
            let mut signs: Vec<&str> = marks.flat_map(|marks| marks.split(", ")).collect();
            signs.extend(self.workload_settings.keys().map(String::as_str));
            // Lines named their cluster from the release that added that key, before they had
            // settings.
            if self.cluster.is_some() && self.workload_settings.is_empty() {
                signs.push(LINGER_SCOPE);
            }
            let is_external = self.cluster.as_ref().is_some_and(Cluster::is_external);
            stored_revision::of(name.unwrap_or(&self.workload), is_external, &signs)
        })
    }

    /// Returns whether this run is the unchanged job of `earlier` under another build of ackmark or
    /// another revision, as far as the stored settings and the names of the cells show.
    pub(super) fn is_upgrade_of(&self, earlier: &Entry) -> bool {
        if earlier.revision().is_replaced_by(self.revision()) {
            return true;
        }
        (!self.has_build_of(earlier) || self.revision().differs_from(earlier.revision()))
            && self.namesakes(earlier).is_some()
            && settings::changed_by_user(earlier, self).is_empty()
    }

    /// Returns the first cells of `earlier` and of this run whose names differ at most in the rate.
    pub(super) fn namesakes<'a>(
        &'a self,
        earlier: &'a Entry,
    ) -> Option<(&'a EntryCell, &'a EntryCell)> {
        earlier.cells.iter().find_map(|then| {
            let is_namesake =
                |now: &&EntryCell| without_rate(&now.name) == without_rate(&then.name);
            Some((then, self.cells.iter().find(is_namesake)?))
        })
    }

    /// Returns whether the producers of both runs lingered alike, which no digest covers.
    pub(super) fn has_linger_scope_of(&self, other: &Entry) -> bool {
        let [own, other] = [self, other].map(|run| run.workload_settings.get(LINGER_SCOPE));
        own.zip(other).is_none_or(|(own, other)| own == other)
    }

    /// Returns whether the same build of ackmark measured this run and `other`.
    pub(super) fn has_build_of(&self, other: &Entry) -> bool {
        self.version == other.version && self.build_digest == other.build_digest
    }

    /// Returns whether this run and `earlier` are runs of `isr-cost` whose cell `name` differs at
    /// most in the settings that the command adapts to slow syncs.
    pub(super) fn adapts(&self, earlier: &Entry, name: &str) -> bool {
        let is_irrelevant = |key: &str| {
            adapted::SETTINGS.contains(&key)
                || self.single_values.keys().any(|cell| key.starts_with(cell.as_str()))
        };
        if self.workload != ISR_COST_WORKLOAD || self.single_values.contains_key(name) {
            return false;
        }
        let changed = settings::changed(earlier, self);
        let [then, now] = [earlier, self].map(|run| run.workload_settings.get(USER_SETTINGS));
        // The lines of earlier releases list neither the user's keys nor those of the matrix, such
        // as `commit_delay`, so they need other evidence that the user changed nothing. That is a
        // cell with the same settings, or a visible adaptation in a run that sets no key.
        let is_unchanged = |cell: &EntryCell| {
            earlier.cell(&cell.name).is_some_and(|before| before.settings == cell.settings)
        };
        let has_evidence = (then.is_some() && now.is_some())
            || self.cells.iter().any(is_unchanged)
            || (!changed.is_empty() && now.is_some_and(|keys| keys == NO_USER_SETTINGS));
        has_evidence && changed.iter().all(|(key, ..)| is_irrelevant(key))
    }

    /// Returns whether the run measured an older commit than an earlier run of its series, and was
    /// not accepted as a rollback. Such a run stays out of baselines and steps.
    pub(super) fn is_rerun(&self) -> bool {
        self.ancestor_of.is_some() && !self.accepted
    }

    /// Returns whether the run cannot be the first of a baseline until the user accepts it.
    pub(super) fn awaits_acceptance(&self) -> bool {
        self.needs_acceptance && !self.accepted
    }

    /// Returns whether something else used the machine, and the user did not accept the run anyway.
    pub(super) fn is_disturbed(&self) -> bool {
        !self.disturbances.is_empty() && !self.accepted
    }

    /// Returns whether the regression gate failed the metric `figure` of `cell` when it recorded the
    /// run, and the user has not accepted the run since.
    pub(super) fn has_failed(&self, cell: &str, figure: &str) -> bool {
        let is_it = |(index, name): &(usize, String)| {
            name == figure && self.cells.get(*index).is_some_and(|own| own.name == cell)
        };
        !self.accepted && self.failed_metrics.iter().any(is_it)
    }

    /// Tells the user that the run is a rerun of an older commit, if it is one.
    pub(crate) fn rerun_note(&self) -> Option<String> {
        let later = self.ancestor_of.as_ref().filter(|_| self.is_rerun())?;
        Some(format!(
            "{} is an ancestor of {}, which the history already has, so this run stays out of \
             baselines and steps; if it is a rollback, accept it with `gate --accept`",
            text::commit(&self.commit),
            text::commit(later)
        ))
    }

    pub(super) fn cell(&self, name: &str) -> Option<&EntryCell> {
        self.cells.iter().find(|cell| cell.name == name)
    }

    /// Returns whether `cell` ran at maximum throughput until it had written a set number of bytes.
    pub(super) fn is_burst(&self, cell: &EntryCell) -> bool {
        let mut loads = self.cells.iter().zip(&self.sent_loads);
        loads.any(|(own, load)| own.name == cell.name && load.is_burst)
    }

    pub(super) fn steal_percent(&self, cell: &str) -> Option<f64> {
        *self.steal_percents.get(self.cells.iter().position(|own| own.name == cell)?)?
    }

    /// Describes the machine and, if the cluster is external, the cluster.
    pub(super) fn place(&self) -> String {
        match self.cluster.as_ref().filter(|cluster| cluster.is_external()) {
            Some(cluster) => format!("{}, driving {cluster}", self.machine_name),
            None => self.machine_name.clone(),
        }
    }
}

/// Returns whether two runs measured the same cluster. An unknown cluster matches any.
pub(super) fn is_same_cluster(one: Option<&Cluster>, other: Option<&Cluster>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one.is_same(other))
}
