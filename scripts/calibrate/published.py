#!/usr/bin/env python3
"""Generate the tables of docs/calibration.md from the stored output of each part.

A part's table stands between the lines `<!-- PART -->` and `<!-- end -->`.
"""

import argparse
import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from harness import Row

ROOT = Path(__file__).resolve().parents[2]
STORED = ROOT / "results/calibration"
PAGE = ROOT / "docs/calibration.md"
BLOCK = re.compile(r"^<!-- (\w+) -->\n.*?^<!-- end -->$", re.MULTILINE | re.DOTALL)
SUMMARY = "summary"
HEAD = "| Condition | Truth | Reported | Target |\n|---|---|---|---|"


class Output(NamedTuple):
    seed: int
    commit: str
    rows: list[Row]


def line(row: Row) -> str:
    outcome = "met" if row.is_met else "MISSED"
    return f"| {row.condition} | {row.truth} | {row.reported} | {outcome} |"


def store(part: str, output: Output) -> None:
    STORED.mkdir(exist_ok=True)
    fields = output._asdict() | {"rows": [row._asdict() for row in output.rows]}
    (STORED / f"{part}.json").write_text(json.dumps(fields, indent=1) + "\n")


def load(part: str) -> Output | None:
    file = STORED / f"{part}.json"
    if not file.exists():
        return None
    fields = json.loads(file.read_text())
    return Output(fields["seed"], fields["commit"], [Row(**row) for row in fields["rows"]])


def summary(parts: Iterable[str]) -> list[str]:
    lines = ["| Part | Rows that meet their target | Seed | Commit |\n|---|---|---:|---|"]
    for part in parts:
        cells = "not run | |"
        if output := load(part):
            met, count = sum(row.is_met for row in output.rows), len(output.rows)
            missed = f": {count - met} MISSED" if met < count else ""
            cells = f"{met} of {count}{missed} | {output.seed} | {output.commit}"
        lines.append(f"| [`{part}`](#{part}) | {cells} |")
    return lines


def regenerated(page: str) -> str:
    def block(match: re.Match[str]) -> str:
        if match[1] == SUMMARY:
            lines = summary(part for part in BLOCK.findall(page) if part != SUMMARY)
        else:
            output = load(match[1])
            lines = [HEAD, *map(line, output.rows)] if output else ["Not run."]
        return "\n".join([f"<!-- {match[1]} -->", *lines, "<!-- end -->"])

    return BLOCK.sub(block, page)


def write() -> None:
    PAGE.write_text(regenerated(PAGE.read_text()))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only fail if a table differs")
    if not parser.parse_args().check:
        write()
    elif PAGE.read_text() != regenerated(PAGE.read_text()):
        raise SystemExit(f"{PAGE} differs from {STORED}: run `make doc-tables`")
