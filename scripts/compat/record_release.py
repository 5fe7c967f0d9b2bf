#!/usr/bin/env python3
"""Has a release's binary write the fixtures that tests/suite/releases.rs opens. Needs kcat."""

import argparse
import gzip
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from program import RELEASES, ROOT, TIMEOUT_S, Program, wait_until

DURABILITY = {1: "page-cache", 2: "fsync", 3: "direct-dsync"}
# Replica assignment and record count. 300 records fill more than one segment.
TOPICS = {
    "only-1": ("1", 300),
    "only-2": ("2", 300),
    "only-3": ("3", 300),
    "replicated": ("1:2:3", 20),
    "manual": ("2:3:1", 20),
    "empty": ("3:1:2", 0),
}
RECORD_BYTES = 4000


def configure(folder: Path) -> None:
    """Small segments, frequent snapshots, short sessions and a durability mode per broker."""
    for file in folder.glob("controller-*.toml"):
        file.write_text(f'session_timeout = "3s"\nsnapshot_interval_entries = 8\n{file.read_text()}')
    for broker, mode in DURABILITY.items():
        file = folder / f"broker-{broker}.toml"
        log = f'"{mode}"\nsegment_bytes = "1MiB"\nmessage_bytes_max = "512KiB"'
        text = file.read_text().replace('"page-cache"', log)
        file.write_text(f'heartbeat_interval = "200ms"\n{text}')


def kcat(bootstrap: str, *arguments: str, stdin: str = "") -> str:
    command = ["kcat", "-q", "-b", bootstrap, *arguments]
    return subprocess.check_output(command, input=stdin, text=True, timeout=TIMEOUT_S)


def fill(program: Program, bootstrap: str, topic: str, idempotent: bool) -> None:
    replicas, count = TOPICS[topic]
    create = ["topics", "--create", "--topic", topic, "--replica-assignment", replicas]
    if ":" in replicas:
        create += ["--config", "min.insync.replicas=2"]
    if topic == "manual":
        create += ["--config", "unclean.recovery.strategy=Manual"]
    program.output(*create, "--bootstrap", bootstrap)
    wait_until(topic, lambda: f'"{topic}"' in kcat(bootstrap, "-L"))
    records = "".join(f"{index:x<{RECORD_BYTES}}\n" for index in range(count))
    settings = ["batch.num.messages=30", "max.in.flight=1", f"enable.idempotence={int(idempotent)}"]
    kcat(bootstrap, "-P", "-t", topic, *(f"-X{setting}" for setting in settings), stdin=records)
    if kcat(bootstrap, "-C", "-e", "-t", topic) != records:
        raise SystemExit(f"{topic}: the release did not return the records written")


def record_cluster(program: Program, controllers: int, stop: str, out: Path) -> None:
    name = f"{stop}-{controllers}"
    folder = program.directory / name
    with program.cluster(name, controllers):
        pass
    configure(folder)
    # Consumer groups and idempotent producers arrived in the same release.
    has_groups = program.run("groups", "--help").returncode == 0
    with program.cluster(name) as cluster:
        for topic in TOPICS:
            fill(program, cluster.bootstrap, topic, idempotent=has_groups)
        if has_groups:
            kcat(cluster.bootstrap, "-Xauto.offset.reset=earliest", "-e", "-Greaders", "replicated")
        if stop == "killed":
            for pid in cluster.node_pids:
                os.kill(pid, signal.SIGKILL)
    for output in folder.glob("*.log"):
        output.unlink()
    options = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
    archive = subprocess.check_output(["tar", "-c", *options, "-C", str(folder), "."])
    (out / f"{name}.tar.gz").write_bytes(gzip.compress(archive))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("release", help="its abbreviated commit")
    arguments = parser.parse_args()
    out = RELEASES / arguments.release
    if (out / "release.jsonl").exists():
        parser.error(f"{out}: already recorded")
    out.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=os.environ.get("DATA", ROOT / "target")) as scratch:
        program = Program(arguments.binary.resolve(), Path(scratch).resolve())
        for controllers in (1, 3):
            for stop in ("stopped", "killed"):
                record_cluster(program, controllers, stop, out)
        result = program.measure()
        (out / "result.json.gz").write_bytes(gzip.compress((result / "result.json").read_bytes()))
        program.output("trend", result, "--history", out, "--commit", arguments.release)


if __name__ == "__main__":
    main()
