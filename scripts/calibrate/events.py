"""Checks the figures of `ackmark run isr-events`, under KIP-966's rules and in the page cache."""

import argparse
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field
from statistics import median
from typing import Any

from harness import Harness, NotMeasuredError, Row, measured

Json = Any
# The values of each figure, one per outage. Times are in ms.
Figures = dict[str, list[float]]
# By acks and event.
Events = dict[str, Figures]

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


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--workloads", nargs="+", choices=COMMITS, default=list(COMMITS))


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
    harness: Harness
    known: dict[tuple[str, ...], list[Json]] = field(default_factory=dict)

    def cells(self, *arguments: str) -> list[Json]:
        """Runs a shipped workload with these keys set, unless that has been done."""
        if arguments not in self.known:
            self.known[arguments] = self.harness.result(*arguments)["cells"]
        return self.known[arguments]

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


def frequency(bench: Bench) -> Iterator[Row]:
    for name in bench.harness.options.workloads:
        tables = tomllib.loads(bench.harness.output("workloads", f"isr-events-{name}"))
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
            yield Row(
                f"{name} half as often, {event}",
                "no figure moves",
                f"{len(moved)} of {len(both)} moved; {'; '.join(shown)}",
                not moved,
            )


def commit(bench: Bench) -> Iterator[Row]:
    for name in bench.harness.options.workloads:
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
            yield Row(
                f"commits of {name}, {event}", str(predicted), f"{count:.2f}; {text}", is_met
            )


def kafka(bench: Bench) -> Iterator[Row]:
    cells = bench.cells("vs-kafka/followers")
    for event, ours, theirs in pairs(events(cells), events(cells, "kafka")):
        side = "writes" if event.startswith("acks=all") else "reads"
        held, after_return = f"{side} held", f"{side} after_return"
        is_met = abs(
            median(ours[held]) - median(theirs[held])
        ) <= KAFKA_TOLERANCE * median(theirs[held])
        shown = [
            figure
            for figure in (held, after_return, "refused records")
            if figure == held or median(ours[figure]) or median(theirs[figure])
        ]
        truth, reported = (
            "; ".join(f"{figure} {spread(system[figure])}" for figure in shown)
            for system in (theirs, ours)
        )
        yield Row(f"against Kafka, {event}", truth, reported, is_met)


TRIALS = {"frequency": frequency, "commit": commit, "kafka": kafka}


def check(harness: Harness) -> Iterator[Row]:
    bench = Bench(harness)
    for name in harness.chosen(TRIALS):
        yield from measured(name, TRIALS[name](bench))
