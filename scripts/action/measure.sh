#!/usr/bin/env bash
# Runs the workload and writes its reports.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

[[ -z $BOOTSTRAP || -z $AGAINST ]] || refuse "bootstrap and against: set at most one of them"
[[ $BOOTSTRAP || -z $DRIVE_FLAGS ]] || refuse "drive-flags: needs the input bootstrap"
overrides=()
while read -r line; do
    [[ -z $line ]] || overrides+=("--set=$line")
done <<< "$SET"
# As with the names of shipped workloads, a file of the same name takes precedence.
if [[ $WORKLOAD == isr-cost && ! -f $WORKLOAD ]]; then
    [[ -z $BOOTSTRAP$AGAINST ]] ||
        refuse "workload = isr-cost: starts its own brokers and uses the history; remove bootstrap and against"
    command=(isr-cost "$DATA")
elif [[ $BOOTSTRAP ]]; then
    read -ra flags <<< "${DRIVE_FLAGS//$'\n'/ }"
    command=(drive --bootstrap "$BOOTSTRAP" "$WORKLOAD" "${flags[@]}")
else
    command=(run --data "$DATA" "$WORKLOAD")
fi
[[ -z $WAIVE ]] || command+=("--waive=$WAIVE")

status=0
ackmark "${command[@]}" "${overrides[@]}" --out "$WORK/out/results" \
    2>&1 > "$WORK/out/report.txt" | tee "$WORK/run.log" || status=$?
if ((status != 0)); then
    tail -n 10 "$WORK/run.log" >> "$WORK/out/report.txt"
    summarise "ackmark: the run failed with status $status" "$WORK/out/report.txt"
    exit "$status"
fi
if [[ ${command[0]} == isr-cost ]]; then
    # This result refers to those of the generated workloads, and they form one entry of the history.
    results=("$WORK"/out/results/isr-cost/*)
else
    results=("$WORK"/out/results/*/*)
    ackmark workloads "$WORKLOAD" "${overrides[@]}" > "$WORK/out/workload.toml"
fi
ackmark report "${results[@]}" --html "$WORK/out/report.html"
printf '%s\0' "${results[@]}" > "$WORK/results"
