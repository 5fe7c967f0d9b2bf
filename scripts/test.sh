#!/usr/bin/env bash
# Runs all tests, then lists the slowest, each phase's time and the skips.
# A test skips by printing a line that starts with SKIPPED.
# If EXPECTED_SKIPS names a file of regular expressions, a skip that matches none fails.
# A full run also runs the command in TEST_ALSO, while it waits for the tests that only compute.
# With TEST_LONG=1, the tests run all their seeds, and those of tests/suite/long.txt run too.
#   test.sh --quick     runs the unit tests with fewer seeds, and the tests of tests/suite/quick.txt
#   test.sh --build     only builds the tests that use the optimised library
#   test.sh ARGUMENT... passes the arguments to `cargo test`: test.sh --test suite faults::
# With CARGO_INCREMENTAL=0, selected tests use the build of a full run.
set -euo pipefail
cd "$(dirname "$0")/.."

skips=$(mktemp) times=$(mktemp) phases=$(mktemp)
trap 'rm -f "$skips" "$times" "$phases"' EXIT

if (($# == 0)) || [[ $1 == --build ]]; then
    # A full run usually follows a fresh clone or many edits, where an incremental build takes longer.
    export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
fi

# shellcheck source=scripts/test_builds.sh
source scripts/test_builds.sh
integration=(--test fuzz_corpus --test hot_path --test suite)
build() { optimised --no-run --test model "${integration[@]}"; }

# Runs the tests that the arguments select. It fails at its end if any of them failed.
run() {
    local failed=0
    case ${1-} in
    '')
        build || return
        echo "phase: $SECONDS build"
        TEST_BESIDE=scripts/test_computing.sh TEST_MEANWHILE=scripts/test_waiting.sh \
            optimised "${integration[@]}" -- --show-output || failed=1
        ;;
    --quick)
        export TEST_LIST=tests/suite/quick.txt PROPTEST_CASES=${PROPTEST_CASES:-32}
        unit_tests --show-output || failed=1
        optimised --test suite "${@:2}" -- --show-output || failed=1
        ;;
    *) optimised "$@" -- --show-output || failed=1 ;;
    esac
    return "$failed"
}

if [[ ${1-} == --build ]]; then
    build
    exit
fi

# Removes the captured output of passing tests from the stream and saves its skips and times.
collect() {
    local line test='' captured=false
    while IFS= read -r line; do
        if [[ $line =~ ^test\ ([^ ]+)\ .*\<([0-9.]+)s\>$ ]]; then
            echo "${BASH_REMATCH[2]} ${BASH_REMATCH[1]}" >>"$times"
        fi
        case $line in
        'phase: '*) echo "${line#phase: }" >>"$phases" && continue ;;
        successes:) captured=true ;;
        failures: | 'test result: '*) captured=false ;;
        '---- '*' stdout ----') read -r _ test _ <<<"$line" ;;
        SKIPPED* | skipped:*) printf '%s%s\n' "$test" "${line:7}" >>"$skips" ;;
        esac
        $captured || printf '%s\n' "$line"
    done
}

# Uncaptured output would bypass the list.
unset RUST_TEST_NOCAPTURE
status=0
run "$@" | collect || status=$?

# Prints up to twenty lines of the form "SECONDS NAME".
show_times() {
    LC_ALL=C awk 'NR <= 20 { seconds = $1; $1 = ""; printf "%6.0f s %s\n", seconds, $0 }'
}
echo "slowest tests:"
LC_ALL=C sort -rn "$times" | show_times
echo "phases:"
echo "$SECONDS in all" | cat "$phases" - | show_times

sort -u -o "$skips" "$skips"
echo "skipped: $(wc -l <"$skips")"
sed 's/^/  /' "$skips"
if [[ -n ${EXPECTED_SKIPS:-} ]]; then
    patterns=$(sed -E '/^(#|$)/d' "$EXPECTED_SKIPS")
    # Status 1 means that every skip is expected; 2 is an invalid pattern.
    unexpected=$(grep -Ev -e "${patterns:-^$}" "$skips") || (($? == 1))
    if [[ -n $unexpected ]]; then
        printf 'skips not listed in %s:\n%s\n' "$EXPECTED_SKIPS" "$unexpected" >&2
        status=1
    fi
fi
exit "$status"
