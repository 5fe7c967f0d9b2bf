"""What a whole verdict with sample records costs, and what one core offers flat out."""

import argparse
import json
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

import run_results
from bench_request import Row, execute, line, number
from client_brokers import TOPIC, Broker, cpu_ns, kafka_with_tls, own_broker, running
from rounds import Rounds

PARTITIONS = 6
SAMPLES = 20_000
# Java's compiler is at work for most of the second time.
OWN_WARM_UP_S, JAVA_WARM_UP_S = 5, 20
KEPT_SHARE_MIN = 0.9
# So many bytes fall due within the one second of a run at full speed.
FLAT_OUT_BYTES = 2.5e9


class Load(NamedTuple):
    codec: str
    bytes_per_s: float
    target: float


LOADS = [
    Load("none", 50e6, 0.65),
    Load("lz4", 30e6, 0.5),
    Load("snappy", 30e6, 0.5),
    Load("zstd", 20e6, 0.25),
]
TLS_LOAD = Load("lz4", 20e6, 0.5)

Site = Callable[[], AbstractContextManager[Broker]]


def page_views(random: Random) -> Iterator[str]:
    """JSON documents of about 560 bytes."""
    pages = [f"/{random.randbytes(3).hex()}/{random.randbytes(5).hex()}" for _ in range(300)]
    for _ in range(SAMPLES):
        views = [
            {
                "page": random.choice(pages),
                "stay_ms": random.randrange(60_000),
                "clicks": random.randrange(9),
            }
            for _ in range(random.randint(7, 9))
        ]
        yield json.dumps({"visitor": random.randbytes(16).hex(), "views": views})


class VerdictCost:
    def __init__(self, options: argparse.Namespace, scratch: Path, rounds: Rounds) -> None:
        self.options, self.rounds = options, rounds
        self.ackmark = str(Path(options.ackmark).resolve())
        self.jars = Path(options.kafka).resolve()
        self.samples = scratch / "samples.jsonl"
        self.samples.write_text("\n".join(page_views(Random(1))))
        self.record_bytes = self.samples.stat().st_size / SAMPLES - 1

    def seconds_per_gb(
        self, broker: Broker, load: Load, command: list[str], warm_up_s: float
    ) -> float:
        log = broker.folder / "client"
        readings = []
        with running(command, log) as client:
            for seconds in warm_up_s, self.options.milliseconds / 1e3:
                time.sleep(seconds)
                readings.append((broker.records(), cpu_ns(client.pid), time.monotonic()))
        records, used_ns, seconds = (
            after - before for before, after in zip(*readings, strict=True)
        )
        if records * self.record_bytes < KEPT_SHARE_MIN * load.bytes_per_s * seconds:
            sys.exit(f"{command[0]} did not keep the rate of {load}:\n{log.read_text()}")
        return float(used_ns / (records * self.record_bytes))

    def verdict(self, site: Site, load: Load) -> float:
        flags = f"--need={load.bytes_per_s / 1e6}MB/s --partitions={PARTITIONS} --producers=1 --not-in-use"
        flags += f" --compression={load.codec} --budget={16 + self.options.milliseconds // 500}s"
        with site() as broker:
            files = [f"--command-config={broker.client_file}", f"--payload-file={self.samples}"]
            command = [self.ackmark, "drive", *flags.split(), *files]
            return self.seconds_per_gb(broker, load, command, OWN_WARM_UP_S)

    def java(self, site: Site, load: Load) -> float:
        rate = round(load.bytes_per_s / self.record_bytes)
        tool = [
            "java",
            "-Xms1g",
            "-cp",
            str(self.jars / "*"),
            "org.apache.kafka.tools.ProducerPerformance",
        ]
        flags = f"--topic={TOPIC} --throughput={rate} --num-records={600 * rate}"
        flags += f" --command-property compression.type={load.codec}"
        with site() as broker:
            files = [f"--command-config={broker.client_file}", f"--payload-file={self.samples}"]
            return self.seconds_per_gb(
                broker, load, [*tool, *files, *flags.split()], JAVA_WARM_UP_S
            )

    @contextmanager
    def new_broker(self) -> Iterator[Broker]:
        with own_broker([self.ackmark], self.options.port) as broker:
            broker.create_topic(self.ackmark, PARTITIONS)
            yield broker

    def row(self, site: Site, load: Load, remark: str = "") -> Row:
        sides = [partial(side, site, load) for side in (self.verdict, self.java)]
        ours, theirs = self.rounds.interleave(self.options.rounds, sides)
        label = f"{load.codec} at {load.bytes_per_s / 1e6:.0f} MB/s{remark}"
        return Row(label, ours, theirs, load.target, stolen_percent=self.rounds.stolen_percent)

    def rows(self) -> Iterator[Row]:
        for load in LOADS if "verdict" in self.options.only else []:
            yield self.row(self.new_broker, load)
        if "tls" in self.options.only:
            with kafka_with_tls(self.jars, self.options.port) as kafka:
                kafka.create_topic(self.ackmark, PARTITIONS)
                # This turn warms the broker up.
                self.java(lambda: nullcontext(kafka), TLS_LOAD)
                yield self.row(lambda: nullcontext(kafka), TLS_LOAD, ", with TLS to Kafka")

    def flat_out_mb_per_s(self, codec: str) -> float:
        """The values that were sent and read back, over the time until the last was read."""
        cpus = sorted(os.sched_getaffinity(0))
        on_first, on_last = (
            ["taskset", "-c", str(cpu), self.ackmark] for cpu in (cpus[0], cpus[-1])
        )
        rate = round(FLAT_OUT_BYTES / self.record_bytes)
        with own_broker(on_first, self.options.port) as broker:
            workload = broker.folder / "flat-out.toml"
            workload.write_text(f"""
                name = "flat-out"
                cluster = {{ brokers = 1, replication_factor = 1, min_isr = 1 }}
                [matrix]
                partitions = {PARTITIONS}
                rate = {rate}
                record_bytes = {round(self.record_bytes)}
                [load]
                warmup = "0s"
                duration = "1s"
                repeats = 1
                producers = 4
                partitioner = "sticky"
                batch_bytes = "16KiB"
                linger = "5ms"
                idempotent = true
                in_flight_max = 5
                compression = "{codec}"
                payload_file = "{self.samples}"
            """)
            out = broker.folder / "out"
            execute(
                *on_last, "drive", workload, f"--bootstrap={broker.plain_address}", f"--out={out}"
            )
            cell = run_results.latest(out)["cells"][0]
        records = cell["counts"]["consumed_records"]
        seconds = records / rate + cell["latency"]["consumed"]["max_ns"] / 1e9
        return float(records * self.record_bytes / seconds / 1e6)

    def flat_out_lines(self) -> Iterator[str]:
        sides = [partial(self.flat_out_mb_per_s, load.codec) for load in LOADS]
        results = self.rounds.interleave(self.options.rounds, sides)
        for load, speeds in zip(LOADS, results, strict=True):
            spread = f"{number(min(speeds))}-{number(max(speeds))}"
            yield line(load.codec, number(statistics.median(speeds)), "", spread, "", "")
