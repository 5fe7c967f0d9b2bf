#!/usr/bin/env python3
"""Count what a batch costs three brokers of 1 to 16 shards each, and project the cores they need.

The brokers run on simulated I/O (`ackmark bench-shards`), with the same partitions and load in
every case. Valgrind's callgrind counts each shard's instructions, and its DHAT counts the bytes
that memcpy and memmove copy. The machine need not be idle. Use a release build: in any other, the
checksum takes most instructions and hides what the shards cost.
The variables ACKMARK and DATA set the defaults of those options.
Exit status: 0 if both targets are met, 1 if one is missed or a run fails, 2 for bad arguments.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

SHARDS = (1, 2, 4, 8, 16)
PRESETS = ("default", "fast")
# For each batch size in KiB, the batches of a partition. A warm-up of as many fills its memory.
PARTITION_BATCHES = {16: 64, 256: 8}
QUICK_PARTITION_BATCHES = 5
MANY_CONNECTIONS = 16
# A byte's instructions with the most shards, divided by those with one.
COST_RATIO_MAX = 1.25
# With many connections: the busiest shard's instructions, divided by the mean of all shards.
BUSIEST_RATIO_MAX = 1.5
PROJECTED_GB_PER_S = (1, 3, 7)
# The function in src/runtime/engine/stepped.rs that encloses the work to be counted.
COUNTED_FUNCTION = "::stepped::counted_work"
# The most frames that valgrind records of a stack.
STACK_FRAMES_MAX = 500
# Callgrind counts `rep movsb` once for each byte, so glibc is told to use its vector loops instead.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("movsb", "stosb"))
# A run takes up to 1.5 GB of memory.
PARALLEL_RUNS_MAX = 4
LINE_WIDTH = 100


@dataclass(frozen=True)
class Case:
    preset: str
    batch_kib: int
    shards: int


@dataclass
class Run:
    """One run under callgrind."""

    counts: dict[str, Any]  # as `ackmark bench-shards` prints them
    instructions: list[int]  # of each shard that worked, in no particular order

    def per_batch(self, name: str) -> float:
        return float(sum(shard[name] for shard in self.counts["shards"]) / self.counts["batches"])

    def instructions_per_batch(self) -> float:
        return float(sum(self.instructions) / self.counts["batches"])

    def busiest_ratio(self) -> float:
        """The busiest shard's instructions, divided by the mean of all shards."""
        return max(self.instructions) * len(self.counts["shards"]) / sum(self.instructions)


@dataclass
class Row:
    """What was counted for one case."""

    many_connections: Run
    one_connection: Run | None  # None for one shard, which does all the work anyway
    copied_bytes: int  # with many connections


Rows = dict[Case, Row]


def thread_instructions(profiles: Iterable[str]) -> list[int]:
    """Returns the counts of the threads that worked, from callgrind's profile of each thread."""
    totals = (re.search(r"(?m)^totals: (\d+)", profile) for profile in profiles)
    return [int(total[1]) for total in totals if total and int(total[1]) > 0]


def copied_bytes(profile: dict[str, Any]) -> int:
    """Returns the bytes that DHAT saw copied below the counted function."""
    if any(len(point["fs"]) >= STACK_FRAMES_MAX for point in profile["pps"]):
        sys.exit(f"DHAT cut a stack at {STACK_FRAMES_MAX} frames, so its count is incomplete")
    counted = {index for index, frame in enumerate(profile["ftbl"]) if COUNTED_FUNCTION in frame}
    return sum(point["tb"] for point in profile["pps"] if counted.intersection(point["fs"]))


