#!/usr/bin/env bash
# Writes the trend page and the exports, and pushes the run to the history branch.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

case $RECORD in
true | false) ;;
auto)
    RECORD=false
    # pull_request_target runs under the name of the base branch.
    if [[ $GITHUB_REF == "refs/heads/$DEFAULT_BRANCH" && $GITHUB_EVENT_NAME != pull_request* ]]; then
        RECORD=true
    fi
    ;;
*) refuse "record = $RECORD: must be auto, true or false" ;;
esac

name=$(basename "$(dirname "$RESULT")")
out=$WORK/out
# Another job may push first: start again from its commit.
for _ in {1..10}; do
    fetch_history
    [[ $tip != "${rejected_on-none}" ]] || break
    ackmark trend "$RESULT" --history "$WORK/history" --commit "$GITHUB_SHA" ${ALLOW:+--allow "$ALLOW"} \
        --html "$out/trend.html" --export csv="$out/history.csv" \
        --export github-smaller="$out/latency.json" --export github-bigger="$out/rate.json" \
        --export bencher="$out/bencher.json" --export prometheus="$out/ackmark.prom"
    [[ $RECORD == true ]] || exit 0

    baseline=$(baseline_path)
    mkdir -p "$(dirname "$baseline")"
    gzip < "$RESULT/result.json" > "$baseline"
    cp "$out/trend.html" "$WORK/history/$name.html"
    cp "$out/history.csv" "$WORK/history/$name.csv"
    history_git add --all --force
    tree=$(history_git write-tree)
    commit=$(git -c user.name=ackmark -c user.email=ackmark@localhost \
        commit-tree ${tip:+-p "$tip"} -m "Record $name at $GITHUB_SHA" "$tree")
    if git push --quiet origin "$commit:refs/heads/$BRANCH"; then exit 0; fi
    rejected_on=$tip
done
refuse "cannot push to $BRANCH: grant the job 'contents: write', or set 'record: false'"
