#!/usr/bin/env bash
# Runs the tests that only compute: those of tests/model, the examples in the documentation, and the
# unit tests of tests/computing.txt, which it also builds. scripts/test_runner.sh starts it.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/test_builds.sh
source scripts/test_builds.sh
leave_calling_cargo

log=$(mktemp)
trap 'rm -f "$log"' EXIT

# The compiler uses one CPU for much of the unit tests' build, and the model's tests use the others.
optimised --test model -- --show-output >"$log" 2>&1 &
status=0
unit_tests --show-output "${computing[@]}" || status=1
wait $! || status=1
cat "$log"
optimised --doc || status=1
exit "$status"
