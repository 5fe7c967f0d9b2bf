#!/usr/bin/env bash
# Creates the action's directory and puts ackmark in it.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"

git remote get-url origin &> /dev/null || refuse "no checkout with a remote named origin: run actions/checkout first"
WORK=$(mktemp -d "$RUNNER_TEMP/ackmark.XXXXXX")
mkdir "$WORK/out"
if [[ -z $PROGRAM ]]; then
    # Outside the checkout, whose toolchain file may name an older Rust.
    (cd "$WORK" && cargo install --locked --path "$GITHUB_ACTION_PATH" --root "$WORK")
    PROGRAM=$WORK/bin/ackmark
fi
path=$(type -P "$PROGRAM") || refuse "program = $PROGRAM: must be an executable"
ln -s "$(realpath "$path")" "$WORK/ackmark"
ackmark --version
echo "work=$WORK" >> "$GITHUB_OUTPUT"
