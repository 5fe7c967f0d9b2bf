"""Tests of how bench_shards.py reads valgrind's profiles and judges them. Nothing is measured."""

import unittest
from typing import Any

from test_results import script

BENCH = script("bench_shards.py")


def run(instructions: list[int], shards: int) -> Any:
    """Returns a run of ten batches of 1,000 bytes on one broker."""
    shard = {"messages": 5, "wake_ups": 2, "iterations": 4, "socket_bytes": 9, "written_bytes": 9}
    load = {"brokers": 1, "partitions": 4, "in_flight": 8, "batches": 10, "batch_bytes": 1000}
    return BENCH["Run"](load | {"shards": [shard] * shards}, instructions)


def report(two_shards: list[int]) -> str:
    """Returns the report for two shards with these instructions, where one shard needs 20,000."""
    case, row = BENCH["Case"], BENCH["Row"]
    rows = {
        case("fast", 16, 1): row(run([20_000], 1), None, 30_000),
        case("fast", 16, 2): row(run(two_shards, 2), run([24_000], 2), 40_000),
    }
    text: str = BENCH["report"](rows, 2.5)
    return text


class BenchShards(unittest.TestCase):
    def test_each_target_is_met_up_to_its_bound(self) -> None:
        for instructions, cost, busiest in [
            ([18_750, 6_250], "1.250 .* met", "1.500 .* met"),
            ([12_600, 12_600], "1.260 .* MISSED", "1.000 .* met"),
            ([16_000, 4_000], "1.000 .* met", "1.600 .* MISSED"),
        ]:
            self.assertRegex(report(instructions), f"2 shards over one +{cost}\n")
            self.assertRegex(report(instructions), f"16 connections +{busiest}\n")

    def test_counts_are_per_batch_and_an_idle_shard_lowers_the_mean(self) -> None:
        text = report([15_000, 10_000])
        self.assertRegex(text, r"16 KiB +2 +2,500 +1\.25 +4,000 +1\.00 +0\.40 +0\.80\n")
        self.assertRegex(text, r"16 KiB +2 +50\.0 % +100\.0 % +2\.00 +60\.0 % +1\.20\n")

    def test_the_projection_is_labelled_and_uses_the_most_shards(self) -> None:
        text = report([15_000, 10_000])
        self.assertRegex(text, r"Projection: .*\nfast, 16 KiB +2 +1\.0 +3\.0 +7\.0\n")
        self.assertIn("is not a measurement", text)

    def test_only_threads_that_worked_are_counted(self) -> None:
        profiles = ["", "summary: 0\ntotals: 0\n", "summary: 7\nfn=(1) a\n0 7\n\ntotals: 7\n"]
        self.assertEqual(BENCH["thread_instructions"](profiles), [7])

    def test_only_copies_below_the_counted_function_are_counted(self) -> None:
        frames = ["[root]", "0x1: memcpy", "0x2: ackmark::runtime::engine::stepped::counted_work"]
        points = [{"tb": 100, "fs": [1]}, {"tb": 20, "fs": [1, 2]}]
        self.assertEqual(BENCH["copied_bytes"]({"ftbl": frames, "pps": points}), 20)
        with self.assertRaisesRegex(SystemExit, "incomplete"):
            BENCH["copied_bytes"]({"ftbl": frames, "pps": [{"tb": 1, "fs": [1] * 500}]})
