//! Tiny versions of the experiments on consumer groups, on real child processes: what
//! `make experiment-rebalance` shows at length must hold in every change. No absolute time.

use std::collections::BTreeMap;

use ackmark::internals::results::schema::{Cell, EventCost, GroupRepeat, RunResult};

use crate::faults::run_workload;

/// A group of three on eight partitions.
fn rebalance(settings: &str, rest: &str) -> RunResult {
    let workload = format!(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\n\
         [load]\nwarmup = \"6s\"\nduration = \"12s\"\nrepeats = 1\n\
         [matrix]\npartitions = [8]\nrate = [\"160/s\"]\nrecord_bytes = [64]\n{settings}\n\
         [group]\nmembers = 3\n{rest}"
    );
    run_workload(&workload).result()
}

fn group(cell: &Cell) -> &GroupRepeat {
    let group = cell.repeats[0].group.as_ref().expect("a group read along");
    assert_eq!(group.violations, [""; 0]);
    assert_eq!(group.lost_offset_partitions, Some(0));
    assert_eq!(group.protocol_violations, 0);
    group
}

fn classes(event: &EventCost) -> BTreeMap<&str, usize> {
    let mut classes = BTreeMap::new();
    for felt in &event.felt {
        *classes.entry(felt.class.as_str()).or_default() += 1;
    }
    classes
}

#[test]
fn a_cooperative_group_touches_only_what_has_to_move() {
    let policies = "policy = [\"eager\", \"coop-immediate\", \"server-reconcile\"]";
    // Longer than a busy machine keeps a member from being heard.
    let events = "session_timeout = \"3s\"\n\
                  [[group_event]]\nkind = \"join\"\nat = \"2s\"\n\
                  [[group_event]]\nkind = \"kill\"\nat = \"6s\"\n";
    let result = rebalance(policies, events);
    let groups: Vec<&GroupRepeat> = result.cells.iter().map(group).collect();
    let [eager, cooperative, reconciled] = groups[..] else { panic!("three cells") };
    let ([all, _], [few, _]) = (eager.events.as_slice(), cooperative.events.as_slice()) else {
        panic!("two events each: {:?}, {:?}", eager.events, cooperative.events)
    };
    // Loads of 3, 3 and 2 become 2 each.
    assert_eq!((few.transfers, few.revocations), (2, 2), "{few:?}");
    assert_eq!(classes(few), [("transferred", 2), ("untouched", 6)].into(), "{few:?}");
    let told = &reconciled.events[0];
    assert_eq!((told.transfers, told.revocations), (2, 2), "without rounds: {told:?}");
    assert_eq!(all.revocations, 8, "{all:?}");
    assert!(!classes(all).contains_key("untouched"), "{all:?}");
    let newcomers = cooperative.partitions.iter().flat_map(|partition| &partition.owners);
    let of_newcomer = newcomers.filter(|owner| owner.member == 3).count();
    assert_eq!(of_newcomer, 2, "it has its share, and none again after it was killed");
    let report = ackmark::internals::report::terminal::render(&result);
    assert_eq!(report.matches(": 0 records skipped").count(), 3, "{report}");
}

fn assert_defers(policy: &str, rounds_min: u64) {
    // Neither a session nor the deferral runs out, however busy the machine is.
    let events = "host = \"process\"\nsession_timeout = \"30s\"\nmax_delay = \"60s\"\n\
                  [[group_event]]\nkind = \"bounce\"\nat = \"2s\"\nfor = \"1s\"\n\
                  [[group_event]]\nkind = \"join\"\nat = \"7s\"\n";
    let result = rebalance(&format!("policy = [\"{policy}\"]"), events);
    let [bounce, join] = &group(&result.cells[0]).events[..] else { panic!("two events") };
    assert_eq!((bounce.transfers, bounce.members), (0, 3), "{bounce:?}");
    assert_eq!((join.transfers, join.members), (2, 4), "{join:?}");
    assert!(join.rounds >= rounds_min, "{join:?}");
}

