"""Scenarios that write and read records."""

import time
from typing import Any

from batches import TIMESTAMP_MS, batch
from codec import Message
from session import UNKNOWN_ID, Session, eventually, is_ok

# Broker 1 leads partitions 0 and 1, follows partition 2 and has no replica of partition 3.
REPLICAS = ([1, 2], [1, 3], [2, 1], [2, 3])
MISPLACED = {"follower": 2, "no replica": 3, "unknown partition": 9, "negative partition": -1}
WAIT_MS = 2000


def produce(topic: str, records: bytes, partition: int = 0, acks: int = -1) -> Message:
    data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]
    return {"Acks": acks, "TimeoutMs": 30_000, "TopicData": data}


def fetch(s: Session, topic: str, *partitions: int, **fields: Any) -> Message:
    wanted = [{"Partition": one, "PartitionMaxBytes": 1 << 20, **fields} for one in partitions]
    topic_id = s.topic_ids.get(topic, UNKNOWN_ID)
    return {"Topics": [{"Topic": topic, "TopicId": topic_id, "Partitions": wanted}]}


def filled(s: Session) -> str:
    """A topic with three batches of two records in partitions 0 and 1."""
    topic = s.create("t", *REPLICAS)
    for later_ms in (0, 100, 200):
        for partition in (0, 1):
            s.call("Produce", **produce(topic, batch(2, later_ms=later_ms), partition))
    return topic


def producing(s: Session) -> None:
    topic, good = s.create("t", *REPLICAS), batch()
    for acks in (-1, 1, 2):
        s.ask("Produce", f"acks {acks}", **produce(topic, good, acks=acks))
    for case, partition in MISPLACED.items():
        s.ask("Produce", case, **produce(topic, good, partition))
    s.ask("Produce", "unknown topic", **produce("absent", good))
    s.ask("Produce", "error with acks 0", **produce("absent", good, acks=0))
    s.ask("Produce", "no topics", Acks=1)
    for case, records in {
        "empty records": b"",
        "bad checksum": good[:-2] + b"x\0",
        "truncated batch": good[:-1],
        "two batches": good + good,
        "no records in batch": batch(0),
        "control batch": batch(attributes=0x20),
        "too large": batch(size=1_100_000),
        "base offset set": good[:7] + b"\x05" + good[8:],
    }.items():
        s.ask("Produce", case, **produce(topic, records))
    s.group("g")
    s.ask("Produce", "internal topic", **produce("__consumer_offsets", good))


def idempotence(s: Session) -> None:
    topic = s.create("t", [1], [1])
    eventually(lambda: is_ok(s.call("InitProducerId", TransactionalId=None)))
    producer = s.ask("InitProducerId", "new", TransactionalId=None)["ProducerId"]
    s.ask("InitProducerId", "again", TransactionalId=None, ProducerId=producer, ProducerEpoch=0)
    s.ask("InitProducerId", "id without epoch", TransactionalId=None, ProducerId=producer)
    s.ask("InitProducerId", "empty transactional id")
    for case, epoch, sequence in [
        ("first sequence", 0, 0),
        ("next sequence", 0, 1),
        ("duplicate", 0, 0),
        ("sequence gap", 0, 5),
        ("new epoch with gap", 1, 2),
        ("new epoch", 1, 0),
        ("old epoch", 0, 2),
        ("negative sequence", 1, -1),
    ]:
        s.ask("Produce", case, **produce(topic, batch(producer=(producer, epoch, sequence))))
    resumed = batch(producer=(producer, 1, 1))
    s.call("Produce", **produce(topic, batch(), 1))
    s.ask("Produce", "unknown producer", **produce(topic, resumed, 1))
    s.delete(topic)
    s.create("t", [1])
    s.ask("Produce", "recreated topic", **produce(topic, resumed))


def fetching(s: Session) -> None:
    topic = filled(s)
    for offset in (0, 3, 6, 7, -1):
        s.ask("Fetch", f"offset {offset}", **fetch(s, topic, 0, FetchOffset=offset))
    for case, partition in MISPLACED.items():
        s.ask("Fetch", case, **fetch(s, topic, partition))
    s.ask("Fetch", "unknown topic", **fetch(s, "absent", 0))
    s.ask("Fetch", "no topics")
    s.ask("Fetch", "read committed", IsolationLevel=1, **fetch(s, topic, 0))
    s.ask("Fetch", "future epoch", **fetch(s, topic, 0, CurrentLeaderEpoch=5))
    s.ask("Fetch", "diverged", **fetch(s, topic, 0, FetchOffset=9, LastFetchedEpoch=0))
    for limit in (0, 100, 200):
        s.ask("Fetch", f"max bytes {limit}", MaxBytes=limit, **fetch(s, topic, 0, 1))
        s.ask("Fetch", f"partition bytes {limit}", **fetch(s, topic, 0, 1, PartitionMaxBytes=limit))
    s.ask("Fetch", "unknown session", SessionId=12345, SessionEpoch=1, **fetch(s, topic, 0))
    opened = s.ask("Fetch", "open session", SessionEpoch=0, **fetch(s, topic, 0, 1))
    session: Message = {"SessionId": opened.get("SessionId", 0)}
    s.ask("Fetch", "incremental", SessionEpoch=1, **session, **fetch(s, topic, 0, FetchOffset=6))
    s.ask("Fetch", "bad session epoch", SessionEpoch=7, **session)
    s.ask("Fetch", "close session", SessionEpoch=-1, **session)


