//! Computes the consumer group metrics of a result from the observations of a cell's groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::analysis::statistics::median::lower_median;
use crate::config::difference::Difference;
use crate::config::workload::{Fencing, Group};
use crate::kafka::types::ErrorCode;
use crate::runtime::measure::group::PAUSE_NOTED_NS;
use crate::runtime::measure::group::account::{Account, Cost};
use crate::runtime::measure::group::observed::{GroupApi, Trouble};
use crate::runtime::measure::group::reading::{Gap, Reading};
use crate::runtime::measure::group::window::Class;
use crate::runtime::measure::histogram::LatencyHistogram;

use super::measured::{latency, rounded};
use super::schema::{self, GroupCell, GroupRepeat};

/// The time that one value of [`schema::PartitionTimeline::delay_us`] covers, in nanoseconds.
pub const DELAY_STEP_NS: u64 = 250_000_000;
/// The name that is recorded in place of an event's name for reference periods, in which nothing
/// disturbed the consumer group.
pub const QUIET: &str = "quiet";

/// The observations of a group in one repeat.
#[derive(Clone, Debug)]
pub struct Watched {
    /// How each partition was read, indexed by partition.
    pub readings: Vec<Reading>,
    /// The totals of all partitions.
    pub account: Account,
    /// The number of partitions whose committed offset decreased; `None` if no coordinator reported
    /// offsets.
    pub lost_offsets: Option<u64>,
    /// The peak resident memory of the coordinator's broker, in bytes; `None` if no broker was
    /// coordinator.
    pub coordinator_memory_bytes: Option<u64>,
    /// The group's settings.
    pub group: Group,
}

/// Summarises the group's observations in one repeat, whose measured period lasted from `from_ns`
/// to `until_ns`.
pub(super) fn repeat(watched: &Watched, from_ns: u64, until_ns: u64) -> GroupRepeat {
    let account = &watched.account;
    let since_us =
        |at_ns: u64| at_ns.clamp(from_ns, until_ns.max(from_ns)).abs_diff(from_ns) / 1_000;
    let partition = |reading: &Reading| schema::PartitionTimeline {
        owners: reading
            .tenures
            .iter()
            .filter(|one| one.until_ns > from_ns && one.from_ns < until_ns)
            .map(|one| schema::Owner {
                member: one.member,
                from_us: since_us(one.from_ns),
                until_us: since_us(one.until_ns),
            })
            .collect(),
        pauses_us: reading
            .gaps
            .iter()
            .filter(|gap| gap.length_ns() > PAUSE_NOTED_NS)
            .filter(|gap| gap.until_ns > from_ns && gap.from_ns < until_ns)
            .map(|gap: &Gap| (since_us(gap.from_ns), since_us(gap.until_ns)))
            .collect(),
        delay_us: delays(&reading.delays_ns, from_ns, until_ns),
    };
    let mut pauses = LatencyHistogram::new();
    let felt = account.costs.iter().flat_map(|cost| &cost.felt);
    felt.for_each(|felt| pauses.record_ns(felt.pause_ns));
    GroupRepeat {
        pauses: latency(&pauses),
        events: account.costs.iter().map(|cost| event(cost, since_us)).collect(),
        partitions: watched.readings.iter().map(partition).collect(),
        violations: violations(watched),
        duplicate_records: account.duplicates,
        double_processed_records: account.double_processed,
        skipped_records: account.skipped,
        lost_offset_partitions: watched.lost_offsets,
        protocol_violations: account.violations,
        coordinator_memory_bytes: watched.coordinator_memory_bytes,
    }
}

/// Describes the violated guarantees. Processing by two owners is a violation only if the group's
/// `fencing` is `lease`.
fn violations(watched: &Watched) -> Vec<String> {
    let account = &watched.account;
    let is_fenced = watched.group.fencing == Fencing::Lease;
    let doubled = if is_fenced { account.double_processed } else { 0 };
    let broken = [
        (doubled, "records were processed by two owners of their partition"),
        (account.skipped, "committed records were never processed"),
        (watched.lost_offsets.unwrap_or(0), "partitions lost an acknowledged offset"),
    ];
    let broken = broken.iter().filter(|(count, _)| *count > 0);
    broken.map(|(count, what)| format!("{count} {what}")).collect()
}

