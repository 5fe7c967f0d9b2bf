//! The live display options of `run` and `drive`.

use std::net::SocketAddr;
use std::sync::OnceLock;

use clap::Args;

use crate::config::workload::Workload;
use crate::harness::live::{Endpoint, Live, LiveError, Settings, terminal};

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
    #[arg(skip)]
    endpoint: OnceLock<Endpoint>,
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

    /// Starts one progress display called `name` for all `parts` of a command, and the metrics
    /// endpoint if one was requested.
    pub fn start(&self, name: &str, parts: &[Workload]) -> Result<Live, Failure> {
        self.show(name, parts, Live::start)
    }

    pub(super) fn start_with(
        &self,
        workload: &Workload,
        start: fn(&Settings) -> Result<Live, LiveError>,
    ) -> Result<Live, Failure> {
        self.show(&workload.name, std::slice::from_ref(workload), start)
    }

    /// Returns the metrics endpoint if one was requested. The first call starts it.
    fn endpoint(&self) -> Result<Option<Endpoint>, Failure> {
        if let (Some(address), None) = (self.metrics_listen, self.endpoint.get()) {
            let endpoint = Endpoint::listen(address).map_err(|error| Failure::usage(&error))?;
            self.endpoint.get_or_init(|| endpoint);
        }
        Ok(self.endpoint.get().cloned())
    }

    fn show(
        &self,
        name: &str,
        parts: &[Workload],
        start: fn(&Settings) -> Result<Live, LiveError>,
    ) -> Result<Live, Failure> {
        let settings = Settings {
            workload: name.to_owned(),
            steps: parts.iter().map(|part| part.cells().len() * part.load.repeats).sum(),
            plain: self.plain,
            metrics: self.endpoint()?,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_loads_of_a_command_share_one_metrics_port() {
        let metrics_listen = Some(([127, 0, 0, 1], 0).into());
        let arguments = LiveArguments { plain: true, metrics_listen, endpoint: OnceLock::new() };
        let [first, second] = [(); 2].map(|()| arguments.start("w", &[]).unwrap().metrics());
        assert_eq!(first.unwrap(), second.unwrap());
    }
}
