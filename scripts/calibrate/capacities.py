"""Checks the answer to `--need max` where the capacity is known."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

import kafka
from harness import FULL_BATCHES, REPLICAS, Harness, NotMeasuredError, Row, Survey
from medium import Behaviour
from rig import drive

SHARE_MIN, SHARE_MAX = 0.8, 1.05
# Large batches keep the rig's own CPU time and the padding of each sync small.
ON_RIG = f"--need max {FULL_BATCHES} --set linger=40ms"
# A quota also counts the headers of requests, which full batches keep within 2 %.
ON_KAFKA = "--need max --up-to 8MB/s --p99 2s --producers 1 --linger 50ms"
# Plain runs try these shares of the bandwidth. Beyond it, memory would hide the backlog for minutes.
PLAIN_SHARES, CARRIED_SHARE, RECORD_BYTES = [0.97, 0.9, 0.8, 0.7], 0.98, 1_024
PLAIN_RUN = """
name = "plain"
cluster = { segment_bytes = "64MiB", retention_bytes = "256MiB" }
load = { warmup = "60s", duration = "8m", repeats = 1, linger = "40ms" }
matrix = { acks = ["all"], durability = ["page-cache"], partitions = [3] }
"""


def near(condition: str, survey: Survey, truth: float) -> Row:
    share = (survey.stored["capacity"]["holds_bytes_per_s"] or 0) / truth
    answer = survey.stored["summary"]["conclusion"].removeprefix("CAPACITY: ")
    return Row(
        condition,
        f"{truth / 1e6:.3g} MB/s",
        f"{answer.rstrip('.')} ({share:.2f} of the truth)",
        SHARE_MIN <= share <= SHARE_MAX,
    )


def carried_for_long(harness: Harness, volume: Behaviour) -> float:
    """The highest load, in bytes a second, that a plain run keeps up with."""
    for share in PLAIN_SHARES:
        rate = round(share * volume.bytes_per_s / REPLICAS / RECORD_BYTES)
        with drive(volume) as mount, suppress(NotMeasuredError):
            workload = mount / "plain.toml"
            workload.write_text(PLAIN_RUN)
            result = replace(harness, data=mount).result(
                str(workload), f"rate={rate}/s", f"record_bytes={RECORD_BYTES}"
            )
            if result["cells"][0]["repeats"][0]["achieved_per_s"] >= CARRIED_SHARE * rate:
                return rate * RECORD_BYTES
    raise NotMeasuredError("no plain run kept up")


def on_rig(harness: Harness, mode: str, burst_s: int) -> Row:
    speed = 1e6 * harness.random.randint(12, 24)
    volume = Behaviour(speed, burst_s=burst_s, is_parallel=True, is_write_through=True)
    with drive(volume) as mount:
        survey = harness.survey([mount], f"{ON_RIG} --durability {mode}")
    condition = f"{speed / 1e6:.0f} MB/s with {burst_s} s of credit, {mode}"
    truth = carried_for_long(harness, volume) if burst_s else speed / REPLICAS
    return near(condition, survey, truth)


def under_quota(harness: Harness) -> Row:
    quota = 10_000 * harness.random.randint(30, 60)
    with kafka.cluster(harness) as cluster:
        kafka.set_quota(cluster, quota)
        options = f"--bootstrap {cluster.bootstrap} {ON_KAFKA}"
        survey = harness.survey([], options, subcommand="drive")
    condition = f"Kafka with a quota of {quota / 1e6} MB/s a broker"
    return near(condition, survey, len(cluster.pids) * quota)


def check(harness: Harness) -> Iterator[Row]:
    yield on_rig(harness, "fsync", 0)
    yield on_rig(harness, "page-cache", harness.random.randint(2, 6))
    yield under_quota(harness)
