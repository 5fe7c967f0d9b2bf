#!/usr/bin/env python3
"""Check that three surveys in a row keep their budget and agree within their stated ranges.

The second and third use the rates of the first. Two figures agree if their ranges overlap.
Exit status: 0 if all figures agree and no survey took more than its budget plus 10 %, else 1.
"""

import argparse
import json
import subprocess
import sys
import time
from itertools import combinations
from pathlib import Path
from typing import NamedTuple


class Figure(NamedTuple):
    median: float
    low: float
    high: float

    def __str__(self) -> str:
        return f"{self.median:.3g} ({self.low:.3g} to {self.high:.3g})"


def figures(survey: Path) -> dict[str, Figure]:
    """Every figure of a survey's tables that has a range."""
    sections = json.loads((survey / "survey.json").read_text())["summary"]["sections"]
    return {
        f"{table['id']} / {row['label']} / {column}": Figure(entry["median"], *entry["range"])
        for section in sections
        for table in section["tables"]
        for row in table["rows"]
        for column, entry in zip(table["columns"], row["entries"], strict=True)
        if isinstance(entry, dict) and entry["range"]
    }


def agree(surveys: list[Path]) -> bool:
    pairs = [
        (name, one[name], other[name])
        for one, other in combinations(map(figures, surveys), 2)
        for name in sorted(one.keys() & other.keys())
    ]
    if not pairs:
        print("no figure has a range in two surveys: raise the budget")
        return False
    apart = [(name, a, b) for name, a, b in pairs if a.low > b.high or b.low > a.high]
    for name, a, b in apart:
        print(f"DISAGREE {name}: {a} and {b}")
    held = sum(
        (a.low <= b.median <= a.high) + (b.low <= a.median <= b.high) for _, a, b in pairs
    )
    print(f"{len(pairs) - len(apart)} of {len(pairs)} pairs of figures agree")
    print(f"{held / len(pairs) / 2:.0%} of medians are within another survey's range")
    return not apart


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
