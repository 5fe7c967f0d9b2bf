//! Tests the outage analysis on synthetic repeats. Times are in ms. One record is due every ms, and
//! normally takes 1 ms.

use std::ops::Range;

use super::*;
use crate::analysis::results::schema::Event;
use crate::analysis::results::steady::SteadyWindow;
use crate::config::workload::Workload;
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::around::Span;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::evidence::{LoadEvidence, LongOutageEvidence, WaitEvidence};
use crate::runtime::measure::isr::IsrChange::{self, Expand, Shrink};
use crate::runtime::measure::isr::{IsrEvent, IsrEventKind, IsrOutcome, StallReason};

const MS: u64 = 1_000_000;

#[derive(Default)]
struct Scene {
    /// The role that each fault paused, and when.
    faults: Vec<(&'static str, Range<u64>)>,
    /// The periods in which records are held back. A record that is due in one arrives at its end.
    held: Vec<Range<u64>>,
    /// The time from which records are acknowledged but never reach the consumer.
    unread_from: Option<u64>,
    events: Vec<IsrEventKind>,
    machine_pauses: Vec<Range<u64>>,
    /// The time at which the controller unfenced the paused nodes.
    unfenced: Option<u64>,
    long: Option<LongOutageEvidence>,
}

impl Scene {
    fn outages(&self, acks: Acks) -> Vec<Outage> {
        let planned = ["follower", "leader", "active-controller"].map(|role| {
            format!("[[fault]]\nkind = 'pause'\ntarget = '{role}'\nat = '1s'\nfor = '1s'\n")
        });
        let text = format!("name = 't'\n{}", planned.concat());
        let workload = Workload::from_text("t".as_ref(), &text).unwrap();
        let arrival = |due: u64| {
            self.held.iter().find(|period| period.contains(&due)).map(|period| period.end)
        };
        let consumed: Vec<_> =
            (0..4_000).map(|due| due * MS..arrival(due).unwrap_or(due + 1) * MS).collect();
        let mut measured = crate::analysis::results::measured::tests::repeat(0, 1, 1);
        (measured.measured_from_ns, measured.measured_s) = (Some(0), 4.0);
        measured.spans.acknowledged.extend(consumed.iter().map(|wait| Span {
            dues: Dues::together(MonotonicTime(wait.start), 1),
            until: MonotonicTime(if acks == Acks::All { wait.end } else { wait.start + MS }),
        }));
        measured.events.extend(self.faults.iter().map(|(role, span)| Event {
            at_us: span.start * 1_000,
            kind: "pause".to_owned(),
            what: format!("node ({role}) paused"),
            until_us: Some(span.end * 1_000),
            back_us: self.unfenced.map(|at| at * 1_000),
        }));
        measured.isr_events.extend(self.events.iter().map(|kind| IsrEvent {
            topic: "t".to_owned(),
            partition: 0,
            broker: 1,
            leader_epoch: 0,
            lost_before: 0,
            kind: kind.clone(),
        }));
        let is_read = |wait: &Range<u64>| self.unread_from.is_none_or(|ms| wait.start < ms * MS);
        let waits = WaitEvidence {
            consumed: consumed.into_iter().filter(is_read).collect(),
            unread: self.unread_from.iter().map(|ms| ms * MS..9_000 * MS).collect(),
            refused: vec![(356 * MS, 7)],
            given_up: Vec::new(),
        };
        let evidence =
            LoadEvidence { waits, long_outage: self.long.clone(), ..LoadEvidence::default() };
        let mut window = SteadyWindow::default();
        let pauses = self.machine_pauses.iter().map(|pause| pause.start * MS..pause.end * MS);
        window.note_long_pauses(&pauses.collect());
        repeat::outages(&workload.faults, acks, &measured, &evidence, &window.long_pauses)
    }

