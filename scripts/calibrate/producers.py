"""Compares a verdict's producers with Kafka's Java producers, in turns on one warm cluster."""

import asyncio
import json
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import NamedTuple

import rig
from culprits import CLUSTER_ID, JAVA, START_S
from harness import Harness, Row
from kafka import JARS, judged, tool
from medium import Behaviour

SETTINGS, AGREEING = 12, 11
PARTITIONS, TURN_S, RECORD_BYTES = 6, 4, 400
# A heap or a metaspace that has to grow causes a full collection.
JVM = [*JAVA, "-Xms320m", "-XX:MetaspaceSize=256m", "-XX:-UsePerfData"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Three brokers and the producers then leave two CPUs mostly idle.
REQUESTS_PER_S_MAX = 200
COUNT_TOLERANCE, TIME_TOLERANCE, TIME_TOLERANCE_MS = 0.15, 0.25, 2.0


class Setting(NamedTuple):
    producers: int
    batch_bytes: int
    linger_ms: int
    has_keys: bool
    codec: str
    distance_ms: int
    rate: int

    def __str__(self) -> str:
        return (
            f"{self.producers} x {self.rate / self.producers:.0f}/s, {self.batch_bytes >> 10} KiB, "
            f"linger {self.linger_ms} ms, {'keys' if self.has_keys else 'no keys'}, {self.codec}, "
            f"{self.distance_ms} ms away"
        )


class Figures(NamedTuple):
    rate: float
    per_batch: float
    p50_ms: float
    p99_ms: float


class Cluster:
    """Kafka brokers, of which the first is also the controller. Each is reached directly at `near`,
    and at `far` through a relay that holds its responses for `distance_s`."""

    def __init__(
        self, harness: Harness, data: Path, size: int, cleanup: ExitStack
    ) -> None:
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=data)))
        self.distance_s = 0.0
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3 * size + 1)]
        ports = [one.getsockname()[1] for one in sockets]
        for one in sockets[size:]:
            one.close()
        addresses = [f"127.0.0.1:{port}" for port in ports]
        self.far, self.near, voter = addresses[0], addresses[2 * size], addresses[-1]
        for node in range(size):
            far, relayed, near = addresses[node:-1:size]
            relay = self.relay(sockets[node], ports[size + node])
            threading.Thread(target=asyncio.run, args=[relay], daemon=True).start()
            file = self.folder / f"{node}.properties"
            lines = [
                f"node.id={node}",
                f"log.dirs={self.folder / str(node)}",
                "process.roles=broker" + ("" if node else ",controller"),
                f"listeners=NEAR://{near},FAR://{relayed}"
                + ("" if node else f",QUORUM://{voter}"),
                f"advertised.listeners=NEAR://{near},FAR://{far}",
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
            command = [*JVM, "-cp", f"{JARS}/*", "kafka.Kafka", str(file)]
            cleanup.callback(
                cleanup.enter_context(
                    subprocess.Popen(command, stdout=subprocess.DEVNULL)
                ).kill
            )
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

    async def relay(self, listener: socket.socket, port: int) -> None:
        loop = asyncio.get_running_loop()

        async def copy(
            source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay_s: float
        ) -> None:
            try:
                while data := await source.read(1 << 16):
                    loop.call_later(delay_s, sink.write, data)
            finally:
                loop.call_later(delay_s, sink.close)

        async def serve(
            requests: asyncio.StreamReader, client: asyncio.StreamWriter
        ) -> None:
            client.get_extra_info("socket").setsockopt(
                socket.IPPROTO_TCP, socket.TCP_NODELAY, 1
            )
            responses, broker = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(
                copy(requests, broker, 0),
                copy(responses, client, self.distance_s),
                return_exceptions=True,
            )

        await (await asyncio.start_server(serve, sock=listener)).serve_forever()


class Clients:
    """Both kinds of producer, which read the same properties and sample records."""

    def __init__(self, harness: Harness, kafka: Cluster, cleanup: ExitStack) -> None:
        self.harness, self.kafka = harness, kafka
        self.samples, self.properties = (
            kafka.folder / "samples",
            kafka.folder / "producer",
        )
        self.samples.write_text("\n".join(order(harness.random) for _ in range(20_000)))
        topic = f"topics --bootstrap {kafka.near} --create --topic java --partitions {PARTITIONS}"
        subprocess.check_output(
            [harness.ackmark, *topic.split(), "--replication-factor=3"]
        )
        source = Path(__file__).with_name("Producers.java")
        command = [
            *JVM,
            "-cp",
            f"{JARS}/*",
            str(source),
            "java",
            str(self.samples),
            str(self.properties),
        ]
        self.jvm = cleanup.enter_context(
            subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
        )
        cleanup.callback(self.jvm.kill)

    def configure(self, setting: Setting) -> None:
        self.kafka.distance_s = setting.distance_ms / 1e3
        self.properties.write_text(
            f"bootstrap.servers={self.kafka.far if setting.distance_ms else self.kafka.near}\n"
            f"batch.size={setting.batch_bytes}\nlinger.ms={setting.linger_ms}\n"
            f"compression.type={setting.codec}\n"
        )

    def java(self, setting: Setting, seconds: int = TURN_S) -> Figures:
        self.configure(setting)
        print(
            setting.producers,
            setting.rate,
            seconds,
            int(setting.has_keys),
            file=self.jvm.stdin,
            flush=True,
        )
        for line in self.jvm.stdout or []:
            return Figures(*map(float, line.split()))
        sys.exit("Java's producers ended; they need a JDK")

    def ours(self, setting: Setting) -> Figures:
        """Runs a verdict without a consumer, since Java's turns have none."""
        self.configure(setting)
        out = Path(tempfile.mkdtemp(dir=self.kafka.folder))
        flags = (
            f"drive --need {setting.rate}/s --producers {setting.producers} --partitions {PARTITIONS} "
            f"--budget 16s --set subscriptions=0 --set partitioner={'key-random' if setting.has_keys else 'sticky'}"
        )
        files = [
            f"--command-config={self.properties}",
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


def draw(random: Random, codec: str, rate: int) -> Setting:
    """A setting with few enough requests for the CPUs, and enough batches for a p99."""
    while True:
        setting = Setting(
            producers=round(24 ** random.random()),
            batch_bytes=random.choice([2, 4, 16, 64]) << 10,
            linger_ms=random.choice([0, 5, 10, 20, 50, 100]),
            has_keys=random.random() < 0.5,
            codec=codec,
            distance_ms=random.choice([0, 5, 20, 60]),
            rate=rate,
        )
        queues = setting.producers * (3 if setting.has_keys else 1)
        lingered = setting.rate / (
            1 + setting.rate * setting.linger_ms // (1_000 * queues)
        )
        full = setting.rate / (setting.batch_bytes // (RECORD_BYTES + 20))
        # Beyond its windows, a load's latency would depend on the length of the turn.
        windows = 5 * setting.producers * 1e3 / (setting.distance_ms + 5)
        fewest = max(min(lingered, windows), full if codec == "none" else full / 5)
        if (
            fewest > 115
            and max(lingered, full) < REQUESTS_PER_S_MAX
            and full < 2 * windows
        ):
            return setting


def differences(java: list[Figures], ours: Figures) -> list[str]:
    """The figures that are further from the mean of Java's turns than is allowed."""
    names = []
    for name, own, *turns in zip(Figures._fields, ours, *java, strict=True):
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


def check(harness: Harness) -> Iterator[Row]:
    rates = [round(150 * 15 ** (index / SETTINGS)) for index in range(SETTINGS)]
    harness.random.shuffle(rates)
    settings = [
        draw(harness.random, CODECS[index % len(CODECS)], rate)
        for index, rate in enumerate(rates)
    ]
    with ExitStack() as cleanup:
        clients = Clients(harness, Cluster(harness, harness.data, 3, cleanup), cleanup)
        for codec in CODECS:
            clients.java(Setting(4, 16 << 10, 0, True, codec, 0, 2_000), 2)
        agreeing = 0
        for done, setting in enumerate(settings, 1):
            first, ours, second = (
                clients.java(setting),
                clients.ours(setting),
                clients.java(setting),
            )
            names = differences([first, second], ours)
            agreeing += not names
            reported = shown([ours]) + "".join(f"; {name} DIFFERS" for name in names)
            is_allowed = not names or done - agreeing <= SETTINGS - AGREEING
            yield Row(str(setting), shown([first, second]), reported, is_allowed)
        yield Row(
            "settings that agree",
            f"{AGREEING} of {SETTINGS}",
            str(agreeing),
            agreeing >= AGREEING,
        )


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
