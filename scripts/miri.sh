#!/usr/bin/env bash
# Runs the tests of src/storage/memory/aligned.rs under Miri, with Stacked Borrows and with Tree Borrows.
# The file needs only `bytes`, so it is built as a crate of its own, in seconds.
# Needs: rustup toolchain install nightly --component miri,rust-src
set -euo pipefail
cd "$(dirname "$0")/.."

crate=target/miri-aligned
mkdir -p "$crate/src"
cp src/storage/memory/aligned.rs "$crate/src"
cp Cargo.lock "$crate"
echo '#[cfg(test)] mod aligned;' >"$crate/src/lib.rs"
cat >"$crate/Cargo.toml" <<'END'
package = { name = "aligned", edition = "2024" }
dependencies = { bytes = "1" }
workspace = {}
END
for model in "" -Zmiri-tree-borrows; do
    MIRIFLAGS=$model cargo +nightly miri test --lib --manifest-path "$crate/Cargo.toml"
done
