//! Properties of every assignment under arbitrary claims, and convergence of large groups.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

fn topic(count: usize) -> Vec<GroupPartition> {
    let number = |number| PartitionId(i32::try_from(number).expect("few"));
    let one = |index| GroupPartition { topic: "T".into(), partition: number(index) };
    (0..count).map(one).collect()
}

fn told(owned: Vec<GroupPartition>, generation: Option<i32>) -> Subscription {
    let generation = generation.map(Generation);
    Subscription { topics: vec!["T".into()], owned, generation, remaining_delay: None }
}

fn id(number: usize) -> MemberId {
    member(&format!("m{number:04}"))
}

fn deferral(delay_max: Duration) -> Deferral {
    Deferral {
        delay_max,
        return_mode: ReturnMode::Immediate,
        on_state_loss: StateLoss::RestartTimer,
        delay_hint: true,
        initial_delay: Duration::ZERO,
    }
}

fn policies() -> [Policy; 3] {
    let deferral = deferral(Duration::from_secs(30));
    let pace = Pace { moves_max: 2, interval: Duration::ZERO };
    [Policy::Immediate, Policy::Deferred(deferral), Policy::Incremental(deferral, pace)]
}

fn leader(policy: Policy) -> GroupLeader {
    GroupLeader::new(Offer { protocol: EmbeddedProtocol::Cooperative2, policy, backoff: None })
}

/// Generates group members that claim to own arbitrary partitions, including ones that another
/// member claims, ones from an old generation, and deleted ones.
fn members() -> impl Strategy<Value = BTreeMap<MemberId, Subscription>> {
    let generation = prop::option::of(0..3);
    let claims = prop::collection::vec(0..14_usize, 0..6);
    let all = topic(14);
    let one = (claims, generation).prop_map(move |(claims, generation)| {
        told(claims.into_iter().map(|index| all[index].clone()).collect(), generation)
    });
    prop::collection::vec(one, 1..6).prop_map(|members| {
        members.into_iter().enumerate().map(|(at, told)| (id(at), told)).collect()
    })
}

proptest! {
    /// Checks the ownership rules of spec/rebalancing.md 5.2 from the assignments alone.
    #[test]
    fn claims_are_respected(members in members(), policy in prop::sample::select(policies().to_vec())) {
        let partitions = topic(12);
        let leading = id(0);
        let round = Round {
            generation: Generation(3),
            leader: &leading,
            members: &members,
            partitions: &partitions,
        };
        let plan = leader(policy).plan(at_ms(0), &round);
        let mut seen = BTreeSet::new();
        for (member, assignment) in &plan {
            let own = &members[member];
            for partition in &assignment.assigned {
                prop_assert!(seen.insert(partition.clone()), "{partition} is assigned twice");
                let claims = own.owned.contains(partition);
                for (other, theirs) in members.iter().filter(|(other, _)| *other != member) {
                    let is_stale = claims && theirs.generation < own.generation;
                    prop_assert!(
                        is_stale || !theirs.owned.contains(partition),
                        "{partition} goes to {member}, and {other} claims it"
                    );
                }
            }
            let revoked = assignment.revoked.iter().flatten().cloned().collect::<BTreeSet<_>>();
            let assigned: BTreeSet<_> = assignment.assigned.iter().cloned().collect();
            prop_assert!(revoked.is_disjoint(&assigned));
            let told: BTreeSet<_> = revoked.union(&assigned).cloned().collect();
            prop_assert!(own.owned.iter().all(|claimed| told.contains(claimed)));
        }
        let revokes = |told: &Assignment| told.revoked.as_ref().is_some_and(|list| !list.is_empty());
        if plan.values().any(revokes) {
            prop_assert!(plan.values().all(|told| told.revoked.is_some()));
            prop_assert!(plan.values().all(|told| told.scheduled_rebalance.is_zero()));
        }
    }

    /// The sticky assignor gives members partition counts that differ by at most one, and takes
    /// from a member only the partitions above its new count (spec/rebalancing.md 5.3).
    #[test]
    fn sticky_shares_move_the_minimum(
        kept in prop::collection::vec(prop::option::of(0..7_usize), 0..60),
        joined in 0..4_usize,
    ) {
        let member_count = 7 + joined;
        let targets = balance::sticky(&kept, member_count);
        let count = |of: &dyn Fn(usize) -> bool| (0..kept.len()).filter(|&at| of(at)).count();
        let loads: Vec<usize> =
            (0..member_count).map(|member| count(&|at| targets[at] == member)).collect();
        prop_assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1);
        let moved = count(&|at| kept[at].is_some_and(|member| member != targets[at]));
        let (share, mut extra) = (kept.len() / member_count, kept.len() % member_count);
        let mut had: Vec<usize> =
            (0..member_count).map(|member| count(&|at| kept[at] == Some(member))).collect();
        had.sort_unstable_by(|one, other| other.cmp(one));
        let minimum: usize = had.iter().map(|&had| {
            let cap = share + usize::from(extra > 0 && had > share);
            extra -= cap - share;
            had.saturating_sub(cap)
        }).sum();
        prop_assert_eq!(moved, minimum);
    }
}

/// Rebalances until nothing is revoked, counting rebalances and revocations.
fn settle(
    leader: &mut GroupLeader,
    partitions: &[GroupPartition],
    members: &mut BTreeMap<MemberId, Subscription>,
    generation: &mut i32,
) -> (usize, usize) {
    let leading = id(0);
    for rounds in 1.. {
        *generation += 1;
        let round =
            Round { generation: Generation(*generation), leader: &leading, members, partitions };
        let plan = leader.plan(at_ms(0), &round);
        let revoked: usize = plan.values().map(|told| told.revoked.iter().flatten().count()).sum();
        let next = plan.into_iter();
        *members =
            next.map(|(id, told_now)| (id, told(told_now.assigned, Some(*generation)))).collect();
        if revoked == 0 {
            return (rounds, members.values().map(|told| told.owned.len()).max().unwrap_or(0));
        }
    }
    unreachable!("a group settles")
}

#[test]
fn large_groups_converge_in_two_rebalances() {
    for (member_count, partition_count) in [(100, 1_000), (1_000, 10_000), (1_000, 1_000)] {
        let partitions = topic(partition_count);
        let mut leader = leader(Policy::Immediate);
        let joins =
            |range: std::ops::Range<usize>| range.map(|at| (id(at), told(Vec::new(), None)));
        let mut members: BTreeMap<_, _> = joins(0..member_count / 2).collect();
        let mut generation = 0;
        let share = |members: usize| partition_count.div_ceil(members);
        let formed = settle(&mut leader, &partitions, &mut members, &mut generation);
        assert_eq!(formed, (1, share(member_count / 2)));
        members.extend(joins(member_count / 2..member_count));
        let grown = settle(&mut leader, &partitions, &mut members, &mut generation);
        assert_eq!(grown, (2, share(member_count)));
    }
}
