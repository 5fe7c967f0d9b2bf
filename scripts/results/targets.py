"""Reads the values from the stored output of a `make bench-*` comparison, without its targets."""

import re
from typing import NamedTuple

from rows import Rows

# A name, up to two absolute values, the judged value, its range, its target and its outcome.
ROW = re.compile(
    r"(?P<name>.+?)  +(?:[\d.,]+ +){0,2}(?P<value>[\d.]+|-)"
    r"(?P<rounds> \((?:(?P<range>[\d.]+-[\d.]+), )?\d+ rounds?\))?"
    r"(?: +(?P<target>[<>]= \S+|[\d.]+-[\d.]+) +"
    r"(?:met|MISSED|undecided|not judged|not measured)(?P<detail>.*))?"
)
# The only miss that has no value of its own: the first preset was slower than another in every round.
SLOWER = "  MISSED: "
NOT_MEASURED = "not measured"
HOST = re.compile(r"(?m)^(Calm host|DISTURBED HOST): .*")
PRESETS = ("default", "fast")
THROUGHPUT = "at maximum throughput, MB/s"


class Figure(NamedTuple):
    # The last line that was neither indented nor a figure. In `bench-stream`, it names the load.
    heading: str
    name: str
    value: str
    spread: str | None = None
    # The rest of the line after the outcome.
    detail: str = ""

    def is_measured(self) -> bool:
        return self.value != "-"

    def with_spread(self) -> str:
        if not self.is_measured():
            return NOT_MEASURED
        return f"{self.value} ({self.spread})" if self.spread else self.value

    def stolen(self) -> str:
        """Returns a suffix for the row's name if the host stole CPU time during its rounds."""
        found = re.search(r"[\d.]+ % stolen", self.detail)
        return f" ({found[0]})" if found else ""


def figures(output: str) -> list[Figure]:
    """Fails on a miss in a line of an unknown form, so that no table leaves its value out."""
    found, heading = [], ""
    for line in output.splitlines():
        row = ROW.fullmatch(line)
        if row and (row["rounds"] or row["target"]):
            name, detail = row["name"].strip(), row["detail"] or ""
            found.append(Figure(heading, name, row["value"], row["range"], detail))
        elif "MISSED" in line and not line.startswith(SLOWER):
            raise SystemExit(f"a benchmark's output has a miss that no table can show: {line}")
        elif not line.startswith(" "):
            heading = line
    return found


def host(output: str) -> str:
    """Says whether the host was calm."""
    found = HOST.search(output)
    if not found:
        return "The host was not checked for stolen CPU time or pauses."
    if found[1] != "Calm host":
        return f"**{found[0]}**"
    # Dropped rounds and a remark after them limit what the check shows.
    return "All rounds were calm." + re.sub(r".* were calm\.( Dropped rounds: 0\.)?", "", found[0])


def plain(output: str) -> Rows:
    for figure in figures(output):
        yield {"Measurement": figure.name + figure.stolen(), "Result": figure.with_spread()}


def by_preset(output: str) -> Rows:
    """One row for each load and metric of `bench-stream`."""
    table: dict[str, dict[str, object]] = {}
    for figure in figures(output):
        load = re.sub(r" ms less .*", "", figure.heading)
        row = table.setdefault(load, {"Load and metric": load} | {f"`{p}`": "-" for p in PRESETS})
        row[f"`{figure.name.removeprefix('preset=')}`"] = figure.with_spread()
        if stolen := figure.stolen():
            row["Load and metric"] = load + stolen
    yield from table.values()


def by_kind_of_work(output: str) -> Rows:
    """One row for each kind of work in `profile_stream.py`, with three columns for each mode."""
    table: dict[str, dict[str, object]] = {}
    mode = ""
    for line in output.splitlines():
        if found := re.fullmatch(r"  (\S.*?)  +([\d.]+) +([\d.]+)", line):
            kind, ours, bare = found.groups()
            table.setdefault(kind, {"Work": kind}).update(
                {
                    f"`{mode}`: bare": bare,
                    f"`{mode}`: `fast`": ours,
                    f"`{mode}`: gap": f"{float(ours) - float(bare):+.2f}",
                }
            )
        else:
            mode = line.partition(" ")[0]
    yield from table.values()


def span(values: list[str]) -> str:
    low, high = min(values, key=float), max(values, key=float)
    return low if low == high else f"{low} to {high}"


def throughput(output: str, preset: str) -> str | None:
    """The range over the durability modes of a preset's maximum throughput over the bare one."""
    ratios = [
        figure.value
        for figure in figures(output)
        if figure.heading.endswith(THROUGHPUT) and figure.name == f"preset={preset}"
    ]
    return span(ratios) if ratios else None


def one_core(output: str) -> str:
    """Says what the load generator can send, if `bench-clients` measured that."""
    speeds = re.findall(r"(?m)^(\w+) +([\d,.]+) +[\d,.]+-[\d,.]+$", output)
    listed = ", ".join(f"{speed} MB/s (codec `{codec}`)" for codec, speed in speeds)
    return f"At maximum throughput, one core sends and reads back {listed}.\n\n" if speeds else ""
