//! Plans a workload on a running cluster under the same rules as a verdict's load, and runs it.

use std::time::Duration;

use super::connections::Clients;
use super::harm::Sign;
use super::space::{self, Placement, TopicLoad, size};
use super::target::{Plan, Target};
use super::write_bound::{self, UnknownRoom};
use super::{DriveError, Loaded, briefing};
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::runner::ExpectedDuration;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::run::RunError;
use crate::harness::runner::subject::{self, TopicWishes};
use crate::studies::shared::request::WRITE_BYTES_MAX;

/// The most bytes that a record adds to its value, which it does in a batch of its own and with a
/// key.
const RECORD_OVERHEAD_BYTES_MAX: f64 = 100.0;
/// The factor by which a suggested `--max-write` exceeds the scheduled bytes, to allow for retries
/// and random arrivals.
const WRITE_MARGIN: f64 = 1.1;
/// The rate, before replication, that a suggested `--max-write` assumes for a load without a fixed
/// rate. The value is a convention.
const UNPACED_BYTES_PER_S: f64 = 100e6;

/// The flags that limit what a workload may do to the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The `--max-write` that the user gave, in bytes over all replicas.
    pub(crate) max_write: Option<u64>,
    /// Whether the cluster may have other clients.
    pub(crate) is_in_use: bool,
}

pub(crate) fn plan(
    target: &Target<'_>,
    mut workload: Workload,
    limits: Limits,
) -> Result<Plan, DriveError> {
    let found = target.found;
    if let Some((_, error)) = found.unreachable.first() {
        return Err(DriveError::Failed(with_sources(error)));
    }
    // The result states the min ISR that the topic inherits.
    if let Some(default) = found.defaults.min_isr.filter(|_| workload.cluster.inherits_min_isr) {
        workload.cluster.min_isr = workload.cluster.replication_factor.min(default as usize);
    }
    // No record may expire while the workload can still read it, for example as a backlog.
    let length = ExpectedDuration::of([&workload], false).time();
    let needed = length.max(workload.cluster.local_retention.unwrap_or_default());
    let expiry = target.expiry() + Duration::from_secs((needed.as_secs() + 1).next_multiple_of(60));
    let wishes = TopicWishes { expiry: Some(expiry), ..TopicWishes::default() };
    let mut external = target.probe(&workload, wishes)?;
    external.load.skips_reads = target.cluster.lacks_read;
    external.load.default_retention_bytes = found.defaults.retention_bytes;
    subject::check_factors(&workload, &external).map_err(RunError::from)?;

    let paced = TopicLoad::all(&workload);
    let has_unpaced = paced.len() < workload.cells().len() * workload.load.repeats;
    let replicas = workload.cluster.replication_factor;
    let needed_flag = needed_flag(&workload, length, has_unpaced);
    let mut topic_notes: Vec<String> = UnknownRoom::of(found, None, false)
        .admit(limits.max_write, &needed_flag)?
        .into_iter()
        .collect();
    topic_notes.extend(briefing::leftover(found, &external, expiry));
    let bytes_max = limits.max_write.map_or(WRITE_BYTES_MAX, |bytes| bytes as f64);
    let written: f64 =
        paced.iter().map(|load| replicas as f64 * load.bytes_per_s * load.seconds).sum();
    // A cell that runs until it is steady usually ends long before its `load.duration_max`.
    if written > bytes_max && !workload.load.until_steady {
        return Err(DriveError::Unusable(format!(
            "the workload would write {} over all replicas, and --max-write allows {}: lower \
             load.duration, load.repeats or matrix.rate, or use {needed_flag}",
            size(written),
            size(bytes_max)
        )));
    }
    if limits.is_in_use {
        check_connections(target, &workload)?;
    }

    let stored = space::stored_bytes(&paced, target.retention(&workload, &external, None));
    let volumes = space::plan(&found.brokers, replicas, stored, Placement::Even);
    let mut announcement = Vec::new();
    if !paced.is_empty() {
        let bytes = size(replicas as f64 * stored);
        announcement
            .push(format!("The cells with a fixed rate store about {bytes} over all replicas."));
    }
    if has_unpaced {
        announcement.push(format!(
            "The cells without a fixed rate write as much as the cluster takes. The run stops at \
             {} over all replicas (--max-write).",
            size(bytes_max)
        ));
    }
    if target.cluster.lacks_read && workload.load.subscriptions > 0 {
        announcement.push(
            "This user lacks the Read permission, so only the acknowledgements are measured."
                .to_owned(),
        );
    }
    Ok(Plan {
        room_bytes: replicas as f64 * stored * space::headroom(&volumes),
        write_bytes_max: Some(bytes_max as u64),
        workload,
        unbroken: None,
        external,
        given: None,
        report_interval: None,
        topic_description: target.cluster.topic_description(),
        volumes,
        announcement,
        topic_notes,
    })
}

