//! Cases that the vectors omit: oversized names, closed connections, deleted groups.

mod topics;

use std::time::Duration;

use bytes::Bytes;

use crate::kafka::protocol::group::coordinator::*;
use crate::kafka::protocol::group::reconcile::{GroupTimeouts, Heartbeat};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset, PartitionId};

struct World {
    coordinator: Coordinator,
    requests: u64,
}

fn world() -> World {
    let settings = Settings {
        initial_rebalance_delay: Duration::ZERO,
        session_timeout_min: Duration::from_millis(100),
        session_timeout_max: Duration::from_secs(60),
        size_max: 3,
    };
    let mut world = World { coordinator: Coordinator::new(settings), requests: 0 };
    world.step(Input::BeginLoad);
    world.step(Input::EndLoad);
    world
}

impl World {
    fn step(&mut self, input: Input) -> Vec<Output> {
        let mut out = Vec::new();
        self.coordinator.step(MonotonicTime(1), input, &mut out);
        out
    }

    fn ask(&mut self, group: &str, request: Request) -> Vec<Output> {
        self.requests += 1;
        self.step(Input::Ask(RequestId(self.requests), group.to_owned(), request))
    }

    /// Sends a request whose only output is an immediate response.
    fn answer(&mut self, group: &str, request: Request) -> Answer {
        let mut out = self.ask(group, request);
        match (out.pop(), out.is_empty()) {
            (Some(Output::Answer(_, answer)), true) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Completes all appends in `out` successfully.
    fn commit(&mut self, out: Vec<Output>) -> Vec<Output> {
        let appends = out.into_iter().filter_map(|output| match output {
            Output::Append(append, _) => Some(append),
            Output::Answer(..) => None,
        });
        let appends: Vec<AppendId> = appends.collect();
        appends.into_iter().flat_map(|id| self.step(Input::Appended(id, Ok(())))).collect()
    }

    fn groups(&self) -> Vec<String> {
        self.coordinator.groups().map(|(name, _)| name.to_owned()).collect()
    }
}

fn id(id: &str) -> MemberId {
    MemberId(id.into())
}

fn join(new_id: &str) -> Join {
    Join {
        identity: MemberIdentity { member: id(""), instance: None },
        new_id: id(new_id),
        client: ClientIdentity::default(),
        session_timeout: Duration::from_secs(1),
        rebalance_timeout: Duration::from_secs(3),
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"garbage"))],
        returns_with_id: false,
        may_skip_assignment: true,
    }
}

fn heartbeat(member: &str, generation: i32) -> Request {
    let identity = MemberIdentity { member: id(member), instance: None };
    Request::Heartbeat { identity, generation: Generation(generation) }
}

/// Returns a KIP-848 heartbeat for a topic with one partition.
fn beat(member: &str, epoch: i32) -> Request {
    let second = Duration::from_secs(1);
    let patience = GroupTimeouts { session_timeout: second, rebalance_timeout: second };
    let heartbeat = Heartbeat {
        member: id(member),
        epoch,
        owned: Some(Vec::new()),
        is_full: true,
        patience: Some(patience),
    };
    let partition = GroupPartition { topic: "t".into(), partition: PartitionId(0) };
    Request::Reconcile(Reconcile { heartbeat, partitions: Some(vec![partition]) })
}

fn commit(offset: i64, metadata: &str) -> Request {
    let partition = GroupPartition { topic: "t".into(), partition: PartitionId(0) };
    let committed =
        CommittedOffset { offset: Offset(offset), leader_epoch: -1, metadata: metadata.to_owned() };
    Request::Commit(CommitOffsets {
        identity: MemberIdentity { member: id(""), instance: None },
        generation: Generation(-1),
        offsets: vec![(partition, committed)],
    })
}

fn error_of(answer: &Answer) -> ErrorCode {
    match answer {
        Answer::Join(Err((error, _)))
        | Answer::Sync(Err(error))
        | Answer::Reconcile(Err(error))
        | Answer::Leave(Err(error))
        | Answer::Fetch(Err(error))
        | Answer::DeleteOffsets(Err(error))
        | Answer::Describe(Err(error))
        | Answer::Heartbeat { error, .. }
        | Answer::Delete(error) => *error,
        Answer::Commit(errors) => errors[0].1,
        answered => panic!("no error: {answered:?}"),
    }
}

#[test]
fn oversized_names_are_rejected_without_side_effects() {
    let mut world = world();
    world.ask("sound", Request::Join(join("m")));
    let longest = "g".repeat(32_767);
    for name in ["", &format!("{longest}g")] {
        for request in [
            Request::Join(join("x")),
            heartbeat("m", 1),
            beat("m", 0),
            Request::Leave(vec![]),
            commit(1, ""),
            Request::Fetch(None),
            Request::DeleteOffsets(vec![]),
            Request::Describe,
            Request::Delete,
        ] {
            let answer = world.answer(name, request);
            assert_eq!(error_of(&answer), ErrorCode::InvalidGroupId, "{} bytes", name.len());
        }
    }
    let long_instance = Join {
        identity: MemberIdentity { member: id(""), instance: Some(format!("{longest}i").into()) },
        ..join("x")
    };
    let answer = world.answer("other", Request::Join(long_instance));
    assert_eq!(error_of(&answer), ErrorCode::InvalidRequest);
    let joined = world.answer(&longest, Request::Join(join("y")));
    assert!(matches!(joined, Answer::Join(Ok(_))), "{joined:?}");
    assert_eq!(world.groups(), [longest, "sound".to_owned()]);
    assert_eq!(error_of(&world.answer("sound", heartbeat("m", 1))), ErrorCode::None);
}

