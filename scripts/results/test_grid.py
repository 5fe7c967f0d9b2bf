"""Tests of the grid, from what `bench_grid.py` prints to the docs. No load runs."""

import argparse
import collections
import contextlib
import io
import json
import os
import subprocess
import sys
import tempfile
import tomllib
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import doc_tables
import grid
import measure
import plan
from stored import OUTPUT, ROOT
from test_results import script

BENCH = script("bench_grid.py")
RunFailed, WARM_KAFKA = BENCH["RunFailed"], BENCH["warm_kafka"]
WARMS_UP = WARM_KAFKA.Cluster.warms_up
KAFKA = WARM_KAFKA.Cluster("127.0.0.1:1", [])
MANY, CACHED = "fsync-500-keyed-1024B-16KiB", "page-cache-3-sticky-1024B-256KiB"
EMULATED = "fsync-48-keyed-1024B-16KiB-emulated"
SPEEDS = {"fast": 400, "default": 200, "other layout": 320, "Kafka": 100, "earlier": 160}
# Returns the rate of a shape and a side in the given round, or None for the rate in SPEEDS.
Stub = Callable[[str, str, int], Any]


class Grid(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        quiet = {"rest": lambda _: None, "reports_free_pages": lambda: False}
        self.enterContext(patch.dict(BENCH["main"].__globals__, quiet))
        self.enterContext(patch.object(BENCH["Rounds"], "is_calm", return_value=True))
        self.program = self.folder / "ackmark"
        self.program.write_text("one build")
        variables = {"KAFKA": "/jars", "ACKMARK": str(self.program), "ACKMARK_OLD": sys.executable}
        self.enterContext(patch.dict(os.environ, variables))
        peer = contextlib.nullcontext(KAFKA)
        self.started = self.enterContext(patch.object(WARM_KAFKA, "started", return_value=peer))
        warm = patch.object(WARM_KAFKA.Cluster, "warms_up", return_value=True)
        self.warms_up = self.enterContext(warm)
        self.runs: collections.Counter[tuple[str, str]] = collections.Counter()

    def run_grid(self, stub: Stub, *arguments: str) -> tuple[int, str]:
        """Returns the exit status and the output, which it also stores in `self.folder`."""

        def mb_per_s(bench: Any, side: str) -> Any:
            key = bench.shape.name(), side
            self.runs[key] += 1
            return stub(*key, self.runs[key]) or SPEEDS[side]

        with (
            patch.object(BENCH["Bench"], "mb_per_s", mb_per_s),
            patch("subprocess.check_output", return_value="ackmark 0.1.0 (b564ec2e0123)\n"),
            contextlib.redirect_stdout(io.StringIO()) as printed,
        ):
            status = BENCH["main"](arguments)
        (self.folder / plan.GRID).mkdir(parents=True, exist_ok=True)
        head = "ackmark 1 (0123456789ab), A CPU, Linux\n$ scripts/bench_grid.py\n"
        (self.folder / plan.GRID / OUTPUT).write_text(head + printed.getvalue())
        return status, printed.getvalue()

    def page(self, name: str) -> str:
        return doc_tables.regenerated(ROOT / name, self.folder)

    def row(self, output: str, shape: str) -> list[object]:
        (row,) = (row for row in grid.table(output) if row["Shape"] == f"`{shape}`")
        return list(row.values())[1:]

    def test_each_shape_has_a_row_and_the_readme_has_the_range_with_its_load(self) -> None:
        status, output = self.run_grid(lambda *_: None)
        self.assertEqual((status, len(list(grid.table(output)))), (0, 15))
        self.assertNotIn(sys.executable, output)
        page = self.page("docs/findings/performance.md")
        self.assertIn("`fast` reaches 1.25 to 2.00 times the maximum throughput of ackmark's", page)
        self.assertIn("| Over best other | Over Kafka | Over disk |\n", page)
        self.assertIn(f"| `{CACHED}` | 400 | 2.00 (2.00-2.00) | 4.00 (4.00-4.00) | - |\n", page)
        self.assertIn(f"| `{EMULATED}` | 400 | 1.25 (1.25-1.25) | - | 9.60 (9.60-9.60) |\n", page)
        self.assertIn("\n*Over disk* is", page)
        self.assertRegex(
            self.page("README.md"),
            r"12 shapes.* 3 to 500 partitions, records of 100 to 1024 B "
            r"and batches of 16 to 256 KiB\.\n",
        )

    def test_the_readme_separates_the_page_cache_from_the_synced_modes(self) -> None:
        def stub(shape: str, side: str, _: int) -> Any:
            return {(MANY, "Kafka"): 16, (CACHED, "Kafka"): 320}.get((shape, side))

        self.run_grid(stub)
        readme = self.page("README.md")
        self.assertIn("In the page cache, `fast` reaches 1.25 to 4.00 times", readme)
        self.assertIn("In the synced modes, `fast` reaches 4.00 to 25.00 times", readme)
        self.assertIn("That preset reaches about 2.0 to 12 times", readme)
        self.run_grid(stub, "--only", CACHED)
        self.assertNotIn("In the synced modes", self.page("README.md"))

    def test_the_section_stays_short_if_every_ratio_is_marked(self) -> None:
        def stub(shape: str, side: str, _: int) -> Any:
            if (shape, side) == (MANY, "earlier"):
                raise RunFailed("no space")
            return 10 if side == "fast" else 200

        self.warms_up.return_value = False
        self.run_grid(stub)
        section = self.page("docs/findings/performance.md").split("\n## ")[1]
        self.assertEqual(section.count(")†"), 12)
        self.assertLess(len(f"## {section}".split()), 450)

    def test_the_docs_are_the_same_without_an_earlier_build(self) -> None:
        def pages(has_earlier: bool) -> list[str]:
            _, output = self.run_grid(lambda *_: None)
            self.assertEqual("fast / earlier" in output, has_earlier)
            return [self.page("README.md"), self.page("docs/findings/performance.md")]

        expected = pages(True)
        del os.environ["ACKMARK_OLD"]
        self.assertEqual(pages(False), expected)

    def test_all_sides_run_equally_long_and_outlast_the_deferred_writes(self) -> None:
        def times(name: str) -> set[tuple[str, str]]:
            (shape,) = (shape for shape in BENCH["SHAPES"] if shape.name() == name)
            bench = BENCH["Bench"](argparse.Namespace(seconds=3), shape, KAFKA)
            bench.layout = "segments"
            loads = (tomllib.loads(bench.workload(side))["load"] for side in SPEEDS)
            return {(load["warmup"], load["duration"]) for load in loads}

        self.assertEqual(times(MANY), {("11000ms", "11000ms")})
        self.assertEqual(times(CACHED), {("1060ms", "12000ms")})
        self.assertEqual(times("fsync-3-sticky-100B-16KiB"), {("1060ms", "3000ms")})

    def test_only_a_whole_range_misses(self) -> None:
        def stub(_: str, side: str, number: int) -> Any:
            return {"Kafka": 50 + 50 * number, "earlier": 250}.get(side)

        status, output = self.run_grid(stub, "--only", MANY)
        self.assertEqual(status, 1)
        self.assertEqual(self.row(output, MANY), ["400", "1.25 (1.25-1.25)", "2.67 (2.00-4.00)"])
        self.assertRegex(output, r"fast / Kafka .* undecided\n  fast / earlier +1\.60 .* MISSED\n")

    def test_an_emulated_shape_is_judged_by_the_bandwidth_of_its_disk_and_needs_no_kafka(self) -> None:
        for rate, status, judged in (40, 0, "0.96 (0.96-0.96)"), (20, 1, "0.48 (0.48-0.48)"):

            def stub(*_: object, rate: int = rate) -> int:
                return rate

            ended, output = self.run_grid(stub, "--only", EMULATED)
            self.assertEqual(ended, status)
            self.assertEqual(self.row(output, EMULATED), [str(rate), "1.00 (1.00-1.00)", judged])
        self.started.assert_not_called()

    def test_an_interrupted_grid_resumes_with_the_same_table_and_then_starts_anew(self) -> None:
        def interrupted(shape: str, *_: object) -> None:
            if shape == EMULATED:
                raise KeyboardInterrupt

        keep = "--keep", str(self.folder / "kept")
        whole = self.run_grid(lambda *_: None)
        with self.assertRaises(KeyboardInterrupt):
            self.run_grid(interrupted, *keep)
        self.runs.clear()
        self.started.reset_mock()
        self.assertEqual(self.run_grid(lambda *_: None, *keep), whole)
        self.assertEqual((self.runs[MANY, "fast"], self.runs[EMULATED, "fast"]), (0, 3))
        self.started.assert_not_called()
        self.run_grid(lambda *_: None, *keep)
        self.assertEqual(self.runs[MANY, "fast"], 3)

    def test_a_shape_is_measured_again_after_a_failure_or_with_another_build_or_flags(self) -> None:
        def failing(_: str, side: str, __: int) -> None:
            if side == "Kafka":
                raise RunFailed("no Java")

        def is_measured(stub: Stub, *flags: str) -> bool:
            self.runs.clear()
            self.run_grid(stub, "--keep", str(self.folder / "kept"), "--only", MANY, *flags)
            return bool(self.runs)

        self.assertTrue(is_measured(failing))
        self.assertTrue(is_measured(lambda *_: None))
        self.assertFalse(is_measured(lambda *_: None))
        self.program.write_text("another build")
        self.assertTrue(is_measured(lambda *_: None))
        self.assertTrue(is_measured(lambda *_: None, "--rounds=2"))

    def test_a_failed_side_is_not_repeated_and_costs_only_its_own_ratio(self) -> None:
        def stub(shape: str, side: str, number: int) -> None:
            if shape == MANY and side in ("Kafka", "other layout") and number == 2:
                raise RunFailed("no broker:\nsee /mnt/disk/broker.log, at 5 MB/s")

        status, output = self.run_grid(stub)
        self.assertEqual((status, self.runs[MANY, "Kafka"]), (1, 2))
        self.assertIn("  Kafka failed: no broker: see PATH, at 5 MB/s\n", output.split(MANY)[1])
        expected = ["400", "not measured", "not measured"]
        self.assertEqual(self.row(output, MANY), expected)
        self.assertIn("Failed runs left 2 of", grid.answer(output))
        self.assertIn("[11 shapes", self.page("README.md"))

    def test_a_failure_of_fast_ends_its_shape_and_a_grid_without_a_ratio_fails(self) -> None:
        def stub(shape: str, side: str, _: int) -> None:
            if (shape, side) == (MANY, "fast"):
                raise RunFailed("no space")

        status, output = self.run_grid(stub)
        self.assertEqual((status, self.runs[MANY, "Kafka"]), (1, 0))
        self.assertEqual(self.row(output, MANY), ["-", *["not measured"] * 2])
        self.assertEqual(self.run_grid(stub, "--only", MANY)[0], 3)

    def test_a_cold_kafka_is_named_and_can_only_cause_a_miss(self) -> None:
        def stub(shape: str, side: str, _: int) -> Any:
            return 200 if (shape, side) == (MANY, "Kafka") else None

        self.warms_up.return_value = False
        _, output = self.run_grid(stub, "--only", MANY, CACHED)
        self.assertIn("not judged: Kafka had not warmed up\n", output)
        self.assertEqual(self.row(output, CACHED)[2], "4.00 (4.00-4.00)†")
        self.assertEqual(self.row(output, MANY)[2], "2.00 (2.00-2.00)†")
        self.assertIn("MISSED: Kafka had not warmed up\n", output)
        self.assertIn("\n† Kafka had not warmed up", self.page("docs/findings/performance.md"))
        self.assertIn("In 2 of those shapes, Kafka did not", self.page("README.md"))

    def run_kafka(self, status: int, stderr: str, read: int | None) -> Any:
        """Runs a mock of ackmark, which stores a result unless `read` is None."""
        cell = {
            "counts": {"acknowledged_records": 9, "consumed_records": read},
            "rate": {"achieved_value_bytes_per_s": 5e6},
            "status_reason": "a broker ended" if status else None,
            "errors": {},
        }
        result = {"tool": {"build": "release"}, "cells": [cell]}

        def run(command: list[str], **_: object) -> subprocess.CompletedProcess[str]:
            if read is not None:
                folder = Path(command[command.index("--out") + 1], "grid/now")
                folder.mkdir(parents=True)
                (folder / "result.json").write_text(json.dumps(result))
            return subprocess.CompletedProcess(command, status, "", stderr)

        options = argparse.Namespace(ackmark="ackmark", data=".", kafka="jars", seconds=1)
        bench = BENCH["Bench"](options, BENCH["SHAPES"][0], KAFKA)
        with patch("subprocess.run", run), patch("time.sleep"):
            return bench.mb_per_s("Kafka")

    def test_kafka_runs_only_during_its_own_loads(self) -> None:
        with patch.object(WARM_KAFKA.Cluster, "send") as send:
            self.assertEqual(self.run_kafka(0, "", 9), 5)
        self.assertEqual([call.args[0].name for call in send.mock_calls], ["SIGCONT", "SIGSTOP"])

    def test_kafka_is_warm_once_a_load_causes_little_compiling(self) -> None:
        def warms_up(compiling_s: list[float]) -> tuple[bool, int]:
            """Each load takes 10 s of CPU time, and fails if it compiles nothing. Also returns the number of loads."""
            done: list[float] = []
            cluster = Mock(used_s=lambda: 10 * len(done), compiling_s=lambda: sum(done))

            def load() -> bool:
                done.append(compiling_s.pop(0))
                return done[-1] > 0

            return WARMS_UP(cluster, load, 3), len(done)

        self.assertEqual(warms_up([4, 0.9, 0]), (True, 2))
        self.assertEqual(warms_up([4, 2, 1.1, 0]), (False, 3))
        self.assertEqual(warms_up([0, 4, 0.5]), (True, 3))

    def test_a_failed_run_has_a_reason(self) -> None:
        for status, stderr, read, reason in [
            (0, "", 8, "the consumer read only 8 of 9 records"),
            (3, "a note\nackmark: no Java\n", None, "exit status 3: no Java"),
            (3, "stored in /tmp/a\n", 9, "exit status 3: a broker ended"),
            (6, "data is wrong: 1 lost\n", 9, "exit status 6: data is wrong: 1 lost"),
            (-9, "", None, "exit status -9"),
        ]:
            with self.assertRaisesRegex(RunFailed, f"^{reason}$"):
                self.run_kafka(status, stderr, read)

    def test_make_results_runs_the_grid_only_when_named_and_keeps_one_with_a_gap(self) -> None:
        self.assertNotIn(plan.GRID, [step.name for step in plan.selected([])])
        (step,) = plan.selected(["grid"])

        def stub(_: str, side: str, __: int) -> None:
            if side == "Kafka":
                raise RunFailed("no Java")

        def call(command: list[str], environment: dict[str, str], stdout: io.StringIO) -> int:
            self.assertEqual(environment["ACKMARK_OLD"], sys.executable)
            status, output = self.run_grid(stub, *command[command.index(step.command[0]) + 1 :])
            stdout.write(output)
            return status

        for is_quick, shapes in (False, 12), (True, 1):
            options = argparse.Namespace(data=self.folder, kafka=self.folder, quick=is_quick)
            stage = self.folder / str(is_quick)
            with patch("measure.call", call), patch("measure.output", return_value="ackmark (a)"):
                measure.measure([step], options, stage)
            table = doc_tables.render("grid", stage) or ""
            self.assertEqual(table.count("| not measured"), shapes)
            self.assertIsNone(doc_tables.render("fast-beside-kafka", stage))
