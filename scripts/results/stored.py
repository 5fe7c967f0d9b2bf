"""Reads stored results and formats their figures."""

import gzip
import json
import os
import re
import statistics
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

Json = dict[str, Any]

ROOT = Path(__file__).resolve().parents[2]
RESULT = "result.json.gz"
OUTPUT = "output.txt"


def program() -> str:
    return os.getenv("ACKMARK") or str(ROOT / "target/release/ackmark")


def load(folder: Path) -> Json:
    result: Json = json.loads(gzip.decompress((folder / RESULT).read_bytes()))
    return result


def figure_lines(output: str) -> list[tuple[str, str, str]]:
    """Name, value and detail of each figure that a storage benchmark has printed."""
    rows = re.findall(r"^(.+?) +([\d.]+)  [<>]= \S+ +(?:met|MISSED) *(.*)$", output, re.MULTILINE)
    pairs = re.findall(r"^(concurrency \d+): ([\d.]+)x", output, re.MULTILINE)
    return rows + [(f"journal alone, {at}: appends / raft-engine", it, "") for at, it in pairs]


def median(values: Iterable[float]) -> float | None:
    samples = list(values)
    return statistics.median(samples) if samples else None


def significant(value: float) -> str:
    return f"{value:,.{0 if value >= 99.95 else 1 if value >= 9.995 else 2}f}"


def time(value: float | None, unit_ns: int = 1) -> str:
    if value is None:
        return "-"
    ns = value * unit_ns
    scale, unit = (1e9, "s") if ns >= 1e9 else (1e6, "ms") if ns >= 1e6 else (1e3, "us")
    return f"{significant(ns / scale)} {unit}"


def time_until(event: str, cell: Json, percentile: str) -> str:
    return time(cell["latency"][event]["percentiles_ns"].get(percentile))


ack = partial(time_until, "acknowledged")
consumed = partial(time_until, "consumed")


def broker_total(repeat: Json, figure: str) -> float | None:
    """The sum over the brokers' processes, unless one is unknown, as after a restart."""
    brokers = [node for node in repeat.get("nodes", []) if node["name"].startswith("broker")]
    values = [node["process"].get(figure) for node in brokers]
    known = values and all(isinstance(value, int | float) for value in values)
    return float(sum(values)) if known else None


def provenance(result: Json) -> str:
    commit, dash, dirty = result["tool"]["commit"].partition("-")
    cpu = result["environment"]["cpu"]["model"].replace("(R)", "").replace(" Processor", "")
    status = "" if result["status"] == "complete" else f", **{result['status']}**"
    repeats = result["workload"]["load"]["repeats"]
    return f"{cpu}, commit {commit[:7]}{dash}{dirty}, {repeats} repeat{'s' * (repeats > 1)}{status}"
