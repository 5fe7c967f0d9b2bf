#!/usr/bin/env python3
"""Checks that a binary offers every name in fixtures/releases/*/interface.txt.

The names are commands, flags, exit statuses, make targets, configuration keys, metrics, JSON fields
and Kafka API versions. New names pass; a missing one fails. Flags keep their values and defaults,
but the wording of the help may change.
"""

import argparse
import http.client
import json
import re
import socket
import struct
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

from program import RELEASES, ROOT, TIMEOUT_S, WORKLOAD, Program, free_ports, wait_until

SAMPLE_RESULT = ROOT / "fixtures/results/v1/paced.json"
ADMIN_COMMANDS = [
    "topics --create --topic t --replication-factor 3",
    "topics --describe --topic t",
    "topics --alter --topic t --config min.insync.replicas=2",
    "elect-leaders --election-type preferred --topic t --partition 0",
    "brokers",
    "quorum",
    "topics --delete --topic t",
]
INVALID_COMMANDS = ["absent", "run absent.toml", "report absent", "broker --config absent"]
# Ends a name whose children this machine cannot show, such as the fields of an unknown device.
UNAVAILABLE = " unavailable"
# Names that be93aa37 withdrew. It serves API key 93, but no longer lists it in ApiVersions.
WITHDRAWN = {release: {"api 93 v0"} for release in ("1722c1f", "e2c5aed", "ce0d03a")}
# The values that a default in words can name: quantities, flags, client libraries and modes.
VALUE_IN_WORDS = re.compile(r"\d[\w%]*|--[\w-]+|\b(?:java|librdkafka|page-cache|fsync)\b")
NUMERALS = {"one": "1", "two": "2", "three": "3"}


def command_line(program: Program) -> Iterator[str]:
    commands = re.findall(r"^  ([a-z][a-z-]+)(?:  |$)", program.output("-h"), re.MULTILINE)
    for command in set(commands) - {"help"}:
        yield f"command {command}"
        options = re.split(r"^ {2,6}(?=-)", program.output(command, "-h"), flags=re.MULTILINE)
        for option in (" ".join(text.split()) for text in options[1:]):
            flags = re.findall(r"(?:^|(?<=^-\w, )|alias: |aliases: )(--?[\w-]+)", option)
            yield from (f"flag {command} {flag}" for flag in flags)
            for default in re.findall(r"\[default: ([^]]*)", option):
                yield f"flag {command} {flags[0]} default {default}"
            for values in re.findall(r"\[possible values: ([^]]*)", option):
                yield from (f"flag {command} {flags[0]}={value}" for value in values.split(", "))
    for command in INVALID_COMMANDS:
        yield f"exit {program.run(*command.split()).returncode} {command}"


def schema_names(path: str, node: Any, definitions: dict[str, Any]) -> Iterator[str]:
    """Property paths and enumerated values of a JSON schema."""
    if not isinstance(node, dict):
        return
    for value in node.get("enum", [node["const"]] if "const" in node else []):
        if isinstance(value, str):
            yield f"{path}={value}"
    for key, child in node.get("properties", {}).items():
        yield f"{path}.{key}"
        yield from schema_names(f"{path}.{key}", child, definitions)
    nested = [node.get("items"), node.get("additionalProperties")]
    nested += [child for kind in ("anyOf", "oneOf", "allOf") for child in node.get(kind, [])]
    nested.append(definitions.get(node.get("$ref", "").rpartition("/")[2]))
    for child in nested:
        yield from schema_names(path, child, definitions)


def schemas(program: Program) -> Iterator[str]:
    subjects = [("key", "workload"), ("json", "result")]
    # Releases up to 656da782 have no schema of surveys.
    if "survey" in program.output("schema", "--help"):
        subjects.append(("json", "survey"))
    for kind, name in subjects:
        schema = json.loads(program.output("schema", name))
        yield from schema_names(f"{kind} {name}", schema, schema.get("definitions", {}))


