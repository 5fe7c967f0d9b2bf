#!/usr/bin/env bash
# Runs the tests of src/storage/memory/aligned.rs and src/engine/framing/placing.rs under Miri, with
# Stacked Borrows and with Tree Borrows. They need no other module, so they are built as a crate of
# their own, in seconds.
# Needs: rustup toolchain install nightly --component miri,rust-src
set -euo pipefail
cd "$(dirname "$0")/.."

crate=target/miri-aligned
mkdir -p "$crate/src/engine"
cp -r src/engine/framing "$crate/src/engine"
cp src/storage/memory/aligned.rs "$crate/src"
cp Cargo.lock "$crate"
echo '#[cfg(test)] mod aligned; #[cfg(test)] #[allow(dead_code)] mod engine { mod framing; }' >"$crate/src/lib.rs"
cat >"$crate/Cargo.toml" <<'END'
package = { name = "aligned", edition = "2024" }
dependencies = { bytes = "1", rand = "0.10", rand_chacha = "0.10" }
workspace = {}
END
# The test of any mix moves 18 MB of random frames, which is too much for an interpreter.
for model in "" -Zmiri-tree-borrows; do
    MIRIFLAGS=$model cargo +nightly miri test --lib --manifest-path "$crate/Cargo.toml" -- \
        aligned:: placing:: --skip any_mix_of_frames
done