class Bench:
    """Runs the brokers under valgrind."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options

    def valgrind(self, tool: Sequence[str], case: Case, connections: int) -> dict[str, Any]:
        options = self.options
        batches = QUICK_PARTITION_BATCHES if options.quick else PARTITION_BATCHES[case.batch_kib]
        command = ["valgrind", "--quiet", *tool, options.ackmark, "bench-shards", options.data]
        command += [f"--shards={case.shards}", f"--connections={connections}"]
        command += [f"--batch-kib={case.batch_kib}", f"--partition-batches={batches}"]
        command += ["--fast"] if case.preset == "fast" else []
        variables = os.environ | {"GLIBC_TUNABLES": TUNABLES}
        done = subprocess.run(command, capture_output=True, text=True, check=False, env=variables)
        if done.returncode != 0:
            sys.exit(f"{' '.join(command)}: exit status {done.returncode}\n{done.stderr.rstrip()}")
        counts: dict[str, Any] = json.loads(done.stdout)
        return counts

    def count_instructions(self, case: Case, connections: int) -> Run:
        with tempfile.TemporaryDirectory() as out:
            tool = ["--tool=callgrind", f"--callgrind-out-file={out}/profile"]
            tool += ["--separate-threads=yes", f"--toggle-collect=*{COUNTED_FUNCTION}*"]
            counts = self.valgrind(tool, case, connections)
            instructions = thread_instructions(file.read_text() for file in Path(out).iterdir())
        working = sum(shard["iterations"] > 0 for shard in counts["shards"])
        if len(instructions) != working:
            sys.exit(
                f"callgrind counted {len(instructions)} threads, but {working} shards worked; "
                f"{self.options.ackmark} needs its symbols"
            )
        return Run(counts, instructions)

    def count_copies(self, case: Case) -> int:
        with tempfile.TemporaryDirectory() as out:
            profile = Path(out, "profile")
            tool = ["--tool=dhat", "--mode=copy", f"--dhat-out-file={profile}"]
            self.valgrind([*tool, f"--num-callers={STACK_FRAMES_MAX}"], case, MANY_CONNECTIONS)
            copied = copied_bytes(json.loads(profile.read_text()))
        if copied == 0:
            sys.exit(f"DHAT counted no copies; {self.options.ackmark} must link libc dynamically")
        return copied

    def row(self, case: Case) -> Row:
        many = self.count_instructions(case, MANY_CONNECTIONS)
        one = self.count_instructions(case, 1) if case.shards > 1 else None
        return Row(many, one, self.count_copies(case))

    def rows(self) -> Rows:
        cases = [
            Case(preset, batch_kib, shards)
            for preset in self.options.presets
            for batch_kib in self.options.batch_kib
            for shards in sorted({SHARDS[0], *self.options.shards})
        ]
        with ThreadPoolExecutor(min(len(os.sched_getaffinity(0)), PARALLEL_RUNS_MAX)) as pool:
            return dict(zip(cases, pool.map(self.row, cases), strict=True))


def cost_ratio(rows: Rows, case: Case) -> float:
    """Returns a batch's instructions, divided by those of the same load on one shard."""
    one_shard = rows[Case(case.preset, case.batch_kib, 1)].many_connections
    return rows[case].many_connections.instructions_per_batch() / one_shard.instructions_per_batch()


def largest(rows: Rows) -> list[Case]:
    """Returns the cases with the most shards."""
    most = max(case.shards for case in rows)
    return [case for case in rows if case.shards == most]


def label(case: Case) -> str:
    return f"{case.preset}, {case.batch_kib} KiB"


def judgements(rows: Rows) -> Iterator[tuple[str, float, float]]:
    """Yields the name, the value and the upper bound of each target."""
    for case in largest(rows):
        name = f"{label(case)}: instructions per byte, {case.shards} shards over one"
        yield name, cost_ratio(rows, case), COST_RATIO_MAX
    for case in largest(rows):
        alike = (other for other in rows if label(other) == label(case))
        worst = max(rows[other].many_connections.busiest_ratio() for other in alike)
        name = f"{label(case)}: busiest shard over the mean, {MANY_CONNECTIONS} connections"
        yield name, worst, BUSIEST_RATIO_MAX


def table(lines: Sequence[Sequence[str]]) -> str:
    """Aligns the first column to the left and the others to the right."""
    first, *widths = (max(map(len, column)) for column in zip(*lines, strict=True))
    aligned = ([name.ljust(first), *map(str.rjust, cells, widths)] for name, *cells in lines)
    return "\n".join("  ".join(cells).rstrip() for cells in aligned)


def targets_table(rows: Rows) -> str:
    lines = [["Counted on simulated I/O", "ratio", "target", ""]]
    for name, value, bound in judgements(rows):
        lines.append([name, f"{value:.3f}", f"<= {bound}", "met" if value <= bound else "MISSED"])
    return table(lines)


def counts_table(rows: Rows) -> str:
    lines = [
        ["Per batch, on", "", "", "over one", "copied", "", "", "loop"],
        ["all brokers", "shards", "instructions", "shard", "bytes"]
        + ["messages", "wake-ups", "iterations"],
    ]
    for case, row in rows.items():
        run = row.many_connections
        cells = [label(case), str(case.shards), f"{run.instructions_per_batch():,.0f}"]
        copied = row.copied_bytes / run.counts["batches"]
        cells += [f"{cost_ratio(rows, case):.2f}", f"{copied:,.0f}"]
        cells += [f"{run.per_batch(name):.2f}" for name in ("messages", "wake_ups", "iterations")]
        lines.append(cells)
    return table(lines)


