//! Parses a workload's consumer group: `[group]`, `[offsets_topic]`, `[[group_event]]`, and the
//! `[[fault]]` tables that target members.

use std::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use crate::config::keys::rebalance::event::{Act, GroupEvent, GroupEventKind, MemberRole, steps};
use crate::config::keys::rebalance::group::{Group, OffsetsTopic, Policy};
use crate::config::keys::rebalance::upgrade;
use crate::config::keys::rebalance::varied::Varied;
use crate::config::read::{ConfigError, Field, Source};
use crate::config::typed::{MatrixReader, Raw, RawLists, Reader};
use crate::config::units;

use super::fault::{RawFault, check_start};
use super::{Cluster, Load};

/// A consumer group that reads the load's records, with the membership changes that it undergoes.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupExperiment {
    /// The settings in `[group]`.
    pub group: Group,
    /// The group's settings that the matrix varies.
    pub varied: Varied,
    /// The membership changes, which are repeated for each cell of the workload's matrix.
    pub events: Vec<GroupEvent>,
}

impl GroupExperiment {
    /// Returns whether any cell uses server-side assignment (KIP-848).
    pub fn reconciles(&self) -> bool {
        let mut groups = self.varied.groups(self.group).into_iter();
        groups.any(|group| group.policy == Policy::ServerReconcile)
    }

