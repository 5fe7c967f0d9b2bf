# ackmark: what durability costs an acknowledged write.
# The comment above a target is its help text, and `##` starts a group: `make help-all`.

# Where brokers keep their data during a run: DATA=/mnt/nvme make run
DATA ?= .
# Where results go: OUT/NAME/TIME.
OUT ?= results
# The time limit of a survey.
BUDGET ?= 5m

# The random seed of `make torture` and `make calibrate`.
SEED ?= 1
# The browser that `make report-check` and `make results` start.
CHROMIUM ?= chromium
# The experiments that `make experiments` runs. `make experiment-NAME` runs one; QUICK=1 shortens each.
EXPERIMENTS ?= durability isr-events isr-gate heartbeat-partition failover last-replica-standing unclean-recovery \
	quick-return premature-expansion fetch-pipeline zone-rtt rolling-restart remote-wal scale idempotence
# The experiments on consumer groups, which `make experiment-NAME` also runs. Begin with `rebalance`.
GROUP_EXPERIMENTS ?= rebalance group-bounce group-rolling group-defaults group-scale group-drain group-leader \
	group-coordinator group-durability group-heartbeat group-size group-policies group-upgrade
QUICK ?=
# Which of fixtures/workloads/vs-kafka `make compare-kafka` runs.
COMPARE ?= latency linger throughput failover
# The number of seeds that `make sim` runs for each profile.
SEEDS ?= 10000

# The kernels that `make test-nvme` boots: .deb files, or Debian series (the cloud build, unless -generic).
KERNELS ?= 6.1 6.12-generic
# The parts of a target to run, such as `machine` or `multipath reboot` for `make test-nvme`; all if empty.
PARTS ?=
# The presets that `make bench-shards` measures; fast if empty.
PRESETS ?=

# The directory of Apache Kafka's jars, which `make kafka` fetches.
KAFKA ?= target/kafka

# The name of the image that `make image` builds, and the build tool. BASE_IMAGE replaces the Dockerfile's base.
IMAGE ?= ackmark:0.1.0
CONTAINER_TOOL ?= $(shell command -v podman >/dev/null && ! docker info >/dev/null 2>&1 && echo podman || echo docker)
# The directory of etcd, kube-apiserver, kube-controller-manager and kubectl for `make image-check`.
KUBERNETES ?= target/kubernetes/bin

CARGO ?= cargo
ACKMARK = target/release/ackmark
WEED = target/seaweedfs/bin/weed
MEASURE = ACKMARK=$(ACKMARK) scripts/results/measure.py --data "$(DATA)" --kafka "$(KAFKA)" --weed "$(WEED)" --chromium "$(CHROMIUM)" $(if $(QUICK),--quick)
CALIBRATE = scripts/calibrate/calibrate.py --ackmark $(ACKMARK) --data "$(DATA)" --seed $(SEED) $(if $(PUBLISH),--publish) --parts
# Read by src/main.rs. Sources unpacked inside another repository must not take its commit.
STAMP = ACKMARK_GIT_DESCRIBE="$$(test -e .git && git describe --always --dirty --exclude='*' --abbrev=12)"

# The targets that `make help` lists.
FIRST_TARGETS = run quick build unit test-quick test help-all probe compare-kafka ci-demo experiments check clean
# Prints the help texts of the targets in $1, or of all under their headings.
list_targets = awk -v only='$1' \
	'/^\#\# / && !only { printf "%s%s\n", gap, substr($$0, 4); gap = "\n" } \
	/^\# / { text = substr($$0, 3) } \
	/^[a-z0-9-]+:/ && text { sub(":.*", ""); if (!only || index(" " only " ", " " $$0 " ")) printf "  make %-18s %s\n", $$0, text } \
	!/^\#/ { text = "" }' $(MAKEFILE_LIST)

.DEFAULT_GOAL := help

## Start here
.PHONY: run quick build build-unoptimised unit test-quick test test-long help help-all

# survey this machine (BUDGET=5m), then run isr-cost (6m)
run: build
	@echo "First a survey of $(BUDGET); then isr-cost, in six minutes."
	$(ACKMARK) survey "$(DATA)" --budget "$(BUDGET)" --out "$(OUT)"
	$(ACKMARK) isr-cost "$(DATA)" --out "$(OUT)"