def node_keys(program: Program, role: str, table: str = "") -> Iterator[str]:
    """The keys that the error for an unknown key lists."""
    (program.directory / "node.toml").write_text(f"{table}absent = 1\n")
    message = program.run(role, "--config", "node.toml").stderr
    for key in re.findall(r"\w+", message.partition("allowed here:")[2]):
        yield f"key {role}.{table}{key}"
        if not table:
            yield from node_keys(program, role, f"{key}.")


def fields(path: str, value: object) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from fields(path, item)
    elif isinstance(value, dict):
        for key, child in value.items():
            yield f"{path}.{key}"
            yield from fields(f"{path}.{key}", child)
    is_refused = isinstance(value, dict) and value.get("available") is False
    if ".environment." in path and (is_refused or value in (None, "unknown", [])):
        yield path + UNAVAILABLE


def series(exposition: str) -> Iterator[str]:
    for name, labels in re.findall(r"^(\w+)(.*)", exposition, re.MULTILINE):
        yield f"metric {name}"
        yield from (f"metric {name} {label}" for label in re.findall(r'[{,](\w+)="', labels))


def results(program: Program) -> Iterator[str]:
    folder = program.measure()
    yield from (f"file {file.name}" for file in folder.iterdir())
    result = json.loads((folder / "result.json").read_text())
    # The schema leaves the contents of these two open.
    yield from fields("json result", {key: result[key] for key in ("environment", "workload")})
    commands: list[list[str | Path]] = [
        ["compare", SAMPLE_RESULT, SAMPLE_RESULT],
        ["gate", "--baseline", SAMPLE_RESULT, SAMPLE_RESULT],
    ]
    for command in commands:
        yield from fields(f"json {command[0]}", json.loads(program.run(*command, "--json").stdout))
    exports = ["--export=prometheus=export.prom", "--export=csv=export.csv"]
    program.output("trend", SAMPLE_RESULT, "--history=history", "--commit=c", *exports)
    for history in program.directory.glob("history/*.jsonl"):
        yield from fields("json history", json.loads(history.read_text()))
    yield from series((program.directory / "export.prom").read_text())
    header = (program.directory / "export.csv").read_text().splitlines()[0]
    yield from (f"csv {index:02} {column}" for index, column in enumerate(header.split(",")))


def scrape(port: int) -> str:
    """Empty while the process is not serving."""
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as server:
            server.request("GET", "/metrics")
            return server.getresponse().read().decode()
    except (OSError, http.client.HTTPException):
        return ""


def scrape_until(port: int, text: str) -> Iterator[str]:
    exposition = ""

    def is_complete() -> bool:
        nonlocal exposition
        exposition = scrape(port)
        return text in exposition

    wait_until(f"{text} on port {port}", is_complete)
    return series(exposition)


def metrics(program: Program) -> Iterator[str]:
    """Scrapes the driver, the controller and the brokers of a run under load."""
    (program.directory / "long.toml").write_text(WORKLOAD.read_text().replace("500ms", "60s"))
    driver, *nodes = free_ports(5)
    with program.background("run", "long.toml", f"--metrics-listen=127.0.0.1:{driver}"):
        for text in ("latency_seconds{", "partition="):
            yield from scrape_until(driver, text)
        for port in nodes:
            yield from scrape_until(port, "ackmark_")


def api_versions(bootstrap: str) -> Iterator[str]:
    host, _, port = bootstrap.rpartition(":")
    request = struct.pack(">hhih", 18, 0, 1, 0)  # ApiVersions v0, empty client id
    with socket.create_connection((host, int(port)), TIMEOUT_S) as broker:
        broker.sendall(struct.pack(">i", len(request)) + request)
        with broker.makefile("rb") as response:
            _length, _correlation_id, _error, count = struct.unpack(">iihi", response.read(14))
            for key, oldest, newest in struct.iter_unpack(">hhh", response.read(6 * count)):
                yield from (f"api {key} v{version}" for version in range(oldest, newest + 1))
    # A flexible header, then a request for all topics.
    request = struct.pack(">hhih", 93, 0, 1, 0) + bytes(3)
    with socket.create_connection((host, int(port)), TIMEOUT_S) as broker:
        broker.sendall(struct.pack(">i", len(request)) + request)
        if broker.recv(4):
            yield "unlisted api 93 v0"


