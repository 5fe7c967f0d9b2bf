//! Summarises a consumer group's rebalances over one repeat of a benchmark: what each injected
//! event cost, whether records were duplicated or skipped, and the cost of the rebalance rounds.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::{Exchange, GroupApi, Observed, Sight, Trouble};
use super::reading::Reading;
use super::window::{PartitionPause, Window, stopped_world_ns};

/// The time in nanoseconds after the group's last change during which effects are still attributed
/// to an event.
const SETTLED_NS: u64 = 1_000_000_000;
/// The length in nanoseconds from which a pause at the end of the load counts as unfinished although
/// the partition has an owner. A shorter one may be a delay of the machine.
const STUCK_NS: u64 = 250_000_000;

/// An event injected into the group or its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Happening {
    /// The event's machine-readable name.
    pub kind: String,
    /// When the event began, in nanoseconds of the monotonic clock.
    pub at_ns: u64,
    /// The members that the event took out of the group, each as its number and its total time away
    /// in nanoseconds. That time, multiplied by the member's partitions, is the least that the
    /// event can cost.
    pub away: Vec<(u32, u64)>,
}

/// What one injected event, such as a member's leaving, cost the consumer group in pauses,
/// rebalance rounds and traffic.
#[derive(Clone, Debug, PartialEq)]
pub struct Cost {
    /// The kind of event.
    pub kind: String,
    /// The period in which the event's effects are measured.
    pub window: Window,
    /// Each partition's pause, by partition index.
    pub felt: Vec<PartitionPause>,
    /// Each partition's longest pause in a quiet period just before the event, as a baseline. The
    /// period is as long as `window`, but begins no earlier than the end of the previous event's
    /// window.
    pub quiet_ns: Vec<u64>,
    /// The number of partitions whose pause had not ended when the load did. Their entries in
    /// `felt` are only lower bounds.
    pub unfinished_pauses: usize,
    /// The number of generations whose assignments were applied.
    pub rounds: u64,
    /// The number of members that applied the assignment of the last group generation in the
    /// event's window.
    pub members: u64,
    /// The number of times that a partition moved from a member that stayed in the group to another
    /// member.
    pub transfers: u64,
    /// The number of partitions revoked from members.
    pub revocations: u64,
    /// The time during which all partitions were paused.
    pub stopped_world_ns: u64,
    /// The bytes of the JoinGroup and SyncGroup requests and responses, or under KIP-848 of the
    /// heartbeats that name partitions.
    pub round_bytes: u64,
    /// The part of `round_bytes` that consists of subscriptions and assignments.
    pub embedded_bytes: u64,
    /// The sum, over the members that were away, of their time away in nanoseconds multiplied by
    /// the number of partitions that they owned.
    pub away_partition_ns: u64,
}

/// The rebalance costs of one repeat.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Account {
    /// Each event's cost, in time order.
    pub costs: Vec<Cost>,
    /// Records processed more than once.
    pub duplicates: u64,
    /// The number of records that a member processed after another member had taken over their
    /// partition.
    pub double_processed: u64,
    /// Committed records that no member processed.
    pub skipped: u64,
    /// The number of times that a member owned a partition that its new assignment did not name.
    pub violations: u64,
    /// The members that could not take part in the group, each as its number and the reason.
    pub failed: BTreeSet<(u32, Trouble)>,
    /// The coordinator's response times in nanoseconds for each API, in ascending order.
    pub answers_ns: BTreeMap<GroupApi, Vec<u64>>,
}

impl Account {
    /// Computes the rebalance costs of the injected events in `happenings`, from the members'
    /// observations in `observed`, which are in time order, and the per-partition `readings`
    /// derived from them.
    pub fn of(
        observed: &[Observed],
        readings: &[Reading],
        happenings: &[Happening],
        until_ns: u64,
    ) -> Account {
        let windows = windows(observed, readings, happenings, until_ns);
        let cost = |(index, happening): (usize, &Happening)| {
            let quiet_from_ns = match index.checked_sub(1) {
                Some(before) => windows[before].until_ns,
                None => 0,
            };
            cost(observed, readings, happening, windows[index], quiet_from_ns, until_ns)
        };
        let sum = |of: fn(&Reading) -> u64| readings.iter().map(of).sum();
        let mut answers_ns: BTreeMap<GroupApi, Vec<u64>> = BTreeMap::new();
        let mut violations = 0;
        let mut failed = BTreeSet::new();
        for one in observed {
            match one.what {
                Sight::Answered(exchange) => {
                    answers_ns.entry(exchange.api).or_default().push(exchange.took_ns);
                }
                Sight::Applied { violations: more, .. } => violations += u64::from(more),
                Sight::Failed(trouble) => {
                    failed.insert((one.member, trouble));
                }
                _ => {}
            }
        }
        answers_ns.values_mut().for_each(|took_ns| took_ns.sort_unstable());
        Account {
            costs: happenings.iter().enumerate().map(cost).collect(),
            duplicates: sum(|reading| reading.duplicates),
            double_processed: sum(|reading| reading.double_processed),
            skipped: sum(Reading::skipped),
            violations,
            failed,
            answers_ns,
        }
    }
}

