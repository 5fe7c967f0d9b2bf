#!/usr/bin/env python3
"""Run the commands of docs/guides/run-in-a-container.md and of its Jobs in containers.

It needs root, Java, openssl, etcd, kube-apiserver, kube-controller-manager and kubectl. Its servers
listen on loopback. If a check fails, it exits with status 1 and keeps its folder with their logs.
"""

import argparse
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, chdir, contextmanager
from dataclasses import dataclass
from pathlib import Path

import broker
import control_plane
from containers import Container, arguments_of, shared_folder, started
from control_plane import Json, admitted_pods, get, pods_of, set_phase
from guide import Guide
from processes import CheckError, attempt, output, wait_until

PARTS = ("admission", "surveys", "verdicts", "stops")
PROGRAMS = ("java", "openssl", "etcd", "kube-apiserver", "kube-controller-manager", "kubectl")
SURVEY_JOB = "ackmark-survey"
CLUSTER_JOB = "ackmark-cluster"
BUDGET = "--budget=30s"
INTERRUPTED = 130
# The load is one that a cold broker carries on two shared CPUs.
EDITS = {
    "--need=50MB/s": "--need=1MB/s",
    "--p99=20ms": "--p99=2s",
    "+3 minutes": "+30 seconds",
    "$(id -u)": "1000",
    "/mnt/nvme": '"$PWD"/drive',
}


def expect(claim: str, is_true: object, evidence: object = "") -> None:
    if not is_true:
        raise CheckError(f"{claim}\n{evidence}")
    print(f"ok: {claim}", flush=True)


def expect_answer(claim: str, container: Container, phrase: str) -> None:
    status, log = container.wait(), container.log()
    print(log)
    expect(claim, status == 0 and phrase in log, f"status {status}")


def expect_no_topic() -> None:
    # A broker learns of a deletion a little after the controller has acknowledged it.
    wait_until("the topics to be deleted", lambda: not broker.partitions())
    print("ok: no topic is left", flush=True)


def expect_end_without_retry(job: str, pods: list[Json]) -> None:
    output("kubectl", "wait", "--for=condition=Failed", "--timeout=2m", f"job/{job}")
    expect(f"{job} retries no pod", len(pods_of(job)) == len(pods))


