//! What an operator asks of a running cluster while a cell is under load: settings that faults
//! change, and that are changed back.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::client::blocking::{Client, ClientError};
use crate::client::settings::Whose;
use crate::config::workload::FaultKind;
use crate::types::ErrorCode;

/// KIP-966's feature.
const ELR_FEATURE: &str = "eligible.leader.replicas.version";
/// How long a broker may take to connect, and to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// A setting of a running cluster, at a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting<'a> {
    /// `min.insync.replicas` of a topic.
    MinIsr { topic: &'a str, to: u64 },
    /// `eligible.leader.replicas.version` of the cluster.
    ElrLevel { to: i16 },
}

impl fmt::Display for Setting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Setting::MinIsr { to, .. } => write!(f, "min ISR to {to}"),
            Setting::ElrLevel { to } => write!(f, "the ELR's feature level to {to}"),
        }
    }
}

impl<'a> Setting<'a> {
    /// What a fault of `kind` sets in a cell on `topic`; `None` if it is no fault of settings.
    pub(super) fn meanwhile(kind: FaultKind, topic: &'a str) -> Option<Setting<'a>> {
        match kind {
            FaultKind::MinIsr(to) => Some(Setting::MinIsr { topic, to }),
            FaultKind::ElrLevel(to) => Some(Setting::ElrLevel { to }),
            _ => None,
        }
    }

    /// Asks the broker at `address`; gives what became of it, in words. An answer that does not come
    /// leaves it open.
    ///
    /// # Errors
    /// Why it cannot have been changed.
    pub(super) fn ask(self, address: SocketAddr) -> Result<String, String> {
        let asked = format!("asked to set {self}");
        match self.change(address) {
            Ok(()) => Ok(asked),
            Err(ClientError::Refused { error, .. }) => Err(format!("{asked}: {}", error.name())),
            Err(error @ ClientError::Connect { .. }) => Err(format!("{asked}: {error}")),
            Err(error) => Ok(format!("{asked}: {error}")),
        }
    }

    /// Asks one broker after the other until one says that it is done.
    ///
    /// # Errors
    /// What the last of them said.
    pub(super) fn ask_any(self, addresses: impl Iterator<Item = SocketAddr>) -> Result<(), String> {
        let mut why = "no broker listens".to_owned();
        for address in addresses {
            match self.change(address) {
                Ok(()) => return Ok(()),
                Err(ClientError::Refused { error, .. }) => why = error.name().to_owned(),
                Err(error) => why = error.to_string(),
            }
        }
        Err(format!("{self}: {why}"))
    }

    /// # Errors
    /// [`ClientError`]; but for `Connect` and `Refused`, the change may come about nevertheless.
    fn change(self, address: SocketAddr) -> Result<(), ClientError> {
        let mut client = Client::connect(&address.to_string(), REQUEST_TIMEOUT)?;
        match self {
            Setting::MinIsr { topic, to } => {
                let value = ("min.insync.replicas".to_owned(), to.to_string());
                client.alter_settings(Whose::Topic(topic), &[value], &[])
            }
            // From wherever it is: only the controller knows whether that is up or down.
            Setting::ElrLevel { to } => match client.set_feature(ELR_FEATURE, to, false) {
                Err(ClientError::Refused { error: ErrorCode::InvalidUpdateVersion, .. }) => {
                    client.set_feature(ELR_FEATURE, to, true)
                }
                answer => answer,
            },
        }
    }
}
