"""Checks what Apache Kafka stores and serves of a load that reuses compressed bodies."""

import json
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from harness import Harness, Row
from kafka import JARS
from producers import JVM, Cluster, order

PARTITIONS = 3
# It is eight times the block that Btrfs and ZFS compress by default.
BLOCK_BYTES = 1 << 20
REPEATED_SHARE_MAX = 0.01
# These are the size of a batch header, and the place of the length in it.
HEADER_BYTES, LENGTH = 61, slice(8, 12)


class Trial(NamedTuple):
    codec: str
    settings: str = ""
    topic_settings: str = ""


TRIALS = [
    Trial("none"),
    Trial("gzip"),
    Trial("snappy", "partitioner=key-random"),
    Trial("zstd", "subscriptions=2"),
    Trial("lz4", "", "message.timestamp.type=LogAppendTime"),
    Trial(
        "lz4", "idempotent=false", "message.timestamp.type=LogAppendTime compression.type=snappy"
    ),
]


def repeated_share(log: bytes) -> float:
    """The share of a segment that is taken by bodies which their block already has."""
    seen = set()
    position = repeated = 0
    while position < len(log):
        end = (
            position + LENGTH.stop + int.from_bytes(log[position : position + HEADER_BYTES][LENGTH])
        )
        body = (position // BLOCK_BYTES, log[position + HEADER_BYTES : end])
        repeated += end - position if body in seen else 0
        seen.add(body)
        position = end
    return repeated / len(log)


def run_trial(harness: Harness, kafka: Cluster, samples: Path, topic: str, trial: Trial) -> Row:
    place = [f"--bootstrap={kafka.near}", f"--topic={topic}"]
    configs = [f"--config={it}" for it in ["min.insync.replicas=1", *trial.topic_settings.split()]]
    harness.output(
        "topics",
        "--create",
        *place,
        f"--partitions={PARTITIONS}",
        "--replication-factor=1",
        *configs,
    )
    out = Path(tempfile.mkdtemp(dir=kafka.folder))
    load = f"--need=15MB/s --producers=2 --budget=16s --not-in-use --compression={trial.codec}"
    settings = [f"--set={it}" for it in trial.settings.split()]
    harness.output(
        "drive", *place, *load.split(), *settings, f"--payload-file={samples}", f"--out={out}"
    )
    (stored,) = out.glob("survey-cluster/*/result.json")
    cell = json.loads(stored.read_text())["cells"][0]
    unmatched = cell["counts"]["sent_records"] - cell["counts"]["consumed_records"]
    reuse = [it["observed"] for it in cell["observed"] if it["factor"] == "compressed_bodies"]
    reader = [*JVM, "-cp", f"{JARS}/*", str(Path(__file__).with_name("ReadBack.java"))]
    printed = subprocess.check_output([*reader, kafka.near, topic, str(samples)], timeout=120)
    written, sound = map(int, printed.split()[-2:])
    repeated = max(
        repeated_share(it.read_bytes()) for it in kafka.folder.glob(f"0/{topic}-*/*.log")
    )
    return Row(
        ", ".join(" ".join(trial).split()),
        f"{written} records",
        "; ".join(
            [
                f"Java read {sound}",
                f"ours missed {unmatched}",
                *reuse,
                f"{100 * repeated:.1f} % repeat in a block",
            ]
        ),
        sound == written
        and unmatched == 0
        and repeated <= REPEATED_SHARE_MAX
        and bool(reuse) == (trial.codec != "none"),
    )


def check(harness: Harness) -> Iterator[Row]:
    with ExitStack() as cleanup:
        kafka = Cluster(harness, harness.data, 1, cleanup)
        samples = kafka.folder / "samples"
        samples.write_text("\n".join(order(harness.random) for _ in range(20_000)))
        for number, trial in enumerate(TRIALS):
            yield run_trial(harness, kafka, samples, f"bodies{number}", trial)
