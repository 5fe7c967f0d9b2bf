#!/usr/bin/env python3
"""Measure the published results with a release build of the current commit.

Finished experiments are kept in STAGE/COMMIT and skipped by the next call. At the end they
replace their predecessors in results/published, and the tables in the docs are generated. A result
is kept whatever it shows; delete its folder to measure it again. ACKMARK names the program.
Exit status: 1 if an experiment left no result or its run failed, 2 for bad arguments.
"""

import argparse
import json
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, chdir
from os import environ, killpg
from pathlib import Path
from typing import IO

import doc_tables
import plan
import seaweedfs
from abridge import abridge
from bundle import bundle, without_path
from plan import Step
from stored import (
    OUTPUT,
    PUBLISHED,
    RESULT,
    ROOT,
    Json,
    figure_lines,
    load,
    program,
    store,
)

# These two stay in the staging folder.
STATUS = "exit-status"
SURVEY_FOLDER = "survey"
# The folder in the staging folder that holds the finished shapes of an unfinished grid.
GRID_SHAPES = "grid-shapes"
INTERRUPTED = 130
RUN_BENCHMARK = (sys.executable, str(ROOT / "scripts/results/run_benchmark.py"))
S3 = "experiments/s3"
BROWSER_FLAGS = (
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--hide-scrollbars",
)
# The README has the answers as text, so its picture shows latency against throughput.
CHART = "Latency against throughput"
OUTAGE_CHART = "The long outage with and without the min-ISR gate"
# For each command, the section that is pictured, the picture's height in pixels, and the budgets of
# a quick and of a full run in seconds.
CHARTS = {
    "survey": (CHART, 560, 30, plan.SURVEY_SECONDS),
    "isr-cost": (OUTAGE_CHART, 516, 80, plan.ISR_COST_SECONDS),
}
CHART_ONLY = "<style>main>:not(:has(>#chart)){display:none}</style>"


class NotMeasured(Exception):
    """A step left no result."""


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


def clean_commit() -> str:
    """The current commit, provided that the sources and the program are exactly it."""
    generated = (":!results", ":!docs", ":!README.md")
    if changed := output("git", "status", "--porcelain", "--", ".", *generated):
        raise SystemExit(f"commit or stash these changes first, or use QUICK=1:\n{changed}")
    commit, version = (
        output("git", "rev-parse", "--short=12", "HEAD"),
        output(program(), "--version"),
    )
    if f"({commit})" not in version:
        raise SystemExit(
            f"{program()} is {version}, not a clean build of {commit}: "
            "commit all changes, then run `touch build.rs && make build`"
        )
    return commit


def call(
    command: list[str], environment: dict[str, str] | None, stdout: IO[str] | None = None
) -> int:
    """Runs a command, and lets it stop its nodes and delete their data if this is interrupted."""
    process = subprocess.Popen(command, env=environment, stdout=stdout, process_group=0)
    try:
        status = process.wait()
    finally:
        if process.poll() is None:
            killpg(process.pid, signal.SIGINT)
        process.wait()
    if status == INTERRUPTED:
        raise KeyboardInterrupt
    return status


def workload_arguments(step: Step) -> list[str]:
    overrides = (f"--set={key}={json.dumps(value)}" for key, value in step.overrides.items())
    return [str(step.workload), *overrides]


def run_workload(step: Step, options: argparse.Namespace, out: Path) -> int:
    command = [program(), "run", *workload_arguments(step), "--plain"]
    command += [f"--data={options.data}", f"--out={out.parent}/run"]
    if options.quick:
        command.append("--quick")
    if options.quick or step.uses_kafka:
        command.append("--no-floors")
    if step.uses_kafka:
        command.append(f"--kafka={options.kafka}")
    with ExitStack() as services:
        environment = None
        if step.name == S3:
            url, environment = services.enter_context(seaweedfs.server(options.weed, options.data))
            command.append(f'--set=cluster.buckets="{url}"')
        status = call(command, environment)
    files = list(out.parent.glob("run/*/*/result.json"))
    if status < 0 or not files:
        raise NotMeasured(f"ackmark ended with status {status}")
    store(out, without_path(load(files[0].parent), options.data))
    if not options.quick and (build := load(out)["tool"]["build"]) != "release":
        raise SystemExit(f"{program()} is a {build} build: results need a release build")
    return status


