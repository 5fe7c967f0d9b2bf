"""Runs pinned on two emulated sockets with SMT, and checks the threads as the kernel lists them."""

import argparse
import re
import shutil
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import guest

# QEMU numbers the threads of a core consecutively.
SMP = "24,sockets=2,cores=6,threads=2"
CPUS_PER_SOCKET = 12
BROKERS = SHARDS = 3
RECORD_BYTES = 32 << 10
IMBALANCE_MAX = 1.5
# The kernel options and the workloads of each boot.
BOOTS = {"balanced": ("", ["leaders", "replicas"]), "isolated": ("isolcpus=2-23", ["replicas"])}


@dataclass
class Thread:
    name: str
    cpus: set[int]
    written_bytes: int


def parse_cpus(text: str) -> set[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return {cpu for ends in ranges for cpu in range(int(ends[0]), int(ends[-1]) + 1)}


def read_brokers(samples: Path) -> list[list[Thread]]:
    """The last sample of each thread, by broker."""
    tasks: dict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    pattern = r"/proc/(\d+)/task/(\d+)/\w+:(\w+):\s+(.*)"
    for process, task, key, value in re.findall(pattern, samples.read_text()):
        tasks[process, task][key] = value
    processes = defaultdict(list)
    for (process, _), it in tasks.items():
        if it.keys() == {"Name", "Cpus_allowed_list", "wchar"}:
            cpus = parse_cpus(it["Cpus_allowed_list"])
            processes[process].append(Thread(it["Name"], cpus, int(it["wchar"])))
    return [threads for threads in processes.values() if shards_of(threads)]


def shards_of(threads: list[Thread]) -> list[Thread]:
    return [it for it in threads if re.fullmatch(r"shard \d+", it.name)]


def broker_failures(threads: list[Thread], syncs: bool) -> Iterator[str]:
    shards = shards_of(threads)
    shard_cpus = {cpu for it in shards for cpu in it.cpus}
    # A helper is named after its shard.
    written = [sum(it.written_bytes for it in threads if own.name in it.name) for own in shards]
    helpers = [it for it in threads if it.name.endswith("helper")]
    held: dict[int, float] = defaultdict(float)
    for helper in helpers:
        for cpu in helper.cpus:
            held[cpu] += 1 / len(helper.cpus)
    counts = {cpu: round(count, 1) for cpu, count in sorted(held.items())}
    print(f"  shards on {sorted(shard_cpus)} wrote {written} bytes; helpers by CPU: {counts}")
    if len(shard_cpus) != SHARDS or len({cpu // 2 for cpu in shard_cpus}) != SHARDS:
        yield "each shard should have a core of its own"
    if len({cpu // CPUS_PER_SOCKET for cpu in [*shard_cpus, *held]}) != 1:
        yield "a broker spans both sockets"
    if min(written) < 2 * RECORD_BYTES:
        yield "a shard has no partition"
    if max(written) > IMBALANCE_MAX * sum(written) / SHARDS:
        yield f"a shard carries over {IMBALANCE_MAX} times the mean"
    if syncs and len(helpers) < SHARDS:
        yield "a shard has no helper thread"
    if any(count > -(-len(helpers) // SHARDS) for count in counts.values()):
        yield "a CPU holds more than its share of the helper threads"
    if shard_cpus & held.keys():
        yield "helper threads run on a shard's CPU"


def failures(run: Path, is_isolated: bool) -> Iterator[str]:
    if (run / "status").read_text().strip() != "0":
        yield f"the run failed: see {run / 'log'}"
    brokers = read_brokers(run / "threads")
    if len(brokers) != BROKERS:
        yield f"{len(brokers)} brokers were seen"
    owners: Counter[int] = Counter()
    for threads in brokers:
        yield from broker_failures(threads, syncs=run.name == "replicas")
        own = [it for it in threads if it.name.startswith("shard")]
        owners.update({cpu // 2 for it in own for cpu in it.cpus})
        if is_isolated and any(len(it.cpus) > 1 for it in own):
            yield "a thread on isolated CPUs is left to the scheduler"
    yield from (f"brokers share core {core}" for core, count in owners.items() if count > 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ackmark", type=Path, help="the executable to test")
    parser.add_argument("kernel", help="a series such as 6.1, or a kernel .deb file")
    parser.add_argument("--work", type=Path, default="target/nvme", help="for packages and results")
    parser.add_argument("--parts", nargs="*", choices=BOOTS, help="default: all")
    arguments = parser.parse_args()
    guest.require_tools(parser)
    work = arguments.work.resolve()
    out = work / "cores"
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)
    kernel = guest.unpack_kernel(arguments.kernel, work)
    tools = guest.unpack(guest.PACKAGES, work / "tools")
    guest.build_initrd(arguments.ackmark.resolve(), tools, kernel, out / "initrd", btrfs=False)
    status = 0
    for boot in arguments.parts or BOOTS:
        options, workloads = BOOTS[boot]
        hardware = guest.Hardware(SMP, numa_nodes=2, kernel_options=options)
        guest.boot(kernel, out / "initrd", ["plain"], workloads, out / boot, hardware)
        for workload in workloads:
            print(f"{boot}, {workload}:")
            for failure in failures(out / boot / workload, boot == "isolated"):
                print(f"  FAILED: {failure}")
                status = 1
    return status


if __name__ == "__main__":
    raise SystemExit(main())
