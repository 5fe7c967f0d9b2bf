#!/usr/bin/env python3
"""Records the fixtures of tests/suite/releases.rs with a release's binary. Needs kcat and Java.

To record a release, run this at its commit, then add it to the lists of releases in that test:

    make build kafka
    release=$(git rev-parse --short=7 HEAD)
    scripts/releases/record_release.py target/release/ackmark "$release"
    PIN_WITH=$PWD/target/release/ackmark scripts/test.sh --test suite pinned::

Fixtures that exist are kept, so run it again after a failure. Results name the directory in which they
were measured: choose a neutral one with DATA.
"""

import argparse
import gzip
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from program import RELEASES, ROOT, TIMEOUT_S, Program, wait_until

DURABILITY = {1: "page-cache", 2: "fsync", 3: "direct-dsync"}
# Each topic's replica assignment and record count. 300 records fill more than one segment.
TOPICS = {
    "only-1": ("1", 300),
    "only-2": ("2", 300),
    "only-3": ("3", 300),
    "replicated": ("1:2:3", 20),
    "manual": ("2:3:1", 20),
    "empty": ("3:1:2", 0),
}
RECORD_BYTES = 4000
# The rest of each broker's [log] table in the `storage-*` fixtures.
STORAGE = {
    1: '"fsync"\nlayout = "journal"',
    2: '"direct"',
    3: '"direct-dsync"\nlayout = "journal"',
}
# What `preset = "fast"` gives the brokers of the `fast-killed` fixture, with a retention limit.
FAST_REPLICA = '[replica]\nfetch_pipeline = "pipelined"\nfetch_depth = 64\n'
FAST_LOG = 'segment_preparation = "recycle"\ngroup_commit = "whole"'
FAST = {
    1: f'"page-cache"\nwrite_back = "paced"\n{FAST_LOG}',
    2: f'"fsync"\n{FAST_LOG}',
    3: f'"direct-dsync"\n{FAST_LOG}',
}
# The record counts of those fixtures' topics: retention deletes some, and the last few records
# arrive just before the brokers stop.
RETAINED_RECORDS = 1800
LAST_RECORDS = 5
# The records written in one step, so that retention frees a segment before the next one is needed.
STEP_RECORDS = 300
KAFKA_NEED = "--need=300/s --p99=2s"
VERDICT = "survey . --budget=35s --need=500/s --p99=500ms"
SURVEYS = {
    "surveys": "survey . --budget=50s",
    "verdicts": VERDICT,
    "capacities": "survey . --budget=60s --need=max --up-to=2MB/s --p99=500ms",
    "producer-verdicts": f"{VERDICT} --producer-config=producer.properties",
    "kafka-verdicts": f"survey . --budget=30s {KAFKA_NEED} --system=kafka --kafka=jars --set=level_window=200ms",
}
PRODUCER_FILE = "acks=all\nbatch.size=32768\nlinger.ms=10\ncompression.type=lz4\n"
# This budget has room for a slower controller, so that the result has a curve.
ISR_COST = "isr-cost . --budget=110s --durability=page-cache"
DRIVE = f"drive --budget=20s {KAFKA_NEED}"
# Each load has two shares, whose fixtures are NAME-0 and NAME-1.
SHARED_LOADS = {
    "own-topic-share": "--producer-config=application.log",
    "existing-topic-share": "--topic=shared",
}
APPLICATION_LOG = "ProducerConfig values:\n\tacks = -1\n\tbatch.size = 8192\n\tlinger.ms = 10\n"
# In the `superseded` fixture, the number of records on both replicas, and the number on broker 1.
COMMON_RECORDS = 20
LONGEST_RECORDS = 25

# Writes one fixture into a release's folder.
Recording = Callable[[Path], None]


def configure(folder: Path, logs: dict[int, str]) -> None:
    """Configures small segments, frequent snapshots, short sessions and each broker's log."""
    for file in folder.glob("controller-*.toml"):
        file.write_text(f'session_timeout = "3s"\nsnapshot_interval_entries = 8\n{file.read_text()}')
    for broker, settings in logs.items():
        file = folder / f"broker-{broker}.toml"
        log = f'{settings}\nsegment_bytes = "1MiB"\nmessage_bytes_max = "512KiB"'
        text = file.read_text().replace('"page-cache"', log)
        file.write_text(f'heartbeat_interval = "200ms"\n{text}')


