"""The drives and control groups that calibration creates, and removes again."""

import multiprocessing
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from medium import Behaviour, Gates, Medium

SIZE_BYTES = 12 << 30
CGROUPS = Path("/sys/fs/cgroup")
IS_V2 = (CGROUPS / "cgroup.controllers").exists()


def call(*command: str | Path) -> None:
    subprocess.run(command, check=True)


@contextmanager
def file_system(image: Path, options: str) -> Iterator[Path]:
    """Formats `image` and mounts it through a loop device, which goes away with the mount."""
    mount = image.with_name("mount")
    mount.mkdir()
    features = "nodiscard,lazy_itable_init=0,lazy_journal_init=0"
    call("mkfs.ext4", "-qF", "-N", "20000", "-E", features, image)
    call("mount", "-o", f"loop,{options}", image, mount)
    try:
        yield mount
    finally:
        call("umount", mount)


@contextmanager
def memory_drive() -> Iterator[Path]:
    """A loop device over tmpfs. It takes no time but the CPU's."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        image = Path(folder, "image")
        call("truncate", "-s", str(SIZE_BYTES), image)
        with file_system(image, "discard") as mount:
            yield mount


@contextmanager
def loop_set(mount: Path, behaviour: Behaviour) -> Iterator[None]:
    """Sets the loop device under `mount`. Its cache mode outlives it, and so is restored."""
    node = Path("/sys/dev/block", whole_device(mount)).resolve()
    if behaviour.is_parallel:
        call("losetup", "--direct-io=on", f"/dev/{node.name}")
    cache = node / "queue/write_cache"
    before = cache.read_text()
    try:
        if behaviour.is_write_through:
            cache.write_text("write through")
        yield
    finally:
        cache.write_text(before)


@contextmanager
def drive(
    behaviour: Behaviour, gates: Gates | None = None, size_bytes: int = SIZE_BYTES
) -> Iterator[Path]:
    """A loop device over a file that behaves as told."""
    processes = multiprocessing.get_context("fork")
    formatted = processes.Event()
    with (
        tempfile.TemporaryDirectory() as folder,
        open("/dev/fuse", "r+b", buffering=0) as fuse,
    ):
        image, channel = Path(folder, "image"), fuse.fileno()

        def serve() -> None:
            # It must outlive Ctrl-C, or the file system could not be unmounted.
            os.setsid()
            Medium(size_bytes, behaviour, formatted, gates or Gates()).serve(channel)

        image.touch()
        options = f"fd={channel},rootmode=100600,user_id=0,group_id=0"
        command = ["mount", "-inc", "-t", "fuse", "-o", options, "medium", str(image)]
        subprocess.run(command, check=True, pass_fds=[channel])
        server = processes.Process(target=serve)
        server.start()
        # Requests then fail instead of waiting for ever, should the server end.
        fuse.close()
        try:
            with file_system(image, "nodiscard") as mount, loop_set(mount, behaviour):
                formatted.set()
                yield mount
        finally:
            call("umount", "--lazy", image)
            server.join()


def own_group(controller: str) -> Path:
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if IS_V2 or controller in controllers.split(","):
            return CGROUPS / controllers / path.lstrip("/")
    sys.exit(f"the {controller} controller is not mounted")


def whole_device(directory: Path) -> str:
    number = directory.stat().st_dev
    node = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    return (
        ((node.parent if (node / "partition").exists() else node) / "dev")
        .read_text()
        .strip()
    )


@contextmanager
def new_group(controller: str) -> Iterator[Path]:
    # In version 2, only the root group may have both processes and limited children.
    group = (
        CGROUPS if IS_V2 else own_group(controller)
    ) / f"ackmark-calibrate-{os.getpid()}"
    group.mkdir()
    try:
        yield group
    finally:
        group.rmdir()


def in_group(group: Path) -> list[str]:
    """The prefix of a command that is to run in the group."""
    return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)]
