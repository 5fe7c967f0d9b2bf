#!/usr/bin/env python3
"""Wait until what an earlier run wrote, deleted or freed no longer disturbs a directory's drive."""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import steal

BLOCK_BYTES = 4096
PERIOD_S = 0.025
# A write has stalled if it took longer than this, and than so many times the median.
STALL_S = 0.020
STALL_OVER_MEDIAN = 10
QUIET_S = 0.5
# The kernel reports freed memory to the hypervisor after two seconds, which can stop the drive.
REPORTING_QUIET_S = 2.2
REST_S_MAX = 15
BALLOONS = Path("/sys/bus/virtio/drivers/virtio_balloon")
REPORTING_BIT = 5


def reports_free_pages() -> bool:
    return any(it.read_text()[REPORTING_BIT] == "1" for it in BALLOONS.glob("virtio*/features"))


def becomes_quiet(write: Callable[[], None], quiet_s: float) -> bool:
    """Repeats `write` until none has stalled for `quiet_s`, or the time is up."""
    start = time.monotonic()
    writes: list[tuple[float, float]] = []
    while (began := time.monotonic()) < start + REST_S_MAX:
        write()
        now = time.monotonic()
        writes.append((now, now - began))
        # All writes are judged again, because a stall of the first shows only beside later ones.
        limit_s = max(STALL_S, STALL_OVER_MEDIAN * statistics.median_low(it for _, it in writes))
        since = max((end for end, took_s in writes if took_s > limit_s), default=writes[0][0])
        if now - since >= quiet_s:
            return True
        time.sleep(max(began + PERIOD_S - now, 0))
    return False


def sync(directory: str | Path) -> None:
    if subprocess.run(["sync", "--file-system", "--", directory], check=False).returncode:
        raise OSError(f"cannot sync the file system of {directory}")


@steal.left_out()
def rest(directory: str | Path, fixed_s: float | None = None) -> None:
    """Syncs the file system, and then waits for a quiet drive or else for `fixed_s`."""
    sync(directory)
    if fixed_s is not None:
        time.sleep(fixed_s)
        return
    with tempfile.TemporaryFile(dir=directory) as file:

        def write() -> None:
            os.pwrite(file.fileno(), os.urandom(BLOCK_BYTES), 0)
            os.fdatasync(file)

        if not becomes_quiet(write, REPORTING_QUIET_S if reports_free_pages() else QUIET_S):
            print(f"# {directory} still stalls after a rest of {REST_S_MAX} s", file=sys.stderr)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory")
    rest(parser.parse_args().directory)