def store_output(out: Path, command: str, text: str) -> None:
    cpu = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())[:1]
    head = ", ".join([output(program(), "--version"), *cpu, output("uname", "-srm")])
    (out / OUTPUT).write_text(f"{head}\n$ {command}\n{text}")


def run_command(step: Step, options: argparse.Namespace, out: Path, stage: Path) -> int:
    variables = {
        "ACKMARK": str(Path(shutil.which(program()) or program()).resolve()),
        "DATA": str(options.data.resolve()),
        "KAFKA": str(options.kafka.resolve()),
    }
    command, is_storage = list(step.command), step.matches("storage")
    if options.quick and step.name == plan.SHARDS:
        command += ["--quick"]
    elif options.quick:
        length = "--seconds=8" if is_storage else "--milliseconds=500"
        command += plan.QUICK_GRID if step.name == plan.GRID else [length]
        command += ["--rounds=1", "--calm-seconds=0"]
    if step.name == plan.GRID:
        command.append(f"--keep={stage / GRID_SHAPES}")
    with tempfile.TemporaryFile("w+") as printed, chdir(ROOT):
        status = call([*RUN_BENCHMARK, *command], environ | variables, printed)
        printed.seek(0)
        text = printed.read()
    print(text)
    # Status 1 is a missed or undecided target, or a gap in the grid, which is a result.
    has_figures = figure_lines(text) if is_storage else text.strip()
    # The storage benchmark reports a failed run in a line with the name of its row.
    has_failed = is_storage and re.search(rf"(?m)^{step.command[1]} +- +not measured:", text)
    if status not in (0, 1) or has_failed or not has_figures:
        raise NotMeasured(f"{' '.join(command)} gave no complete table (status {status})")
    store_output(out, " ".join(step.command), re.sub(r"; results in .*", "", text))
    return status


def chart_page(page: str, title: str = CHART) -> str:
    """Hides the other sections. Their number and order depend on what the survey measured."""
    marked = page.replace(f"<h2>{title}</h2>", f'<h2 id="chart">{title}</h2>', 1)
    return marked.replace("</head>", f"{CHART_ONLY}</head>", 1)


def run_survey(options: argparse.Namespace, out: Path, command_name: str = "survey") -> int:
    """Keeps the summary of `survey` or `isr-cost`, its results, and a picture of one chart."""
    if not shutil.which(options.chromium):
        raise NotMeasured("its picture needs Chromium: install it, or set CHROMIUM")
    title, height, quick_seconds, seconds = CHARTS[command_name]
    budget = f"--budget={quick_seconds if options.quick else seconds}s"
    command = [program(), command_name, str(options.data), budget, f"--out={out.parent}/run"]
    with tempfile.TemporaryFile("w+") as screen:
        status = call(command, None, screen)
        screen.seek(0)
        # The last lines name paths on this machine.
        answer = re.split(r"\n(?:All measurements|Details): ", screen.read())[0].rstrip("\n") + "\n"
        store_output(out, f"ackmark {command_name} DIR {budget}", answer)
    pages = list(out.parent.glob(f"run/{command_name}/*/{command_name}.html"))
    if status < 0 or not pages:
        raise NotMeasured(f"ackmark ended with status {status}")
    page = pages[0].read_text()
    if f"<h2>{title}</h2>" not in page and not options.quick:
        raise NotMeasured(f"its page has no section {title!r}")
    charts = out.parent / "charts.html"
    charts.write_text(chart_page(page, title))
    bundle(pages[0].with_suffix(".json"), out, options.data)
    # The HTML report and the workload files are staged, but not published.
    (out.parent / "run").rename(out / SURVEY_FOLDER)
    picture = out / f"{command_name}.png"
    browser = [options.chromium, *BROWSER_FLAGS, f"--user-data-dir={out.parent}/browser"]
    browser += [f"--window-size=1100,{height}", f"--screenshot={picture}", charts.as_uri()]
    subprocess.run(browser, capture_output=True, check=True)
    if not picture.exists():
        raise NotMeasured(f"{options.chromium} wrote no picture")
    return status


