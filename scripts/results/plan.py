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
# The rows of `make bench-storage`, with their minutes.
STORAGE_ROWS = {
    "rolls": 18,
    "default": 2,
    "amplification": 5,
    "flat-out": 40,
    "journal-partitions": 8,
    "cached-partitions": 4,
    "kafka": 12,
    "gate": 1,
    "torture": 21,
}
# A step each, so that an interruption costs one of them.
HALF_HOUR_MODES = ("fsync", "page-cache")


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
        is_variant = name == word or name.startswith(word + "-")
        return word in (section, self.name) or (is_variant and self.is_default)

    @property
    def is_default(self) -> bool:
        """The storage benchmarks take three hours of their own, so they must be named."""
        return not self.name.startswith("storage/")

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
    journal = (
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
        *(
            Step(f"storage/{row}", 60 * minutes, command=("scripts/bench_storage.py", row))
            for row, minutes in STORAGE_ROWS.items()
        ),
        *(
            Step(
                f"storage/half-hour-{mode}",
                1830,
                command=("scripts/bench_storage.py", "half-hour", f"--mode={mode}"),
            )
            for mode in HALF_HOUR_MODES
        ),
        Step("storage/raft-engine", 330, command=journal),
    ]


def selected(words: list[str]) -> list[Step]:
    return [it for it in steps() if (any(map(it.matches, words)) if words else it.is_default)]
