//! Merges the stored shares of a load into the survey that a single process would have produced.

use std::collections::BTreeSet;

use serde_json::Value;

use super::ledger::{self, Ledger};
use super::{SHARES_MAX, Share, roll_call};
use crate::analysis::results::concurrent;
use crate::analysis::results::schema::{Latency, Repeat};
use crate::config::units::duration_from_str;
use crate::runtime::measure::histogram::HistogramError;
use crate::runtime::measure::warning;
use crate::studies::drive::cluster::Cluster;
use crate::studies::shared::findings::verdict::ModeVerdict;
use crate::studies::shared::judge::evidence::Evidence;
use crate::studies::shared::judge::queues::Queue;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions;
use crate::studies::shared::slices::disturbance;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::workloads::Part;

/// The stored survey of one process of a shared load (`--share`), with the verdict on that
/// process's part alone.
pub(crate) struct StoredShare {
    pub(crate) survey: Survey,
    pub(super) share: Share,
    pub(super) cluster: Cluster,
    pub(super) whole_need: Need,
    pub(super) verdict: ModeVerdict,
}

/// The results of one share that the merged survey keeps.
#[derive(Clone, Debug)]
pub(crate) struct ShareFigures {
    pub(crate) index: u32,
    pub(crate) outcome: Outcome,
    /// The records acknowledged per second, and their latency. `None` if the share measured
    /// nothing.
    pub(crate) acknowledged: Option<(f64, Latency)>,
    pub(crate) is_clock_known: bool,
    /// Whether a backlog grew at this share's producers, followers and consumers.
    queues: [Queue; 3],
}

impl StoredShare {
    /// Reads `survey` as the result of one process of a shared load (`--share`). The error says why
    /// it is not such a result.
    pub(crate) fn new(survey: Survey) -> Result<StoredShare, String> {
        let cluster = survey.record.cluster.clone().unwrap_or_default();
        let Some((share, whole_need)) = cluster.share.zip(cluster.whole_need.clone()) else {
            return Err("must be a run with --share, like the others".to_owned());
        };
        if share.index >= share.count || share.count > SHARES_MAX {
            return Err(format!(
                "cluster.share = {}/{}: must be I/N with I below N, and N up to {SHARES_MAX}",
                share.index, share.count
            ));
        }
        let modes = questions::answer(&survey).verdict.map(|verdict| verdict.modes);
        let verdict = modes.into_iter().flatten().next().unwrap_or_default();
        Ok(StoredShare { survey, share, cluster, whole_need, verdict })
    }

    pub(super) fn repeat(&self) -> Option<&Repeat> {
        self.survey.cells(Part::Need).first()?.repeats.first()
    }

    pub(super) fn planned_s(&self) -> Option<f64> {
        let duration = self.survey.result(Part::Need)?.workload.load.get("duration")?;
        Some(duration_from_str(duration.as_str()?).ok()?.as_secs_f64())
    }

    fn figures(&self) -> ShareFigures {
        let evidence = self.verdict.run.as_ref().map(|run| &run.evidence);
        ShareFigures {
            index: self.share.index,
            outcome: self.verdict.outcome,
            acknowledged: self
                .repeat()
                .map(|repeat| (repeat.achieved_per_s, repeat.acknowledged.clone())),
            is_clock_known: self.cluster.start_offset_ms.is_some(),
            queues: evidence
                .map(|seen| [seen.producers, seen.followers, seen.consumers])
                .unwrap_or_default(),
        }
    }
}

