"""Draws few combinations of factors in which every two values meet at least once."""

from collections.abc import Hashable, Sequence
from itertools import combinations
from random import Random
from typing import TypeVar

Combination = TypeVar("Combination", bound=tuple[Hashable, ...])
# The greedy choice is repeated so often, and the shortest result is kept.
ATTEMPTS = 40


def covering(
    random: Random, valid: Sequence[Combination], first: Combination
) -> list[Combination]:
    """Begins with `first`, and covers every pair that any of the `valid` combinations has."""
    pairs = {it: set(combinations(enumerate(it), 2)) for it in valid}

    def attempt() -> list[Combination]:
        chosen, candidates = [first], random.sample(valid, len(valid))
        missing = set().union(*pairs.values()) - pairs[first]
        while missing:
            chosen.append(max(candidates, key=lambda it: len(pairs[it] & missing)))
            missing -= pairs[chosen[-1]]
        return chosen

    return min((attempt() for _ in range(ATTEMPTS)), key=len)
