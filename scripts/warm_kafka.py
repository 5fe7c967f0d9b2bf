"""One Apache Kafka cluster that stays warm for a whole benchmark, and is suspended between loads."""

import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

SETTINGS = (
    "kafka_heap_bytes=2GiB",
    # With any retention limit, the brokers remove a deleted topic's files after a second.
    "retention_bytes=1024GiB",
    # By default, the followers would need a topic's first second to begin fetching it.
    "replica_fetch_wait_max=100ms",
    "replica_fetch_backoff=50ms",
    # The brokers' sessions must outlast a suspension.
    "session_timeout=30m",
)
# The common part of the names of HotSpot's compiler threads, as the kernel truncates them.
COMPILER_THREADS = " CompilerThre"
# A load is warm if the JIT compilers take at most this fraction of the nodes' CPU time under it.
COMPILING_FRACTION_MAX = 0.1
# The nodes are idle while they together use less than this fraction of one CPU.
IDLE_CPU_FRACTION = 0.3
# This exceeds the delay after which a deleted topic's files are removed.
IDLE_WINDOW_S = 1.5
IDLE_WAIT_S_MAX = 60


def cpu_s(stat_files: Iterable[Path], name: str = "") -> float:
    """Returns the sum of utime and stime (see proc_pid_stat(5)) of the tasks with `name` in theirs."""
    ticks = 0
    for file in stat_files:
        # A thread may end after it was listed.
        with suppress(FileNotFoundError, ProcessLookupError):
            head, _, fields = file.read_text().rpartition(")")
            ticks += sum(map(int, fields.split()[11:13])) if name in head else 0
    return ticks / os.sysconf("SC_CLK_TCK")


class Cluster(NamedTuple):
    bootstrap: str
    pids: list[int]

    def used_s(self) -> float:
        return cpu_s(Path(f"/proc/{pid}/stat") for pid in self.pids)

    def compiling_s(self) -> float:
        threads = (file for pid in self.pids for file in Path(f"/proc/{pid}").glob("task/*/stat"))
        return cpu_s(threads, COMPILER_THREADS)

    def send(self, number: signal.Signals) -> None:
        for pid in self.pids:
            # If a node has ended, the next load fails.
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    @contextmanager
    def resumed(self) -> Iterator[None]:
        """Lets the nodes run, and afterwards finish compiling and remove the deleted topics."""
        self.send(signal.SIGCONT)
        yield
        deadline = time.monotonic() + IDLE_WAIT_S_MAX
        while time.monotonic() < deadline:
            before = self.used_s()
            time.sleep(IDLE_WINDOW_S)
            if self.used_s() - before < IDLE_CPU_FRACTION * IDLE_WINDOW_S:
                break
        self.send(signal.SIGSTOP)

    def warms_up(self, load: Callable[[], bool], runs_max: int) -> bool:
        """Repeats `load` until it succeeds with little compiling. Returns whether it did."""
        for _ in range(runs_max):
            used_s, compiling_s = self.used_s(), self.compiling_s()
            if not load():
                continue
            if self.compiling_s() - compiling_s <= COMPILING_FRACTION_MAX * (self.used_s() - used_s):
                return True
        return False


@contextmanager
def started(ackmark: str, jars: str, data: str, *settings: str) -> Iterator[Cluster]:
    """Runs `ackmark peer`, which prints the reason if it fails."""
    command = [ackmark, "peer", "--data", data, "--kafka", jars]
    command += [f"--set={setting}" for setting in (*SETTINGS, *settings)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as peer:
        cluster = Cluster("", [])
        try:
            for line in peer.stdout or []:
                cluster.pids.extend(map(int, re.findall(r" pid (\d+)$", line)))
                if ready := re.search(r"--bootstrap (\S+);", line):
                    yield cluster._replace(bootstrap=ready[1])
                    return
            raise subprocess.CalledProcessError(peer.wait(), command)
        finally:
            cluster.send(signal.SIGCONT)
            peer.terminate()
