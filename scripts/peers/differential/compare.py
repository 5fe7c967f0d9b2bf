"""Sends the same requests to ackmark and to Apache Kafka and compares the responses.

Every scenario runs at the oldest and at the newest version of each API that
docs/reference/kafka-api.md lists. The test fails on a difference that intended.json does not list,
on a listed difference that no longer occurs, on an API that no scenario uses, and on an API key
that Kafka knows under another name or not at all.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import admin_scenarios
import data_scenarios
import group_scenarios
from codec import Message, load_schemas, version_range
from session import CONTROLLER, Nodes, Session

PAGE = Path(__file__).parents[3] / "docs/reference/kafka-api.md"
INTENDED = Path(__file__).with_name("intended.json")
SCENARIOS = admin_scenarios.SCENARIOS + data_scenarios.SCENARIOS + group_scenarios.SCENARIOS


@contextmanager
def cluster(*command: str) -> Iterator[Nodes]:
    """Runs a cluster on loopback; yields the address of each node."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        try:
            nodes = {}
            for line in child.stdout or []:
                if node := re.match(r"(?:broker-(\d+)|controller\S*) +(\S+):(\d+)", line):
                    nodes[int(node[1] or CONTROLLER)] = (node[2], int(node[3]))
                if line.startswith("ready:"):
                    yield nodes
                    return
            sys.exit(f"{' '.join(command)} ended with status {child.wait()}")
        finally:
            child.terminate()


def misnamed_keys(schemas: dict[str, Message]) -> list[str]:
    """The advertised API keys that mean something else to Kafka."""
    kafka = {schema["apiKey"]: name for name, schema in schemas.items() if name.endswith("Request")}
    rows = re.findall(r"(?m)^\| (\w+) \| (\d+) \|", PAGE.read_text("utf-8"))
    return [
        f"API key {key}: ackmark {api}Request, Kafka {kafka.get(int(key), 'none')}"
        for api, key in rows
        if kafka.get(int(key)) != api + "Request"
    ]


def shared_versions(schemas: dict[str, Message]) -> dict[str, list[int]]:
    """The versions of each API that both systems have."""
    shared = {}
    rows = re.findall(r"(?m)^\| (\w+) \| \d+ \|\D+(\d+)(?: to (\d+))?", PAGE.read_text("utf-8"))
    for api, oldest, newest in rows:
        if schema := schemas.get(api + "Request"):
            valid = version_range(schema["validVersions"])
            shared[api] = [v for v in valid if int(oldest) <= v <= int(newest or oldest)]
    return shared


def run_scenarios(nodes: Nodes, schemas: dict[str, Message], is_kafka: bool) -> Message:
    """Responses by "API/case/oldest" and "API/case/newest"."""
    responses = {}
    for age, index in [("oldest", 0), ("newest", -1)]:
        versions = {api: shared[index] for api, shared in shared_versions(schemas).items()}
        found: Message = {}
        for scenario in SCENARIOS:
            prefix = f"{scenario.__name__}-{age}-"
            with closing(Session(nodes, schemas, versions, prefix, is_kafka)) as session:
                session.responses = found
                scenario(session)
        if unused := versions.keys() - {key.split("/")[0] for key in found}:
            sys.exit(f"no scenario sends {', '.join(sorted(unused))}")
        responses.update({f"{key}/{age}": value for key, value in found.items()})
    return responses


def run_ackmark(ackmark: str, data: str, schemas: dict[str, Message]) -> Message:
    command = [ackmark, "cluster", f"{data}/own", "--port", "0"]
    # The first start writes the node files.
    with cluster(*command):
        for file in Path(data, "own").glob("broker-*.toml"):
            settings = '[group]\nreconcile = true\ninitial_rebalance_delay = "0s"\n'
            file.write_text(file.read_text() + settings)
    with cluster(*command) as nodes:
        return run_scenarios(nodes, schemas, is_kafka=False)


def differences(path: str, own: Any, kafka: Any) -> Iterator[tuple[str, str]]:
    if isinstance(own, dict) and isinstance(kafka, dict):
        for key in sorted(own.keys() | kafka.keys()):
            inner = f"{path}/{key}".lstrip("/")
            yield from differences(inner, own.get(key, "absent"), kafka.get(key, "absent"))
    elif own != kafka:
        yield path, f"ackmark {own!r:.120}, Kafka {kafka!r:.120}"


def intended() -> list[str]:
    """The patterns (API/case/version/field) of the differences that the page lists.

    A subject without patterns is a difference that no scenario covers.
    """
    section = PAGE.read_text("utf-8").partition("## Intended differences")[2].split("\n## ")[0]
    subjects = re.findall(r"(?m)^\| (.+?) \|", section)[1:]
    patterns: dict[str, list[str]] = json.loads(INTENDED.read_text("utf-8"))
    if unmatched := set(subjects) ^ set(patterns):
        raise SystemExit(f"in only one of {PAGE.name} and {INTENDED.name}: {sorted(unmatched)}")
    return [pattern for subject in subjects for pattern in patterns[subject]]


def report(own: Message, kafka: Message) -> bool:
    """Prints what is wrong and returns whether nothing is."""
    found, patterns = dict(differences("", own, kafka)), intended()
    unlisted = [path for path in found if not any(fnmatchcase(path, one) for one in patterns)]
    stale = [one for one in patterns if not any(fnmatchcase(path, one) for path in found)]
    for path in unlisted:
        print(f"{path}: {found[path]}")
    for pattern in stale:
        print(f"{INTENDED.name} lists {pattern}, which does not differ")
    print(f"{len(own)} responses compared: {len(unlisted)} unintended differences")
    return not unlisted and not stale


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ackmark", default="target/release/ackmark", help="the program")
    parser.add_argument("--kafka", default="target/kafka", help="the directory of Kafka's jars")
    parser.add_argument("--data", default=".", help="where the clusters keep their data")
    parser.add_argument(
        "--recording", type=Path, help="Kafka's responses: read if the file exists, else written"
    )
    args = parser.parse_args()
    schemas = load_schemas(Path(args.kafka))
    if misnamed := misnamed_keys(schemas):
        sys.exit("\n".join(misnamed))
    with tempfile.TemporaryDirectory(dir=args.data, prefix="ackmark-peers-") as data:
        own = run_ackmark(args.ackmark, data, schemas)
        if args.recording and args.recording.exists():
            kafka = json.loads(args.recording.read_text())
        else:
            with cluster(args.ackmark, "peer", "--data", data, "--kafka", args.kafka) as nodes:
                kafka = run_scenarios(nodes, schemas, is_kafka=True)
            if args.recording:
                args.recording.write_text(json.dumps(kafka, indent=1))
    sys.exit(not report(own, kafka))


if __name__ == "__main__":
    main()
