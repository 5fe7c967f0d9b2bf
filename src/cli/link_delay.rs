//! The hidden `--link-delay` flag, with which a run tells its child processes what network delay to
//! emulate to each peer.

use clap::Args;

use crate::runtime::measure::delay::{Installed, Route};

#[derive(Debug, Args)]
pub(super) struct LinkDelays {
    /// Add this round-trip time and jitter, in nanoseconds, to connections with this peer
    #[arg(long, hide = true, value_name = "IP:PORT,ROUND_TRIP_NS,JITTER_NS")]
    link_delay: Vec<Route>,
}

impl LinkDelays {
    /// Installs the link delays, which apply until the returned guard is dropped.
    pub(super) fn install(&self) -> Installed {
        Installed::new(&self.link_delay)
    }
}