#[test]
fn the_deferred_policy_returns_a_bounced_members_partitions_and_moves_few_for_a_new_one() {
    assert_defers("coop-deferred", 2);
}

#[test]
fn the_incremental_policy_returns_a_bounced_members_partitions_and_moves_few_for_a_new_one() {
    assert_defers("coop-incremental", 3);
}

#[test]
fn policies_that_have_no_initial_delay_are_named() {
    let notes = |policies: &str| {
        let text = format!("name = 't'\ngroup.initial_delay = '1s'\nmatrix.policy = [{policies}]");
        ackmark::internals::config::workload::Workload::from_text("t.toml".as_ref(), &text)
            .unwrap()
            .notes
    };
    assert!(
        notes("'eager', 'connect'")[0]
            .to_string()
            .contains("initial_delay has no effect under eager:")
    );
    assert_eq!(notes("'coop-deferred', 'coop-incremental', 'connect'"), []);
}

#[test]
fn members_that_are_killed_or_stand_still_leave_no_record_out_and_have_none_twice() {
    let events = "host = \"process\"\n\
                  [[group_event]]\nkind = \"pause\"\nat = \"1s\"\nfor = \"3s\"\n\
                  [[fault]]\nkind = \"kill\"\ntarget = \"group-leader\"\nat = \"7s\"\n";
    let result = rebalance("policy = [\"coop-immediate\"]", events);
    let group = group(&result.cells[0]);
    let kinds: Vec<&str> = group.events.iter().map(|event| event.kind.as_str()).collect();
    assert_eq!(kinds, ["pause", "kill group-leader"]);
    for event in &group.events {
        assert!(classes(event).contains_key("lost"), "somebody was gone: {event:?}");
    }
    let read = |partition: &ackmark::internals::results::schema::PartitionTimeline| {
        partition.delay_us.iter().any(|delay_us| *delay_us > 0)
    };
    assert!(group.partitions.iter().all(read), "every partition was read");
}

#[test]
fn members_that_the_coordinator_refuses_are_told_of() {
    // A day is more than a broker lets a session last.
    let workload = "name = \"t\"\n[load]\nwarmup = \"1s\"\nduration = \"2s\"\nrepeats = 1\n\
                    [matrix]\nrate = [\"100/s\"]\nrecord_bytes = [64]\n\
                    [group]\nmembers = 2\nsession_timeout = \"24h\"\n";
    let result = run_workload(workload).result();
    for member in [0, 1] {
        let told = format!("the coordinator refused member {member}: INVALID_SESSION_TIMEOUT (26)");
        assert!(result.cells[0].warnings.contains(&told.into()), "{:?}", result.cells[0].warnings);
    }
}

#[test]
fn a_pause_that_outlasts_the_load_counts_and_is_inconclusive() {
    let workload = "name = 't'\n[cluster]\nsegment_bytes = '2MiB'\n\
                    [load]\nwarmup = '2s'\nduration = '3s'\nrepeats = 1\n\
                    [matrix]\npartitions = [4]\nrate = ['200/s']\nrecord_bytes = [64]\n\
                    [group]\nmembers = 2\nsession_timeout = '60s'\n\
                    [[group_event]]\nkind = 'kill'\nat = '500ms'\n";
    let result = run_workload(workload).result_with_status(5);
    let event = &group(&result.cells[0]).events[0];
    let longest_us = event.felt.iter().map(|felt| felt.pause_us).max().unwrap();
    assert!(2 * longest_us > 3_000_000 - event.at_us, "{event:?}");
}

