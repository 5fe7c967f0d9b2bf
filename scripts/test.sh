#!/usr/bin/env bash
# Runs all tests, then lists the slowest, each phase's time and the skips.
# A test skips by printing a line that starts with SKIPPED.
# If EXPECTED_SKIPS names a file of regular expressions, a skip that matches none fails.
# Arguments go to `cargo test`: scripts/test.sh --test suite faults::
# A first argument --quick runs the unit tests with fewer seeds, and those of tests/suite/quick.txt.
# With CARGO_INCREMENTAL=0, selected tests use the build of a full run.
set -euo pipefail
cd "$(dirname "$0")/.."

read -ra cargo <<<"${CARGO:-cargo}"
skips=$(mktemp) times=$(mktemp) phases=$(mktemp) deferred=$(mktemp)
trap 'rm -f "$skips" "$times" "$phases" "$deferred"' EXIT

if (($# == 0)); then
    # A full run usually follows a fresh clone or many edits, where an incremental build takes longer.
    export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} TEST_DEFERRED=$deferred
fi

settings=(--config "target.'cfg(all())'.runner = 'scripts/test_runner.sh'")
if [[ ${CARGO_INCREMENTAL-} == 0 ]]; then
    # Every unit has its own copies of the inlined functions, so fewer units are less work.
    settings+=(--config profile.dev.package.ackmark.codegen-units=8)
fi

if [[ ${1-} == --quick ]]; then
    export TEST_LIST=tests/suite/quick.txt PROPTEST_CASES=${PROPTEST_CASES:-32} STORAGE_SEEDS=${STORAGE_SEEDS:-1}
    set -- --lib --test suite "${@:2}"
fi

# Removes the captured output of passing tests from the stream and saves its skips and times.
collect() {
    local line test='' captured=false
    while IFS= read -r line; do
        # Cargo writes nothing here until it has built the tests.
        [[ -s $phases ]] || echo "$SECONDS build" >"$phases"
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
"${cargo[@]}" test --features internals "${settings[@]}" --no-fail-fast "$@" -- --show-output | collect || status=$?
if [[ -s $deferred ]]; then
    printf 'the simulations of these programs were not run:\n%s\n' "$(<"$deferred")" >&2
    status=1
fi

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