fn event(cost: &Cost, since_us: impl Fn(u64) -> u64) -> schema::EventCost {
    let felt = cost.felt.iter().zip(&cost.quiet_ns).map(|(felt, quiet_ns)| schema::FeltPause {
        class: felt.class.name().to_owned(),
        pause_us: felt.pause_ns / 1_000,
        quiet_us: quiet_ns / 1_000,
        unowned_us: felt.unowned_ns / 1_000,
    });
    schema::EventCost {
        kind: cost.kind.clone(),
        at_us: since_us(cost.window.from_ns),
        until_us: since_us(cost.window.until_ns),
        rounds: cost.rounds,
        members: cost.members,
        transfers: cost.transfers,
        revocations: cost.revocations,
        stopped_world_us: cost.stopped_world_ns / 1_000,
        lost_partition_us: cost.felt.iter().map(|felt| felt.lost_ns).sum::<u64>() / 1_000,
        away_partition_us: cost.away_partition_ns / 1_000,
        round_bytes: cost.round_bytes,
        embedded_bytes: cost.embedded_bytes,
        felt: felt.collect(),
    }
}

fn delays(delays_ns: &[(u64, u64)], from_ns: u64, until_ns: u64) -> Vec<u64> {
    let steps = until_ns.saturating_sub(from_ns).div_ceil(DELAY_STEP_NS);
    let mut longest = vec![0; usize::try_from(steps).unwrap_or(0)];
    for &(at_ns, delay_ns) in delays_ns.iter().filter(|(at_ns, _)| *at_ns >= from_ns) {
        let step = usize::try_from((at_ns - from_ns) / DELAY_STEP_NS).unwrap_or(usize::MAX);
        if let Some(step) = longest.get_mut(step) {
            *step = (delay_ns / 1_000).max(*step);
        }
    }
    longest
}

/// Summarises the group's observations over all repeats of a cell, or returns `None` if the cell
/// has no group.
pub(super) fn cell<'a>(repeats: impl Iterator<Item = &'a Watched> + Clone) -> Option<GroupCell> {
    let group = repeats.clone().next()?.group;
    let mut pauses: Vec<(String, &'static str, LatencyHistogram)> = Vec::new();
    let mut add = |event: &str, class: &'static str, pause_ns: u64| {
        let known = pauses.iter_mut().find(|(of, kind, _)| of == event && *kind == class);
        match known {
            Some((_, _, histogram)) => histogram.record_ns(pause_ns),
            None => {
                let mut histogram = LatencyHistogram::new();
                histogram.record_ns(pause_ns);
                pauses.push((event.to_owned(), class, histogram));
            }
        }
    };
    for cost in repeats.clone().flat_map(|repeat| &repeat.account.costs) {
        cost.felt.iter().for_each(|felt| add(&cost.kind, felt.class.name(), felt.pause_ns));
        cost.quiet_ns.iter().for_each(|quiet_ns| add(QUIET, "all", *quiet_ns));
    }
    let mut answers: BTreeMap<GroupApi, Vec<u64>> = BTreeMap::new();
    for (api, took_ns) in repeats.clone().flat_map(|repeat| &repeat.account.answers_ns) {
        answers.entry(*api).or_default().extend(took_ns);
    }
    let transferred: Vec<u64> = repeats
        .flat_map(|repeat| &repeat.account.costs)
        .flat_map(|cost| &cost.felt)
        .filter(|felt| felt.class == Class::Transferred)
        .map(|felt| felt.pause_ns)
        .collect();
    let pauses = pauses.into_iter().map(|(event, class, histogram)| schema::Pauses {
        event,
        class: class.to_owned(),
        latency: latency(&histogram),
    });
    let answered = answers.iter().map(|(api, took_ns)| {
        let mut histogram = LatencyHistogram::new();
        took_ns.iter().for_each(|took_ns| histogram.record_ns(*took_ns));
        (named(*api).to_owned(), latency(&histogram))
    });
    Some(GroupCell {
        pauses: pauses.collect(),
        answers: answered.collect(),
        floor: floor(&group, &answers, p50_ns(&transferred)),
    })
}

