//! The cluster under test.
//!
//! | | [`embedded`] | embedded [`kafka`] | [`external`] |
//! |---|---|---|---|
//! | started | for each block of cells | likewise, in Java | by the user, or with [`kept`] |
//! | topic settings | all | Kafka's | those it accepts |
//! | observed through | timestamps, metrics, metadata log | metadata log | timestamps, if sent |
//! | audited | log files, processes, device | processes, device | no |
//! | faults | all | process faults | none |
//!
//! Reading order: `child` (a node's process), `member` (its restarts), `node_files` (its
//! configuration), [`embedded`], [`hosts`] (remote nodes), [`kafka`], [`rest`] (pausing a cluster
//! between rounds), [`kept`], [`external`].

pub mod child;
pub mod embedded;
pub mod external;
pub mod hosts;
pub mod kafka;
pub mod kept;
pub(crate) mod layout;
pub mod member;
pub(crate) mod monitor;
pub mod node_files;
pub mod rest;

use std::net::SocketAddr;

use self::child::ChildError;
use self::embedded::Cluster;
use self::external::External;
use crate::kafka::types::SystemKind;
use crate::load::client::access::Access;

/// The running cluster under test, whether this process started it or not.
#[derive(Debug)]
pub enum System {
    /// A cluster that this process started, of ackmark's or Kafka's nodes.
    Embedded(Cluster),
    /// An existing cluster that ackmark does not manage.
    External(External),
}

impl System {
    /// Returns the address of a running broker to request metadata from.
    pub fn bootstrap(&self) -> SocketAddr {
        match self {
            System::Embedded(cluster) => cluster.bootstrap(),
            System::External(external) => external.live_broker(),
        }
    }

    /// Returns the encryption and authentication settings with which clients connect.
    pub fn access(&self) -> Access {
        match self {
            System::Embedded(_) => Access::default(),
            System::External(external) => external.access().clone(),
        }
    }

    /// Whether topics accept the setting `key`.
    pub fn knows(&self, key: &str) -> bool {
        match self {
            System::Embedded(cluster) => cluster.knows(key),
            System::External(external) => external.knows(key),
        }
    }

    /// Returns the cluster if this process started it, so that its processes, files and metadata
    /// log are accessible.
    pub fn seen(&self) -> Option<&Cluster> {
        match self {
            System::Embedded(cluster) => Some(cluster),
            System::External(_) => None,
        }
    }

    /// Returns the cluster if its log files can be audited, which requires ackmark's own nodes.
    pub fn audited(&self) -> Option<&Cluster> {
        self.seen().filter(|cluster| cluster.system() == SystemKind::Ackmark)
    }

    /// Returns the cluster if this process started it, so that faults can be injected into it.
    pub fn seen_mut(&mut self) -> Option<&mut Cluster> {
        match self {
            System::Embedded(cluster) => Some(cluster),
            System::External(_) => None,
        }
    }

    /// Checks that no node has exited unexpectedly. An external cluster always passes, since its
    /// processes are not visible.
    ///
    /// # Errors
    /// As [`Cluster::check_running`].
    pub fn check_running(&mut self) -> Result<(), ChildError> {
        self.seen_mut().map_or(Ok(()), Cluster::check_running)
    }

    /// Stops the nodes that this process started. Returns an error for each unclean exit.
    pub fn stop(self) -> Vec<ChildError> {
        match self {
            System::Embedded(cluster) => cluster.stop(),
            System::External(_) => Vec::new(),
        }
    }
}
