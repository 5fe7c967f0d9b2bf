"""A drive that costs next to nothing: a loop device over a file in /dev/shm."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

MEMORY = Path("/dev/shm")
# A discard would give the file's pages back, and lazy initialisation would write during a run.
FORMAT_FLAGS = {
    "xfs": ["-K"],
    "ext4": ["-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0"],
}
# This much is left for the brokers and the page cache.
SPARE_GIB = 2


class UnavailableError(OSError):
    """This machine or user cannot have such a drive."""


def available_bytes() -> int:
    """The least that the machine, /dev/shm and this process's control groups allow."""
    (kibibytes,) = re.findall(r"MemAvailable: +(\d+)", Path("/proc/meminfo").read_text())
    limits = [int(kibibytes) << 10, shutil.disk_usage(MEMORY).free if MEMORY.is_dir() else 0]
    groups = re.findall(r"(?m)^\d+:(memory|):/(.*)", Path("/proc/self/cgroup").read_text())
    for controller, group in groups:
        name = "memory.limit_in_bytes" if controller else "memory.max"
        for folder in Path("/sys/fs/cgroup", controller, group, name).parents:
            if (folder / name).exists():
                limits += map(int, re.findall(r"\d+", (folder / name).read_text()))
    return min(limits)


def prepare(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UnavailableError(f"{command[0]} failed: {' '.join(done.stderr.split())}")


@contextmanager
def mounted(file_system: str, size_gib: int) -> Iterator[Path]:
    mkfs = f"mkfs.{file_system}"
    if os.geteuid() != 0:
        raise UnavailableError("a loop device needs root")
    if not shutil.which(mkfs):
        raise UnavailableError(f"{mkfs} is not installed")
    if available_bytes() < (size_gib + SPARE_GIB) << 30:
        raise UnavailableError(f"it needs {size_gib + SPARE_GIB} GiB of free memory in {MEMORY}")
    with tempfile.TemporaryDirectory(prefix="ackmark-drive-", dir=MEMORY) as folder:
        image, mount = Path(folder, "image"), Path(folder, "mount")
        mount.mkdir()
        # The file is written first, so that no measured write has to allocate its pages.
        prepare("dd", "if=/dev/zero", f"of={image}", "bs=1M", f"count={size_gib << 10}")
        prepare(mkfs, "-q", *FORMAT_FLAGS[file_system], image)
        try:
            prepare("mount", "-o", "loop", image, mount)
            yield mount
        finally:
            # After an interrupt, brokers may still hold files. The loop device goes with the last.
            if mount.is_mount():
                subprocess.run(["umount", "--lazy", mount], check=True)
