"""Hosts that are network namespaces on one bridge.

A part runs its own file in new namespaces, which end with it, and passes its rows out as lines of JSON.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness import Harness, NotMeasuredError, Row


def address(host: int) -> str:
    return f"10.99.0.{host}"


def within(host: int) -> list[str]:
    return ["ip", "netns", "exec", f"host{host}"]


def run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True, stdin=subprocess.DEVNULL, stdout=sys.stderr)


def connect(hosts: Iterable[int]) -> None:
    """Only a file that `rows_of` has started may call this."""
    run("mount -t tmpfs none /run", "ip link set lo up", "ip link add name switch up type bridge")
    for host in hosts:
        run(
            f"ip netns add host{host}",
            f"ip link add port{host} type veth peer name eth0 netns host{host}",
            f"ip link set port{host} master switch up",
            f"ip -n host{host} addr add {address(host)}/24 dev eth0",
            f"ip -n host{host} link set eth0 up",
            f"ip -n host{host} link set lo up",
        )


def rows_of(harness: Harness, file: str, *arguments: str) -> Iterator[Row]:
    """Runs `file` as process 1 in a new directory, with the path of ackmark before `arguments`."""
    command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    command += [sys.executable, file, str(Path(harness.ackmark).resolve()), *arguments]
    with (
        tempfile.TemporaryDirectory(prefix="ackmark-hosts-", dir=harness.data.resolve()) as folder,
        subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as lab,
    ):
        yield from (Row(*json.loads(line)) for line in lab.stdout or [])
        harness.keep(*Path(folder).glob("results/*/"))
    if lab.returncode:
        raise NotMeasuredError(f"the lab ended with status {lab.returncode}")
