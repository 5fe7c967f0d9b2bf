"""One Apache Kafka broker on loopback, whose clients need TLS and SASL."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from processes import LOOPBACK, certify, free_ports, output, server

CLUSTER_ID = "YWNrbWFyay1pbWFnZS0wMQ"
MECHANISM = "SCRAM-SHA-512"
MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
DATA = Path("kafka-data")
LOGIN = Path("login")


def write_properties(file: Path, properties: dict[str, object]) -> None:
    file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))


def write_login(port: int, password: str) -> None:
    """Its trust store is PKCS #12, which is Java's default format."""
    LOGIN.mkdir()
    store = LOGIN / "truststore.p12"
    keytool = ["keytool", "-importcert", "-noprompt", "-file", "broker.pem"]
    output(*keytool, "-storetype", "PKCS12", "-keystore", store, "-storepass", password)
    write_properties(
        LOGIN / "ackmark.properties",
        {
            "bootstrap.servers": f"{LOOPBACK}:{port}",
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": MECHANISM,
            "sasl.jaas.config": f'{MODULE} username="ackmark" password="{password}";',
            "ssl.truststore.location": store.name,
            "ssl.truststore.password": password,
        },
    )


def partitions() -> list[Path]:
    """The logs of ackmark's topics. Kafka renames those that it is about to remove."""
    return [it for it in DATA.glob("ackmark-*") if not it.name.endswith("-delete")]


def loaded_partitions() -> list[Path]:
    return [it for it in partitions() if any(log.stat().st_size for log in it.glob("*.log"))]


@contextmanager
def running(jars: Path) -> Iterator[None]:
    """Writes a client's files to `LOGIN`. The broker may not be ready yet."""
    ports = dict(zip(("SASL_SSL", "PLAINTEXT", "CONTROLLER"), free_ports(3), strict=True))
    password = secrets.token_hex()
    certify("broker")
    Path("keystore.pem").write_text(Path("broker.key").read_text() + Path("broker.pem").read_text())
    write_login(ports["SASL_SSL"], password)
    write_properties(
        Path("server.properties"),
        {
            "node.id": 1,
            "process.roles": "broker,controller",
            "log.dirs": DATA,
            "listeners": ",".join(f"{name}://{LOOPBACK}:{port}" for name, port in ports.items()),
            "listener.security.protocol.map": (
                "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
            ),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{LOOPBACK}:{ports['CONTROLLER']}",
            "sasl.enabled.mechanisms": MECHANISM,
            f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config": f"{MODULE};",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "keystore.pem",
        },
    )
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{jars}/*"]
    user = f"--add-scram={MECHANISM}=[name=ackmark,password={password}]"
    storage_tool = ["kafka.tools.StorageTool", "format", "--config=server.properties"]
    output(*java, *storage_tool, f"--cluster-id={CLUSTER_ID}", user)
    with server(*java, "kafka.Kafka", "server.properties"):
        yield
