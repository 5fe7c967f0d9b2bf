#!/usr/bin/env python3
"""Check a survey's answers against conditions that are known because they are imposed.

disk     its disk figure against fio's on the same pattern, in its first and last round
noise    beside a process that takes all CPUs for a third of the time
outage   its headline on the gate with twice the pause, and with a slower controller
need     its verdict on half and twice a throttled disk's rate
p99      its verdict on limits above and below an injected sync delay

Needs root, fio and strace. Exit status: 0 if every check passes.
"""

import argparse
import json
import multiprocessing
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from limits import DISK_BYTES_PER_S, in_group, limited_group

REPLICAS = 3
SYNC_DELAY_MS = 20
HUGE_PAGES = Path("/proc/sys/vm/nr_hugepages")


class Survey(NamedTuple):
    status: int
    screen: str
    stored: Any

    def table(self, name: str) -> dict[str, list[Any]]:
        """The entries of each row."""
        tables = (it for section in self.stored["summary"]["sections"] for it in section["tables"])
        rows = next(it for it in tables if it["id"] == name)["rows"]
        return {row["label"]: row["entries"] for row in rows}


@dataclass
class Bench:
    ackmark: str
    data: Path
    repeats: int

    def survey(self, options: str, wrapper: Sequence[str] = ()) -> Survey:
        with tempfile.TemporaryDirectory() as out:
            command = [*wrapper, self.ackmark, "survey", str(self.data), "--out", out]
            command += options.split()
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            stored = next(Path(out).glob("survey/*/survey.json"), None)
            if stored is None:
                sys.exit(done.stderr)
            return Survey(done.returncode, done.stdout, json.loads(stored.read_text()))


@contextmanager
def huge_pages(count: int) -> Iterator[None]:
    before = int(HUGE_PAGES.read_text())
    HUGE_PAGES.write_text(str(before + count))
    try:
        yield
    finally:
        HUGE_PAGES.write_text(str(before))


def fio_per_replica(folder: str) -> float:
    """The survey's pattern. Its buffers, like the brokers', are in huge pages."""
    job = (
        "--name=disk --numjobs=6 --thread --rw=write --bs=1m --size=128m --direct=1 --end_fsync=1 "
        "--time_based --runtime=400ms --iomem=mmaphuge --hugepage-size=2m --output-format=json"
    )
    os.sync()
    command = ["fio", f"--directory={tempfile.mkdtemp(dir=folder)}", *job.split()]
    jobs = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["jobs"]
    return float(sum(it["write"]["bw_bytes"] for it in jobs)) / REPLICAS


def disk(bench: Bench) -> bool:
    first, last, shares = [], [], []
    with huge_pages(12), tempfile.TemporaryDirectory(dir=bench.data) as folder:
        for _ in range(bench.repeats):
            before = fio_per_replica(folder)
            survey = bench.survey("--only throughput --budget 20s")
            after = fio_per_replica(folder)
            own = survey.stored["disk_bytes_per_s"]
            first.append(own[0] / before)
            last.append(own[-1] / after)
            rows = survey.table("throughput")
            shares.append(max(rows[mode][1]["median"] for mode in ("fsync", "O_DIRECT")))
            print("  fio, rounds, fio, MB/s:", *(f"{it / 1e6:.0f}" for it in [before, *own, after]))
    ratios = median(first), median(last)
    print(f"  first round {ratios[0]:.2f}x fio, last {ratios[1]:.2f}x")
    print(f"  the faster synced mode reaches {median(shares):.0f} % of the disk's figure")
    return all(0.85 <= ratio <= 1.15 for ratio in ratios) and median(shares) <= 110


def burn(seed: int) -> None:
    """With equal seeds, all processes burn at the same times."""
    Path("/proc/self/comm").write_text("burner")
    lengths, until = random.Random(seed), time.monotonic()
    while True:
        burst = lengths.uniform(0.5, 3)
        until += burst
        while time.monotonic() < until:
            pass
        until += 2 * burst
        time.sleep(max(0, until - time.monotonic()))


def noise(bench: Bench) -> bool:
    cpus = os.sched_getaffinity(0)
    burners = [multiprocessing.Process(target=burn, args=(1,), daemon=True) for _ in cpus]
    for burner in burners:
        burner.start()
    try:
        survey = bench.survey("--budget 3m")
    finally:
        for burner in burners:
            burner.terminate()
    print(survey.screen)
    figures = [it for row in survey.table("p50_ms").values() for it in row if it and it["range"]]
    return "`burner`" in survey.screen and any(not it["too_noisy"] for it in figures)


def outage(bench: Bench) -> bool:
    def headline(options: str) -> Any:
        survey = bench.survey(f"--only isr --budget 30s {options}")
        figure = survey.table("rejoin_ms")["page cache"][0]
        low, high = figure["range"]
        print(f"  {options or 'as it is'}: {figure['median']:.2f} ms ({low:.2f}-{high:.2f})")
        return figure

    plain, longer, slower = map(headline, ["", "--outage 400ms", "--set commit_delay=5ms"])
    width = plain["range"][1] - plain["range"][0]
    moved = [it["median"] - plain["median"] for it in (longer, slower)]
    return bool(abs(moved[0]) < width and 4.5 <= moved[1] <= 6.5)


def verdicts(bench: Bench, wrapper: Sequence[str], holding: str, failing: str) -> bool:
    passed = True
    for options, status in [(holding, 0), (failing, 1)] * bench.repeats:
        survey = bench.survey(options, wrapper)
        fsync = next(it for it in survey.stored["summary"]["verdict"]["modes"] if it["durability"] == "fsync")
        print(f"  {options}: status {survey.status}, {fsync['reason']}", flush=True)
        passed &= survey.status == status
    return passed


def need(bench: Bench) -> bool:
    half, twice = (int(share * DISK_BYTES_PER_S / REPLICAS) for share in (0.5, 2))
    with limited_group("disk", bench.data) as group:
        options = "--p99 500ms --budget 50s --need"
        return verdicts(bench, in_group(group), f"{options} {half}B/s", f"{options} {twice}B/s")


def p99(bench: Bench) -> bool:
    """A record may wait for several syncs: a shard makes those of its partitions in turn."""
    inject = f"-e trace=fdatasync -e inject=fdatasync:delay_exit={SYNC_DELAY_MS}ms"
    wrapper = ["strace", "-f", "--seccomp-bpf", "-o", os.devnull, *inject.split()]
    options = "--need 2MB/s --budget 45s --set commit_route=inline --p99"
    above, below = 50 * SYNC_DELAY_MS, SYNC_DELAY_MS // 2
    return verdicts(bench, wrapper, f"{options} {above}ms", f"{options} {below}ms")


CHECKS: dict[str, Callable[[Bench], bool]] = {
    check.__name__: check for check in (disk, noise, outage, need, p99)
}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--check", action="append", choices=CHECKS, help="default: all")
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", type=Path, default=Path())
    parser.add_argument("--repeats", type=int, default=3)
    options = parser.parse_args()
    bench = Bench(options.ackmark, options.data, options.repeats)
    failed = False
    for name in options.check or CHECKS:
        passed = CHECKS[name](bench)
        print(f"{'PASS' if passed else 'FAIL'} {name}", flush=True)
        failed |= not passed
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
