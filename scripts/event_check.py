#!/usr/bin/env python3
"""Check the figures of `ackmark run isr-events`, under KIP-966's rules and in the page cache.

frequency: at half the frequency, the range of every figure overlaps its range before.
commit: 20 ms more per commit add the predicted number of commits, within a quarter of one.
kafka: clients are held up for as long as on Apache Kafka, within 25 %.
Exit status: 0 if every target is met, 1 if one is missed or not measured, 2 for bad arguments.
"""

import argparse
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

import run_results

Json = Any
# The values of each figure, one per outage. Times are in ms.
Figures = dict[str, list[float]]
# By acks and event.
Events = dict[str, Figures]
# Whether a target is met, or None for a figure that has none, and the figures.
Verdict = tuple[bool | None, str]

RULES = ("durability=page-cache", "hwm_gate=kip966", "isr_wait=controller")
DELAY_MS = 20
# The workloads, with the fewest and the most commits that their events wait for.
COMMITS = {
    "1-followers": (1, 1),
    "2-partitions": (1, 2),
    "3-failover": (1, 1),
    "4-distance": (1, 1),
}
# The time between two batches, which is how exactly clients see an instant.
RESOLUTION_MS = 1
OUTAGES_MIN = 3
KAFKA_TOLERANCE = 0.25


class NotMeasuredError(Exception):
    pass


def figures(outage: Json) -> Iterator[tuple[str, float]]:
    yield "refused records", outage["refused_records"]
    for side in ("writes", "reads"):
        for name in ("held", "after_return", "worst"):
            yield f"{side} {name}", outage[side][f"{name}_ns"] / 1e6
    if causes := outage.get("causes"):
        yield from ((name.removesuffix("_ns"), ns / 1e6) for name, ns in causes.items())
        yield "controller", (causes["queue_ns"] + causes["commit_ns"]) / 1e6


def events(cells: list[Json], system: str = "ackmark") -> Events:
    """Leaves out the events that do not repeat."""
    found: Events = {}
    for cell in (it for it in cells if it["factors"]["system"] == system):
        for window in cell["steady_state"]["windows"]:
            outages = window.get("outages", [])
            if 2 * sum(it["recovered"] for it in outages) <= len(outages):
                raise NotMeasuredError(f"{cell['name']} did not recover between most faults")
            for outage in outages:
                own = found.setdefault(
                    f"acks={cell['factors']['acks']}, {outage['event']}", {}
                )
                for name, value in figures(outage):
                    own.setdefault(name, []).append(value)
    return {
        event: it for event, it in found.items() if len(it["reads held"]) >= OUTAGES_MIN
    }


def pairs(one: Events, other: Events) -> Iterator[tuple[str, Figures, Figures]]:
    if not one or one.keys() != other.keys():
        raise NotMeasuredError(f"the events are {list(one)} and {list(other)}")
    return ((event, one[event], other[event]) for event in sorted(one))


def spread(values: list[float]) -> str:
    return f"{median(values):.1f} ({min(values):.1f} to {max(values):.1f})"


