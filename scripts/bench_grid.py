#!/usr/bin/env python3
"""Compare the maximum throughput of `preset = "fast"` with other settings and with Apache Kafka.

Every shape of load has acks=all and one consumer. Its sides are `fast`, the default preset, Kafka
after its warm-up, and, in the synced modes, `fast` with the log layout that it did not choose. Kafka
has no O_DIRECT, so it syncs with fsync where the brokers use direct-dsync. One Kafka cluster serves
all shapes. It runs each of them until its JIT compilers have little to do before the rounds begin,
and is suspended while the other sides run.
The shapes whose names end in `emulated` run without Kafka on an emulated disk whose only limit is
its bandwidth, and are also compared with that limit. They need root, /dev/fuse, loop devices and
4 GB of free memory.
The sides are interleaved, and each runs once the disk is quiet. A ratio is the median over the
rounds. It misses its target only if every round does. If Kafka's warm-up reached its limit,
the ratio to Kafka may be too high, and so it is not judged unless it misses.
A run fails if ackmark reports an error, or if its consumer has not read every record by the end.
The table then gives the reason, and the ratios that need that side of that shape are not measured.
Use a release build on an idle machine. ACKMARK, ACKMARK_OLD, DATA and KAFKA set the defaults of
--ackmark, --earlier, --data and --kafka.
Exit status: 0 if no target is missed and no run fails, 1 otherwise, 2 for bad arguments, 3 if
nothing could be measured, Kafka does not start or the data directory cannot be used.
"""

import argparse
import importlib
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

import memory_drive
import run_results
import warm_kafka
import warm_memory
from bench_request import positive
from finished_shapes import FinishedShapes, Measured
from rest import reports_free_pages, rest
from rounds import MISSED, Rounds, Spread, add_calm_seconds, bounds_of
from warm_kafka import Cluster

sys.path.append(str(Path(__file__).resolve().parent / "calibrate"))
rig = importlib.import_module("rig")

FAST, DEFAULT, OTHER_LAYOUT, KAFKA, EARLIER = "fast", "default", "other layout", "Kafka", "earlier"
BEST_OTHER, DISK = "best other", "disk"
NOT_MEASURED, NOT_JUDGED = "not measured", "not judged"
BEST_OTHER_MIN = 0.95
KAFKA_RATIO_MIN = 3.0
DISK_RATIO_MIN = 0.85
# The bandwidth of the emulated disk, which all replicas share.
EMULATED_MB_PER_S = 125
REPLICAS = 3
# A run reserves space for a much faster disk. Only the blocks that it writes take memory.
EMULATED_BYTES = 60 << 30
# The gain over an earlier build's `fast` that is expected from MANY_PARTITIONS on.
GAINS_MIN = {"fsync": 2.0, "direct-dsync": 1.5}
MANY_PARTITIONS = 200
# The memory that is kept warm for the page cache. Only half of it can hold large folios.
WARM_BYTES = 10 << 30
SEGMENT_BYTES = "16MiB"
# The warm-up must outlast the creation of the logs' files, and the time until Kafka's followers fetch
# all partitions of a new topic.
WARM_UP_MS, WARM_UP_MS_PER_PARTITION = 1000, 20
# A shorter run would favour a side that has not yet begun to write its dirty pages back.
PAGE_CACHE_MS_MIN = 12_000
# The seconds and the greatest number of the runs that warm Kafka up, at its start and for each shape.
FIRST_WARM_UP, SHAPE_WARM_UP = (40, 7), (10, 5)


class RunFailed(Exception):
    """A run gave no valid throughput. The argument is the reason."""


class Shape(NamedTuple):
    mode: str
    partitions: int
    partitioner: str
    record_bytes: int
    batch_kib: int
    is_emulated: bool = False

    def name(self) -> str:
        keys = "sticky" if self.partitioner == "sticky" else "keyed"
        load = f"{self.mode}-{self.partitions}-{keys}-{self.record_bytes}B-{self.batch_kib}KiB"
        return f"{load}-emulated" if self.is_emulated else load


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
    Shape("fsync", 3, "key-random", 1024, 16, is_emulated=True),
    Shape("fsync", 48, "key-random", 1024, 16, is_emulated=True),
    Shape("direct-dsync", 500, "key-random", 1024, 16, is_emulated=True),
)
# The JVMs compile a method after a number of calls, so small requests warm them up soonest.
FIRST_LOAD = Shape("page-cache", 3, "key-random", 100, 2)


