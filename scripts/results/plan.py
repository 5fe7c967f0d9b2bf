"""What `make results` measures, in which order, and roughly how long that takes."""

import math
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from stored import ROOT, Json

WORKLOADS = ROOT / "fixtures/workloads"
SURVEY = "experiments/survey"
SURVEY_SECONDS = 300
ISR_COST = "experiments/isr-cost"
ISR_COST_SECONDS = 360
REPEATS_MIN = 5
CLIENTS = ("scripts/bench_clients.py", "--only")
VERDICT_COST = ("verdict", "tls", "flat-out")
STREAM = ("scripts/bench_stream.py", "--only")
SHARDS = "experiments/shards"
GRID = "experiments/grid"
GRID_SECONDS = 4400
# Each of the fifteen shapes may wait for a calm host, so the wait is shorter than the default.
GRID_COMMAND = ("scripts/bench_grid.py", "--calm-seconds=30")
# A quick run has only one shape, because Kafka warms up for each.
QUICK_GRID = ("--seconds=1", "--only=fsync-3-sticky-100B-16KiB")
PROFILE = "experiments/profile-stream"
# One partition at the same rate per partition, which leaves the CPUs mostly idle.
ONE_PARTITION = ("memory", "--partitions=1", "--rate=17", "--variant=preset=fast")
SHORT_TAIL = ("tail", "--rounds=3", "--seconds=10", "--segment-mib=16")

# The workloads whose latencies are published, with the part of the matrix that the table shows.
LATENCIES: dict[str, Json] = {
    "default": {},
    "engines": {"rate": ["2k/s"]},
    "experiments/failover": {"acks": ["all"]},
    "experiments/failover-elr": {},
    "experiments/group-policies": {
        "policy": ["eager", "coop-immediate", "coop-deferred", "server-reconcile"]
    },
    "experiments/remote-wal": {"acks": ["all"]},
    "experiments/s3": {},
    "vs-kafka/latency": {},
    "vs-kafka/throughput": {},
}
# These repeat their events within one run. The gate does not close while one broker is away.
EVENTS: dict[str, Json] = {
    "experiments/isr-events-1-followers": {},
    "experiments/isr-events-2-partitions": {"hwm_gate": ["kip966"]},
    "experiments/isr-events-3-failover": {"hwm_gate": ["kip966"], "durability": ["fsync"]},
    "experiments/isr-events-4-distance": {"durability": ["fsync"]},
    "vs-kafka/followers": {},
}
DISTANCES = (
    "experiments/zone-rtt",
    "experiments/zone-rtt-controller",
    "experiments/zone-rtt-controller-3-voters",
)
# These count records, bytes or partitions, and keep the repeats of their files.
COUNTS = (
    "experiments/last-replica-standing-*",
    "experiments/unclean-recovery-*",
    "experiments/quick-return-*",
    "experiments/group-rolling",
    "experiments/remote-wal-republish",
)
# The rows of `make bench-storage`, with their minutes.
STORAGE_ROWS = {"journal-partitions": 7.5}
OTHER_STORAGE_ROWS = {
    "amplification": 5,
    "cached-partitions": 4,
    "rolls": 18,
    "default": 2,
    "flat-out": 40,
    "kafka": 12,
    "gate": 1,
    "torture": 21,
}
HALF_HOUR_MODES = ("fsync", "page-cache")


@dataclass(frozen=True)
class Step:
    """One measurement: a workload, or a command whose output is stored."""

    name: str  # its folder below results/published
    seconds: float
    workload: Path | None = None
    overrides: Json = field(default_factory=dict)  # values by `table.key`
    command: tuple[str, ...] = ()
    only_when_named: bool = False

    def matches(self, word: str) -> bool:
        """Whether `word` names this step, its section, or the experiment it is a variant of."""
        section, name = self.name.split("/")
        is_variant = (self.name if "/" in word else name).startswith(word + "-")
        return word in (section, name, self.name) or is_variant

    @property
    def uses_kafka(self) -> bool:
        return self.name.startswith("vs-kafka/")


def duration(text: str) -> float:
    match = re.fullmatch(r"(\d+)(ms|s)", text)
    if not match:
        raise ValueError(f"duration {text!r}: must be a whole number of s or ms")
    return int(match[1]) / (1000 if match[2] == "ms" else 1)


