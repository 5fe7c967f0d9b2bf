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
PUBLISHED = ROOT / "results/published"
RESULT = "result.json.gz"
OUTPUT = "output.txt"


def program() -> str:
    return os.getenv("ACKMARK") or str(ROOT / "target/release/ackmark")


def load(folder: Path) -> Json:
    """Reads the result in `folder`, whether it is compressed or not."""
    plain = (folder / RESULT).with_suffix("")
    data = plain.read_bytes() if plain.exists() else gzip.decompress((folder / RESULT).read_bytes())
    result: Json = json.loads(data)
    return result


def store(folder: Path, result: Json) -> None:
    text = json.dumps(result, ensure_ascii=False, separators=(",", ":"))
    (folder / RESULT).write_bytes(gzip.compress(text.encode(), mtime=0))


def figure_lines(output: str) -> list[tuple[str, str, str]]:
    """Name, value and detail of each figure that a storage benchmark has printed."""
    value, outcome = r"[\d.]+(?: \([^()]*rounds?\))?", "met|MISSED|undecided"
    found = re.findall(rf"^(.+?) +({value})  [<>]= \S+ +({outcome}) *(.*)$", output, re.MULTILINE)
    return [
        (name, f"{figure}, {word}" if word == "undecided" else figure, detail)
        for name, figure, word, detail in found
    ]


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


def provenance(*results: Json) -> str:
    """Each machine and commit once, with the numbers of repeats."""
    repeats: dict[str, set[int]] = {}
    for result in results:
        commit, dash, dirty = result["tool"]["commit"].partition("-")
        cpu = result["environment"]["cpu"]["model"].replace("(R)", "").replace(" Processor", "")
        status = "" if result["status"] == "complete" else f", **{result['status']}**"
        origin = f"{cpu}, commit {commit[:7]}{dash}{dirty}{status}"
        repeats.setdefault(origin, set()).add(result["workload"]["load"]["repeats"])
    return "; ".join(
        f"{origin}, {' or '.join(map(str, sorted(counts)))} repeat{'s' * (max(counts) > 1)}"
        for origin, counts in repeats.items()
    )
