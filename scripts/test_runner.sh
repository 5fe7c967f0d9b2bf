#!/usr/bin/env bash
# Cargo's runner for scripts/test.sh: test_runner.sh BINARY [ARGUMENT...]
# Runs the tests of tests/suite side by side, one process each, and any other binary unchanged.
# A cluster's ports are free while its nodes restart, so each test gets its own network namespace.
# From the environment: TEST_JOBS (tests at once).
set -euo pipefail

[[ ${1##*/} == suite-* ]] || exec "$@"

isolated=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
jobs=${TEST_JOBS:-$(($(nproc) / 2 + 2))}
# Several processes must not rewrite one file of expectations.
if ((jobs == 1)) || [[ -n ${UPDATE_EXPECT:-} ]]; then
    exec "$@" --test-threads=1
elif ! "${isolated[@]}" true 2>/dev/null; then
    echo "cannot create a network namespace (needs root and ip): running one test at a time" >&2
    exec "$@" --test-threads=1
fi

export suite=$1 logs
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# run_one [PREFIX...] TEST: leaves its output in TEST.ok or TEST.FAILED.
run_one() {
    local test=${!#} outcome=ok start=$SECONDS
    "${@:1:$#-1}" "$suite" --exact "$test" --show-output >"$logs/$test" 2>&1 </dev/null ||
        outcome=FAILED
    mv "$logs/$test" "$logs/$test.$outcome"
    echo "test $test ... $outcome ($((SECONDS - start)) s)"
}
export -f run_one

"$@" --list | sed -n 's/: test$//p' >"$logs/all"
alone=$(sed -E '/^(#|$)/d' tests/suite/alone.txt)
grep -Ev -e "$alone" "$logs/all" >"$logs/shared" || (($? == 1))
grep -E -e "$alone" "$logs/all" >"$logs/alone" || (($? == 1))
shopt -s nullglob

echo "running $(wc -l <"$logs/shared") tests, $jobs at a time"
xargs --no-run-if-empty --max-args=1 --max-procs="$jobs" \
    bash -c 'run_one "$@"' bash "${isolated[@]}" <"$logs/shared"

echo "running $(wc -l <"$logs/alone") tests alone"
while IFS= read -r test; do run_one "$test"; done <"$logs/alone"

# In libtest's format, from which scripts/test.sh collects the skips.
passed=("$logs"/*.ok) failed=("$logs"/*.FAILED)
echo successes:
for log in "${passed[@]}"; do
    echo "---- $(basename "$log" .ok) stdout ----"
    grep -E '^(SKIPPED|skipped:)' "$log" || (($? == 1))
done
total=$(wc -l <"$logs/all")
echo "test result: $((total - ${#failed[@]})) passed; ${#failed[@]} failed; in $SECONDS s"
for log in "${failed[@]}"; do cat "$log" >&2; done
((${#failed[@]} == 0 && ${#passed[@]} == total))
