"""Generates the conclusions that depend on a table's values, so that they follow the table."""

import re
from collections.abc import Iterable

import targets
from stored import Json


def brokers_maximum(stream: str) -> str:
    """The sentences for the README's limits."""
    return (
        "A survey's maximum throughput is that of ackmark's brokers, and not that of the disk. With "
        f"their default settings, they reach {targets.throughput(stream, 'default')} times the "
        "throughput of [bare replicas](docs/findings/performance.md), which only forward and store "
        f"bytes. With `preset=fast`, they reach {targets.throughput(stream, 'fast')} times that "
        "throughput.\n"
    )


def presets(stream: str) -> str:
    default, fast = (targets.throughput(stream, preset) for preset in targets.PRESETS)
    if not (default and fast):
        return ""
    return (
        f"With the default preset, the brokers reach {default} times the maximum "
        "throughput of the bare replicas, depending on the durability mode. With `preset=fast`, they "
        f"reach {fast} times that throughput.\n\n"
    )


def engines(result: Json) -> str:
    medians: dict[str, dict[tuple[str, str], float]] = {}
    for cell in result["cells"]:
        factors, p50 = cell["factors"], cell["latency"]["acknowledged"]["percentiles_ns"].get("p50")
        if p50:
            medians.setdefault(factors["engine"], {})[factors["durability"], factors["acks"]] = p50
    uring, sentences = medians.pop("uring", {}), []
    for engine, own in medians.items():
        if ratios := [f"{p50 / uring[row]:.2f}" for row, p50 in own.items() if row in uring]:
            factor = targets.span(ratios)
            sentences.append(f"The median latency of `{engine}` is {factor} times that of `uring`.")
    return f"{' '.join(sentences)}\n\n" if sentences else ""


def kafka(table: Iterable[dict[str, object]]) -> str:
    """Summarises the ratios in the rows of `rows.comparison`."""
    ratios: dict[object, list[str]] = {}
    for row in table:
        if ratio := re.match(r"[\d.]+", str(row["Kafka / ackmark"])):
            ratios.setdefault(row["Figure"], []).append(ratio[0])
    return "".join(
        f"Where the report gives a ratio, Kafka's {metric} is {targets.span(ratios[figure])} times "
        "that of ackmark's brokers.\n\n"
        for figure, metric in (("ack p50", "median latency"), ("records/s", "throughput"))
        if figure in ratios
    )
