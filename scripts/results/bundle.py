"""Puts the result of `survey` or `isr-cost` into one folder that `ackmark report` can open.

The workloads' results are not abridged, because the report computes its answers and charts from them.
"""

import json
from pathlib import Path

from stored import load, store

WORKLOADS = "workloads"


def bundle(record_file: Path, folder: Path) -> None:
    """Copies `survey.json` or `isr-cost.json` into `folder`, with the results that it refers to."""
    record = json.loads(record_file.read_text())
    sources = [record_file.parent / name for name in record["results"]]
    record["results"] = [f"{WORKLOADS}/{source.parent.name}/{source.name}" for source in sources]
    for source, name in zip(sources, record["results"], strict=True):
        (folder / name).mkdir(parents=True)
        store(folder / name, load(source))
    text = json.dumps(record, ensure_ascii=False, separators=(",", ":"))
    (folder / record_file.name).write_text(f"{text}\n")
