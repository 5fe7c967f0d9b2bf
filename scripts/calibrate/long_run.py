"""Checks verdicts against a long plain run of the same load, cut into windows of a verdict's length."""

import argparse
import math
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Harness, NotMeasuredError, Row

RECORD_BYTES = 1024
# The length of a default verdict's run, in the periods of ten seconds that a result has.
WINDOW_PERIODS = 12
# The share of a period's records that lie above each of its stored percentiles.
SHARES_ABOVE = {
    "p50": 0.5,
    "p75": 0.25,
    "p95": 0.05,
    "p99": 0.01,
    "p99.9": 0.001,
    "p99.99": 0.0001,
    "max": 0.0,
}
TRIALS = ["page-cache", "fsync"]
LIMIT_MS_MAX = 4000
UNDECIDED_MAX = 1
# The flags that give a verdict the topic and the producer of `WORKLOAD`.
SAME_LOAD = "--partitions 3 --partitioner sticky --producers 1 --linger 1ms --batch-size 512KiB"
WORKLOAD = """name = "long-run"
cluster.retention_bytes = "128MiB"
load = {{ warmup = "2s", duration = "{minutes}m", repeats = 1, linger = "1ms", batch_bytes = "512KiB" }}
matrix = {{ partitions = 3, durability = "{mode}", rate = {rate} }}
"""


def records_above(period: Any, ns: float) -> float:
    """Interpolates between the period's percentiles, on a logarithmic scale of latency."""
    below, share_below = 1.0, 1.0
    for name, share in SHARES_ABOVE.items():
        value = period["ns"].get(name, 0)
        if value > ns:
            position = math.log(ns / below) / math.log(value / below)
            return float(period["count"] * (share_below + position * (share - share_below)))
        below, share_below = value, share
    return 0.0


def p99_ms(periods: list[Any]) -> float:
    allowed, ns = 0.01 * sum(period["count"] for period in periods), 1e4
    while sum(records_above(period, ns) for period in periods) > allowed:
        ns *= 1.01
    return ns / 1e6


def windows(harness: Harness, mode: str) -> list[float]:
    """The p99 of each window of the long run."""
    rate = round(harness.options.megabytes * 1e6 / RECORD_BYTES)
    with tempfile.TemporaryDirectory() as folder:
        workload = Path(folder, "long-run.toml")
        workload.write_text(WORKLOAD.format(minutes=harness.options.minutes, mode=mode, rate=rate))
        (cell,) = harness.result(str(workload))["cells"]
    periods = [period["acknowledged"] for period in cell["periods"]]
    starts = range(0, len(periods) - WINDOW_PERIODS + 1, WINDOW_PERIODS)
    if not starts:
        raise NotMeasuredError("the run was shorter than two minutes")
    counted = cell["latency"]["acknowledged"]["percentiles_ns"]["p99"] / 1e6
    stolen = cell["repeats"][0]["contamination"]["steal_percent"]
    whole = f"{counted:.1f} ms counted, {p99_ms(periods):.1f} interpolated; {stolen} % stolen"
    print(f"{mode}: p99 of the whole run: {whole}", file=sys.stderr)
    return [p99_ms(periods[start : start + WINDOW_PERIODS]) for start in starts]


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--megabytes", type=int, default=50, help="the load, per second")
    group.add_argument("--minutes", type=int, default=10, help="of each long run; at least 2")


def check(harness: Harness) -> Iterator[Row]:
    options, undecided = harness.options, 0
    need = f"--need {options.megabytes}MB/s {SAME_LOAD} --budget {options.budget or '3m'}"
    for mode in harness.chosen(TRIALS):
        found = windows(harness, mode)
        for truth, limit_ms in ("fails", min(found) / 2), ("holds", 3 * max(found)):
            limit = f"--p99 {min(limit_ms, LIMIT_MS_MAX):.2f}ms"
            survey = harness.survey([harness.data], f"{need} --durability {mode} {limit}")
            outcome = survey.deciding_mode()["outcome"]
            undecided += outcome == "inconclusive"
            yield Row(
                f"{mode} with p99s of {min(found):.1f} to {max(found):.1f} ms, `{limit}`",
                truth,
                outcome,
                undecided <= UNDECIDED_MAX if outcome == "inconclusive" else outcome == truth,
            )
