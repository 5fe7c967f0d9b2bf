#!/bin/sh
# Measures ackmark and Apache Kafka in turns, by the workloads of fixtures/workloads/vs-kafka that are
# named. Results replace the ones in results/vs-kafka, packed, and their tables those in
# docs/vs-kafka.md; a quick look (QUICK=1) is only printed.
# From the environment: ACKMARK (the program), KAFKA (its jars), DATA (holds the nodes' data), QUICK=1.
set -eu

ackmark=${ACKMARK:-target/release/ackmark}
workloads=fixtures/workloads/vs-kafka
results=results/vs-kafka
page=docs/vs-kafka.md
quick=${QUICK:+--quick}

# What is between the mark NAME and the next end mark of the page becomes the file TEXT.
replace() {
    awk -v text="$2" -v mark="<!-- $1 -->" '
        $0 == "<!-- end -->" { inside = 0 }
        !inside { print }
        $0 == mark {
            inside = 1
            while ((getline line < text) > 0) print line
        }' "$page" > "$out/page"
    cat "$out/page" > "$page"
}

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
        # The part of the report in which both systems stand side by side.
        { echo '```'
          "$ackmark" report "$results/$name" | sed -n '/^Apache Kafka beside/,/^$/p' | sed '/^$/d'
          echo '```'; } > "$out/table"
        replace "$name" "$out/table"
        "$ackmark" report --bars "$results/$name"
    fi
    rm -rf "$out"
done
exit "$status"
