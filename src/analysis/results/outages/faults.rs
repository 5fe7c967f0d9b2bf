//! Groups the faults of a repeat into outages, and names each.

use std::ops::Range;

use crate::analysis::results::schema::Event;
use crate::config::workload::{Fault, FaultKind, Role, Target};

/// A group of overlapping faults. Its times are nanoseconds since the measured period began.
pub(super) struct Injected {
    pub(super) event: String,
    pub(super) first_ns: Range<u64>,
    /// The time at which the last of the faults ended.
    pub(super) over_ns: u64,
    /// The time at which the controller unfenced the last of the affected nodes, if it had fenced
    /// any.
    pub(super) unfenced_ns: Option<u64>,
    /// Whether the first fault ended a process, which had to start again.
    pub(super) is_restart: bool,
    /// The time at which the next fault after this group began, if one did.
    pub(super) next_ns: Option<u64>,
}

/// Groups the overlapping faults in `events` into outages. Omits a group that had not ended by
/// `length_ns`, the end of the measured period, or for which [`name`] has no name.
pub(super) fn injected(planned: &[Fault], events: &[Event], length_ns: u64) -> Vec<Injected> {
    let faults = events.iter().filter_map(|event| {
        let until_ns = event.until_us.map_or(u64::MAX, |us| 1_000 * us);
        Some((1_000 * event.at_us..until_ns, plan_of(event, planned)?))
    });
    let mut faults = faults.peekable();
    let mut found = Vec::new();
    while let Some((first_ns, first)) = faults.next() {
        let (mut group, mut over_ns) = (vec![first], first_ns.end);
        while let Some((span, fault)) = faults.next_if(|(span, _)| span.start < over_ns) {
            over_ns = over_ns.max(span.end);
            group.push(fault);
        }
        let next_ns = faults.peek().map(|(span, _)| span.start);
        let event = name(&group).filter(|_| over_ns < length_ns);
        let own = events
            .iter()
            .filter(|event| (first_ns.start..over_ns).contains(&(1_000 * event.at_us)));
        let unfenced_ns = own.filter_map(|event| Some(1_000 * event.back_us?)).max();
        found.extend(event.map(|event| Injected {
            event,
            first_ns,
            over_ns,
            unfenced_ns,
            is_restart: matches!(first.kind, FaultKind::Stop | FaultKind::Kill),
            next_ns,
        }));
    }
    found
}

/// Finds the planned fault that caused `event`. An event's text begins with its node, as in
/// `broker-2 (follower)`, or with `broker-2` alone if the fault named that broker.
fn plan_of<'a>(event: &Event, planned: &'a [Fault]) -> Option<&'a Fault> {
    let of_kind = || planned.iter().filter(|fault| fault.kind.name() == event.kind);
    let by_role = of_kind().find(|fault| event.what.contains(&format!("({})", fault.target)));
    let by_id = of_kind().find(|fault| event.what.starts_with(&format!("{} ", fault.target)));
    by_role.or(by_id).or(of_kind().next())
}

/// Names the outage that `faults` make up, such as `one follower stops`. Returns `None` if a fault
/// is neither the loss of a node or a link nor a throttled disk, or if it targets a leader or a
/// group coordinator.
fn name(faults: &[&Fault]) -> Option<String> {
    let clause = |alike: &[&Fault]| {
        let (one, several) = match (alike[0].kind, alike[0].target) {
            (FaultKind::Pause, _) => ("stops", "stop"),
            (FaultKind::Kill, _) => ("dies", "die"),
            (FaultKind::Stop, _) => ("shuts down", "shut down"),
            (FaultKind::SlowWrite(_), _) => ("writes slowly", "write slowly"),
            (FaultKind::Cut, _) => ("is cut", "are cut"),
            (FaultKind::CutHeartbeats, _) => ("drops heartbeats", "drop heartbeats"),
            _ => return None,
        };
        let noun = match alike[0].target {
            Target::Link(_) => "link",
            Target::Node(Role::Follower) => "follower",
            Target::Node(Role::Broker(_) | Role::AnyBroker) => "broker",
            Target::Node(Role::Controller(_) | Role::StandbyController) => "controller",
            Target::Node(Role::ActiveController) => {
                return Some(format!("the active controller {one}"));
            }
            Target::Node(Role::Leader | Role::GroupCoordinator) => return None,
        };
        Some(counted(alike.len(), noun, (one, several)))
    };
    let clauses = faults.chunk_by(|a, b| a.kind == b.kind && a.target == b.target).map(clause);
    Some(clauses.collect::<Option<Vec<_>>>()?.join(" and "))
}

/// Returns the name of the event in which `count` followers are paused.
pub(crate) fn followers_stop(count: usize) -> String {
    counted(count, "follower", ("stops", "stop"))
}

/// Returns a clause such as `two followers stop`, given the verb's singular and plural.
fn counted(count: usize, noun: &str, (singular, plural): (&str, &str)) -> String {
    match count {
        1 => format!("one {noun} {singular}"),
        2 => format!("two {noun}s {plural}"),
        _ => format!("{count} {noun}s {plural}"),
    }
}
