"""The interface check accepts reworded help, but not a changed flag, value or default."""

import contextlib
import io
import unittest

import interface
from program import RELEASES

MAX_WRITE = "flag survey --max-write default 250GB for each device"
CLIENT = "flag survey --client default by the file's keys, or else java"
SHARDS = "flag survey --shards default by the cores"
PARTITIONS = "flag survey --partitions default one for each shard"
BUDGET = "flag survey --budget default 3m"


def check_with(old: str, new: str | None) -> None:
    """Checks the names of all releases, with `old` replaced by `new` or else removed."""
    snapshots = RELEASES.glob("*/interface.txt")
    names = {name for snapshot in snapshots for name in snapshot.read_text().splitlines()}
    names.remove(old)
    with contextlib.redirect_stdout(io.StringIO()):
        interface.check(names if new is None else names | {new})


class Wording(unittest.TestCase):
    def test_a_default_in_words_may_be_reworded(self) -> None:
        for old, new in [
            (MAX_WRITE, "flag survey --max-write default 250GB per disk"),
            (CLIENT, "flag survey --client default java, unless the file is librdkafka's"),
            (SHARDS, "flag survey --shards default chosen from the number of cores"),
            (PARTITIONS, "flag survey --partitions default 1 per shard"),
        ]:
            with self.subTest(new):
                check_with(old, new)

    def test_a_changed_or_missing_flag_value_or_default_fails(self) -> None:
        for old, new in [
            (MAX_WRITE, "flag survey --max-write default 500GB for each device"),
            (CLIENT, "flag survey --client default by the file's keys, or else librdkafka"),
            (SHARDS, "flag survey --shards default 4"),
            (SHARDS, None),
            (PARTITIONS, "flag survey --partitions default two for each shard"),
            (BUDGET, "flag survey --budget default 5m"),
            (BUDGET, "flag survey --budget default about 3m"),
            ("flag survey --budget", None),
            ("flag drive --durability=direct", None),
        ]:
            with self.subTest(old=old, new=new), self.assertRaisesRegex(SystemExit, "missing"):
                check_with(old, new)
