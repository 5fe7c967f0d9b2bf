"""Checks that three surveys in a row keep their budget and agree within their stated ranges.

The second and third use the rates of the first. Only p50s are judged: one run cannot bound the stalls
of another.
"""

import argparse
import json
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

from harness import Harness, NotMeasuredError, Row

INSIDE_MIN = 0.85
SPAN_MAX = 1.6
HEADLINES = [
    f"p50_ratio / {mode} / {load}, acks=all"
    for load in ("light", "half")
    for mode in ("fsync", "O_DIRECT")
]


class Figure(NamedTuple):
    median: float
    low: float
    high: float

    def __str__(self) -> str:
        return f"{self.median:.3g} ({self.low:.3g} to {self.high:.3g})"


def figures(survey: Path) -> dict[str, Figure]:
    """Every p50 and ratio of p50s that has a range."""
    sections = json.loads((survey / "survey.json").read_text())["summary"]["sections"]
    return {
        f"{table['id']} / {row['label']} / {column}": Figure(entry["median"], *entry["range"])
        for section in sections
        for table in section["tables"]
        if table["id"] in ("p50_ms", "p50_ratio")
        for row in table["rows"]
        for column, entry in zip(table["columns"], row["entries"], strict=True)
        if isinstance(entry, dict) and entry["range"]
    }


def agree(surveys: list[Path]) -> Iterator[Row]:
    each = [figures(survey) for survey in surveys]
    for number, own in enumerate(each, 1):
        inside = [
            other[name].low <= figure.median <= other[name].high
            for other in each
            for name, figure in own.items()
            if other is not own and name in other
        ]
        spans = [own[name].high / own[name].low for name in HEADLINES if name in own]
        if not inside:
            raise NotMeasuredError("no figure has a range in two surveys: raise --budget")
        share = sum(inside) / len(inside)
        yield Row(
            f"survey {number}, p50s",
            "in the others' ranges",
            f"{100 * share:.0f} % of {len(inside)}",
            share >= INSIDE_MIN,
        )
        if spans:
            yield Row(
                f"survey {number}, headline ratios",
                f"ranges within {SPAN_MAX}x",
                ", ".join(str(own[name]) for name in HEADLINES if name in own),
                median(spans) <= SPAN_MAX,
            )


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--surveys", nargs="+", type=Path, help="compare these instead of measuring")
    group.add_argument("--only", help="passed to ackmark survey")


def check(harness: Harness) -> Iterator[Row]:
    options = harness.options
    surveys: list[Path] = options.surveys or []
    flags = [f"--budget={options.budget or '4m'}", f"--out={options.out}"]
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
