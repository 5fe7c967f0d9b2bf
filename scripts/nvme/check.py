#!/usr/bin/env python3
"""Checks what ackmark reports on emulated NVMe drives under real kernels. Needs Debian on x86-64."""

import argparse
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import fua
import guest
import machine

# The layouts of init.sh, with the serial numbers of the drives that each uses.
LAYOUTS = {
    "multipath": ["multipath"],
    "nobarrier": ["multipath"],
    "dm-on-md": ["md-a", "md-b"],
    "md-write-through": ["through-a", "through-b"],
    "btrfs-on-dm": ["btrfs"],
    "slowdown": ["slowdown"],
    "fua": ["fua"],
    "no-fua": ["fua"],
    "4k": ["4k"],
    "plain": ["plain"],
}
PARTS = [*LAYOUTS, "reboot", "machine"]


def result_file(run: Path) -> Path:
    return next(run.glob("nvme/*/result.json"))


def load(run: Path) -> Any:
    return json.loads(result_file(run).read_text())


def status(run: Path) -> int:
    return int((run / "status").read_text())


def slowdown_failures(cell: Any) -> Iterator[str]:
    verdict, rate = cell["steady_state"], cell["rate"]["achieved_value_bytes_per_s"]
    if verdict["state"] != "steady" or not 0.7 < rate / guest.SLOW_BYTES_PER_S < 1.1:
        yield f"not steady at the drive's sustained rate: {rate:.0f} bytes/s, {verdict}"


def layout_failures(run: Path) -> Iterator[str]:
    if status(run) != 0:
        yield f"exit status {status(run)}"
        return
    result, log = load(run), " ".join((run / "log").read_text().split())
    if run.name == "slowdown":
        yield from slowdown_failures(result["cells"][0])
        return
    if run.name in fua.EXPECTED:
        yield from fua.failures(run, result["cells"][0])
        return
    device = result["environment"]["device"]
    if device == "unknown":
        yield "no device found"
        return
    if device["driver"] != "nvme" or any("not an NVMe" in text for text in result["warnings"]):
        yield "not recognised as NVMe"
    if device["logical_block_bytes"] != (4096 if run.name == "4k" else 512):
        yield f"blocks of {device['logical_block_bytes']} bytes"
    if "virtual machine" not in log:
        yield "no virtual machine warning"
    if ("not shown to survive" in log.lower()) != (run.name == "nobarrier"):
        yield "wrong verdict on power loss"
    sent = result["cells"][0]["repeats"][0]["device"]
    has_flushes = run.name not in ("nobarrier", "md-write-through")
    if sent["writes"] == 0 or (sent["flushes"] not in (0, "unknown")) != has_flushes:
        yield f"wrong counters under fsync: {sent}"


def reboot_failures(ackmark: Path, runs: list[Path]) -> Iterator[str]:
    if any(map(status, runs)):
        yield "a run failed"
        return
    before, after = (load(run)["environment"] for run in runs)
    if before["device"]["name"] == after["device"]["name"]:
        yield "the drive kept its name, so nothing was tested"
    if before["fingerprint"] != after["fingerprint"]:
        yield "the fingerprint changed"
    folders = [str(result_file(run).parent) for run in runs]
    command = [str(ackmark), "compare", *folders, "--allow", "debug-build"]
    compared = subprocess.run(command, capture_output=True, text=True, check=False)
    if compared.returncode != 0:
        yield f"compare: {compared.stderr}"


def machine_failures(run: Path) -> Iterator[str]:
    if status(run) != 0:
        yield f"exit status {status(run)}"
    else:
        yield from machine.failures(run, load(run))


def report(run: Path, failures: Iterator[str]) -> bool:
    found = "; ".join(failures)
    print(f"FAILED {run}: {found}" if found else f"ok     {run}", flush=True)
    return not found


def check_kernel(ackmark: Path, work: Path, wanted: str, parts: list[str]) -> bool:
    kernel = guest.unpack_kernel(wanted, work)
    release = next(kernel.glob("boot/vmlinuz-*")).name.removeprefix("vmlinuz-")
    out = work / release
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir()
    initrd, first, second = out / "initrd", out / "boot", out / "reboot"
    tools = guest.unpack(guest.PACKAGES, work / "tools")
    guest.build_initrd(ackmark, tools, kernel, initrd, "btrfs-on-dm" in parts)
    passed = []
    if "machine" in parts:
        hardware = guest.Hardware(str(machine.CPUS))
        guest.boot(kernel, initrd, machine.DRIVES, ["machine"], out / "smp", hardware)
        passed.append(report(out / "smp/machine", machine_failures(out / "smp/machine")))
    before_reboot = ["4k", "plain"] if "reboot" in parts else []
    if layouts := [layout for layout in LAYOUTS if layout in parts + before_reboot]:
        drives = list(dict.fromkeys(serial for layout in layouts for serial in LAYOUTS[layout]))
        spares = ["spare-a", "spare-b"] if before_reboot and len(drives) < 4 else []
        guest.boot(kernel, initrd, spares + drives, layouts, first)
        passed += [report(first / layout, layout_failures(first / layout)) for layout in layouts]
    if "reboot" not in parts:
        return all(passed)
    # Controllers are numbered in any order. With only two, a drive that had a higher number is
    # renamed.
    numbers = re.findall(
        r"nvme(\d+)n1/device/serial = (plain|4k)", (first / "sysfs.txt").read_text()
    )
    _, layout = max((int(number), serial) for number, serial in numbers)
    guest.boot(kernel, initrd, [layout], [layout], second)
    passed.append(report(second, reboot_failures(ackmark, [first / layout, second / layout])))
    return all(passed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ackmark", type=Path, help="the executable to test")
    parser.add_argument("kernels", nargs="+", help="series such as 6.1, or kernel .deb files")
    parser.add_argument("--work", type=Path, default="target/nvme", help="for packages and results")
    parser.add_argument("--parts", nargs="*", choices=PARTS, help="default: all")
    arguments = parser.parse_args()
    guest.require_tools(parser)
    ackmark, work = arguments.ackmark.resolve(), arguments.work.resolve()
    work.mkdir(parents=True, exist_ok=True)
    parts = arguments.parts or PARTS
    passed = [check_kernel(ackmark, work, kernel, parts) for kernel in arguments.kernels]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    raise SystemExit(main())
