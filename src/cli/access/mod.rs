//! Where a cluster is and how to connect to it: flags, and Kafka's `client.properties`. A flag
//! overrides the file.

mod client_file;
mod jks;
mod keystore;
mod oauth;
mod properties;
mod providers;
mod readings;
mod sasl;
mod setting;
mod tls;

#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::Args;

pub(super) use self::client_file::{Application, ClientFile, SEE_LOG, dotted};
use self::properties::Properties;
pub(super) use self::properties::{read_client_file, read_properties, unused};
use self::readings::Resolved;
use self::sasl::SaslArguments;
pub(super) use self::setting::Setting;
use self::tls::TlsArguments;
use crate::config::workload::Client;
use crate::load::client::access::Access;

/// Each value of `security.protocol`, with whether it uses TLS and whether it uses SASL.
const PROTOCOLS: [(&str, (bool, bool)); 4] = [
    ("PLAINTEXT", (false, false)),
    ("SSL", (true, false)),
    ("SASL_PLAINTEXT", (false, true)),
    ("SASL_SSL", (true, true)),
];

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
        let Resolved { servers, access, rest: mut file } = match &self.command_config {
            Some(path) => readings::resolve(path, client, |file| self.combine(file))?,
            None => self.combine(Properties::default())?,
        };
        *taken = file.take_for_producers(is_wanted);
        if let Some(application) = &mut taken.application {
            application.source_notes.drain(..).for_each(|note| super::say(&note));
        }
        file.unused().iter().for_each(|note| super::say(note));
        Ok((servers, access))
    }

    fn combine(&self, mut file: Properties) -> Result<Resolved, String> {
        if let (None, Some(doubt)) = (&self.bootstrap, file.doubts.remove("bootstrap.servers")) {
            return Err(format!(
                "{doubt}; pass --bootstrap HOST:PORT, as under `ProducerConfig values:` in the application's log"
            ));
        }
        file.doubts.values().for_each(|doubt| super::say(doubt));
        let servers = match (&self.bootstrap, file.take("bootstrap.servers")) {
            (None, Some(setting)) => {
                if !setting.origin.starts_with(file.name()) {
                    super::say(&format!("The cluster's address comes from {}.", setting.origin));
                }
                addresses(&setting)?
            }
            (flag, _) => servers(flag.as_deref().unwrap_or(""))?.join(","),
        };
        let protocol = file.take("security.protocol").map(|setting| setting.choice(&PROTOCOLS));
        let (uses_tls, uses_sasl) = protocol.transpose()?.unwrap_or_default();
        let tls = self.tls.resolve(&mut file, uses_tls)?;
        let login = self.sasl.resolve(&mut file, uses_sasl, tls.as_ref())?;
        if let (Some(doubt), Some(_), None) = (file.doubts.get("security.protocol"), &login, &tls) {
            return Err(format!("{doubt}; pass --tls, or give the login in a file of its own"));
        }
        Ok(Resolved { servers, access: Access { tls, login }, rest: file })
    }
}

/// Splits a list of bootstrap servers, dropping spaces, empty entries and listener names such as
/// `SSL://`. Fails if no server remains.
fn servers(list: &str) -> Result<Vec<&str>, String> {
    let servers = list.split([',', ' ']).filter(|server| !server.is_empty());
    let servers: Vec<&str> = servers.filter_map(|server| server.rsplit("://").next()).collect();
    if servers.is_empty() {
        return Err("no broker is named: pass --bootstrap HOST:PORT, or set bootstrap.servers in \
                    --command-config"
            .to_owned());
    }
    Ok(servers)
}

/// Returns the valid `HOST:PORT` entries of a file's `bootstrap.servers`, joined by commas. The
/// list is printed and stored, so other entries are dropped: they may contain credentials or a part
/// of the next line.
fn addresses(setting: &Setting) -> Result<String, String> {
    let is_host = |host: &str| host.chars().all(|c| c.is_alphanumeric() || ".-_:[]%".contains(c));
    let (good, bad): (Vec<&str>, Vec<&str>) =
        servers(&setting.value)?.into_iter().partition(|server| {
            server
                .rsplit_once(':')
                .is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok())
        });
    if good.is_empty() {
        return Err(format!("{}: must be HOST:PORT, or several with commas", setting.quoted()));
    }
    if !bad.is_empty() {
        super::say(&format!("{}: entries that are not HOST:PORT are not used", setting.origin));
    }
    Ok(good.join(","))
}
