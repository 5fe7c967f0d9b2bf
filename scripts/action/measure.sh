#!/usr/bin/env bash
# Runs the workload and writes its reports.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

[[ -z $BOOTSTRAP || -z $AGAINST ]] || refuse "bootstrap and against: set at most one of them"
overrides=()
while read -r line; do
    [[ -z $line ]] || overrides+=("--set=$line")
done <<< "$SET"
command=(run --data "$DATA")
[[ -z $BOOTSTRAP ]] || command=(drive --bootstrap "$BOOTSTRAP")

status=0
ackmark "${command[@]}" "$WORKLOAD" "${overrides[@]}" --out "$WORK/out/results" \
    2>&1 > "$WORK/out/report.txt" | tee "$WORK/run.log" || status=$?
if ((status != 0)); then
    tail -n 10 "$WORK/run.log" >> "$WORK/out/report.txt"
    summarise "ackmark: the run failed with status $status" "$WORK/out/report.txt"
    exit "$status"
fi
results=("$WORK"/out/results/*/*)
ackmark workloads "$WORKLOAD" "${overrides[@]}" > "$WORK/out/workload.toml"
ackmark report "${results[0]}" --html "$WORK/out/report.html"
echo "result=${results[0]}" >> "$GITHUB_OUTPUT"
