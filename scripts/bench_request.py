#!/usr/bin/env python3
"""Compare what a request costs the brokers with a relay that only receives, appends and forwards.

The load is acks=all on the page cache, one record per request. Both sides run in turns, each
after a rest. A figure is the median over the rounds, and is undecided if their range spans the
target. Use a release build on an idle machine.
The variables ACKMARK and DATA set the defaults of those options.
Exit status: 0 if every median meets its target, 1 if one misses it or is not judged or a run fails,
2 for bad arguments.
"""

import argparse
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import run_results
import steal
from rest import rest
from rounds import Bounds, Rounds, Spread, add_calm_seconds, bounds_of

# What a batch adds to the value of its only record.
BATCH_OVERHEAD_BYTES = 70
LARGE_BYTES = 64 << 10
COUNTED_REQUESTS = 10_000
# If one side appends so many times more requests at once, the rows compare batching.
BATCHING_RATIO_MAX = 1.5
TABLES = ("max", "light", "large", "keyed")


@dataclass
class Cost:
    """One run. `cpu_us` is the brokers' per request; `cores` includes the driver."""

    cpu_us: float
    requests_per_s: float
    p50_us: float
    requests_per_append: float | None
    cores: float = 0.0


@dataclass
class Row:
    """A figure of ours, over that of a reference if there is one, against a target."""

    name: str
    ours: list[float]
    reference: list[float] | None
    target: float
    at_least: bool = False
    stolen_percent: float = 0.0

    def spread(self) -> Spread:
        if self.reference is None:
            return Spread.of(self.ours)
        return Spread.of_ratios(self.ours, self.reference)

    def bounds(self) -> Bounds:
        return bounds_of(self.target, self.at_least)

    def is_met(self) -> bool:
        is_judged = self.stolen_percent <= steal.JUDGED_PERCENT_MAX
        return is_judged and self.spread().is_within(self.bounds())

    def outcome(self) -> str:
        stolen = f"{self.stolen_percent:.0f} % stolen"
        if self.stolen_percent > steal.JUDGED_PERCENT_MAX:
            return f"not judged: {stolen}"
        outcome = self.spread().outcome(self.bounds())
        return f"{outcome:10}{stolen}" if self.stolen_percent >= steal.NOTED_PERCENT else outcome

    def figures(self) -> list[str]:
        sides = (self.ours, self.reference)
        medians = [number(statistics.median(side)) if side else "" for side in sides]
        return [*medians, self.spread().text(self.bounds())]

    def __str__(self) -> str:
        return line(self.name, *self.figures(), self.bound(), self.outcome())

    def bound(self) -> str:
        return f"{'>=' if self.at_least else '<='} {self.target}"


class Likeness(Row):
    """A figure in which both sides must agree within the factor `target`."""

    def bounds(self) -> Bounds:
        return 1 / self.target, self.target

    def bound(self) -> str:
        return f"{1 / self.target:.2f}-{self.target}"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def line(*cells: str) -> str:
    return "{:46}{:>9}{:>11}  {:28} {:9}{}".format(*cells).rstrip()


def execute(*command: object) -> subprocess.CompletedProcess[str]:
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(words)}: exit status {done.returncode}\n{done.stderr.rstrip()}")
    return done


