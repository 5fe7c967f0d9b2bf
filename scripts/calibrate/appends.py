"""Checks the latency that `ackmark probe` reports for synced appends against fio's."""

import json
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from harness import Harness, NotMeasuredError, Row, fio_jobs
from medium import Behaviour
from rig import drive

BYTES_PER_S = 200e6
# The percentile's name in ackmark and in fio, and how far the two may differ.
PERCENTILES = [("p50", "50.000000", 0.15), ("p99", "99.000000", 0.25)]
ROUNDS = 3
TRIALS = ["fast", "slow", "pausing"]


def disks(harness: Harness) -> dict[str, tuple[str, Behaviour, int]]:
    """Returns the description, the behaviour and the size of a write for each trial."""
    fast_ms, slow_ms, pausing_ms = (
        round(harness.random.uniform(low, high), 2)
        for low, high in [(0.3, 0.6), (1.5, 2.5), (0.6, 1)]
    )
    pause_ms = harness.random.randint(15, 25)
    return {
        "fast": (f"flush {fast_ms} ms", Behaviour(BYTES_PER_S, fast_ms / 1e3), 4096),
        "slow": (f"flush {slow_ms} ms", Behaviour(BYTES_PER_S, slow_ms / 1e3), 2300),
        # About one append in 35 meets a pause, so the pauses decide the p99.
        "pausing": (
            f"flush {pausing_ms} ms, pauses {pause_ms} of 100 ms",
            Behaviour(BYTES_PER_S, pausing_ms / 1e3, pause_ms / 1e3, period_s=0.1),
            4096,
        ),
    }


def probe_ms(harness: Harness, mount: Path, write_bytes: int) -> tuple[list[float], float]:
    """Returns the percentiles of an append with its fdatasync, and how long their row ran."""
    output = harness.output("probe", str(mount), f"--size={write_bytes}", "--json")
    row = next(row for row in json.loads(output)["appends"] if row["durability"] == "fsync")
    times_ns = [row["total"][f"{name}_ns"] for name, _, _ in PERCENTILES]
    if not all(isinstance(time_ns, int) for time_ns in times_ns):
        raise NotMeasuredError(f"the probe has no p99 after {row['total']['count']} appends")
    return [time_ns / 1e6 for time_ns in times_ns], row["total"]["count"] / row["iops"]


def fio_ms(mount: Path, write_bytes: int, seconds: float) -> list[float]:
    """Returns fio's percentiles. It times the write and the sync apart, so they are added."""
    options = f"--ioengine=sync --fdatasync=1 --bs={write_bytes} --size=64m"
    job = fio_jobs(mount, f"{options} --runtime={1e3 * seconds:.0f}ms")[0]
    parts = [job["write"]["clat_ns"]["percentile"], job["sync"]["lat_ns"]["percentile"]]
    return [sum(part[key] for part in parts) / 1e6 for _, key, _ in PERCENTILES]


def check(harness: Harness) -> Iterator[Row]:
    trials = disks(harness)
    for trial in harness.chosen(trials):
        description, behaviour, write_bytes = trials[trial]
        ours, theirs = [], []
        with drive(behaviour) as mount:
            for _ in range(ROUNDS):
                times_ms, seconds = probe_ms(harness, mount, write_bytes)
                ours.append(times_ms)
                theirs.append(fio_ms(mount, write_bytes, seconds))
        for index, (name, _, tolerance) in enumerate(PERCENTILES):
            reported, truth = (median(times[index] for times in side) for side in (ours, theirs))
            yield Row(
                f"{description}, {write_bytes} B",
                f"fio's {name} is {truth:.2f} ms",
                f"{reported:.2f} ms",
                abs(reported / truth - 1) <= tolerance,
            )
