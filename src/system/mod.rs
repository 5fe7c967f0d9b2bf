//! The system under test, and what can be had of it.
//!
//! | | [`embedded`] | the same, of [`kafka`] | [`external`] |
//! |---|---|---|---|
//! | started | here, for each block of cells | here, in Java | by somebody else: by hand, with [`kept`], or another product |
//! | can be told | every setting of topics | Kafka's own | those it says it knows |
//! | can be asked | stamps, metrics, the metadata log | the metadata log | stamps (who has none leaves them out) |
//! | can be audited | its log files, its processes, its device | its processes, its device | nothing |
//! | can be made to fail | by the harness | its processes, by the harness | not from here |
//!
//! Reading order: `child` (one node as a child process), `member` (its lives), `node_files` (what
//! its file says), [`embedded`], [`hosts`] (nodes on other machines), [`kafka`], [`rest`] (it waits for
//! its turn), [`kept`], [`external`].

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
use crate::client::access::Access;
use crate::types::SystemKind;

/// A running system.
#[derive(Debug)]
pub enum System {
    /// Processes of this one: its own nodes, or Kafka's.
    Embedded(Cluster),
    /// Somebody else's.
    External(External),
}

impl System {
    /// A running broker to request metadata from.
    pub fn bootstrap(&self) -> SocketAddr {
        match self {
            System::Embedded(cluster) => cluster.bootstrap(),
            System::External(external) => external.live_broker(),
        }
    }

    /// How it is spoken to.
    pub fn access(&self) -> Access {
        match self {
            System::Embedded(_) => Access::default(),
            System::External(external) => external.access().clone(),
        }
    }

    /// What can be told: whether topics may have the setting `key`.
    pub fn knows(&self, key: &str) -> bool {
        match self {
            System::Embedded(cluster) => cluster.knows(key),
            System::External(external) => external.knows(key),
        }
    }

    /// Whose processes, files and metadata log can be seen.
    pub fn seen(&self) -> Option<&Cluster> {
        match self {
            System::Embedded(cluster) => Some(cluster),
            System::External(_) => None,
        }
    }

    /// Whose log files can be read back: those of this program's nodes.
    pub fn audited(&self) -> Option<&Cluster> {
        self.seen().filter(|cluster| cluster.system() == SystemKind::Ackmark)
    }

    /// What can be made to fail.
    pub fn seen_mut(&mut self) -> Option<&mut Cluster> {
        match self {
            System::Embedded(cluster) => Some(cluster),
            System::External(_) => None,
        }
    }

    /// Whether all nodes still run that are meant to, as far as can be seen.
    ///
    /// # Errors
    /// As [`Cluster::check_running`].
    pub fn check_running(&mut self) -> Result<(), ChildError> {
        self.seen_mut().map_or(Ok(()), Cluster::check_running)
    }

    /// Stops what was started here. What did not stop in an orderly way is named in the answer.
    pub fn stop(self) -> Vec<String> {
        match self {
            System::Embedded(cluster) => cluster.stop(),
            System::External(_) => Vec::new(),
        }
    }
}
