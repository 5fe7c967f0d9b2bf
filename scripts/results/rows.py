"""The rows that one result contributes to a table of the docs, as heading and value."""

import re
import statistics
from collections.abc import Iterator

from stored import Json, ack, broker_total, consumed, median, significant, time

Rows = Iterator[dict[str, object]]

# By the factor that was not observed as the workload asked for it.
CAVEATS = {
    "mode": "window full",
    "rate": "below rate",
    "replication": "partly direct",
    "consumer": "consumer behind",
    "followers": "followers behind",
}


def label(result: Json, cell: Json) -> str:
    """The words of a cell's name that tell it from the others."""
    shared = set.intersection(*(set(other["name"].split()) for other in result["cells"]))
    words = [word for word in cell["name"].split() if word not in shared]
    return f"`{' '.join(words) or result['workload']['name']}`{caveat(cell)}"


def caveat(cell: Json) -> str:
    """Says so if a cell is incomplete or did not run as its name says."""
    notes = [] if cell["status"] == "complete" else [cell["status"]]
    differing = [it["factor"] for it in cell.get("observed", []) if it["verdict"] == "differs"]
    notes += [CAVEATS.get(it, f"{it} differs") for it in differing]
    return f" ({', '.join(notes)})" if notes else ""


def cells(result: Json) -> Iterator[tuple[str, Json]]:
    return ((label(result, cell), cell) for cell in result["cells"])


def of_repeats(cell: Json, key: str) -> list[Json]:
    return [repeat[key] for repeat in cell["repeats"] if repeat.get(key)]


def events(cell: Json, kind: str) -> list[Json]:
    return [
        it for group in of_repeats(cell, "group") for it in group["events"] if it["kind"] == kind
    ]


def failover_times(repeats: list[Json], interval: str) -> list[int]:
    took = (it["took_ns"] for repeat in repeats for it in repeat.get("failovers", []))
    return [it[interval] for it in took if interval in it]


def pause(costs: list[Json], *classes: str) -> str:
    felt = (one for cost in costs for one in cost["felt"] if one["class"] in classes)
    return time(median(one["pause_us"] for one in felt), 1000)


def unread(costs: list[Json]) -> str:
    return f"{statistics.mean(it['lost_partition_us'] for it in costs) / 1e6:.1f}" if costs else "-"


def megabytes(flows: list[Json]) -> str:
    return f"{significant(sum(flow['bytes'] for flow in flows) / 1e6)} MB" if flows else "-"


def losses(result: Json) -> Rows:
    for name, cell in cells(result):
        checks = of_repeats(cell, "check")
        lost, acknowledged = (sum(it[key] for it in checks) for key in ("lost", "acknowledged"))
        yield {
            "Workload": name,
            "Runs with loss": f"{sum(it['lost'] > 0 for it in checks)} of {len(checks)}",
            "Acknowledged records lost": f"{lost:,} of {acknowledged:,}",
        }


def pauses(result: Json) -> Rows:
    for name, cell in cells(result):
        join, leave, kill = (events(cell, kind) for kind in ("join", "leave", "kill"))
        yield {
            "Policy": name,
            "Join: not moved": pause(join, "untouched", "returned"),
            "Join: moved": pause(join, "transferred"),
            "Leave: the member's": pause(leave, "lost"),
            "Kill: the member's": pause(kill, "lost"),
            "Kill: not moved": pause(kill, "untouched", "returned"),
        }


def restarts(result: Json) -> Rows:
    for name, cell in cells(result):
        clean, killed = (unread(events(cell, kind)) for kind in ("rolling", "rolling-kill"))
        yield {"Policy": name, "Clean": clean, "Killed": killed}


def zombies(result: Json) -> Rows:
    for name, cell in cells(result):
        doubled = sum(group["double_processed_records"] for group in of_repeats(cell, "group"))
        yield {"Cell": name, "Records processed by two owners": doubled}


def group_events(result: Json) -> Rows:
    for name, cell in cells(result):
        groups = of_repeats(cell, "group")
        row: dict[str, object] = {"Cell": name}
        for number, costs in enumerate(zip(*(it["events"] for it in groups), strict=False), 1):
            rounds = median(cost["rounds"] for cost in costs)
            row[f"{number}. {costs[0]['kind'].split()[0]}"] = f"{unread(list(costs))} ({rounds:g})"
        yield row | {"Records repeated": sum(group["duplicate_records"] for group in groups)}


def drain(result: Json) -> Rows:
    for name, cell in cells(result):
        felt = [pair for cost in events(cell, "join") for pair in enumerate(cost["felt"])]
        row: dict[str, object] = {"Policy": name}
        # `drain = "mixed"` makes every tenth partition heavy.
        for heading, heavy in [("Longest pause, light", False), ("Longest pause, heavy", True)]:
            alike = (one["pause_us"] for partition, one in felt if (partition % 10 == 0) == heavy)
            row[heading] = time(max(alike, default=None), 1000)
        yield row


