"""Checks the long outage of `ackmark isr-cost` against disks of known bandwidth and against Kafka."""

import json
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import Harness, NotMeasuredError, Row, fio, measured
from medium import Behaviour
from rig import drive

Json = Any

# Each follower gets half of the emulated disk's bandwidth.
BANDWIDTH_RANGE = (50e6, 70e6)
# The loads of the trial `catch-up`, as fractions of what one follower can copy.
LOAD_FRACTIONS = (0.25, 0.5)
CATCH_UP_TOLERANCE = 0.25
AGREEMENT_S = 2.0
NULL_COST_MAX_S = 1.0
PREDICTION_TOLERANCE = 0.3
PREDICTED_OUTAGE_S = 60
LIGHT = ("--rate=1MB/s",)
# Four JVMs that have just started sustain about twice this load on two CPUs.
HEAVY = ("--rate=15MB/s", "--durability=page-cache")
# O_DIRECT is the control for whatever the page cache adds to the catching up.
PREDICTED_MODES = ("fsync", "direct-dsync")
READS = "acks-1-reads"


def long_outage(harness: Harness, *flags: str, followers: Sequence[Path] = ()) -> Json:
    """Measures a long outage. The leader and the controller use the machine's own disk."""
    with tempfile.TemporaryDirectory(dir=harness.data) as folder:
        directories = [folder, *map(str, followers), folder] if followers else [folder]
        options = ["--only=long-outage", "--incident=freeze", "--json", f"--out={folder}/out"]
        options += flags
        answer = json.loads(harness.output("isr-cost", *directories, *options))
        harness.keep(*Path(folder, "out").glob("*/"))
    return answer["long_outage"]


def costs_s(outage: Json, key: str) -> dict[str, float]:
    return {cost["client"]: cost[key] / 1e3 for cost in outage["gate_costs"]}


def catch_up_s(outage: Json) -> float:
    if outage["catch_up_ms"] is None:
        raise NotMeasuredError("the followers did not catch up")
    return float(outage["catch_up_ms"]) / 1e3


def is_near(value: float, truth: float, tolerance: float) -> bool:
    return abs(value - truth) <= tolerance * truth


def catch_up(harness: Harness) -> Iterator[Row]:
    bandwidth = harness.random.uniform(*BANDWIDTH_RANGE)
    for fraction in LOAD_FRACTIONS:
        with drive(Behaviour(bytes_per_s=bandwidth)) as mount:
            writers = fio(mount, "--bs=1m --size=150m --fdatasync=1 --numjobs=2")
            copying = sum(float(writer["bw_bytes"]) for writer in writers) / 2
            rate = round(fraction * copying / 1e6)
            flags = [f"--rate={rate}MB/s", "--long-outage=12s", "--partitions=2"]
            outage = long_outage(harness, *flags, followers=[mount, mount])
        truth_s = outage["outage_ms"] / 1e3 * rate / (copying / 1e6 - rate)
        condition = f"{rate} MB/s, where fio writes {copying / 1e6:.0f} MB/s for each follower"
        reported_s = catch_up_s(outage)
        is_met = is_near(reported_s, truth_s, CATCH_UP_TOLERANCE)
        yield Row(condition, f"catching up takes {truth_s:.1f} s", f"{reported_s:.1f} s", is_met)


def beside_kafka(harness: Harness, flags: Sequence[str], has_target: bool) -> Iterator[Row]:
    own = long_outage(harness, *flags)
    kafka = long_outage(harness, *flags, "--system=kafka", f"--kafka={harness.options.kafka}")
    load = f"{own['rate_bytes_per_s'] / 1e6:.0f} MB/s, {own['durability']}"
    own_added = costs_s(own, "added_ms")
    for client, added_s in costs_s(kafka, "added_ms").items():
        is_met = abs(own_added[client] - added_s) <= AGREEMENT_S if has_target else None
        truth, reported = f"Kafka adds {added_s:.1f} s", f"{own_added[client]:.1f} s"
        yield Row(f"{load}, `{client}`", truth, reported, is_met)
    for name, key in ("detection", "detection_ms"), ("catching up", "catch_up_ms"):
        truth, reported = (
            "never" if side[key] is None else f"{side[key] / 1e3:.1f} s" for side in (kafka, own)
        )
        yield Row(f"{load}, {name}", f"Kafka takes {truth}", reported, None)


def light_kafka(harness: Harness) -> Iterator[Row]:
    return beside_kafka(harness, LIGHT, has_target=True)


def heavy_kafka(harness: Harness) -> Iterator[Row]:
    return beside_kafka(harness, HEAVY, has_target=False)


def null(harness: Harness) -> Iterator[Row]:
    added = costs_s(long_outage(harness, *LIGHT, "--null-test"), "added_ms").values()
    largest_s = max(map(abs, added))
    reported = f"at most {largest_s:.2f} s for {len(added)} clients"
    yield Row("1 MB/s, the gate in both runs", "no cost", reported, largest_s <= NULL_COST_MAX_S)


def predict(harness: Harness, mode: str) -> Iterator[Row]:
    """Applies the summary's rules for another length of outage to the default one."""
    durability = f"--durability={mode}"
    usual = long_outage(harness, durability)
    longer = long_outage(
        harness, durability, f"--long-outage={PREDICTED_OUTAGE_S}s", "--budget=10m"
    )
    rate = usual["rate_bytes_per_s"]
    per_second = rate / (usual["copy_bytes_per_s"] - rate)
    for name, predicted_s, truth_s in (
        ("the readers' worst latency", PREDICTED_OUTAGE_S, costs_s(longer, "with_ms")[READS]),
        ("catching up", PREDICTED_OUTAGE_S * per_second, catch_up_s(longer)),
    ):
        condition = f"{mode}, {name} in {PREDICTED_OUTAGE_S} s, predicted from 20 s"
        is_met = is_near(predicted_s, truth_s, PREDICTION_TOLERANCE)
        yield Row(condition, f"{truth_s:.0f} s", f"{predicted_s:.0f} s", is_met)


TRIALS = {
    "catch-up": catch_up,
    "light-kafka": light_kafka,
    "heavy-kafka": heavy_kafka,
    "null-test": null,
}


def check(harness: Harness) -> Iterator[Row]:
    for name in harness.chosen(TRIALS):
        yield from measured(name, TRIALS[name](harness))


def check_predictions(harness: Harness) -> Iterator[Row]:
    for mode in harness.chosen(PREDICTED_MODES):
        yield from measured(mode, predict(harness, mode))
