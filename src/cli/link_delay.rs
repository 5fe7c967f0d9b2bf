//! The flag by which a run gives its child processes their distance to their peers.

use clap::Args;

use crate::runtime::measure::delay::{Installed, Route};

#[derive(Debug, Args)]
pub(super) struct LinkDelays {
    /// Add a round trip to connections with this peer
    #[arg(long, hide = true, value_name = "IP:PORT,ROUND_TRIP_NS,JITTER_NS")]
    link_delay: Vec<Route>,
}

impl LinkDelays {
    /// Installs the link delays, which apply until the returned guard is dropped.
    pub(super) fn install(&self) -> Installed {
        Installed::new(&self.link_delay)
    }
}