def latency(result: Json) -> Rows:
    for name, cell in cells(result):
        yield {"Cell": name, "Ack p50": ack(cell, "p50"), "Ack p99": ack(cell, "p99")}


def durability_modes(result: Json) -> Rows:
    table: dict[str, dict[str, object]] = {}
    for cell in result["cells"]:
        mode, acks = cell["factors"]["durability"], cell["factors"]["acks"]
        row = table.setdefault(mode, {"Mode": f"`{mode}`"})
        row[f"`acks={acks}` p50"] = ack(cell, "p50") + caveat(cell)
        row[f"`acks={acks}` p99"] = ack(cell, "p99")
    yield from table.values()


def sustained_rates(result: Json) -> Rows:
    table: dict[str, dict[str, object]] = {}
    for sweep in result["sweeps"]:
        acks, mode = sweep["name"].split()
        rate = sweep.get("saturation", {}).get("rate_per_s")
        table.setdefault(mode, {"Mode": f"`{mode}`"})[f"`{acks}`"] = f"{rate:,}/s" if rate else "-"
    yield from table.values()


def isr_gate(result: Json) -> Rows:
    for cell in (it for it in result["cells"] if it["factors"]["acks"] == "1"):
        gate, wait, delay = (cell["factors"][it] for it in ("hwm_gate", "isr_wait", "commit_delay"))
        # Without the gate, or without the wait, one commit delay stands for all.
        if delay != "0s" and (gate, wait) != ("kip966", "controller"):
            continue
        p50 = {
            it["name"]: it["latency"]["percentiles_ns"].get("p50")
            for it in cell["isr"]["intervals"]
        }
        yield {
            "Gate": f"`{gate}`{caveat(cell)}",
            "Wait": f"`{wait}`",
            "Voters": result["workload"]["cluster"]["controllers"],
            "Delay": delay,
            "AlterPartition": time(p50.get("alter_commit")),
            "Stall": time(p50.get("expand_stall")) if gate == "kip966" else "-",
            "Ack": ack(cell, "p50"),
            "Consumed": consumed(cell, "p50"),
        }


def visibility(result: Json) -> Rows:
    for name, cell in cells(result):
        yield {"Cell": name, "Ack p99": ack(cell, "p99"), "Consumed p99": consumed(cell, "p99")}


def expansions(result: Json) -> Rows:
    for name, cell in cells(result):
        yield {
            "Cell": name,
            "ISR expansions": sum(it["expands"] for it in cell["isr"]["partitions"]),
            "Consumed p99": consumed(cell, "p99"),
        }


def failovers(result: Json) -> Rows:
    parts = {
        "Detection": "detection",
        "First ack": "acknowledged",
        "High watermark moves": "high_watermark_moved",
    }
    for cell in result["cells"]:
        kills = sum(len(repeat.get("failovers", [])) for repeat in cell["repeats"])
        name = f"`{result['workload']['name']}`, `acks={cell['factors']['acks']}`{caveat(cell)}"
        yield {"Workload": name, "Kills": kills} | {
            heading: time(median(failover_times(cell["repeats"], part)))
            for heading, part in parts.items()
        }


def offset_commits(result: Json) -> Rows:
    for name, cell in cells(result):
        commit = cell["group"]["answers"]["OffsetCommit"]["percentiles_ns"].get("p50")
        moved = pause(events(cell, "join"), "transferred")
        yield {"Cell": name, "OffsetCommit p50": time(commit), "Join: moved": moved}


def remote_wal(result: Json) -> Rows:
    for name, cell in cells(result):
        flows = [it for it in cell.get("traffic", []) if it["purpose"] == "replication"]
        crossed = megabytes([it for it in flows if it["from_zone"] != it["to_zone"]])
        if cell["factors"]["acks"] == "all" or cell["factors"]["rate_per_s"] == 1000:
            yield {
                "Cell": name,
                "Ack p50": ack(cell, "p50"),
                "Ack p99": ack(cell, "p99"),
                "Cross-zone replication": crossed,
            }


def republishing(result: Json) -> Rows:
    for name, cell in cells(result):
        counts = cell.get("storage", {}).get("counts", {})
        mean = {key: count / len(cell["repeats"]) for key, count in counts.items()}
        size = mean.get("republished_bytes")
        uploaded = sum(it["bytes"] for it in cell["traffic"] if it["purpose"] == "put")
        yield {
            "Cell": name,
            "All uploads": f"{significant(uploaded / len(cell['repeats']) / 1e6)} MB",
            "Republished": "-" if size is None else f"{size / 1e6:.1f} MB",
            "In": time(mean.get("republish_ns") or None),
            "Outage": time(median(failover_times(cell["repeats"], "acknowledged"))),
            "Ack p50": ack(cell, "p50"),
            "Ack p99": ack(cell, "p99"),
        }


