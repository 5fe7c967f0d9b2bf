#!/usr/bin/env python3
"""Compare the driver's CPU time with that of franz-go and Java's producer, and 500 producers with ten.

All sides produce at the same rate to one ackmark broker in memory, with 30 partitions, batches of
16 KiB, 5 ms of linger and idempotence, and time every record. The many producers send one record
in each request. Sides run in turns, each after a rest. A ratio is the median over the rounds, and
is undecided if their range spans the target.
The parts `verdict` and `tls` compare a whole verdict on sample records, its consumer included, with
Java's producer alone. `flat-out` shows what one core sends and reads back.
It needs Go, kcat, openssl, `make kafka` and 6 GB in /dev/shm. Use a release build on an idle machine.
Exit status: 0 if every median meets its target, 1 if one misses it or is not judged or a run fails,
2 for bad arguments.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench_request import Row, execute, line, positive
from client_brokers import TOPIC, check_starting, cpu_ns, own_broker, running
from rest import rest
from rounds import Rounds, add_calm_seconds
from verdict_cost import VerdictCost

PARTITIONS = 30
PARTS = ("peers", "crowd", "verdict", "tls", "flat-out")
# The bytes of a record, the records per second, and the target over each peer.
LOADS = [(100, 400_000, 0.5), (1024, 50_000, 0.75)]
CROWD_RATE, CROWD_TARGET = 2_000, 1.5
# A side that stores less than this share of its values has not kept the rate.
STORED_SHARE_MIN = 0.97


class Side(NamedTuple):
    command: list[str]
    warm_up_s: float = 2


class Bench:
    def __init__(self, options: argparse.Namespace, scratch: Path, rounds: Rounds) -> None:
        self.options, self.scratch, self.rounds = options, scratch, rounds
        self.ackmark = str(Path(options.ackmark).resolve())
        self.address = f"127.0.0.1:{options.port}"

    def cost_ns(self, side: Side, size: int, rate: int) -> float:
        """The CPU time per record, on a new broker."""
        rest(self.scratch)
        with own_broker([self.ackmark], self.options.port) as broker:
            broker.create_topic(self.ackmark, PARTITIONS)
            began, log = time.monotonic(), broker.folder / "producer"
            with running(side.command, log) as producer:
                while broker.stored_bytes() < size * rate / 10:
                    check_starting(producer, log, began)
                readings = []
                for seconds in side.warm_up_s, self.options.milliseconds / 1e3:
                    time.sleep(seconds)
                    readings.append((cpu_ns(producer.pid), broker.stored_bytes(), time.monotonic()))
        used_ns, stored, seconds = (after - before for before, after in zip(*readings, strict=True))
        if stored < STORED_SHARE_MIN * size * rate * seconds:
            sys.exit(f"{side.command[0]} did not keep {rate} records/s of {size} bytes")
        return float(used_ns / (rate * seconds))

    def in_turns(self, sides: list[Side], size: int, rate: int) -> list[list[float]]:
        runs = [partial(self.cost_ns, side, size, rate) for side in sides]
        return self.rounds.interleave(self.options.rounds, runs)

    def driver(self, size: int, rate: int) -> Side:
        workload = self.scratch / "clients.toml"
        workload.write_text(f"""
            name = "clients"
            cluster = {{ brokers = 1, replication_factor = 1, min_isr = 1 }}
            matrix = {{ partitions = {PARTITIONS}, rate = {rate}, record_bytes = {size} }}
            [load]
            duration = "{self.options.milliseconds + 5_000}ms"
            repeats = 1
            subscriptions = 0
            partitioner = "sticky"
            batch_bytes = "16KiB"
            linger = "5ms"
            idempotent = true
            in_flight_max = 5
        """)
        return Side([self.ackmark, "drive", str(workload), f"--bootstrap={self.address}"])

    def franz(self, size: int, rate: int) -> Side:
        program = self.scratch / "franz-go"
        execute("go", "build", "-C", Path(__file__).parent / "peers/franz", "-o", program, "./paced")
        flags = f"-bootstrap={self.address} -topic={TOPIC} -size={size} -rate={rate}"
        return Side([str(program), *flags.split()])

    def java(self, size: int, rate: int) -> Side:
        # Without a file, most of its time would go into random values.
        values = self.scratch / "values"
        values.write_text("v" * size)
        jars = Path(self.options.kafka).resolve() / "*"
        flags = f"--bootstrap-server={self.address} --topic={TOPIC} --throughput={rate}"
        flags += f" --num-records={600 * rate}"
        tool = ["java", "-Xms1g", "-cp", str(jars), "org.apache.kafka.tools.ProducerPerformance"]
        return Side([*tool, f"--payload-file={values}", *flags.split()], warm_up_s=12)

    def crowd(self, producers: int) -> Side:
        flags = f"--bootstrap={self.address} --need={CROWD_RATE}/s --record-size=1KiB --linger=0ms"
        flags += f" --producers={producers} --partitions={PARTITIONS} --set=subscriptions=0"
        return Side([self.ackmark, "drive", "--budget=30s", *flags.split()], warm_up_s=4)

    def rows(self) -> Iterator[Row]:
        for size, rate, target in LOADS if "peers" in self.options.only else []:
            sides = [side(size, rate) for side in (self.driver, self.franz, self.java)]
            ours, *peers = self.in_turns(sides, size, rate)
            stolen = self.rounds.stolen_percent
            for name, theirs in zip(("franz-go", "Java"), peers, strict=True):
                label = f"{size} B at {rate:,}/s, against {name}"
                yield Row(label, ours, theirs, target, stolen_percent=stolen)
        if "crowd" in self.options.only:
            many, few = self.in_turns([self.crowd(500), self.crowd(10)], 1024, CROWD_RATE)
            label = f"500 producers at {CROWD_RATE:,}/s, against ten"
            yield Row(label, many, few, CROWD_TARGET, stolen_percent=self.rounds.stolen_percent)


def count_misses(figure: str, reference: str, rows: Iterator[Row]) -> int:
    """Prints the rows as they are measured."""
    missed = 0
    for index, row in enumerate(rows):
        if index == 0:
            print(line(figure, "ours", reference, "ratio", "target", ""))
        print(row, flush=True)
        missed += not row.is_met()
    return missed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--ackmark", default=os.environ.get("ACKMARK", "target/release/ackmark"))
    add("--kafka", default=os.environ.get("KAFKA", "target/kafka"), help="holds Kafka's jars")
    add("--only", nargs="+", choices=PARTS, default=PARTS)
    add("--port", type=positive, default=19392, help="of the broker, on the loopback")
    add("--rounds", type=positive, default=3)
    add("--milliseconds", type=positive, default=3_000, help="of each measurement")
    add_calm_seconds(parser)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        rounds = Rounds(options.calm_seconds, partial(rest, scratch))
        bench = Bench(options, Path(scratch), rounds)
        missed = count_misses("CPU ns per record", "reference", bench.rows())
        verdicts = VerdictCost(options, Path(scratch), rounds)
        missed += count_misses("CPU s per GB of a verdict", "Java", verdicts.rows())
        if "flat-out" in options.only:
            print(line("MB/s from one core, flat out", "ours", "", "range", "", ""))
            print(*verdicts.flat_out_lines(), sep="\n")
    rounds.print_summary()
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
