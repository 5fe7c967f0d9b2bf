"""Generates the table and the sentences on `preset=fast` from the output of `bench_grid.py`."""

import re

import targets
from rows import Rows
from targets import Figure

BEST_OTHER, KAFKA, EARLIER = "fast / best other", "fast / Kafka", "fast / earlier"
DISK = "fast / disk"
HEADING = re.compile(r"(?P<shape>\S+) \(.*\), MB/s: fast (?P<rate>\d+|-),.*")
COLD = "Kafka had not warmed up"


def heading(figure: Figure) -> re.Match[str]:
    found = HEADING.fullmatch(figure.heading)
    assert found, f"a ratio follows the line of its shape, and not {figure.heading!r}"
    return found


def cell(figure: Figure) -> str:
    if figure.value == "-":
        return figure.outcome
    marks = {"MISSED": " **MISSED**", "undecided": " undecided"}
    return figure.with_spread() + "†" * (COLD in figure.detail) + marks.get(figure.outcome, "")


def table(output: str) -> Rows:
    """Yields one row for each shape."""
    commit = re.search(r"(?m)^The earlier build is .*\((\w{1,8})", output)
    columns = {
        BEST_OTHER: "Over best other",
        KAFKA: "Over Kafka",
        DISK: "Over disk",
        EARLIER: f"Over {commit[1] if commit else 'the earlier build'}",
    }
    shapes: dict[str, dict[str, object]] = {}
    for figure in targets.figures(output):
        shape, rate = heading(figure).groups()
        row = shapes.setdefault(shape, {"Shape": f"`{shape}`", "MB/s": rate})
        row[columns[figure.name]] = cell(figure)
    yield from shapes.values()


def measured(output: str, name: str) -> list[Figure]:
    figures = targets.figures(output)
    return [figure for figure in figures if figure.name == name and figure.value != "-"]


def span(figures: list[Figure]) -> str:
    return targets.span([figure.value for figure in figures])


def answer(output: str) -> str:
    """Returns the sentences above the table."""
    references = {BEST_OTHER: "ackmark's best other setting", KAFKA: "Kafka"}
    ratios = [
        f"{span(figures)} times the maximum throughput of {reference}"
        for name, reference in references.items()
        if (figures := measured(output, name))
    ]
    outcomes = [figure.outcome for figure in targets.figures(output)]
    failed = outcomes.count("not measured")
    text = f"Depending on the shape, `fast` reaches {', and '.join(ratios)}. " if ratios else ""
    text += f"It misses {outcomes.count('MISSED')} of {len(outcomes) - failed} measured targets."
    if failed:
        text += f" Failed runs left {failed} unmeasured; the output says why."
    return f"{text}\n\n"


def footnote(output: str) -> str:
    return f"† {COLD}, so only a miss is judged.\n\n" if COLD in output else ""


def beside_kafka(output: str) -> str | None:
    """Returns the README's line, which describes only the shapes that have a ratio to Kafka."""
    figures = measured(output, KAFKA)
    if not figures:
        return None
    counts = [re.findall(r"\d+", heading(figure)["shape"]) for figure in figures]
    partitions, record_bytes, batch_kib = (targets.span(list(each)) for each in zip(*counts))
    text = (
        f"With `preset=fast`, the brokers reach {span(figures)} times Kafka's maximum throughput in "
        f"[{len(figures)} shapes of load](docs/findings/performance.md#how-fast-is-presetfast), with "
        f"`acks=all`, one consumer, {partitions} partitions, records of {record_bytes} B and batches "
        f"of {batch_kib} KiB."
    )
    if cold := sum(COLD in figure.detail for figure in figures):
        text += f" In {cold} of those shapes, Kafka did not finish its warm-up."
    return f"{text}\n"
