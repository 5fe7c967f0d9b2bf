#!/usr/bin/env python3
"""Measure the log writer under sustained load and compare each figure with its target.

The two sides of a ratio run in turns, each after a rest, and each is the median over the rounds.
A ratio is undecided if the range of its rounds spans the target. Use a release build on an idle
machine. All rows at full length take about three hours.
The variables ACKMARK, AGAINST, DATA and KAFKA set the defaults of those options.
Exit status: 0 if every median meets its target, 1 if one misses it or is not measured, 2 for bad
arguments.
"""

import argparse
import json
import math
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import run_results
from rest import rest
from rounds import MET, Rounds, Spread, add_calm_seconds, bounds_of, rounded
from steal import JUDGED_PERCENT_MAX, cpu_ticks

ROOT = Path(__file__).resolve().parent.parent
WORKLOADS = ROOT / "fixtures" / "workloads"
SYNCED_MODES = ("fsync", "direct-fsync", "direct-dsync")
# Exit status of ackmark when the checker finds a violation.
DATA_WRONG = 6
STEAL_PERCENT_MIN = 0.5

Json = dict[str, Any]
# The cell of each round, and a percentile.
Side = tuple[list[Json], str]


class NotMeasured(Exception):
    """A run failed, or did not meet the conditions of its row."""


@dataclass
class Figure:
    """One line of the output. `value` is a text if the figure could not be measured."""

    name: str
    value: Spread | float | str
    target: float
    detail: str = ""
    at_least: bool = False
    # Stolen CPU time distorts times and rates, but not counts and sizes.
    is_timed: bool = False

    def outcome(self) -> str:
        if isinstance(self.value, str):
            return f"not measured: {self.value}"
        spread = self.value if isinstance(self.value, Spread) else Spread.of([self.value])
        return spread.outcome(bounds_of(self.target, self.at_least))

    def is_met(self) -> bool:
        if isinstance(self.value, Spread):
            return self.value.is_within(bounds_of(self.target, self.at_least))
        return self.outcome() == MET

    def __str__(self) -> str:
        target = f"{'>=' if self.at_least else '<='} {self.target:.3g}"
        value, bounds = self.value, bounds_of(self.target, self.at_least)
        if isinstance(value, str):
            return line(self.name, "-", target, self.outcome())
        text = value.text(bounds) if isinstance(value, Spread) else rounded(value, bounds)
        return line(self.name, text, target, f"{self.outcome():10}{self.detail}")


def line(name: str, value: str, target: str, verdict: str) -> str:
    return f"{name:58} {value:>28}  {target:9} {verdict}".rstrip()


def disk_usage(directory: Path) -> int:
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(folder, name).stat().st_blocks * 512
    return total


class Bench:
    """Runs programs in a scratch directory and keeps their output."""

    def __init__(self, options: argparse.Namespace, data: Path, out: Path) -> None:
        self.options = options
        self.data = data
        self.out = out
        self.runs = 0
        self.latest: Path | None = None  # the last result
        self.peak_disk_bytes = 0
        self.rounds = Rounds(options.calm_seconds, partial(rest, data, options.rest))

    def folder(self, name: str) -> Path:
        self.runs += 1
        folder = self.out / f"{self.runs:03}-{name}"
        folder.mkdir()
        return folder

    def execute(
        self,
        folder: Path,
        command: Sequence[object],
        statuses: Sequence[int] = (0,),
        watch_disk: bool = False,
    ) -> str:
        """Return the standard output of `command`."""
        rest(self.data, self.options.rest)
        output, errors = folder / "stdout.txt", folder / "stderr.txt"
        with (
            output.open("w") as stdout,
            errors.open("w") as stderr,
            subprocess.Popen(
                [str(word) for word in command], stdout=stdout, stderr=stderr
            ) as process,
        ):
            while watch_disk and process.poll() is None:
                self.peak_disk_bytes = max(self.peak_disk_bytes, disk_usage(self.data))
                time.sleep(1)
        if process.returncode not in statuses:
            last = "".join(errors.read_text().splitlines()[-1:])
            raise NotMeasured(f"exit status {process.returncode} in {folder}: {last}")
        return output.read_text()

    def workload(self, name: str, changes: Json) -> Path:
        """Write the workload `name` with the command line's changes, then the row's own."""
        tables = tomllib.loads((WORKLOADS / f"{name}.toml").read_text())
        title = tables.pop("name")
        if self.options.seconds:
            tables["load"] |= {"duration": f"{self.options.seconds}s", "warmup": "1s"}
        for source in (*self.options.set, changes):
            for table, keys in source.items():
                tables.setdefault(table, {}).update(keys)
        lines = [f"name = {json.dumps(title)}"]
        for table, keys in tables.items():
            lines += [
                f"[{table}]",
                *(f"{key} = {json.dumps(value)}" for key, value in keys.items()),
            ]
        file = self.folder(title) / "workload.toml"
        file.write_text("\n".join(lines) + "\n")
        return file

    def run(self, name: str, watch_disk: bool = False, **changes: Json) -> list[Json]:
        """Run a workload and return its cells."""
        file = self.workload(name, changes)
        command = [self.options.ackmark, "run", file, "--no-floors", "--data", self.data]
        command += ["--out", file.parent, "--kafka", self.options.kafka]
        self.execute(file.parent, command, watch_disk=watch_disk)
        self.latest = run_results.latest_file(file.parent)
        result = run_results.latest(file.parent)
        return list(result["cells"])

    def cell(self, name: str, cluster: Json | None = None, **factors: object) -> Json:
        """Run one cell of a workload."""
        matrix = {key: [value] for key, value in factors.items()}
        return self.run(name, cluster=cluster or {}, matrix=matrix)[0]

    def in_turns(self, *sides: Callable[[], Json]) -> list[list[Json]]:
        return self.rounds.interleave(self.options.rounds, sides)

    def modes(self, *modes: str) -> list[str]:
        chosen = [mode for mode in modes if mode in (self.options.mode or modes)]
        if not chosen:
            raise NotMeasured(f"--mode selects none of {', '.join(modes)}")
        return chosen


