#!/usr/bin/env python3
"""Generate the tables and screens of the docs from the published results and the golden files.

A table stands between the lines `<!-- NAME -->` and `<!-- end -->`. ACKMARK names the program.
"""

import argparse
import difflib
import re
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path

import conclusions
import grid
import plan
import rows
import targets
from stored import OUTPUT, PUBLISHED, RESULT, ROOT, Json, load, program, provenance

PAGES = [
    ROOT / "README.md",
    ROOT / "results/README.md",
    ROOT / "docs/findings/experiments.md",
    ROOT / "docs/findings/fsync.md",
    ROOT / "docs/findings/performance.md",
    ROOT / "docs/findings/vs-kafka.md",
    *sorted(ROOT.glob("docs/guides/*.md")),
]
# The table `ram_disk` on the page about fsync is the calibration's.
BLOCK = re.compile(r"(?ms)^<!-- (?!ram_disk |end )([\w-]+) -->\n(.*?)^<!-- end -->$")
MISSING = "No result is published yet.\n"

# The result folders of each table, and its rows.
TABLES: dict[str, tuple[str, Callable[[Json], rows.Rows]]] = {
    "durability-modes": ("baselines/*/default baselines/default", rows.durability_modes),
    "engines": ("experiments/engines", rows.engines),
    "zone-rtt": ("experiments/zone-rtt*", rows.distances),
    "last-replica-standing": ("experiments/last-replica-standing-*", rows.last_replica_standing),
    "unclean-recovery": ("experiments/unclean-recovery-*", rows.unclean_recovery),
    "quick-return": ("experiments/quick-return-*", rows.unclean_recovery),
    "leader-failover": ("experiments/failover experiments/failover-elr", rows.failovers),
    "group-policies": ("experiments/group-policies", rows.pauses),
    "group-rolling": ("experiments/group-rolling", rows.rolling_bounce),
    "remote-wal": ("experiments/remote-wal", rows.remote_wal),
    "republish": ("experiments/remote-wal-republish", rows.republishing),
    "s3": ("experiments/s3", rows.latency),
}
COMPARISONS = ["latency", "throughput"]
# The output folders of each table of a benchmark.
BENCHMARKS = {
    "grid": plan.GRID,
    "bare-replicas": (
        "experiments/stream experiments/memory-stream experiments/one-stream "
        "experiments/tail-stream"
    ),
    "cpu-profile": plan.PROFILE,
    "request": "experiments/request",
    "shards": plan.SHARDS,
    "clients": "experiments/clients experiments/verdict-cost",
    "loaded-partitions": "storage/*-partitions",
}
# The commands whose output is shown as printed, with the alternative text of their picture.
PICTURES = {
    "survey": "Latency against throughput",
    "isr-cost": "A long outage with and without the min-ISR gate",
}
EVENTS = "isr-events"
# The README shows the survey's picture on its first screen, apart from the survey's output.
CHART = "survey-chart"
# The guides quote the first sentence that these published commands printed.
OPENINGS = {"survey-opening": plan.SURVEY, "isr-cost-opening": plan.ISR_COST}
# The README's sentences, with the folder of the output from which each is generated.
SENTENCES: dict[str, tuple[str, Callable[[str], str | None]]] = {
    "brokers-maximum": ("experiments/stream", conclusions.brokers_maximum),
    "fast-beside-kafka": (plan.GRID, grid.beside_kafka),
}
MEASURED = [EVENTS, CHART, *OPENINGS, *SENTENCES]
MEASURED += [*TABLES, *COMPARISONS, *BENCHMARKS, *PICTURES]
# The guides quote the first paragraph of these golden files, so their wording is the program's.
SCREENS = {
    "ackmark-iops": "survey/ackmark-iops.txt",
    "ackmark-hosts": "survey/ackmark-hosts.txt",
    "capacity": "survey/capacity.txt",
    "cluster-holds": "survey/cluster-holds.txt",
    "report-paced": "report-paced.txt",
}
NAMES = [*MEASURED, *SCREENS]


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
        table = list(rows.comparison(result, found[1]))
        text = conclusions.kafka(table) + markdown(table)
    return f"{text}{provenance(result)}.\n"


def events(results: Path) -> str | None:
    """The table with which the report of several results begins."""
    folders = [results / name for name in plan.EVENTS if (results / name).exists()]
    if len(folders) < 2:
        return None
    report = subprocess.check_output([program(), "report", *folders], text=True)
    loaded = [load(folder) for folder in folders]
    table = report.partition(f"\nconclusion of {loaded[0]['workload']['name']}\n")[0]
    return f"```text\n{table}```\n\n{provenance(*loaded)}.\n"


