//! The `--config` and `--delete-config` flags, which change the settings of a topic or the
//! cluster's defaults.

use clap::Args;

use super::{AdminError, strategy};
use crate::load::client::blocking::Client;
use crate::load::client::settings::Whose;

/// The settings to set or to reset.
#[derive(Debug, Args)]
pub struct SettingsArguments {
    /// Give a setting a value, such as min.insync.replicas=2; may be repeated
    #[arg(long = "config", id = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(long = "delete-config", id = "delete_config", value_name = "KEY")]
    delete: Vec<String>,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("must be KEY=VALUE".to_owned()),
    }
}

impl SettingsArguments {
    pub(super) fn is_empty(&self) -> bool {
        self.set.is_empty() && self.delete.is_empty()
    }

    /// Returns the settings for a new topic. Fails if `--delete-config` was passed, since a new
    /// topic has nothing to reset.
    pub(super) fn only_values(&self) -> Result<&[(String, String)], AdminError> {
        match self.delete.first() {
            None => Ok(&self.set),
            Some(key) => Err(AdminError::Usage(format!(
                "--delete-config {key}: a new topic has no values to remove; leave it out"
            ))),
        }
    }

    /// Applies all changes to the topic or the cluster defaults that `whose` names. If the cluster
    /// rejects one change, none is applied.
    pub(super) fn apply(&self, client: &mut Client, whose: Whose<'_>) -> Result<(), AdminError> {
        client.alter_settings(whose, &self.set, &self.delete)?;
        strategy::warn_of_settings(client, whose, &self.set);
        Ok(())
    }
}
