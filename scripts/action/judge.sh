#!/usr/bin/env bash
# Judges the run against its history, or two builds against each other, and writes the summary.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

read -ra flags <<< "${GATE_FLAGS//$'\n'/ }"
[[ -z $ALLOW ]] || flags+=(--allow "$ALLOW")
fetch_history
if [[ $AGAINST ]]; then
    flags+=("$WORK/out/workload.toml" --against "$AGAINST" --data "$DATA" --out "$WORK/out")
else
    flags+=("$RESULT" --history "$WORK/history" --commit "$(measured_commit)")
    if accepts; then flags+=(--accept); fi
fi
log=$WORK/out/gate.txt
status=0
ackmark gate "${flags[@]}" &> "$log" || status=$?
# The outcome is the last line of the text, and the top-level decision of --json.
outcome=$(sed -nE 's/^(gate: |  "decision": ")//p' "$log")
case $status:${outcome,,} in
0:inconclusive* | 5:*) verdict=inconclusive ;;
0:not?compared*) verdict=not-compared ;;
0:accepted*) verdict=accepted ;;
0:*) verdict=no-regression ;;
1:*) verdict=regression ;;
*) verdict=error ;;
esac
title=${verdict/-/ }
[[ $outcome != "INCONCLUSIVE for "* ]] || title=${outcome,,}
summarise "ackmark: $title" "$log"
summarise "Measurements of $(basename "$(dirname "$RESULT")")" "$WORK/out/report.txt" folded
[[ $verdict != error ]] || exit "$status"
[[ $verdict != not-compared ]] || echo "::warning::ackmark found no comparable run in $BRANCH"
printf 'verdict=%s\nstatus=%s\n' "$verdict" "$status" >> "$GITHUB_OUTPUT"
