#!/usr/bin/env bash
# Installs what scripts/peers/run.sh tries below target/, once: Apache Kafka and clients that nobody here
# wrote. Where it cannot, for want of a tool or a package registry, it says so in one line and ends with
# status 69; what the tools said is in target/peers.log.
# From the environment: KAFKA (where Kafka's jars go).
set -euo pipefail
cd "$(dirname "$0")/../.."
place=$PWD/target/peers
log=$PWD/target/peers.log
python=(confluent-kafka==2.16.2 kafka-python==3.0.13 aiokafka==0.14.0)
javascript=kafkajs@2.2.4

unavailable() {
    echo "test-peers: $1" >&2
    exit 69
}

# A registry can be slow, or away for a moment.
fetch() {
    timeout 300 "$@" >> "$log" 2>&1 || { sleep 5 && timeout 300 "$@" >> "$log" 2>&1; }
}

for tool in java:default-jre-headless mvn:maven kcat:kcat python3:python3; do
    command -v "${tool%:*}" >/dev/null || unavailable "needs ${tool%:*}: apt-get install ${tool#*:}"
done
mkdir -p target
: > "$log"
fetch make --no-print-directory kafka "KAFKA=${KAFKA:-target/kafka}" ||
    unavailable "Maven cannot fetch Apache Kafka: see $log"

wanted="${python[*]} $javascript $(cksum scripts/peers/franz/*.*)"
if [[ ! -e $place/installed ]] || [[ $(<"$place/installed") != "$wanted" ]]; then
    rm -rf "$place"
    python3 -m venv "$place" >> "$log" 2>&1 ||
        unavailable "cannot make a Python environment: apt-get install python3-venv"
    fetch "$place/bin/pip" install --disable-pip-version-check "${python[@]}" ||
        unavailable "cannot install ${python[*]} from the package index: see $log"
    # Without these two their checks are told as not tried; next time they are fetched again.
    complete=1
    if command -v go >/dev/null; then
        fetch go build -C scripts/peers/franz -o "$place/franz" . || complete=
    fi
    if command -v npm >/dev/null; then
        fetch npm install --no-save --prefix "$place" "$javascript" || complete=
    fi
    if [[ $complete ]]; then
        echo "$wanted" > "$place/installed"
    else
        echo "test-peers: without franz-go or kafkajs, which could not be fetched: see $log" >&2
    fi
fi