def busiest_table(rows: Rows) -> str:
    lines = [
        ["Busiest shard's part of", "", "even", "one", "over", f"{MANY_CONNECTIONS}", "over"],
        ["a broker's instructions", "shards", "part", "connection", "even", "connections", "even"],
    ]
    for case, row in rows.items():
        if row.one_connection:
            cells = [label(case), str(case.shards), f"{100 / case.shards:.1f} %"]
            for ratio in (row.one_connection.busiest_ratio(), row.many_connections.busiest_ratio()):
                cells += [f"{100 * ratio / case.shards:.1f} %", f"{ratio:.2f}"]
            lines.append(cells)
    return table(lines)


def projected_cores(run: Run, gb_per_s: float, instructions_per_ns: float) -> float:
    """Returns the cores of all brokers together. One GB/s is one byte per nanosecond."""
    per_byte: float = run.instructions_per_batch() / run.counts["batch_bytes"]
    return gb_per_s * per_byte / instructions_per_ns


def projection_table(rows: Rows, instructions_per_ns: float) -> str:
    loads = [f"{load} GB/s" for load in PROJECTED_GB_PER_S]
    lines = [["Projection: user-space cores of all brokers", "shards", *loads]]
    for case in largest(rows):
        run = rows[case].many_connections
        cores = (projected_cores(run, load, instructions_per_ns) for load in PROJECTED_GB_PER_S)
        lines.append([label(case), str(case.shards), *(f"{value:.1f}" for value in cores)])
    return table(lines)


def notes(rows: Rows, instructions_per_ns: float) -> Iterator[str]:
    run = rows[largest(rows)[0]].many_connections
    counts = run.counts
    through_sockets, written = (
        run.per_batch(name) / counts["batch_bytes"] for name in ("socket_bytes", "written_bytes")
    )
    yield (
        f"The projection is not a measurement. It assumes {instructions_per_ns:g} instructions per "
        "nanosecond and core (--instructions-per-ns). It leaves out the kernel, "
        f"which moves each produced byte through sockets {through_sockets:.1f} "
        f"times and into files {written:.1f} times. It also leaves out the engines' system calls, "
        "cache misses, contention between cores, segment rolls, consumers and TLS."
    )
    yield (
        f"The load is acks=all on {counts['partitions']} partitions with {counts['brokers']} "
        f"replicas, one batch per request, and {counts['in_flight']} requests in flight to each "
        f"broker over {MANY_CONNECTIONS} connections or one. Messages pass between the shards of a "
        "broker. A wake-up is a loop iteration for which another thread called the shard's waker."
    )


def report(rows: Rows, instructions_per_ns: float) -> str:
    tables = [targets_table(rows), counts_table(rows), busiest_table(rows)]
    tables.append(projection_table(rows, instructions_per_ns))
    paragraphs = [textwrap.fill(note, LINE_WIDTH) for note in notes(rows, instructions_per_ns)]
    return "\n\n".join(tables + paragraphs)


def positive(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError(f"{text}: must be a number above 0")
    return float(text)


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, sizes = parser.add_argument, tuple(PARTITION_BATCHES)
    add("--ackmark", default=os.environ.get("ACKMARK", "target/release/ackmark"))
    add("--data", default=os.environ.get("DATA", "."), help="directory for the logs' empty files")
    add("--presets", nargs="+", choices=PRESETS, default=["fast"])
    add("--batch-kib", nargs="+", type=int, choices=sizes, default=sizes)
    add("--shards", nargs="+", type=int, choices=SHARDS[1:], default=SHARDS, help="besides one")
    add("--instructions-per-ns", type=positive, default=3.0, help="a core's speed, to project with")
    add("--quick", action="store_true", help="send too few batches to reach a steady state")
    options = parser.parse_args(arguments)
    if shutil.which("valgrind") is None:
        sys.exit("counting instructions needs valgrind: apt-get install valgrind")
    Path(options.data).mkdir(parents=True, exist_ok=True)
    rows = Bench(options).rows()
    print(report(rows, options.instructions_per_ns))
    if options.quick:
        print("\nWith --quick, the counts include the start of the load and are only a first look.")
    return 0 if all(value <= bound for _, value, bound in judgements(rows)) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
