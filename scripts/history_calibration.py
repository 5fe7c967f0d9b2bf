#!/usr/bin/env python3
"""Measure how often `ackmark gate --history` fails unchanged and slowed jobs, with real runs.

The unchanged jobs start from an empty history. Each slowed commit then runs twice on a copy of that
history, and is recorded as the action would record it. With --commit-delay the controller is slowed
instead of the data path, and a failure counts only if it names the wait for the controller.
Exit status: 0 if at most 1 in 30 unchanged jobs fails and at least 9 in 10 slowed commits fail
both times, else 1.
"""

import argparse
import json
import math
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path

import run_results


def disguise(file: Path, unchanged: Path) -> None:
    """Gives a slowed result the settings of an unchanged one, as a real regression would have."""
    result, model = (json.loads(path.read_text()) for path in (file, unchanged))
    result["workload"] = model["workload"]
    for cell, twin in zip(result["cells"], model["cells"], strict=True):
        cell.update({key: twin[key] for key in ("name", "factors", "observed") if key in twin})
    file.write_text(json.dumps(result))


def job(
    options: argparse.Namespace, history: Path, commit: str, slowed: bool
) -> tuple[str, dict[str, float]]:
    """Runs and judges one job: its decision and its figures."""
    with tempfile.TemporaryDirectory(dir=history.parent) as out:
        run = [options.ackmark, "run", options.workload, "--no-floors", "--data", options.data]
        run += [f"--set={setting}" for setting in options.set]
        if slowed and options.commit_delay:
            run.append(f"--set=cluster.commit_delay={options.commit_delay}")
        elif slowed:
            run.append(f"--inject-slowdown={options.slowdown}")
        done = subprocess.run([*run, "--out", out], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(done.stderr)
        file = run_results.latest_file(out)
        if slowed:
            disguise(file, history.parent / "unchanged.json")
        else:
            shutil.copy(file, history.parent / "unchanged.json")
        gate = [options.ackmark, "gate", str(file), "--history", str(history), "--record", "--json"]
        gate += ["--commit", commit, *(f"--allow={kind}" for kind in options.allow)]
        done = subprocess.run(gate, capture_output=True, text=True, check=False)
    if done.returncode not in (0, 1):
        sys.exit(done.stdout + done.stderr)
    judgement = json.loads(done.stdout)
    rows = [row for row in judgement["figures"] if "new" in row]
    decision = judgement["decision"]
    counts = Counter(row["decision"] for row in judgement["figures"])
    print(f"{commit}: {decision} {dict(counts)}", flush=True)
    failed = [row for row in rows if row["decision"] == "regression"]
    for row in failed:
        print(f"  {row['cell']}: {row['figure']} {row['new'] / row['base'] - 1:+.0%}", flush=True)
    if slowed and options.commit_delay and not any("controller" in row["figure"] for row in failed):
        decision = "controller not named"
    return decision, {f"{row['cell']}: {row['figure']}": row["new"] for row in rows}


def calibrate(options: argparse.Namespace, folder: Path) -> bool:
    history = folder / "unchanged"
    decisions: Counter[str] = Counter()
    logarithms: defaultdict[str, list[float]] = defaultdict(list)
    for number in range(options.unchanged):
        decision, figures = job(options, history, f"unchanged-{number}", slowed=False)
        decisions[decision] += 1
        for name, value in figures.items():
            logarithms[name].append(math.log(value))
    first = both = 0
    for number in range(options.slowed):
        commit = f"slowed-{number}"
        copy = Path(shutil.copytree(history, folder / commit))
        failed = [job(options, copy, commit, slowed=True)[0] == "regression" for _ in range(2)]
        first += failed[0]
        both += all(failed)
    for name, values in logarithms.items():
        if len(values) > 1:
            print(f"noise between unchanged jobs, {name}: {statistics.stdev(values):.1%}")
    print(f"unchanged: {decisions['regression']} of {options.unchanged} failed {dict(decisions)}")
    slowdown = options.commit_delay or options.slowdown
    print(f"{slowdown} slower: {first} of {options.slowed} failed, {both} also when rerun")
    return bool(30 * decisions["regression"] <= options.unchanged and 10 * both >= 9 * options.slowed)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--workload", default="ci")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE")
    parser.add_argument("--allow", action="append", default=[], metavar="WHAT")
    parser.add_argument("--data", default=".", help="directory on the disk to measure")
    parser.add_argument("--out", type=Path, default=Path("target"), help="where histories are kept")
    parser.add_argument("--unchanged", type=positive, default=30, metavar="JOBS")
    parser.add_argument("--slowed", type=positive, default=10, metavar="COMMITS")
    parser.add_argument("--slowdown", default="25%")
    parser.add_argument("--commit-delay", metavar="TIME", help="slow the controller instead")
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix="history-calibration-", dir=options.out))
    started = time.monotonic()
    is_met = calibrate(options, folder)
    print(f"{time.monotonic() - started:.0f} s; histories are in {folder}")
    print(f"history-calibration: {'PASS' if is_met else 'MISSED'}")
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
