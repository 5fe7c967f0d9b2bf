"""Keeps the shapes that `bench_grid.py` has finished, so that an interrupted grid can resume."""

import hashlib
import json
import platform
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from rounds import Tally


class Measured(NamedTuple):
    """The rounds of one shape."""

    # The log layout that `fast` chose, or nothing if `fast` did not finish a run.
    layout: str
    # The MB/s of each round, for each side that completed all rounds.
    rates: dict[str, list[float]]
    # The reason for each side that failed.
    failures: dict[str, str]
    is_kafka_cold: bool
    tally: Tally


def digest_of_program(program: str) -> str:
    """Tells builds apart that have the same version, such as two with uncommitted changes."""
    return hashlib.sha256(Path(shutil.which(program) or program).read_bytes()).hexdigest()


class FinishedShapes:
    """A folder with one file for each shape. Without a folder, nothing is kept."""

    def __init__(self, folder: Path | None, programs: Iterable[str], settings: object) -> None:
        """A kept shape counts only on this machine, for the same `programs` and `settings`."""
        self.folder = folder
        self.conditions = ""
        if folder:
            folder.mkdir(parents=True, exist_ok=True)
            builds = list(map(digest_of_program, programs))
            self.conditions = json.dumps([platform.uname()[:3], builds, settings])

    def file(self, name: str) -> Path | None:
        return self.folder / f"{name}.json" if self.folder else None

    def find(self, name: str) -> Measured | None:
        file = self.file(name)
        if not file or not file.exists():
            return None
        stored = json.loads(file.read_text())
        if stored["conditions"] != self.conditions:
            return None
        layout, rates, failures, is_kafka_cold, tally = stored["measured"]
        return Measured(layout, rates, failures, is_kafka_cold, Tally(*tally))

    def keep(self, name: str, measured: Measured) -> None:
        """Stores a shape in one step, unless a side failed and the shape should be tried again."""
        file = self.file(name)
        if file and not measured.failures:
            draft = file.with_suffix(".draft")
            draft.write_text(json.dumps({"conditions": self.conditions, "measured": measured}))
            draft.replace(file)

    def forget(self, names: Iterable[str]) -> None:
        for file in filter(None, map(self.file, names)):
            file.unlink(missing_ok=True)