def measure(steps: list[Step], options: argparse.Namespace, stage: Path) -> list[str]:
    """Runs the steps that `stage` lacks. Returns the failures, those of earlier calls too."""
    failures = []
    for step in steps:
        folder = stage / step.name
        if not folder.exists():
            left = sum(it.seconds for it in steps if not (stage / it.name).exists())
            print(f"== {step.name} ({left / 60:.0f} min left at full length)", flush=True)
            folder.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=stage) as scratch:
                out = Path(scratch, "out")
                out.mkdir()
                try:
                    if step.workload:
                        status = run_workload(step, options, out)
                    elif step.name in (plan.SURVEY, plan.ISR_COST):
                        status = run_survey(options, out, Path(step.name).name)
                    else:
                        status = run_command(step, options, out, stage)
                except (NotMeasured, OSError, subprocess.CalledProcessError) as error:
                    failures.append(f"{step.name}: not measured: {error}")
                    print(failures[-1], flush=True)
                    continue
                (out / STATUS).write_text(str(status))
                out.rename(folder)
        if status := int((folder / STATUS).read_text()):
            failures.append(f"{step.name}: kept, but its run ended with status {status}")
    return failures


def machine(result: Json) -> str:
    """The folder of a machine's baseline, such as epyc-2cpu-virtio-ext4."""
    cpu, device, filesystem = (result["environment"][it] for it in ("cpu", "device", "filesystem"))
    model = re.sub(r"\(\w+\)|amd|intel", "", cpu["model"].lower()).split()[0]
    driver = device["driver"].split("_")[0] if isinstance(device, dict) else "unknown"
    return f"{model}-{cpu['allowed_count']}cpu-{driver}-{filesystem['kind']}"


def publish(steps: list[Step], stage: Path, results: Path) -> None:
    """Copies the finished `steps`, and removes the results that are no longer in the plan."""
    for step in (it for it in steps if (stage / it.name).exists()):
        name = step.name
        if step.matches("baselines"):
            name = name.replace("/", f"/{machine(load(stage / name))}/")
        ignore = shutil.ignore_patterns(STATUS, SURVEY_FOLDER)
        if (results / name).exists():
            shutil.rmtree(results / name)
        shutil.copytree(stage / step.name, results / name, ignore=ignore)
        if (results / name / RESULT).exists():
            abridge(results / name)
    current = {results / step.name for step in steps}
    for section in ("experiments", "storage", "vs-kafka"):
        for folder in list(results.glob(f"{section}/*")):
            if folder not in current:
                shutil.rmtree(folder)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("only", nargs="*", metavar="NAME", help="experiments or sections (default: all)")
    add("--list", action="store_true", help="print the experiments with estimated times")
    add("--quick", action="store_true", help="short runs of any build; only prints the tables")
    add("--data", type=Path, default=".", help="a directory on the device to measure")
    add("--kafka", type=Path, default=ROOT / "target/kafka", help="holds Apache Kafka's jars")
    add("--weed", type=Path, default=ROOT / "target/seaweedfs/bin/weed", help="SeaweedFS")
    add("--chromium", default="chromium", help="takes the survey's picture")
    add("--stage", type=Path, default=ROOT / "results/staged", help="keeps finished experiments")
    options = parser.parse_args()
    for word in options.only:
        if not plan.matching(word):
            parser.error(f"experiment {word!r}: must be one that `make results-plan` lists")
    if not options.data.is_dir():
        parser.error(f"--data {options.data}: must be a directory")
    if not options.list and not shutil.which(program()):
        parser.error(f"ACKMARK={program()}: must be an executable; `make build` builds it")
    return options


def main() -> int:
    everything = plan.steps()
    options = parse_arguments()
    steps = plan.selected(options.only)
    if options.list:
        for step in steps:
            print(f"{step.name:45}{step.seconds:5.0f} s")
        print(f"estimated: {sum(step.seconds for step in steps) / 60:.0f} minutes, without builds")
        return 0
    stage = options.stage.resolve() / ("quick" if options.quick else clean_commit())
    if options.quick and stage.exists():
        shutil.rmtree(stage)
    # A thousand group members need more than the usual soft limit.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    failures = measure(steps, options, stage)
    for name in doc_tables.MEASURED:
        if table := doc_tables.render(name, stage):
            print(f"\n== {name}\n{table}", end="")
    done = sum((stage / step.name).exists() for step in everything)
    print(f"\n{done} of {len(everything)} experiments are in {stage}")
    if done and not options.quick:
        publish(everything, stage, PUBLISHED)
        doc_tables.write()
        print("published: check the text around the tables, then commit")
    for failure in failures:
        print(failure, file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("interrupted: finished experiments are kept", file=sys.stderr)
        sys.exit(INTERRUPTED)