# run each cell of the default workload for about a second
quick: build
	$(ACKMARK) run --quick --data "$(DATA)" --out "$(OUT)"

# build target/release/ackmark
build:
	$(STAMP) $(CARGO) build --release

# build target/debug/ackmark without optimisation, to try an edit; its measurements mean nothing
build-unoptimised:
	CARGO="$(CARGO)" scripts/unoptimised.sh build

# run unit tests without optimisation, to test an edit: TESTS="studies:: analysis::" selects by name
unit:
	CARGO="$(CARGO)" scripts/unoptimised.sh test $(TESTS)

# check the format, and run all unit tests with fewer seeds and a few clusters, before each commit
test-quick: check-sources
	$(CARGO) fmt --check
	CARGO="$(CARGO)" scripts/test.sh --quick

# run the tests and list the skipped ones; EXPECTED_SKIPS=FILE fails on a skip that FILE does not list
test: check-sources
	CARGO="$(CARGO)" scripts/test.sh

# run `make test` with all seeds of the simulations and with the long surveys, before a release
test-long: check-sources
	TEST_LONG=1 CARGO="$(CARGO)" scripts/test.sh

# list the most useful targets
help:
	@$(call list_targets,$(FIRST_TARGETS))

# list every target: experiments, benchmarks, packaging and long tests too
help-all:
	@$(call list_targets,)

## Measure this machine
.PHONY: probe throughput compare-kafka kafka peer ci-demo

# describe this machine and the disk behind DATA, and measure the disk's write latency
probe: build
	$(ACKMARK) probe "$(DATA)"

# measure the maximum replicated throughput, and the memory that it takes
throughput: build
	$(ACKMARK) run fixtures/workloads/throughput.toml --data "$(DATA)" --out "$(OUT)"
	@$(ACKMARK) report "$$(ls -d "$(OUT)"/throughput/* | tail -n 1)" | sed -n '/^peak memory/,/^$$/p'

# compare ackmark with Apache Kafka in interleaved runs, into results/vs-kafka; QUICK=1 for a short run
compare-kafka: build kafka
	ACKMARK=$(ACKMARK) KAFKA="$(KAFKA)" DATA="$(DATA)" QUICK=$(QUICK) scripts/compare_kafka.sh $(COMPARE)

# fetch the newest Apache Kafka 4 with Maven, into KAFKA
kafka: $(KAFKA)/fetched

$(KAFKA)/fetched: scripts/kafka/pom.xml
	@command -v mvn >/dev/null || { echo "make kafka needs Maven and Java 17: apt-get install maven" >&2; exit 1; }
	rm -rf "$(KAFKA)"
	mvn --quiet --batch-mode --file scripts/kafka/pom.xml dependency:copy-dependencies "-DoutputDirectory=$(abspath $(KAFKA))"
	touch "$@"

# run a real Apache Kafka cluster, a controller and three brokers, until Ctrl-C; its data is then deleted
peer: build kafka
	$(ACKMARK) peer --data "$(DATA)" --kafka "$(KAFKA)"

# demonstrate a CI job on a small workload: baseline, run, gate, trend, exports
ci-demo: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/ci_demo.sh

## Experiments
.PHONY: experiments group-experiments experiment-s3 results results-plan doc-tables

# run all experiments of docs/findings/experiments.md into results/experiments; QUICK=1 for a short run
experiments: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" QUICK=$(QUICK) scripts/experiments.sh $(EXPERIMENTS)

# run the experiments on consumer groups: about 35 minutes; QUICK=1 for a short run
group-experiments: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" QUICK=$(QUICK) scripts/experiments.sh $(GROUP_EXPERIMENTS)

experiment-%: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" QUICK=$(QUICK) scripts/experiments.sh $*

# measure and publish the remote WAL on SeaweedFS, an S3 server on loopback; needs micromamba
experiment-s3: build $(WEED)
	$(MEASURE) s3

target/seaweedfs/bin/weed:
	@command -v micromamba >/dev/null || { echo "installing SeaweedFS needs micromamba; or set WEED=/path/to/weed" >&2; exit 1; }
	micromamba create --yes --prefix "$(CURDIR)/target/seaweedfs" --override-channels --channel conda-forge seaweedfs=4.18

# measure the published results again (about 90 minutes); resumes if interrupted; ONLY="NAME...", QUICK=1
results: build kafka $(WEED)
	$(MEASURE) $(ONLY)

