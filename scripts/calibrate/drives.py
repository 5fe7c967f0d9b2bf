"""Checks what a survey says of the drive itself."""

from collections.abc import Iterator
from dataclasses import replace

from harness import Harness, Row, fio_sync_ms
from medium import Behaviour
from rig import drive

# No drive carries this, so the survey ends after its probes.
PROBES_ONLY = "--need 900GB/s"
FLUSH_RANGES_MS = [(0.2, 0.7), (0.7, 2.7), (2.7, 10)]
BANDWIDTH_RANGES = [(15, 40), (40, 90), (90, 200)]
CLIFF_LOSS = 0.4


def speeds(harness: Harness) -> Iterator[Row]:
    bandwidths = harness.random.sample(BANDWIDTH_RANGES, len(BANDWIDTH_RANGES))
    for flushes, bandwidth in zip(FLUSH_RANGES_MS, bandwidths, strict=True):
        flush_ms, megabytes = (
            round(harness.random.uniform(*flushes), 2),
            harness.random.randint(*bandwidth),
        )
        with drive(Behaviour(1e6 * megabytes, flush_ms / 1e3)) as mount:
            sync_ms = fio_sync_ms(mount)
            survey = harness.survey([mount], PROBES_ONLY)
        condition = f"{megabytes} MB/s, flush {flush_ms} ms"
        shown = survey.shown("one sync takes # ms")
        is_met = abs(shown - sync_ms) <= max(0.1, 0.2 * sync_ms)
        yield Row(condition, f"fio syncs in {sync_ms:.2f} ms", f"{shown:g} ms", is_met)
        shown = survey.shown("writes # MB/s unsynced")
        yield Row(
            condition,
            f"{megabytes} MB/s",
            f"{shown:g} MB/s",
            abs(shown / megabytes - 1) <= 0.1,
        )


def slowdowns(harness: Harness) -> Iterator[Row]:
    megabytes = harness.random.randint(40, 120)
    steady = Behaviour(1e6 * megabytes)
    cliff_bytes = steady.bytes_per_s * harness.random.uniform(3, 9)
    for condition, behaviour in [
        ("steady", steady),
        (
            f"cliff after {cliff_bytes / 1e9:.2f} GB",
            replace(steady, cliff_bytes=cliff_bytes, cliff_loss=CLIFF_LOSS),
        ),
    ]:
        with drive(behaviour) as mount:
            survey = harness.survey([mount], "--only throughput --durability O_DIRECT --budget 20s")
        found = survey.stored["summary"]["slowdown"]
        loss = 1 - found["to_bytes_per_s"] / found["from_bytes_per_s"] if found else 0.0
        truth, reported = (
            f"loses {100 * share:.0f} %" if share else "no loss"
            for share in (behaviour.cliff_loss, loss)
        )
        yield Row(
            f"{megabytes} MB/s, {condition}",
            truth,
            reported,
            abs(loss - behaviour.cliff_loss) <= 0.1,
        )


def check(harness: Harness) -> Iterator[Row]:
    yield from speeds(harness)
    yield from slowdowns(harness)
