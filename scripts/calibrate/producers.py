"""Compares a verdict's producers with Java's and librdkafka's, in turns on one warm cluster."""

import itertools
import json
import math
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import NamedTuple

import rig
from culprits import CLUSTER_ID, JAVA, START_S
from distance import OWN, REMOTE, Distance
from harness import Harness, Row
from kafka import JARS, judged, tool
from medium import Behaviour
from pairwise import covering

AGREEING_SHARE = 0.9
QUORUM_PORT, NEAR_PORT, FAR_PORT = 9_000, 9_100, 9_200
PARTITIONS, TURN_S, RECORD_BYTES = 6, 4, 400
# A heap or a metaspace that has to grow causes a full collection.
JVM = [*JAVA, "-Xms320m", "-XX:MetaspaceSize=256m", "-XX:-UsePerfData"]
# With small heaps, three brokers collect garbage for 1 % of the time, so that chance decides whether
# a turn's p99 is such a pause. This one holds the garbage of a setting, and is emptied before each.
LARGE_HEAP = ["-Xms800m", "-Xmx800m", "-Xmn600m", "-XX:+AlwaysPreTouch"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Three brokers and the producers then leave two CPUs mostly idle.
REQUESTS_PER_S_MAX = 200
COUNT_TOLERANCE, TIME_TOLERANCE, TIME_TOLERANCE_MS = 0.15, 0.25, 2.0


class Factors(NamedTuple):
    client: str
    is_idempotent: bool
    acks: str
    distance_ms: int
    batch_bytes: int
    linger_ms: int
    has_keys: bool
    codec: str


class Setting(NamedTuple):
    factors: Factors
    producers: int
    rate: int

    def __str__(self) -> str:
        it = self.factors
        return (
            f"{it.client}: {self.producers} x {self.rate / self.producers:.0f}/s, "
            f"{'idempotent' if it.is_idempotent else f'acks={it.acks}'}, {it.batch_bytes >> 10} KiB, "
            f"linger {it.linger_ms} ms, {'keys' if it.has_keys else 'no keys'}, {it.codec}, "
            f"{it.distance_ms} ms away"
        )


# librdkafka's window of five records shows only where more than two factors meet, as they do here.
WINDOWED = Setting(Factors("librdkafka", True, "all", 60, 64 << 10, 10, False, "none"), 2, 1_800)


class Figures(NamedTuple):
    rate: float
    per_batch: float
    p50_ms: float
    p99_ms: float


class Cluster:
    """Kafka brokers, of which the first is also the controller. Each is reached directly at `near`,
    and at `far` over `distance`, in a network namespace of their own."""

    def __init__(
        self, harness: Harness, data: Path, size: int, cleanup: ExitStack, heap: Sequence[str] = ()
    ) -> None:
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=data)))
        self.distance = Distance(cleanup)
        self.far, self.near = f"{REMOTE}:{FAR_PORT}", f"127.0.0.1:{NEAR_PORT}"
        self.brokers: list[subprocess.Popen[bytes]] = []
        voter = f"127.0.0.1:{QUORUM_PORT}"
        for node in range(size):
            near, port = f"127.0.0.1:{NEAR_PORT + node}", FAR_PORT + node
            file = self.folder / f"{node}.properties"
            lines = [
                f"node.id={node}",
                f"log.dirs={self.folder / str(node)}",
                "process.roles=broker" + ("" if node else ",controller"),
                f"listeners=NEAR://{near},FAR://{OWN}:{port}"
                + ("" if node else f",QUORUM://{voter}"),
                f"advertised.listeners=NEAR://{near},FAR://{REMOTE}:{port}",
                "listener.security.protocol.map=NEAR:PLAINTEXT,FAR:PLAINTEXT,QUORUM:PLAINTEXT",
                "inter.broker.listener.name=NEAR",
                "controller.listener.names=QUORUM",
                f"controller.quorum.voters=0@{voter}",
                "log.cleaner.dedupe.buffer.size=8388608",
                # Freeing one turn's files would stall a later one.
                "log.segment.delete.delay.ms=3600000",
            ]
            file.write_text("\n".join(lines))
            tool("kafka.tools.StorageTool", f"format -t {CLUSTER_ID} -c {file}")
            command = [*JVM, *heap, "-cp", f"{JARS}/*", "kafka.Kafka", str(file)]
            broker = cleanup.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
            cleanup.callback(broker.kill)
            self.brokers.append(broker)
        listing = [
            harness.ackmark,
            "drive",
            "--need=1MB/s",
            "--dry-run",
            "--bootstrap",
            self.near,
        ]
        deadline = time.monotonic() + START_S
        while (
            subprocess.run(listing, capture_output=True, check=False).stdout.count(
                b": round trip"
            )
            < size
        ):
            if time.monotonic() > deadline:
                sys.exit("Kafka did not start")
            time.sleep(0.5)

    def collect_garbage(self) -> None:
        for broker in self.brokers:
            subprocess.check_output(["jcmd", str(broker.pid), "GC.run"])


