#!/usr/bin/env python3
"""Runs a part of the calibration under the name and flags of the script that it replaces.

Those names are symbolic links to this file. docs/upgrading.md lists them.
"""

import argparse
import os
import sys
from pathlib import Path

# By script: its part, and the flags that have another name there. "" stands for its positionals.
SCRIPTS: dict[str, tuple[str, dict[str, str]]] = {
    "zone_check.py": ("zones", {"--parts": "--trials"}),
    "event_check.py": ("events", {"": "--trials"}),
    "history_calibration.py": ("history", {}),
    "agreement.py": ("agreement", {"": "--surveys"}),
    "hosts.py": ("hosts", {"--only": "--trials"}),
    "long_run.py": ("long-run", {"--out": "--keep"}),
}


def translate(script: str, arguments: list[str]) -> list[str]:
    part, renamed = SCRIPTS[script]
    translated = ["--parts", part, *(["--out=results"] if part == "agreement" else [])]
    parser = argparse.ArgumentParser(add_help=False)
    if "" in renamed:
        parser.add_argument("positionals", nargs="*")
    for flag in {it.partition("=")[0] for it in arguments if it.startswith("--")} - {"--help"}:
        count: str | int = "+" if flag in ("--parts", "--workloads") else 1
        parser.add_argument(flag, dest=flag, nargs=count, action="append")
    known, others = parser.parse_known_args(arguments)
    given = vars(known)
    if positionals := given.pop("positionals", None):
        given[""] = [positionals]
    for flag, uses in given.items():
        for values in uses:
            translated += [renamed.get(flag, flag), *values]
    return others + translated


if __name__ == "__main__":
    program = str(Path(__file__).resolve().with_name("calibrate.py"))
    os.execv(program, [program, *translate(Path(sys.argv[0]).name, sys.argv[1:])])
