#!/bin/sh
# rustdoc with JSON output, which stable toolchains allow only under RUSTC_BOOTSTRAP. Setting that
# variable for cargo itself would rebuild the dependencies whose build scripts watch it.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format json --document-hidden-items
