#!/usr/bin/env bash
# Creates the action's directory and puts ackmark in it.
set -euo pipefail
# shellcheck source=scripts/action/common.sh
source "$(dirname "$0")/common.sh"
# shellcheck source=scripts/action/build.sh
source "$(dirname "$0")/build.sh"

reason=$(checkout_git remote get-url origin 2>&1 > /dev/null) ||
    refuse "no checkout with a remote named origin ($reason): run actions/checkout first"
WORK=$(mktemp -d "$RUNNER_TEMP/ackmark.XXXXXX")
mkdir "$WORK/out"
if [[ -z $PROGRAM ]]; then
    reuse_or_build
    PROGRAM=$WORK/bin/ackmark
elif [[ $PROGRAM == *.tar.gz ]]; then
    mkdir "$WORK/dist"
    if ! tar -xz --strip-components=1 -C "$WORK/dist" < "$PROGRAM" || [[ ! -x $WORK/dist/bin/ackmark ]]; then
        refuse "program = $PROGRAM: must be an archive of 'make dist', with bin/ackmark in its top folder"
    fi
    PROGRAM=$WORK/dist/bin/ackmark
fi
path=$(type -P "$PROGRAM") || refuse "program = $PROGRAM: must be an executable or a .tar.gz archive"
ln -s "$(realpath "$path")" "$WORK/ackmark"
ackmark --version
echo "work=$WORK" >> "$GITHUB_OUTPUT"
