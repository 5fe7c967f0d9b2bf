//! The rolling upgrade from eager to cooperative rebalancing (KIP-429).
//!
//! A group needs one protocol that all members offer, so the upgrade takes two rolling bounces: the
//! first adds the cooperative protocol, the second removes the eager one.

use std::time::Duration;

use super::event::{GroupEvent, GroupEventKind, steps};
use super::group::Policy;
use crate::config::keys::units::show_duration;

/// The protocols that a member offers in JoinGroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offers {
    /// Only the eager protocol: before the upgrade.
    Eager,
    /// The policy's protocol, then the eager one: after the first bounce.
    Both,
    /// Only the policy's protocol: after the second bounce, or without an upgrade.
    Policy,
}

impl Offers {
    /// Returns the protocols that a member offers if it starts at `time` of the measured period;
    /// `None` stands for the warm-up.
    pub(crate) fn at(events: &[GroupEvent], time: Option<Duration>) -> Offers {
        match bounces(events).filter(|bounce| Some(bounce.at) <= time).count() {
            0 if bounces(events).next().is_some() => Offers::Eager,
            1 => Offers::Both,
            _ => Offers::Policy,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Offers::Eager => "eager",
            Offers::Both => "both",
            Offers::Policy => "policy",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Offers, &'static str> {
        let mut all = [Offers::Eager, Offers::Both, Offers::Policy].into_iter();
        all.find(|offers| offers.name() == name).ok_or("must be eager, both or policy")
    }
}

fn bounces(events: &[GroupEvent]) -> impl Iterator<Item = &GroupEvent> {
    events.iter().filter(|event| event.kind == GroupEventKind::Upgrade)
}

/// Returns the reason why `events[index]` is an invalid upgrade, or `None` if it is valid or no
/// upgrade.
pub(crate) fn problem(
    events: &[GroupEvent],
    index: usize,
    members: usize,
    policies: &[Policy],
    duration: Duration,
) -> Option<String> {
    let bounce = events.get(index).filter(|event| event.kind == GroupEventKind::Upgrade)?;
    let is_target = |policy: &Policy| {
        use Policy::{Eager, EagerSticky, ServerReconcile, Static};
        !matches!(policy, Eager | EagerSticky | Static | ServerReconcile)
    };
    let (targets, others): (Vec<_>, Vec<_>) =
        Policy::ALL.into_iter().partition(|(_, policy)| is_target(policy));
    if let Some((name, _)) = others.iter().find(|(_, policy)| policies.contains(policy)) {
        let targets: Vec<&str> = targets.iter().map(|(name, _)| *name).collect();
        return Some(format!("needs one of the policies {}, not {name}", targets.join(", ")));
    }
    if bounces(&events[..index]).count() >= 2 {
        return Some("may be given at most twice, once for each rolling bounce".to_owned());
    }
    let end =
        |event: &GroupEvent| event.lasts.and(steps(&[*event], members).pop()).map(|step| step.at);
    let until = end(bounce)?;
    if until >= duration {
        let [until, duration] = [until, duration].map(show_duration);
        return Some(format!("ends at {until}, but must end within load.duration, {duration}"));
    }
    // Reject an event that overlaps the upgrade. A member that the rolling bounce missed would keep
    // its protocols, and lock the upgraded members out.
    let (_, other) = events.iter().enumerate().find(|(position, other)| {
        *position != index && other.at <= until && end(other).is_none_or(|end| end >= bounce.at)
    })?;
    let [at, from, until] = [other.at, bounce.at, until].map(show_duration);
    Some(format!(
        "must reach every member: the {} at {at} must end before {from} (see `for`) or begin \
         after {until}",
        other.kind.name()
    ))
}

#[cfg(test)]
mod tests {
    use super::super::event::MemberRole;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns an upgrade event (a rolling restart of the members) that begins at second `at`, and
    /// takes three seconds in a group of two.
    fn bounce(at: u32) -> GroupEvent {
        GroupEvent {
            kind: GroupEventKind::Upgrade,
            target: MemberRole::Member,
            count: 1,
            at: SECOND * at,
            every: SECOND * 2,
            lasts: Some(SECOND),
        }
    }

    #[test]
    fn each_bounce_advances_the_offers() {
        let events = [bounce(0), bounce(5)];
        let offers = [None, Some(SECOND), Some(SECOND * 6)].map(|time| Offers::at(&events, time));
        assert_eq!(offers, [Offers::Eager, Offers::Both, Offers::Policy]);
        assert_eq!(offers.map(|offers| Offers::parse(offers.name())), offers.map(Ok));
        assert_eq!(Offers::at(&[], None), Offers::Policy);
    }

    #[test]
    fn an_upgrade_that_cannot_reach_every_member_is_refused() {
        let of_last = |events: &[GroupEvent]| {
            problem(events, events.len() - 1, 2, &[Policy::Connect], SECOND * 20)
        };
        let join = |at, lasts| GroupEvent { kind: GroupEventKind::Join, lasts, ..bounce(at) };
        assert_eq!(of_last(&[join(0, Some(SECOND)), join(10, None), bounce(2), bounce(6)]), None);
        for (events, expected) in [
            (vec![bounce(0), bounce(3)], "must end before 3s"),
            (vec![join(1, None), bounce(5)], "the join at 1s"),
            (vec![bounce(17)], "ends at 20s"),
            (vec![bounce(0), bounce(4), bounce(8)], "at most twice"),
        ] {
            let message = of_last(&events).expect(expected);
            assert!(message.contains(expected), "{message}");
        }
    }
}
