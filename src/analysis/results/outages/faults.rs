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

/// Names the outage that `faults` make up, such as `one follower stops`, with one clause for all
/// faults that have the same [`words`]. Returns `None` if a fault has none.
fn name(faults: &[&Fault]) -> Option<String> {
    let mut groups: Vec<(Words, Vec<&Fault>)> = Vec::new();
    for &fault in faults {
        let own = words(fault)?;
        match groups.iter().position(|(known, _)| *known == own) {
            Some(index) => groups[index].1.push(fault),
            None => groups.push((own, vec![fault])),
        }
    }
    let clauses: Vec<String> = groups.iter().map(|(words, alike)| clause(*words, alike)).collect();
    Some(clauses.join(" and "))
}

/// The noun for a fault's target, and the singular and the plural of its verb.
type Words = (&'static str, (&'static str, &'static str));

/// Returns the words for `fault`, or `None` if it is neither the loss of a node or a link nor a
/// throttled disk, or if it targets a leader or a group coordinator.
fn words(fault: &Fault) -> Option<Words> {
    let verb = match fault.kind {
        FaultKind::Pause => ("stops", "stop"),
        FaultKind::Kill => ("dies", "die"),
        FaultKind::Stop => ("shuts down", "shut down"),
        FaultKind::SlowWrite(_) => ("writes slowly", "write slowly"),
        FaultKind::Cut => ("is cut", "are cut"),
        FaultKind::CutHeartbeats => ("drops heartbeats", "drop heartbeats"),
        _ => return None,
    };
    let noun = match fault.target {
        Target::Link(_) => "link",
        Target::Node(Role::Follower) => "follower",
        Target::Node(Role::Broker(_) | Role::AnyBroker) => "broker",
        Target::Node(Role::Controller(_) | Role::StandbyController) => "controller",
        Target::Node(Role::ActiveController) => "active controller",
        Target::Node(Role::Leader | Role::GroupCoordinator) => return None,
    };
    Some((noun, verb))
}

/// Returns a clause for the faults `alike`, such as `3 brokers shut down one after another`.
fn clause((noun, verb): Words, alike: &[&Fault]) -> String {
    if alike[0].target == Target::Node(Role::ActiveController) {
        return format!("the {noun} {}", verb.0);
    }
    // A node that is named by its id counts once, whereas a role may be another node each time.
    let is_new = |index: &usize| {
        let target = alike[*index].target;
        !matches!(target, Target::Node(Role::Broker(_) | Role::Controller(_)))
            || alike[..*index].iter().all(|earlier| earlier.target != target)
    };
    let count = (0..alike.len()).filter(is_new).count();
    let are_apart =
        |pair: &[&Fault]| pair[0].lasts.is_some_and(|lasts| pair[0].at + lasts <= pair[1].at);
    let is_rolling = count > 1 && alike.windows(2).all(are_apart);
    counted(count, noun, verb) + if is_rolling { " one after another" } else { "" }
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::workload::FaultKind::{Kill, Stop};
    use crate::kafka::types::BrokerId;

    /// Names the event of faults that last 2 s, each given by its kind, broker and start in seconds.
    fn named(faults: &[(FaultKind, i32, u64)]) -> String {
        let fault = |&(kind, id, at_s): &(FaultKind, i32, u64)| Fault {
            kind,
            target: Target::Node(Role::Broker(BrokerId(id))),
            at: Duration::from_secs(at_s),
            every: None,
            lasts: Some(Duration::from_secs(2)),
        };
        let faults: Vec<Fault> = faults.iter().map(fault).collect();
        name(&faults.iter().collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn alike_faults_share_one_clause_that_counts_each_broker_once() {
        let rolling = [(Stop, 1, 1), (Stop, 2, 3), (Stop, 3, 5), (Stop, 1, 7)];
        assert_eq!(named(&rolling[..1]), "one broker shuts down");
        assert_eq!(named(&rolling[..3]), "3 brokers shut down one after another");
        assert_eq!(named(&rolling), "3 brokers shut down one after another");
        assert_eq!(named(&[(Stop, 1, 1), (Stop, 2, 2)]), "two brokers shut down");
        assert_eq!(
            named(&[(Stop, 1, 1), (Kill, 2, 1), (Stop, 3, 1)]),
            "two brokers shut down and one broker dies"
        );
    }
}
