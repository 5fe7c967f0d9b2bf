#!/usr/bin/env python3
"""Print what ackmark reports beside the truth, under conditions that are known because they are set.

Needs root, /dev/fuse, loop devices, mkfs.ext4, fio and 12 GB of memory. It limits and freezes only
devices and control groups that it creates. Exit status: 0 if every row meets its target, 1 if one
misses it, 2 for bad arguments.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from random import Random

import answers
import capacities
import culprits
import drives
import gate
import guests
import kafka
import limits
import margins
import producers
import published
import stalls
import verdicts
from harness import Harness

PARTS = {
    "drives": drives.check,
    "limits": limits.check,
    "verdicts": verdicts.check,
    "margins": margins.check,
    "cgroups": limits.check_groups,
    "stalls": stalls.check,
    "guests": guests.check,
    "answers": answers.check,
    "kafka": kafka.check_survey,
    "cluster": kafka.check_drive,
    "culprits": culprits.check,
    "producers": producers.check,
    "crowds": producers.check_crowds,
    "capacities": capacities.check,
    "gate": gate.check,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="*", choices=PARTS, help="default: all")
    parser.add_argument(
        "--trials", nargs="*", choices=stalls.TRIALS, help="of stalls; default: all"
    )
    parser.add_argument("--seed", type=int, default=1, help="draws the drives' values")
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument(
        "--data", type=Path, default=Path(), help="a directory on a real disk"
    )
    parser.add_argument(
        "--screens", action="store_true", help="copy each survey's output to stderr"
    )
    parser.add_argument(
        "--publish", action="store_true", help="store the rows, and show them in the manual"
    )
    options = parser.parse_args()
    if options.publish and options.trials:
        parser.error("--publish stores whole parts: leave out --trials")
    parts = options.parts or list(PARTS)
    if os.geteuid() != 0:
        parser.error("loop devices and control groups need root")
    if {"drives", "verdicts", "answers", "gate"}.intersection(
        parts
    ) and not shutil.which("fio"):
        parser.error("the reference measurements need fio: apt-get install fio")
    if "guests" in parts:
        guests.guest.require_tools(parser)
    on_kafka = sorted(
        {
            "kafka",
            "cluster",
            "culprits",
            "producers",
            "crowds",
            "capacities",
        }.intersection(parts)
    )
    if on_kafka and not Path(kafka.JARS).is_dir():
        parser.error(f"the part {on_kafka[0]} needs Apache Kafka: make kafka")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    version = subprocess.check_output([options.ackmark, "--version"], text=True)
    commit = version.partition("(")[2][:7] + "-dirty" * ("-dirty" in version)
    missed = 0
    for part in parts:
        # A part draws the same values whether it runs alone or not.
        harness = Harness(
            options.ackmark,
            options.data,
            Random(f"{part} {options.seed}"),
            options.screens,
            stall_trials=options.trials or (),
            drops_root=options.seed % 2 == 0,
        )
        print(f"### {part}, seed {options.seed}\n\n{published.HEAD}")
        rows = []
        for row in PARTS[part](harness):
            print(published.line(row), flush=True)
            rows.append(row)
            missed += not row.is_met
        print()
        if options.publish:
            published.store(part, published.Output(options.seed, commit, rows))
            published.write()
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