/// Returns the period in which each event's effects are measured. It ends `SETTLED_NS` after the
/// group's last change before the next event, or later if a partition is still paused or has no
/// owner then. It ends at the latest with the next event or the load.
fn windows(
    observed: &[Observed],
    readings: &[Reading],
    happenings: &[Happening],
    until_ns: u64,
) -> Vec<Window> {
    let window = |(index, happening): (usize, &Happening)| {
        let from_ns = happening.at_ns;
        let next_ns = happenings.get(index + 1).map_or(until_ns, |next| next.at_ns.min(until_ns));
        let is_change = |one: &&Observed| match one.what {
            Sight::Started { .. } | Sight::Stopped { .. } => true,
            Sight::Applied { .. } | Sight::Gone => true,
            Sight::Processed(_) | Sight::Answered(_) | Sight::Committed { .. } => false,
            Sight::Failed(_) => false,
        };
        let changes = observed.iter().rev().filter(is_change);
        let last_ns = changes.map(|one| one.at_ns).find(|at_ns| *at_ns < next_ns);
        let settled_ns = last_ns.unwrap_or(0).max(from_ns) + SETTLED_NS;
        let resumed_ns = |reading: &Reading| match reading.owner_at(settled_ns) {
            Some(_) => reading.pause_at(settled_ns).map_or(settled_ns, |gap| gap.until_ns),
            None => next_ns,
        };
        let end_ns = readings.iter().map(resumed_ns).fold(settled_ns, u64::max);
        Window { from_ns, until_ns: end_ns.min(next_ns).max(from_ns) }
    };
    happenings.iter().enumerate().map(window).collect()
}