@dataclass(frozen=True)
class Check:
    guide: Guide
    tool: str
    image: str

    def start(self, network: str, *arguments: str) -> AbstractContextManager[Container]:
        if "--read-only" not in arguments:
            raise CheckError(f"{' '.join(arguments)}: the root file system must be read-only")
        return started(self.tool, network, list(arguments))

    def docker_arguments(self, command: str) -> list[str]:
        """They lack --rm, so that the container's status and log can be read."""
        return self.guide.words_after("--rm", f"ackmark {command}")

    @contextmanager
    def job(self, name: str) -> Iterator[list[Json]]:
        self.guide.assign("start")
        self.guide.run(f"{name.removeprefix('ackmark-')}-job.yaml")
        yield admitted_pods(name)
        output("kubectl", "delete", "job", name)
        wait_until(f"the end of {name}", lambda: not pods_of(name))

    @contextmanager
    def shares(self) -> Iterator[list[Container]]:
        with self.job(CLUSTER_JOB) as pods, ExitStack() as stack:
            yield [
                stack.enter_context(self.start("host", *arguments_of(it), BUDGET)) for it in pods
            ]

    def is_kafka_ready(self) -> bool:
        with self.start("host", *self.docker_arguments("drive"), "--dry-run") as container:
            status = container.wait()
            Path("dry-run.log").write_text(container.log())
            return status == 0

    def admission(self) -> None:
        script = "test -s /etc/ssl/certs/ca-certificates.crt && openssl version && id"
        with self.start("none", "--read-only", self.image, "sh", "-c", script) as container:
            expect_answer("the image has sh, certificates, openssl and root", container, "uid=0")
        plain = attempt("kubectl", "run", "plain", f"--image={self.image}").stderr
        expect("the namespace refuses an ordinary pod", "violates PodSecurity" in plain, plain)
        with self.job(SURVEY_JOB) as pods:
            set_phase(pods[0], "Failed")
            expect_end_without_retry(SURVEY_JOB, pods)
        with self.job(CLUSTER_JOB) as pods:
            set_phase(pods[0], "Failed")
            wait_until("a failure", lambda: get("job", CLUSTER_JOB)["status"].get("failedIndexes"))
            set_phase(pods[1], "Succeeded")
            expect_end_without_retry(CLUSTER_JOB, pods)
            status = get("job", CLUSTER_JOB)["status"]
            expect("a share outlives a failed one", status.get("completedIndexes") == "1", status)
        self.guide.run("kubernetes.yaml")

    def survey(self, name: str, arguments: list[str], data: str, results: str) -> None:
        drive = shared_folder(data)
        with self.start("none", *arguments, BUDGET) as container:
            expect_answer(f"{name} answers", container, "fsync adds")
        owners = [it.stat().st_uid for it in Path(results).glob("survey/*/survey.json")]
        expect("it stored its results, and not as root", owners and all(owners), owners)
        expect("it left no data", not any(drive.iterdir()))

    def surveys(self) -> None:
        self.survey("the guide's survey", self.docker_arguments("survey"), "drive", "results")
        with self.job(SURVEY_JOB) as (pod,):
            self.survey(
                SURVEY_JOB, arguments_of(pod), f"{SURVEY_JOB}-data", f"{SURVEY_JOB}-results"
            )

    def verdicts(self) -> None:
        with self.start("host", *self.docker_arguments("drive"), BUDGET) as container:
            expect_answer("the guide's load holds", container, "HOLDS")
        with self.shares() as shares:
            for index, share in enumerate(shares):
                expect_answer(f"share {index} holds", share, "HOLDS")
                set_phase(pods_of(CLUSTER_JOB)[index], "Succeeded")
            self.guide.assign("pod")
            self.guide.run("kubectl debug")
        # kubectl replaces the container's security context in the copy.
        with self.start(
            "none", "--read-only", *arguments_of(get("pod", "ackmark-results"))
        ) as copy:
            command = self.guide.words_after("--", "kubectl exec")
            report = output(self.tool, "exec", copy.id, *command)
        print(report)
        expect("the whole load holds", report.startswith("HOLDS: 1.0 MB/s"))
        self.guide.run("kubectl delete")
        expect_no_topic()

    def stops(self) -> None:
        def stop(name: str, container: Container) -> None:
            status = container.stop()
            expect(f"{name} stops", status == INTERRUPTED, f"{container.log()}status {status}")

        with self.start("host", *self.docker_arguments("drive")) as container:
            wait_until("the load", broker.loaded_partitions)
            stop("the guide's load", container)
        expect_no_topic()
        with self.shares() as (first, second):
            wait_until("a topic for each share", lambda: len(broker.partitions()) == 2)
            stop("a share that waits for its start", first)
            wait_until("the load", broker.loaded_partitions)
            stop("a share under load", second)
        expect_no_topic()


def run(options: argparse.Namespace, jars: Path) -> None:
    check = Check(Guide(EDITS | {"ackmark:0.1.0": options.image}), options.tool, options.image)
    with control_plane.running():
        if "admission" in options.parts:
            check.admission()
        if "surveys" in options.parts:
            check.surveys()
        if {"verdicts", "stops"}.isdisjoint(options.parts):
            return
        with broker.running(jars):
            check.guide.run("create secret")
            wait_until("a dry run against Kafka", check.is_kafka_ready)
            if "verdicts" in options.parts:
                check.verdicts()
            if "stops" in options.parts:
                check.stops()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image", required=True)
    parser.add_argument("--tool", required=True, help="docker or podman")
    parser.add_argument("--kafka", type=Path, required=True, help="holds Apache Kafka's jars")
    parser.add_argument("--data", type=Path, default=".", help="a directory on a drive")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    options = parser.parse_args()
    if missing := [it for it in (options.tool, *PROGRAMS) if not shutil.which(it)]:
        parser.error(f"these must be on the PATH: {', '.join(missing)}")
    if not options.data.is_dir():
        parser.error(f"--data {options.data}: must be a directory")
    if os.geteuid() != 0:
        parser.error("it needs root, to remove the files of the containers' user")
    return options


def main() -> None:
    options = parse_arguments()
    jars = options.kafka.resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Only root can enter this folder. The containers' user gets the one in it as a mount.
    private = tempfile.mkdtemp(prefix="ackmark-image-", dir=options.data.resolve())
    os.umask(0o022)
    try:
        with chdir(shared_folder(f"{private}/work")):
            run(options, jars)
    except CheckError as error:
        raise SystemExit(f"FAILED: {error}\nThe logs are in {private}/work.") from None
    shutil.rmtree(private)


if __name__ == "__main__":
    main()
