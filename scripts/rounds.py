"""Runs a benchmark's sides in interleaved rounds on a calm host, and judges a value by their range."""

import argparse
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, TypeVar

import calm
import steal

T = TypeVar("T")
MET, MISSED, UNDECIDED = "met", "MISSED", "undecided"
# The lowest and the highest value that meet a target.
Bounds = tuple[float, float]
CALM_SECONDS = 120


def whole_seconds(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text}: must be a whole number of seconds, or 0")
    return int(text)


def add_calm_seconds(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--calm-seconds",
        type=whole_seconds,
        default=CALM_SECONDS,
        metavar="S",
        help="the time that each comparison may spend on waiting for a calm host and on disturbed "
        f"rounds; after that, disturbed rounds are kept and counted (default: {CALM_SECONDS})",
    )


class Tally(NamedTuple):
    """The counts of a table's rounds."""

    kept: int
    disturbed: int
    dropped: int
    has_checked_pauses: bool


class Rounds:
    """Runs the comparisons of one table, and counts the rounds that the host disturbed.

    A round is calm if the host is calm both before and after it. The host is not judged during a
    round, because a heavy load itself makes some hosts steal time and pause the machine. Dropping
    such rounds would select the results.
    """

    def __init__(self, limit_s: float, settle: Callable[[], object]) -> None:
        """`settle` waits until the benchmark's last run no longer affects the machine."""
        self.limit_s, self.settle = limit_s, settle
        self.kept = self.disturbed = self.dropped = 0
        self.has_checked_pauses = True
        # The part of the CPU time that was stolen during the kept rounds of the last comparison.
        self.stolen_percent = 0.0

    def is_calm(self) -> bool:
        self.settle()
        with steal.left_out():
            reading = calm.check()
        self.has_checked_pauses &= reading.paused_percent is not None
        if not reading.is_calm():
            print(f"# the host is disturbed: {reading}", file=sys.stderr, flush=True)
        return reading.is_calm()

    def interleave(self, rounds: int, sides: Sequence[Callable[[], T]]) -> list[list[T]]:
        """Returns each side's results. Every other round that is kept runs in reverse order."""
        kept: list[list[T]] = []
        first_ticks, lost_s = steal.cpu_ticks(), 0.0
        is_calm = self.is_calm()
        while len(kept) < rounds:
            began, has_time = time.monotonic(), lost_s < self.limit_s
            if has_time and not is_calm:
                is_calm = self.is_calm()
                lost_s += time.monotonic() - began
                continue
            ticks = steal.cpu_ticks()
            step = -1 if len(kept) % 2 else 1
            results = [side() for side in sides[::step]][::step]
            was_calm, is_calm = is_calm, self.is_calm()
            if has_time and not is_calm:
                print("# this round is dropped and will be repeated", file=sys.stderr, flush=True)
                steal.leave_out_since(ticks)
                self.dropped += 1
                lost_s += time.monotonic() - began
                continue
            kept.append(results)
            self.kept += 1
            self.disturbed += not (was_calm and is_calm)
        self.stolen_percent = steal.percent_since(first_ticks)
        return [list(results) for results in zip(*kept, strict=True)]

    def tally(self) -> Tally:
        return Tally(self.kept, self.disturbed, self.dropped, self.has_checked_pauses)

    def add(self, other: Tally) -> None:
        """Counts rounds that were run separately as a part of this table."""
        self.kept += other.kept
        self.disturbed += other.disturbed
        self.dropped += other.dropped
        self.has_checked_pauses &= other.has_checked_pauses

    def print_summary(self) -> None:
        """Prints the table's last line, if any round was run."""
        if not self.kept:
            return
        mark = "DISTURBED HOST" if self.disturbed else "Calm host"
        counts = f"{self.kept - self.disturbed} of the table's {self.kept} rounds were calm"
        unchecked = "" if self.has_checked_pauses else " This kernel allows no check for pauses."
        print(f"{mark}: {counts}. Dropped rounds: {self.dropped}.{unchecked}", flush=True)


def bounds_of(target: float, at_least: bool) -> Bounds:
    return (target, float("inf")) if at_least else (float("-inf"), target)


def rounded(value: float, bounds: Bounds) -> str:
    """Two decimals, or four if a miss would be rounded into its bounds."""
    least, most = bounds
    is_close = least <= round(value, 2) <= most and not least <= value <= most
    return f"{value:.{4 if is_close else 2}f}"


class Spread(NamedTuple):
    """A figure with its lowest and its highest round."""

    value: float
    low: float
    high: float
    rounds: int

    @staticmethod
    def of(values: Iterable[float]) -> "Spread":
        each = list(values)
        return Spread(statistics.median(each), min(each), max(each), len(each))

    @staticmethod
    def of_ratios(ours: Iterable[float], reference: Iterable[float]) -> "Spread":
        return Spread.of(a / b for a, b in zip(ours, reference, strict=True))

    def is_within(self, bounds: Bounds) -> bool:
        """The median alone sets a script's exit status, also where the range is undecided."""
        least, most = bounds
        return least <= self.value <= most

    def outcome(self, bounds: Bounds) -> str:
        least, most = bounds
        if least <= self.low and self.high <= most:
            return MET
        return MISSED if self.high < least or most < self.low else UNDECIDED

    def text(self, bounds: Bounds) -> str:
        value, low, high = (rounded(it, bounds) for it in (self.value, self.low, self.high))
        if self.rounds == 1:
            return f"{value} (1 round)"
        return f"{value} ({low}-{high}, {self.rounds} rounds)"
