#!/bin/sh
# Measures ackmark and Apache Kafka in turns, by the workloads of fixtures/workloads/vs-kafka that are
# named. Results replace the ones in results/vs-kafka, packed;
# a quick look (QUICK=1) is only printed.
# From the environment: ACKMARK (the program), KAFKA (its jars), DATA (holds the nodes' data), QUICK=1.
set -eu

ackmark=${ACKMARK:-target/release/ackmark}
workloads=fixtures/workloads/vs-kafka
results=results/vs-kafka
quick=${QUICK:+--quick}

status=0
for name in "$@"; do
    out=$(mktemp -d)
    echo "== $name"
    # A run that is not valid is told and kept: the others are run all the same.
    # shellcheck disable=SC2086 # no word where QUICK is not set
    "$ackmark" run "$workloads/$name.toml" $quick --no-floors --kafka "${KAFKA:-target/kafka}" \
        --data "${DATA:-.}" --out "$out" || status=$?
    if [ -z "$quick" ] && [ -d "$out/$name" ]; then
        rm -rf "${results:?}/$name"
        mkdir -p "$results"
        mv "$out/$name"/* "$results/$name"
        "$ackmark" pack "$results/$name"
        "$ackmark" report --bars "$results/$name"
    fi
    rm -rf "$out"
done
exit "$status"
