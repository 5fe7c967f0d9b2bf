//! Admin commands, sent to any broker of a running cluster: topics, elections, reassignments, brokers,
//! features, consumer groups and the quorum. They print a table, or JSON with `--json`.

mod brokers;
mod elect_leaders;
mod features;
mod groups;
mod quorum;
mod reassign_partitions;
mod settings;
mod strategy;
mod table;
mod topics;

#[cfg(test)]
mod tests;

use std::time::Duration;

use clap::Args;
use serde::Serialize;

pub use self::brokers::{BrokersArguments, run as run_brokers};
pub use self::elect_leaders::{ElectLeadersArguments, run as run_elect_leaders};
pub use self::features::{FeaturesArguments, run as run_features};
pub use self::groups::{GroupsArguments, run as run_groups};
pub use self::quorum::{QuorumArguments, run as run_quorum};
pub use self::reassign_partitions::{ReassignPartitionsArguments, run as run_reassign_partitions};
pub use self::topics::{TopicsArguments, run as run_topics};
use super::connection::AccessArguments;
use super::exit::Failure;
use crate::load::client::blocking::{Client, ClientError};

/// The timeout for connecting to a broker, and for each response.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

/// The flags that all admin commands have: the connection to the cluster, and the output format.
#[derive(Debug, Args)]
pub struct ClusterArguments {
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    access: AccessArguments,
}

/// The error of an admin command.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The broker is unreachable or rejected the request.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Failure {
        match error {
            AdminError::Usage(_) => Failure::usage(&error),
            AdminError::Client(_) => Failure::failed(&error),
        }
    }
}

impl ClusterArguments {
    fn connect(&self) -> Result<Client, AdminError> {
        let (servers, access) = self.access.resolve().map_err(AdminError::Usage)?;
        Ok(Client::bootstrap(&access, &servers, ANSWER_TIME_MAX)?)
    }

    /// Renders `answer` as JSON with `--json`, and otherwise as text.
    fn render<T: Serialize>(&self, answer: &T, for_people: impl FnOnce(&T) -> String) -> String {
        match (self.json, serde_json::to_string_pretty(answer)) {
            (true, Ok(json)) => json + "\n",
            // Serialising these plain types cannot fail.
            (true, Err(_)) | (false, _) => for_people(answer),
        }
    }
}
