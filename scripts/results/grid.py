"""Generates the table and the sentences on `preset=fast` from the output of `bench_grid.py`."""

import re

import targets
from rows import Rows
from targets import Figure

BEST_OTHER, KAFKA, DISK = "fast / best other", "fast / Kafka", "fast / disk"
# The ratios that the table shows. The one to an earlier build stays in the output.
COLUMNS = {BEST_OTHER: "Over best other", KAFKA: "Over Kafka", DISK: "Over disk"}
HEADING = re.compile(r"(?P<shape>\S+) \(.*\), MB/s: (?P<rates>.*)")
COLD = "Kafka had not warmed up"
PAGE_CACHE = "page-cache"


def heading(figure: Figure) -> re.Match[str]:
    found = HEADING.fullmatch(figure.heading)
    assert found, f"a ratio follows the line of its shape, and not {figure.heading!r}"
    return found


def rates(figure: Figure) -> dict[str, str]:
    """Returns the MB/s of each side of the figure's shape, or a dash if that side failed."""
    return dict(re.findall(r"(\w[\w ]*) (\d+|-)", heading(figure)["rates"]))


def shown(output: str) -> list[Figure]:
    return [figure for figure in targets.figures(output) if figure.name in COLUMNS]


def table(output: str) -> Rows:
    """Yields one row for each shape."""
    shapes: dict[str, dict[str, object]] = {}
    for figure in shown(output):
        shape = heading(figure)["shape"]
        row = shapes.setdefault(shape, {"Shape": f"`{shape}`", "MB/s": rates(figure)["fast"]})
        is_cold = figure.is_measured() and COLD in figure.detail
        row[COLUMNS[figure.name]] = figure.with_spread() + "†" * is_cold
    yield from shapes.values()


def measured(output: str, name: str) -> list[Figure]:
    return [figure for figure in shown(output) if figure.name == name and figure.is_measured()]


def span(figures: list[Figure]) -> str:
    return targets.span([figure.value for figure in figures])


def answer(output: str) -> str:
    """Returns the sentences above the table."""
    sentences = []
    if figures := measured(output, BEST_OTHER):
        sentences.append(
            f"Depending on the shape, `fast` reaches {span(figures)} times the maximum throughput "
            "of ackmark's best other setting."
        )
    if failed := sum(not figure.is_measured() for figure in shown(output)):
        sentences.append(f"Failed runs left {failed} of the ratios unmeasured; the output says why.")
    return f"{' '.join(sentences)}\n\n"


def footnotes(output: str) -> str:
    text = ""
    if any(figure.name == DISK for figure in shown(output)):
        text += "*Over disk* is the fraction of an emulated disk's bandwidth that the replicas use.\n\n"
    if COLD in output:
        text += f"† {COLD}, so the ratio may be too high.\n\n"
    return text


def default_over_kafka(figures: list[Figure]) -> list[str]:
    """Returns the default preset's ratios, with few digits because the output rounds the MB/s."""
    pairs = [(own["default"], own["Kafka"]) for own in map(rates, figures)]
    ratios = [int(ours) / int(theirs) for ours, theirs in pairs if ours != "-" and theirs != "0"]
    return [f"{ratio:.{0 if ratio >= 9.95 else 1}f}" for ratio in ratios]


def beside_kafka(output: str) -> str | None:
    """Returns the README's lines, which describe only the shapes that have a ratio to Kafka."""
    figures = measured(output, KAFKA)
    if not figures:
        return None
    counts = [re.findall(r"\d+", heading(figure)["shape"]) for figure in figures]
    partitions, record_bytes, batch_kib = (targets.span(list(each)) for each in zip(*counts))
    text = (
        f"These ratios are from [{len(figures)} shapes of load]"
        "(docs/findings/performance.md#how-fast-is-presetfast), with `acks=all`, one consumer, "
        f"{partitions} partitions, records of {record_bytes} B and batches of {batch_kib} KiB."
    )
    if cold := sum(COLD in figure.detail for figure in figures):
        text += f" In {cold} of those shapes, Kafka did not finish its warm-up."
    text += "\n"
    if cached := [figure for figure in figures if figure.heading.startswith(PAGE_CACHE)]:
        text += f"\n- In the page cache, `fast` reaches {span(cached)} times Kafka's maximum throughput."
    if synced := [figure for figure in figures if not figure.heading.startswith(PAGE_CACHE)]:
        text += (
            f"\n- In the synced modes, `fast` reaches {span(synced)} times the maximum throughput of a "
            "Kafka that syncs each append. Most of that gain is group commit, which the default "
            "preset has too."
        )
        if ratios := default_over_kafka(synced):
            text += f" That preset reaches about {targets.span(ratios)} times Kafka's throughput."
    return f"{text}\n"
