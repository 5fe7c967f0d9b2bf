#!/usr/bin/env bash
# Gives one short verdict on Apache Kafka by `drive` and one by `survey`. Each must store a run with
# acknowledged records; its outcome depends on the machine, and is not checked. Needs Java.
# Usage: [ACKMARK=PROGRAM] [KAFKA=JARS] scripts/kafka_verdicts.sh
set -euo pipefail
cd "$(dirname "$0")/.."

ackmark=${ACKMARK:-target/release/ackmark}
jars=${KAFKA:-target/kafka}
# A survey runs no load in memory, where /tmp may be.
work=$(mktemp -d target/kafka-verdicts.XXXXXX)
end_jobs() {
    for job in $(jobs -p); do kill "$job" 2>/dev/null || true; done
    wait
}
trap 'end_jobs; rm -rf "$work"' EXIT

# Usage: verdict WORKLOAD COMMAND ARGUMENTS...
verdict() {
    local status=0
    "$ackmark" "${@:2}" --need 100/s --out "$work/$2" || status=$?
    if [[ $status != [015] ]] ||
        ! grep -q '"client_view"' "$work/$2"/survey/*/survey.json ||
        ! grep -Eq '"acknowledged_records": ?[1-9]' "$work/$2/$1"/*/result.json; then
        echo "FAILED: $2 ended with status $status, and must store a verdict with a run on Kafka" >&2
        exit 1
    fi
}

"$ackmark" peer --data "$work" --kafka "$jars" >"$work/peer.log" &
peer=$!
# The peer gives up by itself if Kafka does not start.
until bootstrap=$(grep -soP -- '--bootstrap \K[^;]+' "$work/peer.log"); do
    kill -0 "$peer"
    sleep 1
done
verdict survey-cluster drive --bootstrap "$bootstrap" --budget 16s
end_jobs

verdict survey-kafka survey "$work" --system kafka --kafka "$jars" --budget 30s --partitions 3 \
    --set level_window=0s
