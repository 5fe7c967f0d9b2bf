"""What `make results` measures, in which order, and roughly how long that takes."""

import math
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from stored import ROOT

WORKLOADS = ROOT / "fixtures/workloads"

# Heap and broker properties. The comparisons use the candidate with the highest throughput.
KAFKA_CANDIDATES = {
    "default": ("1GiB", ""),
    "large-heap": ("2GiB", ""),
    "few-threads": ("1GiB", "num.io.threads=2,num.network.threads=2"),
    "two-fetchers": ("1GiB", "num.replica.fetchers=2"),
}
STORAGE_ROWS = ["rolls", "amplification", "flat-out", "journal-partitions", "cached-partitions"]


@dataclass(frozen=True)
class Step:
    """One measurement: a workload, or a command whose output is stored."""

    name: str  # its folder below results/
    seconds: float
    workload: Path | None = None
    command: tuple[str, ...] = ()
    candidate: str | None = None

    def matches(self, word: str) -> bool:
        """Whether `word` names this step, its section, or the experiment it is a variant of."""
        section, name = self.name.split("/")
        return word in (section, name, self.name) or name.startswith(word + "-")

    @property
    def uses_kafka(self) -> bool:
        return self.name.startswith("vs-kafka/")


def duration(text: str) -> float:
    match = re.fullmatch(r"(\d+)(ms|s)", text)
    if not match:
        raise ValueError(f"duration {text!r}: must be a whole number of s or ms")
    return int(match[1]) / (1000 if match[2] == "ms" else 1)


def estimate(workload: Path) -> float:
    """Seconds of load plus the overheads that runs on two CPUs have shown."""
    tables = tomllib.loads(workload.read_text())
    load, matrix = tables["load"], tables["matrix"]
    cells: int = math.prod(len(values) for values in matrix.values())
    repeats: int = load["repeats"]
    audit = 0.8 if "fault" in tables or "group" in tables else 0.2
    seconds = 8 + cells * repeats * (duration(load["warmup"]) + duration(load["duration"]) + audit)
    if any(rate.endswith("%") for rate in matrix.get("rate", [])):
        seconds += 6 * cells / len(matrix["rate"])
    if "kafka" in matrix.get("system", []):
        seconds += 15 + (10 + repeats) * (duration(load.get("level_window", "0s")) + 1)
    return seconds


def steps() -> list[Step]:
    def of(section: str, workload: Path) -> Step:
        return Step(f"{section}/{workload.stem}", estimate(workload), workload)

    search = WORKLOADS / "vs-kafka/settings.toml"
    storage = ("scripts/bench_storage.py", "--rounds=1", "--seconds=8", *STORAGE_ROWS)
    journal = (
        "env",
        "ROUNDS=1",
        "CONCURRENCY=16",
        "cargo",
        "bench",
        "--quiet",
        "--manifest-path=benches/raft_engine/Cargo.toml",
        "--target-dir=target/raft-engine",
    )
    return [
        of("baselines", WORKLOADS / "default.toml"),
        *(of("experiments", file) for file in sorted(WORKLOADS.glob("experiments/*.toml"))),
        *(
            Step(f"vs-kafka/settings-{name}", estimate(search), search, candidate=name)
            for name in KAFKA_CANDIDATES
        ),
        *(of("vs-kafka", it) for it in sorted(WORKLOADS.glob("vs-kafka/*.toml")) if it != search),
        Step("storage/log-writer", 360, command=storage),
        Step("storage/journal", 30, command=journal),
    ]