def kcat(bootstrap: str, *arguments: str, stdin: str = "") -> str:
    command = ["kcat", "-q", "-b", bootstrap, *arguments]
    return subprocess.check_output(command, input=stdin, text=True, timeout=TIMEOUT_S)


def lines(offsets: range) -> str:
    return "".join(f"{offset:x<{RECORD_BYTES}}\n" for offset in offsets)


def fill(program: Program, bootstrap: str, topic: str, idempotent: bool) -> None:
    replicas, count = TOPICS[topic]
    create = ["topics", "--create", "--topic", topic, "--replica-assignment", replicas]
    if ":" in replicas:
        create += ["--config", "min.insync.replicas=2"]
    if topic == "manual":
        create += ["--config", "unclean.recovery.strategy=Manual"]
    program.output(*create, "--bootstrap", bootstrap)
    wait_until(topic, lambda: f'"{topic}"' in kcat(bootstrap, "-L"))
    records = lines(range(count))
    settings = ["batch.num.messages=30", "max.in.flight=1", f"enable.idempotence={int(idempotent)}"]
    kcat(bootstrap, "-P", "-t", topic, *(f"-X{setting}" for setting in settings), stdin=records)
    if kcat(bootstrap, "-C", "-e", "-t", topic) != records:
        raise SystemExit(f"{topic}: the release did not return the records written")


def record_cluster(program: Program, controllers: int, stop: str, out: Path) -> None:
    name = f"{stop}-{controllers}"
    folder = program.directory / name
    with program.cluster(name, controllers):
        pass
    configure(folder, {broker: f'"{mode}"' for broker, mode in DURABILITY.items()})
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
    pack(folder, out)


def expire_some(program: Program, bootstrap: str, topic: str, replicas: str) -> int:
    """Fills a new topic until retention has deleted segments. Returns its log start."""
    topics = ["topics", "--bootstrap", bootstrap, "--topic", topic]
    limit = "retention.bytes=1048576"
    program.output(*topics, "--create", "--replica-assignment", replicas, "--config", limit)
    wait_until(topic, lambda: f'"{topic}"' in kcat(bootstrap, "-L"))
    settings = ["-Xbatch.num.messages=30", "-Xenable.idempotence=1"]

    def start() -> int:
        return int(kcat(bootstrap, "-Q", "-t", f"{topic}:0:-2").split()[-1])

    def append(offsets: range) -> None:
        kcat(bootstrap, "-P", "-t", topic, *settings, stdin=lines(offsets))
        # Less than two segments are left.
        wait_until("retention", lambda: (offsets.stop - start()) * RECORD_BYTES < 2 << 20)

    for first in range(0, RETAINED_RECORDS, STEP_RECORDS):
        append(range(first, first + STEP_RECORDS))
    program.output(*topics, "--alter", "--config", "retention.bytes=-1")
    return start()


def record_storage(program: Program, stop: str, out: Path) -> None:
    """Records journals, recycled segments and, in `log-starts.json`, the log start offsets."""
    name = f"storage-{stop}"
    folder = program.directory / name
    with program.cluster(name):
        pass
    configure(folder, STORAGE)
    last = lines(range(RETAINED_RECORDS, RETAINED_RECORDS + LAST_RECORDS))
    with program.cluster(name) as cluster:
        bootstrap = cluster.bootstrap
        starts = {f"retained-{n}": expire_some(program, bootstrap, f"retained-{n}", str(n)) for n in STORAGE}
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda topic: kcat(bootstrap, "-P", "-t", topic, stdin=last), starts))
        if stop == "killed":
            for pid in cluster.node_pids:
                os.kill(pid, signal.SIGKILL)
    segments = folder.glob("broker-[13]/retained-*/*.log")
    value = last.split()[-1].encode()
    if stop == "killed" and any(value in segment.read_bytes() for segment in segments):
        raise SystemExit("a journal's last records were copied to segments before the kill; record again")
    if stop == "killed":
        require_stale_records(folder, 2, starts)
    (folder / "log-starts.json").write_text(json.dumps(starts))
    pack(folder, out)


