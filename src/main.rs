//! The `ackmark` executable, which records the commit that it was built from and runs the command
//! line.

use ackmark::cli::Head;

/// Replaces the system allocator with mimalloc, because the load generator allocates several times
/// per request.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HEAD: Option<Head> = Head::from_reflog(include_bytes!(env!("ACKMARK_REFLOG")));

fn main() -> std::process::ExitCode {
    // `make build` sets `ACKMARK_GIT_DESCRIBE` to the output of `git describe`.
    Head::stamp(option_env!("ACKMARK_GIT_DESCRIBE"), HEAD);
    ackmark::cli::main()
}
