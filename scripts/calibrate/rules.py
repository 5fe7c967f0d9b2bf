"""Checks what `ackmark isr-cost` reports for known delays, for no rule at all, and under pauses."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from typing import Any

from harness import Harness, NotMeasuredError, Row, fio_sync_ms
from medium import Behaviour
from rig import drive, memory_drive

Json = Any
# The situation, the rule and the client.
Key = tuple[str, str, str]
Costs = dict[Key, Json]

# This suffices for the machine's own controller, which is all that most trials need.
BUDGET = "90s"
OWN_CONTROLLER = "--controller-delay=0ms"
# The time that the short outages get of the default budget, for all default controllers.
CURVE_BUDGET = "3m"
# The pauses cost a seventh of the events, which the default budget would make up for.
PAUSED_BUDGET = "2m"
DELAYS_MS = (5, 25)
FLUSH_RANGE_MS = (2.0, 5.0)
ORDINARY_RUNS = 5
PAUSE_S = 0.1
PAUSE_GAPS_S = (2.0, 4.0)
WAITS: list[Key] = [
    ("one-follower-out", "controller-wait", "acks-all-writes"),
    ("below-min-isr", "controller-wait", "acks-all-writes"),
]
GATE: Key = ("below-min-isr", "gate", "acks-1-reads")


class Runs:
    """Runs `isr-cost` with the options of the calibration."""

    def __init__(self, harness: Harness) -> None:
        self.harness = harness

    def run(
        self,
        *flags: str,
        budget: str = BUDGET,
        controller: Path | None = None,
        meanwhile: Callable[[subprocess.Popen[bytes]], None] | None = None,
    ) -> Json:
        harness = self.harness
        with (
            tempfile.TemporaryDirectory(dir=harness.data) as folder,
            tempfile.TemporaryFile("w+") as output,
        ):
            directories = [folder, folder, folder, str(controller)] if controller else [folder]
            command = [harness.ackmark, "isr-cost", *directories, f"--out={folder}/out", *flags]
            command += ["--only=short-outages", "--durability=page-cache"]
            command.append(f"--budget={harness.options.budget or budget}")
            with subprocess.Popen(command, stdout=output, stderr=output) as process:
                try:
                    if meanwhile:
                        meanwhile(process)
                    process.wait()
                finally:
                    # The controller's drive cannot be unmounted while it runs.
                    process.terminate()
            output.seek(0)
            summary = output.read()
            if process.returncode != 0:
                raise NotMeasuredError(f"exit status {process.returncode}: {summary[-600:]}")
            if harness.shows_screens:
                print(f"$ isr-cost {' '.join(flags)}\n{summary}", file=sys.stderr)
            harness.keep(*Path(folder, "out").glob("*/"))
            return json.loads(next(Path(folder).glob("out/isr-cost/*/isr-cost.json")).read_text())


def costs(answer: Json) -> Costs:
    """Returns the values of the p50 and of the outages."""
    values = [cost for cost in answer["costs"] if cost["statistic"] != "p99"]
    if any(cost["low_ms"] is None for cost in values):
        raise NotMeasuredError("a value has too few events for an interval")
    return {(cost["situation"], cost["rule"], cost["client"]): cost for cost in values}


def is_near(value_ms: float, truth_ms: float) -> bool:
    return abs(value_ms - truth_ms) <= max(1.0, 0.2 * truth_ms)


def rises(condition: str, before: Costs, after: Costs, truth_ms: float) -> Iterator[Row]:
    for key in WAITS:
        rise_ms = after[key]["added_ms"] - before[key]["added_ms"]
        is_met = is_near(rise_ms, truth_ms)
        yield Row(f"{condition}, {key[0]}", f"+{truth_ms:.1f} ms", f"{rise_ms:+.1f} ms", is_met)


def predictions(answer: Json, delayed: Costs, delay_ms: float) -> Iterator[Row]:
    """Compares what the curves of `answer` predict for longer commits with a run that had them."""
    if not answer["controller_curves"]:
        raise NotMeasuredError("the controllers have too few events for a curve")
    before = costs(answer)
    for curve in answer["controller_curves"]:
        key = (curve["situation"], "controller-wait", curve["client"])
        rise_ms = delayed[key]["added_ms"] - before[key]["added_ms"]
        predicted_ms = curve["commits"] * delay_ms
        condition = f"the curve at {delay_ms} ms, {key[0]}, `{key[2]}`"
        is_met = is_near(predicted_ms, rise_ms)
        yield Row(condition, f"{rise_ms:+.1f} ms", f"{predicted_ms:+.1f} ms", is_met)


def delays(runs: Runs) -> Iterator[Row]:
    # A commit includes a sync, and a real disk's sync time drifts from one run to the next.
    with memory_drive() as mount:
        base = runs.run(budget=CURVE_BUDGET, controller=mount)
        for delay_ms in DELAYS_MS:
            setting = f"--set=commit_delay={delay_ms}ms"
            delayed = costs(runs.run(OWN_CONTROLLER, setting, controller=mount))
            yield from rises(f"commit_delay of {delay_ms} ms", costs(base), delayed, delay_ms)
            if delay_ms == max(DELAYS_MS):
                yield from predictions(base, delayed, delay_ms)


def slow_disk(runs: Runs) -> Iterator[Row]:
    flush_ms = round(runs.harness.random.uniform(*FLUSH_RANGE_MS), 1)
    measured = []
    for behaviour in Behaviour(), Behaviour(flush_s=flush_ms / 1e3):
        with drive(behaviour) as mount:
            measured.append((fio_sync_ms(mount), costs(runs.run(OWN_CONTROLLER, controller=mount))))
    (fast_ms, fast), (slow_ms, slow) = measured
    yield from rises(f"controller's flush of {flush_ms} ms", fast, slow, slow_ms - fast_ms)


def share_row(condition: str, words: str, outcomes: Sequence[bool], least: float) -> Row:
    reported = f"{sum(outcomes)} of {len(outcomes)}"
    is_met = sum(outcomes) >= least * len(outcomes)
    return Row(condition, f"{100 * least:.0f} % {words}", reported, is_met)


def null(runs: Runs) -> Iterator[Row]:
    values = costs(runs.run("--null-test")).values()
    has_zero = [cost["low_ms"] <= 0 <= cost["high_ms"] for cost in values]
    yield share_row("the same rules on both sides", "contain zero", has_zero, 0.85)
    is_none = [cost["finding"] == "none" for cost in values]
    yield share_row("the same rules on both sides", 'are "none"', is_none, 0.75)


def agreement(runs: Runs) -> Iterator[Row]:
    ordinary = [costs(runs.run(OWN_CONTROLLER)) for _ in range(ORDINARY_RUNS)]
    overlaps = [
        one[key]["low_ms"] <= other[key]["high_ms"] and other[key]["low_ms"] <= one[key]["high_ms"]
        for one, other in combinations(ordinary, 2)
        for key in one
    ]
    yield share_row(f"{ORDINARY_RUNS} ordinary runs", "of pairs overlap", overlaps, 0.95)


def family(pid: int) -> list[int]:
    """Returns a process and its descendants."""
    children: list[int] = []
    for file in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):
            children += map(int, file.read_text().split())
    return [pid, *(descendant for child in children for descendant in family(child))]


def send(pids: Sequence[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def pauses(runs: Runs) -> Iterator[Row]:
    def keep_pausing(process: subprocess.Popen[bytes]) -> None:
        while True:
            with suppress(subprocess.TimeoutExpired):
                process.wait(runs.harness.random.uniform(*PAUSE_GAPS_S))
                return
            pids = family(process.pid)
            try:
                send(pids, signal.SIGSTOP)
                time.sleep(PAUSE_S)
            finally:
                send(pids, signal.SIGCONT)

    answer = runs.run(OWN_CONTROLLER, budget=PAUSED_BUDGET, meanwhile=keep_pausing)
    condition = f"stopped for {1e3 * PAUSE_S:.0f} ms every few seconds"
    left_out = answer["left_out"]["paused_events"]
    yield Row(condition, "events are left out", f"{left_out} events", left_out > 0)
    of_writes = [cost for cost in answer["costs"] if cost["client"] == "acks-1-writes"]
    false_costs = sum(cost["finding"] == "cost" for cost in of_writes)
    reported = f"{false_costs} of {len(of_writes)} values are costs"
    yield Row(condition, "no cost for acks=1 writes", reported, false_costs == 0)
    for key in GATE, WAITS[0]:
        cost = costs(answer)[key]
        reported = f"{cost['finding']}, {cost['added_ms']:.1f} ms"
        yield Row(condition, f"a cost: {' '.join(key)}", reported, cost["finding"] == "cost")


TRIALS = {
    "delays": delays,
    "slow-disk": slow_disk,
    "null-test": null,
    "agreement": agreement,
    "pauses": pauses,
}


def check(harness: Harness) -> Iterator[Row]:
    runs = Runs(harness)
    for name in harness.chosen(TRIALS):
        yield from TRIALS[name](runs)