def record_fast(program: Program, out: Path) -> None:
    """Kills a cluster that recycles segments in three modes, and streams to its followers."""
    folder = program.directory / "fast-killed"
    with program.cluster(folder.name):
        pass
    configure(folder, FAST)
    for file in folder.glob("broker-*.toml"):
        file.write_text(f"{file.read_text()}\n{FAST_REPLICA}")
    topics = {f"retained-{broker}": str(broker) for broker in FAST} | {"streamed": "1:2:3"}
    last = lines(range(RETAINED_RECORDS, RETAINED_RECORDS + LAST_RECORDS))
    starts = {}
    with program.cluster(folder.name) as cluster:
        for topic, replicas in topics.items():
            starts[topic] = expire_some(program, cluster.bootstrap, topic, replicas)
            kcat(cluster.bootstrap, "-P", "-t", topic, stdin=last)
        for pid in cluster.node_pids:
            os.kill(pid, signal.SIGKILL)
    for broker in FAST:
        require_stale_records(folder, broker, starts)
    (folder / "log-starts.json").write_text(json.dumps(starts))
    pack(folder, out)


def record_superseded(program: Program, out: Path) -> None:
    """Stops a cluster in which both logs of a partition missed a rebuild, and wait for its leader."""
    folder = program.directory / "superseded"
    with program.cluster(folder.name, brokers=5):
        pass
    configure(folder, dict.fromkeys(range(1, 6), '"fsync"'))
    nodes = {file.stem: ExitStack() for file in folder.glob("*.toml")}
    controller, majority = "controller-100", ["broker-3", "broker-4", "broker-5"]

    def start(*names: str) -> None:
        for name in names:
            role = name.partition("-")[0]
            nodes[name].enter_context(program.background(role, "--config", folder / f"{name}.toml"))

    def stop(*names: str) -> None:
        for name in names:
            nodes[name].close()

    def address(name: str) -> str:
        return str(re.findall(r'listen = "(.*)"', (folder / f"{name}.toml").read_text())[0])

    def create(topic: str, replicas: str) -> None:
        settings = ["--replica-assignment", replicas, "--config", "min.insync.replicas=1"]
        program.output("topics", "--create", "--topic", topic, *settings, "--bootstrap", first)
        wait_until(topic, lambda: f'"{topic}"' in kcat(first, "-L"))

    first = address("broker-1")
    try:
        start(*nodes)
        program.await_unfenced(first, 5)
        create("others", "3,4,5")
        create("waiting", "1:2")
        kcat(first, "-P", "-t", "waiting", stdin=lines(range(COMMON_RECORDS)))
        # The controller is rebuilt from the majority's copy, which lacks all that follows.
        stop(*majority)
        create("later", "2")
        stop("broker-2")
        kcat(first, "-P", "-t", "waiting", stdin=lines(range(COMMON_RECORDS, LONGEST_RECORDS)))
        stop("broker-1", controller)
        shutil.rmtree(folder / controller)
        (folder / controller).mkdir()
        shutil.copy(folder / "broker-5/metadata-copy", folder / controller)
        start(*majority, controller)
        program.await_unfenced(address("broker-5"), 3)
        # The partition gets no leader unless both its replicas run at once.
        for name in ("broker-1", "broker-2"):
            start(name)
            wait_until(f"the mark of {name}", (folder / name / "waiting-0/superseded").exists)
            program.await_unfenced(address(name), 4)
            stop(name)
    finally:
        stop(*sorted(nodes))
    if len(list(folder.glob("*/waiting-0/superseded"))) != 2:
        raise SystemExit("a log was elected or set aside before the stop; record again")
    pack(folder, out)


def require_stale_records(folder: Path, broker: int, starts: dict[str, int]) -> None:
    active = max(folder.glob(f"broker-{broker}/retained-{broker}-0/*.log"))
    oldest = min(map(int, re.findall(rb"(\d+)x{3990}", active.read_bytes())))
    if oldest >= starts[f"retained-{broker}"]:
        raise SystemExit(f"{active} holds no stale records of a recycled file; record again")


def record_survey(program: Program, name: str, command: str, out: Path, kind: str = "survey") -> None:
    """Keeps the files needed to load a survey or an `isr-cost` run, whose folder becomes `KIND/stored`."""
    ended = program.run(*command.split(), "--out", name)
    folder = program.directory / name
    record = next(folder.glob(f"*/*/{kind}.json"), None)
    if record is None:
        raise SystemExit(f"{name} stored nothing\n{ended.stderr}")
    files = {Path(f"{kind}/stored/{kind}.json"): record.read_bytes()}
    for result in folder.glob("*/*/result.json"):
        files[result.relative_to(folder).with_suffix(".json.gz")] = gzip.compress(result.read_bytes())
    for path, contents in files.items():
        (out / name / path).parent.mkdir(parents=True)
        (out / name / path).write_bytes(contents)