@dataclass
class Bench:
    options: argparse.Namespace
    measured: dict[tuple[str, ...], list[Json]] = field(default_factory=dict)

    def ackmark(self, *arguments: str) -> str:
        command = [self.options.ackmark, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise NotMeasuredError(
                f"exit status {done.returncode}: {done.stderr[-600:]}"
            )
        return done.stdout

    def cells(self, workload: str, *settings: str) -> list[Json]:
        """Runs a shipped workload with these keys set, unless that has been done."""
        arguments = (
            workload,
            *(f"--set={it}" for it in (*settings, *self.options.set)),
        )
        if arguments not in self.measured:
            with tempfile.TemporaryDirectory(dir=self.options.data) as folder:
                places = (
                    f"--data={folder}",
                    f"--out={folder}",
                    f"--kafka={self.options.kafka}",
                )
                self.ackmark("run", *arguments, "--no-floors", *places)
                self.measured[arguments] = run_results.latest(folder)["cells"]
        return self.measured[arguments]

    def changed(
        self, name: str, *settings: str
    ) -> Iterator[tuple[str, Figures, Figures]]:
        """Each event as shipped and with `settings`. Only the first workload runs acks=1 too."""
        base = (
            f"isr-events-{name}",
            *RULES,
            "acks=1,all" if name == min(COMMITS) else "acks=all",
        )
        return pairs(events(self.cells(*base)), events(self.cells(*base, *settings)))


def frequency(bench: Bench) -> Iterator[Verdict]:
    for name in bench.options.workloads:
        tables = tomllib.loads(bench.ackmark("workloads", f"isr-events-{name}"))
        times = {
            f"fault.{at}.every": it["every"] for at, it in enumerate(tables["fault"], 1)
        }
        times["load.duration"] = tables["load"]["duration"]
        doubled = (
            f"{key}={2 * int(time.removesuffix('ms'))}ms" for key, time in times.items()
        )
        for event, often, rarely in bench.changed(name, *doubled):
            both = {it: (often[it], rarely[it]) for it in often if it in rarely}
            gaps = {
                it: max(min(a) - max(b), min(b) - max(a)) for it, (a, b) in both.items()
            }
            moved = [it for it, gap in gaps.items() if gap > RESOLUTION_MS]
            shown = (
                f"{it} {spread(often[it])}, then {spread(rarely[it])}"
                for it in moved or ["reads held"]
            )
            yield (
                not moved,
                f"{name}, {event}: {len(moved)} of {len(both)} moved; {'; '.join(shown)}",
            )


def commit(bench: Bench) -> Iterator[Verdict]:
    for name in bench.options.workloads:
        fewest, most = COMMITS[name]
        # An election varies by far more than the delay, and counts as queueing.
        figure = "commit" if name == "3-failover" else "controller"
        for event, plain, delayed in bench.changed(name, f"commit_delay={DELAY_MS}ms"):
            if figure not in plain or figure not in delayed:
                raise NotMeasuredError(f"{name}, {event}: no leader reported a stall")
            count = (median(delayed[figure]) - median(plain[figure])) / DELAY_MS
            predicted = fewest if fewest == most else f"{fewest} to {most}"
            text = f"{figure} {spread(plain[figure])}, then {spread(delayed[figure])}"
            is_met = fewest - 0.25 <= count <= most + 0.25
            yield (
                is_met,
                f"{name}, {event}: {count:.2f} commits for {predicted}; {text}",
            )


def kafka(bench: Bench) -> Iterator[Verdict]:
    cells = bench.cells("vs-kafka/followers")
    for event, ours, theirs in pairs(events(cells), events(cells, "kafka")):
        side = "writes" if event.startswith("acks=all") else "reads"
        held, after_return = f"{side} held", f"{side} after_return"
        is_met = abs(
            median(ours[held]) - median(theirs[held])
        ) <= KAFKA_TOLERANCE * median(theirs[held])
        for figure, verdict in (
            (held, is_met),
            (after_return, None),
            ("refused records", None),
        ):
            if figure == held or median(ours[figure]) or median(theirs[figure]):
                text = f"{spread(ours[figure])}, Kafka {spread(theirs[figure])}"
                yield verdict, f"{event}: {figure} {text}"


PARTS = {"frequency": frequency, "commit": commit, "kafka": kafka}


def verdicts(bench: Bench, part: str) -> Iterator[Verdict]:
    try:
        yield from PARTS[part](bench)
    except (NotMeasuredError, OSError) as error:
        yield False, f"not measured: {error}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; default all"
    )
    parser.add_argument(
        "--workloads", nargs="+", choices=COMMITS, default=list(COMMITS)
    )
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE")
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", type=Path, default=Path())
    parser.add_argument("--kafka", type=Path, default=Path("target/kafka"))
    options = parser.parse_args()
    if unknown := [it for it in options.parts if it not in PARTS]:
        parser.error(f"part {unknown[0]!r}: must be one of {', '.join(PARTS)}")
    bench, status = Bench(options), 0
    for part in options.parts or PARTS:
        for is_met, text in verdicts(bench, part):
            word = {True: "met", False: "MISSED", None: ""}[is_met]
            print(f"{word:6} {part}: {text}", flush=True)
            status |= is_met is False
    return status


if __name__ == "__main__":
    sys.exit(main())
