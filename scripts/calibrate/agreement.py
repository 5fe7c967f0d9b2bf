"""Checks that three surveys in a row keep their budget and agree within their stated intervals.

The second and third use the rates of the first. Only p50s are judged: one run cannot bound the stalls
of another.
"""

import argparse
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from harness import Harness, NotMeasuredError, Row

INSIDE_MIN = 0.85


class Median(NamedTuple):
    value: float
    low: float
    high: float


def medians(survey: Path) -> dict[tuple[int, str, float], Median]:
    """Every p50 that has an interval, by its side, its acks and its load."""
    return {
        (curve["side"], curve["acks"], point["rate_bytes_per_s"]): Median(**point["p50_ms"])
        for curve in json.loads((survey / "survey.json").read_text())["curves"]
        for point in curve["points"]
        if point["p50_ms"]["low"] is not None
    }


def agree(surveys: list[Path]) -> Iterator[Row]:
    each = [medians(survey) for survey in surveys]
    for number, own in enumerate(each, 1):
        inside = [
            other[point].low <= median.value <= other[point].high
            for other in each
            for point, median in own.items()
            if other is not own and point in other
        ]
        if not inside:
            raise NotMeasuredError("no p50 has an interval in two surveys: raise --budget")
        share = sum(inside) / len(inside)
        yield Row(
            f"survey {number}, p50s",
            "in the others' intervals",
            f"{100 * share:.0f} % of {len(inside)}",
            share >= INSIDE_MIN,
        )


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--surveys", nargs="+", type=Path, help="compare these instead of measuring")
    group.add_argument("--only", help="passed to ackmark survey")


def check(harness: Harness) -> Iterator[Row]:
    options = harness.options
    surveys: list[Path] = options.surveys or []
    flags = [f"--budget={options.budget or '5m'}", f"--out={options.out}"]
    flags += [f"--only={options.only}"] if options.only else []
    for number in () if surveys else (1, 2, 3):
        rates = [f"--rates-from={first}" for first in surveys[:1]]
        started = time.monotonic()
        harness.output("survey", str(harness.data), *flags, *rates)
        took = time.monotonic() - started
        surveys.append(max((options.out / "survey").iterdir()))
        budget = json.loads((surveys[-1] / "survey.json").read_text())["budget_s"]
        yield Row(f"survey {number}", f"{budget:.0f} s", f"{took:.0f} s", took <= 1.1 * budget)
    yield from agree(surveys)
