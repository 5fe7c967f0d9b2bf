"""Runs surveys and workloads for the parts of the calibration, and reads what they reported."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

REPLICAS = 3
# A load whose batches fill, so that the padding of its syncs takes little of a disk's bandwidth.
FULL_BATCHES = "--partitions 3 --partitioner sticky"


class NotMeasuredError(Exception):
    """Ends a part or a trial, with a row that misses its target."""


class Row(NamedTuple):
    condition: str
    truth: str
    reported: str
    # None in a row that is published without a target.
    is_met: bool | None


def measured(name: str, rows: Iterator[Row]) -> Iterator[Row]:
    try:
        yield from rows
    except (NotMeasuredError, OSError) as error:
        yield Row(name, "measured", f"not measured: {' '.join(str(error).split())}", False)


class Survey(NamedTuple):
    # What the command printed, and then what `ackmark report` prints of it.
    screen: str
    stored: Any
    took_s: float

    def table(self, name: str) -> dict[str, list[Any]]:
        """The entries of each row."""
        sections = self.stored["summary"]["sections"]
        found = next(
            table
            for part in sections
            for table in part["tables"]
            if table["id"] == name
        )
        return {row["label"]: row["entries"] for row in found["rows"]}

    def curve(self, durability: str) -> Any:
        """The curve of acks=all on the first side with this mode."""
        return next(
            curve
            for curve in self.stored["curves"]
            if (curve["durability"], curve["acks"]) == (durability, "all")
        )

    def lightest_ms(self, durability: str, percentile: str) -> float:
        """The "p50" or the "p99" of acks=all on the lightest step."""
        points = self.curve(durability)["points"]
        if not points or not points[0][f"{percentile}_ms"]:
            raise NotMeasuredError(f"the survey has no {percentile} of {durability}; raise --budget")
        return float(points[0][f"{percentile}_ms"]["value"])

    def shown(self, pattern: str) -> float:
        """The figure that stands on the screen in place of the # in `pattern`."""
        found = re.search(pattern.replace("#", r"([\d.]+)"), self.screen)
        return float(found[1] if found else "nan")

    def deciding_mode(self) -> Any:
        verdict = self.stored["summary"]["verdict"]
        return next(
            mode
            for mode in verdict["modes"]
            if mode["durability"] in verdict["need"]["durability"]
        )


@dataclass
class Harness:
    ackmark: str
    # A directory on this machine's own disk.
    data: Path
    random: Random
    shows_screens: bool
    # A part runs these of its trials, or else all.
    trials: Sequence[str] = ()
    # Whether the part `stalls` runs ackmark as nobody.
    drops_root: bool = False
    # The command line, with the flags that single parts add.
    options: Namespace = field(default_factory=Namespace)

    def output(self, *arguments: str) -> str:
        done = subprocess.run(
            [self.ackmark, *arguments], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise NotMeasuredError(f"exit status {done.returncode}: {done.stderr[-600:]}")
        return done.stdout

    def gate(self, result: Path, history: Path, commit: str, *flags: str) -> tuple[bool, str]:
        """Judges and records a result. Returns whether it failed, and the output."""
        command = [self.ackmark, "gate", str(result), f"--history={history}", "--record"]
        command += [f"--commit={commit}", *flags]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode not in (0, 1):
            raise NotMeasuredError(done.stdout + done.stderr)
        return done.returncode == 1, done.stdout

    def result(self, workload: str, *settings: str, flags: Sequence[str] = ()) -> Any:
        """Runs a workload with these keys set, and then those of --set."""
        with tempfile.TemporaryDirectory(dir=self.data) as folder:
            places = [f"--data={folder}", f"--out={folder}", f"--kafka={self.options.kafka}"]
            keys = [f"--set={it}" for it in (*settings, *self.options.set)]
            self.output("run", workload, "--no-floors", *places, *keys, *flags)
            file = next(Path(folder).glob("*/*/result.json"))
            result = json.loads(file.read_text())
            self.keep(file.parent.parent)
        if result["tool"]["build"] != "release":
            print("debug build: the figures are not valid", file=sys.stderr)
        return result

    def keep(self, *folders: Path) -> None:
        for folder in folders if self.options.keep else ():
            shutil.copytree(folder, self.options.keep / folder.name, dirs_exist_ok=True)

    def chosen(self, trials: Iterable[str]) -> list[str]:
        return [name for name in trials if name in self.trials or not self.trials]

    def survey(
        self,
        directories: Sequence[Path],
        options: str,
        wrapper: Sequence[str] = (),
        meanwhile: Callable[[int], None] | None = None,
        subcommand: str = "survey",
    ) -> Survey:
        """`meanwhile` is called every 10 ms with the survey's process id."""
        with (
            tempfile.TemporaryDirectory() as out,
            tempfile.TemporaryFile("w+") as output,
        ):
            command = [
                *wrapper,
                self.ackmark,
                subcommand,
                *map(str, directories),
                "--out",
                out,
            ]
            started = time.monotonic()
            with subprocess.Popen(
                command + options.split(), stdout=output, stderr=output
            ) as process:
                try:
                    while meanwhile and process.poll() is None:
                        meanwhile(process.pid)
                        time.sleep(0.01)
                    process.wait()
                finally:
                    # The drives cannot be unmounted while it runs.
                    process.terminate()
                    process.wait()
            took_s = time.monotonic() - started
            output.seek(0)
            screen = output.read()
            if process.returncode not in (0, 1, 5):
                sys.exit(
                    f"{subcommand} {options} ended with status {process.returncode}:\n{screen}"
                )
            if self.shows_screens:
                print(f"$ {subcommand} {options}\n{screen}", file=sys.stderr)
            self.keep(*Path(out).glob("*/"))
            stored = next(Path(out).glob("survey/*/survey.json"))
            screen += subprocess.check_output(
                [self.ackmark, "report", "--details", stored], text=True
            )
            return Survey(screen, json.loads(stored.read_text()), took_s)


def fio_jobs(folder: Path, job: str) -> list[Any]:
    """Runs a job of sequential writes, and returns fio's report on each of its threads."""
    command = [
        "fio",
        f"--directory={tempfile.mkdtemp(dir=folder)}",
        "--output-format=json",
    ]
    command += ["--name=reference", "--thread", "--rw=write", *job.split()]
    done = subprocess.run(command, capture_output=True, check=True)
    return list(json.loads(done.stdout)["jobs"])


def fio(folder: Path, job: str) -> list[Any]:
    """What each thread of a job of sequential writes wrote."""
    return [thread["write"] for thread in fio_jobs(folder, job)]


def fio_sync_ms(folder: Path) -> float:
    """One writer's append of 4 KiB with its fdatasync."""
    return 1e3 / float(
        fio(folder, "--bs=4k --size=64m --fdatasync=1 --runtime=2")[0]["iops"]
    )
