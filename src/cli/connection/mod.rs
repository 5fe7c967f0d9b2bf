//! The flags that say where a cluster is and how to connect to it. `load::connection_settings`
//! combines them with the file that `--command-config` names.

#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::config::client_files::ClientFile;
use crate::config::workload::Client;
use crate::load::client::access::Access;
use crate::load::client::sasl::Mechanism;
use crate::load::connection_settings::{ConnectionOptions, SaslOptions, TlsOptions};

/// The flags that say where a cluster is, and how to encrypt and log in.
#[derive(Debug, Args)]
pub struct AccessArguments {
    /// Addresses of the cluster's brokers, separated by commas; the first that responds is used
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
    /// Returns the bootstrap servers as `host:port,host:port`, and the TLS and login settings. The
    /// file's unused properties are listed on standard error.
    ///
    /// # Errors
    /// A message that names the missing or unusable setting.
    pub fn resolve(&self) -> Result<(String, Access), String> {
        self.resolve_taking(|_| false, None, &mut ClientFile::default())
    }

    /// Works like [`AccessArguments::resolve`], and also moves the file's settings whose keys
    /// satisfy `is_wanted` into `taken`.
    pub(super) fn resolve_taking(
        &self,
        is_wanted: fn(&str) -> bool,
        client: Option<Client>,
        taken: &mut ClientFile,
    ) -> Result<(String, Access), String> {
        let options = ConnectionOptions {
            bootstrap: self.bootstrap.clone(),
            command_config: self.command_config.clone(),
            tls: TlsOptions {
                tls: self.tls.tls,
                tls_ca: self.tls.tls_ca.clone(),
                tls_cert: self.tls.tls_cert.clone(),
                tls_key: self.tls.tls_key.clone(),
            },
            sasl: SaslOptions {
                user: self.sasl.user.clone(),
                sasl: self.sasl.sasl,
                password_file: self.sasl.password_file.clone(),
            },
            say: super::say,
        };
        options.resolve(is_wanted, client, taken)
    }
}

#[derive(Debug, Args)]
struct TlsArguments {
    /// Encrypt connections (TLS), for Kafka's SSL and SASL_SSL listeners
    #[arg(long)]
    tls: bool,
    /// Trust the certificates in this PEM file instead of the system's; implies --tls
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate chain in PEM, for mutual TLS; implies --tls
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key of the client certificate in PEM, unless --tls-cert contains it
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct SaslArguments {
    /// Log in with SASL as this user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[arg(help = "SASL mechanism; PLAIN without --tls sends the password in clear text \
                  [default: SCRAM-SHA-512]")]
    #[arg(long, value_name = "MECHANISM", value_parser = mechanism_parser(), ignore_case = true)]
    sasl: Option<Mechanism>,
    /// Read the SASL password from this file's first line instead of the environment variable
    /// ACKMARK_PASSWORD
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

fn mechanism_parser() -> impl TypedValueParser<Value = Mechanism> {
    PossibleValuesParser::new(Mechanism::ALL.map(|(name, _)| name)).map(|typed| {
        let is_typed = |(name, _): &&(&str, Mechanism)| name.eq_ignore_ascii_case(&typed);
        Mechanism::ALL.iter().find(is_typed).map_or(Mechanism::Plain, |(_, mechanism)| *mechanism)
    })
}
