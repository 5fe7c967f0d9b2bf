#!/usr/bin/env bash
# Writes the trend page and the exports, and pushes all results to the history branch in one commit.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"
# shellcheck source=scripts/action/join.sh
source "$(dirname "$0")/join.sh"

commit=$(measured_commit)
case $RECORD in
true | false) ;;
auto)
    RECORD=false
    # Other events, such as issue_comment and workflow_run, carry the default branch's name and
    # commit even when they measure a pull request.
    case $GITHUB_EVENT_NAME in
    push | schedule | workflow_dispatch | repository_dispatch)
        if [[ $GITHUB_REF == "refs/heads/$DEFAULT_BRANCH" && $commit == "$GITHUB_SHA" ]]; then
            RECORD=true
        fi
        ;;
    esac
    [[ $RECORD == true ]] ||
        echo "ackmark: not recorded, as this job may not measure $DEFAULT_BRANCH; 'record: true' records it"
    ;;
*) refuse "record = $RECORD: must be auto, true or false" ;;
esac

# The file of each export format.
declare -A exports=([csv]=history.csv [prometheus]=ackmark.prom [github-smaller]=latency.json
    [github-bigger]=rate.json [bencher]=bencher.json)
# The input `program` may name an earlier release.
if [[ $(ackmark trend --help) == *bencher-v1* ]]; then
    exports[bencher-v1]=bencher-v1.json
else
    echo "ackmark: this version of the program cannot write bencher-v1.json"
fi

# `ackmark trend` joins the series that `ackmark gate` compares, so it gets the same --allow.
read_gate_flags
allow=()
for index in "${!flags[@]}"; do
    case ${flags[index]} in
    --allow) allow+=(--allow "${flags[index + 1]}") ;;
    --allow=*) allow+=("${flags[index]}") ;;
    esac
done

# Adds a result to WORK/history, and writes its workload's trend page and exports to WORK/trends/NAME.
add_to_history() {
    local name folder format
    name=$(workload_of "$1")
    folder=$WORK/trends/$name
    local run=("$1" --history "$WORK/history" --commit "$commit" "${allow[@]}")
    local outputs=(--html "$folder/trend.html")
    for format in "${!exports[@]}"; do
        outputs+=(--export "$format=$folder/${exports[$format]}")
    done
    mkdir -p "$folder"
    if [[ -z ${AGAINST-} ]]; then
        # The regression gate records its outcome with the run. Statuses 1 and 5 are outcomes.
        gate_against_history "$1" "${#results[@]}" --record > /dev/null || (($? == 1 || $? == 5))
    elif accepts; then
        ackmark gate "${run[@]}" --accept > /dev/null
    fi
    ackmark trend "${run[@]}" "${outputs[@]}"
    cp "$folder/trend.html" "$WORK/history/$name.html"
    cp "$folder/history.csv" "$WORK/history/$name.csv"
}

mapfile -d '' results < "$WORK/results"
# A push is rejected when another job wins the race. One job wins each time, and a matrix has at
# most 256.
for ((attempt = 1; attempt <= 300; attempt++)); do
    fetch_history
    if [[ $tip == "${rejected_on-none}" ]]; then
        mv "$WORK/push.log" "$WORK/git.log"
        hint="if permission was denied, grant the job 'contents: write' or set 'record: false'"
        fail_with_git "cannot push to $BRANCH, for the reason above; $hint"
    fi
    # The first result is added last, so that its exports remain if `set` gave all the same name.
    for ((index = ${#results[@]} - 1; index >= 0; index--)); do
        add_to_history "${results[index]}"
    done
    folders=("$WORK"/trends/*)
    for file in trend.html "${exports[@]}"; do
        join_files "${folders[@]/%//$file}" > "$WORK/out/$file"
    done
    ((${#folders[@]} == ${#results[@]})) ||
        echo "::warning::the workloads share one name, so the JSON and Prometheus exports have only the first"
    [[ $RECORD == true ]] || exit 0

    names="${folders[*]##*/}"
    history_git add --all --force
    tree=$(history_git write-tree)
    recorded=$(history_git commit-tree ${tip:+-p "$tip"} -m "Record ${names// /, } at $commit" "$tree")
    if history_git push --quiet origin "$recorded:refs/heads/$BRANCH" 2> "$WORK/push.log"; then exit 0; fi
    rejected_on=$tip
    # Spreads out the jobs that lost together.
    sleep "0.$((RANDOM % 10))"
done
refuse "cannot push to $BRANCH: other jobs pushed first 300 times; give some another history-branch"
