"""Scenarios that describe and change the cluster, its topics and their settings."""

from typing import Any

from codec import Message
from session import CONTROLLER, UNKNOWN_ID, Session, eventually

TOPIC, BROKER = 2, 4
MIN_ISR = "min.insync.replicas"
ELR = "eligible.leader.replicas.version"


def handshakes(s: Session) -> None:
    s.ask("ApiVersions", "plain", ClientSoftwareName="test", ClientSoftwareVersion="1")
    s.ask("ApiVersions", "unnamed client")
    s.ask("SaslHandshake", "plaintext listener", Mechanism="PLAIN")
    s.ask("SaslAuthenticate", "plaintext listener")
    for api in ("Metadata", "Fetch", "DescribeCluster"):
        s.send(api, {}, s.versions[api], trailer=b"\x01\x00\x00")
        s.note(api, "trailing bytes", bool(s.receive(api, s.versions[api])))


def metadata(s: Session) -> None:
    topic = s.create("t", [1, 2], [2, 3])
    for case, names in {
        "by name": [topic],
        "topic twice": [topic, topic],
        "unknown topic": ["absent"],
        "invalid name": ["a b", ""],
    }.items():
        topics = [{"Name": name} for name in names]
        s.ask("Metadata", case, Topics=topics, AllowAutoTopicCreation=False)
        s.ask("DescribeTopicPartitions", case, Topics=topics)
    named = [{"Name": topic}]
    s.ask("Metadata", "operations", Topics=named, IncludeTopicAuthorizedOperations=True)
    s.note("Metadata", "empty list", topic in repr(s.call("Metadata", Topics=[])))
    if s.versions["Metadata"] >= 12:
        s.note("Metadata", "null list", topic in repr(s.call("Metadata", Topics=None)))
        s.ask("Metadata", "by id", Topics=[{"Name": None, "TopicId": s.topic_ids[topic]}])
        s.ask("Metadata", "unknown id", Topics=[{"TopicId": UNKNOWN_ID}])
    s.ask("DescribeTopicPartitions", "first page", Topics=named, ResponsePartitionLimit=1)
    for case, name, index in [("next page", topic, 1), ("foreign cursor", "other", 0)]:
        cursor = {"TopicName": name, "PartitionIndex": index}
        s.ask("DescribeTopicPartitions", case, Topics=named, Cursor=cursor)
    for kind in (1, 2, 9):
        s.ask("DescribeCluster", f"endpoint type {kind}", EndpointType=kind)
    s.ask("DescribeCluster", "operations", IncludeClusterAuthorizedOperations=True)
    s.ask("DescribeLogDirs", "no topics")
    for case, name in [("by name", topic), ("unknown topic", "absent")]:
        s.ask("DescribeLogDirs", case, Topics=[{"Topic": name, "Partitions": [0, 1, 9]}])


def topics(s: Session) -> None:
    def new(name: str, **fields: Any) -> Message:
        return {"Name": s.name(name), "NumPartitions": -1, "ReplicationFactor": -1, **fields}

    def assigned(*replicas: list[int]) -> list[Message]:
        return [{"PartitionIndex": i, "BrokerIds": ids} for i, ids in enumerate(replicas)]

    for case, wanted in {
        "defaults": [new("a.b")],
        "exists": [new("a.b")],
        "colliding name": [new("a_b")],
        "counted": [new("c", NumPartitions=2, ReplicationFactor=3)],
        "no topics": [],
        "topic twice": [new("d"), new("d")],
        "invalid name": [new("a b"), new("x" * 250), new("", Name="..")],
        "no partitions": [new("e", NumPartitions=0)],
        "bad factor": [new("f", ReplicationFactor=0), new("g", ReplicationFactor=4)],
        "assigned and counted": [new("h", NumPartitions=1, Assignments=assigned([1]))],
        "unknown broker": [new("i", Assignments=assigned([9]))],
        "broker twice": [new("j", Assignments=assigned([1, 1]))],
        "uneven assignment": [new("k", Assignments=assigned([1], [1, 2]))],
        "unknown setting": [new("l", Configs=[{"Name": "absent", "Value": "1"}])],
        "bad setting": [new("m", Configs=[{"Name": MIN_ISR, "Value": "0"}])],
        "null setting": [new("n", Configs=[{"Name": MIN_ISR, "Value": None}])],
    }.items():
        s.ask("CreateTopics", case, Topics=wanted)
    s.ask("CreateTopics", "validate only", Topics=[new("o")], validateOnly=True)
    for case, names in {
        "by name": [s.name("a.b")],
        "unknown topic": [s.name("o")],
        "topic twice": [s.name("c")] * 2,
        "no topics": [],
    }.items():
        wanted = [{"Name": name} for name in names]
        s.ask("DeleteTopics", case, TopicNames=names, Topics=wanted, TimeoutMs=30_000)
    if s.versions["DeleteTopics"] >= 6:
        for case, selector in {
            "name and id": {"Name": s.create("p"), "TopicId": UNKNOWN_ID},
            "neither name nor id": {},
            "by id": {"TopicId": s.topic_ids[s.create("q")]},
            "unknown id": {"TopicId": UNKNOWN_ID},
        }.items():
            s.ask("DeleteTopics", case, Topics=[selector], TimeoutMs=30_000)


