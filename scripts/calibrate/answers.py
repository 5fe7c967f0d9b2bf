"""Checks a survey's answers on this machine's own disk: against fio, and beside noise."""

import multiprocessing
import os
import random
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from harness import REPLICAS, Harness, Row, fio

REPEATS = 3
SYNCED = ("fsync", "direct-dsync")
# A p50 is sharp if the ends of its interval are within this factor of each other.
SHARP_SPAN_MAX = 2
HUGE_PAGES = Path("/proc/sys/vm/nr_hugepages")


@contextmanager
def huge_pages(count: int) -> Iterator[None]:
    before = int(HUGE_PAGES.read_text())
    HUGE_PAGES.write_text(str(before + count))
    try:
        yield
    finally:
        HUGE_PAGES.write_text(str(before))


def fio_per_replica(folder: str) -> float:
    """The survey's pattern. Its buffers, like the brokers', are in huge pages."""
    job = (
        "--numjobs=6 --bs=1m --size=128m --direct=1 --end_fsync=1 "
        "--time_based --runtime=400ms --iomem=mmaphuge --hugepage-size=2m"
    )
    os.sync()
    return (
        float(sum(thread["bw_bytes"] for thread in fio(Path(folder), job))) / REPLICAS
    )


def disk(harness: Harness) -> Iterator[Row]:
    first, last, shares = [], [], []
    flags = f"--only throughput --durability {','.join(SYNCED)}"
    with huge_pages(12), tempfile.TemporaryDirectory(dir=harness.data) as folder:
        for _ in range(REPEATS):
            before = fio_per_replica(folder)
            survey = harness.survey([harness.data], f"{flags} --budget 20s")
            after = fio_per_replica(folder)
            own = survey.stored["disk_bytes_per_s"]
            first.append(own[0] / before)
            last.append(own[-1] / after)
            maxima = [survey.curve(it)["maximum_bytes_per_s"]["value"] for it in SYNCED]
            shares.append(100 * max(maxima) / median(own))
    for name, ratio in [("first", median(first)), ("last", median(last))]:
        yield Row(
            f"own disk, {name} round",
            "fio's speed",
            f"{ratio:.2f}x that",
            0.85 <= ratio <= 1.15,
        )
    share = median(shares)
    yield Row(
        "own disk, faster synced mode",
        "at most the disk's speed",
        f"{share:.0f} % of it",
        share <= 110,
    )


def burn(seed: int) -> None:
    """With equal seeds, all processes burn at the same times."""
    Path("/proc/self/comm").write_text("burner")
    lengths, until = random.Random(seed), time.monotonic()
    while True:
        burst = lengths.uniform(0.5, 3)
        until += burst
        while time.monotonic() < until:
            pass
        until += 2 * burst
        time.sleep(max(0, until - time.monotonic()))


def noise(harness: Harness) -> Iterator[Row]:
    cpus = os.sched_getaffinity(0)
    burners = [
        multiprocessing.Process(target=burn, args=(1,), daemon=True) for _ in cpus
    ]
    for burner in burners:
        burner.start()
    try:
        survey = harness.survey([harness.data], "--budget 3m")
    finally:
        for burner in burners:
            burner.terminate()
    medians = [point["p50_ms"] for curve in survey.stored["curves"] for point in curve["points"]]
    sharp = sum(it["high"] <= SHARP_SPAN_MAX * it["low"] for it in medians if it["low"])
    is_named = "`burner`" in survey.screen
    reported = f"{'named' if is_named else 'not named'}; {sharp} of {len(medians)} p50s are sharp"
    yield Row(
        "a process takes all CPUs a third of the time",
        "that process",
        reported,
        is_named and sharp > 0,
    )


def check(harness: Harness) -> Iterator[Row]:
    for part in (disk, noise):
        yield from part(harness)
