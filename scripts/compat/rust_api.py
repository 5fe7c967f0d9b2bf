#!/usr/bin/env python3
"""Checks the library's public API against fixtures/releases/*/rust-api.txt.gz.

A removed path, a changed signature, a lost trait implementation, a new required trait item, or a new
member of an exhaustive struct or enum fails. A release's changed.txt lists the breaks that a later
release has already shipped. Each excuses one difference against that release, and nothing else.
"""

import argparse
import gzip
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

from program import RELEASES
from rust_listing import Crate

# An item's path, and one way in which the item differs from a release.
Break = tuple[str, str]


def by_path(lines: Iterable[str]) -> dict[str, set[str]]:
    facts = defaultdict(set)
    for line in lines:
        path, _, fact = line.partition(" ")
        facts[path].add(fact)
    return dict(facts)


def breaks(old: Iterable[str], new: Iterable[str]) -> Iterator[Break]:
    """Lists the breaking changes. The members of a removed item are not reported again."""
    current = by_path(new)
    for path, facts in sorted(by_path(old).items()):
        parent = path.rpartition("::")[0]
        if path not in current:
            if not parent or parent in current:
                yield path, "removed"
            continue
        for fact in sorted(facts - current[path]):
            yield from ((path, why) for why in differences(fact, current[path]))


def differences(fact: str, current: set[str]) -> Iterator[str]:
    """Describes the breaking changes, given that the released `fact` is missing from `current`."""
    kind = re.split(r"[ <(]", fact)[0]
    now = next((other for other in sorted(current) if other.startswith(kind)), None)
    if now is None or kind == "impl":
        yield f"no longer {fact}"
    elif kind in ("exhaustive", "requires"):
        before, after = fact.split(), now.split()
        yield from (f"members +{name}" for name in after if name not in before)
        # A trait that requires fewer items than before breaks no implementation.
        if kind == "exhaustive":
            yield from (f"members -{name}" for name in before if name not in after)
            if [it for it in before if it in after] != [it for it in after if it in before]:
                yield "members reordered"
    else:
        yield f"now {now}"


def released(release: Path) -> list[str]:
    return gzip.decompress((release / "rust-api.txt.gz").read_bytes()).decode().splitlines()


def exemptions(release: Path) -> set[Break]:
    """The lines of changed.txt. One line may name several members."""
    file = release / "changed.txt"
    found: set[Break] = set()
    text = file.read_text() if file.exists() else ""
    for path, why in re.findall(r"^(\w\S*) (.*)", text, re.MULTILINE):
        kind, *names = why.split()
        reasons = [f"members {name}" for name in names] if kind == "members" else [why]
        found.update((path, reason) for reason in reasons)
    return found


def unexcused(release: Path, current: Iterable[str]) -> set[Break]:
    return set(breaks(released(release), current)) - exemptions(release)


def releases() -> list[Path]:
    return sorted(path for path in RELEASES.iterdir() if path.is_dir())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rustdoc_json", type=Path)
    parser.add_argument("--list", action="store_true", help="print a listing instead of checking")
    arguments = parser.parse_args()
    current = Crate(json.loads(arguments.rustdoc_json.read_text())).listing()
    if arguments.list:
        print("\n".join(sorted(current)))
        return
    errors = [] if releases() else [f"{RELEASES}: no listings"]
    for release in releases():
        found = sorted(unexcused(release, current))
        errors += [f"{release.name}: {path} {why}" for path, why in found]
        paths, exempt = len(by_path(released(release))), len(exemptions(release))
        print(f"{release.name}: {paths} paths, {exempt} exemptions, {len(found)} breaks")
    if errors:
        raise SystemExit("\n".join([*errors, "See docs/internals/formats.md#compatibility-checks"]))


if __name__ == "__main__":
    main()
