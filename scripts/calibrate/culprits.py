"""Checks which broker `drive` names when one broker of an Apache Kafka cluster is disturbed."""

import re
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from harness import Harness, Row, Survey
from kafka import JARS, pausing, tool

CONTROLLER = 0
CLUSTER_ID = "YWNrbWFyay1jdWxwcml0cw"
JAVA = ["java", "-Xmx320m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
LOAD = "--need 200/s --budget 17s"
START_S, SIGNAL_AFTER_S = 120, 7
# No fetch reaches this size, so each waits for its full time.
SLOW_FETCHES = ["replica.fetch.min.bytes=100000000", "replica.fetch.wait.max.ms=400"]
DOCUMENTED_OPERATIONS = ["Create", "Describe", "Write", "Read", "Delete"]
LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SHARED_SETTINGS = [
    "controller.listener.names=QUORUM",
    "inter.broker.listener.name=OPEN",
    "listener.security.protocol.map=QUORUM:PLAINTEXT,OPEN:PLAINTEXT,GUEST:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN",
    f'listener.name.guest.plain.sasl.jaas.config={LOGIN_MODULE} required user_guest="guest";',
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    # This default refuses records without a key, so every run has to override it.
    "log.cleanup.policy=compact",
    "log.cleaner.dedupe.buffer.size=8388608",
]


class Cluster:
    """A controller, and brokers in two racks. Each has an open listener and one that needs a login."""

    def __init__(self, harness: Harness, size: int, cleanup: ExitStack) -> None:
        self.harness, self.cleanup = harness, cleanup
        self.folder = Path(
            cleanup.enter_context(tempfile.TemporaryDirectory(dir=harness.data))
        )
        self.brokers = range(1, size + 1)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        with ExitStack() as held:
            sockets = [
                held.enter_context(socket.create_server(("127.0.0.1", 0)))
                for _ in range(2 * (size + 1))
            ]
            addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]
        self.open, self.guest = addresses[::2], addresses[1::2]
        self.servers = ",".join(self.open[1:])
        for node in [CONTROLLER, *self.brokers]:
            self.start(node)
        self.await_brokers()

    def start(self, node: int, *settings: str) -> None:
        if node == CONTROLLER:
            role = ["process.roles=controller", f"listeners=QUORUM://{self.open[node]}"]
        else:
            role = [
                "process.roles=broker",
                f"listeners=OPEN://{self.open[node]},GUEST://{self.guest[node]}",
                f"broker.rack={node % 2}",
            ]
        own = [
            f"node.id={node}",
            f"log.dirs={self.folder / str(node)}",
            f"controller.quorum.voters={CONTROLLER}@{self.open[CONTROLLER]}",
        ]
        file = self.folder / f"{node}.properties"
        file.write_text("\n".join([*SHARED_SETTINGS, *role, *own, *settings]))
        if node not in self.processes:
            tool("kafka.tools.StorageTool", f"format -t {CLUSTER_ID} -c {file}")
        with file.with_suffix(".log").open("ab") as log:
            command = [*JAVA, "-cp", f"{JARS}/*", "kafka.Kafka", str(file)]
            process = self.cleanup.enter_context(
                subprocess.Popen(command, stdout=log, stderr=log)
            )
        self.cleanup.callback(process.kill)
        self.processes[node] = process

    def await_brokers(self) -> None:
        options = f"drive --dry-run --bootstrap {self.servers} {LOAD}"
        deadline = time.monotonic() + START_S
        while time.monotonic() < deadline and all(
            process.poll() is None for process in self.processes.values()
        ):
            plan = subprocess.run(
                [self.harness.ackmark, *options.split()],
                capture_output=True,
                text=True,
                check=False,
            )
            if plan.stdout.count("round trip") == len(self.brokers):
                return
            time.sleep(1)
        raise SystemExit(f"Kafka did not start: {self.errors()}")

    def errors(self) -> list[str]:
        logs = "".join(log.read_text() for log in self.folder.glob("*.log"))
        return re.findall(r"\bERROR\b.*", logs)

    def drive(self, options: str, servers: str = "") -> Survey:
        options = f"--bootstrap {servers or self.servers} {LOAD} {options}"
        return self.harness.survey([], options, subcommand="drive")

    def drive_as_guest(self) -> Survey:
        operations = " ".join(f"--operation {name}" for name in DOCUMENTED_OPERATIONS)
        tool(
            "org.apache.kafka.tools.AclCommand",
            f"--bootstrap-server {self.servers} --add --allow-principal User:guest "
            f"{operations} --topic ackmark- --resource-pattern-type prefixed",
        )
        password = self.folder / "password"
        password.write_text("guest")
        return self.drive(
            f"--p99 2s --max-write 250GB --sasl plain --user guest --password-file {password}",
            self.guest[1],
        )

    def drive_and_end(self, broker: int, how: signal.Signals) -> Survey:
        timer = threading.Timer(
            SIGNAL_AFTER_S, self.processes[broker].send_signal, [how]
        )
        timer.start()
        survey = self.drive("--p99 200ms")
        self.processes[broker].wait()
        return survey


def named(condition: str, survey: Survey, truth: str) -> Row:
    """The screen must say `truth`, and neither it nor the advice may accuse another broker."""
    unwrapped = re.sub(r"\n +", " ", survey.screen).replace("Second limit:", "Second limit")
    line = re.search(r"^(?:Broker|Limit(?=.*brokers? \d)) +([^:\n]*)", unwrapped, re.MULTILINE)
    reported = line[1].rstrip(".") if line else "nobody"
    advice = survey.deciding_mode().get("advice") or ""
    brokers = re.compile(r"brokers? \d+")
    accused = set(brokers.findall(f"{reported} {advice}"))
    return Row(
        condition,
        truth,
        reported,
        truth in reported and accused == set(brokers.findall(truth)),
    )


def trials(cluster: Cluster) -> Iterator[Row]:
    for options in ["--partitions 30 --p99 1s", "--p99 200ms", "--p99 100ms"]:
        yield named(f"undisturbed, `{options}`", cluster.drive(options), "nobody")
    outcome = cluster.drive_as_guest().deciding_mode()["outcome"]
    yield Row("only the documented ACLs", "holds", outcome, outcome == "holds")
    errors = cluster.errors()
    yield Row(
        "Kafka's logs after these runs",
        "no ERROR",
        errors[0] if errors else "no ERROR",
        not errors,
    )

    paused, killed, stopped = cluster.harness.random.sample(cluster.brokers, 3)
    with pausing(cluster.processes[paused].pid):
        survey = cluster.drive("--p99 100ms")
    yield named("one pauses 300 ms of 3 s", survey, f"broker {paused} paused")
    for broker, how, settings in [
        (killed, signal.SIGKILL, []),
        (stopped, signal.SIGTERM, SLOW_FETCHES),
    ]:
        survey = cluster.drive_and_end(broker, how)
        yield named(f"one gets {how.name}", survey, f"broker {broker} stopped or died")
        cluster.start(broker, *settings)
        cluster.await_brokers()
    survey = cluster.drive("--p99 200ms")
    yield named("one fetches every 400 ms", survey, f"followed by broker {stopped}")


def check(harness: Harness, sizes: tuple[int, ...] = (3, 4)) -> Iterator[Row]:
    for size in sizes:
        with ExitStack() as cleanup:
            for row in trials(Cluster(harness, size, cleanup)):
                yield row._replace(condition=f"{size} brokers: {row.condition}")
