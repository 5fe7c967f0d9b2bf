//! The replication rules, verified: the seeded simulation, and an exhaustive search over the same
//! machines. What they cover is in `docs/internals/testing.md`.

mod exhaustive;
mod simulation;
mod storage;

use std::io::Write;

/// The searches copy a state for every step, and spend a tenth of their time in glibc's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Tells whoever runs the tests what was covered, past the harness, which keeps what passing tests
/// print to itself.
fn report(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
