#!/usr/bin/env bash
# Builds the crate without optimisation, so that an edit can be tried quickly.
#   unoptimised.sh test [FILTER...]   runs the unit tests whose names contain a filter
#   unoptimised.sh build              builds target/debug/ackmark
# Only this package's settings change. Cargo therefore reuses the dependencies of `make test`, and
# keeps this build and its incremental state beside the optimised one.
set -euo pipefail
cd "$(dirname "$0")/.."

# shellcheck source=scripts/test_builds.sh
source scripts/test_builds.sh

case ${1-} in
test)
    unoptimised test --lib -- "${@:2}"
    ;;
build)
    # With an example among its targets, Cargo gives the dependencies the features that they have
    # in the tests. Without one, it would compile many of them again.
    unoptimised build --bin ackmark --example step_partition
    ;;
*)
    echo "usage: scripts/unoptimised.sh test [FILTER...] | build" >&2
    exit 2
    ;;
esac