def long_polls(s: Session) -> None:
    topic = filled(s)

    def poll(case: str, min_bytes: int, **fields: Any) -> None:
        began = time.monotonic()
        s.ask("Fetch", case, MinBytes=min_bytes, MaxWaitMs=WAIT_MS, **fields)
        s.note("Fetch", f"{case} waits", time.monotonic() - began > 0.95 * WAIT_MS / 1000)

    poll("min bytes missed", 400, **fetch(s, topic, 0))
    poll("min bytes over two partitions", 400, **fetch(s, topic, 0, 1))
    poll("min bytes beside an error", 400, **fetch(s, topic, 0, 9))
    mixed = fetch(s, topic, 0, FetchOffset=4)["Topics"] + fetch(s, "absent", 0)["Topics"]
    poll("records beside an unknown topic", 1, Topics=mixed)
    session = s.call("Fetch", SessionEpoch=0, **fetch(s, topic, 0)).get("SessionId", 0)
    poll("min bytes in a session", 400, SessionId=session, SessionEpoch=1, **fetch(s, topic, 0))


def offsets(s: Session) -> None:
    topic = filled(s)

    def listed(case: str, *partitions: int, name: str = topic, **fields: Any) -> None:
        wanted = [{"PartitionIndex": one, "Timestamp": -1, **fields} for one in partitions]
        s.ask("ListOffsets", case, ReplicaId=-1, Topics=[{"Name": name, "Partitions": wanted}])

    def both(case: str, partition: int, name: str = topic, **fields: Any) -> None:
        listed(case, partition, name=name, **fields)
        epoch_end(case, partition, name, **fields)

    def epoch_end(case: str, partition: int, name: str = topic, **fields: Any) -> None:
        wanted = [{"Topic": name, "Partitions": [{"Partition": partition, **fields}]}]
        s.ask("OffsetForLeaderEpoch", case, ReplicaId=-1, Topics=wanted)

    empty = s.create("empty")
    for timestamp in (0, -1, -2, -3, -4, -5, -9):
        listed(f"timestamp {timestamp}", 0, Timestamp=timestamp)
        listed(f"empty log, timestamp {timestamp}", 0, name=empty, Timestamp=timestamp)
    for later_ms in (50, 101, 999):
        listed(f"after {later_ms} ms", 0, Timestamp=TIMESTAMP_MS + later_ms)
    listed("partition twice", 0, 0)
    for case, partition in MISPLACED.items():
        both(case, partition)
    both("unknown topic", 0, "absent")
    both("future epoch", 0, CurrentLeaderEpoch=5)
    for epoch in (-1, 0, 5):
        epoch_end(f"epoch {epoch}", 0, LeaderEpoch=epoch)
    epoch_end("empty log", 0, empty)

    move = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": [2, 1]}]}]
    s.call("AlterPartitionReassignments", Topics=move)
    s.ask("ElectLeaders", "preferred", TopicPartitions=[{"Topic": topic, "Partitions": [0]}])
    s.node = 2
    eventually(lambda: is_ok(s.call("Produce", **produce(topic, batch(later_ms=300)))))
    both("old epoch", 0, CurrentLeaderEpoch=0)
    s.ask("Fetch", "old epoch", **fetch(s, topic, 0, CurrentLeaderEpoch=0))
    epoch_end("after an election", 0)
    for timestamp in (0, -1, -2):
        listed(f"after an election, timestamp {timestamp}", 0, Timestamp=timestamp)


def deleting_records(s: Session) -> None:
    topic = filled(s)

    def delete(case: str, offset: int, partition: int = 0, name: str = topic) -> None:
        wanted = [{"Name": name, "Partitions": [{"PartitionIndex": partition, "Offset": offset}]}]
        s.ask("DeleteRecords", case, Topics=wanted, TimeoutMs=30_000)

    for offset in (2, 1, 7, -2, -1):
        delete(f"offset {offset}", offset)
    for case, partition in MISPLACED.items():
        delete(case, 0, partition)
    delete("unknown topic", 0, name="absent")
    s.ask("Fetch", "deleted records", **fetch(s, topic, 0))


SCENARIOS = [producing, idempotence, fetching, long_polls, offsets, deleting_records]
