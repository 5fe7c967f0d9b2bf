#!/usr/bin/env python3
"""Check emulated distance: its precision, the round trips of each path, and its CPU cost.

A round trip must be achieved within 10 % or 50 us, and a path must gain its predicted number of
them within as much each. At 100 MB/s, 200 us may cost 25 % more CPU over all processes.
With a fetch stream under load, acks=all may take 15 % more than two round trips plus its median at
no distance, and one partition with a window of 64 MiB must keep 80 % of its throughput.
Exit status: 0 if every target is met, 1 if one is missed or not measured, 2 for bad arguments.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import run_results

Json = Any
# Whether a target is met, and the figures.
Verdict = tuple[bool, str]

EXPERIMENTS = Path(__file__).resolve().parent.parent / "fixtures/workloads/experiments"
# Round trips in microseconds, with a rate at which records do not overlap, and a duration.
LIGHT_LOADS = [
    ([200, 500, 1000], "200/s", "1500ms"),
    ([2000, 5000], "50/s", "1500ms"),
    ([20000], "10/s", "2500ms"),
]
# Long beside the variation of the controller's sync, and as in zone-rtt-controller-distant.
CONTROLLER_RTT_US = 10_000
# Long beside the medians of two JVMs at light load, which differ by several milliseconds.
KAFKA_RTT_US = 100_000
CPU_RATIO_MAX = 1.25
PIPELINE_RTTS_US = (2000, 40_000)
PIPELINE_LATENCY_RATIO_MAX = 1.15
PIPELINE_RATE_RATIO_MIN = 0.8


class NotMeasuredError(Exception):
    pass


@dataclass
class Bench:
    ackmark: str
    data: Path
    kafka: Path

    def cells(self, workload: str, *settings: str) -> list[Json]:
        """The cells of a shipped workload, with these keys set."""
        with tempfile.TemporaryDirectory(dir=self.data) as folder:
            command = [self.ackmark, "run", str(EXPERIMENTS / f"{workload}.toml"), "--no-floors"]
            command += [f"--data={folder}", f"--out={folder}", f"--kafka={self.kafka}"]
            command += [f"--set={setting}" for setting in settings]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise NotMeasuredError(f"exit status {done.returncode}: {done.stderr[-600:]}")
            return list(run_results.latest(folder)["cells"])


def distances(*round_trips_us: int) -> str:
    return "matrix.zone_rtt=" + json.dumps([f"{us}us" for us in round_trips_us])


def p50_us(latency: Json) -> float:
    if "p50" not in latency["percentiles_ns"]:
        raise NotMeasuredError(f"{latency['count']} samples are too few for a median")
    return float(latency["percentiles_ns"]["p50"]) / 1e3


def near(what: str, found_us: float, count: int, round_trip_us: int) -> Verdict:
    is_met = abs(found_us - count * round_trip_us) <= count * max(50, round_trip_us / 10)
    return is_met, f"{what}: {found_us:.0f} us for {count} x {round_trip_us} us"


def label(cell: Json) -> str:
    return f"{cell['factors']['system']} acks={cell['factors']['acks']}"


def achieved(cell: Json, round_trip_us: int) -> Verdict:
    observed = next(it for it in cell["observed"] if it["factor"] == "zone_rtt")
    return near(f"{label(cell)}, achieved", observed.get("observed_ns", 0) / 1e3, 1, round_trip_us)


def compare(cells: list[Json], round_trips_us: list[int]) -> Iterator[Verdict]:
    """`cells` are acks=1 and acks=all without a distance, then at each round trip."""
    for index, cell in enumerate(cells[2:]):
        base, asked, count = cells[index % 2], round_trips_us[index // 2], 1 + index % 2
        name = label(cell)
        yield achieved(cell, asked)
        for kind, round_trips in (("acknowledged_service", count), ("consumed", 2)):
            before, after = (p50_us(it["latency"][kind]) for it in (base, cell))
            yield near(f"{name}, {kind} above {before:.0f} us", after - before, round_trips, asked)


def paths(bench: Bench) -> Iterator[Verdict]:
    for round_trips, rate, duration in LIGHT_LOADS:
        load = [f"matrix.rate={rate}", f"load.duration={duration}", "load.repeats=2"]
        # Longer than the gaps between records, so that a fetch is always waiting at the leader.
        wait = "cluster.replica_fetch_wait_max=200ms"
        mode = "matrix.durability=page-cache"
        cells = bench.cells("zone-rtt", mode, wait, distances(0, *round_trips), *load)
        yield from compare(cells, round_trips)


def controller(bench: Bench) -> Iterator[Verdict]:
    def commits_us(workload: str, *settings: str) -> list[float]:
        cells = bench.cells(workload, "load.repeats=1", *settings)
        intervals = [it for cell in cells for it in cell["isr"]["intervals"]]
        return [p50_us(it["latency"]) for it in intervals if it["name"] == "alter_commit"]

    both, asked = distances(0, CONTROLLER_RTT_US), CONTROLLER_RTT_US
    base, one = commits_us("zone-rtt-controller", both)
    yield near("AlterPartition, one voter", one - base, 1, asked)
    (distant,) = commits_us("zone-rtt-controller-distant", distances(0))
    yield near("AlterPartition, distant controller", distant - base, 1, asked)
    base, three = commits_us("zone-rtt-controller-3-voters", both)
    yield near("AlterPartition, three voters", three - base, 2, asked)


def cpu(bench: Bench) -> Iterator[Verdict]:
    def cpus(cell: Json) -> float:
        if cell["rate"]["achieved_value_bytes_per_s"] < 97e6:
            raise NotMeasuredError(f"{cell['name']} did not reach 100 MB/s")
        nodes = (repeat["nodes"] for repeat in cell["repeats"])
        return float(
            statistics.median(sum(it["process"]["measured_cpus"] for it in one) for one in nodes)
        )

    load = ["matrix.acks=all", "matrix.durability=page-cache", "cluster.segment_bytes=64MiB"]
    load += ["matrix.rate=100k/s", "matrix.record_bytes=1000", "load.duration=1500ms"]
    for linger in ("0s", "1ms"):
        cells = bench.cells("zone-rtt", distances(0, 200), f"load.linger={linger}", *load)
        base, distant = map(cpus, cells)
        figures = f"{distant:.2f} CPUs at 200 us, {base:.2f} without"
        yield distant <= CPU_RATIO_MAX * base, f"100 MB/s, linger {linger}: {figures}"


def pipeline(bench: Bench) -> Iterator[Verdict]:
    stream = ["matrix.fetch_pipeline=pipelined", "cluster.fetch_depth=64"]
    stream += [distances(0, *PIPELINE_RTTS_US), "matrix.durability=direct-dsync"]
    stream += ["load.subscriptions=0", "load.in_flight_max=256", "load.batch_bytes=256KiB"]
    cells = bench.cells("zone-rtt-pipeline", *stream, "matrix.rate=20k/s")
    base, *distant = (p50_us(cell["latency"]["acknowledged"]) for cell in cells)
    for found, round_trip in zip(distant, PIPELINE_RTTS_US, strict=True):
        ratio = found / (base + 2 * round_trip)
        figures = f"p50 {found:.0f} us, {ratio:.2f} of 2 x {round_trip} + {base:.0f} us"
        yield ratio <= PIPELINE_LATENCY_RATIO_MAX, f"stream at 20k/s: {figures}"
    cells = bench.cells("zone-rtt-pipeline-max", *stream, "load.warmup=1s", "load.duration=2s")
    base, *distant = (cell["rate"]["achieved_value_bytes_per_s"] / 1e6 for cell in cells)
    for found, round_trip in zip(distant, PIPELINE_RTTS_US, strict=True):
        figures = f"{found:.0f} MB/s at {round_trip} us, {base:.0f} without"
        yield found >= PIPELINE_RATE_RATIO_MIN * base, f"stream of one partition: {figures}"


def kafka(bench: Bench) -> Iterator[Verdict]:
    if not any(bench.kafka.glob("kafka-clients-*.jar")):
        print(f"skipped  Kafka: {bench.kafka} holds none; `make kafka` fetches it")
        return
    system = ["matrix.system=kafka", "matrix.durability=page-cache", "load.level_window=0s"]
    load = ["load.repeats=1", "load.warmup=2s", "load.duration=7s", "matrix.rate=3/s"]
    wait = "cluster.replica_fetch_wait_max=500ms"
    cells = bench.cells("zone-rtt", distances(0, 200, KAFKA_RTT_US), wait, *system, *load)
    yield from (achieved(cell, 200) for cell in cells[2:4])
    yield from compare(cells[:2] + cells[4:], [KAFKA_RTT_US])


PARTS: dict[str, Callable[[Bench], Iterator[Verdict]]] = {
    part.__name__: part for part in (paths, controller, cpu, pipeline, kafka)
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--data", type=Path, default=Path())
    parser.add_argument("--kafka", type=Path, default=Path("target/kafka"))
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS))
    arguments = parser.parse_args()
    bench = Bench(arguments.ackmark, arguments.data, arguments.kafka)
    failures = 0
    for name in arguments.parts:
        try:
            for is_met, figures in PARTS[name](bench):
                print(f"{'met' if is_met else 'MISSED':8} {figures}", flush=True)
                failures += not is_met
        except (NotMeasuredError, OSError) as error:
            print(f"NOT MEASURED {name}: {error}", flush=True)
            failures += 1
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
