#!/usr/bin/env python3
"""Prints the tables of docs/experiments.md from stored results: experiment_figures.py NAME...

One row a cell, in Markdown, for results/experiments/NAME and NAME-*; times in milliseconds as
"median / longest". Reads result.json.gz or result.json alone.
"""

import gzip
import json
import pathlib
import statistics
import sys

RESULTS = pathlib.Path("results/experiments")
PARTS = ["detection", "election", "propagation", "client", "answer"]
TOTALS = ["leader_elected", "acknowledged", "high_watermark_moved"]
KEPT = ["acknowledged", "lost", "duplicated", "duplicated_by_retries", "visible_lost"]


def milliseconds(samples_ns):
    if not samples_ns:
        return "-"
    return f"{statistics.median(samples_ns) / 1e6:.1f} / {max(samples_ns) / 1e6:.1f}"


def row(values):
    print("| " + " | ".join(str(value) for value in values) + " |")


def load(folder):
    plain = folder / "result.json"
    if plain.exists():
        return json.loads(plain.read_text(encoding="utf-8"))
    return json.loads(gzip.decompress((folder / "result.json.gz").read_bytes()))


def cells(name):
    folders = sorted(path for path in RESULTS.glob(f"{name}*") if path.is_dir())
    for folder in folders:
        for cell in load(folder)["cells"]:
            yield folder.name, cell


def failovers(name):
    print("\n### Lost leaders\n")
    row(["workload", "cell", "lost", "successors", *TOTALS, *PARTS])
    row(["---"] * (4 + len(TOTALS) + len(PARTS)))
    for workload, cell in cells(name):
        losses = [loss for repeat in cell["repeats"] for loss in repeat.get("failovers", [])]
        found = [loss.get("successor", "none") for loss in losses]
        successors = ", ".join(f"{found.count(kind)} {kind}" for kind in sorted(set(found)))
        took = [
            milliseconds([loss["took_ns"][part] for loss in losses if part in loss["took_ns"]])
            for part in TOTALS + PARTS
        ]
        row([workload, cell["name"], len(losses), successors, *took])


def felt(costs, key, *classes):
    return [
        1000 * one[key]
        for cost in costs
        for one in cost["felt"]
        if not classes or one["class"] in classes
    ]


def floors(name):
    """What a transferred partition's pause is made of: medians of parts measured in the same cell."""
    print("\n### Parts of a pause\n")
    parts = ["drain", "offset_commit", "followup_poll", "round_trip", "offset_fetch"]
    row(["workload", "cell", "transferred", "floor", "pause over floor", *parts, "JoinGroup", "SyncGroup"])
    row(["---"] * (7 + len(parts)))
    for workload, cell in cells(name):
        floor = (cell.get("group") or {}).get("floor")
        if not floor:
            continue
        costs = [cost for repeat in cell["repeats"] for cost in repeat["group"]["events"]]
        answers = cell["group"]["answers"]
        took = [answers[api]["percentiles_ns"].get("p50") for api in ("JoinGroup", "SyncGroup")]
        took = [floor["floor_ns"], *(floor["parts_ns"][part] for part in parts), *took]
        whole, *took = ["-" if one is None else f"{one / 1e6:.1f}" for one in took]
        pause = milliseconds(felt(costs, "pause_us", "transferred"))
        row([workload, cell["name"], pause, whole, floor.get("ratio", "-"), *took])


def sizes(name):
    """Means of events; the least members and the most memory of the repeats."""
    print("\n### Members, bytes and memory\n")
    row(["workload", "cell", "event", "members", "settled after, s", "KB a round", "coordinator, MB"])
    row(["---"] * 7)
    for workload, cell in cells(name):
        groups = [repeat["group"] for repeat in cell["repeats"] if repeat.get("group")]
        memory = max((group.get("coordinator_memory_bytes", 0) for group in groups), default=0)
        costs = [cost for group in groups for cost in group["events"]]
        for kind in dict.fromkeys(cost["kind"] for cost in costs):
            alike = [cost for cost in costs if cost["kind"] == kind]
            members = min(cost["members"] for cost in alike)
            # An event is looked at for a second after the group's last change.
            took = statistics.mean(cost["until_us"] - cost["at_us"] for cost in alike) / 1e6 - 1
            size = statistics.mean(cost["round_bytes"] / max(cost["rounds"], 1) for cost in alike)
            figures = [members, f"{took:.2f}", f"{size / 1e3:.0f}", f"{memory / 1e6:.0f}"]
            row([workload, cell["name"], kind, *figures])


def rebalances(name):
    print("\n### Rebalances\n")
    classes = ["untouched", "returned", "transferred", "lost"]
    sums = ["rounds", "transfers", "revocations"]
    row(["workload", "cell", "event", "events", "quiet", *classes, *sums, "lost partition-s"])
    row(["---"] * (5 + len(classes) + len(sums) + 1))
    for workload, cell in cells(name):
        events = {}
        for repeat in cell["repeats"]:
            for cost in repeat.get("group", {}).get("events", []):
                events.setdefault(cost["kind"], []).append(cost)
        for kind, costs in events.items():
            pauses = [milliseconds(felt(costs, "pause_us", of)) for of in classes]
            means = [f"{statistics.mean(cost[of] for cost in costs):.1f}" for of in sums]
            lost = statistics.mean(cost["lost_partition_us"] for cost in costs) / 1e6
            quiet = milliseconds(felt(costs, "quiet_us"))
            row([workload, cell["name"], kind, len(costs), quiet, *pauses, *means, f"{lost:.2f}"])


def kept(name):
    print("\n### Records\n")
    row(["workload", "cell", "repeats", "repeats with a loss", *KEPT, "outcome unknown", "worst wait, ms"])
    row(["---"] * (6 + len(KEPT)))
    for workload, cell in cells(name):
        checks = [repeat["check"] for repeat in cell["repeats"] if repeat.get("check")]
        sums = [sum(check[key] for check in checks) for key in KEPT]
        unknown = sum(check["unknown_kept"] + check["unknown_lost"] for check in checks)
        lossy = sum(check["lost"] > 0 for check in checks)
        worst = cell["latency"]["acknowledged"].get("max_ns")
        worst = f"{worst / 1e6:.0f}" if worst is not None else "-"
        row([workload, cell["name"], len(checks), lossy, *sums, unknown, worst])


for asked in sys.argv[1:]:
    print(f"\n## {asked}")
    failovers(asked)
    kept(asked)
    rebalances(asked)
    floors(asked)
    sizes(asked)
