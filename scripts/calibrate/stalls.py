"""Give runs known causes of stalls, and count the late records by the cause that was named.

All late records of a run count, also those between the injections. Only the stalls that fall into
real pauses of the host are left to the row of pauses.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from random import Random
from statistics import mean
from typing import Any, Literal, NamedTuple

import injections as inject
from harness import Harness, Row
from injections import Rig
from medium import Behaviour, Gates
from pauses import now_ms, paused_milliseconds
from rig import IS_V2, drive, in_group, memory_drive, new_group

Injection = Callable[[Rig], AbstractContextManager[object]]

RIGHT_MIN, WRONG_MAX = 0.8, 0.1
# The length of a trial's pulses together.
INJECTED_S = 1.5
# A host that pauses less often cannot show whether its pauses are named.
PAUSED_STALLS_MIN = 20
SAMPLED_MS = 10
NOBODY = 65534
ONLY_IF_INJECTED = {
    "broker_stopped",
    "cpu_quota",
    "disk_limit",
    "file_system_frozen",
    "memory",
    "other_writer",
}


@dataclass(frozen=True)
class Trial:
    condition: str
    # The true causes take turns in short pulses, unless there is one that lasts.
    causes: dict[str, Injection]
    lasts_s: float = 0
    beside: Injection = nullcontext
    drive: Literal["memory", "slow", "fast", "real"] = "memory"
    # The bandwidth of the slow drive, and the range of the fast one's periodic pause.
    bytes_per_s: float = 50e6
    pause_ms: tuple[float, float] = (0, 0)
    pulse_s: tuple[float, float] = (0.15, 0.35)
    durability: str = "fsync"
    records_per_s: int = 500
    record_bytes: str = "1KiB"
    cluster: str = ""

    def workload(self) -> str:
        return f"""
            name = "stalls"
            cluster = {{ {self.cluster} }}
            load = {{ warmup = "200ms", duration = "60s", repeats = 1 }}
            [matrix]
            acks = "all"
            durability = "{self.durability}"
            rate = "{self.records_per_s}/s"
            record_bytes = "{self.record_bytes}"
        """


TRIALS = {
    "none": Trial(
        "no injection, on DATA", {}, lasts_s=12, drive="real", records_per_s=2000
    ),
    "healthy": Trial("a healthy drive", {}, lasts_s=8, drive="fast", records_per_s=200),
    **{
        f"pauses-{most}ms": Trial(
            f"pauses of {least} to {most} ms",
            {"device": nullcontext},
            lasts_s=6,
            drive="fast",
            pause_ms=(least, most),
            records_per_s=200,
        )
        for least, most in [(3, 5), (5, 10)]
    },
    "pulses": Trial(
        "pauses of 20 to 50 ms",
        {"device": inject.pause_drive},
        drive="fast",
        pulse_s=(0.02, 0.05),
        records_per_s=200,
    ),
    "dirty": Trial(
        "dirty pages outrun the drive",
        {"write_back": inject.limit_dirty_pages},
        lasts_s=4,
        drive="slow",
        bytes_per_s=5e6,
        durability="page-cache",
        records_per_s=2000,
    ),
    "writer": Trial(
        "a steady writer", {"other_writer": inject.write}, lasts_s=4, drive="slow"
    ),
    "rolls": Trial(
        "rolls on a half-busy drive",
        {"roll_flush": nullcontext},
        lasts_s=12,
        drive="slow",
        bytes_per_s=12e6,
        durability="page-cache",
        records_per_s=2000,
        cluster='segment_bytes = "4MiB"',
    ),
    "reader": Trial(
        "a write limit beside a reader",
        {"disk_limit": inject.limit_disk},
        beside=inject.read,
    ),
    "memory": Trial(
        "a memory limit",
        {"memory": inject.limit_memory},
        lasts_s=6,
        drive="slow",
        durability="page-cache",
        records_per_s=2000,
        record_bytes="4KiB",
        cluster='segment_bytes = "256MiB", memory_bytes_max = "4MiB"',
    ),
    "flush": Trial("slow flushes", {"device": inject.hold_flushes}, drive="slow"),
    "freeze": Trial("a freeze", {"file_system_frozen": inject.freeze}),
    "stop": Trial("SIGSTOP", {"broker_stopped": inject.stop_broker}),
    "quota": Trial("a CPU quota", {"cpu_quota": inject.limit_cpu}),
    "limit": Trial("a write limit", {"disk_limit": inject.limit_disk}),
    "discard": Trial(
        "deletions", {"discard": inject.delete_ballast}, beside=inject.ballast
    ),
    "drive": Trial("a pausing drive", {"device": inject.pause_drive}, drive="slow"),
    "hog": Trial(
        "CPU hogs", {"cpu_contention": inject.hog_cpus}, durability="page-cache"
    ),
    "drive+writer": Trial(
        "a pausing drive and a writer",
        {"device": inject.pause_drive, "other_writer": inject.write},
        drive="slow",
    ),
    "flush+limit": Trial(
        "slow flushes and a write limit",
        {"device": inject.hold_flushes, "disk_limit": inject.limit_disk},
        drive="slow",
    ),
    "hog+quota": Trial(
        "CPU hogs and a CPU quota",
        {"cpu_contention": inject.hog_cpus, "cpu_quota": inject.limit_cpu},
        durability="page-cache",
    ),
}


class Stall(NamedTuple):
    span_ms: range
    records: int
    cause: str

    def share_in(self, milliseconds: set[int]) -> float:
        return len(milliseconds.intersection(self.span_ms)) / max(1, len(self.span_ms))


def new_rig(stack: ExitStack, trial: Trial, data: Path, random: Random) -> Rig:
    gates = Gates()
    if trial.drive == "real":
        mount = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=data)))
        # What others have left in the page cache would be a neighbour's writes.
        os.sync()
    elif trial.drive == "slow":
        behaviour = Behaviour(random.uniform(0.9, 1.1) * trial.bytes_per_s)
        mount = stack.enter_context(drive(behaviour, gates))
    elif trial.drive == "fast":
        behaviour = Behaviour(
            pause_s=random.uniform(*trial.pause_ms) / 1e3,
            period_s=random.uniform(0.04, 0.06),
            is_parallel=True,
            is_write_through=True,
        )
        mount = stack.enter_context(drive(behaviour, gates))
    else:
        mount = stack.enter_context(memory_drive())
    groups = {"cpu": stack.enter_context(new_group("cpu"))}
    for controller in "blkio", "memory":
        groups[controller] = (
            groups["cpu"] if IS_V2 else stack.enter_context(new_group(controller))
        )
    return Rig(mount, groups, gates, random)


def disturb(trial: Trial, rig: Rig) -> list[tuple[int, str]]:
    """Returns the millisecond at which each injection began, with its cause."""
    began = []
    if not trial.causes:
        time.sleep(trial.lasts_s)
    pulses = 1 if trial.lasts_s else round(INJECTED_S / mean(trial.pulse_s))
    for cause, injection in islice(cycle(trial.causes.items()), pulses):
        began.append((now_ms(), cause))
        with injection(rig):
            time.sleep(trial.lasts_s or rig.random.uniform(*trial.pulse_s))
        time.sleep(1.2 * mean(trial.pulse_s))
    return began


def measure(
    harness: Harness, trial: Trial, rig: Rig
) -> tuple[Any, list[tuple[int, str]]]:
    """Returns the cell of the result, and the injections."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        folder, log = Path(name), Path(name, "log")
        (folder / "stalls.toml").write_text(trial.workload())
        command = [word for group in rig.groups.values() for word in in_group(group)]
        program = harness.ackmark
        if harness.drops_root:
            command += [
                "setpriv",
                f"--reuid={NOBODY}",
                f"--regid={NOBODY}",
                "--clear-groups",
            ]
            program = str(shutil.copy(program, folder))
            for path in [folder, rig.mount] + [rig.mount.parent] * (
                trial.drive != "real"
            ):
                os.chown(path, NOBODY, NOBODY)
        command += [program, "run", f"{folder}/stalls.toml", "--no-floors"]
        command += ["--data", str(rig.mount), "--out", f"{folder}/out"]
        with (
            log.open("w") as output,
            subprocess.Popen(command, stdout=output, stderr=output) as run,
        ):
            try:
                while not any("cell-0-0" in path for path, _, _ in os.walk(rig.mount)):
                    if run.poll() is not None:
                        sys.exit(f"the run ended before its load:\n{log.read_text()}")
                    time.sleep(0.1)
                time.sleep(1)
                began = disturb(trial, rig)
            finally:
                run.send_signal(signal.SIGINT)
                run.wait()
        if harness.shows_screens:
            print(log.read_text(), file=sys.stderr)
        cell = json.loads(next(folder.glob("out/**/result.json")).read_text())["cells"][
            0
        ]
    return cell, began


