"""Checks in the guest kernel's trace what each `direct-dsync` commit group sent to the drive."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# The write path of each part, and the bounds on its share of groups that are one FUA write.
EXPECTED = {"fua": ("overwrite", 0.9, 1.0), "no-fua": ("allocating", 0.0, 0.0)}
GROUPS_MIN = 50

SUBMITTED = re.compile(r" ([\d.]+): io_uring_submit_\w+: .*req (\w+),.* opcode WRITE,")
COMPLETED = re.compile(r" io_uring_complete: .*req (\w+),")
ISSUED = re.compile(r" block_rq_issue: \S+ (\w+) ")


def groups(trace: str) -> Iterator[tuple[float, list[str]]]:
    """Each group's start, and the kinds of all block requests until its end, whoever made them."""
    in_flight: set[str] = set()
    start = 0.0
    requests: list[str] = []
    for line in trace.splitlines():
        if found := SUBMITTED.search(line):
            if not in_flight:
                start, requests = float(found[1]), []
            in_flight.add(found[2])
        elif in_flight and (found := ISSUED.search(line)):
            requests.append(found[1])
        elif (found := COMPLETED.search(line)) and found[1] in in_flight:
            in_flight.remove(found[1])
            if not in_flight:
                yield start, requests


def failures(run: Path, cell: Any) -> Iterator[str]:
    path, low, high = EXPECTED[run.name]
    if cell["storage"].get("write_path") != path:
        yield f"the result should name the write path {path}: {cell['storage']}"
    if cell.get("power_loss_doubt"):
        yield cell["power_loss_doubt"]
    traced, measured_s = list(groups((run / "trace").read_text())), cell["repeats"][0]["measured_s"]
    measured = [requests for start, requests in traced if start > traced[-1][0] - measured_s]
    # An F after the W means FUA; a leading F is a flush.
    forced = sum(len(requests) == 1 and requests[0].startswith("WF") for requests in measured)
    print(f"       {forced} of {len(measured)} commit groups were one FUA write and nothing else")
    if len(measured) < GROUPS_MIN or not low <= forced / len(measured) <= high:
        yield f"expected {low:.0%} to {high:.0%} of at least {GROUPS_MIN} groups"
