//! What no member of a group should send, to a real coordinator: each is told the code that Kafka has
//! for it (spec/rebalancing.md 3), and a group beside it notices nothing.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ackmark::internals::client::blocking::Client;
use ackmark::internals::config::keys::rebalance::group::Group;
use ackmark::internals::driver::group::run::{Members, Order, Standing};
use ackmark::internals::driver::group::spec::GroupSpec;
use ackmark::internals::measure::group::observed::{Sight, Trouble};
use ackmark::internals::protocol::group::subscription::{EmbeddedProtocol, Subscription};
use ackmark::internals::types::{DurabilityMode, ErrorCode};
use ackmark::internals::wire::{self, Request, Response};
use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::{command, is_closed, wait_for};
use crate::cluster::{Cluster, Shape};

const TIMEOUT: Duration = Duration::from_secs(60);
const A_MINUTE_MS: i32 = 60_000;
const COOPERATIVE: EmbeddedProtocol = EmbeddedProtocol::Cooperative1;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn version(request: &Request) -> i16 {
    match request {
        Request::FindCoordinator(_) | Request::Heartbeat(_) => 4,
        Request::SyncGroup(_) | Request::LeaveGroup(_) => 5,
        Request::OffsetCommit(_) | Request::OffsetFetch(_) => 8,
        Request::JoinGroup(_) => 9,
        other => panic!("{other:?}"),
    }
}

fn ask(client: &mut Client, request: Request) -> Response {
    client.ask(version(&request), &request).unwrap()
}

/// The first error in an answer.
fn refusal(client: &mut Client, request: Request) -> ErrorCode {
    let code = match ask(client, request) {
        Response::JoinGroup(answer) => answer.error_code,
        Response::SyncGroup(answer) => answer.error_code,
        Response::Heartbeat(answer) => answer.error_code,
        Response::LeaveGroup(answer) if answer.members.is_empty() => answer.error_code,
        Response::LeaveGroup(answer) => answer.members[0].error_code,
        Response::OffsetCommit(answer) => answer.topics[0].partitions[0].error_code,
        Response::OffsetFetch(answer) => answer.groups[0].error_code,
        other => panic!("{other:?}"),
    };
    ErrorCode::from_code(code)
}

fn coordinator(cluster: &Cluster) -> SocketAddr {
    let mut client = connect(cluster.address(1));
    wait_for("a coordinator", || {
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("any")]);
        let Response::FindCoordinator(answer) = ask(&mut client, Request::FindCoordinator(find))
        else {
            panic!("another answer")
        };
        let found = &answer.coordinators[0];
        let address = format!("{}:{}", found.host, found.port);
        (found.error_code == 0).then(|| address.parse().unwrap())
    })
}

fn connect(address: SocketAddr) -> Client {
    Client::connect(&address.to_string(), TIMEOUT).unwrap()
}

fn join(group: &str, member: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text(COOPERATIVE.name()))
        .with_metadata(Bytes::from_static(b"garbage"));
    JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_session_timeout_ms(A_MINUTE_MS)
        .with_rebalance_timeout_ms(A_MINUTE_MS)
        .with_protocol_type(text(COOPERATIVE.protocol_type()))
        .with_protocols(vec![protocol])
}

/// Joins, and comes back with the id that it is given for that.
fn joined(client: &mut Client, join: JoinGroupRequest) -> JoinGroupResponse {
    let Response::JoinGroup(answer) = ask(client, Request::JoinGroup(join.clone())) else {
        panic!("another answer")
    };
    match ErrorCode::from_code(answer.error_code) {
        ErrorCode::None => answer,
        ErrorCode::MemberIdRequired => joined(client, join.with_member_id(answer.member_id)),
        error => panic!("{error}"),
    }
}

fn sync(group: &str, member: &str, generation: i32) -> Request {
    let sync = SyncGroupRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_generation_id(generation)
        .with_protocol_name(Some(text(COOPERATIVE.name())));
    Request::SyncGroup(sync)
}

fn heartbeat(group: &str, member: &str, generation: i32) -> Request {
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_generation_id(generation);
    Request::Heartbeat(heartbeat)
}

