"""Runs librdkafka's producers on a schedule, with the arguments, input and output of Producers.java.

It needs `pip install confluent-kafka`.
"""

import gc
import importlib
import json
import math
import sys
import threading
import time
from functools import partial
from pathlib import Path
from random import Random

RANDOM = Random(1)
STATISTICS_MS = 1_000


class Producer:
    """Is connected to every leader, and serves its callbacks on a thread of its own."""

    def __init__(self, topic: str, properties: dict[str, str]) -> None:
        self.statistics: list[tuple[float, str]] = []
        self.client = importlib.import_module("confluent_kafka").Producer(
            {
                **properties,
                "statistics.interval.ms": STATISTICS_MS,
                "stats_cb": lambda text: self.statistics.append((time.monotonic(), text)),
            }
        )
        for partition in self.client.list_topics(topic).topics[topic].partitions:
            self.client.produce(topic, b"0", partition=partition)
        self.is_open = True
        self.poller = threading.Thread(target=self.poll)
        self.poller.start()

    def poll(self) -> None:
        while self.is_open or len(self.client):
            self.client.poll(0.2)

    def sent(self, topic: str, begin: float, end: float) -> tuple[int, int]:
        """The records and batches of the statistics' intervals that lie within that time."""
        windows = [
            json.loads(text)["topics"][topic]["batchcnt"]
            for at, text in self.statistics
            if begin + STATISTICS_MS / 1e3 <= at <= end
        ]
        return sum(it["sum"] for it in windows), sum(it["cnt"] for it in windows)


def run(topic: str, producers: list[Producer], values: list[bytes], order: list[int]) -> None:
    """Measures after a second of warm-up, in which the producers begin at random."""
    rate, seconds, has_keys = order
    firsts = [RANDOM.randrange(rate // 2) for _ in producers]
    answers: dict[int, float] = {}

    def answer(number: int, error: object, _record: object) -> None:
        answers[number] = math.inf if error else time.monotonic()

    while any(len(producer.client) for producer in producers):
        time.sleep(0.01)
    begin = time.monotonic() + 1
    end = begin + seconds
    for number in range(-rate, rate * seconds):
        if (wait_s := begin + number / rate - time.monotonic()) > 0:
            time.sleep(wait_s)
        owner = number % len(producers)
        if number + rate >= firsts[owner]:
            key = str(10**9 + 99_991 * RANDOM.randrange(10_000)) if has_keys else None
            producers[owner].client.produce(
                topic, RANDOM.choice(values), key, on_delivery=partial(answer, number)
            )
    for producer in producers:
        producer.is_open = False
    for producer in producers:
        producer.poller.join()
    latencies = sorted(answers[it] - begin - it / rate for it in range(rate * seconds))
    records, batches = zip(*(it.sent(topic, begin, end) for it in producers), strict=True)
    print(
        sum(begin <= at < end for at in answers.values()) / seconds,
        sum(records) / sum(batches),
        *(1e3 * latencies[len(latencies) * percent // 100] for percent in [50, 99]),
        flush=True,
    )


def main() -> None:
    topic, samples, file = sys.argv[1:]
    values = Path(samples).read_bytes().splitlines()
    # A collection would pause the schedule.
    gc.disable()
    for line in sys.stdin:
        count, *order = map(int, line.split())
        properties = dict(it.split("=", 1) for it in Path(file).read_text().splitlines())
        run(topic, [Producer(topic, properties) for _ in range(count)], values, order)
        gc.collect()


if __name__ == "__main__":
    main()
