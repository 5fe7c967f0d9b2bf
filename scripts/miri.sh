#!/usr/bin/env bash
# Runs the tests of the log's aligned memory and of the frame reader that receives in place under Miri,
# with Stacked Borrows and with Tree Borrows. They need no other module, so they are built as a crate
# of their own, in seconds.
# Needs: rustup toolchain install nightly --component miri,rust-src
set -euo pipefail
cd "$(dirname "$0")/.."

crate=target/miri-aligned
rm -rf "$crate/src"
mkdir -p "$crate"
cp -r --parents src/runtime/engine/framing src/cluster/storage/memory/aligned.rs Cargo.lock "$crate"
cat >"$crate/src/lib.rs" <<'END'
#![cfg(test)]
#![allow(dead_code)]
mod cluster { mod storage { mod memory { mod aligned; } } }
mod runtime { mod engine { mod framing; } }
END
cat >"$crate/Cargo.toml" <<'END'
package = { name = "aligned", edition = "2024" }
dependencies = { bytes = "1", rand = "0.10", rand_chacha = "0.10" }
workspace = {}
END
filters=(aligned:: placing::)
known=$(cargo test --lib --manifest-path "$crate/Cargo.toml" -- --list)
for filter in "${filters[@]}"; do
    grep -q "$filter" <<<"$known" || { echo "$filter matches no test" >&2 && exit 1; }
done
# The test of any mix moves 18 MB of random frames, which is too much for an interpreter.
for model in "" -Zmiri-tree-borrows; do
    MIRIFLAGS=$model cargo +nightly miri test --lib --manifest-path "$crate/Cargo.toml" -- \
        "${filters[@]}" --skip any_mix_of_frames
done
