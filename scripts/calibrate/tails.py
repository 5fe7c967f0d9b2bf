"""Checks that a drive which stalls regularly gets its high p99 in a survey."""

from collections.abc import Iterator

from harness import Harness, Row
from medium import Behaviour
from rig import drive

BYTES_PER_S = 100e6
PERIOD_MS = 700
PAUSE_RANGE_MS = (120, 180)
# A p99 is at least about the pause, and the backlog after a pause adds to it.
PAUSE_SHARE_MIN, PAUSE_SHARE_MAX = 0.8, 2
MODES = ("fsync", "direct-dsync")


def check(harness: Harness) -> Iterator[Row]:
    pause_ms = harness.random.randint(*PAUSE_RANGE_MS)
    flags = f"--only light --partitions 3 --durability {','.join(MODES)}"
    with drive(Behaviour(BYTES_PER_S, pause_s=pause_ms / 1e3, period_s=PERIOD_MS / 1e3)) as mount:
        survey = harness.survey([mount], f"{flags} --budget {harness.options.budget or '2m'}")
    for mode in MODES:
        p99_ms = survey.lightest_ms(mode, "p99")
        yield Row(
            f"pauses {pause_ms} of {PERIOD_MS} ms, {mode}",
            f"a p99 of about {pause_ms} ms",
            f"{p99_ms:.0f}",
            PAUSE_SHARE_MIN <= p99_ms / pause_ms <= PAUSE_SHARE_MAX,
        )
