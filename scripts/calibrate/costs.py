"""Checks the cost of fsync in a survey's headline: next to none in memory, and more on slower drives."""

import importlib
import json
import sys
import tempfile
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from statistics import median

from harness import Harness, NotMeasuredError, Row, Survey, fio_sync_ms, measured
from medium import Behaviour
from rig import drive

sys.path.append(str(Path(__file__).resolve().parents[1]))
memory_drive = importlib.import_module("memory_drive")
rest = importlib.import_module("rest").rest

FILE_SYSTEMS = ["xfs", "ext4"]
NULL_DRIVE_GIB = 6
NULL_SURVEYS = 3
NULL_MB_PER_S_MIN = 20
NULL_MS_MAX = 1.5
NULL_OVER_PLAIN_MAX = 3
# An append's sync takes two flushes and its writes, so these give about 1, 4 and 12 ms.
FLUSHES_MS = (0.2, 1.6, 5.6)
# The load follows the bandwidth, and must leave CPU time for the process that plays the drive.
BYTES_PER_S = 100e6
ROUNDS = 5
SYNC_SHARE_MIN = 0.8
RECORD_BYTES = 1024
# The index of the column "half, p50" in the table latency_ms.
HALF_P50 = 2


def load_mb_per_s(survey: Survey) -> float:
    return float(survey.stored["plan"]["half_per_s"] or 0) * RECORD_BYTES / 1e6


def added_ms(survey: Survey, writer: str) -> float | None:
    """What fsync adds to the p50 of `writer` at half load, even if that is within the noise."""
    rows = survey.table("latency_ms")
    synced, cached = (rows.get(f"{mode}, {writer}") for mode in ("fsync", "page cache"))
    if not (synced and cached and synced[HALF_P50] and cached[HALF_P50]):
        return None
    difference = synced[HALF_P50]["median"] - cached[HALF_P50]["median"]
    return float(f"{difference:.3g}")


def cost_ms(survey: Survey) -> float:
    found = added_ms(survey, "acks=all")
    if found is None:
        raise NotMeasuredError("the survey has no p50 for half load; raise --budget")
    return found


def null(harness: Harness, file_system: str) -> Iterator[Row]:
    flags = f"--only throughput,light,half --budget {harness.options.budget or '60s'}"
    with memory_drive.mounted(file_system, NULL_DRIVE_GIB) as mount:
        surveys = [harness.survey([mount], flags) for _ in range(NULL_SURVEYS)]
    costs, load = sorted(map(cost_ms, surveys)), median(map(load_mb_per_s, surveys))
    # Without a figure for plain writes, the stricter limit applies.
    plain = median(added_ms(it, "bare writer") or 0 for it in surveys)
    limit = max(NULL_MS_MAX, NULL_OVER_PLAIN_MAX * plain)
    yield Row(
        f"{file_system} in memory, {load:.0f} MB/s",
        f"at most {limit:.3g} ms (plain writes: {plain:g})",
        f"{median(costs):g} ms ({costs[0]:g}-{costs[-1]:g}, {len(costs)} surveys)",
        median(costs) <= limit and load >= NULL_MB_PER_S_MIN,
    )


def check_null(harness: Harness) -> Iterator[Row]:
    for file_system in harness.chosen(FILE_SYSTEMS):
        yield from measured(f"{file_system} in memory", null(harness, file_system))


def check_syncs(harness: Harness) -> Iterator[Row]:
    # The slowest drive goes first and chooses the load, which the others then carry too.
    order = sorted(FLUSHES_MS, reverse=True)
    syncs_ms: dict[float, float] = {}
    with tempfile.TemporaryDirectory() as folder:
        first = Path(folder, "survey.json")

        def survey(flush_ms: float) -> Survey:
            flags = f"--budget {harness.options.budget or '20s'} --rates-from {folder}"
            with drive(Behaviour(BYTES_PER_S, flush_ms / 1e3)) as mount:
                # Only a real drive shows when the last drive's memory has been taken back.
                rest(harness.data)
                if flush_ms not in syncs_ms:
                    syncs_ms[flush_ms] = fio_sync_ms(mount)
                if not first.exists():
                    sizing = harness.survey([mount], "--only throughput --budget 20s")
                    first.write_text(json.dumps(sizing.stored))
                return harness.survey([mount], f"--only half {flags}")

        for number in range(1, ROUNDS + 1):
            surveys = {flush_ms: survey(flush_ms) for flush_ms in order}
            order.reverse()
            load, *others = set(map(load_mb_per_s, surveys.values()))
            if others:
                raise NotMeasuredError("--rates-from did not keep the load")
            costs = {it: cost_ms(surveys[it]) for it in FLUSHES_MS}
            rises = all(faster < slower for faster, slower in pairwise(costs.values()))
            yield Row(
                f"round {number}, {load:.2g} MB/s",
                f"fio syncs in {', '.join(f'{syncs_ms[it]:.1f}' for it in costs)} ms",
                f"fsync adds {', '.join(f'{it:g}' for it in costs.values())} ms",
                rises and all(costs[it] >= SYNC_SHARE_MIN * syncs_ms[it] for it in costs),
            )