# list what `make results` measures, with estimated times
results-plan:
	@$(MEASURE) --list $(ONLY)

# generate the manual's tables and sample output from the published results and the golden files
doc-tables: build
	ACKMARK=$(ACKMARK) scripts/results/doc_tables.py --write
	scripts/calibrate/published.py

## Component benchmarks
.PHONY: bench bench-floor bench-storage bench-backlog bench-journal bench-controller bench-driver bench-clients bench-request bench-stream bench-grid bench-instructions bench-shards bench-engines soak-driver

# run microbenchmarks of the hot path: batch and CRC, append, high watermark, fetch from memory
bench:
	$(CARGO) bench --features internals

# compare the log writer with fio on the same file pattern; needs fio
bench-floor: build
	$(ACKMARK) bench-floor --data "$(DATA)"

# measure the log writer under sustained load
bench-storage: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" KAFKA="$(KAFKA)" scripts/bench_storage.py

# measure how fast a backlog is read from disk under load, compared with fio; six minutes
bench-backlog: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/bench_backlog.py

# build raft-engine, and compare the journal's append rate with it
bench-journal: build
	ACKMARK="$(abspath $(ACKMARK))" DATA="$(abspath $(DATA))" $(CARGO) bench \
		--manifest-path benches/raft_engine/Cargo.toml --target-dir target/raft-engine

# compare the controller path with a bare sync and round trip
bench-controller: build
	$(ACKMARK) bench-controller --data "$(DATA)"

# measure the load generator's CPU time per record against a server that only acknowledges
bench-driver: build
	$(ACKMARK) bench-driver

# compare the load generator's CPU time with franz-go's and Java's; fifteen minutes; PARTS; needs Go, kcat and openssl
bench-clients: build kafka
	ACKMARK=$(ACKMARK) KAFKA="$(KAFKA)" scripts/bench_clients.py $(if $(PARTS),--only $(PARTS))

# compare a request's CPU time and latency with a bare relay; four minutes
bench-request: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/bench_request.py

# compare throughput and latency with a bare stream: PARTS="max p50 memory tail" (8, 4, 3 and 45 minutes)
bench-stream: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/bench_stream.py $(if $(PARTS),--only $(PARTS))

# compare the maximum throughput of preset=fast with other settings and with Kafka, for fifteen shapes of load; resumes; PARTS
bench-grid: build kafka
	ACKMARK=$(ACKMARK) DATA="$(DATA)" KAFKA="$(KAFKA)" scripts/bench_grid.py --keep target/grid-shapes $(if $(PARTS),--only $(PARTS))

# count the brokers' instructions per request on simulated I/O; needs valgrind
bench-instructions: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/bench_request.py --instructions target/request.callgrind

# count a batch's cost with 1 to 16 shards on simulated I/O, and project the scaling with cores; seven minutes; PRESETS; needs valgrind
bench-shards: build
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/bench_shards.py $(if $(PRESETS),--presets $(PRESETS))

# compare the uring, glommio and epoll engines
bench-engines: build
	$(ACKMARK) run fixtures/workloads/engines.toml --data "$(DATA)" --out "$(OUT)"

# check the load generator's memory and schedule lag over 30 minutes at 50k records/s
soak-driver: build
	scripts/soak_driver.py --ackmark $(ACKMARK) --data "$(DATA)"

## Lints and packaging
.PHONY: check check-sources fix lint-scripts check-features deploy-check image image-check dist install-check clean

# check format, lints and documentation; changes nothing
check:
	$(CARGO) fmt --check
	@# Only a build without `internals` reports the code that the program does not use.
	$(CARGO) clippy -- -D warnings
	$(CARGO) clippy --features internals --all-targets -- -D warnings
	$(CARGO) clippy --features internals --test report_check -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --no-deps --document-private-items

# check module rules, citations, links and the size of the published results, in seconds
check-sources:
	@# These tests use only std, so they need not wait for the library.
	mkdir -p target
	for test in architecture citations links; do \
		rustc --edition 2024 --test tests/suite/$$test.rs -o target/$$test && target/$$test --quiet || exit; \
	done
	@# Without Python 3.11, the suite reports this test as skipped.
	if python3 -c 'import tomllib' 2>/dev/null; then cd scripts/results && python3 -m unittest \
		test_results.Results.test_the_published_results_stay_small && ../calibrate/published.py --check; fi