class Bench:
    """Runs the brokers and the relay."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.rounds = Rounds(options.calm_seconds, lambda: rest(options.data))

    def cell(self, milliseconds: int, load: dict[str, Any], matrix: dict[str, Any]) -> Cost:
        load = {"warmup": f"{milliseconds // 4}ms", "duration": f"{milliseconds}ms", **load}
        lines = ['name = "request"', "[load]", "repeats = 1"]
        lines += [f"{key} = {json.dumps(value)}" for key, value in load.items()]
        lines += ["[matrix]", *(f"{key} = {json.dumps([value])}" for key, value in matrix.items())]
        with tempfile.TemporaryDirectory() as out:
            file = Path(out, "request.toml")
            file.write_text("\n".join(lines) + "\n")
            options = ["--no-floors", "--data", self.options.data, "--out", out]
            rest(self.options.data)
            execute(self.options.ackmark, "run", file, *options)
            result = run_results.latest(out)
        cell = result["cells"][0]
        cpus = {
            node["name"]: node["process"]["measured_cpus"]
            for node in cell["repeats"][0]["nodes"]
            if node["name"].startswith(("broker", "driver"))
        }
        brokers = sum(used for name, used in cpus.items() if name.startswith("broker"))
        per_s = cell["counts"]["acknowledged_batches"] * 1e3 / milliseconds
        p50_us = cell["latency"]["acknowledged"]["percentiles_ns"]["p50"] / 1e3
        counts = cell["storage"]["counts"]
        appends = counts.get("overwrites", 0) + counts.get("allocating_writes", 0)
        per_append = counts["records"] / appends if appends else None
        return Cost(brokers * 1e6 / per_s, per_s, p50_us, per_append, sum(cpus.values()))

    def against_relay(self, value_bytes: int, rate: int | None) -> list[list[Cost]]:
        milliseconds = self.options.milliseconds
        load: dict[str, Any] = {"subscriptions": 0, "batch_bytes": f"{value_bytes + 100}B"}
        matrix = {"record_bytes": value_bytes}
        relay = ["--bytes", value_bytes + BATCH_OVERHEAD_BYTES, "--milliseconds", milliseconds]
        if rate is None:
            load |= {"mode": "max", "in_flight_max": 32}
        else:
            matrix["rate"] = rate
            relay += ["--rate", rate]

        def bare() -> Cost:
            rest(self.options.data)
            done = execute(self.options.ackmark, "bench-relay", self.options.data, *relay)
            cost = json.loads(done.stdout)
            figures = cost["cpu_us_per_request"], cost["requests_per_s"], cost["p50_us"]
            return Cost(*figures, cost.get("requests_per_append"))

        sides = [lambda: self.cell(milliseconds, load, matrix), bare]
        return self.rounds.interleave(self.options.rounds, sides)

    def keyed(self, shards: int) -> Cost:
        load = {"linger": "5ms", "partitioner": "key-round-robin"}
        matrix = {"rate": 20_000, "record_bytes": 200, "partitions": 120, "shards": shards}
        return self.cell(self.options.milliseconds, load, matrix)

    def rows(self, table: str) -> Iterator[Row]:
        def row(name: str, field: str, target: float, at_least: bool = False) -> Row:
            ours, reference = ([getattr(cost, field) for cost in side] for side in sides)
            return Row(name, ours, reference, target, at_least, self.rounds.stolen_percent)

        def batching(load: str) -> Iterator[Row]:
            found = row(f"{load}: requests per append", "requests_per_append", BATCHING_RATIO_MAX)
            if all(cost.requests_per_append for side in sides for cost in side):
                yield Likeness(**vars(found))
            else:
                print(f"{found.name}: not counted by this kernel or build")

        if table == "max":
            sides = self.against_relay(self.options.bytes, None)
            yield row("saturated: brokers' CPU us per request", "cpu_us", 1.5)
            yield row("saturated: requests per second", "requests_per_s", 0.5, at_least=True)
            yield from batching("saturated")
        elif table == "light":
            sides = self.against_relay(self.options.bytes, self.options.rate)
            yield row(f"{self.options.rate}/s: brokers' CPU us per request", "cpu_us", 1.5)
            yield row(f"{self.options.rate}/s: p50 us", "p50_us", 1.3)
            yield from batching(f"{self.options.rate}/s")
        elif table == "large":
            sides = self.against_relay(LARGE_BYTES, None)
            yield row("64 KiB saturated: brokers' CPU us per request", "cpu_us", 1.15)
            yield from batching("64 KiB saturated")
        else:
            runs = [lambda: self.keyed(2), lambda: self.keyed(1)]
            sides = self.rounds.interleave(self.options.rounds, runs)
            cores = [cost.cores for cost in sides[1]]
            stolen = self.rounds.stolen_percent
            yield Row("keyed: cores of brokers and driver", cores, None, 0.5, stolen_percent=stolen)
            yield row("keyed: the same with two shards, against one", "cores", 1.15)


def instructions(options: argparse.Namespace) -> None:
    if shutil.which("valgrind") is None:
        sys.exit("counting instructions needs valgrind: apt-get install valgrind")
    profile = Path(options.instructions)
    profile.parent.mkdir(parents=True, exist_ok=True)
    done = execute(
        *("valgrind", "--tool=callgrind", f"--callgrind-out-file={profile}"),
        "--toggle-collect=*::bench::counted_requests",
        *(options.ackmark, "bench-shard", options.data, "--requests", COUNTED_REQUESTS),
    )
    collected = re.search(r"Collected : ([1-9]\d*)", done.stderr)
    if collected is None:
        sys.exit(f"callgrind counted nothing; {options.ackmark} needs its symbols")
    print(f"{int(collected[1]) // COUNTED_REQUESTS} instructions per request, three replicas")
    print(f"by function: callgrind_annotate {profile}")


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text}: must be a whole number above 0")
    return int(text)


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--ackmark", default=os.environ.get("ACKMARK", "target/release/ackmark"))
    add("--data", default=os.environ.get("DATA", "."), help="directory for the logs")
    add("--only", nargs="+", choices=TABLES, default=TABLES, help="measure only these rows")
    add("--rounds", type=positive, default=5)
    add("--milliseconds", type=positive, default=1500, help="measured time of each run")
    add("--bytes", type=positive, default=1024, help="value size of the rows max and light")
    add("--rate", type=positive, default=2000, help="requests per second of the rows light")
    add("--instructions", metavar="PROFILE", help="instead, count instructions into this file")
    add_calm_seconds(parser)
    options = parser.parse_args(arguments)
    if options.instructions:
        instructions(options)
        return 0
    Path(options.data).mkdir(parents=True, exist_ok=True)
    print(line("", "ours", "reference", "ratio", "target", ""), flush=True)
    bench, is_met = Bench(options), True
    for table in options.only:
        for row in bench.rows(table):
            print(row, flush=True)
            is_met &= row.is_met()
    bench.rounds.print_summary()
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
