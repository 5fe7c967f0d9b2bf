#!/usr/bin/env bash
# Cargo's runner for scripts/test.sh: test_runner.sh BINARY [ARGUMENT...]
# Runs the tests of tests/suite side by side, one process each, and any other binary whole.
# A cluster's ports are free while its nodes restart, so each test gets its own network namespace.
# From the environment: TEST_JOBS (tests at once), TEST_LIST (a file that selects among the suite's).
# TEST_BESIDE names a program that runs at idle priority beside the suite, which leaves the CPUs partly idle.
# That makes a full run, which leaves out the tests of tests/suite/long.txt unless TEST_LONG is set.
# TEST_MEANWHILE names one that runs at normal priority after the busy part of the suite, beside the first.
set -euo pipefail

patterns() { sed -E '/^(#|$)/d' "$1"; }

if [[ ${1##*/} != suite-* ]]; then
    # Documentation tests are built elsewhere, and take no options.
    [[ $1 == */deps/* ]] || exec "$@"
    binary=${1##*/} status=0
    # On a stable toolchain, libtest reports times only under RUSTC_BOOTSTRAP.
    RUSTC_BOOTSTRAP=1 "$@" -Z unstable-options --report-time || status=$?
    ((SECONDS == 0)) || echo "phase: $SECONDS tests of ${binary%-*}"
    exit "$status"
fi

loopback=(sh -c 'ip link set lo up && exec "$@"' sh)
isolated=(unshare --net "${loopback[@]}")
if ((EUID != 0)); then
    # The inner namespace gives up root again, so that the tests that need it still skip.
    isolated=(unshare --map-root-user --net "${loopback[@]}" unshare "--map-user=$EUID" "--map-group=$(id -g)")
fi
jobs=${TEST_JOBS:-$(($(nproc) / 2 + 5))}
# Several processes must not rewrite one file of expectations.
if ((jobs == 1)) || [[ -n ${UPDATE_EXPECT:-} ]]; then
    jobs=1 isolated=(env)
elif ! "${isolated[@]}" true 2>/dev/null; then
    echo "cannot create a network namespace (needs ip, and root or user namespaces): running one test at a time" >&2
    jobs=1 isolated=(env)
fi

export suite=$1 logs
logs=$(mktemp -d)
beside=
trap '[[ -z $beside ]] || kill -- "-$beside"; rm -rf "$logs"' EXIT

# run_one [PREFIX...] TEST: leaves its output in TEST.ok or TEST.FAILED.
run_one() {
    local test=${!#} outcome=ok start=$SECONDS
    "${@:1:$#-1}" "$suite" --exact "$test" --show-output >"$logs/$test" 2>&1 </dev/null ||
        outcome=FAILED
    mv "$logs/$test" "$logs/$test.$outcome"
    echo "test $test ... $outcome <$((SECONDS - start))s>"
}
export -f run_one

known=$("$suite" --list)
for list in tests/suite/{quick,alone,last,long}.txt ${TEST_LIST:+"$TEST_LIST"}; do
    listed=$(patterns "$list")
    while IFS= read -r pattern; do
        grep -Eq -e "$pattern" <<<"$known" || { echo "$list: $pattern matches no test" >&2 && exit 1; }
    done <<<"$listed"
done

selected=.
[[ -z ${TEST_LIST:-} ]] || selected=$(patterns "$TEST_LIST")
"$@" --list | sed -n 's/: test$//p' >"$logs/listed"
left_out='^$'
[[ -n ${TEST_LONG:-} || -z ${TEST_BESIDE:-} ]] || left_out=$(patterns tests/suite/long.txt)
grep -E -e "$selected" "$logs/listed" | grep -Ev -e "$left_out" >"$logs/all" || (($? == 1))
alone=$(patterns tests/suite/alone.txt) last=$(patterns tests/suite/last.txt)
grep -Ev -e "$alone" -e "$last" "$logs/all" >"$logs/shared" || (($? == 1))
grep -E -e "$last" "$logs/all" >"$logs/last" || (($? == 1))
grep -E -e "$alone" "$logs/all" >"$logs/alone" || (($? == 1))
shopt -s nullglob

if [[ -n ${TEST_BESIDE:-} ]]; then
    low_priority=(chrt --idle 0)
    "${low_priority[@]}" true 2>/dev/null || low_priority=(nice -n 19)
    # Job control gives the job a process group, by which an interrupted run ends it.
    set -m
    "${low_priority[@]}" "$TEST_BESIDE" >"$logs/beside" 2>&1 </dev/null &
    beside=$!
    set +m
fi

echo "running $(wc -l <"$logs/shared") tests, $jobs at a time"
xargs --no-run-if-empty --max-args=1 --max-procs="$jobs" \
    bash -c 'run_one "$@"' bash "${isolated[@]}" <"$logs/shared"
shared_s=$SECONDS
echo "phase: $shared_s suite, $jobs at a time"

alone_from_s=$SECONDS
echo "running $(wc -l <"$logs/alone") tests alone"
while IFS= read -r test; do run_one "$test"; done <"$logs/alone"
echo "phase: $((SECONDS - alone_from_s)) suite, alone"

beside_status=0
"${TEST_MEANWHILE:-true}" </dev/null || beside_status=$?
if [[ -n $beside ]]; then
    waiting_from_s=$SECONDS
    wait "$beside" || beside_status=$?
    beside=
    cat "$logs/beside"
    echo "phase: $((SECONDS - waiting_from_s)) waiting for the tests that only compute"
fi

last_from_s=$SECONDS
echo "running $(wc -l <"$logs/last") tests on the idle machine"
while IFS= read -r test; do run_one "$test"; done <"$logs/last"
echo "phase: $((SECONDS - last_from_s)) suite, on the idle machine"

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
((${#failed[@]} == 0 && ${#passed[@]} == total && beside_status == 0))
