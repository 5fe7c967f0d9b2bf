"""Scenarios of consumer groups, with the classic and the KIP-848 protocol."""

import struct
from typing import Any

from codec import Message
from session import Session, eventually

HEARTBEAT = "ConsumerGroupHeartbeat"
MEMBER_ID_REQUIRED = 79
SETTLE_S = 10


def commit(group: str, topic: str, **fields: Any) -> Message:
    partitions = [{"CommittedOffset": 5, **fields}]
    return {"GroupId": group, "Topics": [{"Name": topic, "Partitions": partitions}]}


def committed(group: str, topic: str | None, **fields: Any) -> Message:
    topics = None if topic is None else [{"Name": topic, "PartitionIndexes": [0, 9]}]
    request = {"GroupId": group, "Topics": topics}
    return {**request, "Groups": [{**request, **fields}]}


def deletion(group: str, *topics: str) -> Message:
    partitions = [{"PartitionIndex": 0}, {"PartitionIndex": 9}]
    return {"GroupId": group, "Topics": [{"Name": t, "Partitions": partitions} for t in topics]}


def join(group: str, topic: str, **fields: Any) -> Message:
    subscription = struct.pack(">hih", 0, 1, len(topic)) + topic.encode() + struct.pack(">i", -1)
    return {
        "GroupId": group,
        "SessionTimeoutMs": 60_000,
        "RebalanceTimeoutMs": 60_000,
        "ProtocolType": "consumer",
        "Protocols": [{"Name": "range", "Metadata": subscription}],
        **fields,
    }


def listed(s: Session, case: str, **fields: Any) -> None:
    groups = s.call("ListGroups", **fields)["Groups"]
    s.note("ListGroups", case, [one for one in groups if one["GroupId"].startswith(s.prefix)])


def as_stranger(s: Session, case: str, group: str, topic: str) -> None:
    """Every group request, from a member that the group does not have."""
    member: Message = {"MemberId": "stranger"}
    protocol: Message = {"ProtocolType": "consumer", "ProtocolName": "range"}
    s.ask("JoinGroup", case, **join(group, topic, **member))
    s.ask("SyncGroup", case, GroupId=group, GenerationId=1, **member, **protocol)
    s.ask("Heartbeat", case, GroupId=group, GenerationId=1, **member)
    s.ask("LeaveGroup", case, GroupId=group, Members=[member], **member)
    s.ask(HEARTBEAT, case, GroupId=group, MemberEpoch=1, **member)
    s.ask("OffsetCommit", case, GenerationIdOrMemberEpoch=1, **member, **commit(group, topic))
    s.ask("OffsetFetch", case, **committed(group, topic))
    s.ask("OffsetDelete", case, **deletion(group, topic))
    s.ask("DescribeGroups", case, Groups=[group])
    s.ask("DeleteGroups", case, GroupsNames=[group])


def coordinators(s: Session) -> None:
    topic, group = s.create("t"), s.group("g")
    s.ask("FindCoordinator", "group", Key=group, CoordinatorKeys=[group, "other"])
    s.ask("FindCoordinator", "empty group id", CoordinatorKeys=[""])
    as_stranger(s, "unknown group", group, topic)
    s.node = s.node % 3 + 1
    as_stranger(s, "other broker", group, topic)
    as_stranger(s, "empty group id", s.group(""), topic)


