"""The reference for pauses of this machine: a real-time sleeper on each CPU, which no load delays."""

import multiprocessing
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager

SLEEP_MS = 1
PAUSE_MS_MIN = 1


def now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


def sleep_on(cpu: int, output: int) -> None:
    os.sched_setaffinity(0, [cpu])
    before = 1e3 * time.monotonic()
    while True:
        time.sleep(SLEEP_MS / 1e3)
        due, before = before + SLEEP_MS, 1e3 * time.monotonic()
        if before - due >= PAUSE_MS_MIN:
            os.write(output, f"{int(due)} {int(before) + 1}\n".encode())


@contextmanager
def paused_milliseconds() -> Iterator[set[int]]:
    """Yields a set that is filled on exit with the milliseconds in which any CPU did not run."""
    paused: set[int] = set()
    sleepers = []
    with tempfile.TemporaryFile("a+") as output:
        try:
            for cpu in os.sched_getaffinity(0):
                sleeper = multiprocessing.get_context("fork").Process(
                    target=sleep_on, args=(cpu, output.fileno())
                )
                sleeper.start()
                sleepers.append(sleeper)
                assert sleeper.pid
                os.sched_setscheduler(sleeper.pid, os.SCHED_FIFO, os.sched_param(90))
            yield paused
        finally:
            for sleeper in sleepers:
                sleeper.kill()
                sleeper.join()
        output.seek(0)
        for line in output:
            paused.update(range(*map(int, line.split())))
