#!/usr/bin/env bash
# Installs ackmark as a user would and runs it in an empty folder: install_check.sh [package] [git] [dist]
# From the environment: CARGO_TARGET_DIR (reused for both builds), DATA (the disk), URL (this
# repository's HEAD by default), BUDGET (of the survey, in seconds; 0 skips it).
set -euo pipefail
cd "$(dirname "$0")/.."

CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
cargo=${CARGO:-cargo}
url=${URL:-file://$PWD}
budget=${BUDGET:-300}
package_bytes_max=$((3 << 20))
work=$(mktemp -d)
empty=$(mktemp -d "$(realpath "${DATA:-.}")/ackmark-run-install.XXXXXX")
trap 'rm -rf "$work" "$empty"' EXIT

fail() {
    echo "install check: $1" >&2
    exit 1
}

install_package() {
    "$cargo" package --quiet --locked --no-verify --allow-dirty --target-dir "$work/target"
    local bytes
    bytes=$(stat --format=%s "$work"/target/package/*.crate)
    echo "package: $bytes bytes"
    ((bytes <= package_bytes_max)) || fail "the package exceeds $package_bytes_max bytes"
    # With the archive's old timestamps, cargo could take an earlier build for this one.
    tar --touch -xzf "$work"/target/package/*.crate -C "$work"
    "$cargo" install --locked --path "$work"/ackmark-* --root "$work/package"
}

install_git() {
    # Cargo takes its own checkouts for unchanged, and would link a library built from other sources.
    "$cargo" clean --quiet --release --package ackmark
    "$cargo" install --locked --git "$url" --root "$work/git"
    [[ $("$work/git/bin/ackmark" --version) != *-dirty* ]] || fail "the program is not of one commit"
}

install_dist() {
    make dist
    mkdir "$work/dist"
    local version
    read -r _ version _ < <("$CARGO_TARGET_DIR/release/ackmark" --version)
    tar -xzf "$CARGO_TARGET_DIR/dist/ackmark-$version-"*.tar.gz --strip-components=1 -C "$work/dist"
}

use() (
    ackmark=$work/$1/bin/ackmark
    mkdir "$empty/$1"
    cd "$empty/$1"
    version=$("$ackmark" --version)
    echo "$1: $version, $(stat --format=%s "$ackmark") bytes, $("$ackmark" workloads | wc -l) workloads"
    [[ $version != *unknown* ]] || fail "the program does not know its commit"
    if ((budget > 0)); then
        SECONDS=0
        "$ackmark" survey . --budget "${budget}s"
        echo "$1: the survey took $SECONDS s of $budget s"
        ((SECONDS * 10 <= budget * 11)) || fail "the survey exceeded its budget by more than 10 %"
    fi
    "$ackmark" run isr-gate --quick --no-floors --set commit_delay=2ms --set hwm_gate=kip966 \
        --set isr_wait=controller
)

(($#)) || set -- dist package git
for source in "$@"; do
    case $source in
    package) install_package ;;
    git) install_git ;;
    dist) install_dist ;;
    *) fail "$source: must be package, git or dist" ;;
    esac
    use "$source"
done
echo "install check: PASS"
