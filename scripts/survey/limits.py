#!/usr/bin/env python3
"""Check that a survey names the limit with a throttled disk, a starved broker and a starved driver.

Needs root. Each case creates a control group, puts only processes of its own survey into it, and
removes it. Exit status: 0 if every mode's limit is named rightly within the budget plus 10 %.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
IS_V2 = (CGROUPS / "cgroup.controllers").exists()
EXPECTED = {"disk": "disk", "broker": "broker CPU", "driver": "driver"}
DISK_BYTES_PER_S = 60_000_000
QUOTA_US, PERIOD_US = 1_000, 25_000


def own_group(controller: str) -> Path:
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if IS_V2 or controller in controllers.split(","):
            return CGROUPS / controllers / path.lstrip("/")
    sys.exit(f"the {controller} controller is not mounted")


def whole_device(directory: Path) -> str:
    number = directory.stat().st_dev
    node = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    return ((node.parent if (node / "partition").exists() else node) / "dev").read_text().strip()


def settings(case: str, data: Path) -> dict[str, str]:
    if case == "disk" and IS_V2:
        return {"io.max": f"{whole_device(data)} wbps={DISK_BYTES_PER_S}"}
    if case == "disk":
        return {"blkio.throttle.write_bps_device": f"{whole_device(data)} {DISK_BYTES_PER_S}"}
    if IS_V2:
        return {"cpu.max": f"{QUOTA_US} {PERIOD_US}"}
    return {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(QUOTA_US)}


@contextmanager
def limited_group(case: str, data: Path) -> Iterator[Path]:
    # In version 2, only the root group may have both processes and limited children.
    parent = CGROUPS if IS_V2 else own_group("blkio" if case == "disk" else "cpu")
    group = parent / f"ackmark-limits-{os.getpid()}"
    group.mkdir()
    try:
        for name, value in settings(case, data).items():
            (group / name).write_text(value)
        yield group
    finally:
        group.rmdir()


def in_group(group: Path) -> list[str]:
    """The prefix of a command that is to run in the group."""
    return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)]


def move(pid: int, group: Path) -> None:
    (group / "cgroup.procs").write_text(str(pid))


def is_loaded_broker_1(pid: int) -> bool:
    """Whether it has a log open. Starving its start-up would only cost time."""
    if b"broker-1.toml" not in Path(f"/proc/{pid}/cmdline").read_bytes():
        return False
    return any("/cell-" in str(file.readlink()) for file in Path(f"/proc/{pid}/fd").iterdir())


def place_nodes(case: str, survey: int, group: Path, placed: set[int]) -> None:
    """Move the survey's new children: broker 1 into the group, or all out of the driver's."""
    children = Path(f"/proc/{survey}/task/{survey}/children").read_text().split()
    for pid in set(map(int, children)) - placed:
        if case == "driver":
            move(pid, own_group("cpu"))
            placed.add(pid)
        elif case == "broker" and is_loaded_broker_1(pid):
            move(pid, group)
            placed.add(pid)


def check(case: str, ackmark: str, data: Path, budget: str) -> bool:
    with tempfile.TemporaryDirectory() as out, limited_group(case, data) as group:
        options = ["--only", "throughput", "--budget", budget, "--out", out]
        command = [ackmark, "survey", str(data), *options]
        if case != "broker":
            command = [*in_group(group), *command]
        started = time.monotonic()
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as survey:
            placed: set[int] = set()
            while survey.poll() is None:
                with suppress(FileNotFoundError, ProcessLookupError):
                    place_nodes(case, survey.pid, group, placed)
                time.sleep(0.01)
        took = time.monotonic() - started
        if survey.returncode:
            print(f"FAIL {case}: the survey ended with status {survey.returncode}")
            return False
        stored = json.loads(next(Path(out).glob("survey/*/survey.json")).read_text())
    throughput, evidence = stored["summary"]["sections"][1]["tables"]
    passed: bool = took <= 1.1 * stored["budget_s"]
    for row, seen in zip(throughput["rows"], evidence["rows"], strict=True):
        rate, share, limit = row["entries"]
        broker, driver = (f"{it['median']:.0f}" if it else "?" for it in seen["entries"][:2])
        print(
            f"  {row['label']}: {rate['median']:.0f} MB/s, {share['median']:.0f} % of the disk's, "
            f"broker {broker} % and driver {driver} % busy: {limit}"
        )
        passed &= limit.startswith(EXPECTED[case])
    print(f"{'PASS' if passed else 'FAIL'} {case}, in {took:.1f} s of {budget}", flush=True)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--case", action="append", choices=EXPECTED, help="default: all")
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", type=Path, default=Path())
    parser.add_argument("--budget", default="20s")
    options = parser.parse_args()
    cases = options.case or EXPECTED
    passed = [check(case, options.ackmark, options.data, options.budget) for case in cases]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
