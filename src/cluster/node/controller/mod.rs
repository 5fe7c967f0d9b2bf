//! The controller process: one voter of the metadata log, on one thread.
//!
//! Reading order: `connection` (framing), `shell` (runs the state machine while this voter leads),
//! `raft` (replication), `metadata_log` (storage), `fetch` (serves the log to brokers),
//! `describe_quorum` and `describe_cluster`. [`crate::cluster::shard::controller_api`] converts the wire
//! messages.
//!
//! Connections put requests into one queue. The shell feeds them to the state machine, proposes the
//! resulting records, and responds once those are committed. Requests that arrive during a sync
//! share the next one.
//!
//! No produced record passes through this module, and the protocol rules are in `protocol`.

mod connection;
mod decisions;
mod describe_cluster;
mod describe_quorum;
mod fetch;
mod metadata_log;
mod metrics;
mod raft;
mod rebuild;
mod replica_logs;
mod seed;
mod shell;

#[cfg(test)]
mod tests;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use self::connection::Service;
use self::fetch::MetadataReader;
pub(super) use self::metadata_log::DIRECTORY as METADATA_LOG_DIRECTORY;
#[cfg(test)]
pub use self::metadata_log::MetadataLogError;
pub use self::metadata_log::Recovery;
use self::raft::Quorum;
pub use self::raft::QuorumError;
#[cfg(test)]
pub use self::raft::QuorumView;
use self::rebuild::Rebuild;
pub use self::seed::{SeedError, seed};
use self::shell::Shell;
use super::data_directory::{self, DataDirectoryError, Owner};
use super::{announce, logging};
use crate::config::node::ControllerConfig;
use crate::kafka::types::Offset;
use crate::runtime::engine::peers;
use crate::runtime::measure::exporter;

/// The capacity of the state machine's request queue. Each connection has at most one request in
/// it.
const QUEUE_LENGTH: usize = 1024;
/// The pause after a failed `accept`, which avoids a busy loop when file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The longest that a stopping controller waits for Raft to shut down.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// The event loop or the signal handlers could not be set up.
    #[error("controller event loop: {source}")]
    Runtime {
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The listen address could not be written to standard output.
    #[error("standard output: {source}")]
    Announce {
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data directory could not be claimed for this controller.
    #[error(transparent)]
    NotOwned(#[from] DataDirectoryError),
    /// The metadata log cannot be used or cannot be replicated.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
}

/// Runs a controller until it receives SIGTERM or SIGINT or, if `stops_with_input` is set, until
/// standard input ends. Once the controller accepts connections, it writes one line of JSON,
/// `{"listening":"address:port"}`, to standard output.
///
/// # Errors
/// [`ControllerError`]; the process should end with its message.
pub fn run(config: ControllerConfig, stops_with_input: bool) -> Result<(), ControllerError> {
    on_event_loop(async {
        let stop = stop_signal().map_err(|source| ControllerError::Runtime { source })?;
        if stops_with_input {
            super::watch_input(true, drop).map_err(|source| ControllerError::Runtime { source })?;
        }
        serve(config, on_listening, stop).await
    })
}

fn on_event_loop(
    controller: impl Future<Output = Result<(), ControllerError>>,
) -> Result<(), ControllerError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|source| ControllerError::Runtime { source })?;
    LocalSet::new().block_on(&runtime, controller)
}

fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// The addresses on which a controller serves requests and metrics.
#[derive(Clone, Copy, Debug)]
struct Listening {
    address: SocketAddr,
    metrics: Option<SocketAddr>,
}

fn on_listening(listening: Listening, recovery: Recovery) -> io::Result<()> {
    if recovery.truncated_bytes > 0 {
        let Recovery { truncated_bytes, end_offset } = recovery;
        logging::warn(format_args!(
            "metadata log: cut off {truncated_bytes} bytes of an interrupted write, \
             {end_offset} records kept"
        ));
    }
    announce(listening.address, listening.metrics)
}

