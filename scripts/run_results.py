"""Finds and reads what `ackmark run --out DIR` has stored."""

import json
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def latest_file(out: str | Path) -> Path:
    """The result that was written last below `out`."""
    files = Path(out).glob("*/*/result.json")
    return max(files, key=lambda file: file.stat().st_mtime_ns)


def latest(out: str | Path) -> Json:
    """Reads `latest_file`, and warns if a debug build measured it."""
    result: Json = json.loads(latest_file(out).read_text())
    if result["tool"]["build"] != "release":
        print("debug build: the figures are not valid", file=sys.stderr)
    return result
