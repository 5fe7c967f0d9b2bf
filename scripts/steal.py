"""Measures the share of the CPU time that the hypervisor takes during a benchmark."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

# From here on a row shows the share.
NOTED_PERCENT = 5
# Beyond this a ratio says more about the host than about either side, which it slows unequally.
# The value is chosen: synced loads alone make some hosts take up to a fifth.
JUDGED_PERCENT_MAX = 25

_left_out = [0, 0]


def cpu_ticks() -> tuple[int, int]:
    """The stolen and the total CPU time since boot, less what was left out."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[7] - _left_out[0], sum(ticks) - _left_out[1]


def leave_out_since(before: tuple[int, int]) -> None:
    for index, after in enumerate(cpu_ticks()):
        _left_out[index] += after - before[index]


@contextmanager
def left_out() -> Iterator[None]:
    """Stops the count during a rest or a check of the host, which would dilute the share."""
    before = cpu_ticks()
    yield
    leave_out_since(before)


def percent_since(before: tuple[int, int]) -> float:
    stolen, total = cpu_ticks()
    return 100 * (stolen - before[0]) / max(total - before[1], 1)