def origin(output: str) -> str:
    """The CPU and the commit from the first line of a stored output."""
    version, cpu, *_ = output.splitlines()[0].split(", ")
    return f"{cpu}, commit {version.partition('(')[2][:7]}"


def benchmark_caption(outputs: dict[str, str], root: str = "../..") -> str:
    """Links the stored outputs, in one caption for all that share a commit and the host's state.

    `root` is the path from the page's folder to the repository's root.
    """
    links: dict[str, list[str]] = {}
    for folder, output in outputs.items():
        # The work of the shards is counted, and not timed.
        host = "" if folder == plan.SHARDS else f" {targets.host(output)}"
        link = f"[{Path(folder).name}]({root}/{PUBLISHED.relative_to(ROOT)}/{folder}/{OUTPUT})"
        links.setdefault(f"{origin(output)}.{host}", []).append(link)
    return "\n".join(f"Output of {', '.join(own)}: {where}\n" for where, own in links.items())


def benchmark(name: str, results: Path) -> str | None:
    outputs = {
        str(file.parent.relative_to(results)): file.read_text()
        for pattern in BENCHMARKS[name].split()
        for file in sorted(results.glob(f"{pattern}/{OUTPUT}"))
    }
    if not outputs:
        return None
    text = "".join(outputs.values())
    if name == "bare-replicas":
        body = conclusions.presets(text) + markdown(targets.by_preset(text))
    elif name == "grid":
        body = grid.answer(text) + markdown(grid.table(text)) + grid.footnotes(text)
    elif name == "cpu-profile":
        return markdown(targets.by_kind_of_work(text)) + benchmark_caption(outputs, "..")
    else:
        body = markdown(targets.plain(text)) + targets.one_core(text)
    return body + benchmark_caption(outputs)


def quoted(text: str) -> str:
    body = text.strip("\n")
    return f"```text\n{body}\n```\n"


def printed(folder: Path) -> str:
    """Returns what a command printed, without the two lines that name the build and the command."""
    return (folder / OUTPUT).read_text().split("\n", 2)[2]


def first_sentence(text: str) -> str:
    return re.split(r"(?<=\.)\s", text, maxsplit=1)[0]


def picture(folder: Path) -> str | None:
    file = f"{folder.name}.png"
    link = PUBLISHED.relative_to(ROOT) / "experiments" / folder.name / file
    return f"![{PICTURES[folder.name]}]({link})\n" if (folder / file).exists() else None


def verbatim(folder: Path) -> str:
    text = f"{quoted(printed(folder))}\n{origin((folder / OUTPUT).read_text())}.\n"
    image = picture(folder)
    return f"{text}\n{image}" if image and folder.name != Path(plan.SURVEY).name else text


def render(name: str, results: Path) -> str | None:
    """The text of a block, or None without a result for it."""
    if name in SCREENS:
        golden = (ROOT / "fixtures/golden" / SCREENS[name]).read_text()
        return quoted(golden.partition("\n\n")[0])
    if name == CHART:
        return picture(results / plan.SURVEY)
    if name in OPENINGS:
        folder = results / OPENINGS[name]
        return quoted(first_sentence(printed(folder))) if folder.exists() else None
    if name in SENTENCES:
        step, sentence = SENTENCES[name]
        file = results / step / OUTPUT
        return sentence(file.read_text()) if file.exists() else None
    if name == EVENTS:
        return events(results)
    if name in BENCHMARKS:
        return benchmark(name, results)
    if name in PICTURES:
        folder = results / "experiments" / name
        return verbatim(folder) if folder.exists() else None
    if name in COMPARISONS:
        folder = results / "vs-kafka" / name
        return comparison(folder) if folder.exists() else None
    patterns, rows_of = TABLES[name]
    files = sorted(file for it in patterns.split() for file in results.glob(f"{it}/{RESULT}"))
    loaded = [load(file.parent) for file in files]
    if not loaded:
        return None
    conclusion = conclusions.engines(loaded[0]) if name == "engines" else ""
    table = markdown(row for result in loaded for row in rows_of(result))
    return f"{conclusion}{table}{provenance(*loaded)}.\n"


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
        page.write_text(regenerated(page, PUBLISHED))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--write", action="store_true", help="rewrite the tables")
    mode.add_argument("--check", action="store_true", help="fail if a table differs")
    if parser.parse_args().write:
        write()
    elif diff := "".join(differences(page, PUBLISHED) for page in PAGES):
        raise SystemExit(f"{diff}The docs differ from the results: run `make doc-tables`.")


if __name__ == "__main__":
    main()
