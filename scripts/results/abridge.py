"""Reduces a result to its summaries, because every publication stays in the git history.

What remains is a valid result, from which the same tables are generated.
"""

from pathlib import Path

from stored import Json, load, store

HISTOGRAM = "histogram_v2_deflate_base64"
NOTE = (
    "abridged for publication: stages, timelines, stalls, machine pauses, ISR events and most "
    "histograms are left out"
)


def drop_histograms(value: object) -> None:
    if isinstance(value, dict):
        value.pop(HISTOGRAM, None)
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            drop_histograms(item)


def abridge_repeat(repeat: Json, compared: tuple[str, ...]) -> None:
    repeat["intervals"] = []
    if not compared:
        repeat["nodes"] = []
    if group := repeat.get("group"):
        group["partitions"] = []
    drop_histograms([value for key, value in repeat.items() if key not in compared])


def abridge_cell(cell: Json, compared: tuple[str, ...]) -> None:
    """Keeps the repeats' histograms of the latencies in `compared`."""
    cell["stages"] = []
    for key in ("stage_sum_p50_ns", "stage_p50_sum_ns", "acknowledged_p50_ns"):
        cell["reconciliation"].pop(key, None)
    for key in ("stage_bands", "timeline", "periods"):
        cell.pop(key, None)
    if isr := cell.get("isr"):
        isr["left_out_events"] += len(isr["events"])
        isr["events"] = []
    for window in cell.get("steady_state", {}).get("windows", []):
        for key in ("stalls", "stall_count", "stall_threshold_ns", "pauses"):
            window.pop(key, None)
    drop_histograms([value for key, value in cell.items() if key != "repeats"])
    for repeat in cell["repeats"]:
        abridge_repeat(repeat, compared)


def abridge(folder: Path) -> None:
    result = load(folder)
    # Intervals come from the repeats' histograms: against Kafka, and against a baseline.
    compared: tuple[str, ...] = ()
    if any(cell["factors"]["system"] == "kafka" for cell in result["cells"]):
        compared = ("acknowledged", "consumed")
    elif result["workload"]["name"] == "default":
        compared = ("acknowledged",)
    for cell in result["cells"]:
        abridge_cell(cell, compared)
    if NOTE not in result["warnings"]:
        result["warnings"].append(NOTE)
    store(folder, result)