class Clients:
    """Our producers and the controls, which read the same properties and sample records."""

    def __init__(self, harness: Harness, kafka: Cluster, cleanup: ExitStack) -> None:
        self.harness, self.kafka = harness, kafka
        self.samples, self.properties = (
            kafka.folder / "samples",
            kafka.folder / "producer",
        )
        self.samples.write_text("\n".join(order(harness.random) for _ in range(20_000)))
        topic = f"topics --bootstrap {kafka.near} --create --topic control --partitions {PARTITIONS}"
        subprocess.check_output(
            [harness.ackmark, *topic.split(), "--replication-factor=3"]
        )
        folder = Path(__file__).parent
        self.controls: dict[str, subprocess.Popen[str]] = {}
        for client, program in [
            ("java", [*JVM, "-cp", f"{JARS}/*", str(folder / "Producers.java")]),
            ("librdkafka", [sys.executable, str(folder / "librdkafka.py")]),
        ]:
            command = [*program, "control", str(self.samples), str(self.properties)]
            self.controls[client] = cleanup.enter_context(
                subprocess.Popen(
                    command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
                )
            )
            cleanup.callback(self.controls[client].kill)

    def configure(self, factors: Factors) -> None:
        self.kafka.distance.round_trip_s = factors.distance_ms / 1e3
        self.properties.write_text(
            f"bootstrap.servers={self.kafka.far if factors.distance_ms else self.kafka.near}\n"
            f"batch.size={factors.batch_bytes}\nlinger.ms={factors.linger_ms}\n"
            f"compression.type={factors.codec}\nacks={factors.acks}\n"
            f"enable.idempotence={str(factors.is_idempotent).lower()}\n"
        )

    def control(self, setting: Setting, seconds: int = TURN_S) -> Figures:
        self.configure(setting.factors)
        print(
            setting.producers,
            setting.rate,
            seconds,
            int(setting.factors.has_keys),
            file=self.controls[setting.factors.client].stdin,
            flush=True,
        )
        for line in self.controls[setting.factors.client].stdout or []:
            return Figures(*map(float, line.split()))
        sys.exit("the control ended; it needs a JDK and confluent-kafka")

    def ours(self, setting: Setting) -> Figures:
        """Runs a verdict without a consumer, since the controls have none."""
        self.configure(setting.factors)
        out = Path(tempfile.mkdtemp(dir=self.kafka.folder))
        flags = (
            f"drive --need {setting.rate}/s --producers {setting.producers} --partitions {PARTITIONS} "
            f"--budget 16s --set subscriptions=0 --set partitioner={'key-random' if setting.factors.has_keys else 'sticky'}"
        )
        files = [
            f"--command-config={self.properties}",
            f"--client={setting.factors.client}",
            f"--payload-file={self.samples}",
            f"--out={out}",
        ]
        done = subprocess.run(
            [self.harness.ackmark, *flags.split(), *files],
            capture_output=True,
            text=True,
            check=False,
        )
        if self.harness.shows_screens or done.returncode:
            print(f"$ {flags}\n{done.stderr}{done.stdout}", file=sys.stderr)
        (stored,) = out.glob("survey-cluster/*/result.json")
        cell = json.loads(stored.read_text())["cells"][0]
        counts, latency = cell["counts"], cell["latency"]["acknowledged"]
        return Figures(
            cell["repeats"][0]["achieved_per_s"],
            counts["sent_records"] / counts["sent_batches"],
            *(
                latency["percentiles_ns"].get(name, float("nan")) / 1e6
                for name in ["p50", "p99"]
            ),
        )


def order(random: Random) -> str:
    """A record of about RECORD_BYTES that compresses as JSON usually does."""
    items = [
        {
            "article": f"A-{random.randrange(5_000):05}",
            "quantity": random.randint(1, 4),
            "price": random.randrange(100, 9_999) / 100,
            "currency": "EUR",
        }
        for _ in range(random.randint(2, 6))
    ]
    state = random.choice(["created", "paid", "packed", "shipped"])
    return json.dumps(
        {
            "order": random.randbytes(16).hex(),
            "customer": random.randrange(10**6),
            "state": state,
            "items": items,
        }
    )


def draw_settings(random: Random) -> list[Setting]:
    """Every two values of the factors meet, except idempotence and acks=1, which no client allows."""
    product = itertools.product(
        ["java", "librdkafka"],
        [False, True],
        ["1", "all"],
        [0, 20, 60],
        [2 << 10, 16 << 10, 64 << 10],
        [0, 10, 50],
        [False, True],
        CODECS,
    )
    valid = [it for it in map(Factors._make, product) if it.acks == "all" or not it.is_idempotent]
    _, *others = covering(random, valid, WINDOWED.factors)
    return [WINDOWED, *(draw_load(random, factors) for factors in others)]


