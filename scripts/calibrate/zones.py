"""Checks emulated distance: its precision, the round trips of each path, and its CPU cost."""

import json
import statistics
import sys
from collections.abc import Iterator
from typing import Any

from harness import Harness, NotMeasuredError, Row, measured

Json = Any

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


def cells_of(harness: Harness, workload: str, *settings: str) -> list[Json]:
    file = f"fixtures/workloads/experiments/{workload}.toml"
    return list(harness.result(file, *settings)["cells"])


def distances(*round_trips_us: int) -> str:
    return "matrix.zone_rtt=" + json.dumps([f"{us}us" for us in round_trips_us])


def p50_us(latency: Json) -> float:
    if "p50" not in latency["percentiles_ns"]:
        raise NotMeasuredError(f"{latency['count']} samples are too few for a median")
    return float(latency["percentiles_ns"]["p50"]) / 1e3


def near(what: str, found_us: float, count: int, round_trip_us: int) -> Row:
    is_met = abs(found_us - count * round_trip_us) <= count * max(50, round_trip_us / 10)
    return Row(what, f"{count} x {round_trip_us} us", f"{found_us:.0f} us", is_met)


def label(cell: Json) -> str:
    return f"{cell['factors']['system']} acks={cell['factors']['acks']}"


def achieved(cell: Json, round_trip_us: int) -> Row:
    observed = next(it for it in cell["observed"] if it["factor"] == "zone_rtt")
    return near(f"{label(cell)}, achieved", observed.get("observed_ns", 0) / 1e3, 1, round_trip_us)


def compare(cells: list[Json], round_trips_us: list[int]) -> Iterator[Row]:
    """`cells` are acks=1 and acks=all without a distance, then at each round trip."""
    for index, cell in enumerate(cells[2:]):
        base, asked, count = cells[index % 2], round_trips_us[index // 2], 1 + index % 2
        name = label(cell)
        yield achieved(cell, asked)
        for kind, round_trips in (("acknowledged_service", count), ("consumed", 2)):
            before, after = (p50_us(it["latency"][kind]) for it in (base, cell))
            yield near(f"{name}, {kind} above {before:.0f} us", after - before, round_trips, asked)


def paths(harness: Harness) -> Iterator[Row]:
    for round_trips, rate, duration in LIGHT_LOADS:
        load = [f"matrix.rate={rate}", f"load.duration={duration}", "load.repeats=2"]
        # Longer than the gaps between records, so that a fetch is always waiting at the leader.
        wait = "cluster.replica_fetch_wait_max=200ms"
        mode = "matrix.durability=page-cache"
        cells = cells_of(harness, "zone-rtt", mode, wait, distances(0, *round_trips), *load)
        yield from compare(cells, round_trips)


def controller(harness: Harness) -> Iterator[Row]:
    def commits_us(workload: str, *settings: str) -> list[float]:
        cells = cells_of(harness, workload, "load.repeats=1", *settings)
        intervals = [it for cell in cells for it in cell["isr"]["intervals"]]
        return [p50_us(it["latency"]) for it in intervals if it["name"] == "alter_commit"]

    both, asked = distances(0, CONTROLLER_RTT_US), CONTROLLER_RTT_US
    base, one = commits_us("zone-rtt-controller", both)
    yield near("AlterPartition, one voter", one - base, 1, asked)
    (distant,) = commits_us("zone-rtt-controller-distant", distances(0))
    yield near("AlterPartition, distant controller", distant - base, 1, asked)
    base, three = commits_us("zone-rtt-controller-3-voters", both)
    yield near("AlterPartition, three voters", three - base, 2, asked)


def cpu(harness: Harness) -> Iterator[Row]:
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
        cells = cells_of(harness, "zone-rtt", distances(0, 200), f"load.linger={linger}", *load)
        base, distant = map(cpus, cells)
        yield Row(
            f"100 MB/s at 200 us, linger {linger}",
            f"{base:.2f} CPUs without distance",
            f"{distant:.2f}",
            distant <= CPU_RATIO_MAX * base,
        )


def pipeline(harness: Harness) -> Iterator[Row]:
    stream = ["matrix.fetch_pipeline=pipelined", "cluster.fetch_depth=64"]
    stream += [distances(0, *PIPELINE_RTTS_US), "matrix.durability=direct-dsync"]
    stream += ["load.subscriptions=0", "load.in_flight_max=256", "load.batch_bytes=256KiB"]
    cells = cells_of(harness, "zone-rtt-pipeline", *stream, "matrix.rate=20k/s")
    base, *distant = (p50_us(cell["latency"]["acknowledged"]) for cell in cells)
    for found, round_trip in zip(distant, PIPELINE_RTTS_US, strict=True):
        yield Row(
            "stream at 20k/s, p50",
            f"2 x {round_trip} + {base:.0f} us",
            f"{found:.0f} us",
            found <= PIPELINE_LATENCY_RATIO_MAX * (base + 2 * round_trip),
        )
    cells = cells_of(harness, "zone-rtt-pipeline-max", *stream, "load.warmup=1s", "load.duration=2s")
    base, *distant = (cell["rate"]["achieved_value_bytes_per_s"] / 1e6 for cell in cells)
    for found, round_trip in zip(distant, PIPELINE_RTTS_US, strict=True):
        yield Row(
            f"stream of one partition at {round_trip} us",
            f"{base:.0f} MB/s without distance",
            f"{found:.0f} MB/s",
            found >= PIPELINE_RATE_RATIO_MIN * base,
        )


def kafka(harness: Harness) -> Iterator[Row]:
    jars = harness.options.kafka
    if not any(jars.glob("kafka-clients-*.jar")):
        print(f"skipped Kafka: {jars} holds none; `make kafka` fetches it", file=sys.stderr)
        return
    system = ["matrix.system=kafka", "matrix.durability=page-cache", "load.level_window=0s"]
    load = ["load.repeats=1", "load.warmup=2s", "load.duration=7s", "matrix.rate=3/s"]
    wait = "cluster.replica_fetch_wait_max=500ms"
    cells = cells_of(harness, "zone-rtt", distances(0, 200, KAFKA_RTT_US), wait, *system, *load)
    yield from (achieved(cell, 200) for cell in cells[2:4])
    yield from compare(cells[:2] + cells[4:], [KAFKA_RTT_US])


TRIALS = {trial.__name__: trial for trial in (paths, controller, cpu, pipeline, kafka)}


def check(harness: Harness) -> Iterator[Row]:
    for name in harness.chosen(TRIALS):
        yield from measured(name, TRIALS[name](harness))