fn cost(
    observed: &[Observed],
    readings: &[Reading],
    happening: &Happening,
    window: Window,
    quiet_from_ns: u64,
    load_until_ns: u64,
) -> Cost {
    let length_ns = window.until_ns - window.from_ns;
    let quiet_from_ns = quiet_from_ns.max(window.from_ns.saturating_sub(length_ns));
    let quiet = Window { from_ns: quiet_from_ns, until_ns: window.from_ns };
    let within =
        observed.iter().filter(|one| (window.from_ns..window.until_ns).contains(&one.at_ns));
    let mut generations: BTreeMap<i32, BTreeSet<u32>> = BTreeMap::new();
    let (mut round_bytes, mut embedded_bytes) = (0, 0);
    for one in within {
        match one.what {
            Sight::Applied { generation, .. } => {
                generations.entry(generation).or_default().insert(one.member);
            }
            Sight::Answered(Exchange {
                api: api @ (GroupApi::Join | GroupApi::Sync | GroupApi::Reconcile),
                frame_bytes,
                embedded_bytes: embedded,
                ..
                // Under KIP-848, only the heartbeats that hand over partitions count as rebalance
                // traffic.
            }) if api != GroupApi::Reconcile || embedded > 0 => {
                round_bytes += u64::from(frame_bytes);
                embedded_bytes += u64::from(embedded);
            }
            _ => {}
        }
    }
    let owned = |member: u32| {
        let has = |reading: &&Reading| {
            reading.owner_at(window.from_ns).is_some_and(|owner| owner.member == member)
        };
        readings.iter().filter(has).count() as u64
    };
    let is_unfinished = |reading: &&Reading| {
        let pause = reading.pause_at(load_until_ns).filter(|_| window.until_ns == load_until_ns);
        pause.is_some_and(|gap| {
            reading.owner_at(load_until_ns).is_none()
                || gap.within_ns(window.from_ns, load_until_ns) >= STUCK_NS
        })
    };
    Cost {
        kind: happening.kind.clone(),
        window,
        felt: readings.iter().map(|reading| window.felt(reading)).collect(),
        quiet_ns: readings.iter().map(|reading| quiet.felt(reading).pause_ns).collect(),
        unfinished_pauses: readings.iter().filter(is_unfinished).count(),
        rounds: generations.len() as u64,
        members: generations.last_key_value().map_or(0, |(_, members)| members.len() as u64),
        transfers: readings.iter().map(|reading| window.transfers(reading)).sum(),
        revocations: readings.iter().map(|reading| window.revocations(reading)).sum(),
        stopped_world_ns: stopped_world_ns(&window, readings),
        round_bytes,
        embedded_bytes,
        away_partition_ns: happening.away.iter().map(|&(who, ns)| ns * owned(who)).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::window::Class;
    use super::*;

    const MS: u64 = 1_000_000;

    /// Returns the pause in ms of a partition whose member is disturbed at 1 s, and whether that
    /// pause is unfinished. The partition's records wait from `unread_ms` until the load ends at 4 s.
    fn last_pause(is_killed: bool, unread_ms: u64, next_event_ms: Option<u64>) -> (u64, bool) {
        let seen = |at_ms: u64, what| Observed { member: 0, at_ns: at_ms * MS, what };
        let mut observed = vec![seen(0, Sight::Started { partition: 0, generation: 1 })];
        observed.extend(is_killed.then(|| seen(1_000, Sight::Gone)));
        let mut readings = Reading::of_all(&observed, 1);
        readings[0].leave_unread(unread_ms * MS, 4_000 * MS);
        let happening = |ms| Happening { kind: String::new(), at_ns: ms * MS, away: Vec::new() };
        let happenings: Vec<_> = [1_000].into_iter().chain(next_event_ms).map(happening).collect();
        let cost = &Account::of(&observed, &readings, &happenings, 4_000 * MS).costs[0];
        (cost.felt[0].pause_ns / MS, cost.unfinished_pauses == 1)
    }

    #[test]
    fn a_pause_counts_although_it_has_not_ended() {
        assert_eq!(last_pause(true, 1_010, None), (2_990, true));
        assert_eq!(last_pause(false, 1_010, None), (2_990, true), "a member that is paused");
        assert_eq!(last_pause(true, 3_900, None), (100, true), "a partition with few records");
        assert_eq!(last_pause(true, 1_010, Some(3_500)), (2_490, false), "until the next event");
        assert_eq!(last_pause(false, 3_950, None), (0, false), "the last records of the load");
    }

    /// Two members own one partition each, and the second leaves for half a second and returns.
    #[test]
    fn a_bounce_costs_what_its_member_had() {
        let seen = |member, at_ms: u64, what| Observed { member, at_ns: at_ms * MS, what };
        let started = |member, at_ms, generation| {
            seen(member, at_ms, Sight::Started { partition: member, generation })
        };
        let applied = |member, at_ms, generation| {
            seen(member, at_ms, Sight::Applied { generation, is_leader: false, violations: 0 })
        };
        let exchange =
            Exchange { api: GroupApi::Join, took_ns: 7, frame_bytes: 90, embedded_bytes: 30 };
        let observed = [
            started(0, 0, 1),
            started(1, 0, 1),
            seen(1, 5_000, Sight::Gone),
            applied(0, 5_010, 2),
            applied(0, 5_500, 3),
            seen(1, 5_500, Sight::Answered(exchange)),
            applied(1, 5_501, 3),
            started(1, 5_502, 3),
        ];
        let away = vec![(1, 500 * MS)];
        let happening = Happening { kind: "bounce".to_owned(), at_ns: 5_000 * MS, away };
        let readings = Reading::of_all(&observed, 2);
        let account = Account::of(&observed, &readings, &[happening], 9_000 * MS);
        let [cost] = account.costs.as_slice() else { panic!("{account:?}") };
        let window = Window { from_ns: 5_000 * MS, until_ns: 6_502 * MS };
        assert_eq!(cost.window, window, "a second after the last start");
        assert_eq!((cost.rounds, cost.transfers, cost.revocations), (2, 0, 0));
        assert_eq!(cost.members, 2, "in the last generation");
        let classes: Vec<Class> = cost.felt.iter().map(|felt| felt.class).collect();
        assert_eq!(classes, [Class::Untouched, Class::Lost]);
        assert_eq!(cost.felt[1].unowned_ns, 502 * MS);
        assert_eq!((cost.round_bytes, cost.embedded_bytes), (90, 30));
        assert_eq!(account.answers_ns[&GroupApi::Join], [7]);
    }
}
