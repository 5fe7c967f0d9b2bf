#!/usr/bin/env bash
# Runs all tests, then lists the skipped ones. A test skips by printing a line that starts with
# SKIPPED. If EXPECTED_SKIPS names a file of regular expressions, a skip that matches none fails.
# Arguments go to `cargo test`: scripts/test.sh --test suite faults::
set -euo pipefail
cd "$(dirname "$0")/.."

read -ra cargo <<<"${CARGO:-cargo}"
skips=$(mktemp)
trap 'rm -f "$skips"' EXIT

# Removes the captured output of passing tests from the stream and saves the skips in it.
collect_skips() {
    local line test='' captured=false
    while IFS= read -r line; do
        case $line in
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
runner="target.'cfg(all())'.runner = 'scripts/test_runner.sh'"
"${cargo[@]}" test --config "$runner" --no-fail-fast "$@" -- --show-output | collect_skips || status=$?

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