# format, and apply what clippy can apply
fix:
	$(CARGO) clippy --features internals --fix --allow-dirty --all-targets
	$(CARGO) fmt

# run ruff, mypy and shellcheck on the scripts
lint-scripts:
	scripts/lint_scripts.sh

# check that the program compiles without its optional features
check-features:
	$(CARGO) check --no-default-features

# validate the manifests in docs/deploy against Kubernetes' schemas
deploy-check:
	scripts/deploy_check.sh

# build a container image with Docker or Podman: IMAGE=NAME, BASE_IMAGE=NAME
image: build
	install -D --strip $(ACKMARK) target/image/ackmark
	$(CONTAINER_TOOL) build --file Dockerfile --tag "$(IMAGE)" --build-arg PROGRAM=ackmark \
		$(if $(BASE_IMAGE),--build-arg "BASE_IMAGE=$(BASE_IMAGE)") target/image

# run the container guide and its Jobs: PARTS="admission surveys verdicts stops" (six minutes); needs root
image-check: image kafka $(KUBERNETES)/kube-apiserver
	PATH="$(abspath $(KUBERNETES)):$$PATH" scripts/image/check.py --image "$(IMAGE)" --tool "$(CONTAINER_TOOL)" \
		--kafka "$(KAFKA)" --data "$(DATA)" $(if $(PARTS),--parts $(PARTS))

target/kubernetes/bin/kube-apiserver:
	@command -v micromamba >/dev/null || { echo "installing Kubernetes needs micromamba; or set KUBERNETES=/path/to/bin" >&2; exit 1; }
	micromamba create --yes --prefix "$(CURDIR)/target/kubernetes" --override-channels --channel conda-forge \
		kubernetes-server kubernetes-client etcd

# pack the program, manual pages and completions into target/dist
dist: build
	$(STAMP) CARGO="$(CARGO)" scripts/dist.sh

# install from the archive, a package and a git URL, and run a survey with each; BUDGET=SECONDS
install-check:
	CARGO="$(CARGO)" DATA="$(DATA)" scripts/install_check.sh

# remove the build output; results are kept
clean:
	$(CARGO) clean

## Long tests
.PHONY: sim model miri zone-check torture test-peers test-drive test-nvme test-cores report-check histogram-check survey-agreement survey-limits survey-answers history-calibration gate-calibration

# simulate clusters under seeded faults and check the replication rules: SEEDS=10000 make sim
sim: build
	$(ACKMARK) simulate --seeds $(SEEDS)
	$(ACKMARK) simulate --seeds $(SEEDS) --profile anything
	$(ACKMARK) simulate --seeds $(SEEDS) --profile groups
	$(ACKMARK) simulate --seeds $(SEEDS) --profile storage
	$(ACKMARK) simulate --seeds $(SEEDS) --profile fast
	$(ACKMARK) simulate --seeds $(SEEDS) --profile remote-wal

.PHONY: sim-verdicts sim-capacities sim-clusters
# give verdicts on simulated machines and count the wrong verdicts: WORLDS=5000, SEED=n; results/calibration/README.md
sim-verdicts:
	SEED=$(SEED) WORLDS=$(or $(WORLDS),5000) $(CARGO) test --features internals --lib many_worlds -- --ignored --nocapture

# search simulated machines for their capacity and count the wrong answers: WORLDS=1000, SEED=n
sim-capacities:
	SEED=$(SEED) WORLDS=$(or $(WORLDS),1000) $(CARGO) test --features internals --lib many_capacities -- --ignored --nocapture

# load simulated running clusters, and check that their other clients are not harmed: WORLDS=1000, SEED=n
sim-clusters:
	SEED=$(SEED) WORLDS=$(or $(WORLDS),1000) $(CARGO) test --features internals --lib many_clusters -- --ignored --nocapture

# run the exhaustive model check with wider bounds than `make test` has time for
model:
	MODEL=wide $(CARGO) test --features internals --release --test model exhaustive::kip966

# check the log's shared memory and the frame readers for undefined behaviour; needs nightly Rust with Miri
miri:
	scripts/miri.sh

# check emulated distance: precision, round trips per path and CPU cost (three minutes)
zone-check: build
	$(CALIBRATE) zones --kafka "$(KAFKA)"

