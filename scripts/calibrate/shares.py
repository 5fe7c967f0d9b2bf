"""Checks three shares of a load against one process, and against a quota that they have in common.

Each share and each of Apache Kafka's three brokers has a network namespace of its own.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median
from typing import NamedTuple

import kafka
from culprits import CLUSTER_ID, JAVA, START_S
from harness import Harness, Row
from namespaces import address, connect, rows_of, within

BROKERS = (1, 2, 3)
CLIENTS = (11, 12, 13)
BOOTSTRAP = f"{address(BROKERS[0])}:9092"
# As many as the shares' own topics have together.
PARTITIONS = len(BROKERS) * len(CLIENTS)
# A few long pauses would decide a short run's p99 by chance. So collections are frequent and brief,
# and the brokers write nothing to a drive.
STEADY = ["-Xms320m", "-Xmn16m", "-XX:MaxTenuringThreshold=0", "-XX:+AlwaysPreTouch", "-XX:-UsePerfData"]
MEMORY = Path("/run")
LEAD_S = 4
KILLED_AFTER_S = 5
ROUNDS = 3
TOLERANCE = 0.25
# With smaller records, the brokers alone would saturate two CPUs.
RECORDS = "--record-bytes 6KB"
LOAD = f"--need 1MB/s {RECORDS} --p99 500ms"
BRIEF = "--budget 20s"
# Kafka averages a quota over 11 s, so a load must last well beyond that.
BEYOND_BURST = "--budget 35s"
OUTCOMES = {0: "holds", 1: "fails", 5: "inconclusive"}


class Verdict(NamedTuple):
    outcome: str
    screen: str

    def percentile_ms(self, name: str) -> float:
        found = re.search(rf"[;,] {name} \D*([\d.]+) ms", self.screen)
        if not found:
            sys.exit(f"the screen has no {name}: {self.screen}")
        return float(found[1])


class Lab:
    """Its processes end with the namespaces."""

    def __init__(self, ackmark: str, jars: str) -> None:
        self.ackmark = ackmark
        self.java = [*JAVA, "-cp", f"{jars}/*"]
        self.runs = 0
        connect([*BROKERS, *CLIENTS])
        self.brokers = [self.start_broker(host) for host in BROKERS]
        topic = f"--topic given --partitions {PARTITIONS} --replication-factor {len(BROKERS)}"
        create = self.command(CLIENTS[0], f"topics --create {topic}")
        deadline = time.monotonic() + START_S
        while subprocess.run(create, capture_output=True, check=False).returncode:
            if time.monotonic() > deadline:
                sys.exit("Kafka did not start")
            time.sleep(1)

    def start_broker(self, host: int) -> subprocess.Popen[bytes]:
        """The first is also the controller."""
        voter = f"{address(BROKERS[0])}:9093"
        logs = MEMORY / f"broker{host}"
        logs.mkdir()
        (logs / "meta.properties").write_text(f"version=1\ncluster.id={CLUSTER_ID}\nnode.id={host}\n")
        settings = {
            "node.id": str(host),
            "process.roles": "broker",
            "listeners": f"PLAINTEXT://{address(host)}:9092",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"{BROKERS[0]}@{voter}",
            "log.dirs": str(logs),
        }
        if host == BROKERS[0]:
            settings["process.roles"] += ",controller"
            settings["listeners"] += f",CONTROLLER://{voter}"
        file = logs.with_suffix(".properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        command = [*within(host), *self.java, *STEADY, "kafka.Kafka", str(file)]
        return subprocess.Popen(command, stdout=sys.stderr)

    def command(self, host: int, words: str) -> list[str]:
        return [*within(host), self.ackmark, *words.split(), "--bootstrap", BOOTSTRAP]

    def set_quota(self, bytes_per_s: int) -> None:
        """All clients with one id may together produce so much to each broker."""
        words = (
            f"org.apache.kafka.tools.ConfigCommand --bootstrap-server {BOOTSTRAP} --alter "
            f"--entity-type clients --entity-default --add-config producer_byte_rate={bytes_per_s}"
        )
        subprocess.run([*within(CLIENTS[0]), *self.java, *words.split()], check=True, stdout=sys.stderr)

    def alone(self, flags: str) -> Verdict:
        return verdict_of(self.command(CLIENTS[0], f"drive {flags} --partitions {PARTITIONS}"))

    def shared(self, flags: str, killed: int | None = None) -> Verdict:
        self.runs += 1
        out = Path(f"results/shares-{self.runs}")
        start = datetime.now(UTC) + timedelta(seconds=LEAD_S)
        common = f"drive {flags} --out {out} --start-at {start.isoformat()}"
        shares = [
            subprocess.Popen(
                self.command(host, f"{common} --share {index}/{len(CLIENTS)}"),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                text=True,
            )
            for index, host in enumerate(CLIENTS)
        ]
        if killed is not None:
            time.sleep(LEAD_S + KILLED_AFTER_S)
            shares[killed].kill()
        for index, share in enumerate(shares):
            _, said = share.communicate()
            if index != killed and share.returncode not in OUTCOMES:
                sys.exit(f"share {index} ended with status {share.returncode}: {said}")
        return verdict_of([self.ackmark, "report", *map(str, sorted(out.glob("survey/*")))])


def verdict_of(command: list[str]) -> Verdict:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode not in OUTCOMES:
        sys.exit(f"{command} ended with status {done.returncode}: {done.stderr}")
    return Verdict(OUTCOMES[done.returncode], " ".join(done.stdout.split()))


def judged(condition: str, verdict: Verdict, outcome: str, named: str = "") -> Row:
    suffix = f": {named}" if named else ""
    reported = verdict.outcome + (suffix if named in verdict.screen.lower() else "")
    return Row(condition, outcome + suffix, reported, reported == outcome + suffix)


def spread(values: list[float]) -> str:
    return f"{median(values):g} ms ({min(values):g} to {max(values):g})"


def check_agreement(lab: Lab) -> Iterator[Row]:
    # This load only warms the brokers up.
    lab.alone(f"{LOAD} {BEYOND_BURST}")
    rounds = [(lab.alone(f"{LOAD} {BRIEF}"), lab.shared(f"{LOAD} {BRIEF}")) for _ in range(ROUNDS)]
    sides = list(zip(*rounds, strict=True))
    truth, reported = (", ".join(verdict.outcome for verdict in side) for side in sides)
    all_hold = all(verdict.outcome == "holds" for side in sides for verdict in side)
    yield Row(f"`{LOAD}`, against one process", truth, reported, all_hold)
    for name in ("p50", "p99"):
        alone, shared = ([verdict.percentile_ms(name) for verdict in side] for side in sides)
        allowed = max(TOLERANCE * median(alone), max(alone) - min(alone))
        is_met = abs(median(shared) - median(alone)) <= allowed
        yield Row(f"the same, {name}", spread(alone), spread(shared), is_met)


def check_quota(lab: Lab, quota: int, killed: int) -> Iterator[Row]:
    def need(factor: float) -> str:
        return f"--need {factor * len(BROKERS) * quota:.0f}B/s {RECORDS}"

    lab.set_quota(quota)
    condition = f"0.7 of a common quota of {quota / 1e6:g} MB/s a broker"
    yield judged(condition, lab.shared(f"{need(0.7)} {BEYOND_BURST}"), "holds")
    verdict = lab.shared(f"{need(0.7)} {BRIEF} --topic given", killed)
    missing = f"share {killed} of {len(CLIENTS)} is missing"
    yield judged(f"the same with `--topic`, and share {killed} killed", verdict, "inconclusive", missing)
    yield judged("1.4 of that quota", lab.shared(f"{need(1.4)} {BEYOND_BURST}"), "fails", "a produce quota")


def check(harness: Harness) -> Iterator[Row]:
    quota = 10_000 * harness.random.randint(30, 50)
    killed = harness.random.randrange(len(CLIENTS))
    return rows_of(harness, __file__, str(Path(kafka.JARS).resolve()), str(quota), str(killed))


def main() -> None:
    if os.getpid() != 1:
        sys.exit("this runs only in its own namespaces: use make calibrate PARTS=shares")
    ackmark, jars, quota, killed = sys.argv[1:]
    lab = Lab(ackmark, jars)
    for rows in check_agreement(lab), check_quota(lab, int(quota), int(killed)):
        for row in rows:
            print(json.dumps(row), flush=True)


if __name__ == "__main__":
    main()
