"""Replays recorded histories through `gate --history` and `trend`, as they are and with a slowdown."""

import argparse
import json
import shutil
import tempfile
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta
from pathlib import Path
from statistics import mean, median
from typing import Any, NamedTuple

from harness import Harness, NotMeasuredError, Row

RUNS, SLOWED_FROM, GRACE_RUNS = 70, 45, 5
SLOWDOWNS = (0, 0.2, 0.4)
# A window is steady if the medians of its fifths lie within the gate's default limit.
STEADY_WITHIN, NOISE_MAX = 1.1, 0.12
STEP_WITHIN_RUNS = 2


class Outcome(NamedTuple):
    # Whether the gate failed each run from SLOWED_FROM on.
    failures: list[bool]
    steps: list[int]


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--histories",
        type=Path,
        metavar="FILE",
        help='the time of each run, in any unit: {"series": {"NAME": [1.0, 1.02, ...]}}',
    )


def load(file: Path | None) -> list[list[float]]:
    if not file:
        raise NotMeasuredError("it needs --histories FILE")
    try:
        series = json.loads(file.read_text())["series"].values()
        return [[float(time) for time in times] for times in series]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise NotMeasuredError(
            f"{file}: {error}: `series` must map names to lists of numbers"
        ) from error


def steady_windows(times: list[float]) -> Iterator[list[float]]:
    """They do not overlap."""
    for end in range(RUNS, len(times) + 1, RUNS):
        window = times[end - RUNS : end]
        fifths = [median(window[at : at + RUNS // 5]) for at in range(0, RUNS, RUNS // 5)]
        level = median(window)
        if (
            min(window) > 0
            and max(fifths) < STEADY_WITHIN * min(fifths)
            and mean(abs(time - level) for time in window) < NOISE_MAX * level
        ):
            yield [time / level for time in window]


def fails(harness: Harness, model: Any, history: Path, run: int, time: float) -> bool:
    """Judges and records a copy of the result `model`, whose rate is divided by `time`."""
    (cell,) = model["cells"]
    repeats = [it | {"achieved_per_s": 1000 / time} for it in cell["repeats"]]
    changes = {
        "cells": [cell | {"repeats": repeats}],
        "run_id": str(uuid.uuid4()),
        "started_at": f"{date(2020, 1, 1) + timedelta(run)}T00:00:00Z",
    }
    file = history.with_name("result.json")
    file.write_text(json.dumps(model | changes))
    return harness.gate(file, history, f"run-{run}", "--percentiles=p50")[0]


def replay(harness: Harness, model: Any, window: list[float]) -> list[Outcome]:
    """There is one outcome for each slowdown."""
    outcomes = []
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        common = Path(folder, "common")
        for run in range(SLOWED_FROM):
            fails(harness, model, common, run, window[run])
        for slowdown in SLOWDOWNS:
            history = Path(shutil.copytree(common, common.with_name(str(slowdown))))
            failures = [
                fails(harness, model, history, run, (1 + slowdown) * window[run])
                for run in range(SLOWED_FROM, RUNS)
            ]
            trends = json.loads(harness.output("trend", f"--history={history}", "--json"))
            (rate,) = (it for it in trends if it["figure"] == "rate")
            outcomes.append(Outcome(failures, [step["at"] for step in rate["steps"]]))
    return outcomes


def share(condition: str, hits: list[bool], least: int = 0, most: int = 100) -> Row:
    percent = 100 * mean(hits)
    return Row(
        condition,
        f"at least {least} %" if least else f"at most {most} %",
        f"{percent:.1f} % of {len(hits)}",
        least <= percent <= most,
    )


def check(harness: Harness) -> Iterator[Row]:
    file = harness.options.histories
    windows = [it for times in load(file) for it in steady_windows(times)]
    if not windows:
        raise NotMeasuredError(f"{file} has no {RUNS} steady runs in a row")
    model = harness.result(
        "default", "acks=1", "durability=page-cache", "duration=300ms", "repeats=5"
    )
    with ThreadPoolExecutor() as pool:
        outcomes = pool.map(lambda window: replay(harness, model, window), windows)
        same, slow, slower = zip(*outcomes, strict=True)
    yield share("unchanged runs that fail", [run for it in same for run in it.failures], most=2)
    for percent, slowed, least in (20, slow, 80), (40, slower, 95):
        yield share(
            f"runs {percent} % slower that fail, from the sixth on",
            [run for it in slowed for run in it.failures[GRACE_RUNS:]],
            least,
        )
    found = [any(abs(at - SLOWED_FROM) <= STEP_WITHIN_RUNS for at in it.steps) for it in slower]
    yield share("steps of 40 % that `trend` finds", found, 90)
    yield share(
        "unchanged windows in which `trend` reports a step, which may be small and real",
        [bool(it.steps) for it in same],
        most=30,
    )
