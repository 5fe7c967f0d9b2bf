"""Checks a survey's answers on this machine's own disk: against fio, beside noise, and on outages."""

import multiprocessing
import os
import random
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from harness import REPLICAS, Harness, Row, fio

REPEATS = 3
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
    with huge_pages(12), tempfile.TemporaryDirectory(dir=harness.data) as folder:
        for _ in range(REPEATS):
            before = fio_per_replica(folder)
            survey = harness.survey([harness.data], "--only throughput --budget 20s")
            after = fio_per_replica(folder)
            own = survey.stored["disk_bytes_per_s"]
            first.append(own[0] / before)
            last.append(own[-1] / after)
            rows = survey.table("throughput")
            shares.append(
                max(rows[mode][1]["median"] for mode in ("fsync", "O_DIRECT"))
            )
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
    figures = [
        it
        for row in survey.table("p50_ms").values()
        for it in row
        if it and it["range"]
    ]
    is_named, sharp = (
        "`burner`" in survey.screen,
        sum(not figure["too_noisy"] for figure in figures),
    )
    reported = f"{'named' if is_named else 'not named'}; {sharp} of {len(figures)} p50s are sharp"
    yield Row(
        "a process takes all CPUs a third of the time",
        "that process",
        reported,
        is_named and sharp > 0,
    )


def outage(harness: Harness) -> Iterator[Row]:
    def headline(options: str) -> Any:
        survey = harness.survey([harness.data], f"--only isr --budget 30s {options}")
        return survey.table("rejoin_ms")["page cache"][0]

    plain, longer, slower = map(
        headline, ["", "--outage 400ms", "--set commit_delay=5ms"]
    )
    width = plain["range"][1] - plain["range"][0]
    moved = [it["median"] - plain["median"] for it in (longer, slower)]
    yield Row(
        "twice the outage",
        "the same rejoin",
        f"{moved[0]:+.2f} ms",
        abs(moved[0]) < width,
    )
    yield Row(
        "commit_delay of 5 ms",
        "rejoin +5 ms",
        f"{moved[1]:+.2f} ms",
        4.5 <= moved[1] <= 6.5,
    )


def check(harness: Harness) -> Iterator[Row]:
    for part in (disk, noise, outage):
        yield from part(harness)