.PHONY: event-check
# check the cost of each ISR event: PARTS="frequency commit kafka" (ten minutes)
event-check: build
	$(CALIBRATE) events --kafka "$(KAFKA)" --trials $(PARTS)

.PHONY: calibrate stall-check
# compare reported measurements with the true values on disks of known behaviour; needs root; SEED=n, PARTS: results/calibration/README.md
calibrate: build
	$(CALIBRATE) $(PARTS)

# compare the reported causes of stalls with injected ones (three minutes); needs root; SEED=n, TRIALS: results/calibration/README.md
stall-check: build
	$(CALIBRATE) stalls --trials $(TRIALS)

# inject random faults for ten minutes, and check that no acknowledged record is lost; SEED=n, PRESET=fast
torture: build
	$(ACKMARK) torture --minutes 10 --seed $(SEED) $(if $(PRESET),--preset $(PRESET)) --data "$(DATA)"

# run third-party clients against these brokers and Apache Kafka; docs/reference/clients.md
test-peers: build kafka
	ACKMARK=$(ACKMARK) KAFKA="$(KAFKA)" DATA="$(DATA)" scripts/peers/run.sh
	ACKMARK=$(ACKMARK) KAFKA="$(KAFKA)" DATA="$(DATA)" QUICK=1 scripts/compare_kafka.sh latency

# run `ackmark drive` against three releases of Apache Kafka with mutual TLS; needs Maven
test-drive: build
	for version in 2.7.2 3.9.1 4.4.0; do ACKMARK=$(ACKMARK) scripts/drive_check.sh $$version || exit; done

# check device detection and FUA writes on emulated NVMe under real kernels; needs Debian and qemu-system-x86
test-nvme: build
	python3 -B scripts/nvme/check.py $(ACKMARK) $(KERNELS) --parts $(PARTS)

# check the placement of shards and helpers on 24 emulated CPUs; needs what test-nvme needs
test-cores: build
	python3 -B scripts/nvme/cores.py $(ACKMARK) $(firstword $(KERNELS)) --parts $(PARTS)

# check the HTML report in headless Chromium: numbers, speed, widths, colours
report-check:
	@command -v "$(CHROMIUM)" >/dev/null || { echo "report-check needs Chromium: apt-get install chromium, or make report-check CHROMIUM=/path/to/it" >&2; exit 1; }
	CHROMIUM="$(CHROMIUM)" $(CARGO) test --features internals --test report_check -- --nocapture --test-threads=1

# open the histograms with HdrHistogram's Python package (installs it below target/)
histogram-check: build
	ACKMARK=$(ACKMARK) scripts/histogram_check.sh

# show how often gate --history is wrong on this machine (30 minutes)
history-calibration: build
	$(CALIBRATE) history

.PHONY: history-replay
# show how often gate --history and trend are wrong on recorded runs: HISTORIES=FILE; results/calibration/README.md
history-replay: build
	$(CALIBRATE) replay $(if $(HISTORIES),--histories "$(HISTORIES)")

# check that three surveys in a row keep their budget and agree
survey-agreement: build
	$(CALIBRATE) agreement --out "$(OUT)" --budget "$(BUDGET)"

# check that a survey names a throttled disk, a starved broker and a starved load generator as limits; needs root
survey-limits: build
	$(CALIBRATE) cgroups

# check a survey's disk measurement, noise report and verdicts under known conditions; needs root
survey-answers: build
	$(CALIBRATE) answers verdicts

.PHONY: survey-hosts survey-long-run
# check verdicts against ten-minute runs of the same load (32 minutes)
survey-long-run: build
	$(CALIBRATE) long-run

# survey three hosts in network namespaces, and check zone_rtt against delayed links; needs root
survey-hosts: build
	$(CALIBRATE) hosts

# show how often the regression gate is wrong: 40 pairs of identical runs, 20 with one side slowed down (20 minutes)
gate-calibration: build
	rm -f target/gate-calibration.csv
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/gate_calibration.sh aa 40 target/gate-calibration.csv
	ACKMARK=$(ACKMARK) DATA="$(DATA)" scripts/gate_calibration.sh slow 20 target/gate-calibration.csv
	scripts/gate_calibration.sh summary target/gate-calibration.csv