    /// Returns how many ms of the first outage are attributed to each cause: detection, the
    /// broker's absence, its catch-up, the queue for the controller, the controller's commit, and
    /// the backlog.
    fn causes(&self, acks: Acks) -> [u64; 6] {
        self.outages(acks)[0].causes.unwrap().parts_ns().map(|ns| ns / MS)
    }
}

/// Builds an ISR change that is pending during `pending`, and is sent 2 ms after its proposal.
fn change(change: IsrChange, pending: Range<u64>) -> IsrEventKind {
    IsrEventKind::Change {
        change,
        members: vec![2],
        isr_before: 0,
        isr_after: 0,
        min_isr: 2,
        detected_ns: None,
        submitted_ns: pending.start * MS,
        sent_ns: Some((pending.start + 2) * MS),
        settled_ns: Some(pending.end * MS),
        outcome: IsrOutcome::Committed,
        high_watermark_moved_ns: None,
    }
}

fn stall(span: Range<u64>) -> IsrEventKind {
    let (reason, since_ns, until_ns) = (StallReason::LaggingMember, span.start * MS, span.end * MS);
    IsrEventKind::Stall { reason, since_ns, until_ns, records: 1, held_record_ns: 1 }
}

fn one_follower(period: usize, commit: u64) -> Scene {
    let mut scene = Scene::default();
    for at in (100..4_000).step_by(period) {
        let resumed = at + 252 + commit;
        scene.faults.push(("follower", at..at + 400));
        scene.held.push(at..resumed + 1);
        let changes =
            [change(Shrink, at + 250..resumed), change(Expand, at + 410..at + 412 + commit)];
        scene.events.extend(changes.into_iter().chain([stall(at..resumed)]));
    }
    scene
}

/// Builds a scene in which two followers pause. The high watermark moves again at `moved`, and the
/// ISR regains min ISR at `restored`.
fn two_followers(commit: u64, moved: u64, restored: u64, arrived: u64) -> Scene {
    let mut scene = one_follower(4_000, commit);
    scene.faults.push(("follower", 101..501));
    scene.held[0].end = arrived;
    scene.events[2] = stall(100..moved);
    let (since_ns, until_ns) = ((352 + commit) * MS, Some(restored * MS));
    scene.events.push(IsrEventKind::UnderMinIsr { since_ns, until_ns });
    scene
}

#[test]
fn one_follower_costs_its_detection_and_one_commit() {
    for commit in [3, 23] {
        assert_eq!(one_follower(1_000, commit).causes(Acks::All), [250, 0, 0, 2, commit, 1]);
    }
    let outages = one_follower(1_000, 3).outages(Acks::Leader);
    let [writes, reads] = [&outages[0].writes, &outages[0].reads].map(|side| side.clone().unwrap());
    assert_eq!((outages[0].event.as_str(), outages[0].recovered), (ONE_FOLLOWER, true));
    assert_eq!((writes.held_ns, writes.worst_ns), (0, MS));
    assert_eq!((reads.held_ns, reads.worst_ns, reads.after_return_ns), (256 * MS, 256 * MS, 0));
    assert_eq!(
        outages.iter().map(|outage| outage.refused_records).collect::<Vec<_>>(),
        [7, 0, 0, 0]
    );
    let timeline = &outages[2].reads.as_ref().unwrap().timeline_us;
    assert_eq!([timeline[0], timeline[31], timeline[32]], [8_000, 256_000, 1_000]);
}

#[test]
fn two_followers_cost_only_the_commit_of_their_return() {
    for commit in [3, 23] {
        let scene = two_followers(commit, 512 + commit, 512 + commit, 520 + commit);
        assert_eq!(scene.causes(Acks::All), [250, 150, 10, 2, commit, 8]);
        let outage = &scene.outages(Acks::All)[0];
        assert_eq!(outage.event, TWO_FOLLOWERS);
        assert_eq!(outage.writes.as_ref().unwrap().after_return_ns, (20 + commit) * MS);
    }
}

#[test]
fn a_follower_that_is_removed_again_after_its_return_does_not_lengthen_the_detection() {
    let mut scene = two_followers(3, 715, 715, 720);
    scene.events.extend([change(Shrink, 600..605), change(Expand, 710..715)]);
    assert_eq!(scene.causes(Acks::All), [250, 150, 200, 6, 9, 5]);
}

#[test]
fn without_the_gate_only_acks_all_waits_for_the_return() {
    assert_eq!(two_followers(3, 355, 515, 356).causes(Acks::Leader), [250, 0, 0, 2, 3, 1]);
    assert_eq!(two_followers(3, 355, 515, 516).causes(Acks::All), [250, 150, 10, 2, 3, 1]);
}

#[test]
fn without_the_wait_the_controller_costs_nothing() {
    assert_eq!(two_followers(23, 511, 510, 520).causes(Acks::All), [250, 150, 11, 0, 0, 9]);
    assert_eq!(two_followers(23, 350, 510, 351).causes(Acks::Leader), [250, 0, 0, 0, 0, 1]);
}

#[test]
fn neither_the_period_nor_a_stall_between_faults_changes_a_figure() {
    let mut rare = one_follower(2_000, 3);
    rare.held.push(1_200..1_900);
    assert_eq!(rare.outages(Acks::All)[0], one_follower(1_000, 3).outages(Acks::All)[0]);
}

#[test]
fn an_outage_that_lasts_into_the_next_has_not_recovered() {
    let mut scene = one_follower(1_000, 3);
    scene.held[0].end = 1_200;
    scene.events.retain(|event| *event != change(Expand, 2_510..2_515));
    let recovered: Vec<_> =
        scene.outages(Acks::All).iter().map(|outage| outage.recovered).collect();
    assert_eq!(recovered, [false, true, false, true]);
}

#[test]
fn reads_that_never_resume_are_held_until_the_load_ends() {
    let scene = Scene { unread_from: Some(100), ..one_follower(4_000, 3) };
    let outage = &scene.outages(Acks::Leader)[0];
    assert_eq!((outage.reads.as_ref().unwrap().held_ns, outage.recovered), (3_900 * MS, false));
}

#[test]
fn failovers_and_faults_that_outlast_the_load_are_left_out() {
    let faults = vec![
        ("follower", 100..500),
        ("active-controller", 200..300),
        ("leader", 1_000..1_100),
        ("follower", 3_900..4_000),
    ];
    let [outage] = &Scene { faults, ..Scene::default() }.outages(Acks::All)[..] else { panic!() };
    assert_eq!(outage.event, "one follower stops and the active controller stops");
    assert_eq!((outage.fault_ns, outage.causes), (400 * MS, None));
}

#[test]
fn a_stall_that_begins_just_before_the_next_fault_belongs_to_that() {
    let mut scene = one_follower(1_000, 3);
    scene.held[1] = 1_099..1_600;
    scene.events[5] = stall(1_099..1_599);
    assert_eq!(scene.outages(Acks::All)[0], one_follower(1_000, 3).outages(Acks::All)[0]);
}

#[test]
fn latency_that_is_usual_between_faults_does_not_prolong_an_outage() {
    let mut scene = one_follower(1_000, 3);
    scene.held.extend((0..4_000).step_by(25).map(|at| at..at + 25));
    let outage = &scene.outages(Acks::All)[0];
    assert_eq!((outage.writes.as_ref().unwrap().held_ns, outage.recovered), (256 * MS, true));
}

#[test]
fn an_overloaded_cluster_does_not_read_as_unaffected() {
    let mut scene = one_follower(1_000, 3);
    scene.held[0] = 0..9_000;
    let outage = &scene.outages(Acks::All)[0];
    assert_eq!((outage.writes.as_ref().unwrap().held_ns, outage.recovered), (1_000 * MS, false));
}

#[test]
fn an_outage_is_timed_from_its_fault() {
    let timing = |scene: Scene, acks| scene.outages(acks)[0].timing.clone().unwrap();
    let one = timing(one_follower(1_000, 3), Acks::Leader);
    let changes: Vec<_> = one
        .changes
        .iter()
        .map(|change| (change.is_shrink, change.proposed_ns / MS, change.committed_ns / MS))
        .collect();
    assert_eq!(changes, [(true, 250, 255), (false, 410, 415)]);
    assert_eq!((one.writes_resumed_ns, one.reads_resumed_ns), (None, Some(256 * MS)));
    assert_eq!((one.restored_ns, one.write_at_shrink_ns), (None, MS));

    let both = timing(two_followers(3, 515, 515, 530), Acks::All);
    assert_eq!((both.restored_ns, both.writes_resumed_ns), (Some(415 * MS), Some(430 * MS)));
    assert_eq!(both.backoff_ns(), 15 * MS);
}

#[test]
fn only_a_long_pause_during_an_outage_or_just_before_it_marks_it() {
    for (pause, expected) in [
        (1_200..1_210, [false, true, false, false]),
        (1_200..1_209, [false; 4]),
        (1_950..2_001, [false, false, true, false]),
        (1_516..2_000, [false; 4]),
        (1_400..2_400, [false, true, true, false]),
    ] {
        let scene = Scene { machine_pauses: [pause.clone()].into(), ..one_follower(1_000, 3) };
        let marks: Vec<bool> =
            scene.outages(Acks::All).iter().map(|outage| outage.machine_paused).collect();
        assert_eq!(marks, expected, "{pause:?}");
    }
}

/// Builds a scene in which two followers pause from 100 to 1,600 ms, and readers are held once until
/// the ISR shrinks and again after the followers' return. The leader reports no events.
fn stalled_twice() -> Scene {
    let faults = vec![("follower", 100..1_600), ("follower", 101..1_601)];
    Scene { faults, held: vec![100..700, 1_700..2_100, 3_300..3_800], ..Scene::default() }
}

#[test]
fn a_second_stall_counts_and_a_later_unrelated_one_does_not() {
    let reported = vec![stall(100..700), stall(1_700..2_100), change(Expand, 2_090..2_100)];
    for scene in [
        Scene { events: reported, ..stalled_twice() },
        Scene { unfenced: Some(1_690), ..stalled_twice() },
    ] {
        let reads = scene.outages(Acks::Leader).remove(0).reads.unwrap();
        assert_eq!([reads.held_ns, reads.late_ns()], [600 * MS, 1_000 * MS]);
    }
    let reads = one_follower(4_000, 3).outages(Acks::Leader).remove(0).reads.unwrap();
    assert_eq!(reads.held_again_ns, None);
}

#[test]
fn only_the_commits_within_a_client_s_worst_wait_count_as_its_wait_for_the_controller() {
    let evidence = LongOutageEvidence {
        writes: vec![0..2 * MS, 100 * MS..1_755 * MS],
        other_writes: vec![0..2 * MS, 100 * MS..700 * MS],
        ..LongOutageEvidence::default()
    };
    let controller_ms = |events: Vec<IsrEventKind>| {
        let scene = Scene { long: Some(evidence.clone()), events, ..stalled_twice() };
        let long = scene.outages(Acks::Leader).remove(0).long.unwrap();
        [long.writes, long.other_writes].map(|held| Some(held?.controller_ns? / MS))
    };
    let events = vec![change(Expand, 1_750..1_753), change(Expand, 1_751..1_758)];
    assert_eq!(controller_ms(events), [Some(5), Some(0)]);
    assert_eq!(controller_ms(Vec::new()), [None, None]);
}

#[test]
fn an_outage_in_which_leaders_change_is_broken_down_by_cause_too() {
    let led = |first_commit: u64| IsrEventKind::Led {
        known_ns: 300 * MS,
        first_append_ns: None,
        first_commit_ns: Some(first_commit * MS),
    };
    let causes = |resumed: u64, events: Vec<IsrEventKind>| {
        let (faults, held) = (vec![("follower", 100..500)], vec![100..resumed + 1, 3_300..3_800]);
        Scene { faults, held, events, ..Scene::default() }.causes(Acks::Leader)
    };
    assert_eq!(causes(301, vec![led(301)]), [201, 0, 0, 0, 0, 1]);
    let below = IsrEventKind::UnderMinIsr { since_ns: 300 * MS, until_ns: Some(530 * MS) };
    let gated = vec![led(530), below, stall(300..530), change(Expand, 505..530)];
    assert_eq!(causes(530, gated), [200, 200, 5, 2, 23, 1]);
}

#[test]
fn a_long_outage_lasts_until_the_readers_are_on_time_and_tolerates_short_pauses_and_stalls() {
    let light = |held: Range<u64>| {
        let arrival = |due: u64| if held.contains(&due) { held.end } else { due + 2 };
        (0..4_000).map(|due| due * MS..arrival(due) * MS).collect()
    };
    let evidence = LongOutageEvidence {
        shrunk_ns: Some(700 * MS),
        smallest_isr: Some(1),
        incomplete_ns: Some(1_800 * MS),
        has_recovered: true,
        writes: light(100..1_650),
        reads: light(100..1_660),
        other_writes: light(100..1_300),
        separate_writes: light(100..700),
    };
    let outage = |pause_ms: u64| {
        let mut scene = Scene { long: Some(evidence.clone()), ..stalled_twice() };
        scene.held.push(1_000..1_200);
        scene.machine_pauses.push(800..800 + pause_ms);
        scene.events = vec![change(Expand, 1_750..1_753), change(Expand, 1_751..1_758)];
        scene.outages(Acks::Leader).remove(0)
    };
    assert!(outage(91).machine_paused);
    let Outage { machine_paused, recovered, reads, long, .. } = outage(90);
    assert!(recovered && !machine_paused);
    assert_eq!(reads.unwrap().late_ns(), 1_000 * MS);
    let long = long.unwrap();
    assert_eq!((long.detection_ns, long.late_after_return_ns), (Some(600 * MS), 500 * MS));
    assert_eq!(
        (long.rejoin_waits_ns, long.healthy_writes_ns),
        (Some((3 * MS, 7 * MS)), Some(2 * MS))
    );
    let worst = [long.writes, long.reads, long.other_writes, long.separate_writes];
    assert_eq!(worst.map(|held| held.unwrap().worst_ns / MS), [1_550, 1_560, 1_200, 600]);
}