#[test]
fn oversized_offset_metadata_fails_only_its_partition() {
    let mut world = world();
    let refused = world.answer("g", commit(1, &"n".repeat(4_097)));
    assert_eq!(error_of(&refused), ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(world.groups(), Vec::<String>::new(), "a group of nothing is kept");
    let out = world.ask("g", commit(2, &"n".repeat(4_096)));
    let out = world.commit(out);
    assert!(matches!(&out[..], [Output::Answer(_, Answer::Commit(errors))]
        if errors[0].1 == ErrorCode::None));
}

/// A new member cannot heartbeat during JoinGroup; only the closed connection shows that it is
/// gone.
#[test]
fn disconnected_new_member_does_not_delay_the_rebalance() {
    let mut world = world();
    world.ask("g", Request::Join(join("first")));
    assert_eq!(world.ask("g", Request::Join(join("gone"))), []);
    let gone = RequestId(world.requests);
    let again =
        Join { identity: MemberIdentity { member: id("first"), instance: None }, ..join("unused") };
    // All members but the disconnected one have joined.
    world.step(Input::Abandoned(gone));
    let joined = world.answer("g", Request::Join(again));
    let Answer::Join(Ok(joined)) = joined else { panic!("{joined:?}") };
    let members = joined.members.iter().map(|member| member.identity.member.clone());
    assert_eq!(members.collect::<Vec<_>>(), [id("first")]);
}

#[test]
fn a_deleted_group_is_forgotten_with_its_offsets_once_that_is_committed() {
    let mut world = world();
    assert_eq!(error_of(&world.answer("g", Request::Delete)), ErrorCode::GroupIdNotFound);
    let out = world.ask("g", commit(5, ""));
    world.commit(out);
    let deletion = world.ask("g", Request::Delete);
    let Output::Append(_, records) = &deletion[0] else { panic!("{deletion:?}") };
    let is_tombstone =
        |record: &Record| matches!(record.change, Change::Offset(_, None) | Change::Members(None));
    assert!(records.len() == 2 && records.iter().all(is_tombstone), "{records:?}");
    assert_eq!(world.groups(), ["g"], "forgotten before it is committed");
    world.commit(deletion);
    assert_eq!(world.groups(), Vec::<String>::new());

    world.ask("h", Request::Join(join("m")));
    assert_eq!(error_of(&world.answer("h", Request::Delete)), ErrorCode::NonEmptyGroup);
}

#[test]
fn kip848_response_waits_for_its_commit() {
    let mut world = world();
    let lost = world.ask("g", beat("m", 0));
    let [Output::Append(append, _)] = lost[..] else { panic!("{lost:?}") };
    let refused = world.step(Input::Appended(append, Err(ErrorCode::NotEnoughReplicas)));
    let [Output::Answer(_, refused)] = &refused[..] else { panic!("{refused:?}") };
    assert_eq!(error_of(refused), ErrorCode::CoordinatorNotAvailable);

    // The change is still uncommitted, so a repeated heartbeat appends it again.
    let stored = world.ask("g", beat("m", 0));
    let [Output::Append(_, records)] = &stored[..] else { panic!("{stored:?}") };
    let record = records[0].clone();
    let told = world.commit(stored);
    let [Output::Answer(_, Answer::Reconcile(Ok(told)))] = &told[..] else { panic!("{told:?}") };
    assert_eq!((told.epoch, told.assignment.as_ref().map(Vec::len)), (1, Some(1)));
    let again = world.answer("g", beat("m", 1));
    assert!(matches!(again, Answer::Reconcile(Ok(_))), "it is stored: {again:?}");

    world.step(Input::Unload);
    world.step(Input::BeginLoad);
    world.step(Input::Replay(record));
    world.step(Input::EndLoad);
    assert!(matches!(world.answer("g", beat("m", 1)), Answer::Reconcile(Ok(_))));
}

/// Classic and KIP-848 members cannot share a group.
#[test]
fn a_group_is_of_one_kind_as_long_as_it_has_members() {
    let mut world = world();
    let told = world.ask("told", beat("m", 0));
    world.commit(told);
    let joined = world.answer("told", Request::Join(join("x")));
    assert_eq!(error_of(&joined), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(error_of(&world.answer("told", commit(1, ""))), ErrorCode::UnknownMemberId);
    assert_eq!(error_of(&world.answer("told", Request::Delete)), ErrorCode::NonEmptyGroup);
    world.ask("rounds", Request::Join(join("x")));
    assert_eq!(error_of(&world.answer("rounds", beat("m", 0))), ErrorCode::GroupIdNotFound);
}
