"""Checks that a CI job passes on an unchanged drive, and fails once its syncs take twice as long."""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import Harness, NotMeasuredError, Row, fio_sync_ms
from medium import Behaviour
from rig import drive

WORKLOAD = "fixtures/workloads/ci-replication.toml"
UNCHANGED_JOBS = 10
# An append's fdatasync on ext4 flushes before and after its journal commit.
FLUSHES_PER_SYNC = 2


def job(harness: Harness, mount: Path, history: Path, name: str) -> set[str]:
    """Runs the workload and its gate, and returns the cells that failed."""
    out = history / name
    run = [harness.ackmark, "run", WORKLOAD, "--no-floors"]
    subprocess.run(
        [*run, "--data", mount, "--out", out], capture_output=True, check=True
    )
    harness.keep(out)
    has_failed, screen = harness.gate(next(out.glob("*/*")), history, name)
    failed = set(re.findall(r"^REGRESSION +([^:]+):", screen, re.MULTILINE))
    if has_failed != bool(failed):
        raise NotMeasuredError(f"the gate's exit status contradicts its output: {screen}")
    if harness.shows_screens:
        print(f"$ gate {name}\n{screen}", file=sys.stderr)
    return failed


def stolen(history: Path, jobs: slice) -> str:
    """Describes the most CPU time that the hypervisor took from a cell of these jobs."""
    lines = (history / "ci-replication.jsonl").read_text().splitlines()[jobs]
    percents = (it or 0 for line in lines for it in json.loads(line).get("steal_percents", []))
    return f"up to {max(percents, default=0):.0f} % stolen"


def check(harness: Harness) -> Iterator[Row]:
    flush_ms = harness.random.uniform(0.2, 0.5)
    with tempfile.TemporaryDirectory() as folder:
        with drive(Behaviour(flush_s=flush_ms / 1e3)) as mount:
            sync_ms = fio_sync_ms(mount)
            failures = sum(
                bool(job(harness, mount, Path(folder), f"same-{number}"))
                for number in range(UNCHANGED_JOBS)
            )
        steal = stolen(Path(folder), slice(UNCHANGED_JOBS))
        condition = f"{UNCHANGED_JOBS} jobs, sync {sync_ms:.2f} ms, {steal}"
        yield Row(condition, "0 fail", f"{failures} fail", failures == 0)

        flush_ms += sync_ms / FLUSHES_PER_SYNC
        with drive(Behaviour(flush_s=flush_ms / 1e3)) as mount:
            sync_ms = fio_sync_ms(mount)
            failed = job(harness, mount, Path(folder), "slower")
        yield Row(
            f"then sync {sync_ms:.2f} ms, {stolen(Path(folder), slice(UNCHANGED_JOBS, None))}",
            "a synced cell fails",
            ", ".join(sorted(failed)) or "none",
            any("sync" in cell for cell in failed),
        )
