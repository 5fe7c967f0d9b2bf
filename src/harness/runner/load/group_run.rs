//! Runs a cell's consumer group: starts its members, applies the planned membership events, and
//! measures the rebalances.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::analysis::results::group::Watched;
use crate::config::workload::event::{self, Act, Step};
use crate::config::workload::{
    Group, GroupEvent, GroupEventKind, GroupExperiment, MemberRole, Offers,
};
use crate::harness::deployment::embedded::Cluster;
use crate::harness::deployment::member::Member;
use crate::harness::machine::ProcessUse;
use crate::kafka::types::{MonotonicTime, Offset, PartitionId};
use crate::load::client::cluster_view;
use crate::load::driver::group::run::{Membership, Order, Standing};
use crate::load::driver::group::spec::GroupSpec;
use crate::load::driver::group::unread::readable_since_ns;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::clock;
use crate::runtime::measure::group::account::{Account, Happening};
use crate::runtime::measure::group::reading::Reading;

use super::member_hosts::{LaunchPaths, MemberHostError, MemberHosts};
use crate::harness::runner::progress::SNAPSHOT_INTERVAL;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest group whose members the live view lists one by one. It summarises larger groups.
const MEMBERS_NAMED_MAX: usize = 16;

/// The running consumer group of one cell.
pub(crate) struct GroupRun<'a> {
    events: &'a [GroupEvent],
    spec: GroupSpec,
    paths: LaunchPaths<'a>,
    hosts: Option<MemberHosts>,
    /// The state of every member that has joined, by member number.
    standings: BTreeMap<u32, Standing>,
    paused: Vec<u32>,
    next_snapshot_at: Instant,
    steps: VecDeque<Step>,
    /// The number of the group member that each step of a membership event affected, keyed by the
    /// event's index and the step's index within that event.
    hit: BTreeMap<(usize, usize), u32>,
    happenings: BTreeMap<usize, Happening>,
}