/// Merges `shares` into the survey of the whole load. There must be at least one share.
pub(crate) fn join(shares: &[StoredShare]) -> Result<Survey, HistogramError> {
    let first = &shares[0];
    let has_one_topic = first.cluster.given_topic.is_some();
    let topics = if has_one_topic { 1 } else { first.share.count };
    let partitions = first.survey.record.partitions().saturating_mul(topics);
    let record = Record {
        started_at: first.share.start_in_words(),
        need: Some(Need { partitions: Some(partitions), ..first.whole_need.clone() }),
        cluster: Some(cluster(shares)),
        foregone: roll_call::objection(shares),
        notes: warning::distinct(shares.iter().flat_map(|share| &share.survey.record.notes)),
        results: Vec::new(),
        ..first.survey.record.clone()
    };
    if record.foregone.is_some() {
        return Ok(Survey { record, results: Vec::new() });
    }
    let runs: Vec<_> = shares.iter().filter_map(|share| share.survey.result(Part::Need)).collect();
    let mut result = concurrent::merge(&runs, has_one_topic)?;
    result.cells[0].factors.partitions = partitions;
    result.cells[0].repeats[0].contamination = worst_contamination(shares);
    Ok(Survey { record, results: vec![result] })
}

/// Returns the description of the cluster, with every problem that any share found.
fn cluster(shares: &[StoredShare]) -> Cluster {
    let all = || shares.iter().map(|share| &share.cluster);
    let measured_s = |share: &StoredShare| share.repeat().map_or(0.0, |repeat| repeat.measured_s);
    let stopped = shares.iter().filter(|share| share.cluster.stop.is_some());
    let first_stopped = stopped.min_by(|a, b| measured_s(a).total_cmp(&measured_s(b)));
    let with_few_consumers =
        all().find(|cluster| cluster.fetch_connections < cluster.fetch_connections_wanted);
    let mut figures: Vec<_> = shares.iter().map(StoredShare::figures).collect();
    figures.sort_by_key(|share| share.index);
    if roll_call::began_together(shares) {
        figures.iter_mut().for_each(|share| share.is_clock_known = true);
    }
    let ledgers: Vec<&Ledger> = all().filter_map(|cluster| cluster.ledger.as_ref()).collect();
    Cluster {
        share: None,
        ledger: None,
        end_readings: Vec::new(),
        balance: ledger::balance(&ledgers),
        shares: figures,
        stop: first_stopped.and_then(|share| share.cluster.stop.clone()),
        round_trip_ms: all().filter_map(|cluster| cluster.round_trip_ms).reduce(f64::max),
        connection_limit: all()
            .filter_map(|cluster| cluster.connection_limit)
            .min_by_key(|limit| limit.answered),
        producers_max: all()
            .filter_map(|cluster| {
                Some(cluster.producers_max?.saturating_mul(cluster.share_count()))
            })
            .min(),
        lacks_read: all().any(|cluster| cluster.lacks_read),
        under_replicated_partitions: all()
            .map(|cluster| cluster.under_replicated_partitions)
            .fold(0, usize::max),
        fenced: union(all().map(|cluster| &cluster.fenced)),
        unreachable: union(all().map(|cluster| &cluster.unreachable)),
        blind_spots: union(all().map(|cluster| &cluster.blind_spots)),
        ..with_few_consumers.unwrap_or(&shares[0].cluster).clone()
    }
}

fn union<'a, T: Copy + Ord + 'a>(lists: impl Iterator<Item = &'a Vec<T>>) -> Vec<T> {
    lists.flatten().copied().collect::<BTreeSet<_>>().into_iter().collect()
}

fn worst_contamination(shares: &[StoredShare]) -> Value {
    let all = shares.iter().filter_map(|share| Some(&share.repeat()?.contamination));
    all.max_by(|a, b| disturbance(a, true).total_cmp(&disturbance(b, true)))
        .cloned()
        .unwrap_or_default()
}

/// Merges the backlogs of the shares (the processes that ran one load) into `whole`. A backlog that
/// grew in one share counts as grown for the whole load, however small it is by comparison.
pub(crate) fn add_queues(record: &Record, whole: &mut Evidence) {
    let gravity = |queue: Queue| match queue {
        Queue::Level | Queue::Unseen => 0,
        Queue::Unclear(_) => 1,
        Queue::Grew(_) => 2,
    };
    for share in record.shares() {
        let merged = [&mut whole.producers, &mut whole.followers, &mut whole.consumers];
        for (merged, own) in merged.into_iter().zip(share.queues) {
            if gravity(own) > gravity(*merged) {
                *merged = own;
            }
        }
    }
}
