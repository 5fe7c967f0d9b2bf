#!/usr/bin/env bash
# Tells the steps that restore and save the built program where it belongs, and whether it is missing.
set -euo pipefail
# shellcheck source=scripts/action/build.sh
source "$(dirname "$0")/build.sh"

[[ -z $PROGRAM ]] || exit 0
kept=$(kept_program)
printf 'path=%s\nkey=%s\n' "$kept" "${kept##*/}" >> "$GITHUB_OUTPUT"
[[ -e $kept ]] || echo "missing=true" >> "$GITHUB_OUTPUT"
