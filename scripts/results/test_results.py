"""Tests of `make results` that measure nothing: stored results stand in for runs."""

import argparse
import json
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch

import bundle
import doc_tables
import measure
import plan
import rows
import seaweedfs
from abridge import NOTE, abridge
from stored import OUTPUT, PUBLISHED, RESULT, ROOT, figure_lines, load, program

BASELINE = "baselines/epyc-2cpu-virtio-ext4/default"


def script(name: str) -> dict[str, Any]:
    with patch.object(sys, "path", [str(ROOT / "scripts"), *sys.path]):
        return runpy.run_path(str(ROOT / "scripts" / name))


class Results(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_plan_takes_at_most_ninety_minutes(self) -> None:
        self.assertLessEqual(sum(step.seconds for step in plan.selected([])) / 60, 90)

    def test_the_published_results_stay_small(self) -> None:
        def size(folder: Path) -> int:
            return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())

        unabridged = size(PUBLISHED / plan.SURVEY) + size(PUBLISHED / plan.ISR_COST)
        self.assertLess(unabridged, 8e6)
        self.assertLess(size(PUBLISHED) - unabridged, 1e6)

    def test_no_published_result_names_the_data_directory(self) -> None:
        files = list(PUBLISHED.rglob(RESULT))
        self.assertTrue(files)
        for file in files:
            named = re.findall(r'"(?:directory|path)": "(/[^"]*)"', json.dumps(load(file.parent)))
            self.assertEqual(named, [], file)

    def test_the_program_accepts_every_workload_and_a_latency_has_five_repeats(self) -> None:
        counts = plan.files(*plan.COUNTS)
        for step in (it for it in plan.steps() if it.workload):
            command = [program(), "workloads", *measure.workload_arguments(step)]
            tables = tomllib.loads(subprocess.check_output(command, text=True))
            self.assertEqual(plan.estimate(tables), step.seconds, step.name)
            if step.name in plan.EVENTS:
                period = max(plan.duration(fault["every"]) for fault in tables["fault"])
                self.assertGreaterEqual(plan.duration(tables["load"]["duration"]) / period, 5)
            elif step.workload not in counts:
                self.assertGreaterEqual(tables["load"]["repeats"], 5, step.name)

    def test_compare_kafka_runs_the_published_workloads_with_their_settings(self) -> None:
        steps = [it for it in plan.selected(["vs-kafka"]) if it.name not in plan.EVENTS]
        self.assertEqual([Path(step.name).name for step in steps], ["latency", "throughput"])
        commands = subprocess.check_output(["make", "-n", "compare-kafka"], cwd=ROOT, text=True)
        # The other two have no published table.
        self.assertIn("compare_kafka.sh latency linger throughput failover\n", commands)
        for step in steps:
            written = tomllib.loads((plan.WORKLOADS / f"{step.name}.toml").read_text())
            heap_bytes = load(PUBLISHED / step.name)["workload"]["cluster"]["kafka_heap_bytes"]
            self.assertEqual(written["cluster"]["kafka_heap_bytes"], f"{heap_bytes >> 30}GiB")
            self.assertEqual(step.overrides, {})

    def test_unpublished_steps_run_only_when_named(self) -> None:
        names = [step.name for step in plan.selected(["default", "storage/gate", "group-size"])]
        self.assertEqual(names, ["baselines/default", "storage/gate", "experiments/group-size"])
        self.assertNotIn("storage/gate", [step.name for step in plan.selected(["storage"])])

    def test_a_missed_storage_figure_is_published_like_any_other(self) -> None:
        output = (
            "a: p50    1.64  <= 1.5    MISSED 4 ms / 2 ms\n"
            "b         1.09  <= 1.15   met\n"
            "c            -  <= 3      not measured: no fio\n"
        )
        self.assertEqual(
            figure_lines(output), [("a: p50", "1.64", "4 ms / 2 ms"), ("b", "1.09", "")]
        )

    def test_a_storage_ratio_is_published_with_its_range(self) -> None:
        def side(*percentiles: dict[str, float]) -> object:
            rounds = [{"percentiles_ns": it, "max_ns": 9e6} for it in percentiles]
            return [{"latency": {"acknowledged": it}} for it in rounds], "p99"

        ours, control = side({"p99": 1e6}, {"p99": 2e6}, {"p90": 3e6}), side(*[{"p99": 1e6}] * 3)
        figure = script("bench_storage.py")["latency_ratio"]("a", ours, control, 4)
        self.assertEqual(
            figure_lines(str(figure)),
            [("a", "2.00 (1.00-9.00, 3 rounds), undecided", "2.000 ms / 1.000 ms")],
        )
        self.assertTrue(figure.is_met(), "the median sets the exit status")

    def test_a_round_without_a_percentile_counts_where_it_cannot_move_the_median(self) -> None:
        latency_ms = script("bench_storage.py")["latency_ms"]

        def median(*percentiles: dict[str, float]) -> object:
            rounds = [{"percentiles_ns": it, "max_ns": 9e6} for it in percentiles]
            return latency_ms([{"latency": {"acknowledged": it}} for it in rounds], "p99.9")

        self.assertEqual(median({"p99.9": 1e6}, {"p99.9": 2e6}, {"p99": 3e6}), 2)
        self.assertIsNone(median({"p99.9": 1e6}, {"p99.9": 2e6}, {"p99": 1e6}))

    def test_a_missed_target_is_not_rounded_to_a_met_one(self) -> None:
        row = script("bench_request.py")["Row"]
        self.assertRegex(str(row("", [898], [1000], 0.9, True)), r" 0\.8980 .*MISSED")
        self.assertRegex(str(row("", [902], [1000], 0.9, True)), r" 0\.90 .*met")
        figure = script("bench_storage.py")["Figure"]
        self.assertRegex(str(figure("", 1.502, 1.5)), r" 1\.5020 .*MISSED")

    def test_a_row_is_not_judged_if_the_host_took_much_of_the_cpu_time(self) -> None:
        row = script("bench_request.py")["Row"]
        noted, disturbed = (row("", [1], [9], 1.5, stolen_percent=it) for it in (12, 50))
        self.assertRegex(str(noted), r"met +12 % stolen$")
        self.assertRegex(str(disturbed), r" 0\.11 .*not judged: 50 % stolen$")
        self.assertEqual([noted.is_met(), disturbed.is_met()], [True, False])

    def test_stolen_cpu_time_voids_a_latency_but_not_a_lost_record(self) -> None:
        bench = script("bench_storage.py")
        ticks = iter([(0, 0), (500, 1000), (500, 1000)])
        bench["with_steal"].__globals__["cpu_ticks"] = lambda: next(ticks)
        figures = [bench["ratio"]("p99", 1, 9, 1.5), bench["Figure"]("lost", 3, 0)]
        latency, lost = bench["with_steal"](iter(figures))
        self.assertRegex(str(latency), r"not measured: .*50\.0 % stolen")
        self.assertIn("MISSED", str(lost))

    def test_every_step_has_a_result_of_a_clean_release_build(self) -> None:
        latest = max(int(it.name[1:]) for it in ROOT.glob("fixtures/results/v*"))
        for step in plan.steps():
            folder = PUBLISHED / (BASELINE if step.matches("baselines") else step.name)
            with self.subTest(step.name):
                if step.workload:
                    result = load(folder)
                    self.assertRegex(result["tool"]["commit"], r"^[0-9a-f]{12}$")
                    self.assertEqual(result["tool"]["build"], "release")
                    self.assertEqual(result["schema_version"], latest)
                    self.assertEqual(result["status"], "complete")
                else:
                    self.assertRegex((folder / OUTPUT).read_text(), r"^ackmark \S+ \([0-9a-f]+\)")

    def test_a_comparison_keeps_kafkas_wins_and_shows_only_fair_ratios(self) -> None:
        systems = ("ackmark", "kafka")
        cells = [{"name": f"acks=all {it} 5/s", "status": "complete"} for it in systems]
        report = (
            "acks=all 5/s  ack p50       1 ms  2 ms  2.00  1.5 to 2.5\n"
            "              ack p99       1 ms  9 ms     -  no ratio: Kafka saturated\n"
            "              ack p99.9     8 ms  4 ms  0.50  too few repeats: 0.4, 0.6\n"
            "              consumed p50  1 ms  2 ms     -  no ratio: one repeat\n"
            "              consumed p99   1 s  2 ms     -  no ratio: both saturated\n"
        )
        self.assertEqual(
            [list(row.values()) for row in rows.comparison({"cells": cells}, report)],
            [
                ["`acks=all 5/s`", "ack p50", "1 ms", "2 ms", "2.00 (1.5 to 2.5)"],
                ["", "ack p99", "1 ms", "9 ms", "Kafka saturated"],
                ["", "ack p99.9", "8 ms", "4 ms", "too few repeats"],
                ["", "consumed p99", "1 s", "2 ms", "both saturated"],
            ],
        )

    def test_the_readme_shows_a_surveys_screen_and_picture(self) -> None:
        folder = self.folder / plan.SURVEY
        folder.mkdir(parents=True)
        (folder / OUTPUT).write_text("ackmark 1 (0123456789ab), A CPU, Linux\n$ it\n\n  a\nb\n")
        (folder / "survey.png").touch()
        readme = doc_tables.regenerated(ROOT / "README.md", self.folder)
        self.assertIn("```text\n  a\nb\n```\n\nA CPU, commit 0123456.\n", readme)
        picture = "](results/published/experiments/survey/survey.png)"
        self.assertEqual([part.count(picture) for part in readme.split("\n## ", 1)], [1, 0])

    def test_a_guide_quotes_the_first_sentence_of_a_published_output(self) -> None:
        folder = self.folder / plan.ISR_COST
        folder.mkdir(parents=True)
        (folder / OUTPUT).write_text("ackmark\n$ it\nReaders wait\n8.4 s. Writers do not.\n")
        page = doc_tables.regenerated(ROOT / "docs/guides/min-isr-cost.md", self.folder)
        self.assertIn("```text\nReaders wait\n8.4 s.\n```\n", page)

    def test_the_calibrations_table_on_the_page_on_fsync_is_left_alone(self) -> None:
        page = doc_tables.regenerated(ROOT / "docs/findings/fsync.md", self.folder)
        self.assertIn("<!-- ram_disk -->\n| Condition |", page)

    def test_the_pictures_chart_is_found_on_a_surveys_page(self) -> None:
        survey = ROOT / "fixtures/releases/be93aa37/verdicts/survey/stored"
        page = self.folder / "page.html"
        subprocess.check_output([program(), "report", survey, f"--html={page}"])
        self.assertRegex(measure.chart_page(page.read_text()), r'<section>\s*<h2 id="chart">')

    def test_the_readmes_two_results_are_published_so_that_report_opens_them(self) -> None:
        options = argparse.Namespace(chromium="true", quick=True, data=self.folder)
        for name, fixture in (plan.SURVEY, "surveys"), (plan.ISR_COST, "isr-costs"):
            command, stage = Path(name).name, self.folder / fixture
            out, run = stage / name, stage / "experiments/run"
            shutil.copytree(ROOT / "fixtures/releases/4a7a1b85" / fixture, run)
            out.mkdir()
            (out / f"{command}.png").touch()
            (run / command / "stored" / f"{command}.html").touch()
            expected = subprocess.check_output([program(), "report", run / command / "stored"])
            with patch("measure.call", return_value=0):
                measure.run_survey(options, out, command)
            published = self.folder / "published"
            stale = published / name / "workloads/earlier"
            stale.mkdir(parents=True)
            measure.publish([plan.Step(name, 1)], stage, published)
            self.assertTrue((out / measure.SURVEY_FOLDER / command / "stored").exists())
            shutil.rmtree(stage)
            report = [program(), "report", str(published / name)]
            self.assertEqual(subprocess.check_output(report), expected)
            self.assertIn(b"<svg", subprocess.check_output([*report, "--html=-"]))
            self.assertFalse(stale.exists())

    def test_a_published_result_does_not_name_the_data_directory(self) -> None:
        result = {"directory": f"{self.folder.resolve()}/probe", "device": "/dev/vda"}
        renamed = bundle.without_path(result, self.folder)
        self.assertEqual(renamed, {"directory": "DIR/probe", "device": "/dev/vda"})

    def test_every_table_is_in_the_docs_once(self) -> None:
        text = "".join(page.read_text() for page in doc_tables.PAGES)
        self.assertCountEqual([it[0] for it in doc_tables.BLOCK.findall(text)], doc_tables.NAMES)

    def test_an_edited_figure_is_a_difference(self) -> None:
        page = self.folder / "page.md"
        page.write_text("text\n<!-- s3 -->\n<!-- end -->\n")
        page.write_text(doc_tables.regenerated(page, PUBLISHED))
        self.assertEqual(doc_tables.differences(page, PUBLISHED), "")
        page.write_text(re.sub(r" [mu]s \|", "7 years |", page.read_text(), count=1))
        self.assertIn("7 years", doc_tables.differences(page, PUBLISHED))

    def test_a_second_call_measures_only_what_has_no_result(self) -> None:
        steps = [plan.Step(f"experiments/{name}", 1, Path(name)) for name in "abcd"]
        outcomes = [0, 6, measure.NotMeasured(), KeyboardInterrupt(), 0, 0]
        with patch("measure.run_workload", side_effect=outcomes) as run:
            with self.assertRaises(KeyboardInterrupt):
                measure.measure(steps, argparse.Namespace(), self.folder)
            failures = measure.measure(steps, argparse.Namespace(), self.folder)
        self.assertEqual("".join(it.args[0].name[-1] for it in run.call_args_list), "abcdcd")
        self.assertEqual(failures, ["experiments/b: kept, but its run ended with status 6"])

    def test_the_table_of_a_miss_is_kept_and_that_of_a_failed_benchmark_is_not(self) -> None:
        options = argparse.Namespace(data=self.folder, kafka=self.folder, quick=False)
        endings = {"missed": "SystemExit(1)", "refused": "SystemExit('no')", "crashed": "KeyError"}
        for name, ending in endings.items():
            benchmark = self.folder / f"{name}.py"
            benchmark.write_text(f"print('first row')\nraise {ending}\n")
            step = plan.Step(f"experiments/{name}", 1, command=(str(benchmark),))
            measure.measure([step], options, self.folder)
        kept = [file.parent.name for file in self.folder.rglob(OUTPUT)]
        self.assertEqual(kept, ["missed"])

    def test_a_storage_row_that_fails_after_its_first_figure_is_not_kept(self) -> None:
        bench = script("bench_storage.py")
        first = str(bench["Figure"]("p99", 2.0, 1.5))
        failure = bench["line"]("rolls", "-", "", "not measured: exit status 4")
        options = argparse.Namespace(data=self.folder, kafka=self.folder, quick=False)
        benchmark = self.folder / "benchmark.py"
        step = plan.Step("storage/rolls", 1, command=(str(benchmark), "rolls"))
        for text, is_kept in (f"{first}\n{failure}", False), (first, True):
            benchmark.write_text(f"print({text!r})\nraise SystemExit(1)\n")
            measure.measure([step], options, self.folder)
            self.assertEqual((self.folder / step.name).exists(), is_kept)

    def test_only_a_clean_build_of_the_commit_is_measured(self) -> None:
        with patch("measure.output", side_effect=["", "abc", "ackmark (abc)"]):
            self.assertEqual(measure.clean_commit(), "abc")
        for outputs in [" M src/lib.rs"], ["", "abc", "(abc-dirty)"], ["", "abc", "(def)"]:
            with patch("measure.output", side_effect=outputs), self.assertRaises(SystemExit):
                measure.clean_commit()

    def test_publishing_removes_stale_results_and_keeps_other_machines(self) -> None:
        stage, results = self.folder / "stage", self.folder / "results"
        names, other = ["baselines/default", "experiments/new"], "baselines/other/default"
        for folder in [*(stage / it for it in names), results / "experiments/old", results / other]:
            shutil.copytree(PUBLISHED / BASELINE, folder)
        measure.publish([plan.Step(name, 1) for name in names], stage, results)
        found = [str(file.parent.relative_to(results)) for file in results.rglob(RESULT)]
        self.assertCountEqual(found, [BASELINE, other, "experiments/new"])

    def test_an_abridged_result_gives_the_same_table_and_says_what_it_lacks(self) -> None:
        for table, name in {
            "durability-modes": "baselines/default",
            "leader-failover": "experiments/failover-elr",
            "group-policies": "experiments/group-policies",
            "s3": "experiments/s3",
            "unclean-recovery": "experiments/unclean-recovery-manual",
            "zone-rtt": "experiments/zone-rtt-controller",
            "throughput": "vs-kafka/throughput",
        }.items():
            folder = self.folder / name
            whole = ROOT / "fixtures/releases/be93aa37/results" / folder.name
            shutil.copytree(whole, folder)
            before = doc_tables.render(table, self.folder)
            abridge(folder)
            self.assertIn("|", before or "")
            self.assertEqual(doc_tables.render(table, self.folder), before)
            self.assertLess((folder / RESULT).stat().st_size, (whole / RESULT).stat().st_size)
            report = subprocess.check_output([program(), "report", folder], text=True)
            self.assertIn(NOTE, " ".join(report.split()))

    def test_an_experiment_that_was_not_measured_keeps_its_result(self) -> None:
        kept = self.folder / "results/experiments/kept"
        shutil.copytree(PUBLISHED / BASELINE, kept)
        measure.publish([plan.Step("experiments/kept", 1)], self.folder / "stage", kept.parents[1])
        self.assertTrue((kept / RESULT).exists())

    def test_seaweedfs_stays_on_loopback_without_telemetry(self) -> None:
        for flag in "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false":
            self.assertIn(flag, seaweedfs.arguments({}))