def commits(s: Session) -> None:
    topic, kept, group = s.create("t"), s.create("kept"), s.group("g")
    for case, request in {
        "plain": commit(group, topic, CommittedMetadata="note", CommittedLeaderEpoch=0),
        "null metadata": commit(group, topic, CommittedMetadata=None),
        "long metadata": commit(group, topic, CommittedMetadata="n" * 5000),
        "unknown partition": commit(group, topic, PartitionIndex=9),
        "unknown topic": commit(group, "absent"),
        "member id without generation": {**commit(group, kept), "MemberId": "m"},
        "no topics": {"GroupId": group},
    }.items():
        s.ask("OffsetCommit", case, **request)
        s.ask("OffsetFetch", f"after {case}", **committed(group, topic))
    s.ask("OffsetFetch", "unknown topic", **committed(group, "absent"))
    s.ask("DescribeGroups", "offsets only", Groups=[group], IncludeAuthorizedOperations=True)
    listed(s, "offsets only")
    s.delete(topic)
    s.create("t")
    everything = committed(group, None)
    eventually(lambda: topic not in repr(s.call("OffsetFetch", 2, **everything)), SETTLE_S)
    s.ask("OffsetFetch", "recreated topic", **committed(group, topic))
    s.ask("OffsetFetch", "all topics", max(2, s.versions["OffsetFetch"]), **everything)
    s.call("OffsetCommit", **commit(group, topic))
    s.ask("OffsetDelete", "plain", **deletion(group, kept, "absent"))
    s.ask("OffsetFetch", "deleted offset", **committed(group, kept))
    s.ask("DeleteGroups", "group twice", GroupsNames=[group, group])
    s.ask("OffsetFetch", "deleted group", **committed(group, topic))


def classic(s: Session) -> None:
    topic, other, group = s.create("t"), s.create("other"), s.group("g")
    s.ask("JoinGroup", "no session timeout", **join(group, topic, SessionTimeoutMs=0))
    s.ask("JoinGroup", "no protocols", **join(group, topic, Protocols=[]))
    s.ask("JoinGroup", "no protocol type", **join(group, topic, ProtocolType=""))
    joined = s.ask("JoinGroup", "first", **join(group, topic))
    member: Message = {"MemberId": joined["MemberId"]}
    if joined["ErrorCode"] == MEMBER_ID_REQUIRED:
        s.ask("JoinGroup", "with its id", **join(group, topic, **member))
    speaker: Message = {"GroupId": group, **member}
    sync = {**speaker, "ProtocolType": "consumer", "ProtocolName": "range"}
    if s.is_kafka:
        # Kafka can answer a new group's JoinGroup before it has committed the record that creates
        # the group, and describes the group as dead until then.
        eventually(lambda: "'Dead'" not in repr(s.call("DescribeGroups", Groups=[group])), SETTLE_S)
    s.ask("DescribeGroups", "before sync", Groups=[group])
    for case, generation in [("before sync", 1), ("stable", 1), ("wrong generation", 7)]:
        s.ask("Heartbeat", case, GenerationId=generation, **speaker)
        offsets = {**member, **commit(group, topic)}
        s.ask("OffsetCommit", case, GenerationIdOrMemberEpoch=generation, **offsets)
        assignments = [{**member, "Assignment": b"part"}]
        s.ask("SyncGroup", case, GenerationId=generation, Assignments=assignments, **sync)
    s.ask("SyncGroup", "protocol unset", GenerationId=1, **speaker)
    s.ask("JoinGroup", "other protocol type", **join(group, topic, ProtocolType="connect"))
    s.ask("OffsetCommit", "no member", **commit(group, topic))
    s.ask("OffsetDelete", "topic without subscribers", **deletion(group, other))
    as_stranger(s, "classic group", group, topic)
    listed(s, "by state", StatesFilter=["stable"])
    listed(s, "by type", TypesFilter=["consumer"])
    s.ask("LeaveGroup", "member", Members=[member], **speaker)
    s.ask("DescribeGroups", "emptied", Groups=[group])


def static_members(s: Session) -> None:
    if s.versions["JoinGroup"] < 5:
        return
    topic, group = s.create("t"), s.group("g")
    instance: Message = {"GroupInstanceId": "i"}
    first = s.ask("JoinGroup", "static", **join(group, topic, **instance))
    old = {"GroupId": group, "GenerationId": 1, "MemberId": first["MemberId"], **instance}
    s.ask("SyncGroup", "static", ProtocolType="consumer", ProtocolName="range", **old)
    s.ask("JoinGroup", "static again", **join(group, topic, **instance))
    s.ask("Heartbeat", "replaced", **old)
    s.ask("LeaveGroup", "by instance", GroupId=group, Members=[instance])


