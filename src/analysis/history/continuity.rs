//! Decides how a run relates to an earlier one: whether it continues that run's series, is a rerun
//! of an older commit, or has a slowdown that an upgrade excuses.

use crate::analysis::compare::upgrade::{Excuse, Load};
use crate::analysis::compare::{adapted, upgrade};
use crate::analysis::results::sent_load::SentLoad;
use crate::runtime::measure::environment::Cluster;

use super::assembly::{CAPACITY_WORKLOAD, ISR_COST_WORKLOAD, NO_USER_SETTINGS, USER_SETTINGS};
use super::entry::{Entry, EntryCell, Figure};
use super::{settings, text};

impl Entry {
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

    /// Returns whether `earlier` is the same job, run by a release that derived different settings
    /// from the same input files.
    pub(super) fn continues(&self, earlier: &Entry) -> bool {
        let methods = [earlier, self].map(|run| run.cells.first()?.method.clone());
        let is_reread =
            earlier.reread_settings.is_none() || upgrade::reads_application_anew(methods);
        let reread = self.reread_settings.as_deref().filter(|_| is_reread);
        upgrade::agree_beside(
            reread.unwrap_or_default(),
            &earlier.workload_settings,
            &self.workload_settings,
        )
    }

    /// Returns the slowdown of `figure` of `cell` that the regression gate tolerates, if an upgrade
    /// of ackmark has changed the load since `before`, a cell of `earlier`, in a way that can move
    /// that metric.
    pub(super) fn excuse(
        &self,
        cell: &EntryCell,
        figure: &Figure,
        (earlier, before): (&Entry, &EntryCell),
    ) -> Option<Excuse> {
        let is_reread = before.settings != cell.settings && self.continues(earlier);
        let mut loads = [earlier.load(before), self.load(cell)];
        // A run that did not record its threads, linger and partitions comes from a release that
        // detected a changed load from the `method` descriptions alone. Those values are cleared
        // for both runs, so that the decision is made the same way here.
        if !self.records_sent_load() {
            loads = loads.map(|load| Load { sent: SentLoad::default(), ..load });
        }
        let is_fixed_rate = figure.bigger_is_better && self.workload != CAPACITY_WORKLOAD;
        Excuse::between(loads[0], loads[1], is_reread)
            .filter(|excuse| excuse.moves_rate || !is_fixed_rate)
    }

    /// Returns whether this history line records the load that was sent. Releases up to 2afb42f6
    /// did not record it, and their regression gate tolerated any slowdown after an upgrade had
    /// changed the load.
    pub(super) fn records_sent_load(&self) -> bool {
        !self.sent_loads.is_empty()
    }

    fn load<'a>(&self, cell: &'a EntryCell) -> Load<'a> {
        let setting = |key: &str| self.workload_settings.get(key).map(String::as_str);
        let mut recorded = self.cells.iter().zip(&self.sent_loads);
        let sent = match recorded.find(|(own, _)| own.name == cell.name) {
            Some((_, sent)) => *sent,
            None => SentLoad::parse(setting("load.threads"), setting("load.linger")),
        };
        Load {
            method: cell.method.as_ref(),
            sent,
            knows_linger_scope: setting("load.linger_scope").is_some(),
        }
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
