//! A member that is not the group leader.

use super::*;
use crate::kafka::protocol::group::policy::Policy;
use crate::kafka::protocol::group::reconcile::HeartbeatResult;
use crate::kafka::protocol::group::subscription::{Assignment, EmbeddedProtocol};
use crate::kafka::types::PartitionId;

fn settings(heartbeat_phase: Duration) -> Settings {
    Settings {
        topics: vec![Arc::from("t")],
        instance_id: None,
        offers: vec![Offer {
            protocol: EmbeddedProtocol::Cooperative1,
            policy: Policy::Immediate,
            backoff: None,
        }],
        reconciled_as: None,
        session_timeout: Duration::from_secs(1),
        rebalance_timeout: Duration::from_secs(5),
        heartbeat_interval: Duration::from_millis(100),
        heartbeat_phase,
        followup_poll: Duration::from_millis(10),
        commit_interval: Duration::from_secs(1),
        retry_backoff: Duration::from_millis(20),
        fencing: Fencing::Lease,
    }
}

fn partitions() -> Vec<GroupPartition> {
    vec![GroupPartition { topic: Arc::from("t"), partition: PartitionId(0) }]
}

struct Scene {
    member: Member,
    now: MonotonicTime,
    sent: Vec<(RequestId, Request)>,
    /// The offsets at which partitions were started.
    started: Vec<Option<Offset>>,
}

impl Scene {
    fn step(&mut self, input: Input) {
        let mut out = Vec::new();
        self.member.step(self.now, input, &mut out);
        for output in out {
            match output {
                Output::Send(id, request) => self.sent.push((id, request)),
                Output::Start(_, offset) => self.started.push(offset),
                _ => {}
            }
        }
    }

    /// Removes the oldest sent request that matches.
    fn take(&mut self, is_meant: fn(&Request) -> bool) -> RequestId {
        let position = self.sent.iter().position(|(_, request)| is_meant(request));
        self.sent.remove(position.expect("it was sent")).0
    }

    /// Returns a member that joined at 10 ms, has had a heartbeat response, and awaits its first
    /// assignment.
    fn syncing(heartbeat_phase: Duration) -> (Scene, RequestId) {
        let member = Member::new(settings(heartbeat_phase));
        let mut scene = Scene { member, now: at_ms(10), sent: Vec::new(), started: Vec::new() };
        scene.step(Input::Partitions(partitions()));
        scene.step(Input::CoordinatorFound);
        let sync = scene.join(1);
        (scene, sync)
    }

    /// Runs the rebalance of `generation` up to its SyncGroup request.
    fn join(&mut self, generation: i32) -> RequestId {
        let join = self.take(|request| matches!(request, Request::JoinGroup(_)));
        let joined = Joined {
            generation: Generation(generation),
            member: MemberId("a".into()),
            protocol: EmbeddedProtocol::Cooperative1.name().to_owned(),
            leader: MemberId("b".into()),
            skip_assignment: false,
            members: Vec::new(),
        };
        self.step(Input::Answered(join, Answer::JoinGroup(Ok(joined))));
        self.answer_heartbeat(ErrorCode::None);
        self.take(|request| matches!(request, Request::SyncGroup(_)))
    }

    fn assign(&mut self, sync: RequestId) {
        let assignment = Assignment { assigned: partitions(), ..Assignment::default() };
        self.step(Input::Answered(sync, Answer::SyncGroup(Ok(assignment))));
    }

    fn answer_heartbeat(&mut self, error: ErrorCode) {
        let heartbeat = self.take(|request| matches!(request, Request::Heartbeat(_)));
        self.step(Input::Answered(heartbeat, Answer::Heartbeat { error, joined: false }));
    }

    /// Responds to the oldest KIP-848 heartbeat with `assignment`. Asserts that the heartbeat was a
    /// full one (with every field set) if and only if an assignment is given.
    fn answer_reconcile(&mut self, assignment: Option<Vec<GroupPartition>>) {
        let is_beat = |(_, sent): &(RequestId, Request)| matches!(sent, Request::Reconcile(_));
        let (id, request) = self.sent.remove(self.sent.iter().position(is_beat).expect("it beats"));
        let Request::Reconcile(beat) = request else { unreachable!() };
        assert_eq!(beat.heartbeat.is_full, assignment.is_some());
        self.step(Input::Answered(
            id,
            Answer::Reconcile(Ok(HeartbeatResult { epoch: 1, assignment })),
        ));
    }

    fn answer_offset_fetch(&mut self, asked: RequestId, offset: i64) {
        let committed = partitions().into_iter().map(|one| (one, Some(Offset(offset)))).collect();
        self.step(Input::Answered(asked, Answer::OffsetFetch(Ok(committed))));
    }

