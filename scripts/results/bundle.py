"""Puts the result of `survey` or `isr-cost` into one folder that `ackmark report` can open.

The workloads' results are not abridged, because the report computes its answers and charts from them.
"""

import json
from pathlib import Path

from stored import Json, load, store

WORKLOADS = "workloads"


def without_path(document: Json, data: Path) -> Json:
    """Replaces the measuring machine's data directory by DIR."""
    path = json.dumps(str(data.resolve()))[:-1]
    renamed: Json = json.loads(json.dumps(document).replace(path, '"DIR'))
    return renamed


def bundle(record_file: Path, folder: Path, data: Path) -> None:
    """Copies `survey.json` or `isr-cost.json` into `folder`, with the results that it refers to."""
    record = without_path(json.loads(record_file.read_text()), data)
    sources = [record_file.parent / name for name in record["results"]]
    record["results"] = [f"{WORKLOADS}/{source.parent.name}/{source.name}" for source in sources]
    for source, name in zip(sources, record["results"], strict=True):
        (folder / name).mkdir(parents=True)
        store(folder / name, without_path(load(source), data))
    text = json.dumps(record, ensure_ascii=False, separators=(",", ":"))
    (folder / record_file.name).write_text(f"{text}\n")
