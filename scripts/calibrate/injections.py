"""Known causes of stalls. Each is a context in which the cause is present."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from random import Random

from medium import Gates
from rig import IS_V2, call, in_group, whole_device

HOGS_PER_CPU = 2


@dataclass
class Rig:
    mount: Path
    # The control groups that hold the run, by controller.
    groups: dict[str, Path]
    gates: Gates
    random: Random

    def brokers(self) -> list[int]:
        """The brokers among the processes in the rig's own group."""
        return [
            int(pid)
            for pid in (self.groups["cpu"] / "cgroup.procs").read_text().split()
            if b"broker" in Path("/proc", pid, "cmdline").read_bytes().split(b"\0")
        ]


@contextmanager
def setting(file: Path, value: str, afterwards: str) -> Iterator[None]:
    file.write_text(value)
    try:
        yield
    finally:
        file.write_text(afterwards)


@contextmanager
def repeating(script: str, folder: Path, prefix: Sequence[str] = ()) -> Iterator[None]:
    """On exit, the script's last round is allowed to end."""
    loop = f"trap exit TERM; while {script}; do :; done"
    with subprocess.Popen([*prefix, "sh", "-c", loop], cwd=folder) as process:
        try:
            yield
        finally:
            process.terminate()


def write_file(path: Path, mebibytes: int) -> None:
    options = f"if=/dev/zero bs=1M count={mebibytes} oflag=direct status=none"
    call("dd", f"of={path}", *options.split())


@contextmanager
def freeze(rig: Rig) -> Iterator[None]:
    call("fsfreeze", "--freeze", rig.mount)
    try:
        yield
    finally:
        call("fsfreeze", "--unfreeze", rig.mount)


@contextmanager
def stop_broker(rig: Rig) -> Iterator[None]:
    broker = rig.random.choice(rig.brokers())
    os.kill(broker, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(broker, signal.SIGCONT)


@contextmanager
def limit_cpu(rig: Rig) -> Iterator[None]:
    file, unlimited = ("cpu.max", "max") if IS_V2 else ("cpu.cfs_quota_us", "-1")
    with setting(rig.groups["cpu"] / file, "1000", unlimited):
        yield


@contextmanager
def hog_cpus(rig: Rig) -> Iterator[None]:
    # Niceness counts only within a control group.
    prefix = [*in_group(rig.groups["cpu"]), "nice", "-n-15"]
    with ExitStack() as stack:
        for _ in range(HOGS_PER_CPU * len(os.sched_getaffinity(0))):
            stack.enter_context(repeating(":", rig.mount, prefix))
        yield


@contextmanager
def limit_disk(rig: Rig) -> Iterator[None]:
    file, unlimited = (
        ("io.max", "max") if IS_V2 else ("blkio.throttle.write_bps_device", "0")
    )
    rule = whole_device(rig.mount) + (" wbps=" if IS_V2 else " ")
    limit = rig.random.randint(10_000, 100_000)
    with setting(rig.groups["blkio"] / file, f"{rule}{limit}", rule + unlimited):
        yield


@contextmanager
def limit_memory(rig: Rig) -> Iterator[None]:
    """Leaves room for a second or two of dirty pages."""
    group = rig.groups["memory"]
    used = int(
        (group / ("memory.current" if IS_V2 else "memory.usage_in_bytes")).read_text()
    )
    file, unlimited = (
        ("memory.high", "max") if IS_V2 else ("memory.limit_in_bytes", "-1")
    )
    with setting(
        group / file, str(used + (rig.random.randint(20, 30) << 20)), unlimited
    ):
        yield


@contextmanager
def limit_dirty_pages(rig: Rig) -> Iterator[None]:
    """Does to the rig's drive alone what a low `vm.dirty_bytes` would. Needs Linux 6.2."""
    device = Path("/sys/class/bdi", whole_device(rig.mount))
    with (
        setting(device / "strict_limit", "1", "0"),
        setting(device / "max_ratio", "100", "100"),
    ):
        (device / "max_bytes").write_text(str(rig.random.randint(4, 6) << 20))
        yield


@contextmanager
def ballast(rig: Rig) -> Iterator[None]:
    for number in range(6):
        write_file(rig.mount / f"ballast-{number}", 256)
    yield


@contextmanager
def delete_ballast(rig: Rig) -> Iterator[None]:
    next(rig.mount.glob("ballast-*")).unlink()
    # The discards follow the journal's commit.
    call("sync", rig.mount)
    yield


@contextmanager
def write(rig: Rig) -> Iterator[None]:
    size = f"bs=1M count={rig.random.randint(8, 20)}"
    with repeating(
        f"dd if=/dev/zero of=other {size} conv=fsync status=none", rig.mount
    ):
        yield


@contextmanager
def read(rig: Rig) -> Iterator[None]:
    write_file(rig.mount / "read", 32)
    with repeating(
        "dd if=read of=/dev/null bs=256k iflag=direct status=none", rig.mount
    ):
        yield


@contextmanager
def pause_drive(rig: Rig) -> Iterator[None]:
    with rig.gates.writes, rig.gates.flushes:
        yield


@contextmanager
def hold_flushes(rig: Rig) -> Iterator[None]:
    with rig.gates.flushes:
        yield
