"""Measures how often `ackmark gate --history` fails unchanged and slowed jobs in a short history.

Stored runs of `ci-replication` stand in for nights, and are replayed in many orders. A slowdown is
planted by making the recorded history faster, so that the judged result stays a real one.
"""

import argparse
import json
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta
from pathlib import Path
from typing import Any, NamedTuple

from harness import Harness, NotMeasuredError, Row
from replay import share

ORDERS, NIGHTS_MAX = 30, 6
# The fewest earlier runs against which a slowdown must fail.
EARLIER_RUNS_MIN = 2
FALSE_PERCENT_MAX, CAUGHT_PERCENT_MIN = 3, 90
# The start of the name of each slowed metric, with the slowdown's factor and its description.
SLOWDOWNS = {
    "acknowledged p50": (2, "doubled p50s"),
    "controller wait": (3, "tripled controller waits"),
}


class Night(NamedTuple):
    result: Path
    # The run's line in a history.
    line: Any


class Outcome(NamedTuple):
    has_failed: bool
    # The decision on each metric after the slowdowns.
    slowed: list[Any]


def add_arguments(group: argparse._ArgumentGroup) -> None:
    for flag, description in (
        ("--nights", "stored results of ci-replication, or folders that hold them"),
        ("--tuning-nights", "further results, on which the regression gate was tuned"),
    ):
        group.add_argument(flag, type=Path, nargs="+", default=[], metavar="DIR", help=description)


def find_results(folder: Path) -> list[Path]:
    if folder.is_file():
        return [folder]
    found = sorted([*folder.rglob("result.json"), *folder.rglob("result.json.gz")])
    if not found:
        raise NotMeasuredError(f"{folder} holds no stored result")
    return found


def load(harness: Harness, result: Path) -> Night:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        harness.gate(result, Path(folder), "night")
        return Night(result, json.loads(next(Path(folder).iterdir()).read_text()))


def faster(figure: Any) -> Any:
    """Divides a metric by its factor in SLOWDOWNS, if it has one."""
    for name, (factor, _) in SLOWDOWNS.items():
        if figure["name"].startswith(name):
            interval = [end / factor for end in figure.get("interval", [])] or None
            return figure | {"value": figure["value"] / factor, "interval": interval}
    return figure


def with_faster_metrics(line: Any) -> Any:
    cells = [cell | {"figures": list(map(faster, cell["figures"]))} for cell in line["cells"]]
    return line | {"cells": cells}


def judge(harness: Harness, lines: list[Any], night: Night) -> list[Any]:
    """Returns the decision on each metric of `night`, given a history of `lines` in that order."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        with Path(folder, f"{night.line['workload']}.jsonl").open("w") as history:
            for day, line in enumerate(lines):
                started_at = f"{date(2020, 1, 1) + timedelta(day)}T00:00:00Z"
                print(json.dumps(line | {"started_at": started_at}), file=history)
        judgement = json.loads(harness.gate(night.result, Path(folder), "night", "--json")[1])
    if judgement["runs"] != len(lines):
        raise NotMeasuredError(f"{night.result} is not comparable with all other runs")
    return list(judgement["figures"])


def fails(metric: Any) -> bool:
    return bool(metric["decision"] == "regression")


def job(harness: Harness, nights: list[Night]) -> Outcome:
    """Judges the last of `nights` against the others, unchanged and slowed."""
    lines, night = [earlier.line for earlier in nights[:-1]], nights[-1]
    has_failed = any(map(fails, judge(harness, lines, night)))
    slowed = []
    if len(lines) >= EARLIER_RUNS_MIN:
        slowed = judge(harness, list(map(with_faster_metrics, lines)), night)
    return Outcome(has_failed, slowed)


def rows(harness: Harness, label: str, folders: list[Path]) -> Iterator[Row]:
    nights = [load(harness, result) for folder in folders for result in find_results(folder)]
    if len(nights) <= EARLIER_RUNS_MIN:
        raise NotMeasuredError(f"it needs at least {EARLIER_RUNS_MIN + 1} {label}")
    length = min(len(nights), NIGHTS_MAX)
    orders = [harness.random.sample(nights, length) for _ in range(ORDERS)]
    jobs = [order[:end] for order in orders for end in range(2, length + 1)]
    with ThreadPoolExecutor() as pool:
        outcomes = list(pool.map(lambda history: job(harness, history), jobs))
    label = f"{len(nights)} {label}"
    failures = [outcome.has_failed for outcome in outcomes]
    yield share(f"{label}: unchanged jobs that fail", failures, most=FALSE_PERCENT_MAX)
    slowed = [metric for outcome in outcomes for metric in outcome.slowed]
    for name, (_, description) in SLOWDOWNS.items():
        metrics = [metric for metric in slowed if metric["figure"].startswith(name)]
        if not metrics:
            raise NotMeasuredError(f"the {label} have no {name}; run ci-replication")
        condition = f"{label}: {description} that fail, from the third night on"
        row = share(condition, list(map(fails, metrics)), CAUGHT_PERCENT_MIN)
        stolen = sum("steal" in metric and not fails(metric) for metric in metrics)
        if stolen:
            excused = f"; stolen CPU time excused {100 * stolen / len(metrics):.1f} %"
            row = row._replace(reported=row.reported + excused)
        yield row


def check(harness: Harness) -> Iterator[Row]:
    tuning, held_out = harness.options.tuning_nights, harness.options.nights
    if not tuning and not held_out:
        raise NotMeasuredError("it needs --nights DIR")
    if tuning:
        yield from rows(harness, "tuning nights", tuning)
    if held_out:
        yield from rows(harness, "held-out nights", held_out)
