#!/usr/bin/env bash
# Writes the trend page and the exports, and pushes the run to the history branch.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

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

name=$(basename "$(dirname "$RESULT")")
out=$WORK/out
run=("$RESULT" --history "$WORK/history" --commit "$commit" ${ALLOW:+--allow "$ALLOW"})
exports=(--export csv="$out/history.csv" --export prometheus="$out/ackmark.prom"
    --export github-smaller="$out/latency.json" --export github-bigger="$out/rate.json"
    --export bencher="$out/bencher.json")
# The input `program` may name an earlier release.
if [[ $(ackmark trend --help) == *bencher-v1* ]]; then
    exports+=(--export bencher-v1="$out/bencher-v1.json")
else
    echo "ackmark: this version of the program cannot write bencher-v1.json"
fi
# A push is rejected when another job wins the race. One job wins each time, and a matrix has at
# most 256.
for ((attempt = 1; attempt <= 300; attempt++)); do
    fetch_history
    if [[ $tip == "${rejected_on-none}" ]]; then
        mv "$WORK/push.log" "$WORK/git.log"
        hint="if permission was denied, grant the job 'contents: write' or set 'record: false'"
        fail_with_git "cannot push to $BRANCH, for the reason above; $hint"
    fi
    if accepts; then ackmark gate "${run[@]}" --accept > /dev/null; fi
    ackmark trend "${run[@]}" --html "$out/trend.html" "${exports[@]}"
    [[ $RECORD == true ]] || exit 0

    cp "$out/trend.html" "$WORK/history/$name.html"
    cp "$out/history.csv" "$WORK/history/$name.csv"
    history_git add --all --force
    tree=$(history_git write-tree)
    recorded=$(history_git commit-tree ${tip:+-p "$tip"} -m "Record $name at $commit" "$tree")
    if history_git push --quiet origin "$recorded:refs/heads/$BRANCH" 2> "$WORK/push.log"; then exit 0; fi
    rejected_on=$tip
    # Spreads out the jobs that lost together.
    sleep "0.$((RANDOM % 10))"
done
refuse "cannot push to $BRANCH: other jobs pushed first 300 times; give some another history-branch"
