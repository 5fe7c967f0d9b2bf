#!/usr/bin/env python3
"""Check whether the host of this virtual machine is calm.

A process spins on each CPU for a second, because a hypervisor steals time only from a CPU that has
work. Each counts the time that the kernel reports as stolen, and the pauses: gaps in the clock that
its wait for the CPU does not explain. Other work on this machine therefore counts as neither.
Exit status: 0 if the host is calm, 1 if it is not, 2 for bad arguments.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

CHECK_NS = 1_000_000_000
# Interrupts cause shorter gaps in the clock.
PAUSE_NS_MIN = 1_000_000
# The kernel counts stolen time in ticks of 10 ms, which are 1 % of a check. A host that steals 1 %
# can therefore read as 2 %.
LOST_PERCENT_MAX = 2.0
SCHEDULER_COUNTERS = Path("/proc/self/schedstat")


class Reading(NamedTuple):
    """The CPU time that the host took during a check. A pause may also count as stolen."""

    stolen_percent: float
    # None if the kernel does not count a process's wait for a CPU.
    paused_percent: float | None

    def is_calm(self) -> bool:
        return max(self.stolen_percent, self.paused_percent or 0) <= LOST_PERCENT_MAX

    def __str__(self) -> str:
        stolen = f"{self.stolen_percent:.1f} % stolen"
        if self.paused_percent is None:
            return f"{stolen}, pauses not checked"
        return f"{stolen}, {self.paused_percent:.1f} % paused"


class Sample(NamedTuple):
    clock_ns: int
    # The total time for which the process has waited for a CPU.
    waited_ns: int


def paused_percent(samples: Iterable[Sample]) -> float:
    total_ns = paused_ns = 0
    for before, after in pairwise(samples):
        elapsed_ns = after.clock_ns - before.clock_ns
        unexplained_ns = elapsed_ns - (after.waited_ns - before.waited_ns)
        total_ns += elapsed_ns
        if unexplained_ns >= PAUSE_NS_MIN:
            paused_ns += unexplained_ns
    return 100 * paused_ns / max(total_ns, 1)


def spin(counters: int) -> Iterator[Sample]:
    """Yields samples for the length of a check. `counters` is the open file `schedstat`."""

    def waited_ns() -> int:
        return int(os.pread(counters, 128, 0).split()[1])

    end_ns = time.monotonic_ns() + CHECK_NS
    while True:
        waited, now = waited_ns(), time.monotonic_ns()
        # A wait between the two readings would be in only one of them, and look like a pause.
        if waited_ns() == waited:
            yield Sample(now, waited)
            if now >= end_ns:
                return


def stolen_ticks(stat: str, cpu: int) -> int:
    """Returns one CPU's stolen time from the text of /proc/stat."""
    rows = {name: ticks for name, *ticks in map(str.split, stat.splitlines())}
    return int(rows[f"cpu{cpu}"][7])


def check_cpu(cpu: int) -> Reading:
    os.sched_setaffinity(0, [cpu])
    stat = Path("/proc/stat")
    began_ns, before = time.monotonic_ns(), stolen_ticks(stat.read_text(), cpu)
    paused = None
    if SCHEDULER_COUNTERS.exists():
        with SCHEDULER_COUNTERS.open("rb") as counters:
            paused = paused_percent(spin(counters.fileno()))
    while time.monotonic_ns() < began_ns + CHECK_NS:
        pass
    stolen_ns = (stolen_ticks(stat.read_text(), cpu) - before) * 1e9 / os.sysconf("SC_CLK_TCK")
    return Reading(100 * stolen_ns / (time.monotonic_ns() - began_ns), paused)


def check() -> Reading:
    """Returns the mean over the CPUs that this process may use."""
    with ExitStack() as stack:
        commands = ([sys.executable, __file__, f"--cpu={cpu}"] for cpu in os.sched_getaffinity(0))
        spinners = [
            stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            for command in commands
        ]
        outputs = [spinner.communicate()[0] for spinner in spinners]
    if any(spinner.returncode for spinner in spinners):
        raise OSError("the check of the host failed")
    stolen, paused = zip(*map(json.loads, outputs), strict=True)
    return Reading(statistics.mean(stolen), None if None in paused else statistics.mean(paused))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cpu", type=int, help=argparse.SUPPRESS)
    if (cpu := parser.parse_args().cpu) is not None:
        print(json.dumps(check_cpu(cpu)))
        return 0
    reading = check()
    print(f"The host is {'calm' if reading.is_calm() else 'disturbed'}: {reading}.")
    return 0 if reading.is_calm() else 1


if __name__ == "__main__":
    sys.exit(main())
