"""Checks verdicts a fifth below and above what a drive sustains, and stores them for the model's test."""

import json
import math
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from harness import FULL_BATCHES, REPLICAS, Harness, Row
from medium import Behaviour
from rig import SIZE_BYTES, drive

FACTORS = {"holds": 0.8, "fails": 1.2}
DECIDED_MIN = 9
# Large batches keep the rig's own CPU time and the padding of each sync small.
FLAGS = "--budget 24s --set linger=40ms"
STORED = Path("target/calibration/margins.json")


def drives(harness: Harness) -> Iterator[tuple[str, str, Behaviour]]:
    """Each has a name and a mode, and is limited by its bandwidth in the end."""
    draw = harness.random.randint
    for mode in ["page-cache", "fsync"]:
        volume = Behaviour(1e6 * draw(15, 30), is_parallel=True, is_write_through=True)
        burst_s = draw(5, 15) / 10
        yield f"bursts for {burst_s} s", mode, replace(volume, burst_s=burst_s)

        volume = replace(volume, bytes_per_s=1e6 * draw(15, 30))
        if mode == "fsync":
            iops = 100 * draw(4, 8)
            yield f"{iops} IOPS", mode, replace(volume, writes_per_s=iops)
        else:
            depth = draw(12, 24)
            deep = replace(volume, request_bytes_per_s=volume.bytes_per_s / depth)
            yield f"needs {depth} requests in flight", mode, deep

        yield "one request at a time", mode, Behaviour(1e6 * draw(15, 30))


def as_world(behaviour: Behaviour) -> dict[str, float]:
    """The same drive in the terms of `src/studies/tests/simulated/model.rs`."""
    world = {
        "bytes_per_s": behaviour.bytes_per_s,
        "burst_bytes": behaviour.burst_s * behaviour.bytes_per_s,
        "writes_per_s": behaviour.writes_per_s,
        "request_bytes_per_s": behaviour.request_bytes_per_s,
        "free_bytes": SIZE_BYTES,
    }
    return {key: round(value) for key, value in world.items() if math.isfinite(value)}


def check(harness: Harness) -> Iterator[Row]:
    verdicts = []
    for name, mode, behaviour in drives(harness):
        megabytes = behaviour.bytes_per_s / 1e6
        for truth, factor in FACTORS.items():
            load = f"--need {factor * megabytes / REPLICAS:.2f}MB/s --durability {mode}"
            with drive(behaviour) as mount:
                survey = harness.survey([mount], f"{load} {FULL_BATCHES} {FLAGS}")
            outcome = survey.deciding_mode()["outcome"]
            verdicts.append(
                {
                    "world": as_world(behaviour),
                    "need": survey.stored["need"],
                    "flags": FLAGS,
                    "outcome": outcome,
                }
            )
            condition = f"{megabytes:.0f} MB/s, {name}; {mode} at {factor} times that"
            yield Row(condition, truth, outcome, outcome in (truth, "inconclusive"))
    STORED.parent.mkdir(parents=True, exist_ok=True)
    STORED.write_text("[\n" + ",\n".join(map(json.dumps, verdicts)) + "\n]\n")
    decided = sum(verdict["outcome"] != "inconclusive" for verdict in verdicts)
    yield Row("decided", f"{DECIDED_MIN} or more", str(decided), decided >= DECIDED_MIN)
