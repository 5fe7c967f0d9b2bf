"""One Apache Kafka cluster that stays warm for a whole benchmark, and idle between its loads."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

SETTINGS = (
    "kafka_heap_bytes=2GiB",
    # With any retention limit, the brokers remove a deleted topic's files after a second.
    "retention_bytes=1024GiB",
    # By default, the followers would need a topic's first second to begin fetching it.
    "replica_fetch_wait_max=100ms",
    "replica_fetch_backoff=50ms",
)
# The nodes are idle while they together use less than this fraction of one CPU.
IDLE_CPU_FRACTION = 0.1
IDLE_WINDOW_S = 1.0
IDLE_WAIT_S_MAX = 120
# A load is warm once a run is at most this many times as fast as the best run before it.
GAIN_MAX = 1.1
WARM_UP_RUNS_MAX = 8
# The JVMs compile most of their code in the first loads, so these never count as warm.
FIRST_RUNS = 6


class Cluster(NamedTuple):
    bootstrap: str
    pids: list[int]

    def cpu_s(self) -> float:
        """Returns the nodes' CPU time, which is the sum of utime and stime in proc_pid_stat(5)."""
        stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2] for pid in self.pids)
        ticks = sum(int(field) for stat in stats for field in stat.split()[11:13])
        return ticks / os.sysconf("SC_CLK_TCK")

    def becomes_idle(self) -> bool:
        """Waits until the JIT compilers have no backlog and the deleted topics are removed."""
        deadline = time.monotonic() + IDLE_WAIT_S_MAX
        while time.monotonic() < deadline:
            before = self.cpu_s()
            time.sleep(IDLE_WINDOW_S)
            if self.cpu_s() - before < IDLE_CPU_FRACTION * IDLE_WINDOW_S:
                return True
        return False


@contextmanager
def started(ackmark: str, jars: str, data: str, *settings: str) -> Iterator[Cluster | None]:
    """Runs `ackmark peer`. Yields None if it ends before it is ready, having printed the reason."""
    command = [ackmark, "peer", "--data", data, "--kafka", jars]
    command += [f"--set={setting}" for setting in (*SETTINGS, *settings)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as peer:
        try:
            pids, cluster = [], None
            for line in peer.stdout or []:
                pids += map(int, re.findall(r" pid (\d+)$", line))
                if ready := re.search(r"--bootstrap (\S+);", line):
                    cluster = Cluster(ready[1], pids)
                    break
            yield cluster
        finally:
            peer.terminate()


def warms_up(run: Callable[[], float], runs_min: int) -> bool:
    """Repeats `run`, which returns a throughput, until it gains no more. Returns whether it did."""
    rates = [run() for _ in range(runs_min)]
    for _ in range(WARM_UP_RUNS_MAX):
        rates.append(run())
        if rates[-1] <= GAIN_MAX * max(rates[:-1]):
            return True
    return False