async fn serve(
    config: ControllerConfig,
    on_listening: impl FnOnce(Listening, Recovery) -> io::Result<()>,
    stop: impl Future<Output = ()>,
) -> Result<(), ControllerError> {
    tokio::pin!(stop);
    let (listener, address) = bind(config.listen).await?;

    raft::check_versions(&config.data_dir).map_err(QuorumError::from)?;
    let owner = Owner { role: "controller", node: config.node_id, cluster_id: &config.cluster_id };
    let _data_directory = data_directory::claim(&config.data_dir, owner)?;
    let exporter = match config.metrics_listen {
        Some(address) => Some(bind(address).await?),
        None => None,
    };
    let (exporter, metrics) = exporter.unzip();
    let mut on_listening = Some(on_listening);
    let mut announce_once = |recovery| match on_listening.take() {
        Some(announce) => announce(Listening { address, metrics }, recovery)
            .map_err(|source| ControllerError::Announce { source }),
        None => Ok(()),
    };
    if let Some(rebuild) = Rebuild::find(&config).map_err(QuorumError::from)? {
        // A rebuild of the metadata log from a broker's copy waits to hear from the brokers, which
        // the caller may start only after the listen address has been announced.
        announce_once(Recovery { truncated_bytes: 0, end_offset: Offset::ZERO })?;
        tokio::select! {
            rebuilt = rebuild.run(&listener) => rebuilt.map_err(QuorumError::from)?,
            () = &mut stop => return Ok(()),
        }
    }
    let (quorum, recovery) = Quorum::start(&config).await?;
    let active = Rc::new(watch::Sender::new(None));
    let (queue, asked) = mpsc::channel(QUEUE_LENGTH);
    let reader = MetadataReader {
        quorum: quorum.clone(),
        active: active.subscribe(),
        cluster_id: config.cluster_id.as_str().into(),
        node_id: config.node_id,
        observers: Rc::default(),
    };
    let request_bytes_max = config.request_bytes_max;
    let to_itself = queue.clone();
    let service = Service { queue, reader, quorum: quorum.clone(), request_bytes_max };
    tokio::task::spawn_local(accept(listener, Rc::new(service)));
    if let Some(listener) = exporter {
        let (quorum, active, queue) = (quorum.clone(), active.clone(), to_itself.clone());
        let render = move || {
            let queue_length = queue.max_capacity() - queue.capacity();
            quorum.metrics(active.borrow().is_some(), queue_length)
        };
        tokio::task::spawn_local(exporter::serve(listener, render));
    }
    let mut shell = Shell::new(&config, quorum.clone(), active, to_itself);
    if quorum.is_alone() {
        // Become active before announcing, so that the caller can send requests at once.
        shell.wait_until_active().await?;
    }
    announce_once(recovery)?;
    let ended = shell.run(asked, stop).await;
    // A failed Raft instance may never finish stopping.
    let _ = tokio::time::timeout(STOP_TIMEOUT, quorum.stop()).await;
    Ok(ended?)
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), ControllerError> {
    let listen = |source| ControllerError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(listen)?;
    let bound = listener.local_addr().map_err(listen)?;
    Ok((listener, bound))
}

async fn accept(listener: TcpListener, service: Rc<Service>) {
    loop {
        match listener.accept().await {
            Ok((_, peer)) if !peers::is_allowed(|| Ok(peer)) => {}
            Ok((stream, _)) => {
                let service = service.clone();
                tokio::task::spawn_local(async move {
                    // A connection's error affects only that peer, so it is ignored.
                    let _ = connection::serve(stream, service).await;
                });
            }
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

/// Returns the wall-clock time in milliseconds since the Unix epoch, for timestamps in the log and
/// in responses. No protocol rule depends on it.
fn wall_clock_ms() -> i64 {
    let now = std::time::SystemTime::now();
    let since_epoch = now.duration_since(std::time::SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}
