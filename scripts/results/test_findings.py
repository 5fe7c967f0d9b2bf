"""Tests of the tables and sentences that the findings generate from stored output."""

import argparse
import contextlib
import io
import json
import re
import runpy
import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

import conclusions
import doc_tables
import targets
from stored import OUTPUT, PUBLISHED, ROOT
from test_results import script


def stream_output(fast: list[int], default: list[int], stolen_percent: int = 0) -> str:
    """What `bench-stream` prints for these MB/s in each round, where the bare replicas reach 100."""
    stream, variants = script("bench_stream.py"), ["preset=fast", "preset=default"]
    options = argparse.Namespace(data=".", segment_mib=16, warmup_ms=None, variant=variants)
    speeds = dict(zip([*variants, "bare"], [fast, default, [100] * len(fast)], strict=True))
    runs = {
        side: [stream["Run"]({"MB/s": speed, "CPU s/GB": 2}, [], stolen_percent) for speed in own]
        for side, own in speeds.items()
    }
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        stream["Bench"](options, stream["PARTS"]["max"], "fsync").report(runs)
    return printed.getvalue()


def table(output: str) -> list[list[object]]:
    return [list(row.values()) for row in targets.by_preset(output)]


class Findings(unittest.TestCase):
    def test_the_performance_page_has_every_published_value_and_no_target(self) -> None:
        page = doc_tables.regenerated(ROOT / "docs/findings/performance.md", PUBLISHED)
        outputs = "".join(file.read_text() for file in PUBLISHED.rglob(OUTPUT))
        judged = re.findall(r"(?m)^(?!  fast / earlier).* (?:met|MISSED|undecided)\b", outputs)
        values = re.findall(r"([\d.]+)(?: \(([\d.-]+), \d+ rounds\))? +[<>]= ", "\n".join(judged))
        self.assertGreater(len(values), 50)
        for value, spread in values:
            self.assertIn(f"| {value} ({spread})" if spread else f"| {value} |", page)
        self.assertNotRegex(page, r"MISSED|undecided|\| met|[<>]= ")

    def test_a_row_has_both_presets_and_the_stolen_time(self) -> None:
        load = "fsync at maximum throughput, MB/s"
        self.assertEqual(
            table(stream_output([80, 95, 92], [50, 40, 60], stolen_percent=7))[0],
            [f"{load} (7 % stolen)", "0.50 (0.40-0.60)", "0.92 (0.80-0.95)"],
        )
        self.assertEqual(
            table(stream_output([95], [50], stolen_percent=30))[0],
            [f"{load} (30 % stolen)", "0.50", "0.95"],
        )

    def test_a_miss_without_a_value_has_no_row_and_an_unknown_one_is_an_error(self) -> None:
        output = stream_output([95], [99])
        self.assertIn(targets.SLOWER, output)
        self.assertEqual([row[1:] for row in table(output)], [["0.99", "0.95"], ["1.00", "1.00"]])
        with self.assertRaisesRegex(SystemExit, "a new kind"):
            targets.figures("a new kind of row: MISSED\n")

    def test_a_storage_figure_that_was_not_measured_has_a_row(self) -> None:
        line = str(script("bench_storage.py")["Figure"]("p99", "too few samples", 3))
        self.assertEqual(list(targets.plain(line)), [{"Measurement": "p99", "Result": "not measured"}])

    def test_the_caption_says_whether_the_host_was_calm(self) -> None:
        rounds = script("rounds.py")["Rounds"](0, None)
        for disturbed, start in (0, "All rounds were calm.\n"), (1, "**DISTURBED HOST: 2 of"):
            rounds.kept, rounds.disturbed = 3, disturbed
            with contextlib.redirect_stdout(io.StringIO()) as printed:
                rounds.print_summary()
            output = f"ackmark 1 (0123456789ab), A CPU, Linux\n$ it\n{printed.getvalue()}"
            caption = doc_tables.benchmark_caption({"experiments/request": output})
            self.assertIn(f"A CPU, commit 0123456. {start}", caption)
            self.assertEqual(targets.figures(output), [])
        self.assertIn("not checked", targets.host("an older output\n"))

    def test_only_outputs_of_one_commit_on_a_calm_host_share_a_caption(self) -> None:
        def output(commit: str, dropped: int, remark: str = "") -> str:
            summary = f"Calm host: 3 of the table's 3 rounds were calm. Dropped rounds: {dropped}."
            return f"ackmark 1 ({commit * 12}), A CPU, Linux\n$ it\n{summary}{remark}\n"

        outputs = {"a": output("1", 0), "b": output("2", 0), "c": output("1", 0)}
        caption = doc_tables.benchmark_caption(outputs | {"d": output("1", 4, " No check.")})
        self.assertEqual(
            re.sub(r"\(\S+\)", "", caption).split("\n\n"),
            [
                "Output of [a], [c]: A CPU, commit 1111111. All rounds were calm.",
                "Output of [b]: A CPU, commit 2222222. All rounds were calm.",
                "Output of [d]: A CPU, commit 1111111. All rounds were calm. Dropped rounds: 4. No check.\n",
            ],
        )

    def test_the_conclusions_follow_the_values(self) -> None:
        output = stream_output([95], [50]) + stream_output([1_100], [900])
        self.assertIn("reach 0.50 to 9.00 times", conclusions.brokers_maximum(output))
        self.assertIn("reach 0.95 to 11.00 times", conclusions.brokers_maximum(output))
        self.assertIn("`preset=fast`, they reach 0.95 to 11.00 times", conclusions.presets(output))
        ratios = [("ack p50", "10.5 (9 to 12)"), ("ack p50", "0.80 (0.7 to 0.9)")]
        ratios += [("ack p99", "35.5 (20 to 63)"), ("records/s", "Kafka saturated")]
        rows: list[dict[str, object]] = [{"Figure": a, "Kafka / ackmark": b} for a, b in ratios]
        self.assertRegex(conclusions.kafka(rows), r"^[^.]* latency is 0\.80 to 10\.5 times[^.]*\.\n+$")

    def test_a_calibration_part_keeps_its_cpu_model_and_an_older_one_has_none(self) -> None:
        with patch.object(sys, "path", [str(ROOT / "scripts/calibrate"), *sys.path]):
            published = runpy.run_path(str(ROOT / "scripts/calibrate/published.py"))
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        published["store"].__globals__["STORED"] = folder

        def sentence() -> str:
            return str(published["regenerated"]("<!-- cpus -->\n<!-- end -->").splitlines()[1])

        for part in "drives", "syncs":
            published["store"](part, published["Output"](1, "abc", [], "Brand A"))
        self.assertEqual(sentence(), "All parts ran on Brand A CPUs.")
        (folder / "tails.json").write_text(json.dumps({"seed": 1, "commit": "abc", "rows": []}))
        self.assertEqual(
            sentence(),
            "`drives`, `syncs` ran on Brand A CPUs. "
            "The CPU model was not stored with the other parts.",
        )
