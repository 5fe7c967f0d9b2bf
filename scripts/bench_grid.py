#!/usr/bin/env python3
"""Compare the maximum throughput of `preset = "fast"` with other settings and with Apache Kafka.

Every shape of load has acks=all and one consumer. Its sides are `fast`, the default preset, Kafka
after its warm-up, and, in the synced modes, `fast` with the log layout that it did not choose. Kafka
has no O_DIRECT, so it syncs with fsync where the brokers use direct-dsync.
The sides run in turns, each once the disk is quiet. A ratio is the median over the rounds. It misses
its target only if every round does, and a run fails if its consumer has not read every record by the end.
Use a release build on an idle machine. ACKMARK, DATA and KAFKA set the defaults of those options.
Exit status: 0 if no target is missed, 1 if one is, 2 for bad arguments, 3 if a run fails.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

import run_results
import warm_memory
from bench_request import execute, positive
from rest import reports_free_pages, rest
from rounds import MISSED, Rounds, Spread, add_calm_seconds, bounds_of

FAST, DEFAULT, OTHER_LAYOUT, KAFKA, EARLIER = "fast", "default", "other layout", "Kafka", "earlier"
BEST_OTHER_MIN = 0.95
KAFKA_RATIO_MIN = 3.0
# The gain over an earlier build's `fast` that is expected from MANY_PARTITIONS on.
GAINS_MIN = {"fsync": 2.0, "direct-dsync": 1.5}
MANY_PARTITIONS = 200
# The page cache that a run may fill.
WARM_BYTES = 6 << 30


class Shape(NamedTuple):
    mode: str
    partitions: int
    partitioner: str
    record_bytes: int
    batch_kib: int

    def name(self) -> str:
        keys = "sticky" if self.partitioner == "sticky" else "keyed"
        return f"{self.mode}-{self.partitions}-{keys}-{self.record_bytes}B-{self.batch_kib}KiB"


SHAPES = (
    Shape("page-cache", 3, "sticky", 1024, 256),
    Shape("page-cache", 48, "key-random", 100, 16),
    Shape("page-cache", 500, "key-random", 1024, 16),
    Shape("fsync", 3, "sticky", 100, 16),
    Shape("fsync", 3, "key-random", 1024, 256),
    Shape("fsync", 48, "sticky", 1024, 16),
    Shape("fsync", 48, "key-random", 1024, 256),
    Shape("fsync", 500, "key-random", 1024, 16),
    Shape("direct-dsync", 3, "key-random", 1024, 16),
    Shape("direct-dsync", 48, "key-random", 100, 16),
    Shape("direct-dsync", 48, "sticky", 1024, 256),
    Shape("direct-dsync", 500, "key-random", 1024, 16),
)


class Bench:
    """Runs the sides of one shape."""

    def __init__(self, options: argparse.Namespace, shape: Shape) -> None:
        self.options, self.shape = options, shape
        # The log layout that `fast` chose, which is known after its first run.
        self.layout = ""

    def sides(self) -> list[str]:
        is_synced = self.shape.mode in GAINS_MIN
        is_many = self.shape.partitions >= MANY_PARTITIONS and self.shape.batch_kib == 16
        wanted = {
            FAST: True,
            DEFAULT: True,
            OTHER_LAYOUT: is_synced,
            KAFKA: bool(self.options.kafka),
            EARLIER: bool(self.options.earlier) and is_synced and is_many,
        }
        return [side for side, is_wanted in wanted.items() if is_wanted]

    def workload(self, side: str) -> str:
        shape = self.shape
        keys: dict[str, object] = {
            "name": "grid",
            "cluster.segment_bytes": "16MiB",
            "load.mode": "max",
            "load.warmup": "1s",
            "load.duration": f"{self.options.seconds}s",
            "load.repeats": 1,
            "load.connections": 4,
            "load.in_flight_max": 5,
            "load.retry": "until-acknowledged",
            "load.batch_bytes": f"{shape.batch_kib}KiB",
            "load.partitioner": shape.partitioner,
            "matrix.acks": "all",
            "matrix.durability": shape.mode,
            "matrix.partitions": shape.partitions,
            "matrix.record_bytes": shape.record_bytes,
        }
        if side == KAFKA:
            keys["matrix.system"] = "kafka"
            keys["matrix.durability"] = "fsync" if shape.mode in GAINS_MIN else shape.mode
        elif side != DEFAULT:
            keys["cluster.preset"] = "fast"
        if side == OTHER_LAYOUT:
            assert self.layout, "`fast` runs first"
            keys["cluster.log_layout"] = "segments" if self.layout == "journal" else "journal"
        return "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())

    def mb_per_s(self, side: str) -> float:
        options = self.options
        rest(options.data)
        with tempfile.TemporaryDirectory() as out:
            workload = Path(out, "grid.toml")
            workload.write_text(self.workload(side))
            program = options.earlier if side == EARLIER else options.ackmark
            flags = ["--no-floors", "--data", options.data, "--out", out]
            flags += ["--kafka", options.kafka] if side == KAFKA else []
            execute(program, "run", workload, *flags)
            (cell,) = run_results.latest(out)["cells"]
        counts = cell["counts"]
        if counts["consumed_records"] < counts["acknowledged_records"]:
            sys.exit(f"{self.shape.name()}, {side}: the consumer did not read every record")
        if side == FAST:
            self.layout = cell["storage"]["log_layout"]
        rate = float(cell["rate"]["achieved_value_bytes_per_s"]) / 1e6
        print(f"# {self.shape.name()}, {side}: {rate:.0f} MB/s", file=sys.stderr, flush=True)
        return rate


def ratios(shape: Shape, rates: dict[str, list[float]]) -> Iterator[tuple[str, Spread, float]]:
    """Yields each reference of `fast`, with the ratio to it and the target."""
    own = [side for side in (DEFAULT, OTHER_LAYOUT) if side in rates]
    best = max(own, key=lambda side: statistics.median(rates[side]))
    targets = {best: BEST_OTHER_MIN, KAFKA: KAFKA_RATIO_MIN, EARLIER: GAINS_MIN.get(shape.mode, 1)}
    for side, target in targets.items():
        if side in rates:
            yield side, Spread.of_ratios(rates[FAST], rates[side]), target


def measure(options: argparse.Namespace) -> Iterator[str]:
    """Prints the table, and yields the outcome of each target."""
    rounds = Rounds(options.calm_seconds, lambda: rest(options.data))
    for shape in (shape for shape in SHAPES if shape.name() in options.only):
        bench = Bench(options, shape)
        sides = bench.sides()
        runs = [partial(bench.mb_per_s, side) for side in sides]
        rates = dict(zip(sides, rounds.interleave(options.rounds, runs), strict=True))
        medians = ", ".join(f"{side} {statistics.median(rates[side]):.0f}" for side in sides)
        print(f"{shape.name()} ({bench.layout}), MB/s: {medians}")
        for side, ratio, target in ratios(shape, rates):
            bounds = bounds_of(target, at_least=True)
            outcome = ratio.outcome(bounds)
            print(f"  fast / {side:14}{ratio.text(bounds):30}>= {target:<6}{outcome}", flush=True)
            yield outcome
    rounds.print_summary()


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, names = parser.add_argument, [shape.name() for shape in SHAPES]
    add("--ackmark", default=os.environ.get("ACKMARK", "target/release/ackmark"))
    add("--data", default=os.environ.get("DATA", "."), help="directory for the logs")
    add("--kafka", default=os.environ.get("KAFKA"), help="Kafka's folder (default: no Kafka)")
    add("--earlier", metavar="ACKMARK", help="a build of b564ec2e, to compare on many partitions")
    add("--only", nargs="+", choices=names, default=names, metavar="SHAPE", help=", ".join(names))
    add("--rounds", type=positive, default=3)
    add("--seconds", type=positive, default=3, help="measured time of each run")
    add_calm_seconds(parser)
    options = parser.parse_args(arguments)
    try:
        with warm_memory.kept(WARM_BYTES) if reports_free_pages() else nullcontext():
            outcomes = list(measure(options))
    except (SystemExit, OSError) as failure:
        print(failure, file=sys.stderr)
        return 3
    return 1 if MISSED in outcomes else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
