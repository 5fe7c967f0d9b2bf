#!/usr/bin/env python3
"""Generate the tables of the docs from the published results.

A table stands between the lines `<!-- NAME -->` and `<!-- end -->`. ACKMARK names the program.
"""

import argparse
import difflib
import re
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path

import rows
from stored import OUTPUT, RESULT, ROOT, Json, figure_lines, load, program, provenance

PAGES = [ROOT / "docs" / name for name in ("experiments.md", "performance.md", "vs-kafka.md")]
BLOCK = re.compile(r"^<!-- ([\w-]+) -->\n(.*?)^<!-- end -->$", re.MULTILINE | re.DOTALL)
MISSING = "No published result.\n"

GROUPS = ["upgrade", "bounce", "defaults", "scale", "leader", "coordinator", "heartbeat", "size"]
# The result folders of each table, and its rows.
TABLES: dict[str, tuple[str, Callable[[Json], rows.Rows]]] = {
    "last-replica-standing": ("experiments/last-replica-standing-*", rows.losses),
    "unclean-recovery": ("experiments/unclean-recovery-*", rows.losses),
    "isr-gate": ("experiments/isr-gate experiments/isr-gate-3-voters", rows.isr_gate),
    "heartbeat-partition": ("experiments/heartbeat-partition", rows.visibility),
    "premature-expansion": ("experiments/premature-expansion", rows.expansions),
    "leader-failover": ("experiments/failover*", rows.failovers),
    "default": ("baselines/*/default baselines/default", rows.durability_modes),
    "durability": ("experiments/durability", rows.sustained_rates),
    "rebalance-restarts": ("experiments/rebalance", rows.restarts),
    "rebalance-zombies": ("experiments/rebalance-zombies", rows.zombies),
    "group-policies": ("experiments/group-policies", rows.pauses),
    "group-durability": ("experiments/group-durability", rows.offset_commits),
    "group-durability-min-isr": ("experiments/group-durability-min-isr", rows.group_events),
    "group-drain": ("experiments/group-drain", rows.drain),
    **{f"group-{name}": (f"experiments/group-{name}", rows.group_events) for name in GROUPS},
    "remote-wal": ("experiments/remote-wal", rows.remote_wal),
    "remote-wal-republish": ("experiments/remote-wal-republish", rows.republishing),
    "s3": ("experiments/s3", rows.latency),
    "scale": ("experiments/scale", rows.latency),
    "event-loops": (
        "experiments/scale-shards experiments/scale-spin experiments/scale-connections",
        rows.latency,
    ),
    "idle-partitions": ("experiments/scale-idle experiments/scale-loss", rows.idle_partitions),
    "idempotence": ("experiments/idempotence", rows.idempotence),
    "settings": ("vs-kafka/settings-*", rows.kafka_settings),
    "isr-expansion": ("vs-kafka/isr-expansion", rows.isr_expansion),
}
COMPARISONS = ["latency", "throughput", "failover", "linger", "drowning", "partitions"]
NAMES = [*TABLES, *COMPARISONS, "storage"]


def markdown(table: Iterable[dict[str, object]]) -> str:
    body = list(table)
    headings = list(dict.fromkeys(heading for row in body for heading in row))
    lines = [headings, *([str(row.get(heading, "-")) for heading in headings] for row in body)]
    head, *rest = (f"| {' | '.join(line)} |\n" for line in lines)
    return f"{head}|---|{'---:|' * (len(headings) - 1)}\n{''.join(rest)}\n" if body else ""


def comparison(folder: Path) -> str:
    report = subprocess.check_output([program(), "report", folder], text=True)
    found = re.search(r"^Apache Kafka beside.*\n.*\n((?:.+\n)+)", report, re.MULTILINE)
    result = load(folder)
    text = "No cell was measured on both systems.\n\n"
    if found:
        text = markdown(rows.comparison(result, found[1]))
    return f"{text}{provenance(result)}.\n"


def storage(results: Path) -> str | None:
    outputs = [file.read_text() for file in sorted(results.glob(f"storage/*/{OUTPUT}"))]
    table = markdown(
        {"Figure": name, "Value": value, "From": detail or "-"}
        for output in outputs
        for name, value, detail in figure_lines(output)
    )
    caption = "; ".join(dict.fromkeys(output.splitlines()[0] for output in outputs))
    return f"{table}{caption}.\n" if table else None


def render(name: str, results: Path) -> str | None:
    """The text of a block, or None without a result for it."""
    if name == "storage":
        return storage(results)
    if name in COMPARISONS:
        folder = results / "vs-kafka" / name
        return comparison(folder) if folder.exists() else None
    patterns, rows_of = TABLES[name]
    files = sorted(file for it in patterns.split() for file in results.glob(f"{it}/{RESULT}"))
    loaded = [load(file.parent) for file in files]
    if not loaded:
        return None
    caption = "; ".join(dict.fromkeys(map(provenance, loaded)))
    return markdown(row for result in loaded for row in rows_of(result)) + caption + ".\n"


def regenerated(page: Path, results: Path) -> str:
    def block(match: re.Match[str]) -> str:
        name = match[1]
        if name not in NAMES:
            raise SystemExit(f"{page}: table {name!r}: must be one of {', '.join(NAMES)}")
        text = render(name, results) or MISSING
        return f"<!-- {name} -->\n{text}<!-- end -->"

    return BLOCK.sub(block, page.read_text())


def differences(page: Path, results: Path) -> str:
    old, new = (it.splitlines(True) for it in (page.read_text(), regenerated(page, results)))
    return "".join(difflib.unified_diff(old, new, str(page), str(results), n=1))


def write() -> None:
    for page in PAGES:
        page.write_text(regenerated(page, ROOT / "results"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--write", action="store_true", help="rewrite the tables")
    mode.add_argument("--check", action="store_true", help="fail if a table differs")
    if parser.parse_args().write:
        write()
    elif diff := "".join(differences(page, ROOT / "results") for page in PAGES):
        raise SystemExit(f"{diff}The docs differ from the results: run `make doc-tables`.")


if __name__ == "__main__":
    main()