fn leave(group: &str, member: &str) -> Request {
    let member = MemberIdentity::default().with_member_id(text(member));
    let leave = LeaveGroupRequest::default().with_group_id(text(group).into());
    Request::LeaveGroup(leave.with_members(vec![member]))
}

fn commit(group: &str, member: &str, generation: i32, note: &str) -> Request {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(1)
        .with_committed_metadata(Some(text(note)));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(generation)
        .with_topics(vec![topic]);
    Request::OffsetCommit(commit)
}

fn fetch_offsets(group: &str) -> Request {
    let group = OffsetFetchRequestGroup::default().with_group_id(text(group).into());
    Request::OffsetFetch(OffsetFetchRequest::default().with_groups(vec![group]))
}

#[test]
fn what_no_member_should_send_is_told_its_code_and_disturbs_no_group() {
    let small = Shape { group_size_max: 2, ..Shape::plain(DurabilityMode::PageCache) };
    let cluster = Cluster::start(small);
    command(cluster.address(1), &["topics", "--create", "--topic", "t", "--partitions", "1"]);
    let address = coordinator(&cluster);
    let mut client = connect(address);
    let member = joined(&mut client, join("sound", ""));
    let (id, generation) = (member.member_id.as_str(), member.generation_id);
    assert_eq!(refusal(&mut client, sync("sound", id, generation)), ErrorCode::None);

    let joins = [
        (join("new", "").with_session_timeout_ms(86_400_000), ErrorCode::InvalidSessionTimeout),
        (join("new", "").with_protocols(vec![]), ErrorCode::InconsistentGroupProtocol),
        (
            join("sound", "").with_protocol_type(text("connect")),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (join("sound", "stranger"), ErrorCode::UnknownMemberId),
    ];
    let (stale, note) = (generation - 1, "n".repeat(4_097));
    let others = [
        (sync("sound", id, stale), ErrorCode::IllegalGeneration),
        (sync("sound", "stranger", generation), ErrorCode::UnknownMemberId),
        (heartbeat("sound", id, stale), ErrorCode::IllegalGeneration),
        (heartbeat("sound", "stranger", generation), ErrorCode::UnknownMemberId),
        (heartbeat("nowhere", id, generation), ErrorCode::UnknownMemberId),
        (leave("sound", "stranger"), ErrorCode::UnknownMemberId),
        (commit("sound", id, stale, ""), ErrorCode::IllegalGeneration),
        (commit("sound", "", -1, ""), ErrorCode::UnknownMemberId),
        (commit("sound", id, generation, &note), ErrorCode::OffsetMetadataTooLarge),
    ];
    let joins = joins.map(|(join, error)| (Request::JoinGroup(join), error));
    for (request, error) in joins.into_iter().chain(others) {
        let said = format!("{request:?}");
        assert_eq!(refusal(&mut client, request), error, "{said}");
    }
    for name in ["", &"g".repeat(32 << 10)] {
        let requests = [
            Request::JoinGroup(join(name, "")),
            sync(name, id, generation),
            heartbeat(name, id, generation),
            leave(name, id),
            commit(name, id, generation, ""),
            fetch_offsets(name),
        ];
        for request in requests {
            let api = request.api();
            let error = refusal(&mut client, request);
            assert_eq!(error, ErrorCode::InvalidGroupId, "{api}, {} bytes", name.len());
        }
    }
    assert!(is_closed_by(address, &billions_of_protocols()));
    sit_out_a_silent_member(address);
    assert_eq!(refusal(&mut client, heartbeat("sound", id, generation)), ErrorCode::None);
}

/// A JoinGroup that announces more protocols than a frame can hold.
fn billions_of_protocols() -> Vec<u8> {
    /// The last version whose counts are four bytes long.
    const VERSION: i16 = 5;
    let protocol = JoinGroupRequestProtocol::default().with_name(text("p"));
    let join = Request::JoinGroup(join("new", "").with_protocols(vec![protocol]));
    let mut frame = wire::encode_request(1, "test", VERSION, &join).unwrap().to_vec();
    // Behind the count: a name of one byte after its length, and the length of no metadata.
    let count = frame.len() - 7 - 4..frame.len() - 7;
    assert_eq!(frame[count.clone()], [0, 0, 0, 1]);
    frame[count].copy_from_slice(&i32::MAX.to_be_bytes());
    frame
}

fn is_closed_by(address: SocketAddr, frame: &[u8]) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat()).unwrap();
    is_closed(&mut stream)
}

