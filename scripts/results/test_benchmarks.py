"""Tests of what the benchmarks share. Nothing is measured, and no test waits."""

import argparse
import contextlib
import io
import itertools
import mmap
import unittest
from collections.abc import Iterable
from unittest.mock import patch

from test_results import script


def rested(writes_s: Iterable[float]) -> tuple[bool, float]:
    """Whether a drive with such writes becomes quiet, and when the rest ends."""
    passed: list[float] = []
    each, becomes_quiet = itertools.chain(writes_s, [0.001] * 999), script("rest.py")["becomes_quiet"]
    with patch("time.monotonic", lambda: sum(passed)), patch("time.sleep", passed.append):
        return becomes_quiet(lambda: passed.append(next(each)), 0.5), round(sum(passed), 1)


class Benchmarks(unittest.TestCase):
    def test_a_range_that_spans_the_target_is_undecided(self) -> None:
        bench = script("bench_request.py")
        for target, at_least, outcome in [
            (1.0, False, "MISSED"),
            (1.2, False, "undecided"),
            (2.3, False, "met"),
            (1.1, True, "met"),
            (1.2, True, "undecided"),
            (2.4, True, "MISSED"),
        ]:
            row = bench["Row"]("", [2.2, 1.26, 2.3], [2, 1, 1], target, at_least)
            self.assertRegex(str(row), rf"1\.26 \(1\.10-2\.30, 3 rounds\) .* {outcome}$")
            self.assertEqual(row.is_met(), (target < 1.26) == at_least)
        self.assertEqual(bench["Likeness"]("", [1, 9], [3, 3], 1.5).outcome(), "undecided")

    def test_a_heading_says_how_much_of_the_linger_is_subtracted(self) -> None:
        headings = map(script("bench_stream.py")["heading"], ("p50", "p99", "MB/s"))
        expected = ["p50 ms less half the linger", "p99 ms less the linger", "MB/s"]
        self.assertEqual(list(headings), expected)

    def test_a_rest_ends_one_window_after_the_last_stall(self) -> None:
        self.assertEqual(rested([]), (True, 0.5))
        self.assertEqual(rested([0.001] * 8 + [0.2]), (True, 0.9))
        self.assertEqual(rested([1.0]), (True, 1.5))

    def test_a_slow_drive_is_quiet_and_a_stalling_one_is_given_up(self) -> None:
        self.assertEqual(rested(itertools.repeat(0.03)), (True, 0.5))
        self.assertEqual(rested(itertools.cycle([0.001, 0.001, 0.05])), (False, 15))

    def test_a_drive_in_memory_that_is_left_out_fails_no_other_part(self) -> None:
        stream = script("bench_stream.py")
        with (
            patch("os.geteuid", return_value=1000),
            patch.multiple(stream["Bench"], in_turns=lambda *_: {}, report=lambda *_: True),
            contextlib.redirect_stdout(io.StringIO()) as printed,
        ):
            self.assertEqual(stream["main"]([]), 0)
            self.assertIn("left out: a loop device needs root", printed.getvalue())
            self.assertEqual(stream["main"](["--only", "memory"]), 3)
            with contextlib.redirect_stderr(io.StringIO()) as error:
                self.assertEqual(stream["main"](["--only", "max", "tail", "--ram-disk"]), 3)
            self.assertIn("--ram-disk: a loop device needs root", error.getvalue())

    def test_the_bare_logs_of_the_tail_roll_as_each_variant_does(self) -> None:
        stream = script("bench_stream.py")
        options = argparse.Namespace(data=".", segment_mib=16, warmup_ms=None)
        for mode, variant, flags in [
            ("page-cache", "preset=default", "64"),
            ("page-cache", "preset=fast", "64 --paced"),
            ("page-cache", "preset=fast write_back=at-roll", "64"),
            ("direct-dsync", "preset=default", "16 --expiry=delete"),
            ("direct-dsync", "preset=fast", "16 --expiry=recycle"),
            ("direct", "preset=default", "16 --expiry=recycle"),
        ]:
            bench = stream["Bench"](options, stream["PARTS"]["tail"], mode)
            self.assertEqual(bench.reference(variant), f"bare --segment-mib={flags}")

    def test_warm_memory_holds_only_the_first_page_of_each_stride(self) -> None:
        warm = script("warm_memory.py")
        stride = warm["STRIDE_BYTES"]
        with warm["kept"](3 * stride - 1) as memory:
            # A page that was freed reads as zeros.
            held = [at for at in range(0, len(memory), mmap.PAGESIZE) if memory[at]]
        self.assertEqual(held, [0, stride, 2 * stride])
