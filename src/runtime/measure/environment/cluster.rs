//! Identifies the cluster that a result measured, so that results of different clusters are not
//! compared.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The `cluster` table of a result's environment; empty if the run started its own brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bootstrap: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    /// The brokers' advertised addresses, sorted. The list is empty if they are unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) brokers: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tls: bool,
}

impl Cluster {
    pub(crate) fn is_external(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// Returns whether both are the same cluster: the bootstrap address, the id or the brokers'
    /// addresses match, and so do the use of TLS and, if both know it, the number of brokers. An
    /// address suffices because a cluster that CI creates for each job gets a new id.
    pub(crate) fn is_same(&self, other: &Cluster) -> bool {
        let sizes = [self.brokers.len(), other.brokers.len()];
        let is_same_place = self.bootstrap == other.bootstrap
            || (self.id.is_some() && self.id == other.id)
            || (!self.brokers.is_empty() && self.brokers == other.brokers);
        is_same_place && self.tls == other.tls && (sizes[0] == sizes[1] || sizes.contains(&0))
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(bootstrap) = &self.bootstrap else { return f.write_str("started by the run") };
        write!(f, "{bootstrap} ({}", if self.tls { "TLS" } else { "plaintext" })?;
        match self.brokers.len() {
            0 => f.write_str(")"),
            1 => f.write_str(", 1 broker)"),
            count => write!(f, ", {count} brokers)"),
        }
    }
}