class Consumer:
    """A KIP-848 member that acknowledges whatever it is assigned."""

    def __init__(self, s: Session, group: str, member: str) -> None:
        self.session = s
        self.state: Message = {"GroupId": group, "MemberId": member, "TopicPartitions": []}

    def beat(self, **fields: Any) -> list[str]:
        """Sends a heartbeat and returns the partitions owned after it."""
        response = self.session.call(HEARTBEAT, **self.state, **fields)
        self.state["MemberEpoch"] = response["MemberEpoch"]
        self.state.update(response["Assignment"] or {})
        names = {topic_id: name for name, topic_id in self.session.topic_ids.items()}
        return sorted(
            f"{names.get(topic['TopicId'])}-{index}".removeprefix(self.session.prefix)
            for topic in self.state["TopicPartitions"]
            for index in topic["Partitions"]
        )

    def settle(self, case: str, *expected: str) -> None:
        eventually(lambda: self.beat() == list(expected), SETTLE_S)
        self.session.note(HEARTBEAT, case, " ".join(self.beat()))


def subscriptions(s: Session) -> None:
    a, b, group = s.create("a", [1], [2]), s.create("b"), s.group("g")
    one, two = Consumer(s, group, "one"), Consumer(s, group, "two")
    one.beat(RebalanceTimeoutMs=60_000, SubscribedTopicNames=[a])
    two.beat(RebalanceTimeoutMs=60_000, SubscribedTopicNames=[b, s.name("c")])
    two.settle("second subscription", "b-0")
    one.settle("first subscription", "a-0", "a-1")
    s.create("c")
    two.settle("topic created later", "b-0", "c-0")
    s.delete(b)
    s.create("b")
    two.settle("topic recreated", "b-0", "c-0")
    s.delete(b)
    two.settle("topic deleted", "c-0")
    as_stranger(s, "consumer group", group, a)
    listed(s, "consumer group", TypesFilter=["classic"])
    s.ask(HEARTBEAT, "wrong epoch", GroupId=group, MemberId="one", MemberEpoch=99)
    s.ask("OffsetFetch", "wrong epoch", **committed(group, a, MemberId="one", MemberEpoch=99))
    wrong: Message = {"MemberId": "one", "GenerationIdOrMemberEpoch": 99}
    s.ask("OffsetCommit", "wrong epoch", 9, **wrong, **commit(group, a))
    one.beat(SubscribedTopicNames=[])
    one.settle("unsubscribed")
    if s.versions[HEARTBEAT] >= 1:
        one.beat(SubscribedTopicRegex=s.name("[ax]"))
        one.settle("pattern", "a-0", "a-1")
    s.ask(HEARTBEAT, "leave", GroupId=group, MemberId="one", MemberEpoch=-1)


def consumer_joins(s: Session) -> None:
    topic, group = s.create("t"), s.group("g")
    plain = {
        "GroupId": group,
        "MemberId": "m",
        "RebalanceTimeoutMs": 60_000,
        "SubscribedTopicNames": [topic],
        "TopicPartitions": [],
    }
    cases: dict[str, Message] = {
        "no rebalance timeout": {"RebalanceTimeoutMs": -1},
        "no subscription": {"SubscribedTopicNames": None},
        "null partitions": {"TopicPartitions": None},
        "unknown assignor": {"ServerAssignor": "absent"},
        "empty instance id": {"InstanceId": ""},
        "bad epoch": {"MemberEpoch": -3},
        "static leave without instance": {"MemberEpoch": -2},
        "bad pattern": {"SubscribedTopicRegex": "("},
        "no member id": {"MemberId": ""},
        "static join": {"MemberId": "s", "InstanceId": "i", "ServerAssignor": "uniform"},
        "instance in use": {"MemberId": "other", "InstanceId": "i"},
        "static leave": {"MemberId": "s", "InstanceId": "i", "MemberEpoch": -2},
    }
    for case, fields in cases.items():
        s.note(HEARTBEAT, case, s.call(HEARTBEAT, None, **{**plain, **fields})["ErrorCode"])


SCENARIOS = [coordinators, commits, classic, static_members, subscriptions, consumer_joins]
