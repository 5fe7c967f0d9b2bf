"""Checks the answer to `--need max` where the capacity is known, and against long verdicts."""

from collections.abc import Iterator

import kafka
from harness import Harness, Row, Survey
from medium import Behaviour
from rig import drive

REPLICAS = 3
SHARE_MIN, SHARE_MAX = 0.75, 1.05
SEARCH = "--need max --budget 3m"
# Large batches keep the rig's own CPU time and the padding of each sync small.
ON_RIG = f"{SEARCH} --set linger=40ms"
ON_KAFKA = "--need max --budget 5m --up-to 4MB/s --p99 2s"
ON_DISK = "--p99 100ms"


def near(condition: str, survey: Survey, truth: float) -> Row:
    share = (survey.stored["capacity"]["holds_bytes_per_s"] or 0) / truth
    answer = survey.stored["summary"]["conclusion"].removeprefix("CAPACITY: ")
    return Row(
        condition,
        f"{truth / 1e6:.3g} MB/s",
        f"{answer.rstrip('.')} ({share:.2f} of the truth)",
        SHARE_MIN <= share <= SHARE_MAX,
    )


def on_rig(harness: Harness, mode: str, burst_s: int) -> Row:
    speed = 1e6 * harness.random.randint(12, 24)
    volume = Behaviour(speed, burst_s=burst_s, is_parallel=True, is_write_through=True)
    with drive(volume) as mount:
        survey = harness.survey([mount], f"{ON_RIG} --durability {mode}")
    condition = f"{speed / 1e6:.0f} MB/s with {burst_s} s of credit, {mode}"
    return near(condition, survey, speed / REPLICAS)


def under_quota(harness: Harness) -> Row:
    quota = 10_000 * harness.random.randint(10, 30)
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


def check_disk(harness: Harness) -> Iterator[Row]:
    """Nobody knows this disk's capacity, so separate verdicts stand in for the truth."""
    found = harness.survey([harness.data], f"{SEARCH} {ON_DISK}").stored["capacity"]
    for side, factor, wrong in [("holds", 0.9, "fails"), ("fails", 1.5, "holds")]:
        megabytes = (found[f"{side}_bytes_per_s"] or 0) / 1e6
        if not megabytes:
            yield Row(f"the load that {side}", "is found", "is not found", False)
            continue
        need = f"--need {factor * megabytes:.2f}MB/s {ON_DISK} --budget 5m"
        outcome = harness.survey([harness.data], need).deciding_mode()["outcome"]
        condition = f"{factor} times the {megabytes:.3g} MB/s at which it {side}"
        yield Row(condition, f"anything but {wrong}", outcome, outcome != wrong)