def stalls_of(cell: Any) -> list[Stall]:
    """Those that are not listed have no time, so ackmark's word on their pauses has to be taken."""
    window = cell["steady_state"]["windows"][0]
    unlisted = window.get("unlisted_late_records", {}).items()
    stalls = [
        Stall(range(0), records, cause)
        for cause, records in unlisted
        if cause != "machine_paused"
    ]
    for stall in window.get("stalls", []):
        from_ns = cell["repeats"][0]["measured_from_ns"] + stall["at_us"] * 1000
        span_ms = range(from_ns // 10**6, (from_ns + stall["duration_ns"]) // 10**6 + 1)
        stalls.append(Stall(span_ms, stall["records"], stall["cause"]))
    return stalls


def shares(stalls: list[Stall]) -> tuple[dict[str, float], str]:
    """The late records by named cause, also in words."""
    records: Counter[str] = Counter()
    for stall in stalls:
        records[stall.cause] += stall.records
    named = {cause: count / records.total() for cause, count in records.most_common()}
    words = ", ".join(f"{cause} {100 * share:.0f} %" for cause, share in named.items())
    return (
        named,
        f"{words} of {records.total()} records in {len(stalls)} stalls"
        if stalls
        else "no stall",
    )


def row(condition: str, truths: list[str], stalls: list[Stall]) -> Row:
    named, words = shares(stalls)
    right = sum(named.get(truth, 0) for truth in truths)
    wrong = 1 - right - named.get("unknown", 0)
    sampled, _ = shares([stall for stall in stalls if len(stall.span_ms) > SAMPLED_MS])
    if right < RIGHT_MIN and sampled:
        share = sum(sampled.get(truth, 0) for truth in truths)
        words += f"; {100 * share:.0f} % right in stalls of {SAMPLED_MS} ms or more"
    return Row(
        condition, " or ".join(truths), words, right >= RIGHT_MIN and wrong <= WRONG_MAX
    )


def judge(
    trial: Trial, cell: Any, began: list[tuple[int, str]], paused: set[int]
) -> Iterator[Row]:
    def latest_cause(stall: Stall) -> str:
        middle_ms = stall.span_ms.start + len(stall.span_ms) // 2
        return max((one for one in began if one[0] <= middle_ms), default=began[0])[1]

    stalls = stalls_of(cell)
    unpaused = [stall for stall in stalls if stall.share_in(paused) < 1 / 3]
    for truth in trial.causes:
        caused = [stall for stall in unpaused if latest_cause(stall) == truth]
        yield row(trial.condition, [truth], caused)
    if not began and trial.drive != "real":
        named, words = shares(unpaused)
        is_met = (
            ONLY_IF_INJECTED.isdisjoint(named) and named.get("device", 0) <= WRONG_MAX
        )
        yield Row(trial.condition, "no slow device, neighbour or limit", words, is_met)
    elif not began:
        named, words = shares(stalls)
        is_met = ONLY_IF_INJECTED.isdisjoint(named)
        yield Row(trial.condition, "no neighbour, limit or freeze", words, is_met)
        caused = [stall for stall in stalls if stall.share_in(paused) >= 1 / 2]
        if len(caused) >= PAUSED_STALLS_MIN:
            yield row("the host's own pauses", ["machine_paused"], caused)
        else:
            print(
                f"machine_paused is untested: only {len(caused)} stalls",
                file=sys.stderr,
            )


def check(harness: Harness) -> Iterator[Row]:
    seed = harness.random.random()
    for name in harness.chosen(TRIALS):
        trial = TRIALS[name]
        with ExitStack() as stack:
            # A trial draws the same values whether it runs alone or not.
            rig = new_rig(stack, trial, harness.data, Random(f"{name} {seed}"))
            with trial.beside(rig), paused_milliseconds() as paused:
                cell, began = measure(harness, trial, rig)
        yield from judge(trial, cell, began, paused)
