"""Checks that a drive which stalls regularly gets its high p99 on the screen, and no range."""

import re
from collections.abc import Iterator

from harness import Harness, NotMeasuredError, Row
from medium import Behaviour
from rig import drive

BYTES_PER_S = 100e6
PERIOD_MS = 700
PAUSE_RANGE_MS = (120, 180)
# A p99 is at least about the pause, and the backlog after a pause adds to it.
PAUSE_SHARE_MIN, PAUSE_SHARE_MAX = 0.8, 2


def shown_p99(screen: str, mode: str) -> str:
    """The entry for acks=all in the first table, which has a column for each durability mode."""
    rows = [re.split(r" {2,}", line.strip()) for line in screen.splitlines()]
    modes = next((row for row in rows if mode in row), [])
    tails = next((row for row in rows if any(entry.startswith("p99 at") for entry in row)), [])
    if modes and tails:
        entry = tails[modes.index(mode) - len(modes)]
        if entry != "-":
            return entry
    raise NotMeasuredError(f"the screen has no p99 for {mode}; raise --budget")


def check(harness: Harness) -> Iterator[Row]:
    pause_ms = harness.random.randint(*PAUSE_RANGE_MS)
    with drive(Behaviour(BYTES_PER_S, pause_s=pause_ms / 1e3, period_s=PERIOD_MS / 1e3)) as mount:
        survey = harness.survey([mount], f"--only half --budget {harness.options.budget or '2m'}")
    for mode in ("fsync", "O_DIRECT"):
        shown = shown_p99(survey.screen, mode)
        is_plain = bool(re.fullmatch(r"[\d.]+", shown))
        yield Row(
            f"pauses {pause_ms} of {PERIOD_MS} ms, {mode}",
            f"a p99 of about {pause_ms} ms",
            shown or "nothing",
            is_plain and PAUSE_SHARE_MIN <= float(shown) / pause_ms <= PAUSE_SHARE_MAX,
        )