def limits_ns(cell: Json, percentile: str) -> tuple[float, float]:
    """With too few samples, a percentile lies between the deepest known one and the maximum."""
    latency = cell["latency"]["acknowledged"]
    known = latency["percentiles_ns"]
    low = known.get(percentile, max(known.values(), default=1))
    return low, known.get(percentile, latency.get("max_ns", math.inf))


def latency_ms(cells: list[Json], percentile: str) -> float | None:
    """The median over the rounds, provided that no round with too few samples could change it."""
    lows, highs = zip(*(limits_ns(cell, percentile) for cell in cells), strict=True)
    low, high = statistics.median(lows), statistics.median(highs)
    return float(low) / 1e6 if low == high else None


def ratio(name: str, ours: float | None, control: float | None, target: float) -> Figure:
    """The ratio of two times from one round."""
    if ours is None or control is None:
        return Figure(name, "too few samples for the percentile", target)
    detail = f"{ours:.3f} ms / {control:.3f} ms"
    return Figure(name, Spread.of([ours / control]), target, detail, is_timed=True)


def latency_ratio(name: str, ours: Side, control: Side, target: float) -> Figure:
    """The range allows for every value that a round with too few samples may have had."""
    figure = ratio(name, latency_ms(*ours), latency_ms(*control), target)
    if isinstance(figure.value, Spread):
        limits = ([limits_ns(cell, which) for cell in cells] for cells, which in (ours, control))
        pairs = list(zip(*limits, strict=True))
        each = [a / b for own, other in pairs for a in own for b in other]
        figure.value = Spread(figure.value.value, min(each), max(each), len(pairs))
    return figure


def provided(figure: Figure, holds: bool, otherwise: str) -> Figure:
    reason = f"{otherwise} ({figure.detail})" if figure.detail else otherwise
    return figure if holds else Figure(figure.name, reason, figure.target)


def has_marks(cell: Json, kind: str) -> bool:
    return any(mark["kind"] == kind for mark in cell.get("storage", {}).get("marks", []))


def rolls(bench: Bench) -> Iterator[Figure]:
    for mode in bench.modes("direct", *SYNCED_MODES):
        side = partial(bench.cell, "storage/rolls", durability=mode)
        ours, control = bench.in_turns(
            side, partial(side, {"segment_bytes": "1GiB", "retention_bytes": -1})
        )
        figure = latency_ratio(
            f"rolls, {mode}: p99 / without a roll",
            (ours, "p99"),
            (control, "p99"),
            1.5,
        )
        figure = provided(
            figure, all(has_marks(cell, "deletions") for cell in ours), "no segment was deleted"
        )
        yield provided(
            figure, not any(has_marks(cell, "rolls") for cell in control), "the control rolled"
        )