/// Returns the `--max-write` flag under which `workload`, which takes `length`, runs to its end.
fn needed_flag(workload: &Workload, length: Duration, has_unpaced: bool) -> String {
    let load = &workload.load;
    let each_s = load.repeats as f64 * (load.warmup + load.duration).as_secs_f64();
    let (mut copy_bytes, mut paced_s) = (0.0, 0.0);
    for cell in workload.cells() {
        if let Some(rate) = cell.pacing.rate_per_s() {
            copy_bytes +=
                each_s * rate as f64 * (cell.record_bytes as f64 + RECORD_OVERHEAD_BYTES_MAX);
            paced_s += each_s;
        }
    }
    let flag = |copy_bytes: f64| {
        write_bound::flag(WRITE_MARGIN * workload.cluster.replication_factor as f64 * copy_bytes)
    };
    if !has_unpaced {
        return flag(copy_bytes);
    }
    format!(
        "{} (enough if the cells without a fixed rate reach {} MB/s)",
        flag(copy_bytes + (length.as_secs_f64() - paced_s) * UNPACED_BYTES_PER_S),
        UNPACED_BYTES_PER_S / 1e6
    )
}

/// Fails if the workload's clients would leave a broker too few connections for other clients.
/// Unlike a verdict's clients, they are never reduced, since the workload specifies them.
fn check_connections(target: &Target<'_>, workload: &Workload) -> Result<(), DriveError> {
    let partitions = workload.matrix.partitions.iter().copied().max().unwrap_or(1);
    let led = partitions.div_ceil(target.cluster.brokers.max(1));
    let needed = Clients::of(workload, 1).for_leader_of(led).room_needed();
    match target.connection_limit_below(needed)? {
        None => Ok(()),
        Some(limit) => Err(DriveError::Unusable(format!(
            "{limit}, and the workload needs {needed} to leave room for other clients: {}, lower \
             load.producers, consumers or connections, or add --not-in-use if the cluster has no \
             other clients",
            limit.advice()
        ))),
    }
}

/// Runs `plan`. Returns the result, and a message for the user if a safety check ended it early.
pub(crate) fn run(
    target: &Target<'_>,
    plan: Plan,
) -> Result<(RunResult, Option<String>), DriveError> {
    let Loaded { mut result, stop, .. } = target.remote.load(plan)?;
    // A sign that appears after the last load has cut nothing short.
    let Some(sign) = stop.filter(|_| result.is_interrupted()) else { return Ok((result, None)) };
    let (reason, advice) = match sign {
        Sign::TopicDeleted | Sign::Misrouted { .. } => {
            (format!("stopped because {sign}"), sign.advice())
        }
        _ => (
            format!("stopped to protect other clients, because {sign}"),
            "lighten the workload, or add --not-in-use if the cluster has no other clients"
                .to_owned(),
        ),
    };
    result.explain_interruption(&reason);
    Ok((result, Some(format!("{reason}: {advice}"))))
}
