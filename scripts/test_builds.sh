# shellcheck shell=bash
# Sourced by the test scripts: the two builds of the library, which share their dependencies.
#
# Optimising the library takes most of a test run's time, so it is done once, for the program and
# the tests in `tests`. The unit tests need a build of their own, which is not optimised.

read -ra cargo <<<"${CARGO:-cargo}"
# shellcheck disable=SC2034 # The scripts that source this file use it.
mapfile -t computing < <(sed -E '/^(#|$)/d' tests/computing.txt)

# Every unit has its own copies of the inlined functions, so fewer units are less work.
optimised_units=(--config profile.dev.package.ackmark.codegen-units=8)
unoptimised_units=("${optimised_units[@]}")
if [[ ${CARGO_INCREMENTAL-} != 0 ]]; then
    optimised_units=()
    # Beyond the number of units, rustc merges modules by size. An edit would then regroup modules
    # that did not change, and compile them again.
    unoptimised_units=(--config profile.dev.package.ackmark.codegen-units=4096)
fi
runner=(--config "target.'cfg(all())'.runner = 'scripts/test_runner.sh'")

# Removes the variables that a calling Cargo set for its test. Build scripts watch them, and would all
# run again.
leave_calling_cargo() {
    unset OUT_DIR "${!CARGO_PKG_@}" "${!CARGO_MANIFEST_@}"
}

# optimised ARGUMENT...: runs `cargo test` with the optimised library.
optimised() {
    "${cargo[@]}" test --features internals --no-fail-fast "${runner[@]}" "${optimised_units[@]}" "$@"
}

# unoptimised COMMAND ARGUMENT...: runs a command of Cargo with the unoptimised library.
unoptimised() {
    "${cargo[@]}" "$1" --features internals --config profile.dev.package.ackmark.opt-level=0 \
        "${unoptimised_units[@]}" "${@:2}"
}

# unit_tests ARGUMENT...: runs the unit tests, to which it passes the arguments.
unit_tests() {
    unoptimised test "${runner[@]}" --lib -- "$@"
}