def default(bench: Bench) -> Iterator[Figure]:
    run = partial(bench.run, "default", matrix={"durability": ["direct"]})
    [rounds] = bench.rounds.interleave(bench.options.rounds, [run])
    for cells in map(list, zip(*rounds, strict=True)):
        yield latency_ratio(
            f"default, {cells[0]['name']}: p99 / p50",
            (cells, "p99"),
            (cells, "p50"),
            3,
        )


def amplification(bench: Bench) -> Iterator[Figure]:
    targets = {"segments": 1.15, "journal": 1.15}
    for mode in bench.modes("fsync", "direct-dsync"):
        side = partial(bench.cell, "storage/amplification", durability=mode)
        sides = bench.in_turns(*(partial(side, log_layout=layout) for layout in targets))
        for (layout, target), cells in zip(targets.items(), sides, strict=True):
            values = [cell["storage"].get("device_bytes_per_replicated_byte") for cell in cells]
            value = "bytes were not counted" if None in values else Spread.of(values)
            yield Figure(f"{layout}, {mode}: device bytes / replicated byte", value, target)


def fio(bench: Bench, mode: str, preparation: str, seconds: float) -> Json:
    """Three writers of synced 512 KiB blocks. Each pass has new files, as a log has."""
    files = bench.data / "fio"
    command = ["fio", "--name=control", "--directory=" + str(files).replace(":", "\\:")]
    command += ["--numjobs=3", "--group_reporting", "--rw=write", "--bs=512k", "--size=2g"]
    command += ["--output-format=json", f"--direct={int(mode != 'fsync')}"]
    command += ["--sync=dsync" if mode == "direct-dsync" else "--fdatasync=1"]
    command += {
        "zero-fill": ["--overwrite=1"],
        "fallocate": ["--fallocate=native"],
        "recycle": ["--overwrite=1"],
        "growing": ["--fallocate=none", "--create_on_open=1"],
    }[preparation]
    written, elapsed_ms = 0, 0
    while (left_ms := int(seconds * 1000) - elapsed_ms) > 0:
        files.mkdir()
        try:
            output = bench.execute(bench.folder("fio"), [*command, f"--runtime={left_ms}ms"])
        finally:
            shutil.rmtree(files)
        writes = json.loads(output[output.index("{") :])["jobs"][0]["write"]
        written += writes["io_bytes"]
        elapsed_ms += max(writes["runtime"], 1)
    return {"mb_per_s": written / elapsed_ms / 1e3}


def flat_out_in(bench: Bench, mode: str) -> tuple[float, Spread, str]:
    """Return the median MB/s of ackmark, its ratio to fio's, and both in words."""
    cell: Json = {}

    def ours() -> Json:
        cell.update(bench.cell("storage/flat-out", durability=mode))
        return {"mb_per_s": cell["rate"]["replicated_value_bytes_per_s"] / 1e6}

    def control() -> Json:
        return fio(
            bench, mode, cell["storage"]["segment_preparation"], cell["repeats"][0]["measured_s"]
        )

    sides = [[run["mb_per_s"] for run in side] for side in bench.in_turns(ours, control)]
    rate, fio_rate = map(statistics.median, sides)
    words = f"{rate:.0f} / {fio_rate:.0f} MB/s ({mode}, {cell['storage']['segment_preparation']})"
    return rate, Spread.of_ratios(*sides)._replace(value=rate / fio_rate), words


def flat_out(bench: Bench) -> Iterator[Figure]:
    if not shutil.which("fio"):
        raise NotMeasured("fio is not installed")
    rates = sorted((flat_out_in(bench, mode) for mode in bench.modes(*SYNCED_MODES)), reverse=True)
    detail = "; ".join(words for _, _, words in rates)
    yield Figure(
        "flat-out, best synced mode: bytes per second / fio",
        rates[0][1],
        0.8,
        detail,
        at_least=True,
        is_timed=True,
    )


def journal_partitions(bench: Bench) -> Iterator[Figure]:
    side = partial(bench.cell, "storage/journal-partitions")
    few, *others = bench.in_turns(*(partial(side, partitions=count) for count in (3, 300, 1000)))
    for many in others:
        for percentile, target in (("p50", 1.5), ("p99", 3)):
            name = f"journal, {many[0]['factors']['partitions']} partitions: {percentile} / 3 partitions"
            figure = latency_ratio(name, (many, percentile), (few, percentile), target)
            yield provided(
                figure,
                all(has_marks(cell, "checkpoints") for cell in many),
                "no checkpoint completed",
            )


