//! Changes and restores cluster settings during a cell, as an operator would.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use crate::config::workload::FaultKind;
use crate::kafka::types::ErrorCode;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::settings::Whose;

const ELR_FEATURE: &str = "eligible.leader.replicas.version";
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// A dynamic setting and its new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting<'a> {
    /// Sets `min.insync.replicas` of a topic.
    MinIsr { topic: &'a str, to: u64 },
    /// Sets the cluster's feature level `eligible.leader.replicas.version`.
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
    /// The setting that a fault of `kind` changes, if any.
    pub(crate) fn for_fault(kind: FaultKind, topic: &'a str) -> Option<Setting<'a>> {
        match kind {
            FaultKind::MinIsr(to) => Some(Setting::MinIsr { topic, to }),
            FaultKind::ElrLevel(to) => Some(Setting::ElrLevel { to }),
            _ => None,
        }
    }

    /// Sends the change to the broker at `address` and describes the outcome. A timeout is not an
    /// error, since the change may have been applied.
    ///
    /// # Errors
    /// The reason, if the change was certainly not applied.
    pub(crate) fn ask(self, address: SocketAddr) -> Result<String, String> {
        let asked = format!("asked to set {self}");
        match self.change(address) {
            Ok(()) => Ok(asked),
            Err(ClientError::Refused { error, .. }) => Err(format!("{asked}: {}", error.name())),
            Err(error @ ClientError::Connect { .. }) => Err(format!("{asked}: {error}")),
            Err(error) => Ok(format!("{asked}: {error}")),
        }
    }

    /// Tries each broker in turn until one confirms the change.
    ///
    /// # Errors
    /// The last broker's error.
    pub(crate) fn apply_at_any(
        self,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<(), String> {
        let mut why = "no broker is listening".to_owned();
        for address in addresses {
            match self.change(address) {
                Ok(()) => return Ok(()),
                Err(ClientError::Refused { error, .. }) => why = error.name().to_owned(),
                Err(error) => why = error.to_string(),
            }
        }
        Err(format!("{self}: {why}"))
    }

    /// Sends the change to the broker at `address`.
    ///
    /// # Errors
    /// [`ClientError`]. After any error other than `Connect` or `Refused`, the change may still
    /// take effect.
    fn change(self, address: SocketAddr) -> Result<(), ClientError> {
        let mut client = Client::connect(&address.to_string(), REQUEST_TIMEOUT)?;
        match self {
            Setting::MinIsr { topic, to } => {
                let value = ("min.insync.replicas".to_owned(), to.to_string());
                client.alter_settings(Whose::Topic(topic), &[value], &[])
            }
            // The current level is unknown here, so try an upgrade and then a downgrade.
            Setting::ElrLevel { to } => match client.set_feature(ELR_FEATURE, to, false) {
                Err(ClientError::Refused { error: ErrorCode::InvalidUpdateVersion, .. }) => {
                    client.set_feature(ELR_FEATURE, to, true)
                }
                answer => answer,
            },
        }
    }
}