def draw_load(random: Random, factors: Factors) -> Setting:
    """A load with few enough requests for the CPUs, and enough batches for a p99."""
    while True:
        producers, rate = round(24 ** random.random()), round(150 * 15 ** random.random())
        # Java sends a request to each broker, and librdkafka to each partition.
        spread = 3 if factors.client == "java" else PARTITIONS
        queues = producers * (spread if factors.has_keys else 1)
        joining = rate * factors.linger_ms / (1_000 * queues)
        # Keys spread records at random. Without them, records come at equal intervals.
        lingered = rate / (1 + (joining if factors.has_keys else int(joining)))
        full = rate / (factors.batch_bytes // (RECORD_BYTES + 20))
        # Beyond its windows, a load's latency would depend on the length of the turn.
        windows = 5 * producers * 1e3 / (factors.distance_ms + 5)
        counts_records = factors.client == "librdkafka" and factors.is_idempotent
        fewest = max(min(lingered, windows), full if factors.codec == "none" else full / 5)
        if (
            fewest > 115
            and max(lingered, full) < REQUESTS_PER_S_MAX
            and full < (0.5 if counts_records else 2) * windows
        ):
            return Setting(factors, producers, rate)


def differences(control: list[Figures], ours: Figures) -> list[str]:
    """The figures that are further from the mean of the control's turns than is allowed."""
    names = []
    for name, own, *turns in zip(Figures._fields, ours, *control, strict=True):
        mean = statistics.fmean(turns)
        allowed = COUNT_TOLERANCE * mean
        if name.endswith("_ms"):
            allowed = max(
                TIME_TOLERANCE * mean, TIME_TOLERANCE_MS, max(turns) - min(turns)
            )
        if not abs(own - mean) <= allowed:
            names.append(name)
    return names


def shown(turns: list[Figures]) -> str:
    rate, per_batch, p50, p99 = zip(*turns, strict=True)
    return (
        f"{statistics.fmean(rate):.0f}/s, {statistics.fmean(per_batch):.1f} a batch, "
        f"p50 {statistics.fmean(p50):.1f}, p99 {' and '.join(f'{ms:.1f}' for ms in p99)} ms"
    )


def compare(clients: Clients, settings: list[Setting]) -> Iterator[Row]:
    enough = math.ceil(AGREEING_SHARE * len(settings))
    agreeing = flattered = 0
    for index, setting in enumerate(settings):
        clients.kafka.collect_garbage()
        first, ours, second = (
            clients.control(setting),
            clients.ours(setting),
            clients.control(setting),
        )
        names = differences([first, second], ours)
        agreeing += not names
        # A verdict holds at any limit from its own p99 on.
        flattered += 2 * ours.p99_ms <= min(first.p99_ms, second.p99_ms)
        reported = shown([ours]) + "".join(f"; {name} DIFFERS" for name in names)
        is_allowed = not names or index + 1 - agreeing <= len(settings) - enough
        yield Row(str(setting), shown([first, second]), reported, is_allowed)
    wanted = f"{enough} of {len(settings)}"
    yield Row("settings that agree", wanted, str(agreeing), agreeing >= enough)
    yield Row("settings that hold at half of the client's p99", "0", str(flattered), not flattered)


def check(harness: Harness) -> Iterator[Row]:
    settings = draw_settings(harness.random)
    with ExitStack() as cleanup:
        clients = Clients(harness, Cluster(harness, harness.data, 3, cleanup, LARGE_HEAP), cleanup)
        for codec in CODECS:
            warming = Factors("java", True, "all", 0, 16 << 10, 0, True, codec)
            clients.control(Setting(warming, 4, 2_000), 2)
        yield from compare(clients, settings)


def check_crowds(harness: Harness) -> Iterator[Row]:
    """One broker on a slow drive takes a light load from many producers, and a heavy one from none."""
    megabytes = harness.random.randint(3, 5)
    with ExitStack() as cleanup:
        mount = cleanup.enter_context(rig.drive(Behaviour(bytes_per_s=megabytes * 1e6)))
        kafka = Cluster(harness, mount, 1, cleanup)
        heavy = f"--need {2 * megabytes}MB/s --durability fsync"
        for load, truth, named in [
            (
                "--need 500/s --producers 500 --driver-threads 2",
                "holds",
                "500 producers",
            ),
            (heavy, "fails", "The cluster fails"),
            (f"{heavy} --producers 100", "fails", "The cluster fails"),
        ]:
            survey = harness.survey(
                [], f"--bootstrap {kafka.near} --budget 16s {load}", subcommand="drive"
            )
            yield judged(f"drive of {megabytes} MB/s, `{load}`", survey, truth, named)
            if truth == "fails":
                reported = "a pause" if re.search(r"broker \d+ paused", survey.screen) else "no pause"
                yield Row("the same broker", "no pause", reported, reported == "no pause")