impl<'a> GroupRun<'a> {
    /// Creates the group without starting any member.
    pub(crate) fn new(
        experiment: &'a GroupExperiment,
        group: Group,
        spec: &CellSpec,
        paths: LaunchPaths<'a>,
    ) -> GroupRun<'a> {
        GroupRun {
            events: &experiment.events,
            spec: GroupSpec {
                id: id(&spec.topic),
                topic: spec.topic.clone(),
                partitions: spec.partitions,
                group,
            },
            paths,
            hosts: None,
            standings: BTreeMap::new(),
            paused: Vec::new(),
            next_snapshot_at: Instant::now(),
            steps: event::steps(&experiment.events, group.members).into(),
            hit: BTreeMap::new(),
            happenings: BTreeMap::new(),
        }
    }

    /// Starts the initial members. The topic must exist.
    ///
    /// # Errors
    /// [`MemberHostError`] if they cannot be started.
    pub(crate) fn begin(&mut self, bootstrap: SocketAddr) -> Result<(), MemberHostError> {
        let mut hosts = MemberHosts::start(bootstrap, &self.spec, self.paths)?;
        for number in 0..u32::try_from(self.spec.group.members).unwrap_or(u32::MAX) {
            self.standings.insert(number, Standing::Member(Membership::default()));
            hosts.order(Order::Join(number), Offers::at(self.events, None))?;
        }
        self.hosts = Some(hosts);
        Ok(())
    }

    /// Describes the group for the live view. This may read files, so it returns `None` until the
    /// next snapshot is due.
    pub(crate) fn look(&mut self, now: Instant) -> Option<String> {
        if now < self.next_snapshot_at {
            return None;
        }
        self.next_snapshot_at = now + SNAPSHOT_INTERVAL;
        self.standings.extend(self.hosts.as_ref()?.standings());
        let members = self.standings.iter().filter_map(|(number, standing)| match standing {
            Standing::Member(membership) => Some((number, membership)),
            Standing::Gone => None,
        });
        let members: Vec<(&u32, &Membership)> = members.collect();
        let generation = members.iter().map(|(_, membership)| membership.generation).max()?;
        let is_stable = members.iter().all(|(_, membership)| membership.generation == generation);
        let state = if is_stable { "stable" } else { "rebalancing" };
        Some(format!("group in generation {generation}, {state}; {}", shares(&members)))
    }

    /// Returns when the next step is due, relative to the start of the measured period.
    pub(crate) fn next_at(&self) -> Option<Duration> {
        self.steps.front().map(|step| step.at)
    }

    /// Performs the next planned change of the group's membership. Returns the kind and the
    /// description of the change, if there was one.
    ///
    /// # Errors
    /// [`MemberHostError`] if a member cannot be started.
    pub(crate) fn step(&mut self) -> Result<Option<(&'static str, String)>, MemberHostError> {
        let (Some(step), Some(hosts)) = (self.steps.pop_front(), &self.hosts) else {
            return Ok(None);
        };
        self.standings.extend(hosts.standings());
        let event = self.events[step.event];
        let key = (step.event, step.member);
        let number = match (step.act, self.hit.get(&key)) {
            (Act::End, Some(number)) => *number,
            // The event was skipped, so there is nothing to undo.
            (Act::End, None) => return Ok(None),
            (Act::Begin, _) => match self.select_member(&event, step.event) {
                Some(number) => number,
                None => return Ok(Some(("skipped", "the group has no members left".to_owned()))),
            },
        };
        let now = clock::now();
        let order = order(event.kind, step.act, number);
        if let Some(hosts) = &mut self.hosts {
            hosts.order(order, Offers::at(self.events, Some(step.at)))?;
        }
        match order {
            Order::Join(_) => {
                self.standings.insert(number, Standing::Member(Membership::default()));
            }
            Order::Pause(_) => self.paused.push(number),
            Order::Resume(_) => self.paused.retain(|paused| *paused != number),
            Order::Leave(_) | Order::Kill(_) => {
                self.standings.insert(number, Standing::Gone);
            }
            Order::Finish => {}
        }
        if step.act == Act::Begin {
            self.hit.insert(key, number);
            self.record_event(step.event, &event, number, now);
        }
        Ok(Some((event.kind.name(), format!("member {number} {}", describe_order(order)))))
    }

    /// Records that `event` affected member `number`.
    fn record_event(&mut self, index: usize, event: &GroupEvent, number: u32, now: MonotonicTime) {
        let kind = match event.target {
            _ if event.kind == GroupEventKind::Upgrade => {
                let is_first = Offers::at(self.events, Some(event.at)) == Offers::Both;
                if is_first { "upgrade-1" } else { "upgrade-2" }.to_owned()
            }
            MemberRole::GroupLeader => format!("{} {}", event.kind.name(), event.target.name()),
            MemberRole::Member => event.kind.name().to_owned(),
        };
        let new = || Happening { kind, at_ns: now.0, away: Vec::new() };
        let happening = self.happenings.entry(index).or_insert_with(new);
        let is_away = event.kind != GroupEventKind::Join;
        if let Some(lasts) = event.lasts.filter(|_| is_away) {
            // The coordinator detects a killed or paused member only when its session expires.
            let missed = match event.kind {
                GroupEventKind::Kill | GroupEventKind::RollingKill | GroupEventKind::Pause => {
                    self.spec.group.session_timeout
                }
                _ => Duration::ZERO,
            };
            let away_ns = u64::try_from(lasts.max(missed).as_nanos()).unwrap_or(u64::MAX);
            happening.away.push((number, away_ns));
        }
    }

    /// Selects the next member that `event` affects.
    fn select_member(&self, event: &GroupEvent, index: usize) -> Option<u32> {
        if event.kind == GroupEventKind::Join {
            return Some(self.standings.keys().next_back().map_or(0, |last| last + 1));
        }
        let was_hit = |number: u32| {
            self.hit.iter().any(|(&(event, _), hit)| event == index && *hit == number)
        };
        let there = self.standings.iter().rev().filter_map(|(&number, standing)| match standing {
            Standing::Member(membership) => Some((number, membership.is_leader)),
            Standing::Gone => None,
        });
        let free = |(number, _): &(u32, bool)| !was_hit(*number) && !self.paused.contains(number);
        let free: Vec<(u32, bool)> = there.filter(free).collect();
        let wants_leader = event.target == MemberRole::GroupLeader;
        let wanted = free.iter().find(|(_, is_leader)| *is_leader == wants_leader);
        wanted.or(free.first()).map(|(number, _)| *number)
    }

    /// Stops all members and returns the group's measurements, including the broker `faults`.
    /// `until` is when the load ended.
    ///
    /// # Errors
    /// [`MemberHostError`] if the members' observations cannot be read.
    pub(crate) fn end(
        mut self,
        cluster: &Cluster,
        faults: Vec<Happening>,
        until: MonotonicTime,
    ) -> Result<Option<Watched>, MemberHostError> {
        let Some(hosts) = self.hosts.take() else { return Ok(None) };
        let coordinator_memory_bytes = self.coordinator_memory_bytes(cluster);
        let observed = hosts.finish()?;
        let mut readings = Reading::of_all(&observed, self.spec.partitions as usize);
        self.add_unread(cluster, &mut readings, until);
        let mut happenings: Vec<Happening> =
            std::mem::take(&mut self.happenings).into_values().chain(faults).collect();
        happenings.sort_by_key(|one| one.at_ns);
        let account = Account::of(&observed, &readings, &happenings, until.0);
        let lost_offsets = self.lost_offsets(cluster, &readings);
        let group = self.spec.group;
        Ok(Some(Watched { readings, account, lost_offsets, coordinator_memory_bytes, group }))
    }

    /// Adds to each partition's reading the wait of the records that no member processed. The
    /// members cannot report it, since they learn of a record only by reading it.
    fn add_unread(&self, cluster: &Cluster, readings: &mut [Reading], until: MonotonicTime) {
        let topic = self.spec.topic.as_str();
        let described = cluster.ask(Some(topic)).unwrap_or_default().partitions;
        for ((index, reading), described) in (0..).zip(readings).zip(described) {
            let leader = described.leader.and_then(|leader| cluster.broker(leader)?.address());
            let (partition, offset) = ((topic, PartitionId(index)), Offset(reading.end_offset()));
            let ask = |leader| readable_since_ns(leader, partition, offset, REQUEST_TIMEOUT);
            if let Some(visible_ns) = leader.and_then(ask) {
                reading.leave_unread(visible_ns, until.0);
            }
        }
    }

    fn coordinator_memory_bytes(&self, cluster: &Cluster) -> Option<u64> {
        let ask = |broker| cluster_view::coordinator(broker, &self.spec.id, REQUEST_TIMEOUT);
        let coordinator = cluster.brokers().iter().filter_map(Member::address).find_map(ask)?;
        ProcessUse::of(cluster.broker(coordinator)?.pid()?).peak_memory_bytes
    }

    /// Counts the partitions whose committed offset is below an acknowledged commit. Returns `None`
    /// if no broker responds.
    fn lost_offsets(&self, cluster: &Cluster, readings: &[Reading]) -> Option<u64> {
        let GroupSpec { id, topic, .. } = &self.spec;
        let ask = |broker| cluster_view::committed_offsets(broker, id, topic, REQUEST_TIMEOUT);
        let stored: BTreeMap<i32, i64> = cluster
            .brokers()
            .iter()
            .filter_map(Member::address)
            .find_map(ask)?
            .into_iter()
            .map(|(partition, offset)| (partition.0, offset.0))
            .collect();
        let is_lost = |(index, reading): &(i32, &Reading)| {
            reading.committed > stored.get(index).copied().unwrap_or(0)
        };
        Some((0..).zip(readings).filter(is_lost).count() as u64)
    }
}

