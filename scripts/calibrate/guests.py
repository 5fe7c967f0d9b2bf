"""Checks the causes of stalls under cgroup v2, on LVM and on md, in Debian's kernels under QEMU."""

import importlib
import json
import shutil
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from harness import Harness, Row
from stalls import row, stalls_of

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "nvme"))
guest = importlib.import_module("guest")

KERNELS = ["6.1", "6.12"]
WORK = Path("target/nvme").resolve()
# The least bytes per second of each drive.
DRIVES = dict.fromkeys(["plain", "lvm", "md-a", "md-b"], 4_000_000) | {"slow": 900_000}
LIMITS = {"io": "disk_limit", "cpu": "cpu_quota", "memory": "memory"}


class Trial(NamedTuple):
    condition: str
    # The volume and the conditions, in the words of guest_trials.sh.
    setup: str
    truths: list[str]
    durability: str = "fsync"
    record_bytes: str = "8KiB"

    def workload(self) -> str:
        """Most batches precede the conditions, so that the median is an undisturbed one."""
        return f"""
            name = "stalls"
            cluster = {{ memory_bytes_max = "16MiB" }}
            load = {{ warmup = "4s", duration = "4s", repeats = 1, batch_bytes = "512KiB" }}
            [matrix]
            acks = "all"
            partitions = 1
            durability = "{self.durability}"
            rate = "20/s"
            record_bytes = "{self.record_bytes}"
        """


TRIALS = [
    *(
        Trial(
            f"a limit on {' and '.join(names.split())}",
            f"plain {names}",
            [LIMITS[name] for name in names.split()],
        )
        for names in [*LIMITS, "io cpu", "io memory", "cpu memory"]
    ),
    Trial(
        "a limit on io, page cache full",
        "plain io full",
        ["disk_limit"],
        "page-cache",
        "32KiB",
    ),
    Trial(
        "write-back beside a sibling at its limit",
        "slow sibling",
        ["write_back"],
        "page-cache",
        "64KiB",
    ),
    Trial("LVM, a limit on io", "lvm io", ["disk_limit"]),
    Trial("LVM, a writer on another volume", "lvm writer", ["other_writer"]),
    Trial("RAID 0, a limit on io", "raid io", ["disk_limit"]),
    Trial("RAID 0, a writer", "raid writer", ["other_writer"]),
]


def run(ackmark: Path, tools: Path, series: str, hardware: object) -> list[Row]:
    kernel, out = guest.unpack_kernel(series, WORK), WORK / f"causes-{series}"
    shutil.rmtree(out, ignore_errors=True)
    named = {f"trial-{index}": trial for index, trial in enumerate(TRIALS)}
    with tempfile.TemporaryDirectory(dir=WORK) as scratch:
        folder, initrd = Path(scratch), Path(scratch, "initrd")
        for name, trial in named.items():
            (folder / f"{name}.toml").write_text(trial.workload())
        (folder / "trials").write_text(
            "".join(f"{name} {trial.setup}\n" for name, trial in named.items())
        )
        files = [HERE / "guest_trials.sh", *folder.iterdir()]
        guest.build_initrd(ackmark, tools, kernel, initrd, btrfs=False, files=files)
        guest.boot(kernel, initrd, list(DRIVES), ["guest_trials"], out, hardware)
    rows = []
    for name, trial in named.items():
        results = out.glob(f"{name}/**/result.json")
        cells = [
            cell
            for file in results
            for cell in json.loads(file.read_text())["cells"]
            if cell.get("steady_state")
        ]
        found = row(
            f"Linux {series}: {trial.condition}",
            trial.truths,
            stalls_of(cells[0]) if cells else [],
        )
        rows.append(
            found if cells else found._replace(reported=f"no result: see {out}")
        )
    return rows


def check(harness: Harness) -> Iterator[Row]:
    WORK.mkdir(parents=True, exist_ok=True)
    ackmark, draw = Path(harness.ackmark).resolve(), harness.random.randint
    tools = guest.unpack(guest.PACKAGES, WORK / "tools")
    hardware = guest.Hardware(
        "1",
        kernel_options=f"WRITE_LIMIT={draw(100_000, 200_000)} QUOTA_US={draw(2_000, 4_000)}",
        qemu_options="-icount shift=1",
        bytes_per_s={
            name: draw(least, least * 5 // 4) for name, least in DRIVES.items()
        },
    )
    with ThreadPoolExecutor() as pool:
        for rows in pool.map(
            lambda series: run(ackmark, tools, series, hardware), KERNELS
        ):
            yield from rows
