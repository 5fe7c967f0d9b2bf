"""Runs a benchmark's sides in turns, and judges a figure by the range of its rounds."""

import statistics
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, TypeVar

T = TypeVar("T")
MET, MISSED, UNDECIDED = "met", "MISSED", "undecided"
# The lowest and the highest value that meet a target.
Bounds = tuple[float, float]


def in_turns(rounds: int, sides: Sequence[Callable[[], T]]) -> list[list[T]]:
    """Runs every side once a round, in reverse order every other round."""
    results: list[list[T]] = [[] for _ in sides]
    order = list(range(len(sides)))
    for _ in range(rounds):
        for index in order:
            results[index].append(sides[index]())
        order.reverse()
    return results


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
