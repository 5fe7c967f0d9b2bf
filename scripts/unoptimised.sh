#!/usr/bin/env bash
# Builds the crate without optimisation, so that an edit can be tried quickly.
#   unoptimised.sh test [FILTER...]   runs the unit tests whose names contain a filter
#   unoptimised.sh build              builds target/debug/ackmark
# Only this package's settings change. Cargo therefore reuses the dependencies of `make test`, and
# keeps this build and its incremental state beside the optimised one.
set -euo pipefail
cd "$(dirname "$0")/.."

read -ra cargo <<<"${CARGO:-cargo}"
# Beyond the number of code generation units, rustc merges modules by size. An edit would then
# regroup modules that did not change, and compile them again.
settings=(
    --features internals
    --config profile.dev.package.ackmark.opt-level=0
    --config profile.dev.package.ackmark.codegen-units=4096
)

case ${1-} in
test)
    mapfile -t skips < <(sed -E '/^(#|$)/d; s/^/--skip=/' tests/simulations.txt)
    echo "The tests of tests/simulations.txt are skipped; scripts/test.sh --lib FILTER runs them." >&2
    exec "${cargo[@]}" test "${settings[@]}" --lib -- "${skips[@]}" "${@:2}"
    ;;
build)
    # With an example among its targets, Cargo gives the dependencies the features that they have
    # in the tests. Without one, it would compile many of them again.
    exec "${cargo[@]}" build "${settings[@]}" --bin ackmark --example step_partition
    ;;
*)
    echo "usage: scripts/unoptimised.sh test [FILTER...] | build" >&2
    exit 2
    ;;
esac
