#!/usr/bin/env bash
# Runs `ackmark drive` against two brokers of an Apache Kafka release, on loopback with mutual TLS.
# Releases before 4 run with ZooKeeper. Needs Maven, Java and openssl.
# Usage: ACKMARK=PROGRAM [PORT=23100] scripts/drive_check.sh VERSION
set -euo pipefail

version=${1:?usage: drive_check.sh VERSION}
ackmark=$(realpath "${ACKMARK:-target/release/ackmark}")
jars=$(realpath -m "target/kafka-$version")
port=${PORT:-23100}
if [[ ! -e $jars/fetched ]]; then
    mvn --quiet --batch-mode --file "$(dirname "$0")/kafka/pom.xml" dependency:copy-dependencies \
        "-Dkafka.version=$version" "-DoutputDirectory=$jars"
    touch "$jars/fetched"
fi

work=$(mktemp -d)
pids=()
finish() {
    local status=$?
    ((status == 0)) || tail -n 15 "$work"/*.log >&2 || true
    { kill -KILL "${pids[@]}" && wait; } 2>/dev/null || true
    rm -rf "$work"
}
trap finish EXIT
cd "$work"

java=(java -Xmx400m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$jars/*")
start() {
    "${java[@]}" "$1" "$2.properties" >"$2.log" 2>&1 &
    pids+=($!)
}

certificate=(openssl req -x509 -newkey rsa:2048 -nodes -days 1)
"${certificate[@]}" -subj /CN=authority -keyout ca.key -out ca.pem 2>openssl.log
for name in broker client; do
    "${certificate[@]}" -subj "/CN=$name" -keyout "$name.key" -out "$name.pem" -CA ca.pem -CAkey ca.key \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 2>openssl.log
done
openssl pkcs12 -export -in broker.pem -inkey broker.key -out broker.p12 -passout pass:secret

if ((${version%%.*} < 4)); then
    printf '%s\n' dataDir=zookeeper "clientPort=$port" clientPortAddress=127.0.0.1 \
        admin.enableServer=false >zookeeper.properties
    start org.apache.zookeeper.server.ZooKeeperServerMain zookeeper
fi
for id in 1 2; do
    listeners=SSL://127.0.0.1:$((port + id)),PLAINTEXT://127.0.0.1:$((port + 10 + id))
    if ((${version%%.*} < 4)); then
        metadata=("broker.id=$id" "zookeeper.connect=127.0.0.1:$port" zookeeper.connection.timeout.ms=120000)
    else
        roles=broker
        ((id > 1)) || roles+=,controller listeners+=,CONTROLLER://127.0.0.1:$port
        metadata=("node.id=$id" "process.roles=$roles" "controller.quorum.voters=1@127.0.0.1:$port"
            controller.listener.names=CONTROLLER
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL")
    fi
    printf '%s\n' "${metadata[@]}" "listeners=$listeners" "log.dirs=data-$id" ssl.client.auth=required \
        ssl.keystore.type=PKCS12 ssl.keystore.location=broker.p12 ssl.keystore.password=secret \
        ssl.truststore.type=PEM ssl.truststore.location=ca.pem >"broker-$id.properties"
    ((${version%%.*} < 4)) || "${java[@]}" kafka.tools.StorageTool format -t YWNrbWFyay1kcml2ZS0wMQ \
        -c "broker-$id.properties" >format.log 2>&1
    start kafka.Kafka "broker-$id"
done

access=(--bootstrap "127.0.0.1:$((port + 2)),127.0.0.1:$((port + 1))" --tls-ca ca.pem)
identity=(--tls-cert client.pem --tls-key client.key)
topics() { "$ackmark" topics "${access[@]}" "${identity[@]}" "$@"; }
deadline=$((SECONDS + 180))
until topics --create --topic other --replication-factor 2 >create.log 2>&1; do
    ((SECONDS < deadline))
    sleep 2
done

cat >workload.toml <<'TOML'
name = "drive-check"
cluster = { brokers = 2, replication_factor = 2 }
load = { warmup = "2s", duration = "3s", repeats = 1 }
matrix = { acks = [1, "all"], partitions = 2, rate = 50 }
TOML
if "$ackmark" drive workload.toml "${access[@]}"; then
    echo "Kafka $version: a client without a certificate was admitted" >&2
    exit 1
fi
# Kafka before 3.3 does not report its free space.
"$ackmark" drive workload.toml --max-write 10MB "${access[@]}" "${identity[@]}"
# Brokers learn of a deletion a little after it is acknowledged.
deadline=$((SECONDS + 30))
until [[ $(topics --describe | tee topics.log | awk '$1 == "topic" { print $2 }') == other ]]; do
    ((SECONDS < deadline))
    sleep 1
done
echo "Kafka $version: passed"
