#!/usr/bin/env python3
"""Check verdicts against a long plain run of the same load, in the page cache and with fsync.

The long run is cut into windows of a verdict's length. Exit status: 0 if no verdict at half the best
window's p99 holds, none at three times the worst window's fails, and three in four decide; else 1.
"""

import argparse
import json
import math
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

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
OUTCOMES = {0: "holds", 1: "fails", 5: "inconclusive"}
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


def windows(options: argparse.Namespace, mode: str, out: Path) -> list[float]:
    """The p99 of each window of the long run."""
    rate = round(options.megabytes * 1e6 / RECORD_BYTES)
    workload = out / "long-run.toml"
    workload.write_text(WORKLOAD.format(minutes=options.minutes, mode=mode, rate=rate))
    command = [options.ackmark, "run", str(workload), "--no-floors", "--data", options.data]
    subprocess.run([*command, "--out", str(out)], stdout=subprocess.DEVNULL, check=True)
    cell = json.loads(max(out.glob("long-run/*/result.json")).read_text())["cells"][0]
    periods = [period["acknowledged"] for period in cell["periods"]]
    starts = range(0, len(periods) - WINDOW_PERIODS + 1, WINDOW_PERIODS)
    found = [p99_ms(periods[start : start + WINDOW_PERIODS]) for start in starts]
    counted = cell["latency"]["acknowledged"]["percentiles_ns"]["p99"] / 1e6
    stolen = cell["repeats"][0]["contamination"]["steal_percent"]
    print(f"{mode}: p99 by window, ms:", *(f"{ms:.1f}" for ms in found))
    print(f"  whole run: {counted:.1f} counted, {p99_ms(periods):.1f} interpolated; {stolen} % stolen")
    return found


def verdict(options: argparse.Namespace, mode: str, limit_ms: float, out: Path) -> str:
    command = [options.ackmark, "survey", options.data, "--out", str(out), "--partitions", "3"]
    command += ["--need", f"{options.megabytes}MB/s", "--durability", mode]
    command += ["--p99", f"{min(limit_ms, 4000):.2f}ms"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode not in OUTCOMES:
        sys.exit(done.stderr)
    print(done.stdout, flush=True)
    return OUTCOMES[done.returncode]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", default=".")
    parser.add_argument("--out", type=Path, help="keep the results in this existing folder")
    parser.add_argument("--megabytes", type=int, default=50, help="the load, per second")
    parser.add_argument("--minutes", type=int, default=10, help="of each long run; at least 2")
    options = parser.parse_args()
    strict, lenient = [], []
    with tempfile.TemporaryDirectory() as temporary:
        out = options.out or Path(temporary)
        for mode in ("page-cache", "fsync"):
            found = windows(options, mode, out)
            strict.append(verdict(options, mode, min(found) / 2, out))
            lenient.append(verdict(options, mode, 3 * max(found), out))
    is_wrong = "holds" in strict or "fails" in lenient
    passed = not is_wrong and (strict + lenient).count("inconclusive") <= 1
    print("PASS" if passed else "FAIL", f"strict limits: {strict}; lenient ones: {lenient}")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
