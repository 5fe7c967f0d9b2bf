"""Checks verdicts on Apache Kafka, and their p99 against that of Kafka's own producer."""

import os
import re
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

import rig
from harness import FULL_BATCHES, REPLICAS, Harness, Row, Survey
from medium import Behaviour

JARS = "target/kafka"
EASY = "--need 1MB/s --p99 2s"
# The factors of what a drive carries.
LOADS = {"holds": 0.5, "fails": 2}
QUOTA_BYTES_PER_S = 100_000
PAUSE_S, PERIOD_S = 0.3, 3.0
RATE, PAUSED_S = 1_000, 24
TOLERANCE = 0.25


class Cluster(NamedTuple):
    bootstrap: str
    pids: dict[int, int]


@contextmanager
def cluster(harness: Harness) -> Iterator[Cluster]:
    command = [harness.ackmark, "peer", "--data", str(harness.data), "--kafka", JARS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as peer:
        try:
            pids = {}
            for line in peer.stdout or []:
                if broker := re.match(r"broker-(\d+) .* pid (\d+)", line):
                    pids[int(broker[1])] = int(broker[2])
                if ready := re.search(r"--bootstrap (\S+);", line):
                    yield Cluster(ready[1], pids)
                    return
            raise SystemExit("Kafka did not start")
        finally:
            peer.terminate()


@contextmanager
def pausing(pid: int) -> Iterator[None]:
    ended = threading.Event()

    def pause() -> None:
        while not ended.wait(PERIOD_S - PAUSE_S):
            os.kill(pid, signal.SIGSTOP)
            ended.wait(PAUSE_S)
            os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=pause)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def tool(name: str, arguments: str) -> str:
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*", name]
    return subprocess.check_output(java + arguments.split(), text=True)


def set_quota(kafka: Cluster, bytes_per_s: int) -> None:
    """Each client may produce so much to each broker."""
    tool(
        "org.apache.kafka.tools.ConfigCommand",
        f"--bootstrap-server {kafka.bootstrap} --alter --entity-type clients --entity-default "
        f"--add-config producer_byte_rate={bytes_per_s}",
    )


def java_p99_ms(harness: Harness, kafka: Cluster) -> float:
    topic = f"topics --bootstrap {kafka.bootstrap} --create --topic java --partitions 3"
    subprocess.check_output(
        [harness.ackmark, *topic.split(), "--replication-factor", "3"]
    )
    warm_up = 3 * RATE
    output = tool(
        "org.apache.kafka.tools.ProducerPerformance",
        f"--bootstrap-server {kafka.bootstrap} --topic java --record-size 1024 --throughput {RATE} "
        f"--num-records {warm_up + RATE * PAUSED_S} --warmup-records {warm_up} "
        "--command-property acks=1",
    )
    return float(re.findall(r"(\d+) ms 99th", output)[-1])


def judged(condition: str, survey: Survey, truth: str, named: str = "") -> Row:
    outcome = survey.deciding_mode()["outcome"]
    suffix = f": {named}" if named else ""
    reported = outcome + (suffix if named in survey.screen else "")
    return Row(condition, truth + suffix, reported, reported == truth + suffix)


def check_survey(harness: Harness) -> Iterator[Row]:
    kafka = f"--system kafka --kafka {JARS} --budget 30s --set level_window=2s"
    megabytes = harness.random.randint(12, 18)
    for truth, factor in LOADS.items():
        load = f"--need {factor * megabytes / REPLICAS:.1f}MB/s"
        with rig.drive(Behaviour(1e6 * megabytes)) as mount:
            survey = harness.survey([mount], f"{kafka} {FULL_BATCHES} {load}")
        yield judged(f"drive of {megabytes} MB/s, `{load}`", survey, truth)


def check_drive(harness: Harness) -> Iterator[Row]:
    megabytes = harness.random.randint(12, 18)
    with (
        rig.drive(Behaviour(1e6 * megabytes)) as mount,
        cluster(replace(harness, data=mount)) as kafka,
    ):

        def drive(load: str, budget_s: int = 16) -> Survey:
            options = f"--bootstrap {kafka.bootstrap} --budget {budget_s}s {load}"
            return harness.survey([], options, subcommand="drive")

        yield judged(f"just started, `{EASY}`", drive(EASY), "holds")

        broker = harness.random.choice(sorted(kafka.pids))
        with pausing(kafka.pids[broker]):
            paused = drive(f"--need {RATE}/s --p99 100ms --acks 1", PAUSED_S + 7)
            java_ms = java_p99_ms(harness, kafka)
        condition = f"broker {broker} pauses 300 ms of 3 s, `acks=1`"
        yield judged(condition, paused, "fails", f"broker {broker} paused")
        own_ms = paused.deciding_mode()["p99_ms"]["median"]
        yield Row(
            "the same, against `ProducerPerformance`",
            f"p99 {java_ms:.0f} ms",
            f"{own_ms:.0f} ms",
            abs(java_ms - own_ms) <= TOLERANCE * min(java_ms, own_ms),
        )

        heavy = f"--need {LOADS['fails'] * megabytes / REPLICAS:.1f}MB/s --durability fsync"
        yield judged(f"drive of {megabytes} MB/s, `{heavy}`", drive(heavy), "fails")

        set_quota(kafka, QUOTA_BYTES_PER_S)
        condition = f"quota of {QUOTA_BYTES_PER_S / 1e6} MB/s a broker, `{EASY}`"
        yield judged(condition, drive(EASY), "fails", "a produce quota")