def record_drive(program: Program, out: Path) -> None:
    with program.background("peer", "--kafka=jars") as peer:
        for line in peer.stdout or []:
            if ready := re.search(r"--bootstrap (\S+);", line):
                return record_survey(program, "cluster-verdicts", f"{DRIVE} --bootstrap={ready[1]}", out)
    raise SystemExit("Kafka did not start")


def record_shares(program: Program, out: Path) -> None:
    with program.cluster("shares") as cluster:
        bootstrap = f"--bootstrap={cluster.bootstrap}"
        program.output("topics", "--create", "--topic=shared", "--replica-assignment=1:2,2:3,3:1", bootstrap)
        wait_until("the topic", lambda: '"shared"' in kcat(cluster.bootstrap, "-L"))
        start = datetime.now(UTC) + timedelta(seconds=10)
        drive = f"drive --budget=16s --need=60/s --start-at={start:%Y-%m-%dT%H:%M:%SZ} {bootstrap}"
        commands = {
            f"{name}-{index}": f"{drive} {flags} --share={index}/2"
            for name, flags in SHARED_LOADS.items()
            for index in range(2)
        }
        with ThreadPoolExecutor(len(commands)) as pool:
            list(pool.map(lambda name: record_survey(program, name, commands[name], out), commands))


def record_result(program: Program, out: Path) -> None:
    result = program.measure()
    (out / "result.json.gz").write_bytes(gzip.compress((result / "result.json").read_bytes()))
    program.output("trend", result, f"--history={out}", f"--commit={out.name}", "--allow=debug-build")


def record_workloads(program: Program, out: Path) -> None:
    names = [line.split()[0] for line in program.output("workloads").splitlines()]
    texts = {name: program.output("workloads", name) for name in names}
    (out / "workloads.json.gz").write_bytes(gzip.compress(json.dumps(texts).encode()))


def stages(program: Program) -> list[dict[str, Recording]]:
    """Returns each stage's recordings by fixture name. They mostly wait, so they run at once."""
    clusters: dict[str, Recording] = {"fast-killed.tar.gz": partial(record_fast, program)}
    for stop in ("killed", "stopped"):
        clusters[f"storage-{stop}.tar.gz"] = partial(record_storage, program, stop)
        for controllers in (1, 3):
            clusters[f"{stop}-{controllers}.tar.gz"] = partial(record_cluster, program, controllers, stop)

    def survey(name: str) -> dict[str, Recording]:
        return {name: partial(record_survey, program, name, SURVEYS[name])}

    return [
        {"workloads.json.gz": partial(record_workloads, program)},
        {"release.jsonl": partial(record_result, program)},
        clusters | survey("verdicts"),
        survey("kafka-verdicts") | {"cluster-verdicts": partial(record_drive, program)},
        survey("capacities") | survey("producer-verdicts"),
        survey("surveys"),
        {"isr-costs": partial(record_survey, program, "isr-costs", ISR_COST, kind="isr-cost")},
        {
            "superseded.tar.gz": partial(record_superseded, program),
            "own-topic-share-0": partial(record_shares, program),
        },
    ]


def pack(folder: Path, out: Path) -> None:
    for output in folder.glob("*.log"):
        output.unlink()
    options = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
    archive = subprocess.check_output(["tar", "-c", *options, "-C", str(folder), "."])
    (out / f"{folder.name}.tar.gz").write_bytes(gzip.compress(archive))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("binary", type=Path)
    parser.add_argument("release", help="its abbreviated commit")
    parser.add_argument("--kafka", type=Path, default=ROOT / "target/kafka", help="Apache Kafka's jars")
    arguments = parser.parse_args()
    out = RELEASES / arguments.release
    out.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=os.environ.get("DATA", ROOT / "target")) as scratch:
        program = Program(arguments.binary.resolve(), Path(scratch).resolve())
        (program.directory / "jars").symlink_to(arguments.kafka.resolve())
        (program.directory / "producer.properties").write_text(PRODUCER_FILE)
        (program.directory / "application.log").write_text(APPLICATION_LOG)
        ended: dict[str, Future[None]] = {}
        for stage in stages(program):
            with ThreadPoolExecutor(len(stage)) as pool:
                ended |= {name: pool.submit(stage[name], out) for name in stage if not (out / name).exists()}
    if errors := [f"{name}: {job.exception()}" for name, job in ended.items() if job.exception()]:
        raise SystemExit("\n".join(errors))


if __name__ == "__main__":
    main()