/// Two members join; the one that leads never asks for assignments, nor brings any. A third has no
/// place meanwhile. In the end the other one is alone.
fn sit_out_a_silent_member(address: SocketAddr) {
    let briefly = |member: &str| join("lazy", member).with_rebalance_timeout_ms(3_000);
    let mut silent = connect(address);
    let first = joined(&mut silent, briefly(""));
    let other = std::thread::spawn(move || {
        let mut client = connect(address);
        let member = joined(&mut client, briefly(""));
        (client, member)
    });
    let leading = wait_for("a second member", || {
        let joined = joined(&mut silent, briefly(&first.member_id));
        (joined.members.len() == 2).then_some(joined)
    });
    let (mut client, member) = other.join().unwrap();
    assert_eq!(member.generation_id, leading.generation_id);
    let third = refusal(&mut connect(address), Request::JoinGroup(briefly("")));
    assert_eq!(third, ErrorCode::GroupMaxSizeReached);
    let waiting = sync("lazy", &member.member_id, member.generation_id);
    assert_eq!(refusal(&mut client, waiting), ErrorCode::RebalanceInProgress);
    let late = sync("lazy", &leading.member_id, leading.generation_id);
    assert_eq!(refusal(&mut silent, late), ErrorCode::UnknownMemberId);
    assert_eq!(joined(&mut client, briefly(&member.member_id)).members.len(), 1);
}

/// The coordinator does not look into subscriptions: it is the group leader that has to bear them.
#[test]
fn a_member_that_nobody_understands_gets_nothing_and_one_that_reads_something_else_is_found() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    command(cluster.address(1), &["topics", "--create", "--topic", "t", "--partitions", "4"]);
    let address = coordinator(&cluster);
    let (id, topic) = ("g".to_owned(), "t".to_owned());
    // Longer than a busy machine keeps a member from being heard: each loss would be another round.
    let group = Group { session_timeout: Duration::from_secs(5), ..Group::plain() };
    let spec = GroupSpec { id, topic, partitions: 4, group };
    let members = Members::start(cluster.address(1), spec).unwrap();
    members.order(Order::Join(0));
    members.order(Order::Join(1));
    let mut shares = [0; 2];
    let mut share = |wanted: [usize; 2]| {
        wait_for("the members' shares", || {
            for (number, standing) in members.standings() {
                shares[number as usize] = match standing {
                    Standing::Member(place) => place.partitions,
                    Standing::Gone => 0,
                };
            }
            (shares == wanted).then_some(())
        });
    };
    share([2, 2]);

    let mut stranger = connect(address);
    for garbage in [&b"garbage"[..], &[0, 1, 0x7f, 0xff, 0xff, 0xff]] {
        let protocol = protocol_with(Bytes::from_static(garbage));
        let member = joined(&mut stranger, join("g", "").with_protocols(vec![protocol]));
        let sync = sync("g", &member.member_id, member.generation_id);
        let Response::SyncGroup(answer) = ask(&mut stranger, sync) else { panic!("not synced") };
        assert_eq!((answer.error_code, answer.assignment.len()), (0, 0), "{garbage:?}");
        assert_eq!(refusal(&mut stranger, leave("g", &member.member_id)), ErrorCode::None);
        share([2, 2]);
    }

    let elsewhere = Subscription { topics: vec!["elsewhere".into()], ..Subscription::default() };
    let protocol = protocol_with(wire::encode_subscription(COOPERATIVE, &elsewhere));
    let member = joined(&mut stranger, join("g", "").with_protocols(vec![protocol]));
    let sync = sync("g", &member.member_id, member.generation_id);
    assert_eq!(refusal(&mut stranger, sync), ErrorCode::RebalanceInProgress, "nobody planned");
    let seen = members.finish().unwrap();
    let has_said_why = |sight: &Sight| *sight == Sight::Failed(Trouble::Subscriptions);
    assert!(seen.iter().any(|seen| has_said_why(&seen.what)));
}

fn protocol_with(subscription: Bytes) -> JoinGroupRequestProtocol {
    let name = text(COOPERATIVE.name());
    JoinGroupRequestProtocol::default().with_name(name).with_metadata(subscription)
}
