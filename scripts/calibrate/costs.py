"""Checks the cost of fsync on a survey's lightest step: next to none in memory, and more on slower drives."""

import importlib
import sys
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from statistics import median

from harness import Harness, Row, fio_sync_ms, measured
from medium import Behaviour
from rig import drive

sys.path.append(str(Path(__file__).resolve().parents[1]))
memory_drive = importlib.import_module("memory_drive")
rest = importlib.import_module("rest").rest

FILE_SYSTEMS = ["xfs", "ext4"]
NULL_DRIVE_GIB = 6
NULL_SURVEYS = 3
NULL_MS_MAX = 1.5
# An append's sync takes two flushes and its writes, so these give about 1, 4 and 12 ms.
FLUSHES_MS = (0.2, 1.6, 5.6)
BYTES_PER_S = 100e6
ROUNDS = 5
SYNC_SHARE_MIN = 0.8
LIGHT = "--only light --durability page-cache,fsync --partitions 3"


def cost_ms(harness: Harness, mount: Path) -> float:
    """Surveys `mount`, and returns what fsync adds to the p50 of acks=all."""
    survey = harness.survey([mount], f"{LIGHT} --budget {harness.options.budget or '20s'}")
    added = survey.lightest_ms("fsync", "p50") - survey.lightest_ms("page-cache", "p50")
    return float(f"{added:.3g}")


def null(harness: Harness, file_system: str) -> Iterator[Row]:
    with memory_drive.mounted(file_system, NULL_DRIVE_GIB) as mount:
        costs = sorted(cost_ms(harness, mount) for _ in range(NULL_SURVEYS))
    yield Row(
        f"{file_system} in memory",
        f"at most {NULL_MS_MAX} ms",
        f"{median(costs):g} ms ({costs[0]:g}-{costs[-1]:g}, {len(costs)} surveys)",
        median(costs) <= NULL_MS_MAX,
    )


def check_null(harness: Harness) -> Iterator[Row]:
    for file_system in harness.chosen(FILE_SYSTEMS):
        yield from measured(f"{file_system} in memory", null(harness, file_system))


def check_syncs(harness: Harness) -> Iterator[Row]:
    order = list(FLUSHES_MS)
    syncs_ms: dict[float, float] = {}

    def cost_with(flush_ms: float) -> float:
        with drive(Behaviour(BYTES_PER_S, flush_ms / 1e3)) as mount:
            # Only a real drive shows when the last drive's memory has been taken back.
            rest(harness.data)
            if flush_ms not in syncs_ms:
                syncs_ms[flush_ms] = fio_sync_ms(mount)
            return cost_ms(harness, mount)

    for number in range(1, ROUNDS + 1):
        order.reverse()
        costs = dict(sorted((flush_ms, cost_with(flush_ms)) for flush_ms in order))
        rises = all(faster < slower for faster, slower in pairwise(costs.values()))
        yield Row(
            f"round {number}",
            f"fio syncs in {', '.join(f'{syncs_ms[it]:.1f}' for it in costs)} ms",
            f"fsync adds {', '.join(f'{it:g}' for it in costs.values())} ms",
            rises and all(costs[it] >= SYNC_SHARE_MIN * syncs_ms[it] for it in costs),
        )
