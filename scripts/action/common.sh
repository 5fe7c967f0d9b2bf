# shellcheck shell=bash
# Shared by the steps of action.yml. WORK is the action's own directory.

ackmark() { "$WORK/ackmark" "$@"; }

refuse() {
    echo "ackmark: $1" >&2
    exit 2
}

# summarise TITLE FILE: to the log and the job summary. Indented text cannot become Markdown.
summarise() {
    cat "$2"
    printf '### %s\n\n%s\n\n' "$1" "$(sed 's/^/    /' "$2")" >> "$GITHUB_STEP_SUMMARY"
}

# git with the checkout's objects, but a work tree and an index of its own.
history_git() {
    GIT_INDEX_FILE=$WORK/index git --git-dir="$(git rev-parse --absolute-git-dir)" \
        -C "$WORK/history" --work-tree=. -c core.sparseCheckout=false "$@"
}

# Unpacks BRANCH of origin into WORK/history and sets `tip`, which is empty for a new branch.
fetch_history() {
    git check-ref-format "refs/heads/$BRANCH" || refuse "history-branch = $BRANCH: must be a branch name"
    rm -rf "$WORK/history" "$WORK/index"
    mkdir "$WORK/history"
    tip=$(git ls-remote origin "refs/heads/$BRANCH")
    [[ $tip ]] || return 0
    git fetch --quiet --no-tags origin "refs/heads/$BRANCH"
    tip=$(git rev-parse FETCH_HEAD)
    history_git read-tree --reset -u "$tip"
    [[ $(history_git ls-files ':(glob)*.jsonl') ]] ||
        refuse "history-branch = $BRANCH: must be a new branch or contain an ackmark history"
}

# Prints the path of the baseline for RESULT, which may not exist yet. A workload has one for each
# kind of machine, because hosted runners differ from job to job, and for each set of settings.
baseline_path() {
    local folder number=1 status
    folder=$WORK/history/baselines/$(basename "$(dirname "$RESULT")")
    while [[ -e $folder/$number.json.gz ]]; do
        status=0
        ackmark compare "$folder/$number.json.gz" "$RESULT" ${ALLOW:+--allow "$ALLOW"} &> "$WORK/compare.log" || status=$?
        ((status == 4)) || grep -q '^ackmark: these cannot be compared' "$WORK/compare.log" || break
        number=$((number + 1))
    done
    echo "$folder/$number.json.gz"
}