def settings(s: Session) -> None:
    topic = s.create("t")

    def resource(name: str = topic, kind: int = TOPIC, **fields: Any) -> Message:
        return {"ResourceType": kind, "ResourceName": name, **fields}

    def change(value: str | None, operation: int = 0, key: str = MIN_ISR) -> list[Message]:
        return [{"Name": key, "ConfigOperation": operation, "Value": value}]

    one_key = resource(ConfigurationKeys=[MIN_ISR, "absent"])
    for case, wanted in {
        "one key": one_key,
        "unknown topic": resource("absent"),
        "invalid name": resource("a b"),
        "other broker": resource("2", BROKER),
        "bad broker id": resource("x", BROKER),
    }.items():
        s.ask("DescribeConfigs", case, Resources=[wanted])
    for case, wanted in [("empty", resource()), ("null", resource(ConfigurationKeys=None))]:
        described = s.call("DescribeConfigs", Resources=[wanted])
        s.note("DescribeConfigs", f"{case} key list", MIN_ISR in repr(described))
    for case, resources in {
        "unknown topic": [resource("absent", Configs=change("2"))],
        "unknown setting": [resource(Configs=change("2", key="absent"))],
        "bad value": [resource(Configs=change("x"))],
        "null value": [resource(Configs=change(None))],
        "append to a number": [resource(Configs=change("2", 2))],
        "key twice": [resource(Configs=change("2") * 2)],
        "resource twice": [resource(Configs=change("2"))] * 2,
        "beside a malformed one": [resource(Configs=change("2")), resource("x", BROKER)],
        "no resources": [],
        "delete": [resource(Configs=change(None, 1))],
        "set": [resource(Configs=change("3"))],
    }.items():
        s.ask("IncrementalAlterConfigs", case, Resources=resources)
    dry_run = [resource(Configs=change("1"))]
    s.ask("IncrementalAlterConfigs", "validate only", Resources=dry_run, ValidateOnly=True)
    eventually(lambda: "'3'" in repr(s.call("DescribeConfigs", Resources=[one_key])))
    s.ask("DescribeConfigs", "changed", Resources=[one_key])


def leaders(s: Session) -> None:
    topic = s.create("t", [1, 2])
    for case, name, index in [
        ("unchanged", topic, 0),
        ("unknown partition", topic, 9),
        ("unknown topic", "absent", 0),
    ]:
        for kind in (0, 1):
            wanted = [{"Topic": name, "Partitions": [index]}]
            s.ask("ElectLeaders", f"{case}, type {kind}", ElectionType=kind, TopicPartitions=wanted)
        move = [{"Name": name, "Partitions": [{"PartitionIndex": index, "Replicas": [1, 2]}]}]
        s.ask("AlterPartitionReassignments", case, Topics=move)
        listed = [{"Name": name, "PartitionIndexes": [index]}]
        s.ask("ListPartitionReassignments", case, Topics=listed)
    s.ask("ElectLeaders", "no topics")
    s.ask("ListPartitionReassignments", "all")
    for case, ids in {"cancel": None, "empty": [], "unknown broker": [9], "twice": [1, 1]}.items():
        move = [{"Name": topic, "Partitions": [{"Replicas": ids}]}]
        s.ask("AlterPartitionReassignments", case, Topics=move)
    for case, feature, level in [
        ("same level", ELR, 1),
        ("unsupported level", ELR, 9),
        ("downgrade not allowed", ELR, 0),
        ("unknown feature", "absent", 1),
    ]:
        update = {"Feature": feature, "MaxVersionLevel": level}
        s.ask("UpdateFeatures", case, FeatureUpdates=[update])


def controller(s: Session) -> None:
    for case, name in [("metadata log", "__cluster_metadata"), ("unknown topic", "absent")]:
        s.ask("DescribeQuorum", case, Topics=[{"TopicName": name, "Partitions": [{}]}])
    s.node = CONTROLLER
    for kind in (1, 2):
        s.ask("DescribeCluster", f"controller, endpoint type {kind}", EndpointType=kind)
    s.ask("BrokerRegistration", "other cluster", BrokerId=9, ClusterId="other")
    for api in ("BrokerHeartbeat", "AlterPartition", "AllocateProducerIds"):
        s.ask(api, "unknown broker", BrokerId=9, BrokerEpoch=1)
        s.ask(api, "stale epoch", BrokerId=1, BrokerEpoch=1 << 40)


SCENARIOS = [handshakes, metadata, topics, settings, leaders, controller]
