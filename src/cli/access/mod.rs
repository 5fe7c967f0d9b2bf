//! Where a cluster is and how to connect to it: flags, and Kafka's `client.properties`. A flag
//! overrides the file.

mod client_file;
mod jks;
mod keystore;
mod oauth;
mod properties;
mod providers;
mod sasl;
mod tls;

#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::Args;

pub(super) use self::client_file::{ClientFile, dotted};
use self::properties::Properties;
pub(super) use self::properties::{Setting, read_client_file, read_properties, unused};
use self::sasl::SaslArguments;
use self::tls::TlsArguments;
use crate::config::workload::Client;
use crate::load::client::access::Access;

/// Values of `security.protocol`, with whether they use TLS and SASL.
const PROTOCOLS: [(&str, (bool, bool)); 4] = [
    ("PLAINTEXT", (false, false)),
    ("SSL", (true, false)),
    ("SASL_PLAINTEXT", (false, true)),
    ("SASL_SSL", (true, true)),
];

/// Bootstrap servers, encryption and login.
#[derive(Debug, Args)]
pub struct AccessArguments {
    /// Brokers of the cluster, separated by commas; the first that responds is used
    #[arg(long, visible_alias = "bootstrap-server", value_name = "HOST:PORT")]
    #[arg(required_unless_present = "command_config")]
    bootstrap: Option<String>,
    /// Read connection settings from a Kafka client.properties file; flags override it
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsArguments,
    #[command(flatten)]
    sasl: SaslArguments,
}

impl AccessArguments {
    /// The bootstrap servers as `host:port,host:port`, and how to connect to them. Properties
    /// without effect are named on standard error.
    ///
    /// # Errors
    /// The setting that is missing or unusable.
    pub fn resolve(&self) -> Result<(String, Access), String> {
        self.resolve_taking(|_| false, None, &mut ClientFile::default())
    }

    /// As [`AccessArguments::resolve`], and moves the file's wanted settings to `taken`.
    pub(super) fn resolve_taking(
        &self,
        is_wanted: fn(&str) -> bool,
        client: Option<Client>,
        taken: &mut ClientFile,
    ) -> Result<(String, Access), String> {
        let file = self
            .command_config
            .as_deref()
            .map(|path| Properties::read(path, client))
            .transpose()?;
        let mut file = file.unwrap_or_default();
        let listed = file.take("bootstrap.servers").map(|setting| setting.value);
        let servers = servers(self.bootstrap.as_deref().or(listed.as_deref()).unwrap_or(""))?;
        let protocol = file.take("security.protocol").map(|setting| setting.choice(&PROTOCOLS));
        let (uses_tls, uses_sasl) = protocol.transpose()?.unwrap_or_default();
        let tls = self.tls.resolve(&mut file, uses_tls)?;
        let login = self.sasl.resolve(&mut file, uses_sasl, tls.as_ref())?;
        *taken = file.take_for_producers(is_wanted);
        file.unused().iter().for_each(|note| super::say(note));
        Ok((servers, Access { tls, login }))
    }
}

/// Drops spaces, empty entries and listener names such as `SSL://`.
fn servers(list: &str) -> Result<String, String> {
    let servers = list.split([',', ' ']).filter(|server| !server.is_empty());
    let servers: Vec<&str> = servers.filter_map(|server| server.rsplit("://").next()).collect();
    if servers.is_empty() {
        return Err("no broker is named: pass --bootstrap HOST:PORT, or set bootstrap.servers in \
                    --command-config"
            .to_owned());
    }
    Ok(servers.join(","))
}
