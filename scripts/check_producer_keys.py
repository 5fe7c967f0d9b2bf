#!/usr/bin/env python3
"""Holds the tables in src/config/setup/keys against the clients' own listings.

Usage: check_producer_keys.py [JARS]. Needs Java and kcat. The newer librdkafka that
scripts/peers/install.sh fetches is checked too, if it is there.
"""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SHOW_PROPERTIES = (
    "import ctypes as c, sys; c.CDLL(sys.argv[1])"
    ".rd_kafka_conf_properties_show(c.c_void_p.in_dll(c.CDLL(None), 'stdout'))"
)


def is_complete(client: str, command: list[str], pattern: str) -> bool:
    table = (ROOT / f"src/config/setup/keys/{client}.txt").read_text()
    rows = [line.split() for line in table.splitlines() if not line.startswith("#")]
    known = {name for row in rows for name in row[1].split("|")}
    listing = subprocess.check_output(command, text=True)
    listed = set(re.findall(pattern, listing, re.MULTILINE))
    if "linger.ms" not in listed:
        print(f"FAILED: the keys of {client} were not found in its listing")
    elif missing := sorted(listed - known):
        print(f"FAILED: {client}.txt lacks {', '.join(missing)}")
    else:
        print(f"{client}.txt has all {len(listed)} keys of its listing")
        return True
    return False


def main() -> int:
    jars = sys.argv[1] if sys.argv[1:] else ROOT / "target/kafka"
    java = ["java", "-cp", f"{jars}/*", "org.apache.kafka.clients.producer.ProducerConfig"]
    commands = [["kcat", "-X", "list"]] + [
        [sys.executable, "-c", SHOW_PROPERTIES, str(library)]
        for library in ROOT.glob("target/peers/**/confluent_kafka.libs/librdkafka*")
    ]
    results = [is_complete("java", java, r'id="producerconfigs_([^"]+)"')]
    results += [is_complete("librdkafka", command, r"^(\S+) *\| +[*P] +\|") for command in commands]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
