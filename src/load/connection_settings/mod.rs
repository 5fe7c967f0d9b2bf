//! Builds the settings for connecting to a cluster (addresses, TLS and the SASL login) from the
//! user's options and a Kafka `client.properties` file. An option overrides the file.

mod chain;
mod cipher_suites;
mod ec_key;
mod jks;
mod keystore;
mod oauth;
mod sasl;
mod tls;
mod token_endpoint;
mod token_source;

use std::path::PathBuf;

pub(crate) use self::sasl::SaslOptions;
pub(crate) use self::tls::TlsOptions;
use crate::config::client_files::{ClientFile, Properties, Setting};
use crate::config::workload::Client;
use crate::load::client::access::Access;

/// Each value of `security.protocol`, with whether it uses TLS and whether it uses SASL.
const PROTOCOLS: [(&str, (bool, bool)); 4] = [
    ("PLAINTEXT", (false, false)),
    ("SSL", (true, false)),
    ("SASL_PLAINTEXT", (false, true)),
    ("SASL_SSL", (true, true)),
];

/// The options that say where a cluster is, and how to encrypt and log in.
pub(crate) struct ConnectionOptions {
    /// The value of `--bootstrap`.
    pub(crate) bootstrap: Option<String>,
    /// The properties file that `--command-config` names.
    pub(crate) command_config: Option<PathBuf>,
    pub(crate) tls: TlsOptions,
    pub(crate) sasl: SaslOptions,
    /// Shows a note to the user, such as the list of the file's unused properties.
    pub(crate) say: fn(&str),
}

impl ConnectionOptions {
    /// Returns the bootstrap servers as `host:port,host:port`, and the TLS and login settings. The
    /// file's settings whose keys satisfy `is_wanted` are moved into `taken`.
    pub(crate) fn resolve(
        &self,
        is_wanted: fn(&str) -> bool,
        client: Option<Client>,
        taken: &mut ClientFile,
    ) -> Result<(String, Access), String> {
        let mut file = self.properties(client)?;
        let connection = self.combine(&mut file)?;
        *taken = file.take_for_producers(is_wanted);
        if let Some(application) = &mut taken.application {
            application.source_notes.drain(..).for_each(|note| (self.say)(&note));
        }
        file.unused().iter().for_each(|note| (self.say)(note));
        Ok(connection)
    }

    /// Parses the `--command-config` file as its application would.
    fn properties(&self, client: Option<Client>) -> Result<Properties, String> {
        let Some(path) = &self.command_config else { return Ok(Properties::default()) };
        let (read, _) = ClientFile::read("--command-config", path, client)?;
        Properties::of(&path.display().to_string(), read)
    }

    /// Takes the connection settings from `file`, and applies the options to them.
    fn combine(&self, file: &mut Properties) -> Result<(String, Access), String> {
        if let (None, Some(doubt)) = (&self.bootstrap, file.doubts.remove("bootstrap.servers")) {
            return Err(format!(
                "{doubt}; pass --bootstrap HOST:PORT, as under `ProducerConfig values:` in the application's log"
            ));
        }
        file.doubts.values().for_each(|doubt| (self.say)(doubt));
        let servers = match (&self.bootstrap, file.take("bootstrap.servers")) {
            (None, Some(setting)) => {
                if !setting.origin.starts_with(file.name()) {
                    (self.say)(&format!("The cluster's address comes from {}.", setting.origin));
                }
                addresses(&setting, self.say)?
            }
            (flag, _) => servers(flag.as_deref().unwrap_or(""))?.join(","),
        };
        let protocol = file.take("security.protocol").map(|setting| setting.choice(&PROTOCOLS));
        let (uses_tls, uses_sasl) = protocol.transpose()?.unwrap_or_default();
        let tls = self.tls.resolve(file, uses_tls)?;
        let login = self.sasl.resolve(file, uses_sasl, tls.as_ref())?;
        if let (Some(doubt), Some(_), None) = (file.doubts.get("security.protocol"), &login, &tls) {
            return Err(format!("{doubt}; pass --tls, or give the login in a file of its own"));
        }
        Ok((servers, Access { tls, login }))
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
fn addresses(setting: &Setting, say: fn(&str)) -> Result<String, String> {
    let is_host = |host: &str| host.chars().all(|c| c.is_alphanumeric() || ".-_:[]%".contains(c));
    let list = setting.text()?;
    let (good, bad): (Vec<&str>, Vec<&str>) = servers(&list)?.into_iter().partition(|server| {
        server
            .rsplit_once(':')
            .is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok())
    });
    if good.is_empty() {
        return Err(format!("{}: must be HOST:PORT, or several with commas", setting.quoted()));
    }
    if !bad.is_empty() {
        say(&format!("{}: entries that are not HOST:PORT are not used", setting.origin));
    }
    Ok(good.join(","))
}
