"""Tests of the check for a calm host, and of the rounds that depend on it."""

import contextlib
import io
import itertools
import unittest
from collections.abc import Iterable
from typing import Any, NamedTuple
from unittest.mock import patch

from test_results import script

CALM, ROUNDS = script("calm.py"), script("rounds.py")
Reading, Sample = CALM["Reading"], CALM["Sample"]
CHECK_S, RUN_S = 1, 10


def paused_percent(gaps_us: Iterable[tuple[int, int]]) -> float:
    """Spins for a second that includes these gaps, each with its time on the run queue."""
    samples = [Sample(0, 0)]
    steps = itertools.chain(gaps_us, itertools.repeat((100, 0)))
    while samples[-1].clock_ns < 1e9:
        (clock_ns, waited_ns), (gap_us, waited_us) = samples[-1], next(steps)
        samples.append(Sample(clock_ns + 1_000 * gap_us, waited_ns + 1_000 * waited_us))
    return float(CALM["paused_percent"](samples))


class Check(unittest.TestCase):
    def test_either_kind_of_loss_disturbs_just_above_the_limit(self) -> None:
        for stolen, paused, is_calm in [
            (2.0, 2.0, True),
            (2.1, 0.0, False),
            (0.0, 2.1, False),
            (2.0, None, True),
            (2.1, None, False),
        ]:
            self.assertEqual(Reading(stolen, paused).is_calm(), is_calm, (stolen, paused))

    def test_a_gap_is_a_pause_from_one_millisecond_on(self) -> None:
        self.assertEqual(paused_percent([(999, 0)] * 500), 0)
        self.assertEqual(paused_percent([(1_000, 0)] * 20), 2.0)
        self.assertEqual(paused_percent([(21_000, 0)]), 2.1)

    def test_waiting_behind_our_own_processes_is_no_pause_and_hides_none(self) -> None:
        self.assertEqual(paused_percent([(8_100, 8_000)] * 100), 0)
        self.assertEqual(paused_percent([(8_100, 8_000)] * 50 + [(38_000, 8_000)]), 3.0)

    def test_a_wait_between_the_counter_and_the_clock_is_no_pause(self) -> None:
        # The process waits for half a second just before its second reading of the clock.
        waits = [0, 0, 0, *[500_000_000] * 5]
        clock = [0, 0, 500_000_100, 500_000_200, 500_000_300]
        with (
            patch("os.pread", side_effect=[b"0 %d 0" % wait for wait in waits]),
            patch("time.monotonic_ns", side_effect=clock),
        ):
            samples = list(itertools.islice(CALM["spin"](0), 3))
        self.assertEqual(CALM["paused_percent"](samples), 0)

    def test_stolen_time_is_that_of_the_checked_cpu(self) -> None:
        stat = "cpu  9 9 9 9 9 9 9 12 0\ncpu1 1 2 3 4 5 6 7 8 0\ncpu10 1 1 1 1 1 1 1 4 0\nctxt 5\n"
        self.assertEqual([CALM["stolen_ticks"](stat, cpu) for cpu in (1, 10)], [8, 4])

    def test_this_machine_can_be_checked(self) -> None:
        self.assertRegex(str(CALM["check"]()), r"^\d+\.\d % stolen, (\d+\.\d % paused|pauses not)")


class Outcome(NamedTuple):
    # The numbers of each side's kept runs, counted from 0.
    runs: Any
    summary: str
    stolen_percent: float
    # `s` stands for settling, `c` for a check and `r` for a run.
    order: str


def interleaved(host: str, rounds: int, limit_s: int) -> Outcome:
    """Runs two sides on a host whose checks are calm (`.`), disturbed (`x`) or partial (`?`)."""
    readings = {".": Reading(0, 0), "x": Reading(0, 5), "?": Reading(0, None)}
    checks, order = iter(host), []

    def check() -> object:
        order.append("c")
        return readings[next(checks)]

    def run() -> int:
        order.append("r")
        return order.count("r") - 1

    def stat() -> str:
        """The host steals 10 % of the first run, 20 % of the second, and so on."""
        runs = order.count("r")
        stolen = 10 * sum(range(runs + 1))
        return f"cpu {100 * (runs + order.count('c')) - stolen} 0 0 0 0 0 0 {stolen}"

    runner = ROUNDS["Rounds"](limit_s, lambda: order.append("s"))
    with (
        patch.object(ROUNDS["calm"], "check", check),
        patch("pathlib.Path.read_text", lambda _: stat()),
        patch("time.monotonic", lambda: CHECK_S * order.count("c") + RUN_S * order.count("r")),
        contextlib.redirect_stdout(io.StringIO()) as printed,
        contextlib.redirect_stderr(io.StringIO()),
    ):
        runs = runner.interleave(rounds, [run, run])
        runner.print_summary()
    assert next(checks, None) is None, "every check is used"
    return Outcome(runs, printed.getvalue(), runner.stolen_percent, "".join(order))


class CalmRounds(unittest.TestCase):
    def test_the_sides_alternate_and_each_check_follows_a_cool_down(self) -> None:
        outcome = interleaved("....", 3, 120)
        self.assertEqual(outcome.runs, [[0, 3, 4], [1, 2, 5]])
        self.assertEqual(outcome.order, "scrrscrrscrrsc")
        expected = "Calm host: 3 of the table's 3 rounds were calm. Dropped rounds: 0.\n"
        self.assertEqual(outcome.summary, expected)

    def test_time_that_is_stolen_only_under_our_load_drops_no_round(self) -> None:
        outcome = interleaved("...", 2, 120)
        self.assertEqual(outcome.stolen_percent, 25)
        self.assertIn("Dropped rounds: 0.", outcome.summary)

    def test_a_round_waits_for_a_calm_host(self) -> None:
        self.assertEqual(interleaved("xx..", 1, 120).order, "scscscrrsc")

    def test_a_disturbed_round_is_repeated_for_all_sides_in_the_same_order(self) -> None:
        outcome = interleaved("..x..", 2, 120)
        self.assertEqual(outcome.runs, [[0, 5], [1, 4]])
        self.assertEqual(outcome.stolen_percent, (10 + 20 + 50 + 60) / 4)
        self.assertRegex(outcome.summary, "^Calm host: 2 of .* 2 rounds .* Dropped rounds: 1.")

    def test_a_round_is_dropped_only_while_time_is_left(self) -> None:
        lost_s = 2 * RUN_S + 2 * CHECK_S
        repeated, kept = interleaved(".x.xx", 1, lost_s + 1), interleaved(".x.x", 1, lost_s)
        self.assertEqual([repeated.runs, kept.runs], [[[4], [5]], [[2], [3]]])
        self.assertRegex(repeated.summary, "^DISTURBED HOST: 0 of .* Dropped rounds: 2.")
        self.assertRegex(kept.summary, "^DISTURBED HOST: 0 of .* Dropped rounds: 1.")

    def test_a_host_that_never_calms_down_gives_a_marked_table(self) -> None:
        outcome = interleaved("x" * 8, 2, 5 * CHECK_S)
        self.assertEqual(outcome.runs, [[0, 3], [1, 2]])
        self.assertRegex(outcome.summary, "^DISTURBED HOST: 0 of the table's 2 rounds")

    def test_a_disturbed_check_counts_against_the_rounds_on_both_sides_of_it(self) -> None:
        self.assertRegex(interleaved(".x..", 3, 0).summary, "^DISTURBED HOST: 1 of the table's 3")

    def test_the_summary_says_if_pauses_could_not_be_checked(self) -> None:
        self.assertIn("no check for pauses", interleaved("??", 1, 120).summary)