    /// Returns the send times of the next two heartbeats.
    fn heartbeats(mut self) -> [u64; 2] {
        [(); 2].map(|()| {
            let is_heartbeat =
                |(_, sent): &(RequestId, Request)| matches!(sent, Request::Heartbeat(_));
            while !self.sent.iter().any(is_heartbeat) {
                self.now = self.member.deadline().expect("it is in a group").max(self.now);
                self.step(Input::Tick);
            }
            self.answer_heartbeat(ErrorCode::None);
            self.now.0 / 1_000_000
        })
    }
}

/// Members send their first heartbeat after an assignment at different delays. An eager rebalance
/// lasts from the first member that notices it to the last, so heartbeats in lockstep would make it
/// measure too short.
#[test]
fn heartbeats_are_staggered_after_an_assignment() {
    let after = |phase_ms| {
        let (mut scene, sync) = Scene::syncing(Duration::from_millis(phase_ms));
        scene.assign(sync);
        assert_eq!(scene.member.generation(), Some(Generation(1)));
        scene.heartbeats()
    };
    assert_eq!(after(30), [40, 140]);
    assert_eq!(after(70), [80, 180]);
}

/// An assignment arrives after the member's session timeout has passed. The coordinator may have
/// removed the member since, so it applies the assignment only after a successful heartbeat.
#[test]
fn assignment_after_lease_expiry_waits_for_a_heartbeat() {
    let (mut scene, sync) = Scene::syncing(Duration::ZERO);
    scene.now = at_ms(1_200);
    scene.assign(sync);
    assert_eq!(scene.member.generation(), None);
    scene.answer_heartbeat(ErrorCode::None);
    assert_eq!(scene.member.generation(), Some(Generation(1)));
}

/// An assignment that still awaits a successful heartbeat is dropped when the coordinator is lost.
/// The next coordinator accepts every heartbeat while it loads, so its response would confirm
/// nothing.
#[test]
fn unconfirmed_assignment_is_dropped_with_its_coordinator() {
    let (mut scene, sync) = Scene::syncing(Duration::ZERO);
    scene.now = at_ms(1_200);
    scene.assign(sync);
    scene.step(Input::CoordinatorLost);
    scene.sent.clear();
    scene.step(Input::CoordinatorFound);
    scene.answer_heartbeat(ErrorCode::None);
    assert_eq!(scene.member.generation(), None);
}

/// The response to an OffsetFetch from before a rebalance is ignored, because another member may
/// have owned the partition in between and committed a later offset.
#[test]
fn offset_fetch_from_before_a_rebalance_is_ignored() {
    let is_offset_fetch = |request: &Request| matches!(request, Request::OffsetFetch(_));
    let (mut scene, sync) = Scene::syncing(Duration::ZERO);
    scene.assign(sync);
    let early = scene.take(is_offset_fetch);
    scene.answer_heartbeat(ErrorCode::RebalanceInProgress);
    let sync = scene.join(2);
    let nothing = Assignment { revoked: Some(partitions()), ..Assignment::default() };
    scene.step(Input::Answered(sync, Answer::SyncGroup(Ok(nothing))));
    let sync = scene.join(3);
    scene.assign(sync);
    scene.answer_offset_fetch(early, 5);
    assert_eq!(scene.started, []);
    let late = scene.take(is_offset_fetch);
    scene.answer_offset_fetch(late, 9);
    assert_eq!(scene.started, [Some(Offset(9))]);
}

/// The member's lease (its time to process records) expires while a heartbeat is in flight. A
/// response that says "assignment unchanged" must not give the member its partitions back.
#[test]
fn kip848_member_sends_a_full_heartbeat_after_lease_expiry() {
    let settings = Settings {
        reconciled_as: Some(MemberId("a".into())),
        ..settings(Duration::from_millis(50))
    };
    let member = Member::new(settings);
    let mut scene = Scene { member, now: at_ms(10), sent: Vec::new(), started: Vec::new() };
    scene.step(Input::Partitions(partitions()));
    scene.step(Input::CoordinatorFound);
    scene.answer_reconcile(Some(partitions()));
    // This heartbeat reports the member's owned partitions.
    scene.answer_reconcile(None);
    scene.now = at_ms(1_009);
    scene.step(Input::Tick);
    scene.now = at_ms(1_010);
    scene.step(Input::Tick);
    assert_eq!(scene.member.generation(), None, "its lease is over");
    scene.answer_reconcile(None);
    assert_eq!(scene.member.generation(), None, "nothing is in force");
    scene.answer_reconcile(Some(partitions()));
    assert_eq!(scene.member.generation(), Some(Generation(1)));
}
