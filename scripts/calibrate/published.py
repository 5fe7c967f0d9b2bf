#!/usr/bin/env python3
"""Generate the calibration's tables and their summary from the stored output of each part.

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
TABLES = STORED / "README.md"
PAGES = [TABLES, ROOT / "docs/findings/fsync.md"]
# The end of another generator's block must not open one.
BLOCK = re.compile(r"^<!-- (?!end )(\w+) -->\n.*?^<!-- end -->$", re.MULTILINE | re.DOTALL)
SUMMARY = "summary"
CPUS = "cpus"
# The findings show the values of the part `null` under this name, without its targets.
RAM_DISK = "ram_disk"
HEAD = "| Condition | Truth | Reported | Target |\n|---|---|---|---|"


class Output(NamedTuple):
    seed: int
    commit: str
    rows: list[Row]
    # None if the model was not stored, or the kernel does not name it.
    cpu: str | None = None


def cpu_model() -> str | None:
    found = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return found[1] if found else None


def line(row: Row) -> str:
    outcome = {True: "met", False: "MISSED", None: "none"}[row.is_met]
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
    rows = [Row(**row) for row in fields["rows"]]
    return Output(fields["seed"], fields["commit"], rows, fields.get("cpu"))


def cpus(models: dict[str, str | None]) -> str:
    """Says on which CPUs the parts ran. `models` has the model of each part."""
    sentences = []
    for model in dict.fromkeys(filter(None, models.values())):
        parts = [f"`{part}`" for part, own in models.items() if own == model]
        which = "All parts" if len(parts) == len(models) else ", ".join(parts)
        sentences.append(f"{which} ran on {model} CPUs.")
    if None in models.values():
        which = "the other" if sentences else "these"
        sentences.append(f"The CPU model was not stored with {which} parts.")
    return " ".join(sentences)


def summary(parts: Iterable[str]) -> list[str]:
    lines = ["| Part | Rows that meet their target | Seed | Commit |\n|---|---|---:|---|"]
    for part in parts:
        cells = "not run | |"
        if output := load(part):
            outcomes = [row.is_met for row in output.rows if row.is_met is not None]
            met, count = sum(outcomes), len(outcomes)
            missed = f": {count - met} MISSED" if met < count else ""
            cells = f"{met} of {count}{missed} | {output.seed} | {output.commit}"
        lines.append(f"| [`{part}`](#{part}) | {cells} |")
    return lines


def ram_disk() -> list[str]:
    output = load("null")
    if not output:
        return ["Not run."]
    rows = (f"| {row.condition} | {row.reported} |" for row in output.rows)
    return ["| Condition | fsync adds |\n|---|---|", *rows]


def regenerated(page: str) -> str:
    def block(match: re.Match[str]) -> str:
        parts = [name for name in BLOCK.findall(TABLES.read_text()) if name not in (CPUS, SUMMARY)]
        if match[1] == SUMMARY:
            lines = summary(parts)
        elif match[1] == RAM_DISK:
            lines = ram_disk()
        elif match[1] == CPUS:
            lines = [cpus({part: stored.cpu for part in parts if (stored := load(part))})]
        else:
            output = load(match[1])
            lines = [HEAD, *map(line, output.rows)] if output else ["Not run."]
        return "\n".join([f"<!-- {match[1]} -->", *lines, "<!-- end -->"])

    return BLOCK.sub(block, page)


def write() -> None:
    for page in PAGES:
        page.write_text(regenerated(page.read_text()))


def check() -> None:
    for page in PAGES:
        if page.read_text() != regenerated(page.read_text()):
            raise SystemExit(f"{page} differs from {STORED}: run `make doc-tables`")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only fail if a table differs")
    if parser.parse_args().check:
        check()
    else:
        write()
