"""Checks verdicts whose truth follows from the drives' settings, and follows their advice."""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace

from harness import FULL_BATCHES, REPLICAS, Harness, Row, Survey, fio_sync_ms
from medium import Behaviour
from rig import drive

# A load is so far on one side of what its drives allow.
MARGIN = 2
# The same for a limit on a p99 that is known exactly.
NEAR_MARGIN = 1.3
# The slowest acks=all records also wait for the followers' fetches in flight.
ROUND_TRIPS_MAX = 3
UNDECIDED_MAX = 2
# Advice has helped a load that still fails if its p99 fell to this share.
HELPED_SHARE = 0.9

Drives = list[Behaviour]

# What the rig does for advice that is not a flag.
REMEDIES: dict[str, Callable[[Drives], Drives]] = {
    "use a faster drive, or a drive for each broker": lambda drives: drives[:1] * REPLICAS,
    "use a faster drive": lambda drives: (
        [max(drives, key=lambda one: one.bytes_per_s)] * len(drives)
    ),
    "use a drive with faster syncs, such as NVMe with power-loss protection": lambda drives: [
        replace(one, flush_s=0) for one in drives
    ],
    "check the volume's limits, or use a faster drive": lambda drives: [
        replace(one, pause_s=0) for one in drives
    ],
}


@dataclass(frozen=True)
class Trial:
    name: str
    drives: Drives
    options: str
    truth: str
    follows_advice: bool = True

    def run(self, harness: Harness) -> Survey:
        words = f"--budget 16s {FULL_BATCHES} {self.options}".split()
        # A later flag replaces an earlier one.
        flags = dict(zip(words[::2], words[1::2], strict=True))
        with ExitStack() as stack:
            mounts = [
                stack.enter_context(drive(behaviour)) for behaviour in self.drives
            ]
            return harness.survey(
                mounts, " ".join(f"{flag} {value}" for flag, value in flags.items())
            )


def by_rate(
    name: str, drives: Drives, megabytes: float, options: str
) -> Iterator[Trial]:
    for truth, need in [("holds", megabytes / MARGIN), ("fails", megabytes * MARGIN)]:
        yield Trial(name, drives, f"--need {need:.1f}MB/s {options}", truth)


def by_limit(
    name: str, behaviour: Behaviour, least_ms: float, most_ms: float
) -> Iterator[Trial]:
    for truth, limit in [("holds", most_ms * MARGIN), ("fails", least_ms / MARGIN)]:
        yield Trial(
            name, [behaviour], f"--need 200/s --partitions 1 --p99 {limit:.0f}ms", truth
        )


def near_limit(name: str, behaviour: Behaviour, p99_ms: float, options: str) -> Iterator[Trial]:
    for truth, limit in [("holds", p99_ms * NEAR_MARGIN), ("fails", p99_ms / NEAR_MARGIN)]:
        load = f"--need 200/s --partitions 1 --p99 {limit:.0f}ms {options}"
        yield Trial(f"{name}: a p99 of {p99_ms:.0f} ms", [behaviour], load, truth, False)


def trials(harness: Harness) -> Iterator[Trial]:
    draw = harness.random.randint
    # The page cache gets no limit on latency: how long its rolls stall depends on the file system.
    for options in [
        "--p99 2s",
        "--p99 2s --durability O_DIRECT",
        "--durability page-cache",
    ]:
        megabytes = draw(20, 60)
        yield from by_rate(
            f"{megabytes} MB/s",
            [Behaviour(1e6 * megabytes)],
            megabytes / REPLICAS,
            options,
        )

    megabytes, drives = draw(6, 12), [Behaviour(60e6)] * REPLICAS
    drives[draw(0, REPLICAS - 1)] = Behaviour(1e6 * megabytes)
    yield from by_rate(
        f"one of three at {megabytes} MB/s", drives, megabytes, "--p99 2s"
    )

    slow_syncs = Behaviour(100e6, draw(5, 10) / 1e3)
    with drive(slow_syncs) as mount:
        sync_ms = fio_sync_ms(mount)
    # At worst a record waits for every replica's sync in progress, and then for each one's next.
    yield from by_limit(
        f"sync {sync_ms:.0f} ms", slow_syncs, sync_ms, 2 * REPLICAS * sync_ms
    )

    pause_ms, period_ms = draw(200, 500), draw(1_300, 2_000)
    pausing = Behaviour(100e6, pause_s=pause_ms / 1e3, period_s=period_ms / 1e3)
    p99_ms = pause_ms - period_ms / 100
    yield from by_limit(f"pauses {pause_ms} of {period_ms} ms", pausing, p99_ms, p99_ms)
    yield from near_limit("the same pauses", pausing, p99_ms, "--durability fsync")

    round_trip_ms = draw(20, 40)
    distance = f"--durability page-cache --set zone_rtt={round_trip_ms}ms"
    yield from near_limit("distance", Behaviour(100e6), ROUND_TRIPS_MAX * round_trip_ms, distance)


def pieces_of_advice(survey: Survey) -> list[str]:
    advice = survey.deciding_mode()["advice"]
    pieces = re.split(", or (?=--)", advice) if advice else []
    # A looser limit changes the question, and proves nothing about the answer.
    return [piece for piece in pieces if not piece.startswith("--p99")]


def follow(harness: Harness, trial: Trial, survey: Survey, advice: str) -> Row:
    condition = f"then `{advice}`" if advice.startswith("--") else f"then: {advice}"
    if advice.startswith("--"):
        changed = replace(trial, options=f"{trial.options} {advice}")
    elif advice in REMEDIES:
        changed = replace(trial, drives=REMEDIES[advice](trial.drives))
    else:
        return Row(condition, "helps", "does not apply to this drive", False)
    before, after = survey.deciding_mode(), changed.run(harness).deciding_mode()
    then, now = (
        mode["p99_ms"]["median"] if mode["p99_ms"] else float("nan")
        for mode in (before, after)
    )
    if before["outcome"] == "inconclusive":
        has_helped = after["outcome"] == trial.truth
    elif advice == before["sufficient_advice"]:
        has_helped = after["outcome"] == "holds"
    else:
        has_helped = after["outcome"] == "holds" or now <= HELPED_SHARE * then
    return Row(
        condition,
        "helps",
        f"{after['outcome']}; p99 from {then:.0f} to {now:.0f} ms",
        has_helped,
    )


def check(harness: Harness) -> Iterator[Row]:
    followed: set[str] = set()
    undecided = 0
    for trial in trials(harness):
        survey = trial.run(harness)
        outcome = survey.deciding_mode()["outcome"]
        undecided += outcome == "inconclusive"
        is_met = (
            undecided <= UNDECIDED_MAX
            if outcome == "inconclusive"
            else outcome == trial.truth
        )
        yield Row(f"{trial.name}, `{trial.options}`", trial.truth, outcome, is_met)
        for advice in pieces_of_advice(survey):
            kind = re.sub(r"[\d.]", "", advice)
            if trial.follows_advice and kind not in followed:
                followed.add(kind)
                yield follow(harness, trial, survey, advice)