    /// Returns a note if `initial_delay` is set but has no effect under some of the policies.
    pub(super) fn initial_delay_note(&self) -> Option<String> {
        let deferring = [Policy::CoopDeferred, Policy::CoopIncremental, Policy::Connect];
        let used = Policy::ALL.iter().filter(|(_, policy)| self.varied.policy.contains(policy));
        let others = used.filter(|(_, policy)| !deferring.contains(policy));
        let names = others.map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        (!self.group.initial_delay.is_zero() && !names.is_empty()).then(|| {
            format!(
                "group.initial_delay has no effect under {names}: only coop-deferred, \
                 coop-incremental and connect delay the first assignment"
            )
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawGroupEvent {
    kind: Field,
    target: Field,
    count: Field,
    at: Field,
    every: Field,
    #[serde(rename = "for")]
    lasts: Field,
}

/// The group's tables as the user wrote them.
pub(super) struct RawGroup<'a> {
    pub(super) group: &'a Raw<Group>,
    pub(super) lists: RawLists<Varied>,
    pub(super) events: &'a [Spanned<RawGroupEvent>],
    pub(super) faults: &'a [Spanned<RawFault>],
}

/// Returns whether `fault` targets a group member. Such a fault is treated as a group event.
pub(super) fn is_of_members(fault: &RawFault) -> bool {
    let role = units::choice(&MemberRole::ALL);
    fault.target.as_ref().is_some_and(|target| role(target.get_ref()).is_ok())
}

pub(super) fn read(
    source: &Source<'_>,
    raw: &RawGroup<'_>,
    load: &Load,
) -> Result<GroupExperiment, ConfigError> {
    let reader = Reader { source, prefix: "group.", raw: raw.group };
    let group = Group::read(&reader)?;
    let lists = MatrixReader { source, lists: &raw.lists, elsewhere: reader };
    let varied = Varied::read(&lists)?;
    let shortest = varied.session_timeout.iter().min().copied().unwrap_or(group.session_timeout);
    if let Some(slow) = varied.heartbeat_interval.iter().find(|one| **one >= shortest) {
        let problem = format!(
            "must be shorter than group.session_timeout, which is {}",
            units::show_duration(shortest)
        );
        let own = raw.group.get("heartbeat_interval");
        let other = raw.group.get("session_timeout");
        let (own, other) = (("group.heartbeat_interval", &own), ("group.session_timeout", &other));
        return Err(source.clash(own, units::show_duration(*slow), problem, other));
    }
    let events = raw.events.iter().map(|event| event_of(source, event, load));
    let faults = raw.faults.iter().filter(|fault| is_of_members(fault.get_ref()));
    let faults = faults.map(|fault| fault_of(source, fault, load));
    let mut events: Vec<GroupEvent> = events.chain(faults).collect::<Result<_, _>>()?;
    for (index, table) in raw.events.iter().enumerate() {
        let problem =
            upgrade::problem(&events, index, group.members, &varied.policy, load.duration);
        if let (Some(problem), Some(kind)) = (problem, &table.get_ref().kind) {
            return Err(source.refused("group_event.kind", kind.span(), kind.get_ref(), problem));
        }
        check_within_load(source, table.get_ref(), events[index], group.members, load)?;
    }
    events.sort_by_key(|event| event.at);
    Ok(GroupExperiment { group, varied, events })
}

/// Reads `[offsets_topic]`. Its `min_isr` defaults to `cluster.min_isr`, and must not exceed
/// `cluster.replication_factor`.
pub(super) fn offsets_topic(
    source: &Source<'_>,
    raw: &Raw<OffsetsTopic>,
    cluster: &Cluster,
) -> Result<OffsetsTopic, ConfigError> {
    let read = OffsetsTopic::read(&Reader { source, prefix: "offsets_topic.", raw })?;
    let Some(written) = raw.get("min_isr") else {
        return Ok(OffsetsTopic { min_isr: cluster.min_isr, ..read });
    };
    let factor = cluster.replication_factor;
    if read.min_isr > factor {
        let problem = format!("must be at most cluster.replication_factor, which is {factor}");
        let (key, value) = ("offsets_topic.min_isr", written.get_ref());
        return Err(source.refused(key, written.span(), value, problem));
    }
    Ok(read)
}

fn event_of(
    source: &Source<'_>,
    table: &Spanned<RawGroupEvent>,
    load: &Load,
) -> Result<GroupEvent, ConfigError> {
    let (raw, start) = (table.get_ref(), table.span().start);
    let kind = units::choice(&GroupEventKind::ALL);
    let kind = source.needed_in(start, "group_event.kind", &raw.kind, kind)?;
    let count = |value: &_| units::count(1..=1000)(value).map(|count| count as usize);
    let role = units::choice(&MemberRole::ALL);
    let lasts = |value: &_| units::duration_above_zero(value).map(Some);
    let event = GroupEvent {
        kind,
        target: source.or("group_event.target", &raw.target, MemberRole::Member, role)?,
        count: source.or("group_event.count", &raw.count, 1, count)?,
        at: source.needed_in(start, "group_event.at", &raw.at, units::duration)?,
        every: source.or("group_event.every", &raw.every, Duration::ZERO, units::duration)?,
        lasts: source.or("group_event.for", &raw.lasts, None, lasts)?,
    };
    if event.lasts.is_none() && kind.needs_an_end() {
        return source
            .needed_in(start, "group_event.for", &None, units::duration)
            .map(|lasts| GroupEvent { lasts: Some(lasts), ..event });
    }
    let without = |written: &Field| written.as_ref().map(|one| (one.span(), one.get_ref().clone()));
    let idle = match kind {
        GroupEventKind::Join => without(&raw.target).map(|one| ("group_event.target", one)),
        kind if kind.takes_all() => without(&raw.count)
            .map(|one| ("group_event.count", one))
            .or(without(&raw.target).map(|one| ("group_event.target", one))),
        _ => None,
    };
    if let Some((key, (span, value))) = idle {
        let problem = format!("has no effect when group_event.kind = \"{}\"", kind.name());
        return Err(source.refused(key, span, value, problem));
    }
    check_start(source, ("group_event.at", &raw.at), event.at, load)?;
    Ok(event)
}

/// Checks that `event` reaches all of its members before the load ends, and that the members of a
/// bounce also return by then.
fn check_within_load(
    source: &Source<'_>,
    raw: &RawGroupEvent,
    event: GroupEvent,
    members: usize,
    load: &Load,
) -> Result<(), ConfigError> {
    let is_bounce = event.kind == GroupEventKind::Bounce || event.kind.takes_all();
    let steps = steps(&[event], members);
    let last = |act| steps.iter().rfind(|step| step.act == act).map(|step| step.at);
    for (key, written, at, what) in [
        ("group_event.every", &raw.every, last(Act::Begin), "reach its last member"),
        ("group_event.for", &raw.lasts, last(Act::End).filter(|_| is_bounce), "end"),
    ] {
        if let (Some(written), Some(at)) = (written, at.filter(|at| *at >= load.duration)) {
            let [at, duration] = [at, load.duration].map(units::show_duration);
            let problem =
                format!("the event would {what} at {at}, but load.duration is only {duration}");
            return Err(source.refused(key, written.span(), written.get_ref(), problem));
        }
    }
    Ok(())
}

/// The fault kinds that can target a member, each with its group event. A stopped member leaves
/// gracefully.
const FAULTS: [(&str, GroupEventKind); 3] = [
    ("kill", GroupEventKind::Kill),
    ("pause", GroupEventKind::Pause),
    ("stop", GroupEventKind::Leave),
];

/// Converts a fault on a member into a group event. A repeated fault hits one member after the
/// other until the load ends.
fn fault_of(
    source: &Source<'_>,
    table: &Spanned<RawFault>,
    load: &Load,
) -> Result<GroupEvent, ConfigError> {
    let (raw, start) = (table.get_ref(), table.span().start);
    let lasts = |value: &_| units::duration_above_zero(value).map(Some);
    let kind = source.needed_in(start, "fault.kind", &raw.kind, units::choice(&FAULTS))?;
    let role = units::choice(&MemberRole::ALL);
    let at = source.needed_in(start, "fault.at", &raw.at, units::duration)?;
    check_start(source, ("fault.at", &raw.at), at, load)?;
    let every = source.or("fault.every", &raw.every, None, lasts)?;
    let during = load.duration.saturating_sub(at);
    raw.check_repetitions(source, every, during)?;
    let times = every.map_or(1, |every| during.as_nanos().div_ceil(every.as_nanos()));
    let lasts = match kind.needs_an_end() {
        true => {
            Some(source.needed_in(start, "fault.for", &raw.lasts, units::duration_above_zero)?)
        }
        false => source.or("fault.for", &raw.lasts, None, lasts)?,
    };
    Ok(GroupEvent {
        kind,
        target: source.needed_in(start, "fault.target", &raw.target, role)?,
        count: usize::try_from(times).unwrap_or(usize::MAX),
        at,
        every: every.unwrap_or_default(),
        lasts,
    })
}
