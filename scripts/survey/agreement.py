#!/usr/bin/env python3
"""Check that three surveys in a row keep their budget and agree within their stated ranges.

The second and third use the rates of the first. Exit status: 0 if 85 % of each survey's figures lie
in the others' ranges, the median range of its four headline ratios spans at most 1.6x, and it took at
most its budget plus 10 %. Only p50s are judged: one run cannot bound the stalls of another.
"""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from typing import NamedTuple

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


def agree(surveys: list[Path]) -> bool:
    each = [figures(survey) for survey in surveys]
    passed = len(each) > 1
    for survey, own in zip(surveys, each, strict=True):
        inside = [
            other[name].low <= figure.median <= other[name].high
            for other in each
            for name, figure in own.items()
            if other is not own and name in other
        ]
        spans = [own[name].high / own[name].low for name in HEADLINES if name in own]
        if not inside:
            print(f"{survey}: no figure has a range in two surveys; raise the budget")
            return False
        share = sum(inside) / len(inside)
        print(f"{survey}: {share:.0%} of {len(inside)} figures lie in the others' ranges")
        passed &= share >= INSIDE_MIN
        if spans:
            print("  headline ratios:", ", ".join(str(own[name]) for name in HEADLINES if name in own))
            print(f"  median of upper / lower bound: {median(spans):.2f}")
            passed &= median(spans) <= SPAN_MAX
    return passed


def measure(command: list[str], out: Path) -> tuple[list[Path], bool]:
    """Three surveys, and whether all ended in time."""
    surveys: list[Path] = []
    in_time = True
    for _ in range(3):
        rates = ["--rates-from", str(surveys[0])] if surveys else []
        started = time.monotonic()
        subprocess.run([*command, "--out", str(out), *rates], check=True)
        took = time.monotonic() - started
        surveys.append(max((out / "survey").iterdir()))
        budget = json.loads((surveys[-1] / "survey.json").read_text())["budget_s"]
        print(f"took {took:.1f} s of {budget:.0f} s", flush=True)
        in_time &= took <= 1.1 * budget
    return surveys, in_time


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("surveys", nargs="*", type=Path, help="compare these instead of measuring")
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", default=".")
    parser.add_argument("--out", type=Path, default=Path("results"))
    parser.add_argument("--budget", default="3m")
    parser.add_argument("--only", help="passed to ackmark survey")
    options = parser.parse_args()
    surveys, in_time = options.surveys, True
    if not surveys:
        only = ["--only", options.only] if options.only else []
        command = [options.ackmark, "survey", options.data, "--budget", options.budget, *only]
        surveys, in_time = measure(command, options.out)
    return 0 if agree(surveys) and in_time else 1


if __name__ == "__main__":
    sys.exit(main())