def idle_memory(result: Json) -> Rows:
    def memory(cell: Json) -> float | None:
        totals = (broker_total(repeat, "memory_bytes") for repeat in cell["repeats"])
        known = [total for total in totals if total]
        return statistics.mean(known) if known else None

    for cell in result["cells"][1:]:
        idle, without = memory(cell), memory(result["cells"][0])
        replicas = cell["factors"]["idle_partitions"] * result["workload"]["cluster"]["brokers"]
        each = f"{(idle - without) / replicas / 1024:.1f} KiB" if idle and without else "-"
        yield {"Measure": "broker memory per idle partition", "Result": each}


def idle_partitions(result: Json) -> Rows:
    if not result["workload"].get("fault"):
        yield from idle_memory(result)
        return
    repeats = [it for cell in result["cells"][1:] for it in cell["repeats"]]
    faults = [it for repeat in repeats for it in repeat.get("events", []) if "back_us" in it]
    start = max((it["back_us"] - it["until_us"] for it in faults), default=None)
    elected = max(failover_times(repeats, "all_elected"), default=None)
    yield {"Measure": "broker start until unfenced, longest", "Result": time(start, 1000)}
    yield {"Measure": "fencing until all partitions have new leaders", "Result": time(elected)}


def idempotence(result: Json) -> Rows:
    def figures(repeat: Json) -> tuple[float | None, float | None]:
        p50 = repeat["acknowledged"]["percentiles_ns"].get("p50")
        return p50, broker_total(repeat, "repeat_cpu_seconds")

    by_rate: dict[int, list[list[Json]]] = {}
    for cell in sorted(result["cells"], key=lambda cell: cell["factors"]["idempotent"]):
        by_rate.setdefault(cell["factors"]["rate_per_s"], []).append(cell["repeats"])
    for rate, sides in by_rate.items():
        row: dict[str, object] = {"Rate": f"{rate:,}/s"}
        for index, heading in enumerate(["Ack p50", "Broker CPU time"]):
            pairs = zip(*([figures(it)[index] for it in side] for side in sides), strict=False)
            if ratios := sorted(pair[1] / pair[0] for pair in pairs if pair[1:] and all(pair)):
                middle = statistics.median(ratios)
                row[heading] = f"{middle:.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        yield row


def broker_cpu(cell: Json) -> float | None:
    totals = (broker_total(repeat, "repeat_cpu_seconds") for repeat in cell["repeats"])
    return median(total for total in totals if total)


def comparison(result: Json, report: str) -> Rows:
    """One row per cell and figure of `report`, the comparison that `ackmark report` prints."""
    pairs: dict[str, dict[str, Json]] = {}
    for cell in result["cells"]:
        system = cell["factors"]["system"]
        pairs.setdefault(cell["name"].replace(f" {system}", ""), {})[system] = cell
    figures: dict[str, list[list[str]]] = {}
    name = ""
    for line in report.splitlines():
        first, *columns = re.split(r" {2,}", line)
        name = first or name
        figures.setdefault(name, []).append(columns)
    headings = ("Cell", "Figure", "ackmark", "Kafka", "Kafka / ackmark", "95 % interval")
    for name, lines in figures.items():
        ours, theirs = pairs[name]["ackmark"], pairs[name]["kafka"]
        shown = r"ack p(50|99)|records.*|outage.*"
        # With acks=all a record is consumed about when it is acknowledged.
        if name.startswith("acks=1"):
            shown += "|consumed p50"
        lines = [it for it in lines if re.fullmatch(shown, it[0]) or kafka_wins(it[0], it[3])]
        if (our_cpu := broker_cpu(ours)) and (their_cpu := broker_cpu(theirs)):
            times = [time(our_cpu, 10**9), time(their_cpu, 10**9)]
            lines.append(["broker CPU", *times, significant(their_cpu / our_cpu), ""])
        title = f"`{name}`{caveat(ours)}{caveat(theirs).replace('(', '(Kafka ')}"
        for *values, interval in lines:
            yield dict(zip(headings, [title, *values, interval.split(":")[0]], strict=True))
            title = ""


def kafka_wins(figure: str, ratio: str) -> bool:
    return float(ratio) > 1 if figure.startswith("records") else float(ratio) < 1


def kafka_settings(result: Json) -> Rows:
    cluster = result["workload"]["cluster"]
    for cell in result["cells"]:
        yield {
            "Heap": f"{cluster['kafka_heap_bytes'] >> 20} MiB",
            "Properties": f"`{cluster['kafka_properties']}`"
            if cluster["kafka_properties"]
            else "-",
            "Records/s": f"{cell['rate']['achieved_per_s']:,.0f}",
        }


def isr_expansion(result: Json) -> Rows:
    for name, cell in cells(result):
        faults = [it for repeat in cell["repeats"] for it in repeat.get("events", [])]
        paused = [it["until_us"] - it["at_us"] for it in faults if it["kind"] == "pause"]
        yield {
            "System": name,
            "Longest pause of the follower": f"{max(paused, default=0) / 1e3:,.0f} ms",
            "Longest time until consumed": (
                f"{longest / 1e6:,.0f} ms"
                if (longest := cell["latency"]["consumed"].get("max_ns"))
                else "-"
            ),
        }
