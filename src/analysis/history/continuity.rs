//! Decides how a run relates to an earlier one: whether it continues that run's series, is a rerun
//! of an older commit, or has a slowdown that an upgrade excuses.

use crate::analysis::compare::upgrade::{Excuse, Load};
use crate::analysis::compare::{adapted, method, upgrade};
use crate::analysis::results::sent_load::SentLoad;
use crate::runtime::measure::environment::Cluster;

use super::assembly::{CAPACITY_WORKLOAD, ISR_COST_WORKLOAD, NO_USER_SETTINGS, USER_SETTINGS};
use super::entry::{Entry, EntryCell, Figure};
use super::{settings, text};

/// The settings that a verdict derives from the bytes that its producers write, for example to keep
/// to `--max-write`.
const SIZED_SETTINGS: [&str; 4] = ["duration", "message_bytes_max", "segment_bytes", "warmup"];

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
        let is_same_build = earlier.build_digest.is_some() && self.has_build_of(earlier);
        is_reread && !is_same_build && self.agrees_beside_files(earlier)
    }

    /// Returns whether this run continues some of the runs of `history`, and has the settings of the
    /// job's first run after those. An upgrade explains only the settings of that first run.
    pub(super) fn keeps_upgraded_settings(&self, history: &[&Entry]) -> bool {
        history.iter().rposition(|earlier| self.continues(earlier)).is_some_and(|last| {
            let first = history[last + 1..].iter().find(|later| self.agrees_beside_files(later));
            first.is_none_or(|first| settings::changed(first, self).is_empty())
        })
    }

    /// Returns whether `other` differs from this run at most in settings that come from input files,
    /// and in the sizes that follow from those.
    fn agrees_beside_files(&self, other: &Entry) -> bool {
        let agree_beside = |keys: &[String]| {
            upgrade::agree_beside(keys, &other.workload_settings, &self.workload_settings)
        };
        let mut read = self.reread_settings.clone().unwrap_or_default();
        read.extend(self.may_have_reread_acks().then(|| "acks".to_owned()));
        // A workload, unlike a verdict with a producer's file, has the sizes that its user wrote.
        let is_verdict = read.iter().any(|key| key == "linger");
        let sizes = SIZED_SETTINGS.map(str::to_owned);
        agree_beside(&read)
            || (is_verdict && !agree_beside(&sizes) && agree_beside(&[&read[..], &sizes].concat()))
    }

    /// Returns whether an earlier release may have read another `acks` from this run's file.
    pub(super) fn may_have_reread_acks(&self) -> bool {
        self.cells
            .first()
            .and_then(|cell| cell.method.as_ref())
            .is_some_and(method::is_of_application)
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

    /// Returns whether `cell` ran at maximum throughput until it had written a set number of bytes.
    pub(super) fn is_burst(&self, cell: &EntryCell) -> bool {
        self.load(cell).sent.is_burst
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::matching::Matcher;
    use super::super::mismatch::loses_baseline;
    use super::*;
    use crate::analysis::results::folder;
    use crate::analysis::results::schema::RunResult;

    const EARLIER: &str =
        "fixtures/releases/b564ec2e/producer-verdicts/survey-need/2027-01-05T05-07-08Z";

    #[derive(Debug, PartialEq)]
    enum Ending {
        Compared,
        NewSeries,
        LostBaseline,
    }

    fn earlier_result() -> RunResult {
        folder::load(EARLIER.as_ref()).unwrap()
    }

    fn line(result: &RunResult) -> Entry {
        Entry::new(result, "").unwrap()
    }

    /// Returns the line of the same job after an upgrade. `mark` is applied to its result, which has the
    /// values in `settings`.
    fn upgraded(mark: impl Fn(&mut RunResult), settings: &Value) -> Entry {
        let mut result = earlier_result();
        "later".clone_into(&mut result.tool.commit);
        for (key, value) in settings.as_object().unwrap() {
            let workload = &mut result.workload;
            let tables = [&mut workload.cluster, &mut workload.load, &mut workload.matrix];
            let mut values = tables.into_iter().filter_map(|table| table.get_mut(key));
            values.next().unwrap().clone_from(value);
        }
        mark(&mut result);
        line(&result)
    }

    fn ending(history: &[Entry], run: &Entry) -> Ending {
        match Matcher::new(history, run, &[]).comparable().is_empty() {
            _ if loses_baseline(history, run, &[]) => Ending::LostBaseline,
            true => Ending::NewSeries,
            false => Ending::Compared,
        }
    }

    #[test]
    fn other_producers_and_the_lengths_that_follow_from_them_continue_the_series() {
        let history = [line(&earlier_result())];
        let lengths = json!({"duration": "19s", "warmup": "1s", "segment_bytes": 1 << 22});
        let mut resized = lengths.clone();
        resized["linger"] = json!("50ms");
        for mark in [RunResult::mark_application_settings, RunResult::mark_java_defaults] {
            let with = |settings: &Value| ending(&history, &upgraded(mark, settings));
            assert_eq!(with(&json!({"linger": "50ms"})), Ending::Compared);
            assert_eq!(with(&resized), Ending::Compared);
            assert_eq!(with(&lengths), Ending::LostBaseline);
            assert_eq!(
                with(&json!({"linger": "50ms", "partitions": [9], "min_isr": 1})),
                Ending::LostBaseline
            );
        }
    }

    #[test]
    fn the_users_change_at_the_upgrade_is_not_excused() {
        let (history, longer) = ([line(&earlier_result())], json!({"linger": "50ms"}));
        let in_same_build = |result: &mut RunResult| {
            result.mark_application_settings();
            result.tool = earlier_result().tool;
        };
        let of_plain_file = upgraded(RunResult::mark_producer_file, &longer);
        for run in [of_plain_file, upgraded(in_same_build, &longer)] {
            assert_eq!(ending(&history, &run), Ending::LostBaseline);
        }
    }

    #[test]
    fn after_the_upgrade_the_earlier_runs_excuse_no_further_change() {
        let with =
            |linger| upgraded(RunResult::mark_application_settings, &json!({"linger": linger}));
        let history = [line(&earlier_result()), with("50ms")];
        assert_eq!(ending(&history, &with("50ms")), Ending::Compared);
        assert_eq!(ending(&history, &with("80ms")), Ending::LostBaseline);
        let unmarked = upgraded(RunResult::mark_producer_file, &json!({}));
        assert_eq!(
            ending(&[line(&earlier_result()), unmarked], &with("80ms")),
            Ending::LostBaseline
        );
    }

    #[test]
    fn other_acks_from_the_same_file_start_a_series_without_failing() {
        let history = [line(&earlier_result())];
        let with = |mark: fn(&mut RunResult), name: &str| {
            let mut run = upgraded(mark, &json!({"acks": ["1"]}));
            name.clone_into(&mut run.cells[0].name);
            ending(&history, &run)
        };
        assert_eq!(with(RunResult::mark_application_settings, "acks=1 fsync"), Ending::NewSeries);
        assert_eq!(
            with(RunResult::mark_application_settings, "acks=1 direct"),
            Ending::LostBaseline
        );
        assert_eq!(with(RunResult::mark_java_defaults, "acks=1 fsync"), Ending::LostBaseline);
    }
}
