"""Measures how often `ackmark gate --history` fails unchanged and slowed jobs, with real runs.

The unchanged jobs start from an empty history. Each slowed commit then runs twice on a copy of that
history, and is recorded as the action would record it. With --commit-delay the controller is slowed
instead of the data path, and a failure counts only if it names the wait for the controller.
"""

import argparse
import json
import math
import shutil
import statistics
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Harness, Row


def disguise(result: Any, model: Any) -> None:
    """Gives a slowed result the settings of an unchanged one, as a real regression would have."""
    result["workload"] = model["workload"]
    for cell, twin in zip(result["cells"], model["cells"], strict=True):
        cell.update({key: twin[key] for key in ("name", "factors", "observed") if key in twin})


def job(harness: Harness, history: Path, commit: str, slowed: bool) -> tuple[str, dict[str, float]]:
    """Runs and judges one job: its decision and its figures."""
    options, flags = harness.options, []
    if slowed and options.commit_delay:
        flags.append(f"--set=cluster.commit_delay={options.commit_delay}")
    elif slowed:
        flags.append(f"--inject-slowdown={options.slowdown}")
    result = harness.result(options.workload, flags=flags)
    file, unchanged = history.with_name("result.json"), history.with_name("unchanged.json")
    if slowed:
        disguise(result, json.loads(unchanged.read_text()))
    else:
        unchanged.write_text(json.dumps(result))
    file.write_text(json.dumps(result))
    allowed = [f"--allow={kind}" for kind in options.allow]
    judgement = json.loads(harness.gate(file, history, commit, "--json", *allowed)[1])
    rows = [row for row in judgement["figures"] if "new" in row]
    decision = judgement["decision"]
    counts = Counter(row["decision"] for row in judgement["figures"])
    print(f"{commit}: {decision} {dict(counts)}", file=sys.stderr)
    failed = [row for row in rows if row["decision"] == "regression"]
    for row in failed:
        print(f"  {row['cell']}: {row['figure']} {row['new'] / row['base'] - 1:+.0%}", file=sys.stderr)
    if slowed and options.commit_delay and not any("controller" in row["figure"] for row in failed):
        decision = "controller not named"
    return decision, {f"{row['cell']}: {row['figure']}": row["new"] for row in rows}


def check(harness: Harness) -> Iterator[Row]:
    options = harness.options
    options.out.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix="history-calibration-", dir=options.out))
    print(f"the histories are kept in {folder}", file=sys.stderr)
    history = folder / "unchanged"
    decisions: Counter[str] = Counter()
    logarithms: defaultdict[str, list[float]] = defaultdict(list)
    for number in range(options.unchanged):
        decision, figures = job(harness, history, f"unchanged-{number}", slowed=False)
        decisions[decision] += 1
        for name, value in figures.items():
            logarithms[name].append(math.log(value))
    first = both = 0
    for number in range(options.slowed):
        commit = f"slowed-{number}"
        copy = Path(shutil.copytree(history, folder / commit))
        failed = [job(harness, copy, commit, slowed=True)[0] == "regression" for _ in range(2)]
        first += failed[0]
        both += all(failed)
    for name, values in logarithms.items():
        if len(values) > 1:
            print(f"noise of {name}: {statistics.stdev(values):.1%}", file=sys.stderr)
    yield Row(
        f"{options.unchanged} unchanged jobs",
        "none fails",
        ", ".join(f"{count} {decision}" for decision, count in decisions.items()),
        30 * decisions["regression"] <= options.unchanged,
    )
    yield Row(
        f"{options.slowed} commits, {options.commit_delay or options.slowdown} slower",
        "all fail",
        f"{first} fail, {both} also when rerun",
        10 * both >= 9 * options.slowed,
    )


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--workload", default="ci")
    group.add_argument("--allow", action="append", default=[], metavar="WHAT")
    group.add_argument("--unchanged", type=positive, default=30, metavar="JOBS")
    group.add_argument("--slowed", type=positive, default=10, metavar="COMMITS")
    group.add_argument("--slowdown", default="25%")
    group.add_argument("--commit-delay", metavar="TIME", help="slow the controller instead")
