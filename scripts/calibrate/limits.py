"""Checks that a survey names what limits its throughput."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from harness import Harness, Row, Survey
from medium import Behaviour
from rig import IS_V2, drive, in_group, memory_drive, new_group, own_group, whole_device

MAXIMA = "--only throughput --durability page-cache,fsync,O_DIRECT"
FLAT_OUT = f"{MAXIMA} --budget 20s"
SYNCED = ["fsync", "O_DIRECT"]
MODES = ["page cache", *SYNCED]
BANDWIDTH = ["disk", "disk write-back"]
# The condition of each control group, and the limits that are right under it.
GROUPS = {
    "disk": ("cgroup limit on writes", [*BANDWIDTH, "disk syncs"]),
    "broker": ("CPU quota on a broker", ["broker CPU"]),
    "driver": ("CPU quota on the driver", ["driver"]),
}
DISK_BYTES_PER_S = 60_000_000
QUOTA_US, PERIOD_US = 1_000, 25_000


def settings(case: str, data: Path) -> dict[str, str]:
    if case == "disk" and IS_V2:
        return {"io.max": f"{whole_device(data)} wbps={DISK_BYTES_PER_S}"}
    if case == "disk":
        return {
            "blkio.throttle.write_bps_device": f"{whole_device(data)} {DISK_BYTES_PER_S}"
        }
    if IS_V2:
        return {"cpu.max": f"{QUOTA_US} {PERIOD_US}"}
    return {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(QUOTA_US)}


@contextmanager
def limited_group(case: str, data: Path) -> Iterator[Path]:
    with new_group("blkio" if case == "disk" else "cpu") as group:
        for name, value in settings(case, data).items():
            (group / name).write_text(value)
        yield group


def move(pid: int, group: Path) -> None:
    (group / "cgroup.procs").write_text(str(pid))


def is_loaded_broker_1(pid: int) -> bool:
    """Whether it has a log open. Starving its start-up would only cost time."""
    if b"broker-1.toml" not in Path(f"/proc/{pid}/cmdline").read_bytes():
        return False
    return any(
        "/cell-" in str(file.readlink()) for file in Path(f"/proc/{pid}/fd").iterdir()
    )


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


def named(
    condition: str, survey: Survey, modes: Sequence[str], right: Sequence[str]
) -> Row:
    rows = survey.table("maximum_by_side")
    limits = {mode: str(rows[mode][2]) for mode in modes}
    reported = "; ".join(f"{mode}: {limit}" for mode, limit in limits.items())
    is_in_time = survey.took_s <= 1.1 * survey.stored["budget_s"]
    overrun = "" if is_in_time else f"; took {survey.took_s:.0f} s"
    is_met = is_in_time and all(limit in right for limit in limits.values())
    return Row(condition, right[0], reported + overrun, is_met)


def confined(harness: Harness, case: str) -> Row:
    placed: set[int] = set()
    with limited_group(case, harness.data) as group:

        def place(survey: int) -> None:
            with suppress(FileNotFoundError, ProcessLookupError):
                place_nodes(case, survey, group, placed)

        survey = harness.survey(
            [harness.data], FLAT_OUT, [] if case == "broker" else in_group(group), place
        )
    condition, right = GROUPS[case]
    return named(condition, survey, MODES, right)


def check_groups(harness: Harness) -> Iterator[Row]:
    return (confined(harness, case) for case in GROUPS)


def check(harness: Harness) -> Iterator[Row]:
    megabytes, flush_ms = harness.random.randint(30, 100), harness.random.randint(7, 10)
    with drive(Behaviour(1e6 * megabytes)) as mount:
        yield named(
            f"{megabytes} MB/s", harness.survey([mount], FLAT_OUT), MODES, BANDWIDTH
        )
    with drive(Behaviour(200e6, flush_ms / 1e3)) as mount:
        # Clusters take seconds to start on this drive.
        survey = harness.survey([mount], f"{MAXIMA} --budget 30s")
        yield named(f"200 MB/s, flush {flush_ms} ms", survey, SYNCED, ["disk syncs"])
    with memory_drive() as mount:
        yield named(
            "loop device over tmpfs",
            harness.survey([mount], FLAT_OUT),
            MODES,
            ["broker CPU"],
        )