/// Describes how many partitions each member owns, or only the range for a large group.
fn shares(members: &[(&u32, &Membership)]) -> String {
    let shares = members.iter().map(|(_, membership)| membership.partitions);
    if members.len() > MEMBERS_NAMED_MAX {
        let (fewest, most) = (shares.clone().min().unwrap_or(0), shares.max().unwrap_or(0));
        return format!("{} members with {fewest} to {most} partitions each", members.len());
    }
    let owners =
        members.iter().map(|(number, membership)| format!("{number}: {}", membership.partitions));
    format!("partitions by member {}", owners.collect::<Vec<_>>().join(", "))
}

/// The id of the group that reads `topic`.
pub(crate) fn id(topic: &str) -> String {
    format!("{topic}-group")
}

fn order(kind: GroupEventKind, act: Act, number: u32) -> Order {
    use GroupEventKind::{Bounce, Join, Kill, Leave, Pause, Rolling, RollingKill, Upgrade};
    match (kind, act) {
        (Join, Act::Begin)
        | (Leave | Bounce | Rolling | Upgrade | Kill | RollingKill, Act::End) => {
            Order::Join(number)
        }
        (Leave | Bounce | Rolling | Upgrade, Act::Begin) | (Join, Act::End) => Order::Leave(number),
        (Kill | RollingKill, Act::Begin) => Order::Kill(number),
        (Pause, Act::Begin) => Order::Pause(number),
        (Pause, Act::End) => Order::Resume(number),
    }
}

fn describe_order(order: Order) -> &'static str {
    match order {
        Order::Join(_) => "joins",
        Order::Leave(_) => "leaves",
        Order::Kill(_) => "is killed",
        Order::Pause(_) => "is paused",
        Order::Resume(_) => "resumes",
        Order::Finish => "is done",
    }
}
