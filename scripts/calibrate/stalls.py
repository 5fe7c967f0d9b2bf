"""Inject five causes of stalls into runs, and count how often each is named.

Each cause must be named for at least 9 of 10 injections, and a wrong one for at most 1. An
injection is judged by the worst stall that overlaps it.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import Harness, Row
from rig import IS_V2, call, in_group, memory_drive, new_group, whole_device

Json = Any

INJECTIONS = 10
HOLD_S = 0.25
PERIOD_S = 0.7
DELETED_MIB = 256
WORKLOAD = """
name = "stalls"
[cluster]
segment_bytes = "16MiB"
[load]
warmup = "200ms"
duration = "60s"
repeats = 1
[matrix]
acks = ["all"]
durability = ["fsync"]
rate = ["500/s"]
record_bytes = ["1KiB"]
"""


@dataclass
class Rig:
    mount: Path
    cpu_group: Path
    io_group: Path

    def brokers(self) -> list[int]:
        """The processes in the rig's own group that have a shard."""
        return [
            int(pid)
            for pid in (self.cpu_group / "cgroup.procs").read_text().split()
            if any(
                name.read_text() == "shard 0\n"
                for name in Path("/proc", pid).glob("task/*/comm")
            )
        ]

    def confined(self, command: list[str]) -> list[str]:
        return [*in_group(self.cpu_group), *in_group(self.io_group), *command]


@contextmanager
def new_rig() -> Iterator[Rig]:
    with memory_drive() as mount, new_group("cpu") as cpu, ExitStack() as stack:
        yield Rig(mount, cpu, cpu if IS_V2 else stack.enter_context(new_group("blkio")))


def hold(apply: Callable[[Any], object], on: object, off: object) -> None:
    apply(on)
    try:
        time.sleep(HOLD_S)
    finally:
        apply(off)


def freeze(rig: Rig, _number: int) -> None:
    hold(lambda flag: call("fsfreeze", flag, rig.mount), "--freeze", "--unfreeze")


def stop_broker(rig: Rig, number: int) -> None:
    brokers = rig.brokers()
    hold(
        lambda sent: os.kill(brokers[number % len(brokers)], sent),
        signal.SIGSTOP,
        signal.SIGCONT,
    )


def limit_cpu(rig: Rig, _number: int) -> None:
    file, unlimited = ("cpu.max", "max") if IS_V2 else ("cpu.cfs_quota_us", "-1")
    hold((rig.cpu_group / file).write_text, "1000", unlimited)


def limit_disk(rig: Rig, _number: int) -> None:
    device = whole_device(rig.mount)
    if IS_V2:
        hold(
            (rig.io_group / "io.max").write_text,
            f"{device} wbps=20000",
            f"{device} wbps=max",
        )
    else:
        file = rig.io_group / "blkio.throttle.write_bps_device"
        hold(file.write_text, f"{device} 20000", f"{device} 0")


def write_ballast(rig: Rig) -> None:
    for number in range(INJECTIONS):
        target, count = f"of={rig.mount}/ballast-{number}", f"count={DELETED_MIB}"
        call(
            "dd", "if=/dev/zero", target, "bs=1M", count, "oflag=direct", "status=none"
        )


def delete(rig: Rig, number: int) -> None:
    (rig.mount / f"ballast-{number}").unlink()
    # The discards follow the journal's commit.
    call("sync", rig.mount)
    time.sleep(HOLD_S)


CAUSES: dict[str, Callable[[Rig, int], None]] = {
    "file_system_frozen": freeze,
    "broker_stopped": stop_broker,
    "cpu_quota": limit_cpu,
    "disk_limit": limit_disk,
    "discard": delete,
}


def measure(ackmark: str, cause: str) -> list[Json]:
    """The worst stall of each injection; None where there was none."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name, new_rig() as rig:
        folder, spans = Path(name), []
        if cause == "discard":
            write_ballast(rig)
        (folder / "stalls.toml").write_text(WORKLOAD)
        command = [ackmark, "run", f"{folder}/stalls.toml", "--no-floors"]
        command += ["--data", str(rig.mount), "--out", f"{folder}/out"]
        log = folder / "log"
        with (
            log.open("w") as output,
            subprocess.Popen(
                rig.confined(command), stdout=output, stderr=output
            ) as run,
        ):
            try:
                while not any("cell-0-0" in path for path, _, _ in os.walk(rig.mount)):
                    if run.poll() is not None:
                        sys.exit(f"the run ended before its load:\n{log.read_text()}")
                    time.sleep(0.1)
                time.sleep(1.5)
                for number in range(INJECTIONS):
                    began_ns = time.monotonic_ns()
                    CAUSES[cause](rig, number)
                    spans.append((began_ns, time.monotonic_ns()))
                    time.sleep(PERIOD_S - HOLD_S)
            finally:
                run.send_signal(signal.SIGINT)
        cell = json.loads(next(folder.glob("out/**/result.json")).read_text())["cells"][
            0
        ]
    return [worst_stall(cell, *span) for span in spans]


def worst_stall(cell: Json, from_ns: int, until_ns: int) -> Json:
    zero_ns = cell["repeats"][0]["measured_from_ns"]
    overlapping = [
        stall
        for stall in cell["steady_state"]["windows"][0].get("stalls", [])
        if from_ns - stall["duration_ns"] < zero_ns + stall["at_us"] * 1000 < until_ns
    ]
    return max(overlapping, key=lambda stall: stall["worst_ns"], default=None)


def check(harness: Harness) -> Iterator[Row]:
    for cause in CAUSES:
        named = Counter(
            stall["cause"] if stall else "no stall"
            for stall in measure(harness.ackmark, cause)
        )
        wrong = INJECTIONS - named[cause] - named["unknown"] - named["no stall"]
        is_met = named[cause] >= 0.9 * INJECTIONS and wrong <= 0.1 * INJECTIONS
        reported = ", ".join(f"{name} {count}" for name, count in named.most_common())
        yield Row(f"{INJECTIONS} injected stalls", cause, reported, is_met)