/// The first cell's fault moves the leader of the offsets topic, which outlives that cell.
#[test]
fn every_cell_begins_with_the_same_coordinator() {
    let workload = "name = 't'\n[cluster]\nsegment_bytes = '2MiB'\n\
                    [load]\nwarmup = '2s'\nduration = '3s'\nrepeats = 1\n\
                    [matrix]\nrate = ['100/s']\nrecord_bytes = [64]\n\
                    policy = ['eager', 'coop-immediate']\n[group]\nmembers = 2\n\
                    [[fault]]\nkind = 'stop'\ntarget = 'group-coordinator'\nat = '500ms'\n\
                    for = '1s'\n";
    let result = run_workload(workload).result();
    let stopped = |cell: &Cell| {
        let fault = cell.repeats[0].events.iter().find(|event| event.kind == "stop");
        fault.expect("the coordinator was stopped").what.split(' ').next().map(str::to_owned)
    };
    assert_eq!(stopped(&result.cells[0]), stopped(&result.cells[1]));
}

/// Offsets are committed only on revocation, so that a handover without a commit repeats records.
fn upgrade(settings: &str, duration: &str, events: &str) -> String {
    format!(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\n\
         [load]\nwarmup = \"1500ms\"\nduration = \"{duration}\"\nrepeats = 1\n\
         [matrix]\npartitions = [6]\nrate = [\"120/s\"]\nrecord_bytes = [64]\n\
         [group]\nsession_timeout = \"10s\"\ncommit_interval = \"1h\"\n{settings}\n\
         [[group_event]]\nkind = \"upgrade\"\nat = \"500ms\"\nevery = \"700ms\"\nfor = \"200ms\"\n\
         {events}"
    )
}

#[test]
fn a_rolling_upgrade_makes_an_eager_group_cooperative_and_repeats_no_record() {
    let events = "[[group_event]]\nkind = \"join\"\nat = \"2200ms\"\nfor = \"800ms\"\n\
                  [[group_event]]\nkind = \"upgrade\"\nat = \"3500ms\"\nevery = \"700ms\"\n\
                  for = \"200ms\"\n\
                  [[group_event]]\nkind = \"join\"\nat = \"5500ms\"\n";
    let run = |settings: &str| {
        let result = run_workload(&upgrade(&format!("members = 2\n{settings}"), "7s", events));
        let result = result.result();
        let group = group(&result.cells[0]);
        assert_eq!((group.duplicate_records, group.double_processed_records), (0, 0));
        let kinds: Vec<&str> = group.events.iter().map(|event| event.kind.as_str()).collect();
        assert_eq!(kinds, ["upgrade-1", "join", "upgrade-2", "join"]);
        let (between, after) = (&group.events[1], &group.events[3]);
        assert!(!classes(between).contains_key("untouched"), "still eager: {between:?}");
        assert_eq!((after.members, after.revocations), (3, 2), "{after:?}");
        assert_eq!(classes(after), [("transferred", 2), ("untouched", 4)].into(), "{after:?}");
        assert!(group.partitions.iter().all(|one| one.delay_us.iter().any(|delay| *delay > 0)));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| run("policy = \"kafka-cooperative-sticky\"\nhost = \"process\""));
        run("policy = \"coop-immediate\"");
    });
}

#[test]
fn an_upgrade_restarts_a_draining_member_only_after_its_commit() {
    let result = run_workload(&upgrade("members = 1\ndrain = \"heavy\"", "4s", "")).result();
    let group = group(&result.cells[0]);
    assert_eq!(group.duplicate_records, 0);
    assert!(group.partitions.iter().all(|one| one.owners.len() == 2), "{:?}", group.partitions);
}

#[test]
fn an_upgrade_to_an_eager_policy_is_refused() {
    let text = upgrade("policy = \"static\"", "7s", "");
    let read = ackmark::internals::config::workload::Workload::from_text("t.toml".as_ref(), &text);
    let message = read.unwrap_err().to_string();
    for part in ["t.toml:", "group_event.kind", "coop-immediate", "not static"] {
        assert!(message.contains(part), "{message}");
    }
}
