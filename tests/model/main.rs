//! The replication rules, verified: the seeded simulation, and an exhaustive search over the same
//! machines. What they cover is in `ARCHITECTURE.md`.

mod exhaustive;
mod simulation;
mod storage;

use std::io::Write;

/// The searches copy a state for every step, and spend a tenth of their time in glibc's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Returns whether `make test-long` runs the tests. Only its seeds reach every scenario.
fn is_long() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// Tells whoever runs the tests what was covered, past the harness, which keeps what passing tests
/// print to itself.
fn report(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
