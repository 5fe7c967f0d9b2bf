"""Checks a run on six CPUs and three drives against what the guest's kernel recorded."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

CPUS = 6
DRIVES = ["broker-1", "broker-2", "broker-3"]
# QEMU's drives report 323 K.
CELSIUS = 50


def placement_failures(cell: Any) -> Iterator[str]:
    pin = next(found for found in cell["observed"] if found["factor"] == "pin")
    expected = "CPUs: broker-1 5; broker-2 4; broker-3 3; controller 0; driver 1-2"
    if (pin["observed"], pin["detail"]) != ("true", expected):
        yield f"wrong placement: {pin}"


def device_failures(run: Path, cell: Any, broker: str) -> Iterator[str]:
    name, before, after = (run / broker).read_text().splitlines()
    kernel_bytes = 512 * (int(after.split()[6]) - int(before.split()[6]))
    device = next(found for found in cell["devices"] if broker in found["nodes"])
    if device["name"] != name or ("controller" in device["nodes"]) != (broker == DRIVES[0]):
        yield f"{broker} belongs on {name}: {device}"
    payload = cell["counts"]["acknowledged_value_bytes"]
    node = next(found for found in cell["repeats"][0]["nodes"] if found["name"] == broker)
    has_replica = node["process"]["written_bytes"] >= payload
    written = device["written_bytes"]
    if written > kernel_bytes or (written > payload / 2) != has_replica:
        yield f"{name}: {written} bytes, but the kernel counted {kernel_bytes}"
    if has_replica and not (device["flushes"] and device["utilisation"]):
        yield f"{name} holds a replica but was idle: {device}"
    # The last drive's SMART log is out of reach, as for a user without privileges.
    has_smart = broker != DRIVES[-1]
    has_sensor = has_smart or (run / "hwmon").exists()
    health = (CELSIUS if has_sensor else None, False if has_smart else None)
    if (device["temperature_max_celsius"], device["throttled"]) != health:
        yield f"{name} should have the temperature and throttling {health}: {device}"
    metrics = {series["metric"] for series in cell["timeline"] if series["source"] == name}
    if "utilisation" not in metrics or ("temperature_celsius" in metrics) != has_sensor:
        yield f"{name} has the series {metrics}"


def failures(run: Path, result: Any) -> Iterator[str]:
    cell = result["cells"][0]
    yield from placement_failures(cell)
    for broker in DRIVES:
        yield from device_failures(run, cell, broker)
    half = cell["counts"]["acknowledged_value_bytes"] / 2
    if sum(device["written_bytes"] > half for device in cell["devices"]) != 2:
        yield "two drives should hold a replica"
    yield from (it for it in result["warnings"] if "share a device" in it or "NOT SHOWN" in it)