def why_failed(done: subprocess.CompletedProcess[str], out: str) -> str:
    """Returns the exit status of ackmark, with its error or that of the result in `out`."""
    reasons = re.findall(r"(?m)^(?:ackmark: |(?=data is wrong: ))(.*)", done.stderr)[-1:]
    if not reasons and any(Path(out).glob("*/*/result.json")):
        result = run_results.latest(out)
        reasons = [part.get("status_reason") for part in (result, *result["cells"])]
        reasons += [json.dumps(cell["errors"]) for cell in result["cells"] if cell["errors"]]
    return ": ".join([f"exit status {done.returncode}", *filter(None, reasons)])


def without_paths(text: str) -> str:
    """Replaces each absolute path by PATH, because the table is published."""
    return re.sub(r"(?<![\w.])/[^\s'\"`,:;)]+", "PATH", " ".join(text.split()))


@contextmanager
def emulated_disk() -> Iterator[Path]:
    """Yields a directory on a new disk without a write cache, whose only limit is its bandwidth."""
    if os.geteuid() != 0:
        raise RunFailed("the emulated disk needs root")
    behaviour = rig.Behaviour(1e6 * EMULATED_MB_PER_S, is_parallel=True, is_write_through=True)
    with rig.drive(behaviour, size_bytes=EMULATED_BYTES) as mount:
        yield mount


