"""Checks --hosts on three network namespaces, and zone_rtt against a delay that is not ackmark's."""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from harness import Harness, Row
from namespaces import address, connect, rows_of, run, within

TRIALS = ["survey", "verdict", "delay"]
HOSTS = (1, 2, 3)
DRIVER = 9
ECHO_PORT = 7007
TOLERANCE = 0.15
RATE_PER_S = 50
WORKLOAD = """name = "{name}"
[cluster]
{cluster}
[load]
warmup = "500ms"
duration = "2s"
repeats = 3
[matrix]
acks = ["all"]
durability = ["page-cache"]
rate = [{rate}]
"""


def echo() -> None:
    with socket.create_server(("", ECHO_PORT)) as server:
        while True:
            connection, _ = server.accept()
            with connection:
                while byte := connection.recv(1):
                    connection.sendall(byte)


def ping(to: str) -> None:
    """Prints the median round trip in microseconds, at the pace of the workload."""
    times = []
    with socket.create_connection((to, ECHO_PORT), timeout=10) as connection:
        for _ in range(RATE_PER_S):
            time.sleep(1 / RATE_PER_S)
            started = time.perf_counter()
            connection.sendall(b".")
            connection.recv(1)
            times.append(time.perf_counter() - started)
    print(1e6 * median(times))


class Lab:
    """Three hosts and a driver on a bridge, in the current directory. Each host has its own clock."""

    def __init__(self, ackmark: Path) -> None:
        self.ackmark = ackmark
        self.daemons: list[subprocess.Popen[bytes]] = []
        connect([*HOSTS, DRIVER])
        run("mkdir /run/sshd")
        for key in ("host", "user"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        root = Path.cwd()
        Path("sshd_config").write_text(
            f'HostKey "{root}/host"\nAuthorizedKeysFile "{root}/user.pub"\nStrictModes no\nUsePAM no\n'
            "PidFile none\nPermitRootLogin yes\n"
        )
        Path("ssh_config").write_text(
            f'User root\nIdentityFile "{root}/user"\nIdentitiesOnly yes\nStrictHostKeyChecking no\n'
            "UserKnownHostsFile /dev/null\nLogLevel ERROR\nConnectionAttempts 10\n"
        )
        tables = ['ssh_config = "ssh_config"']
        for host in HOSTS:
            data = root / f"disk{host}"
            data.mkdir()
            ip = json.dumps(address(host))
            tables.append(f"[[host]]\nssh = {ip}\naddress = {ip}\ndata = {json.dumps(str(data))}")
            clock = ["unshare", "--time", "--monotonic", str(1000 * host)]
            self.start([*within(host), *clock, "/usr/sbin/sshd", "-D", "-f", f"{root}/sshd_config"])
            self.start([*within(host), sys.executable, __file__, "--echo"])
        Path("hosts.toml").write_text("\n".join(tables))
        for host in HOSTS:
            subprocess.run([*within(DRIVER), "ssh", "-F", "ssh_config", address(host), "true"], check=True)

    def start(self, command: list[str]) -> None:
        """Its input stays open: wirefilter ends without it."""
        self.daemons.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))

    def drive(self, *arguments: str) -> int:
        command = [*within(DRIVER), str(self.ackmark), *arguments]
        return subprocess.run(command, check=False, stdout=sys.stderr).returncode

    def delay(self, milliseconds: int) -> str:
        """Delays both directions of every link to the bridge, and returns the tool's name."""
        netem = f"root netem delay {milliseconds}ms"
        trial = ["tc", "qdisc", "add", "dev", f"port{DRIVER}", *netem.split()]
        if subprocess.run(trial, check=False, stderr=subprocess.DEVNULL).returncode == 0:
            for host in (*HOSTS, DRIVER):
                run(f"tc qdisc replace dev port{host} {netem}")
                run(f"tc -n host{host} qdisc add dev eth0 {netem}")
            return "netem"
        if not (shutil.which("vde_switch") and shutil.which("wirefilter")):
            sys.exit("this kernel has no netem: install vde-switch and vde-wirefilter")
        for host in (*HOSTS, DRIVER):
            run(
                f"ip link add name stub{host} up type bridge",
                f"ip tuntap add near{host} mode tap",
                f"ip tuntap add far{host} mode tap",
                f"ip link set port{host} master stub{host}",
                f"ip link set near{host} master stub{host} up",
                f"ip link set far{host} master switch up",
                f"vde_switch --daemon --hub --tap near{host} --sock /run/vde{host}",
            )
            self.start(["wirefilter", "-v", f"/run/vde{host}:tap://far{host}", "-d", str(milliseconds)])
        return "wirefilter"

    def round_trip_us(self, host: int, to: str) -> float:
        return float(subprocess.check_output([*within(host), sys.executable, __file__, "--ping", to]))

    def median_us(self, name: str, cluster: str, *arguments: str) -> float:
        Path(f"{name}.toml").write_text(WORKLOAD.format(name=name, cluster=cluster, rate=RATE_PER_S))
        if status := self.drive("run", f"{name}.toml", "--no-floors", *arguments):
            sys.exit(f"the run `{name}` ended with status {status}")
        result = json.loads((max(Path("results", name).iterdir()) / "result.json").read_text())
        return float(result["cells"][0]["latency"]["acknowledged"]["percentiles_ns"]["p50"]) / 1e3


