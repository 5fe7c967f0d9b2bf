"""Runs clients that nobody here wrote against ackmark's brokers and against Apache Kafka's.

Each check of `checks.py` is a client and a feature, tried on both systems in a process of its own that
may take 90 seconds. docs/reference/clients.md holds the outcome: a check that passed there and fails now on
ackmark is an error; UPDATE_EXPECT=1 writes the page anew. Called by scripts/peers/run.sh.
"""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time

from checks import CHECKS, NotTried, System, run

PAGE = "docs/reference/clients.md"
# Ends a check that was not tried: the client is missing, or the system has no way to do it.
NOT_TRIED = 77


def create(ackmark, system):
    """The topic of each check, by ackmark's own command, which both systems understand."""
    for number in range(len(CHECKS)):
        run(ackmark, "topics", "--bootstrap", system.bootstrap, "--create", "--topic",
            system.topic(number), "--partitions", "1", "--replication-factor", "3", "--config",
            "min.insync.replicas=2")


def try_all(system, patience):
    """What became of each check, as the page says it: yes, no or not tried."""
    outcomes = []
    for number, (client, feature, _) in enumerate(CHECKS):
        place = json.dumps(list(vars(system).values()))
        child = subprocess.Popen([sys.executable, __file__, "--check", str(number), place],
                                 stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                 start_new_session=True)
        try:
            said = child.communicate(timeout=patience)[0].strip()
            outcome = {0: "yes", NOT_TRIED: "not tried"}.get(child.returncode, "no")
        except subprocess.TimeoutExpired:
            # The client's own children are in its group.
            os.killpg(child.pid, signal.SIGKILL)
            child.communicate()
            outcome, said = "no", f"no end after {patience} s"
        print(f"{system.name:<8} {outcome:<10} {client}: {feature}", flush=True)
        if outcome != "yes":
            print("    " + "\n    ".join(said.splitlines()[-3:]), flush=True)
        outcomes.append(outcome)
    return outcomes


def start(command):
    """A cluster in the foreground of `command`, once it serves: its process, where, and its words."""
    child = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    for line in child.stdout:
        found = re.match(r"ready: --bootstrap ([^;]+); (.*)", line)
        if found:
            return child, found[1], found[2]
    sys.exit(f"test-peers: {' '.join(command)} ended with status {child.wait()}")


def stop(child):
    child.send_signal(signal.SIGTERM)
    if child.wait():
        sys.exit(f"test-peers: a cluster did not stop in order: status {child.returncode}")


def passed_before():
    """The checks that the page says ackmark passes."""
    try:
        with open(PAGE, encoding="utf-8") as page:
            rows = [[part.strip() for part in line.split("|")] for line in page]
    except FileNotFoundError:
        return set()
    return {(row[1], feature) for row in rows if len(row) == 6 and row[3] == "yes"
            for feature in row[2].split("; ")}


def versions():
    from importlib.metadata import version

    kcat_version = re.search(r"librdkafka ([0-9.]+)", run("kcat", "-V"))
    return (f"kcat on librdkafka {kcat_version[1]}, confluent-kafka {version('confluent-kafka')}, "
            f"kafka-python {version('kafka-python')}, aiokafka {version('aiokafka')}, franz-go 1.22.4, "
            f"kafkajs 2.2.4")


def page(outcomes, kafka):
    alike = {}
    for (client, feature, _), own, other in zip(CHECKS, *outcomes):
        alike.setdefault((client, own, other), []).append(feature)
    rows = "".join(f"| {client} | {'; '.join(features)} | {own} | {other} |\n"
                   for (client, own, other), features in alike.items())
    return (f"# Clients that work\n\n`UPDATE_EXPECT=1 make test-peers` writes this page. It runs each "
            f"client against three of ackmark's brokers and against three brokers of {kafka}. The "
            f"clients are {versions()}, and the command-line tools of that Kafka release."
            f"\n\n| client | features | ackmark | Kafka |\n|---|---|---|---|\n{rows}")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument("--kafka", default="target/kafka")
    parser.add_argument("--data", default=".")
    parser.add_argument("--clients", default="target/peers")
    parser.add_argument("--patience", type=int, default=90)
    parser.add_argument("--only-ackmark", action="store_true",
                        help="try no clients on Kafka, where they only fill a column of the page")
    parser.add_argument("--check", nargs=2)
    arguments = parser.parse_args()
    if arguments.check:
        number, place = int(arguments.check[0]), json.loads(arguments.check[1])
        system = System(*place)
        system.own = system.topic(number)
        try:
            CHECKS[number][2](system)
        except NotTried as reason:
            print(reason, flush=True)
            os._exit(NOT_TRIED)
        except Exception as error:  # Whatever a client throws is an outcome.
            sys.exit(f"{type(error).__name__}: {error}")
        # Threads of a client that is not done must not keep the process.
        os._exit(0)
    began = time.monotonic()
    outcomes = []
    with tempfile.TemporaryDirectory(dir=arguments.data, prefix="ackmark-peers-") as data:
        own = [arguments.ackmark, "cluster", f"{data}/own", "--port", "0"]
        peer = [arguments.ackmark, "peer", "--data", data, "--kafka", arguments.kafka]
        for name, command in [("ackmark", own), ("kafka", peer)]:
            cluster, bootstrap, words = start(command)
            places = [arguments.kafka, arguments.ackmark, arguments.clients]
            system = System(name, bootstrap, data, *map(os.path.abspath, places))
            try:
                create(arguments.ackmark, system)
                if name == "ackmark" or not arguments.only_ackmark:
                    outcomes.append(try_all(system, arguments.patience))
            finally:
                stop(cluster)
    kafka = words.split(";")[0]
    if os.environ.get("UPDATE_EXPECT") and not arguments.only_ackmark:
        with open(PAGE, "w", encoding="utf-8") as file:
            file.write(page(outcomes, kafka))
    now = {(client, feature): own for (client, feature, _), own in zip(CHECKS, outcomes[0])}
    passed = {what for what, own in now.items() if own == "yes"}
    lost = sorted(what for what in passed_before() if now.get(what) != "not tried" and what not in passed)
    for client, feature in lost:
        print(f"test-peers: {client}: {feature}: works no more ({PAGE})", file=sys.stderr)
    if passed - passed_before():
        print(f"more works than {PAGE} says: UPDATE_EXPECT=1 make test-peers")
    counts = [one.count("yes") for one in outcomes]
    took = time.monotonic() - began
    on_kafka = "".join(f", {count} on {kafka}" for count in counts[1:])
    print(f"of {len(CHECKS)} checks {counts[0]} pass on ackmark{on_kafka}; {took:.0f} s")
    sys.exit(bool(lost))


if __name__ == "__main__":
    main()
