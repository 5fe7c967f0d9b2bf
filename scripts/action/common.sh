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

# fail_with_git MESSAGE: refuses, with what git wrote to WORK/git.log, also in the job summary.
fail_with_git() {
    summarise "ackmark: git failed" "$WORK/git.log" >&2
    refuse "$1"
}

# Only reads the job's checkout. It is named, since in a container another user may own it.
checkout_git() {
    if [[ -e .git ]]; then git --git-dir=.git "$@"; else git "$@"; fi
}

# The history has a repository of its own, which the checkout's hooks and settings do not reach.
history_git() {
    git --git-dir="$WORK/git" --work-tree="$WORK/history" -c core.hooksPath=/dev/null \
        -c core.fsmonitor= -c core.sparseCheckout=false -c gc.auto=0 -c maintenance.auto=false \
        -c push.gpgSign=false -c push.pushOption= -c user.name=ackmark -c user.email=ackmark@localhost "$@"
}

config_quoted() {
    local text=${1//\\/\\\\}
    text=${text//\"/\\\"}
    printf '"%s"' "${text//$'\n'/\\n}"
}

# The checkout's settings for reaching origin, credentials included, as a configuration file. Global
# ones are left out, because a repeated header would be sent twice.
transport_settings() {
    local keys='^((http|credential|url|protocol|ssh)\..*|core\.(sshcommand|askpass|gitproxy)'
    keys+='|remote\.origin\.(url|pushurl|proxy|proxyauthmethod|uploadpack|receivepack|vcs))$'
    local global entry key rest
    mapfile -d '' global < <(history_git config --null --get-regexp "$keys")
    while IFS= read -rd '' entry; do
        if [[ $entry == "${global[0]-}" ]]; then
            global=("${global[@]:1}")
            continue
        fi
        [[ $entry == *$'\n'* ]] || entry+=$'\ntrue'
        key=${entry%%$'\n'*}
        rest=${key#*.}
        printf '[%s' "${key%%.*}"
        [[ $rest != *.* ]] || printf ' %s' "$(config_quoted "${rest%.*}")"
        printf ']\n%s = %s\n' "${key##*.}" "$(config_quoted "${entry#*$'\n'}")"
    done < <(checkout_git config --null --get-regexp "$keys")
}

# Unpacks the last commit of BRANCH into WORK/history and sets `tip`, which is empty for a new branch.
fetch_history() {
    git check-ref-format "refs/heads/$BRANCH" || refuse "history-branch = $BRANCH: must be a branch name"
    rm -rf "$WORK/history" "$WORK/git"
    mkdir -p "$WORK/history" "$WORK/git/info"
    trap 'rm -rf "$WORK/git"' EXIT
    GIT_DEFAULT_HASH=$(checkout_git rev-parse --show-object-format) history_git init --quiet --template=
    echo '* -text -filter -ident -working-tree-encoding' > "$WORK/git/info/attributes"
    transport_settings >> "$WORK/git/config"
    tip=$(history_git ls-remote origin "refs/heads/$BRANCH" 2> "$WORK/git.log") ||
        fail_with_git "cannot read origin"
    [[ $tip ]] || return 0
    history_git fetch --quiet --no-tags --no-recurse-submodules --depth=1 origin "refs/heads/$BRANCH" \
        2> "$WORK/git.log" || fail_with_git "cannot fetch $BRANCH"
    tip=$(history_git rev-parse FETCH_HEAD)
    history_git read-tree --reset -u "$tip"
    [[ $(history_git ls-files ':(glob)*.jsonl') ]] ||
        refuse "history-branch = $BRANCH: must be a new branch or contain an ackmark history"
}

# GITHUB_SHA, unless it is a commit id and the job checked out another.
measured_commit() {
    if [[ ! $GITHUB_SHA =~ ^[0-9a-f]{40,}$ ]] || ! checkout_git rev-parse --quiet --verify HEAD; then
        echo "$GITHUB_SHA"
    fi
}

accepts() {
    [[ ${ACCEPT:-false} =~ ^(true|false)$ ]] || refuse "accept = $ACCEPT: must be true or false"
    [[ ${ACCEPT-} == true ]]
}
