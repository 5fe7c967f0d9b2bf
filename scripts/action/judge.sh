#!/usr/bin/env bash
# Compares the run with its baseline, or two builds with each other, and writes the summary.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

read -ra flags <<< "${GATE_FLAGS//$'\n'/ }"
[[ -z $ALLOW ]] || flags+=(--allow "$ALLOW")
fetch_history
baseline=$(baseline_path)
log=$WORK/out/gate.txt
status=0
verdict=no-regression
if [[ $AGAINST ]]; then
    ackmark gate "$WORK/out/workload.toml" --against "$AGAINST" --data "$DATA" --out "$WORK/out" \
        "${flags[@]}" &> "$log" || status=$?
elif [[ -e $baseline ]]; then
    ackmark gate --baseline "$baseline" "$RESULT" "${flags[@]}" &> "$log" || status=$?
else
    echo "Branch $BRANCH has no baseline for this workload on this kind of machine." > "$log"
    verdict=not-compared
fi
case $status in
0) if grep -q '^gate: INCONCLUSIVE' "$log"; then verdict=inconclusive; fi ;;
1) verdict=regression ;;
5) verdict=inconclusive ;;
*) verdict=error ;;
esac
summarise "ackmark: ${verdict/-/ }" "$log"
summarise "Measurements" "$WORK/out/report.txt"
[[ $verdict != error ]] || exit "$status"
[[ $verdict != not-compared ]] || echo "::warning::ackmark found no comparable baseline"
printf 'verdict=%s\nstatus=%s\n' "$verdict" "$status" >> "$GITHUB_OUTPUT"
