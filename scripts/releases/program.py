"""Runs an ackmark binary of any release, on loopback."""

import random
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RELEASES = ROOT / "fixtures/releases"
WORKLOAD = RELEASES / "workload.toml"
TIMEOUT_S = 180


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out waiting for {what}")
        time.sleep(0.1)


def free_ports(count: int) -> range:
    """Consecutive free ports below the ephemeral range."""
    for first in random.sample(range(10_000, 20_000), 100):
        ports = range(first, first + count)
        with ExitStack() as sockets:
            try:
                for port in ports:
                    sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            except OSError:
                continue
        return ports
    raise SystemExit(f"found no {count} consecutive free ports")


@dataclass
class Cluster:
    bootstrap: str
    node_pids: list[int]


@dataclass
class Program:
    binary: Path
    directory: Path

    def run(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            # A verdict stores its command line, which must not name a path of this machine.
            ["ackmark", *arguments],
            executable=self.binary,
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )

    def output(self, *arguments: str | Path) -> str:
        """Standard output of a command that must succeed."""
        ended = self.run(*arguments)
        if ended.returncode != 0:
            raise SystemExit(f"{ended.args}: exit status {ended.returncode}\n{ended.stderr}")
        return ended.stdout

    def measure(self) -> Path:
        """Runs the fixture workload and returns the result folder."""
        self.output("run", WORKLOAD, "--out", "results")
        return max(self.directory.glob("results/release/*"))

    @contextmanager
    def background(self, *arguments: str | Path) -> Iterator[subprocess.Popen[str]]:
        command = [self.binary, *arguments]
        process = subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE, text=True)
        try:
            yield process
        finally:
            process.terminate()
            process.communicate(timeout=TIMEOUT_S)

    def await_unfenced(self, bootstrap: str, count: int) -> None:
        def unfenced() -> int:
            brokers = self.run("brokers", "--json", "--bootstrap", bootstrap).stdout
            return brokers.replace(" ", "").count('"fenced":false')

        wait_until(f"{count} unfenced brokers", lambda: unfenced() == count)

    @contextmanager
    def cluster(self, name: str, controllers: int = 1, brokers: int = 3) -> Iterator[Cluster]:
        """A cluster whose brokers are all unfenced."""
        counts = [f"--controllers={controllers}", f"--brokers={brokers}"]
        with self.background("cluster", name, "--port=0", *counts) as process:
            pids: list[int] = []
            for line in process.stdout or []:
                words = line.split()
                if words[0] == "ready:":
                    break
                pids.append(int(words[-1]))
            else:
                raise SystemExit(f"cluster {name} did not start")
            bootstrap = words[2].rstrip(";")
            self.await_unfenced(bootstrap, brokers)
            yield Cluster(bootstrap, pids)
