//! Parse, dispatch, exit.

use ackmark::types::commit::Head;

/// The driver allocates several times per request.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HEAD: Option<Head> = Head::from_reflog(include_bytes!(env!("ACKMARK_REFLOG")));

fn main() -> std::process::ExitCode {
    // `make build` sets the variable.
    Head::stamp(option_env!("ACKMARK_GIT_DESCRIBE"), HEAD);
    ackmark::cli::main()
}