def cluster(program: Program) -> Iterator[str]:
    with program.cluster("cluster") as running:
        yield from api_versions(running.bootstrap)
        common = ["--json", "--bootstrap", running.bootstrap]
        describe = ["topics", "--describe", *common]
        unknown = program.run("topics", "--create", "--topic=u", "--config=absent=1", *common)
        allowed = (unknown.stdout + unknown.stderr).partition("allowed are")[2]
        yield from (f"key topic.{key}" for key in re.findall(r"\w+(?:\.\w+)+", allowed))
        for words in map(str.split, ADMIN_COMMANDS):
            name = " ".join(words[: 2 if words[0] == "topics" else 1])
            yield from fields(f"json {name}", json.loads(program.output(*words, *common)))
            if "--create" in words:
                wait_until("the topic", lambda: '"isr"' in program.output(*describe))


def collect(program: Program, makefile: Path) -> set[str]:
    targets = re.findall(r"^([\w%-]+):", makefile.read_text(), re.MULTILINE)
    names = {f"make {target}" for target in targets}
    names.update(node_keys(program, "broker"), node_keys(program, "controller"))
    for part in (command_line, schemas, results, metrics, cluster):
        names.update(part(program))
    return names


def without_wording(names: Iterable[str]) -> set[str]:
    """Replaces each default in words, such as "250GB for each device", by the values that it names.

    A default of one word is itself a value, and is kept like every other name.
    """
    kept = set()
    for name in names:
        described = re.fullmatch(r"(flag \S+ \S+ default) (.* .*)", name)
        if described is None:
            kept.add(name)
            continue
        subject, words = described.groups()
        text = " ".join(NUMERALS.get(word, word) for word in words.split())
        kept.add(f"{subject} in words")
        kept.update(f"{subject} naming {value}" for value in VALUE_IN_WORDS.findall(text))
    return kept


def released_names(snapshot: Path) -> set[str]:
    return without_wording(snapshot.read_text().splitlines())


def check(offered: set[str]) -> None:
    names = without_wording(offered)
    hidden = tuple(name.replace(UNAVAILABLE, ".") for name in names if name.endswith(UNAVAILABLE))
    snapshots = sorted(RELEASES.glob("*/interface.txt"))
    errors = [] if snapshots else [f"{RELEASES}: no snapshots"]
    for snapshot in snapshots:
        release, expected = snapshot.parent.name, released_names(snapshot)
        withdrawn = WITHDRAWN.get(release, set())
        for name in sorted(withdrawn):
            print(f"{release}: withdrawn by be93aa37: {name}")
        missing = expected - names - withdrawn
        skipped = {name for name in missing if name.startswith(hidden)}
        if skipped:
            print(f"SKIPPED: this machine has no value for {len(skipped)} environment fields")
        errors += [f"{release}: missing: {name}" for name in sorted(missing - skipped)]
        print(f"{release}: {len(expected & names)} of {len(expected)} names present")
    if errors:
        raise SystemExit("\n".join(errors))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--list", action="store_true", help="print a snapshot instead of checking")
    parser.add_argument("--makefile", type=Path, default=ROOT / "Makefile")
    parser.add_argument("--data", type=Path, default=ROOT / "target", help="scratch directory")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.data.resolve()) as scratch:
        names = collect(Program(arguments.binary.resolve(), Path(scratch)), arguments.makefile)
    if arguments.list:
        print("\n".join(sorted(name for name in names if not name.endswith(UNAVAILABLE))))
    else:
        check(names)


if __name__ == "__main__":
    main()
