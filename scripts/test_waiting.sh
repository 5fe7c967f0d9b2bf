#!/usr/bin/env bash
# Runs the tests that mostly wait for timers and sockets: the command in TEST_ALSO, if there is one,
# and the unit tests that tests/computing.txt does not list. scripts/test_runner.sh starts it.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/test_builds.sh
source scripts/test_builds.sh
leave_calling_cargo

status=0
read -ra also <<<"${TEST_ALSO:-true}"
"${also[@]}" || status=1
unit_tests --show-output --test-threads=$(($(nproc) + 1)) "${computing[@]/#/--skip=}" || status=1
exit "$status"