/// Returns a difference if, in one of `repeats`, the load ended before a pause did, whose length is
/// therefore unknown.
pub(crate) fn unfinished_pause<'a>(
    repeats: impl Iterator<Item = &'a Watched>,
) -> Option<Difference> {
    let mut costs = repeats.flat_map(|repeat| &repeat.account.costs);
    let Cost { kind, window, unfinished_pauses, felt, .. } =
        costs.find(|cost| cost.unfinished_pauses > 0)?;
    let cause = format!(
        "the group had not resumed {unfinished_pauses} of {} partitions when the load ended, {:.1} s \
         after the event `{kind}`, so their pauses are only lower bounds",
        felt.len(),
        (window.until_ns - window.from_ns) as f64 / 1e9,
    );
    Some(Difference::new("unfinished-pause", cause, "lengthen load.duration"))
}

/// Returns a warning for each member that dropped out. The metrics cover only the other members.
pub(super) fn warnings<'a>(repeats: impl Iterator<Item = &'a Watched>) -> Vec<String> {
    let failed: BTreeSet<(u32, Trouble)> =
        repeats.flat_map(|repeat| &repeat.account.failed).copied().collect();
    let warning = |(member, trouble): (u32, Trouble)| match trouble {
        Trouble::Refused(code) => {
            let error = ErrorCode::from_code(code);
            format!("the coordinator refused member {member}: {error} ({code})")
        }
        Trouble::Subscriptions => {
            format!(
                "member {member} left the group as its leader: members have different subscriptions"
            )
        }
        Trouble::Unsayable => {
            format!(
                "member {member} stopped: one of its requests cannot be encoded in the Kafka protocol"
            )
        }
    };
    failed.into_iter().map(warning).collect()
}

/// Computes the lower bound on a transferred partition's pause (spec/rebalancing.md 9). It is the
/// sum of the old owner's drain and last offset commit, the wait for the follow-up poll, the
/// group's own append, three round trips, and the new owner's offset fetch.
fn floor(
    group: &Group,
    answers: &BTreeMap<GroupApi, Vec<u64>>,
    pause_ns: Option<u64>,
) -> Option<schema::Floor> {
    let part = |api: GroupApi| p50_ns(answers.get(&api)?);
    let (round_trip, commit) = (part(GroupApi::Heartbeat)?, part(GroupApi::Commit)?);
    let poll = match group.followup_poll.is_zero() {
        true => group.heartbeat_interval,
        false => group.followup_poll,
    };
    let nanos = |duration: std::time::Duration| u64::try_from(duration.as_nanos()).unwrap_or(0);
    let parts = [
        ("drain", nanos(group.drain.of(1)), 1),
        // The offset commit's latency counts twice. The second stands in for the append of the
        // group's new state, which goes to the same topic with the same acks.
        ("offset_commit", commit, 2),
        ("followup_poll", nanos(poll), 1),
        // The three round trips are the join, the sync and the first fetch. The other parts include
        // their own round trips.
        ("round_trip", round_trip, 3),
        ("offset_fetch", part(GroupApi::FetchOffsets)?, 1),
    ];
    let floor_ns: u64 = parts.iter().map(|(_, part_ns, times)| part_ns * times).sum();
    let term = |(name, _, times): &(&str, u64, u64)| match times {
        1 => (*name).to_owned(),
        times => format!("{times} {name}"),
    };
    Some(schema::Floor {
        formula: parts.iter().map(term).collect::<Vec<_>>().join(" + "),
        parts_ns: parts.iter().map(|(name, part_ns, _)| ((*name).to_owned(), *part_ns)).collect(),
        floor_ns,
        ratio: pause_ns.map(|pause_ns| rounded(pause_ns as f64 / floor_ns.max(1) as f64)),
    })
}

fn p50_ns(times_ns: &[u64]) -> Option<u64> {
    lower_median(times_ns.iter().map(|ns| *ns as f64)).map(|ns| ns as u64)
}

fn named(api: GroupApi) -> &'static str {
    match api {
        GroupApi::Join => "JoinGroup",
        GroupApi::Sync => "SyncGroup",
        GroupApi::Heartbeat => "Heartbeat",
        GroupApi::Reconcile => "ConsumerGroupHeartbeat",
        GroupApi::Leave => "LeaveGroup",
        GroupApi::Commit => "OffsetCommit",
        GroupApi::FetchOffsets => "OffsetFetch",
    }
}
