//! The broker and controller processes, which connect the protocol state machines to I/O.

pub mod broker;
pub mod clean_shutdown;
pub mod controller;
pub mod data_directory;
mod logging;

use std::io::{self, BufRead, Write};
use std::net::SocketAddr;

use signal_hook::consts::SIGTERM;
use signal_hook::low_level::raise;

use crate::runtime::measure::threads;

/// Prints the listen and metrics addresses as one JSON line, for the parent process.
fn announce(address: SocketAddr, metrics: Option<SocketAddr>) -> io::Result<()> {
    let mut line = serde_json::json!({ "listening": address.to_string() });
    if let Some(metrics) = metrics {
        line["metrics"] = metrics.to_string().into();
    }
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
}

/// Returns the `version` field of a JSON file, ignoring all other fields.
fn json_version(bytes: &[u8]) -> Option<u64> {
    #[derive(serde::Deserialize)]
    struct Versioned {
        version: u64,
    }
    serde_json::from_slice::<Versioned>(bytes).ok().map(|file| file.version)
}

/// Passes each line of standard input to `obey`, on a new thread. If `stops_with_it` is set, the
/// end of input raises SIGTERM, because it means that the parent has exited or has closed the pipe
/// on purpose.
///
/// # Errors
/// The thread could not be started.
pub fn watch_input(stops_with_it: bool, obey: impl Fn(String) + Send + 'static) -> io::Result<()> {
    let watch = move || {
        io::stdin().lock().lines().map_while(Result::ok).for_each(obey);
        if stops_with_it {
            // This fails only for an invalid signal number.
            let _ = raise(SIGTERM);
        }
    };
    threads::start("standard input", watch).map(drop)
}
