//! Refuses a load whose room on the cluster is unknown, unless the user bounds it with
//! `--max-write`. Kafka halts on a full disk, and retention deletes records for good.

use super::planned_verdict::PlannedVerdict;
use super::shares::Share;
use super::{DriveError, Question};
use crate::analysis::results::culprit::broker_names;
use crate::config::workload::Workload;
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::inspection::Inspection;
use crate::studies::shared::budget::VERDICT_BYTES_FRACTION;

/// What the cluster does not reveal about the room for a load.
pub(super) struct UnknownRoom {
    /// The brokers that may get replicas and do not report their free space.
    brokers: Vec<i32>,
    /// Why the first of `brokers` does not report it.
    reason: String,
    /// The topic whose `retention.bytes` is hidden although the load may be written beside an
    /// application's records.
    mixed_topic: Option<String>,
}

impl UnknownRoom {
    /// Finds the unknowns for a load on the `existing` topic, or else on new topics.
    pub(super) fn of(
        found: &Inspection,
        existing: Option<&TopicFacts>,
        mixes_records: bool,
    ) -> UnknownRoom {
        let hiding = found
            .brokers
            .iter()
            .filter_map(|broker| Some((broker.endpoint.id, broker.log_dirs.as_ref().err()?)))
            .filter(|(id, _)| existing.is_none_or(|topic| topic.has_replica_on(*id)));
        let (brokers, reasons): (Vec<i32>, Vec<&String>) = hiding.unzip();
        let mixed_topic = existing
            .filter(|topic| mixes_records && topic.number("retention.bytes").is_none())
            .map(|topic| topic.name.clone());
        let reason = reasons.first().map(ToString::to_string).unwrap_or_default();
        UnknownRoom { brokers, reason, mixed_topic }
    }

    /// Fails if anything is unknown and the user gave no `max_write`. The message then ends with
    /// `flag`, which is the `--max-write` that the load needs. Otherwise returns a note for the
    /// user if the free space is unknown.
    pub(super) fn admit(
        &self,
        max_write: Option<u64>,
        flag: &str,
    ) -> Result<Option<String>, DriveError> {
        let of_space = (!self.brokers.is_empty()).then(|| {
            format!("free space of {} is unknown ({})", broker_names(&self.brokers), self.reason)
        });
        if max_write.is_some() {
            return Ok(of_space.map(|unknown| {
                format!("The {unknown}, so only --max-write keeps the run from filling a disk.")
            }));
        }
        let of_space =
            of_space.map(|unknown| format!("the {unknown}, and Kafka halts on a full disk"));
        let of_retention = self.mixed_topic.as_ref().map(|name| {
            format!(
                "the retention.bytes of topic {name} is hidden without the DescribeConfigs \
                 permission, so the load could evict its other records"
            )
        });
        let causes: Vec<String> = of_space.into_iter().chain(of_retention).collect();
        if causes.is_empty() {
            return Ok(None);
        }
        Err(DriveError::Unusable(format!(
            "{}. Make sure that all replicas together have room for the load, and add {flag}",
            causes.join("; ")
        )))
    }
}

/// Returns the `--max-write`, in bytes, under which the loads for `question` run as `verdict` plans
/// them. The value covers all processes of a load with `--share`.
pub(super) fn needed_by(
    verdict: &PlannedVerdict,
    question: &Question<'_>,
    share: Option<Share>,
) -> f64 {
    let Workload { cluster, load, .. } = verdict.workload();
    if question.options.goal.is_some() {
        return cluster.replication_factor as f64 * verdict.copy_bytes_max(question);
    }
    let bytes_per_s = match share {
        Some(share) => {
            f64::from(share.count) * verdict.written_per_s(&share.heaviest_part_of(question.need))
        }
        None => verdict.written_per_s(question.need),
    };
    // One more second keeps rounding from shortening the run.
    let seconds = (load.warmup + load.duration).as_secs_f64() + 1.0;
    bytes_per_s * seconds / VERDICT_BYTES_FRACTION
}

/// Returns the `--max-write` flag that allows at least `bytes`, in whole megabytes and with two
/// significant digits.
pub(super) fn flag(bytes: f64) -> String {
    let megabytes = ((bytes / 1e6).ceil() as u64).max(1);
    match megabytes.next_multiple_of(10_u64.pow(megabytes.ilog10().saturating_sub(1))) {
        rounded if rounded.is_multiple_of(1_000) => format!("--max-write {}GB", rounded / 1_000),
        rounded => format!("--max-write {rounded}MB"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_rounds_up() {
        for (bytes, size) in [
            (0.0, "1MB"),
            (41.2e6, "42MB"),
            (1_101e6, "1200MB"),
            (12.1e9, "13GB"),
            (250e9, "250GB"),
        ] {
            assert_eq!(flag(bytes), format!("--max-write {size}"));
        }
    }
}
