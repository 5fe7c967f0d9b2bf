#!/usr/bin/env bash
# Judges each result against its history, or two builds against each other, and writes the summary.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

# The verdicts with the regression gate's exit status, from best to worst. The job gets the worst.
declare -A SEVERITY=([0:no-regression]=1 [0:accepted]=2 [0:not-compared]=3 [0:inconclusive]=4
    [5:not-compared]=5 [5:inconclusive]=6 [1:regression]=7)
ERROR_SEVERITY=8

# Prints the workload argument of the result with this index. `ackmark workloads` begins each of
# several workloads with a comment line, and lists them in the order of their results. The file that
# it printed cannot be run instead, because its secrets are hidden.
workload_argument() {
    if ((${#results[@]} == 1)); then
        printf '%s\n' "$WORKLOAD"
    else
        awk -v wanted="$1" '/^# ==> / && count++ == wanted { print $3 }' "$WORK/out/workload.toml"
    fi
}

# Runs the regression gate for the result with this index.
run_gate() {
    if [[ $AGAINST ]]; then
        local flags overrides
        read_gate_flags
        mapfile -t overrides < <(sed -nE 's/^\s*(\S)/--set=\1/p' <<< "$SET")
        flags=("$(workload_argument "$1")" "${overrides[@]}" "${flags[@]}")
        [[ -z $WAIVE ]] || flags+=("--waive=$WAIVE")
        ackmark gate "${flags[@]}" --against "$AGAINST" --data "$DATA" --out "$WORK/out"
    else
        gate_against_history "${results[$1]}" "${#results[@]}"
    fi &> "$WORK/gate.log"
}

# Judges the result with this index, and sets `status`, `verdict` and `title`.
judge() {
    local outcome
    status=0
    run_gate "$1" || status=$?
    # The outcome is the last line of the text, and the top-level decision of --json.
    outcome=$(sed -nE 's/^(gate: |  "decision": ")//p' "$WORK/gate.log")
    case $status:${outcome,,} in
    [05]:not?compared*) verdict=not-compared ;;
    0:inconclusive* | 5:*) verdict=inconclusive ;;
    0:accepted*) verdict=accepted ;;
    0:*) verdict=no-regression ;;
    1:*) verdict=regression ;;
    *) verdict=error ;;
    esac
    title=${verdict/-/ }
    [[ $outcome != "INCONCLUSIVE for "* ]] || title=${outcome,,}
}

mapfile -d '' results < "$WORK/results"
# An invalid input is refused here, since the output of the regression gate is redirected.
accepts || true
fetch_history
job_severity=0 names="" overview="" details=""
for index in "${!results[@]}"; do
    name=$(workload_of "${results[index]}")
    judge "$index"
    cat "$WORK/gate.log" >> "$WORK/out/gate.txt"
    names+=${names:+, }$name
    overview+="$name: $title"$'\n'
    details+=$'\n'"==> $name <=="$'\n'$(< "$WORK/gate.log")$'\n'
    [[ $verdict != not-compared ]] || echo "::warning::ackmark found no comparable run of $name in $BRANCH"
    severity=${SEVERITY[$status:$verdict]:-$ERROR_SEVERITY}
    if ((severity > job_severity)); then
        job_severity=$severity job_status=$status job_verdict=$verdict
    fi
done

if ((${#results[@]} == 1)); then
    summarise "ackmark: $title" "$WORK/out/gate.txt"
else
    # The verdicts come first, because a long summary is cut at its end.
    printf '%s' "$overview$details" > "$WORK/verdicts.txt"
    summarise "ackmark: ${job_verdict/-/ }" "$WORK/verdicts.txt"
fi
summarise "Measurements of $names" "$WORK/out/report.txt" folded
[[ $job_verdict != error ]] || exit "$job_status"
printf 'verdict=%s\nstatus=%s\n' "$job_verdict" "$job_status" >> "$GITHUB_OUTPUT"
