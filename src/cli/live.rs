//! The live display options of `run` and `drive`.

use std::net::SocketAddr;

use clap::Args;

use crate::config::workload::Workload;
use crate::harness::live::{Live, LiveError, Settings, terminal};

use super::exit::Failure;
use super::signals;

/// The flags that choose how a run shows its progress: on the terminal, and as Prometheus metrics.
#[derive(Debug, Args)]
pub struct LiveArguments {
    /// Print progress as plain lines instead of the live view, even on a terminal
    #[arg(long)]
    plain: bool,
    /// Serve the run's Prometheus metrics at http://IP:PORT/metrics. Nodes that the run starts
    /// serve theirs on the following ports: the brokers in order of id, then the controller. Port 0
    /// picks a free port, and the nodes then serve none
    #[arg(long, value_name = "IP:PORT")]
    metrics_listen: Option<SocketAddr>,
}

impl LiveArguments {
    /// Returns the address of `--metrics-listen`; the nodes serve their metrics on the ports after
    /// it. Returns `None` if the flag is absent or its port is 0, in which case the nodes serve
    /// none.
    pub fn nodes_listen_after(&self) -> Option<SocketAddr> {
        self.metrics_listen.filter(|address| address.port() != 0)
    }

    /// Fails if fewer than `nodes` port numbers remain above the port of `--metrics-listen`.
    pub fn check(&self, nodes: usize) -> Result<(), Failure> {
        let Some(address) = self.nodes_listen_after() else { return Ok(()) };
        let last = usize::from(address.port()) + nodes;
        if last <= usize::from(u16::MAX) {
            return Ok(());
        }
        let highest = usize::from(u16::MAX).saturating_sub(nodes);
        Err(Failure::unusable(format!(
            "--metrics-listen {address}: the {nodes} nodes need the ports up to {last}, but the \
             highest port is {}: use port {highest} or a lower one, or port 0 to serve no node \
             metrics",
            u16::MAX
        )))
    }

    /// Starts the progress display for a run of `workload`, and the metrics endpoint if one was
    /// requested.
    pub fn start(&self, workload: &Workload) -> Result<Live, Failure> {
        self.start_with(workload, Live::start)
    }

    pub(super) fn start_with(
        &self,
        workload: &Workload,
        start: fn(&Settings) -> Result<Live, LiveError>,
    ) -> Result<Live, Failure> {
        let settings = Settings {
            workload: workload.name.clone(),
            steps: workload.cells().len() * workload.load.repeats,
            plain: self.plain,
            metrics_listen: self.metrics_listen,
        };
        let live = start(&settings).map_err(|error| Failure::usage(&error))?;
        if let Some(address) = live.metrics() {
            live.progress().note(&format!("metrics at http://{address}/metrics"));
        }
        if terminal::is_taken() {
            signals::restore_terminal()?;
        }
        Ok(live)
    }
}
