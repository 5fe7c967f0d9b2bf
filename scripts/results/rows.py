"""The rows that one result contributes to a table of the docs, as heading and value."""

import re
from collections.abc import Iterator

from stored import Json, ack, median, significant, time

Rows = Iterator[dict[str, object]]

# By the factor that was not observed as the workload asked for it.
CAVEATS = {
    "mode": "window full",
    "rate": "below rate",
    "replication": "partly direct",
    "consumer": "consumer behind",
    "followers": "followers behind",
}
# What an experiment that takes the partition offline is bound to observe.
OUTAGE = ("rate", "consumer", "followers")
NANOSECONDS = {"ns": 1, "us": 1e3, "ms": 1e6, "s": 1e9}


def distinctive_words(result: Json, cell: Json) -> list[str]:
    """The words of a cell's name that tell it from the others."""
    shared = set.intersection(*(set(other["name"].split()) for other in result["cells"]))
    return [word for word in cell["name"].split() if word not in shared]


def label(result: Json, cell: Json) -> str:
    words = distinctive_words(result, cell)
    return f"`{' '.join(words) or result['workload']['name']}`{caveat(cell)}"


def caveat(cell: Json, expected: tuple[str, ...] = ()) -> str:
    """Says so if a cell is incomplete or did not run as its name says."""
    notes = [] if cell["status"] == "complete" else [cell["status"]]
    differing = [it["factor"] for it in cell.get("observed", []) if it["verdict"] == "differs"]
    notes += [CAVEATS.get(it, f"{it} differs") for it in differing if it not in expected]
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


def megabytes(flows: list[Json]) -> str:
    return f"{significant(sum(flow['bytes'] for flow in flows) / 1e6)} MB" if flows else "-"


def loss_counts(cell: Json) -> dict[str, object]:
    checks = of_repeats(cell, "check")
    lost, acknowledged = (sum(it[key] for it in checks) for key in ("lost", "acknowledged"))
    return {
        "Runs with loss": f"{sum(it['lost'] > 0 for it in checks)} of {len(checks)}",
        "Acknowledged records lost": f"{lost:,} of {acknowledged:,}",
    }


def last_replica_standing(result: Json) -> Rows:
    workload = result["workload"]
    for cell in result["cells"]:
        yield {
            "ELR level": f"{workload['election']['elr_level']}{caveat(cell, OUTAGE)}",
            "Gate": f"`{cell['factors']['hwm_gate']}`",
            "Caches lost": sum(it["kind"] == "page-cache-loss" for it in workload["fault"]),
        } | loss_counts(cell)


def unclean_recovery(result: Json) -> Rows:
    strategy = result["workload"]["name"].rpartition("-")[2]
    for cell in result["cells"]:
        yield {"Strategy": f"`{strategy}`{caveat(cell, OUTAGE)}"} | loss_counts(cell)


def pauses(result: Json) -> Rows:
    for name, cell in cells(result):
        join, leave, kill = (events(cell, kind) for kind in ("join", "leave", "kill"))
        yield {
            "Policy": name,
            "Join: not moved": pause(join, "untouched", "returned"),
            "Join: moved": pause(join, "transferred"),
            "Leave: the member's": pause(leave, "lost"),
            "Kill: the member's": pause(kill, "lost"),
        }


def median_count(costs: list[Json], key: str) -> str:
    return f"{median(it[key] for it in costs):g}" if costs else "-"


def rolling_bounce(result: Json) -> Rows:
    for name, cell in cells(result):
        bounce, join = events(cell, "rolling"), events(cell, "join")
        yield {
            "Policy": name,
            "Bounce: revoked": median_count(bounce, "revocations"),
            "Bounce: moved": median_count(bounce, "transfers"),
            "Bounce: unread": time(median(it["lost_partition_us"] for it in bounce), 1000),
            "Join: moved": median_count(join, "transfers"),
            "Join: rebalances": median_count(join, "rounds"),
        }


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


def engines(result: Json) -> Rows:
    table: dict[tuple[str, str], dict[str, object]] = {}
    for cell in result["cells"]:
        mode, acks, engine = (cell["factors"][it] for it in ("durability", "acks", "engine"))
        row = table.setdefault((mode, acks), {"Mode": f"`{mode}`", "`acks`": acks})
        row[f"`{engine}` p50"] = ack(cell, "p50") + caveat(cell)
        row[f"`{engine}` p99"] = ack(cell, "p99")
    yield from table.values()