def estimate(tables: Json) -> float:
    """Seconds of load plus the overheads that runs on two CPUs have shown."""
    load, matrix = tables["load"], tables["matrix"]
    cells: int = math.prod(len(values) for values in matrix.values())
    repeats: int = load["repeats"]
    audit = 0.8 if "fault" in tables or "group" in tables else 0.2
    seconds = 8 + cells * repeats * (duration(load["warmup"]) + duration(load["duration"]) + audit)
    if any(rate.endswith("%") for rate in matrix.get("rate", [])):
        seconds += 6 * cells / len(matrix["rate"])
    if "kafka" in matrix.get("system", []):
        windows = len(matrix["durability"]) * len(matrix["acks"]) + 20 + repeats
        seconds += 15 + windows * (duration(load.get("level_window", "0s")) + 1)
    return seconds


def workload_step(file: Path, matrix: Json | None = None, repeats_min: int = 1) -> Step:
    tables = tomllib.loads(file.read_text())
    overrides = {f"matrix.{key}": values for key, values in (matrix or {}).items()}
    tables["matrix"] |= matrix or {}
    if tables["load"]["repeats"] < repeats_min:
        tables["load"]["repeats"] = overrides["load.repeats"] = repeats_min
    section = "vs-kafka" if file.parent.name == "vs-kafka" else "experiments"
    name = f"{section}/{file.stem}"
    if file.stem == "default":
        # The cost of each mode is published for the route that other workloads take.
        name, overrides["cluster.commit_route"] = "baselines/default", "by-mode"
    return Step(name, estimate(tables), file, overrides)


def storage_steps(rows: Mapping[str, float]) -> list[Step]:
    return [
        Step(f"storage/{row}", 60 * minutes, command=("scripts/bench_storage.py", row))
        for row, minutes in rows.items()
    ]


def files(*patterns: str) -> list[Path]:
    return [file for it in patterns for file in sorted(WORKLOADS.glob(f"{it}.toml"))]


def steps() -> list[Step]:
    """The published measurements."""
    return [
        Step(SURVEY, SURVEY_SECONDS + 10),
        Step("experiments/request", 440, command=("scripts/bench_request.py",)),
        Step("experiments/clients", 390, command=(*CLIENTS, "peers", "crowd")),
        # These nine do not fit into the ninety minutes of the others.
        Step("experiments/stream", 1090, command=(*STREAM, "max", "p50"), only_when_named=True),
        Step(ISR_COST, ISR_COST_SECONDS + 5, only_when_named=True),
        Step("experiments/verdict-cost", 710, command=(*CLIENTS, *VERDICT_COST), only_when_named=True),
        Step("experiments/memory-stream", 230, command=(*STREAM, "memory"), only_when_named=True),
        Step("experiments/one-stream", 120, command=(*STREAM, *ONE_PARTITION), only_when_named=True),
        Step(PROFILE, 200, command=("scripts/profile_stream.py",), only_when_named=True),
        Step("experiments/tail-stream", 450, command=(*STREAM, *SHORT_TAIL), only_when_named=True),
        Step(SHARDS, 420, command=("scripts/bench_shards.py",), only_when_named=True),
        Step(GRID, GRID_SECONDS, command=GRID_COMMAND, only_when_named=True),
        *(workload_step(file) for file in files(*COUNTS)),
        *(
            workload_step(WORKLOADS / f"{name}.toml", matrix, REPEATS_MIN)
            for name, matrix in LATENCIES.items()
        ),
        *(workload_step(WORKLOADS / f"{name}.toml", matrix) for name, matrix in EVENTS.items()),
        *(workload_step(file, repeats_min=REPEATS_MIN) for file in files(*DISTANCES)),
        *storage_steps(STORAGE_ROWS),
    ]


def unpublished_steps() -> list[Step]:
    """These run only when named, and their results stay in the staging folder."""
    published = {step.workload for step in steps()}
    others = [it for it in files("experiments/*", "vs-kafka/*") if it not in published]
    half_hours = [
        Step(
            f"storage/half-hour-{mode}",
            1830,
            command=("scripts/bench_storage.py", "half-hour", f"--mode={mode}"),
        )
        for mode in HALF_HOUR_MODES
    ]
    return [*map(workload_step, others), *storage_steps(OTHER_STORAGE_ROWS), *half_hours]


def matching(word: str) -> list[Step]:
    published = [step for step in steps() if step.matches(word)]
    return published or [step for step in unpublished_steps() if step.matches(word)]


def selected(words: list[str]) -> list[Step]:
    named = {step.name: step for word in words for step in matching(word)}
    return list(named.values()) if words else [it for it in steps() if not it.only_when_named]