def check_survey(lab: Lab, budget: str) -> Iterator[Row]:
    status = lab.drive("survey", "--hosts", "hosts.toml", "--budget", budget, "--out", "full")
    yield Row("a survey", "status 0", f"status {status}", status == 0)
    if status:
        return
    summary = json.loads((max(Path("full/survey").iterdir()) / "survey.json").read_text())["summary"]
    answered = sum(bool(section["tables"]) for section in summary["sections"])
    yield Row("its machines", "3 hosts", summary["host"], summary["host"].startswith("3 hosts of"))
    yield Row("its answers", "at least 3", str(answered), answered >= 3)
    left = len(list(Path().glob("disk*/*")))
    yield Row("files left on the hosts", "0", str(left), not left)


def check_verdict(lab: Lab, budget: str) -> Iterator[Row]:
    need = ["--need", "1MB/s", "--p99", "2s", "--budget", budget]
    status = lab.drive("survey", "--hosts", "hosts.toml", *need, "--out", "need")
    yield Row("a verdict on an easy load", "status 0", f"status {status}", status == 0)


def check_delay(lab: Lab, milliseconds: int) -> Iterator[Row]:
    tool = lab.delay(milliseconds)
    pairs = [(DRIVER, 1), (1, 2), (2, 3), (3, 1)]
    round_trip = median(lab.round_trip_us(host, address(to)) for host, to in pairs)
    # zone_rtt is added to the round trip of loopback.
    added = round(round_trip - lab.round_trip_us(1, "127.0.0.1"))
    remote = lab.median_us("delayed", "", "--hosts", "hosts.toml")
    local = lab.median_us("emulated", f'zone_rtt = "{added}us"')
    yield Row(
        f"median of acks=all at a round trip of {round_trip:.0f} us",
        f"{remote:.0f} us over {tool}",
        f"{local:.0f} us with zone_rtt = {added}us",
        abs(local / remote - 1) <= TOLERANCE,
    )


def add_arguments(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--delay-ms", type=int, default=1, help="a round trip has four of them")


def check(harness: Harness) -> Iterator[Row]:
    budget = harness.options.budget or "100s"
    return rows_of(harness, __file__, budget, str(harness.options.delay_ms), *harness.chosen(TRIALS))


def main() -> None:
    match sys.argv[1:]:
        case ["--echo"]:
            echo()
        case ["--ping", to]:
            ping(to)
        case [ackmark, budget, delay_ms, *trials] if os.getpid() == 1:
            lab = Lab(Path(ackmark))
            rows = {
                "survey": check_survey(lab, budget),
                "verdict": check_verdict(lab, budget),
                "delay": check_delay(lab, int(delay_ms)),
            }
            for trial in trials:
                for row in rows[trial]:
                    print(json.dumps(row), flush=True)
        case _:
            sys.exit("this runs only in its own namespaces: use make survey-hosts")


if __name__ == "__main__":
    main()
