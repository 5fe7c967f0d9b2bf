#!/usr/bin/env python3
"""Load one broker with 50,000 records/s and check the driver's memory and schedule lag.

Exits with 1 if memory grows in the second half of the run or a record is sent 20 ms late.
Needs an otherwise idle machine: waiting for a CPU is schedule lag too.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import run_results

# The driver keeps 8 MiB of slow transfers each time it doubles their threshold.
GROWTH_MIB_MAX = 16
LAG_MS_MAX = 20

# The window is wide so that a stalled broker does not delay sends.
WORKLOAD = """name = "soak"
[cluster]
brokers = 1
replication_factor = 1
min_isr = 1
segment_bytes = "16MiB"
retention_bytes = "64MiB"
[load]
duration = "{seconds}s"
repeats = 1
in_flight_max = 65536
[matrix]
acks = ["all"]
durability = ["page-cache"]
rate = ["50k/s"]
record_bytes = [100]
"""


def resident_mib(pid: int) -> float:
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ackmark", default="target/release/ackmark")
    parser.add_argument(
        "--data", default=".", help="where the broker's log is kept meanwhile"
    )
    parser.add_argument("--seconds", type=int, default=1800)
    options = parser.parse_args()
    if options.seconds < 10:
        parser.error(f"--seconds {options.seconds}: must be at least 10")
    with tempfile.TemporaryDirectory() as out:
        workload = Path(out, "soak.toml")
        workload.write_text(WORKLOAD.format(seconds=options.seconds))
        command = [options.ackmark, "run", workload, "--no-floors", "--plain"]
        command += ["--data", options.data, "--out", out]
        memory: list[float] = []
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as driver:
            while len(memory) < options.seconds and driver.poll() is None:
                memory.append(resident_mib(driver.pid))
                time.sleep(1)
        if driver.returncode:
            return driver.returncode
        result = run_results.latest(out)
    lag = result["cells"][0]["latency"]["schedule_lag"]
    peaks = [max(memory[: len(memory) * tenth // 10]) for tenth in range(1, 11)]
    growth, lag_ms = peaks[9] - peaks[4], lag["max_ns"] / 1e6
    print("peak resident MiB after each tenth:", *(f"{peak:.0f}" for peak in peaks))
    print(f"growth in the second half: {growth:.1f} MiB (at most {GROWTH_MIB_MAX})")
    print(
        "schedule lag, ms:",
        *(f"{p}={ns / 1e6:.2f}" for p, ns in lag["percentiles_ns"].items()),
    )
    print(f"longest schedule lag: {lag_ms:.1f} ms (below {LAG_MS_MAX})")
    return 0 if growth <= GROWTH_MIB_MAX and lag_ms < LAG_MS_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
