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
    fetch_tip
    tip=$(git rev-parse FETCH_HEAD)
    history_git read-tree --reset -u "$tip"
    [[ $(history_git ls-files ':(glob)*.jsonl') ]] ||
        refuse "history-branch = $BRANCH: must be a new branch or contain an ackmark history"
}

# Fetches only the last commit of BRANCH, unless the checkout tracks it already. At exit the checkout
# is again as shallow or complete as it was.
fetch_tip() {
    tracking=refs/remotes/origin/$BRANCH
    if [[ -z ${shallow-} ]] && ! git show-ref --quiet --verify "$tracking"; then
        shallow=$(git rev-parse --git-path shallow)
        rm -f "$WORK/shallow"
        [[ ! -e $shallow ]] || cp "$shallow" "$WORK/shallow"
        trap 'git update-ref -d "$tracking"; rm -f "$shallow"
              [[ ! -e $WORK/shallow ]] || cp "$WORK/shallow" "$shallow"' EXIT
    fi
    git fetch --quiet --no-tags --no-auto-gc --no-recurse-submodules ${shallow:+--depth=1} \
        origin "refs/heads/$BRANCH"
}

# GITHUB_SHA, unless it is a commit id and the job checked out another.
measured_commit() {
    if [[ ! $GITHUB_SHA =~ ^[0-9a-f]{40,}$ ]] || ! git rev-parse --quiet --verify HEAD; then
        echo "$GITHUB_SHA"
    fi
}

accepts() {
    [[ ${ACCEPT:-false} =~ ^(true|false)$ ]] || refuse "accept = $ACCEPT: must be true or false"
    [[ ${ACCEPT-} == true ]]
}
