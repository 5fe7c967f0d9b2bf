#!/usr/bin/env python3
"""Drain a backlog from cold disk under load and compare it with its two targets.

Unpaced, the drain must reach half of fio's sequential read (O_DIRECT, 1 MiB blocks, one stream
per partition at queue depth 1, as the brokers read). Only bytes read from disk count. Paced at
twice the producers' rate, their p99 must be at most twice that before and after the drain.
Each run follows a rest. A ratio is undecided if the range of its rounds spans the target.
The variables ACKMARK and DATA set the defaults of those options.
Exit status: 0 if every median meets its target, 1 if one misses it or is not measured, 2 for bad
arguments.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import run_results
from bench_storage import ROOT, WORKLOADS, Figure, Json, NotMeasured, line
from rest import rest
from rounds import Rounds, Spread, add_calm_seconds

WORKLOAD = WORKLOADS / "backlog.toml"
# The backlog takes 5.2 s to build.
UNPACED_DURATION = "16s"

# A ratio, and the figures behind it.
Sample = tuple[float, str]


def output(*command: str) -> str:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError as error:
        raise NotMeasured(f"{command[0]}: {error.strerror}") from error
    if done.returncode != 0:
        raise NotMeasured(f"{command[0]} exited with {done.returncode}: {done.stderr[-300:]}")
    return done.stdout


def fio_bytes_per_s(data: Path) -> float:
    streams = tomllib.loads(WORKLOAD.read_text())["matrix"]["partitions"][0]
    job = "--name=read --rw=read --bs=1M --size=48M --direct=1 --ioengine=psync --group_reporting"
    directory = str(data).replace(":", "\\:")
    text = output(
        "fio",
        *job.split(),
        f"--numjobs={streams}",
        f"--directory={directory}",
        "--output-format=json",
    )
    return float(json.loads(text[text.index("{") :])["jobs"][0]["read"]["bw_bytes"])


def readers(ackmark: str, data: Path, mode: str, setting: str) -> Json:
    """The `readers` of one cell whose drain was cold and whose producers kept their rate."""
    settings = [f"--set=matrix.durability={mode}", f"--set={setting}"]
    output(
        ackmark, "run", str(WORKLOAD), "--no-floors", f"--data={data}", f"--out={data}", *settings
    )
    cell = run_results.latest(data)["cells"][0]
    for found in cell["observed"]:
        if found["factor"] in ("backlog_bytes", "rate") and found["verdict"] != "confirmed":
            raise NotMeasured(f"{found['factor']}: {found['detail']}")
    return dict(cell["readers"])


@contextmanager
def rested_folder(options: argparse.Namespace) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="ackmark-bench-", dir=options.data) as data:
        rest(data)
        yield Path(data)


def unpaced(options: argparse.Namespace, rounds: Rounds, mode: str) -> Iterator[Sample]:
    def reference() -> float:
        with rested_folder(options) as data:
            return fio_bytes_per_s(data)

    def ours() -> float:
        with rested_folder(options) as data:
            found = readers(options.ackmark, data, mode, f"load.duration={UNPACED_DURATION}")
        drain = found["drains"][0]
        return float(min(drain["disk_read_bytes"], drain["drained_bytes"]) / drain["took_s"])

    for disk, cold in zip(*rounds.interleave(options.rounds, [reference, ours]), strict=True):
        yield cold / disk, f"{cold / 1e6:.0f} / {disk / 1e6:.0f} MB/s"


def paced(options: argparse.Namespace, rounds: Rounds, mode: str) -> Iterator[Sample]:
    def run() -> Sample:
        with rested_folder(options) as data:
            latency = readers(options.ackmark, data, mode, "load.backlog_pace=2x")["drain_latency"]
        during, outside = (latency[it]["percentiles_ns"].get("p99") for it in ("during", "outside"))
        if not (during and outside):
            raise NotMeasured("too few batches for a p99")
        return during / outside, f"{during / 1e6:.2f} / {outside / 1e6:.2f} ms"

    yield from rounds.interleave(options.rounds, [run])[0]


def summary(samples: Iterator[Sample]) -> tuple[Spread | str, str]:
    try:
        ratios, texts = zip(*samples, strict=True)
    except (NotMeasured, OSError) as error:
        return str(error), ""
    return Spread.of(ratios), "; ".join(texts)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "modes", nargs="*", default=["page-cache", "fsync"], help="durability modes"
    )
    parser.add_argument("--rounds", type=int, default=3, help="each takes a minute per mode")
    parser.add_argument("--data", default=os.environ.get("DATA", "."), help="directory on the disk")
    parser.add_argument(
        "--ackmark", default=os.environ.get("ACKMARK", str(ROOT / "target/release/ackmark"))
    )
    add_calm_seconds(parser)
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error(f"--rounds {options.rounds}: must be 1 or more")
    print(line("figure", "median", "target", "verdict, rounds"), flush=True)
    rounds = Rounds(options.calm_seconds, lambda: rest(options.data))
    all_met = True
    for mode in options.modes:
        for name, measure, target, at_least in (
            ("unpaced drain / fio's sequential read", unpaced, 0.5, True),
            ("p99 in a paced drain / without it", paced, 2.0, False),
        ):
            value, detail = summary(measure(options, rounds, mode))
            figure = Figure(f"{mode}: {name}", value, target, detail, at_least)
            print(figure, flush=True)
            all_met &= figure.is_met()
    rounds.print_summary()
    return 0 if all_met else 1


if __name__ == "__main__":
    sys.exit(main())
