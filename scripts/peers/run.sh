#!/usr/bin/env bash
# Tries clients that nobody here wrote on ackmark's brokers and on Apache Kafka's: run.py beside this, which
# takes the arguments. install.sh fetches them first, so it needs the package registries once; those in Go
# and JavaScript are left out, and said so, where there is no Go or Node.js.
# Before them, differential/compare.py compares the responses of both systems to the same requests.
# From the environment: ACKMARK (the program), KAFKA (its jars), DATA, UPDATE_EXPECT=1.
set -euo pipefail
cd "$(dirname "$0")/../.."
export ACKMARK=${ACKMARK:-target/release/ackmark} KAFKA=${KAFKA:-target/kafka} DATA=${DATA:-.}
place=$PWD/target/peers

scripts/peers/install.sh
python3 -B scripts/peers/differential/compare.py --ackmark "$ACKMARK" --kafka "$KAFKA" --data "$DATA"
# Beside the modules that it loads.
cp scripts/peers/kafkajs.js "$place"
"$place/bin/python" scripts/peers/run.py --clients "$place" \
    --ackmark "$ACKMARK" --kafka "$KAFKA" --data "$DATA" "$@"
