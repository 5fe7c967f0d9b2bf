"""A SeaweedFS server on loopback, with one bucket, for the length of a run."""

import os
import secrets
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

HOST = "127.0.0.1"
BUCKET = "ackmark"
START_SECONDS = 60
SERVICES = ("master", "volume", "filer", "s3")


def free_ports() -> dict[str, int]:
    """A port for each listener, by its flag."""
    flags = [f"{service}.port{kind}" for service in SERVICES for kind in ("", ".grpc")]
    with ExitStack() as held:
        listeners = {flag: held.enter_context(socket.create_server((HOST, 0))) for flag in flags}
        return {flag: listener.getsockname()[1] for flag, listener in listeners.items()}


def arguments(ports: dict[str, int]) -> list[str]:
    return [
        "server",
        "-s3",
        "-dir=.",
        f"-ip={HOST}",
        f"-ip.bind={HOST}",
        "-master.telemetry=false",
        "-master.peers=none",
        "-master.volumeSizeLimitMB=256",
        "-volume.max=32",
        "-s3.port.iceberg=0",
        "-s3.localSocket=s3.sock",
        "-filer.localSocket=filer.sock",
        *(f"-{flag}={port}" for flag, port in ports.items()),
    ]


def status(port: int, method: str, path: str, body: bytes | None = None) -> int | None:
    try:
        with closing(HTTPConnection(HOST, port, timeout=30)) as connection:
            connection.request(method, path, body)
            return connection.getresponse().status
    except OSError:
        return None


def is_ready(ports: dict[str, int]) -> bool:
    """Creates the bucket and its volumes. A new master delays that, and writes, by about 15 s."""
    return (
        status(ports["s3.port"], "GET", "/status") == 200
        and status(ports["master.port"], "GET", f"/vol/grow?collection={BUCKET}&count=7") == 200
        and status(ports["filer.port"], "PUT", f"/buckets/{BUCKET}/ready", bytes(4096)) == 201
    )


@contextmanager
def server(weed: Path, data: Path) -> Iterator[tuple[str, dict[str, str]]]:
    """Yields the value for `cluster.buckets` and the environment of a client."""
    ports = free_ports()
    with tempfile.TemporaryDirectory(prefix="ackmark-run-s3-", dir=data.resolve()) as folder:
        # The user's credentials, endpoints and proxies apply to neither side.
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": folder,
            "AWS_ACCESS_KEY_ID": secrets.token_hex(10),
            "AWS_SECRET_ACCESS_KEY": secrets.token_hex(20),
        }
        command = [str(weed.resolve()), "-logdir=.", *arguments(ports)]
        log = Path(folder, "server.log")
        with log.open("w") as out:
            process = subprocess.Popen(command, cwd=folder, env=environment, stdout=out, stderr=out)
        try:
            deadline = time.monotonic() + START_SECONDS
            while not is_ready(ports):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise OSError(f"{weed} did not start:\n{log.read_text()[-2000:]}")
                time.sleep(0.2)
            yield f"s3://{BUCKET}/wal?endpoint=http://{HOST}:{ports['s3.port']}", environment
        finally:
            process.kill()
            process.wait()
            # No flag moves these sockets.
            for service in SERVICES:
                port = ports[f"{service}.port.grpc"]
                Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)
