"""Runs commands, and servers that end with the check."""

import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

LOOPBACK = "127.0.0.1"
PATIENCE_S = 240


class CheckError(Exception):
    """Something did not behave as the guide says."""


def attempt(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, check=False)


def output(*command: str | Path) -> str:
    done = attempt(*command)
    if done.returncode != 0:
        words = " ".join(map(str, command))
        raise CheckError(f"{words}: status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise CheckError(f"waited {PATIENCE_S} s for {what}")
        time.sleep(1)


def free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        sockets = [held.enter_context(socket.create_server((LOOPBACK, 0))) for _ in range(count)]
        return [it.getsockname()[1] for it in sockets]


def certify(name: str) -> None:
    """Writes NAME.key and a self-signed NAME.pem for the loopback address."""
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1"]
    subject = ["-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{LOOPBACK}"]
    output(*request, *subject, "-keyout", f"{name}.key", "-out", f"{name}.pem")


@contextmanager
def server(*command: str) -> Iterator[None]:
    """Logs to a file named after the program."""
    with (
        Path(f"{command[0]}.log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.kill()
