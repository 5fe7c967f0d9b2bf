"""Tests of `make results` that measure nothing: stored results stand in for runs."""

import argparse
import gzip
import json
import re
import runpy
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

import doc_tables
import plan
import rows
import seaweedfs
from stored import OUTPUT, RESULT, ROOT, figure_lines, load

import measure

RESULTS = ROOT / "results"
BASELINE = "baselines/epyc-2cpu-virtio-ext4/default"


class Results(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_plan_takes_about_two_hours(self) -> None:
        self.assertLess(sum(step.seconds for step in plan.selected([])) / 60, 135)

    def test_storage_rows_run_only_when_named(self) -> None:
        names = [step.name for step in plan.selected(["default", "storage/gate"])]
        self.assertEqual(names, ["baselines/default", "storage/gate"])
        self.assertEqual(len(plan.selected([]) + plan.selected(["storage"])), len(plan.steps()))

    def test_a_missed_storage_figure_is_published_like_any_other(self) -> None:
        output = (
            "a: p50    1.64  <= 1.5    MISSED 4 ms / 2 ms\n"
            "b         1.09  <= 1.15   met\n"
            "c            -  <= 3      not measured: no fio\n"
        )
        self.assertEqual(
            figure_lines(output), [("a: p50", "1.64", "4 ms / 2 ms"), ("b", "1.09", "")]
        )

    def test_a_round_without_a_percentile_counts_where_it_cannot_move_the_median(self) -> None:
        latency_ms = runpy.run_path(str(ROOT / "scripts/bench_storage.py"))["latency_ms"]

        def median(*percentiles: dict[str, float]) -> object:
            rounds = [{"percentiles_ns": it, "max_ns": 9e6} for it in percentiles]
            return latency_ms([{"latency": {"acknowledged": it}} for it in rounds], "p99.9")

        self.assertEqual(median({"p99.9": 1e6}, {"p99.9": 2e6}, {"p99": 3e6}), 2)
        self.assertIsNone(median({"p99.9": 1e6}, {"p99.9": 2e6}, {"p99": 1e6}))

    def test_every_step_has_a_result_of_a_clean_release_build(self) -> None:
        latest = max(int(it.name[1:]) for it in ROOT.glob("fixtures/results/v*"))
        for step in plan.steps():
            folder = RESULTS / (BASELINE if step.matches("baselines") else step.name)
            with self.subTest(step.name):
                if step.workload:
                    result = load(folder)
                    self.assertRegex(result["tool"]["commit"], r"^[0-9a-f]{12}$")
                    self.assertEqual(result["tool"]["build"], "release")
                    self.assertEqual(result["schema_version"], latest)
                else:
                    self.assertRegex((folder / OUTPUT).read_text(), r"^ackmark \S+ \([0-9a-f]+\)")

    def test_a_comparison_keeps_kafkas_wins_and_says_how_a_cell_ran(self) -> None:
        def cell(system: str, cpu: float, verdict: str) -> dict[str, object]:
            broker = {"name": "broker-1", "process": {"repeat_cpu_seconds": cpu}}
            return {
                "name": f"acks=all {system} 5/s",
                "status": "complete",
                "factors": {"system": system},
                "observed": [{"factor": "mode", "verdict": verdict}],
                "repeats": [{"nodes": [broker]}],
            }

        result = {"cells": [cell("ackmark", 2, "confirmed"), cell("kafka", 3, "differs")]}
        report = (
            "acks=all 5/s  ack p50       1 ms  2 ms  2.00  1.5 to 2.5\n"
            "              ack p99.9     8 ms  4 ms  0.50  too few repeats: 0.4, 0.6\n"
            "              consumed p50  1 ms  2 ms  2.00  one repeat\n"
        )
        title = "`acks=all 5/s` (Kafka window full)"
        self.assertEqual(
            [list(row.values()) for row in rows.comparison(result, report)],
            [
                [title, "ack p50", "1 ms", "2 ms", "2.00", "1.5 to 2.5"],
                ["", "ack p99.9", "8 ms", "4 ms", "0.50", "too few repeats"],
                ["", "broker CPU", "2.00 s", "3.00 s", "1.50", ""],
            ],
        )

    def test_every_table_is_in_the_docs_once(self) -> None:
        text = "".join(page.read_text() for page in doc_tables.PAGES)
        self.assertCountEqual([it[0] for it in doc_tables.BLOCK.findall(text)], doc_tables.NAMES)

    def test_an_edited_figure_is_a_difference(self) -> None:
        page = self.folder / "page.md"
        page.write_text("text\n<!-- scale -->\n<!-- end -->\n")
        page.write_text(doc_tables.regenerated(page, RESULTS))
        self.assertEqual(doc_tables.differences(page, RESULTS), "")
        page.write_text(re.sub(r" [mu]s \|", "7 years |", page.read_text(), count=1))
        self.assertIn("7 years", doc_tables.differences(page, RESULTS))

    def test_a_second_call_measures_only_what_has_no_result(self) -> None:
        steps = [plan.Step(f"experiments/{name}", 1, Path(name)) for name in "abcd"]
        outcomes = [0, 6, measure.NotMeasured(), KeyboardInterrupt(), 0, 0]
        with patch("measure.run_workload", side_effect=outcomes) as run:
            with self.assertRaises(KeyboardInterrupt):
                measure.measure(steps, argparse.Namespace(), self.folder)
            failures = measure.measure(steps, argparse.Namespace(), self.folder)
        self.assertEqual("".join(it.args[0].name[-1] for it in run.call_args_list), "abcdcd")
        self.assertEqual(failures, ["experiments/b: kept, but its run ended with status 6"])

    def test_only_a_clean_build_of_the_commit_is_measured(self) -> None:
        with patch("measure.output", side_effect=["", "abc", "ackmark (abc)"]):
            self.assertEqual(measure.clean_commit(), "abc")
        for outputs in [" M src/lib.rs"], ["", "abc", "(abc-dirty)"], ["", "abc", "(def)"]:
            with patch("measure.output", side_effect=outputs), self.assertRaises(SystemExit):
                measure.clean_commit()

    def test_kafka_gets_its_fastest_complete_candidate(self) -> None:
        runs = [("complete", 1), ("partial", 9), ("complete", 3), ("complete", 2)]
        for name, (status, rate) in zip(plan.KAFKA_CANDIDATES, runs, strict=True):
            self.assertRaises(measure.NotMeasured, measure.best_candidate, self.folder)
            folder = self.folder / f"vs-kafka/settings-{name}"
            folder.mkdir(parents=True)
            result = {"status": status, "cells": [{"rate": {"achieved_per_s": rate}}]}
            (folder / RESULT).write_bytes(gzip.compress(json.dumps(result).encode()))
        self.assertEqual(measure.best_candidate(self.folder), "few-threads")

    def test_publishing_removes_stale_results_and_keeps_other_machines(self) -> None:
        stage, results = self.folder / "stage", self.folder / "results"
        names, other = ["baselines/default", "experiments/new"], "baselines/other/default"
        for folder in [*(stage / it for it in names), results / "experiments/old", results / other]:
            shutil.copytree(RESULTS / BASELINE, folder)
        measure.publish([plan.Step(name, 1) for name in names], stage, results)
        found = [str(file.parent.relative_to(results)) for file in results.rglob(RESULT)]
        self.assertCountEqual(found, [BASELINE, other, "experiments/new"])

    def test_an_experiment_that_was_not_measured_keeps_its_result(self) -> None:
        kept = self.folder / "results/experiments/kept"
        shutil.copytree(RESULTS / BASELINE, kept)
        measure.publish([plan.Step("experiments/kept", 1)], self.folder / "stage", kept.parents[1])
        self.assertTrue((kept / RESULT).exists())

    def test_targets_of_merged_workloads_run_their_successors(self) -> None:
        for name, variants in [
            ("group-bounce", ["processes"]),
            ("group-drain", ["1", "4"]),
            ("group-durability", ["page-cache", "fsync", "direct-dsync"]),
        ]:
            targets = [f"experiment-{name}-{variant}" for variant in variants]
            commands = subprocess.check_output(["make", "-n", *targets], cwd=ROOT, text=True)
            self.assertEqual(commands.count(f"experiments.sh {name}\n"), len(variants))
            self.assertTrue((plan.WORKLOADS / f"experiments/{name}.toml").exists())

    def test_seaweedfs_stays_on_loopback_without_telemetry(self) -> None:
        for flag in "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false":
            self.assertIn(flag, seaweedfs.arguments({}))
