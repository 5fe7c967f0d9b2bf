# shellcheck shell=bash
# Shared by the steps of action.yml. WORK is the action's own directory.

ackmark() { "$WORK/ackmark" "$@"; }

refuse() {
    echo "ackmark: $1" >&2
    exit 2
}

# Indents standard input, so that it cannot become Markdown. A carriage return would end a line there.
indented() { tr '\r' ' ' | sed 's/^/    /'; }

# GitHub refuses a comment of over 65,536 characters, so each of up to three parts gets this many.
PART_CHARACTERS_MAX=20000

# summarise TITLE FILE [folded]: to the log, to the job summary, and to summary.md for a comment.
summarise() {
    local opening="### $1" closing="" text
    [[ -z ${3-} ]] || opening="<details><summary>$1</summary>" closing=$'</details>\n\n'
    cat "$2"
    text=$(indented < "$2")
    printf '%s\n\n%s\n\n%s' "$opening" "$text" "$closing" >> "$GITHUB_STEP_SUMMARY"
    if ((${#text} > PART_CHARACTERS_MAX)); then
        text=${text:0:PART_CHARACTERS_MAX}
        text=${text%$'\n'*}$'\n\nThe rest is in the summary of the job.'
    fi
    printf '%s\n\n%s\n\n%s' "$opening" "$text" "$closing" >> "$WORK/out/summary.md"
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

# Prints the name of a result's workload, which is also the name of its history.
workload_of() { basename "$(dirname "$1")"; }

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

# Sets the array `flags` to the flags for `ackmark gate` that the inputs gate-flags and allow give.
read_gate_flags() {
    local words=${GATE_FLAGS-}
    read -ra flags <<< "${words//$'\n'/ }"
    [[ -z $ALLOW ]] || flags+=(--allow "$ALLOW")
}

# Adds a switch to `flags` unless it is there, because `ackmark gate` refuses a repeated one.
add_switch() { [[ " ${flags[*]} " == *" $1 "* ]] || flags+=("$1"); }

# gate_against_history RESULT COUNT [SWITCH]: judges one of the job's COUNT results against WORK/history.
gate_against_history() {
    local flags
    read_gate_flags
    if accepts; then add_switch --accept; fi
    [[ -z ${3-} ]] || add_switch "$3"
    # The input `program` may name an earlier release, and `gate-flags` may give another number.
    if (($2 > 1)) && [[ ${flags[*]} != *--gates-in-job* && $(ackmark gate --help) == *--gates-in-job* ]]; then
        flags+=(--gates-in-job "$2")
    fi
    ackmark gate "$1" --history "$WORK/history" --commit "$(measured_commit)" "${flags[@]}"
}
