//! `[[group_event]]`: members that come and go, and when each does.

use std::time::Duration;

/// Something that befalls members of the group during each cell's measured part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEvent {
    /// What.
    pub kind: GroupEventKind,
    /// To whom; not for `join` and those that take all.
    pub target: MemberRole,
    /// To how many; not for those that take all.
    pub count: usize,
    /// The first time, after the measured part began.
    pub at: Duration,
    /// From one member to the next; zero is together.
    pub every: Duration,
    /// How long each is away or paused; `None` for ever.
    pub lasts: Option<Duration>,
}

/// What befalls a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupEventKind {
    /// A new one joins.
    Join,
    /// It leaves in order.
    Leave,
    /// It ends without a word.
    Kill,
    /// It stands still and then goes on, unaware.
    Pause,
    /// It leaves in order and is back.
    Bounce,
    /// All members bounce one after the other, the group leader last.
    Rolling,
    /// As `Rolling`, without a word: each is missed only when its session is over.
    RollingKill,
    /// As `Rolling`, in a group that starts eager: after the first such event members also offer
    /// the policy's cooperative protocol, after the second only that (KIP-429).
    Upgrade,
}

impl GroupEventKind {
    /// Every kind by its name in a workload.
    pub const ALL: [(&'static str, GroupEventKind); 8] = [
        ("join", GroupEventKind::Join),
        ("leave", GroupEventKind::Leave),
        ("kill", GroupEventKind::Kill),
        ("pause", GroupEventKind::Pause),
        ("bounce", GroupEventKind::Bounce),
        ("rolling", GroupEventKind::Rolling),
        ("rolling-kill", GroupEventKind::RollingKill),
        ("upgrade", GroupEventKind::Upgrade),
    ];

    /// As written in a workload.
    pub fn name(self) -> &'static str {
        GroupEventKind::ALL.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }

    /// Whether it has no meaning without an end.
    pub fn needs_an_end(self) -> bool {
        self.takes_all() || matches!(self, GroupEventKind::Pause | GroupEventKind::Bounce)
    }

    /// Whether it befalls every member.
    pub fn takes_all(self) -> bool {
        matches!(
            self,
            GroupEventKind::Rolling | GroupEventKind::RollingKill | GroupEventKind::Upgrade
        )
    }
}

/// Which member, when its time comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// The newest that is not the group leader.
    Member,
    /// Who computes assignments.
    GroupLeader,
}

impl MemberRole {
    /// Every role by its name in a workload.
    pub const ALL: [(&'static str, MemberRole); 2] =
        [("group-member", MemberRole::Member), ("group-leader", MemberRole::GroupLeader)];

    /// As written in a workload.
    pub fn name(self) -> &'static str {
        MemberRole::ALL.iter().find(|(_, role)| *role == self).map_or("", |(name, _)| name)
    }
}

/// What is to be done to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// After the measured part began.
    pub at: Duration,
    /// Position of its event.
    pub event: usize,
    /// Which of the event's members, from 0.
    pub member: usize,
    /// Whether it begins or is taken back.
    pub act: Act,
}

/// A step's direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Act {
    /// The member comes, goes, or stands still.
    Begin,
    /// It is back.
    End,
}

/// All steps of `events` in order of time; `members` is how many a rolling one goes through.
pub fn steps(events: &[GroupEvent], members: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    for (index, event) in events.iter().enumerate() {
        let count = if event.kind.takes_all() { members } else { event.count };
        for member in 0..count {
            let at = event.at + event.every * u32::try_from(member).unwrap_or(u32::MAX);
            steps.push(Step { at, event: index, member, act: Act::Begin });
            if let Some(lasts) = event.lasts {
                steps.push(Step { at: at + lasts, event: index, member, act: Act::End });
            }
        }
    }
    steps.sort_by_key(|step| (step.at, step.act, step.event, step.member));
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: GroupEventKind, count: usize, lasts: Option<u64>) -> GroupEvent {
        let [at, every] = [Duration::from_millis(100), Duration::from_millis(30)];
        let lasts = lasts.map(Duration::from_millis);
        GroupEvent { kind, target: MemberRole::Member, count, at, every, lasts }
    }

    #[test]
    fn each_member_of_an_event_has_its_own_time() {
        let told = |event: GroupEvent| -> Vec<(u128, usize, Act)> {
            let steps = steps(&[event], 2);
            steps.iter().map(|step| (step.at.as_millis(), step.member, step.act)).collect()
        };
        use Act::{Begin, End};
        let joins = told(event(GroupEventKind::Join, 3, None));
        assert_eq!(joins, [(100, 0, Begin), (130, 1, Begin), (160, 2, Begin)]);
        for kind in [GroupEventKind::Rolling, GroupEventKind::RollingKill] {
            let rolling = told(event(kind, 1, Some(20)));
            assert_eq!(rolling, [(100, 0, Begin), (120, 0, End), (130, 1, Begin), (150, 1, End)]);
        }
    }
}