class Bench:
    """Runs the sides of one shape."""

    def __init__(self, options: argparse.Namespace, shape: Shape, kafka: Cluster | None) -> None:
        self.options, self.shape, self.kafka = options, shape, kafka
        self.is_kafka_cold = False
        # The log layout that `fast` chose, which is known after its first run.
        self.layout = ""
        # The reason for each side that has failed.
        self.failures: dict[str, str] = {}

    def sides(self) -> list[str]:
        is_synced = self.shape.mode in GAINS_MIN
        is_many = self.shape.partitions >= MANY_PARTITIONS and self.shape.batch_kib == 16
        is_real = not self.shape.is_emulated
        wanted = {
            FAST: True,
            DEFAULT: True,
            OTHER_LAYOUT: is_synced,
            KAFKA: bool(self.options.kafka) and is_real,
            EARLIER: bool(self.options.earlier) and is_synced and is_many and is_real,
        }
        return [side for side, is_wanted in wanted.items() if is_wanted]

    def workload(self, side: str) -> str:
        shape = self.shape
        warm_up_ms = WARM_UP_MS + WARM_UP_MS_PER_PARTITION * shape.partitions
        least_ms = PAGE_CACHE_MS_MIN if shape.mode == "page-cache" else 0
        keys: dict[str, object] = {
            "name": "grid",
            "cluster.segment_bytes": SEGMENT_BYTES,
            "load.mode": "max",
            "load.warmup": f"{warm_up_ms}ms",
            # A workload's warm-up must not be longer than its measured time.
            "load.duration": f"{max(1000 * self.options.seconds, warm_up_ms, least_ms)}ms",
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
            keys["matrix.durability"] = "fsync" if shape.mode in GAINS_MIN else shape.mode
        elif side != DEFAULT:
            keys["cluster.preset"] = "fast"
        if side == OTHER_LAYOUT:
            assert self.layout, "`fast` runs first"
            keys["cluster.log_layout"] = "segments" if self.layout == "journal" else "journal"
        return "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())

    def command(self, side: str, data: str) -> list[str]:
        if side != KAFKA:
            program = self.options.earlier if side == EARLIER else self.options.ackmark
            return [program, "run", "--no-floors", "--data", data]
        assert self.kafka, "Kafka is a side only if it runs"
        return [self.options.ackmark, "drive", "--not-in-use", "--bootstrap", self.kafka.bootstrap]

    def mb_per_s(self, side: str) -> float:
        # Each run gets a new emulated disk, because the disk's memory never shrinks.
        disk = emulated_disk() if self.shape.is_emulated else nullcontext(self.options.data)
        with disk as data, tempfile.TemporaryDirectory() as out:
            rest(data)
            workload = Path(out, "grid.toml")
            workload.write_text(self.workload(side))
            command = [*self.command(side, str(data)), "--out", out, str(workload)]
            with self.kafka.resumed() if self.kafka and side == KAFKA else nullcontext():
                done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                print(done.stderr, end="", file=sys.stderr, flush=True)
                raise RunFailed(why_failed(done, out))
            result = run_results.latest(out)
        (cell,) = result["cells"]
        read, sent = (cell["counts"][key] for key in ("consumed_records", "acknowledged_records"))
        if read < sent:
            raise RunFailed(f"the consumer read only {read:,} of {sent:,} records")
        rate = float(cell["rate"]["achieved_value_bytes_per_s"]) / 1e6
        if rate <= 0:
            raise RunFailed("no record was acknowledged in the measured time")
        if side == FAST:
            self.layout = cell["storage"]["log_layout"]
        return rate

    def attempt(self, side: str) -> float | None:
        """Runs a side, unless it or `fast` has failed, after which it could give no ratio."""
        if side in self.failures or FAST in self.failures:
            return None
        try:
            rate = self.mb_per_s(side)
        except (RunFailed, OSError, subprocess.CalledProcessError) as failure:
            self.failures[side] = without_paths(str(failure))
            print(f"# {self.shape.name()}, {side}: {failure}", file=sys.stderr, flush=True)
            return None
        print(f"# {self.shape.name()}, {side}: {rate:.0f} MB/s", file=sys.stderr, flush=True)
        return rate

    def warm_up_kafka(self, seconds: int, runs_max: int) -> None:
        """Gives Kafka this shape's load. A run that fails, as a cold one may, does not count."""
        longer = argparse.Namespace(**vars(self.options) | {"seconds": seconds})

        def load() -> bool:
            return Bench(longer, self.shape, self.kafka).attempt(KAFKA) is not None

        if self.kafka and KAFKA in self.sides():
            self.is_kafka_cold = not self.kafka.warms_up(load, runs_max)

    def measure(self) -> Measured:
        self.warm_up_kafka(*SHAPE_WARM_UP)
        sides = self.sides()
        runs = [partial(self.attempt, side) for side in sides]
        rounds = new_rounds(self.options)
        results = zip(sides, rounds.interleave(self.options.rounds, runs), strict=True)
        rates = {side: list(filter(None, own)) for side, own in results if all(own)}
        return Measured(self.layout, rates, self.failures, self.is_kafka_cold, rounds.tally())


def new_rounds(options: argparse.Namespace) -> Rounds:
    return Rounds(options.calm_seconds, lambda: rest(options.data))


class Comparison(NamedTuple):
    """The throughput of `fast` over that of a reference. Without a ratio, a run has failed."""

    reference: str
    target: float
    ratio: Spread | None = None
    is_kafka_cold: bool = False

    def outcome(self) -> str:
        if not self.ratio:
            return NOT_MEASURED
        outcome = self.ratio.outcome(bounds_of(self.target, at_least=True))
        return NOT_JUDGED if self.is_kafka_cold and outcome != MISSED else outcome

    def line(self) -> str:
        value = self.ratio.text(bounds_of(self.target, at_least=True)) if self.ratio else "-"
        line = f"  fast / {self.reference:14}{value:29} >= {self.target:<6}{self.outcome()}"
        return f"{line}: Kafka had not warmed up" if self.is_kafka_cold else line


def comparisons(bench: Bench, measured: Measured) -> Iterator[Comparison]:
    """Yields a comparison for each target. The best other setting is unknown if one has failed."""
    rates = measured.rates
    for reference, candidates, target in (
        (BEST_OTHER, (DEFAULT, OTHER_LAYOUT), BEST_OTHER_MIN),
        (KAFKA, (KAFKA,), KAFKA_RATIO_MIN),
        (EARLIER, (EARLIER,), GAINS_MIN.get(bench.shape.mode, 1)),
    ):
        sides = [side for side in candidates if side in bench.sides()]
        if not sides:
            continue
        if not rates.keys() >= {FAST, *sides}:
            yield Comparison(reference, target)
            continue
        best = max((rates[side] for side in sides), key=statistics.median)
        is_kafka_cold = reference == KAFKA and measured.is_kafka_cold
        yield Comparison(reference, target, Spread.of_ratios(rates[FAST], best), is_kafka_cold)
    if bench.shape.is_emulated:
        fractions = [rate * REPLICAS / EMULATED_MB_PER_S for rate in rates.get(FAST, [])]
        yield Comparison(DISK, DISK_RATIO_MIN, Spread.of(fractions) if fractions else None)


def measure(
    options: argparse.Namespace, kafka: Cluster | None, finished: FinishedShapes
) -> Iterator[str]:
    """Prints the table, and yields the outcome of each target."""
    if options.earlier:
        version = subprocess.check_output([options.earlier, "--version"], text=True)
        print(f"The earlier build is {version.strip()}.")
    rounds = new_rounds(options)
    for shape in (shape for shape in SHAPES if shape.name() in options.only):
        bench, name = Bench(options, shape, kafka), shape.name()
        if measured := finished.find(name):
            print(f"# {name} is taken from {finished.file(name)}", file=sys.stderr, flush=True)
        else:
            measured = bench.measure()
            finished.keep(name, measured)
        rounds.add(measured.tally)
        medians = {side: f"{statistics.median(own):.0f}" for side, own in measured.rates.items()}
        listed = ", ".join(f"{side} {medians.get(side, '-')}" for side in bench.sides())
        print(f"{name} ({measured.layout or 'layout unknown'}), MB/s: {listed}")
        for side, reason in measured.failures.items():
            print(f"  {side} failed: {reason}")
        for comparison in comparisons(bench, measured):
            print(comparison.line(), flush=True)
            yield comparison.outcome()
    rounds.print_summary()


def finished_shapes(options: argparse.Namespace) -> FinishedShapes:
    """Opens `--keep` with everything that a shape's values depend on, including this script."""
    programs = filter(None, (options.ackmark, options.earlier, __file__))
    places = [place and str(Path(place).resolve()) for place in (options.data, options.kafka)]
    return FinishedShapes(options.keep, programs, [*places, options.rounds, options.seconds])


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, names = parser.add_argument, [shape.name() for shape in SHAPES]
    add("--ackmark", default=os.environ.get("ACKMARK", "target/release/ackmark"))
    add("--data", default=os.environ.get("DATA", "."), help="directory for the logs")
    add("--kafka", default=os.environ.get("KAFKA"), help="Kafka's folder (default: no Kafka)")
    add(
        "--earlier",
        default=os.environ.get("ACKMARK_OLD"),
        metavar="ACKMARK",
        help="a build of b564ec2e, to compare on many partitions (default: none)",
    )
    add("--only", nargs="+", choices=names, default=names, metavar="SHAPE", help=", ".join(names))
    add("--rounds", type=positive, default=3)
    add("--seconds", type=positive, default=3, help="least measured time of each run")
    add(
        "--keep",
        type=Path,
        metavar="DIR",
        help="keep each shape in which no run failed here, and skip it in later calls with the same "
        "builds and flags, until one call has printed all shapes (default: keep nothing)",
    )
    add_calm_seconds(parser)
    options = parser.parse_args(arguments)
    if options.earlier and not shutil.which(options.earlier):
        parser.error(f"--earlier or ACKMARK_OLD: {options.earlier} must be an executable")
    try:
        finished = finished_shapes(options)
        chosen = [shape for shape in SHAPES if shape.name() in options.only]
        left = [shape for shape in chosen if not finished.find(shape.name())]
        with ExitStack() as stack:
            kafka = None
            if any(KAFKA in Bench(options, shape, None).sides() for shape in left):
                where = options.ackmark, options.kafka, options.data
                peer = warm_kafka.started(*where, f"segment_bytes={SEGMENT_BYTES}")
                kafka = stack.enter_context(peer)
                Bench(options, FIRST_LOAD, kafka).warm_up_kafka(*FIRST_WARM_UP)
            # This comes last, because Kafka's growing heaps would use the warm memory up.
            if left and reports_free_pages():
                spare_bytes = memory_drive.available_bytes() * 2 // 3
                stack.enter_context(warm_memory.kept(min(WARM_BYTES, spare_bytes)))
            outcomes = list(measure(options, kafka, finished))
        if len(chosen) == len(SHAPES) and all(map(finished.find, names)):
            finished.forget(names)
    except (OSError, subprocess.CalledProcessError) as failure:
        print(failure, file=sys.stderr)
        return 3
    if all(outcome == NOT_MEASURED for outcome in outcomes):
        return 3
    return 1 if MISSED in outcomes or NOT_MEASURED in outcomes else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
