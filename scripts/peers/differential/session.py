"""Sends a scenario's requests to one cluster and records the responses in comparable form."""

import io
import re
import socket
import struct
import time
from collections.abc import Callable
from typing import Any

from batches import TIMESTAMP_MS, summary
from codec import ZERO_ID, Codec, Message

# Host and port by node id.
Nodes = dict[int, tuple[str, int]]

CONTROLLER = 100
TIMEOUT_S = 60
UNKNOWN_ID = "ab" * 16
# Prose, and values that depend on the machine or the moment.
IGNORED = {"ErrorMessage", "Documentation", "LastFetchTimestamp", "LastCaughtUpTimestamp"}
# Chosen by each cluster: only whether they are set is compared.
GENERATED = {
    "ClusterId", "ControllerId", "FinalizedFeaturesEpoch", "Host", "Leader", "LogDir", "MemberId",
    "NodeId", "Port", "ProducerId", "SessionId", "TopicId", "TotalBytes", "UsableBytes",
}  # fmt: skip
# The fields by which array elements are matched; clients do not rely on their order.
KEYS = (
    "Name", "Topic", "TopicName", "ResourceName", "GroupId", "Key", "ApiKey", "Feature",
    "PartitionIndex", "Partition", "PartitionId", "Index", "BrokerId", "ReplicaId",
)  # fmt: skip


class Session:
    """One run of one scenario. Names of topics and groups start with `prefix`."""

    def __init__(
        self,
        nodes: Nodes,
        schemas: dict[str, Message],
        versions: dict[str, int],
        prefix: str,
        is_kafka: bool,
    ) -> None:
        self.nodes, self.schemas, self.versions, self.prefix = nodes, schemas, versions, prefix
        self.is_kafka = is_kafka
        self.node = 1
        self.topic_ids: dict[str, str] = {}
        self.responses: Message = {}
        self.connections: dict[int, socket.socket] = {}

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()
        self.connections.clear()

    def name(self, name: str) -> str:
        return self.prefix + name

    def send(self, api: str, fields: Message, version: int, trailer: bytes = b"") -> None:
        if self.node not in self.connections:
            address = self.nodes[self.node]
            self.connections[self.node] = socket.create_connection(address, TIMEOUT_S)
        codec = Codec(self.schemas[api + "Request"], version)
        frame = struct.pack(">hhih4s", codec.schema["apiKey"], version, 1, 4, b"test")
        frame += b"\0" * codec.flexible + codec.encode(fields) + trailer
        self.connections[self.node].sendall(struct.pack(">i", len(frame)) + frame)

    def receive(self, api: str, version: int) -> Message:
        """The next response; empty if the node closes the connection."""
        with self.connections[self.node].makefile("rb") as stream:
            try:
                frame = stream.read(int.from_bytes(stream.read(4), "big"))
            except ConnectionResetError:
                frame = b""
        if not frame:
            self.close()
            return {}
        codec = Codec(self.schemas[api + "Response"], version)
        header = 5 if codec.flexible and api != "ApiVersions" else 4
        return codec.decode(io.BytesIO(frame[header:]))

    def call(self, api: str, version: int | None = None, **fields: Any) -> Message:
        """A request whose response is not compared."""
        version = self.versions[api] if version is None else version
        self.send(api, fields, version)
        return self.receive(api, version)

    def ask(self, api: str, case: str, version: int | None = None, **fields: Any) -> Message:
        """A request whose response is compared."""
        response = self.call(api, version, **fields)
        self.note(api, case, response or "connection closed")
        return response

    def note(self, api: str, case: str, value: Any) -> None:
        if f"{api}/{case}" in self.responses:
            raise KeyError(f"{api}/{case} is used twice")
        self.responses[f"{api}/{case}"] = self.comparable("", value)

    def comparable(self, field: str, value: Any) -> Any:
        if isinstance(value, dict):
            return {k: self.comparable(k, v) for k, v in value.items() if k not in IGNORED}
        if isinstance(value, list):
            elements = [self.comparable("", element) for element in value]
            return by_key(elements) if all(isinstance(e, dict) for e in elements) else elements
        if isinstance(value, bytes):
            return summary(value) if field == "Records" else value.hex()
        if field == "Timestamp" and value > 0:
            return value - TIMESTAMP_MS
        unset = (None, "", -1, ZERO_ID, 0 if field == "SessionId" else None)
        if field in GENERATED and value not in unset:
            return "set"
        return value.removeprefix(self.prefix) if isinstance(value, str) else value

    def create(self, name: str, *replicas: list[int]) -> str:
        """Creates a topic with a partition for each list of replicas; waits until it is served."""
        name, partitions = self.name(name), list(enumerate(replicas or ([1, 2, 3],)))
        assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in partitions]
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1}
        configs = [{"Name": "min.insync.replicas", "Value": "1"}]
        created = self.call(
            "CreateTopics", 7, Topics=[{**topic, "Assignments": assignments, "Configs": configs}]
        )
        self.topic_ids[name] = created["Topics"][0]["TopicId"]
        self.on_all_brokers(lambda: self.describe(name)["TopicId"] == self.topic_ids[name])

        def is_served() -> bool:
            led = [index for index, ids in partitions if ids[0] == self.node]
            latest = [{"PartitionIndex": index, "Timestamp": -1} for index in led]
            topics = [{"Name": name, "Partitions": latest}]
            return is_ok(self.call("ListOffsets", ReplicaId=-1, Topics=topics))

        self.on_all_brokers(is_served)
        return name

    def delete(self, name: str) -> None:
        self.call("DeleteTopics", 5, TopicNames=[name], TimeoutMs=30_000)
        self.on_all_brokers(lambda: not is_ok(self.describe(name)))

    def describe(self, name: str) -> Message:
        topic: Message = self.call("Metadata", 12, Topics=[{"Name": name}])["Topics"][0]
        return topic

    def group(self, name: str) -> str:
        """Sends the following requests to the coordinator of this group, once it has loaded."""
        name = name and self.name(name)

        def is_loaded() -> bool:
            found = self.call("FindCoordinator", 0, Key=name)
            self.node = max(found["NodeId"], 1)
            fetched = self.call("OffsetFetch", 2, GroupId=name)
            return fetched["ErrorCode"] not in (14, 15, 16)

        eventually(is_loaded)
        return name

    def on_all_brokers(self, condition: Callable[[], bool]) -> None:
        before = self.node
        for node in (1, 2, 3):
            self.node = node
            eventually(condition)
        self.node = before


def by_key(elements: list[Message]) -> Message:
    keyed: Message = {}
    for index, element in enumerate(elements):
        key = str(next((element[key] for key in KEYS if key in element), index))[:40]
        while key in keyed:
            key += "'"
        keyed[key] = element
    return keyed


def is_ok(response: Message) -> bool:
    """Whether every error code in the response is 0."""
    return bool(response) and not re.search(r"'ErrorCode': [^0]", repr(response))


def eventually(condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
    """Polls until the condition holds. After a timeout the next response shows the difference."""
    deadline = time.monotonic() + timeout_s
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.05)
