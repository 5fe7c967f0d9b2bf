#!/usr/bin/env python3
"""Checks the library's public API against fixtures/releases/*/rust-api.txt.gz.

A removed path, a changed signature, a lost trait implementation, a new required trait item, or a new
member of an exhaustive struct or enum fails. Exceptions: fixtures/releases/grown.txt names types
that may have more members, and a release's changed.txt names paths that differ or are removed.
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

ARRAY_LENGTH = re.compile(r"; (\d+)\]")


def by_path(lines: Iterable[str]) -> dict[str, set[str]]:
    facts = defaultdict(set)
    for line in lines:
        path, _, fact = line.partition(" ")
        facts[path].add(fact)
    return dict(facts)


def satisfies(new: str, old: str, may_grow: bool) -> bool:
    """Whether a program that relies on the fact `old` can rely on `new`."""
    (kind, *before), (new_kind, *after) = old.split(), new.split()
    if kind != new_kind:
        return False
    if kind == "requires":
        return set(after) <= set(before)
    if kind == "exhaustive" and may_grow:
        return set(before) <= set(after)
    if may_grow and ARRAY_LENGTH.sub("", old) == ARRAY_LENGTH.sub("", new):
        lengths = zip(ARRAY_LENGTH.findall(old), ARRAY_LENGTH.findall(new), strict=True)
        return all(int(was) <= int(now) for was, now in lengths)
    return old == new


def breaks(old: Iterable[str], new: Iterable[str], grown: set[str]) -> Iterator[tuple[str, str]]:
    """Each broken path with a reason. Members of a removed item are not reported again."""
    current = by_path(new)
    for path, facts in sorted(by_path(old).items()):
        parent = path.rpartition("::")[0]
        if path not in current:
            if not parent or parent in current:
                yield path, "removed"
            continue
        for fact in sorted(facts - current[path]):
            if not any(satisfies(now, fact, path in grown) for now in current[path]):
                yield path, reason(fact, current[path])


def reason(fact: str, current: set[str]) -> str:
    kind = re.split(r"[ <(]", fact)[0]
    now = next((other for other in sorted(current) if other.startswith(kind)), None)
    if now is None or kind == "impl":
        return f"no longer {fact}"
    if kind in ("exhaustive", "requires"):
        before, after = set(fact.split()), set(now.split())
        changes = [f"+{name}" for name in after - before] + [f"-{name}" for name in before - after]
        return f"members {' '.join(sorted(changes)) or 'reordered'}"
    return f"now {now}"


def exceptions(file: Path) -> dict[str, str]:
    """The path and the remark of every line that is not a comment."""
    text = file.read_text() if file.exists() else ""
    return dict(re.findall(r"^(\w\S*) ?(.*)", text, re.MULTILINE))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rustdoc_json", type=Path)
    parser.add_argument("--list", action="store_true", help="print a listing instead of checking")
    arguments = parser.parse_args()
    current = Crate(json.loads(arguments.rustdoc_json.read_text())).listing()
    if arguments.list:
        print("\n".join(sorted(current)))
        return
    listings = sorted(RELEASES.glob("*/rust-api.txt.gz"))
    errors = [] if listings else [f"{RELEASES}: no listings"]
    grown = set(exceptions(RELEASES / "grown.txt"))
    for listing in listings:
        release, changed = listing.parent.name, exceptions(listing.with_name("changed.txt"))
        old = gzip.decompress(listing.read_bytes()).decode().splitlines()
        found = [
            (path, why)
            for path, why in breaks(old, current, grown)
            if path not in changed or (why == "removed" and changed[path] != why)
        ]
        errors += [f"{release}: {path} {why}" for path, why in found]
        print(f"{release}: {len(by_path(old))} paths, {len(changed)} exempt, {len(found)} breaks")
    if errors:
        raise SystemExit("\n".join([*errors, "See docs/upgrading.md, Compatibility checks."]))


if __name__ == "__main__":
    main()