def isr_medians(cell: Json) -> Json:
    """By interval; empty if the ISR never changed."""
    intervals = cell.get("isr", {}).get("intervals", [])
    return {it["name"]: it["latency"]["percentiles_ns"].get("p50") for it in intervals}


def distances(result: Json) -> Rows:
    """One row per setting, one column per round trip between zones."""
    table: dict[str, dict[str, object]] = {}
    variant = result["workload"]["name"].removeprefix("zone-rtt").removeprefix("-")
    for cell in result["cells"]:
        if variant.startswith("controller"):
            figure, value = "AlterPartition", time(isr_medians(cell).get("alter_commit"))
        else:
            figure, value = "ack", ack(cell, "p50")
        words = (it for it in distinctive_words(result, cell) if "rtt=" not in it)
        name = " ".join([variant, *words]).strip()
        row = table.setdefault(name, {"Cell": f"`{name}`", "Figure": figure})
        rtt = cell["factors"].get("zone_rtt", "0s")
        row[rtt] = value + caveat(cell, OUTAGE if result["workload"].get("fault") else ())
    yield from table.values()


def failovers(result: Json) -> Rows:
    parts = {
        "Detection": "detection",
        "First ack": "acknowledged",
        "High watermark moves": "high_watermark_moved",
    }
    for cell in result["cells"]:
        kills = sum(len(repeat.get("failovers", [])) for repeat in cell["repeats"])
        name = f"`{result['workload']['name']}`{caveat(cell, OUTAGE)}"
        yield {"Workload": name, "`acks`": cell["factors"]["acks"], "Kills": kills} | {
            heading: time(median(failover_times(cell["repeats"], part)))
            for heading, part in parts.items()
        }


def remote_wal(result: Json) -> Rows:
    for name, cell in cells(result):
        flows = [it for it in cell.get("traffic", []) if it["purpose"] == "replication"]
        crossed = megabytes([it for it in flows if it["from_zone"] != it["to_zone"]])
        if cell["factors"]["acks"] == "all":
            yield {
                "Cell": name.replace("acks=all ", "").replace("replication=", ""),
                "Ack p50": ack(cell, "p50"),
                "Ack p99": ack(cell, "p99"),
                "Cross-zone replication": crossed,
            }


def republishing(result: Json) -> Rows:
    for cell in result["cells"]:
        flows = cell.get("traffic", [])
        puts = [it for it in flows if it["purpose"] == "put"]
        yield {
            "Strategy": f"`{cell['factors']['republish']}`{caveat(cell, (*OUTAGE, 'replication'))}",
            "First ack": time(median(failover_times(cell["repeats"], "acknowledged"))),
            "To zones' buckets": megabytes([it for it in puts if it["to_zone"] != "tier"]),
            "To the slow tier": megabytes([it for it in puts if it["to_zone"] == "tier"]),
            "Between brokers": megabytes([it for it in flows if it["purpose"] == "replication"]),
        } | loss_counts(cell)


def comparison(result: Json, report: str) -> Rows:
    """One row per cell and figure of `report`, the comparison that `ackmark report` prints.

    The program decides where a ratio is fair, so none is computed here.
    """
    cells = {cell["name"]: cell for cell in result["cells"]}
    figures: dict[str, list[list[str]]] = {}
    name = ""
    for line in report.splitlines():
        first, *columns = re.split(r" {2,}", line)
        name = first or name
        figures.setdefault(name, []).append(columns)
    for name, lines in figures.items():
        pair = (it for key, it in cells.items() if re.sub(" (ackmark|kafka)", "", key) == name)
        title = f"`{name}`" + " (partial)" * any(it["status"] != "complete" for it in pair)
        for figure, ours, theirs, ratio, remark in lines:
            if not (re.fullmatch(r"ack p(50|99)|records.*", figure) or is_shorter(theirs, ours)):
                continue
            shown = remark.removeprefix("no ratio: ").split(":")[0]
            yield {
                "Cell": title,
                "Figure": figure,
                "ackmark": ours,
                "Kafka": theirs,
                "Kafka / ackmark": f"{ratio} ({shown})" if " to " in shown else shown,
            }
            title = ""


def is_shorter(first: str, second: str) -> bool:
    """Whether both are latencies as a report prints them, and the first is the shorter."""
    matches = (re.fullmatch(r"([\d.]+) ([num]?s)", it) for it in (first, second))
    times = [float(it[1]) * NANOSECONDS[it[2]] for it in matches if it]
    return len(times) == 2 and times[0] < times[1]