def cached_partitions(bench: Bench) -> Iterator[Figure]:
    side = partial(bench.cell, "storage/cached-partitions")
    few, many = bench.in_turns(partial(side, partitions=10), partial(side, partitions=1000))
    yield latency_ratio(
        "page cache, 1000 partitions: p50 / 10 partitions",
        (many, "p50"),
        (few, "p50"),
        1.5,
    )


def kafka(bench: Bench) -> Iterator[Figure]:
    # The rounds are the repeats of one run, in which Kafka stays warm.
    cells = bench.run("storage/kafka-loaded", load={"repeats": bench.options.rounds})
    # The program decides whether a ratio is fair.
    report = bench.execute(bench.folder("report"), [bench.options.ackmark, "report", bench.latest])
    if objection := re.search(r"ack p50 .*(no ratio: .*)", report):
        raise NotMeasured(objection[1])
    rounds = {cell["factors"].get("system", "ackmark"): cell["repeats"] for cell in cells}
    ours, theirs = ([{"latency": it} for it in rounds[name]] for name in ("ackmark", "kafka"))
    for percentile in ("p99", "p99.9"):
        yield latency_ratio(
            f"kafka-loaded: {percentile} / Kafka",
            (ours, percentile),
            (theirs, percentile),
            1 / 3,
        )


def typical_p99_ms(intervals: list[Json]) -> float | None:
    """The median of the seconds' p99s: results hold no histogram per second."""
    values = [interval["p99_ns"] for interval in intervals if "p99_ns" in interval]
    return float(statistics.median(values)) / 1e6 if 2 * len(values) > len(intervals) else None


