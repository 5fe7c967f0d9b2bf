"""Single brokers in memory, against which the clients' CPU time is measured."""

import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from bench_request import execute

START_S_MAX = 60
# Other clients than the driver write to this topic.
TOPIC = "peer"


@contextmanager
def running(command: list[str], log: Path) -> Iterator["subprocess.Popen[bytes]"]:
    with (
        log.open("w") as output,
        subprocess.Popen(command, stdout=output, stderr=output, cwd=log.parent) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


def cpu_ns(pid: int) -> int:
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads)


def check_starting(process: "subprocess.Popen[bytes]", log: Path, since: float) -> None:
    if process.poll() is not None or time.monotonic() > since + START_S_MAX:
        sys.exit(f"the {log.name} did not start:\n{log.read_text()}")
    time.sleep(0.1)


class Broker(NamedTuple):
    folder: Path
    plain_address: str

    @property
    def client_file(self) -> Path:
        """The properties with which the measured clients connect."""
        return self.folder / "client.properties"

    def stored_bytes(self) -> int:
        return sum(
            segment.stat().st_size for segment in self.folder.glob("data/broker-*/**/0*.log")
        )

    def create_topic(self, ackmark: str, partitions: int) -> None:
        flags = f"--bootstrap={self.plain_address} --topic={TOPIC} --partitions={partitions}"
        flags += " --replication-factor=1 --config=min.insync.replicas=1"
        execute(ackmark, "topics", "--create", *flags.split())

    def records(self) -> int:
        """The sum of all partitions' end offsets."""
        kcat = ["kcat", "-b", self.plain_address]
        ends = [
            f"-t{topic['topic']}:{partition['partition']}:-1"
            for topic in json.loads(execute(*kcat, "-L", "-J").stdout)["topics"]
            for partition in topic["partitions"]
        ]
        return sum(map(int, re.findall(r"offset (\d+)", execute(*kcat, "-Q", *ends).stdout)))


@contextmanager
def own_broker(ackmark: list[str], port: int) -> Iterator[Broker]:
    """`ackmark` is the command that runs the program."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        broker, log = Broker(Path(name), f"127.0.0.1:{port}"), Path(name, "broker")
        broker.client_file.write_text(f"bootstrap.servers={broker.plain_address}\n")
        began = time.monotonic()
        with running(
            [*ackmark, "cluster", f"{name}/data", "--brokers=1", f"--port={port}"], log
        ) as node:
            while "ready" not in log.read_text():
                check_starting(node, log, began)
            yield broker


@contextmanager
def kafka_with_tls(jars: Path, port: int) -> Iterator[Broker]:
    """It listens on three ports from `port` on."""
    plain, secure, voter = (f"127.0.0.1:{port + index}" for index in range(3))
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        broker = Broker(Path(name), plain)
        key, certificate, file, log = (
            Path(name, it) for it in ("key", "certificate", "server", "broker")
        )
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=broker"
        request += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        execute("openssl", *request.split(), "-keyout", key, "-out", certificate)
        key.write_text(key.read_text() + certificate.read_text())
        file.write_text(f"""
            node.id=1
            process.roles=broker,controller
            log.dirs={name}/data
            listeners=PLAINTEXT://{plain},SSL://{secure},QUORUM://{voter}
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,QUORUM:PLAINTEXT
            controller.listener.names=QUORUM
            controller.quorum.voters=1@{voter}
            log.segment.delete.delay.ms=0
            ssl.keystore.type=PEM
            ssl.keystore.location={key}
        """)
        broker.client_file.write_text(f"""
            bootstrap.servers={secure}
            security.protocol=SSL
            ssl.truststore.type=PEM
            ssl.truststore.location={certificate}
        """)
        java = ["java", "-Xms512m", "-Xmx512m", "-cp", str(jars / "*")]
        execute(
            *java, "kafka.tools.StorageTool", "format", "-t", "YWNrbWFyay1kcml2ZS0wMQ", "-c", file
        )
        began = time.monotonic()
        with running([*java, "kafka.Kafka", str(file)], log) as node:
            while subprocess.run(
                ["kcat", "-b", plain, "-L"], capture_output=True, check=False
            ).returncode:
                check_starting(node, log, began)
            yield broker
