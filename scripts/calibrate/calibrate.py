#!/usr/bin/env python3
"""Print what ackmark reports beside the truth, under conditions that are known because they are set.

The default parts need root, /dev/fuse, loop devices, mkfs.ext4, mkfs.xfs, fio and 12 GB of memory.
results/calibration/README.md has the targets of all parts. This script limits and freezes only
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

import agreement
import answers
import appends
import bodies
import capacities
import costs
import culprits
import drives
import events
import gate
import guests
import history_jobs
import hosts
import kafka
import limits
import long_run
import margins
import nights
import outages
import producers
import published
import replay
import rules
import shares
import stalls
import tails
import verdicts
import zones
from harness import Harness, measured

PARTS = {
    "drives": drives.check,
    "appends": appends.check,
    "null": costs.check_null,
    "syncs": costs.check_syncs,
    "tails": tails.check,
    "limits": limits.check,
    "verdicts": verdicts.check,
    "margins": margins.check,
    "cgroups": limits.check_groups,
    "stalls": stalls.check,
    "guests": guests.check,
    "answers": answers.check,
    "rules": rules.check,
    "outages": outages.check,
    "predictions": outages.check_predictions,
    "kafka": kafka.check_survey,
    "cluster": kafka.check_drive,
    "culprits": culprits.check,
    "producers": producers.check,
    "bodies": bodies.check,
    "crowds": producers.check_crowds,
    "shares": shares.check,
    "capacities": capacities.check,
    "gate": gate.check,
}
# These run only when named.
FURTHER_PARTS = {
    "zones": zones.check,
    "events": events.check,
    "hosts": hosts.check,
    "agreement": agreement.check,
    "long-run": long_run.check,
    "history": history_jobs.check,
    "replay": replay.check,
    "nights": nights.check,
}
ALL_PARTS = PARTS | FURTHER_PARTS
TRIALS = {
    "appends": appends.TRIALS,
    "null": costs.FILE_SYSTEMS,
    "stalls": list(stalls.TRIALS),
    "rules": list(rules.TRIALS),
    "outages": list(outages.TRIALS),
    "predictions": outages.PREDICTED_MODES,
    "zones": list(zones.TRIALS),
    "events": list(events.TRIALS),
    "hosts": hosts.TRIALS,
    "long-run": long_run.TRIALS,
}


def new_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="*", choices=ALL_PARTS, help="default: up to gate")
    parser.add_argument(
        "--trials", nargs="*", default=[], help=f"of {', '.join(TRIALS)}; default: all"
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
        "--publish", action="store_true", help="store the rows, and update their tables"
    )
    parser.add_argument("--keep", type=Path, metavar="DIR", help="copy the results there")
    parser.add_argument("--budget", help="of each run in null, syncs, tails, rules and from zones on")
    add = parser.add_argument_group("the parts from zones on").add_argument
    add("--kafka", type=Path, default=kafka.JARS, help="holds Apache Kafka's jars")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="for each workload")
    add("--out", type=Path, default="target", help="keeps surveys and histories")
    for module in events, hosts, agreement, long_run, history_jobs, replay, nights:
        module.add_arguments(parser.add_argument_group(module.__name__.replace("_", "-")))
    return parser


def main() -> int:
    parser = new_parser()
    options = parser.parse_args()
    if options.publish and options.trials:
        parser.error("--publish stores whole parts: leave out --trials")
    parts = options.parts or list(PARTS)
    known = [trial for part in parts for trial in TRIALS.get(part, [])]
    for trial in options.trials:
        if trial not in known:
            parser.error(f"--trials {trial}: these parts have {', '.join(known) or 'none'}")
    if {*PARTS, "hosts"}.intersection(parts) and os.geteuid() != 0:
        parser.error("loop devices, control groups and network namespaces need root")
    with_fio = {"drives", "appends", "syncs", "verdicts", "answers", "rules", "outages", "gate"}
    if with_fio.intersection(parts) and not shutil.which("fio"):
        parser.error("the reference measurements need fio: apt-get install fio")
    if "guests" in parts:
        guests.guest.require_tools(parser)
    on_kafka = sorted(
        {
            "outages",
            "kafka",
            "cluster",
            "culprits",
            "producers",
            "bodies",
            "crowds",
            "shares",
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
            trials=[it for it in options.trials if it in TRIALS.get(part, [])],
            drops_root=options.seed % 2 == 0,
            options=options,
        )
        print(f"### {part}, seed {options.seed}\n\n{published.HEAD}")
        rows = []
        for row in measured(part, ALL_PARTS[part](harness)):
            print(published.line(row), flush=True)
            rows.append(row)
            missed += row.is_met is not None and not row.is_met
        print()
        if options.publish:
            output = published.Output(options.seed, commit, rows, published.cpu_model())
            published.store(part, output)
            published.write()
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