def half_hour(bench: Bench) -> Iterator[Figure]:
    modes = bench.modes("page-cache", "fsync")
    cells = bench.run("storage/half-hour", watch_disk=True, matrix={"durability": modes})
    yield Figure(
        f"half-hour, {' and '.join(modes)}: peak disk use, GB", bench.peak_disk_bytes / 1e9, 8
    )
    for cell in cells:
        name, repeat = f"half-hour, {cell['factors']['durability']}", cell["repeats"][0]
        brokers = [node["process"] for node in repeat["nodes"] if node["name"].startswith("broker")]
        yield Figure(
            f"{name}: peak memory of a broker, MiB",
            max(broker["peak_memory_bytes"] for broker in brokers) / 2**20,
            256,
        )
        seconds = [one for one in repeat["intervals"] if one["second"] < repeat["measured_s"]]
        sixth = max(len(seconds) // 6, 1)
        yield ratio(
            f"{name}: median p99, last / first {sixth} s",
            typical_p99_ms(seconds[-sixth:]),
            typical_p99_ms(seconds[:sixth]),
            1.25,
        )


def gate(bench: Bench) -> Iterator[Figure]:
    if not bench.options.against:
        raise NotMeasured("needs --against PROGRAM, a build of an earlier release")
    # Releases pin their threads differently, which can hide a difference in the code.
    yield from gate_with(bench, pin=True)
    yield from gate_with(bench, pin=False)


def gate_with(bench: Bench, pin: bool) -> Iterator[Figure]:
    file = bench.workload("gate", {"cluster": {"pin": pin}})
    command = [bench.options.ackmark, "gate", file, "--against", bench.options.against, "--json"]
    command += [
        "--rounds",
        max(bench.options.rounds, 2),
        "--data",
        bench.data,
        "--out",
        file.parent,
    ]
    report = json.loads(bench.execute(file.parent, command, (0, 1)))["report"]

    def side(program: str, name: str) -> Side:
        results = map(run_results.latest, sorted(file.parent.glob(f"gate-*/round-*-{program}")))
        cells = [cell for result in results for cell in result["cells"] if cell["name"] == name]
        if not cells:
            raise NotMeasured(f"the {program} program has no cell named {name}")
        return cells, "p50"

    for name in (cell["name"] for cell in report["cells"]):
        title = f"gate, {name}, {'pinned' if pin else 'unpinned'}: p50 / earlier release"
        yield latency_ratio(title, side("new", name), side("base", name), 1)


def torture_in(bench: Bench, layout: str, folder: Path) -> Figure:
    minutes = (bench.options.seconds or 1200) // 60
    command = [bench.options.ackmark, "torture", "--data", bench.data, "--log-layout", layout]
    command += ["--retention-bytes", "1MiB", *(["--minutes", minutes] if minutes else ["--quick"])]
    output = bench.execute(folder, command, (0, DATA_WRONG))
    *_, rounds, totals, verdict = output.splitlines()
    lost = int(totals.split(": ")[1].split()[0])
    figure = Figure(f"torture, {layout}: records lost", lost, 0, rounds)
    figure = provided(figure, lost > 0 or verdict == "PASS", f"DATA IS WRONG, see {folder}")
    return provided(figure, lost > 0 or "page-cache-loss" in output, "no page cache was lost")


def torture(bench: Bench) -> Iterator[Figure]:
    """Both layouts at once: nothing here is timed."""
    layouts = ("segments", "journal")
    folders = [bench.folder("torture") for _ in layouts]
    with ThreadPoolExecutor() as threads:
        yield from threads.map(partial(torture_in, bench), layouts, folders)


def with_steal(figures: Iterator[Figure]) -> Iterator[Figure]:
    """Add the hypervisor's share of the CPU time: a throttled machine has tails of its own."""
    stolen_before, total_before = cpu_ticks()
    percent = 0.0
    for figure in figures:
        stolen, total = cpu_ticks()
        # Figures from the same runs follow each other at once.
        if total - total_before > os.sysconf("SC_CLK_TCK"):
            percent = 100 * (stolen - stolen_before) / (total - total_before)
            stolen_before, total_before = stolen, total
        if percent >= STEAL_PERCENT_MIN:
            figure.detail = "; ".join(filter(None, [figure.detail, f"{percent:.1f} % stolen"]))
        is_disturbed = figure.is_timed and percent > JUDGED_PERCENT_MAX
        yield provided(figure, not is_disturbed, "the host took too much CPU time")


ROWS = {
    row.__name__.replace("_", "-"): row
    for row in (
        rolls,
        default,
        amplification,
        flat_out,
        journal_partitions,
        cached_partitions,
        kafka,
        half_hour,
        gate,
        torture,
    )
}


def setting(text: str) -> Json:
    tables = tomllib.loads(text)
    if not all(isinstance(keys, dict) for keys in tables.values()):
        raise ValueError(text)
    return tables


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    add("--rounds", type=positive, default=5, help="runs of each side (default: 5)")
    add("--seconds", type=positive, help="measure every run for this long, after 1 s of warm-up")
    add("--mode", action="append", help="only this durability mode, in rows that have several")
    add(
        "--set",
        type=setting,
        action="append",
        default=[],
        metavar="TOML",
        help="change every workload, such as 'matrix.rate=[\"10k/s\"]'",
    )
    add("--rest", type=positive, help="seconds before each run (default: until the drive is quiet)")
    add(
        "--ackmark",
        default=os.getenv("ACKMARK") or ROOT / "target/release/ackmark",
        help="the program to measure",
    )
    add(
        "--against",
        metavar="PROGRAM",
        default=os.getenv("AGAINST"),
        help="the earlier release for the gate row",
    )
    add(
        "--kafka",
        default=os.getenv("KAFKA") or ROOT / "target/kafka",
        help="directory of Apache Kafka's jars",
    )
    add(
        "--data",
        type=Path,
        default=os.getenv("DATA") or ".",
        help="a directory on the device to measure",
    )
    add("--out", type=Path, default=ROOT / "target/bench-storage", help="keeps every result")
    add_calm_seconds(parser)
    options = parser.parse_args()
    for row in options.rows:
        if row not in ROWS:
            parser.error(f"row {row!r}: must be one of {', '.join(ROWS)}")
    if not shutil.which(options.ackmark):
        parser.error(f"--ackmark {options.ackmark}: must be an executable")
    if not options.data.is_dir():
        parser.error(f"--data {options.data}: must be a directory")
    return options


def main() -> int:
    options = parse_arguments()
    options.out.mkdir(parents=True, exist_ok=True)
    out = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=options.out))
    length = f"{options.seconds} s a run" if options.seconds else "full length"
    print(f"medians of {options.rounds}, {length}; results in {out}")
    print(line("figure", "value", "target", "verdict"), flush=True)
    all_met = True
    with tempfile.TemporaryDirectory(prefix="ackmark-bench-", dir=options.data) as data:
        bench = Bench(options, Path(data), out)
        for name in options.rows or ROWS:
            try:
                for figure in with_steal(ROWS[name](bench)):
                    print(figure, flush=True)
                    all_met &= figure.is_met()
            except NotMeasured as error:
                print(line(name, "-", "", f"not measured: {error}"), flush=True)
                all_met = False
    bench.rounds.print_summary()
    return 0 if all_met else 1


if __name__ == "__main__":
    sys.exit(main())
