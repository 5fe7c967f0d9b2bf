//! Chooses between the two readings of a `--command-config`: its application's, and that of Kafka's tools.
//!
//! They seldom differ. Where they do, as for `sasl.password=a\\b` among librdkafka's keys, the text does
//! not tell which is meant, so the cluster decides.

use std::path::Path;
use std::time::Duration;

use super::client_file::{ClientFile, text_or_log};
use super::properties::Properties;
use crate::cli::say;
use crate::config::workload::Client;
use crate::load::client::access::Access;
use crate::load::client::blocking;

/// A cluster that takes longer to respond does not confirm a reading.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// What the flags and one reading of the file come to.
pub(super) struct Resolved {
    pub(super) servers: String,
    pub(super) access: Access,
    /// The settings that the connection did not take.
    pub(super) rest: Properties,
}

impl Resolved {
    /// It asks for metadata, since a broker lists its API versions without a login too.
    fn try_out(&self) -> Result<(), String> {
        let client = blocking::Client::bootstrap(&self.access, &self.servers, ANSWER_TIME_MAX);
        client.and_then(|mut it| it.endpoints()).map(drop).map_err(|error| error.to_string())
    }
}

/// The application's reading, unless only the plain one connects. `combine` adds the flags to either.
pub(super) fn resolve(
    path: &Path,
    client: Option<Client>,
    combine: impl Fn(Properties) -> Result<Resolved, String>,
) -> Result<Resolved, String> {
    let name = path.display().to_string();
    let text = text_or_log(path).map_err(|error| format!("--command-config {name}: {error}"))?;
    let resolve = |read| combine(Properties::of(&name, read)?);
    let own = ClientFile::parse(&name, &text, client);
    let wanted = own.as_ref().map(ClientFile::connection).unwrap_or_default();
    let is_in_doubt = own.as_ref().is_ok_and(ClientFile::has_connection_in_doubt);
    let own = own.and_then(resolve);

    let plain = ClientFile::parse_plainly(&name, &text, client).filter(|plain| {
        let found = plain.connection();
        let servers = [&wanted, &found].map(|it| it.get("bootstrap.servers"));
        let is_other_cluster = matches!(servers, [Some(one), Some(other)] if one != other);
        !found.is_empty() && found != wanted && !is_other_cluster && !is_in_doubt
    });
    let Some(plain) = plain else { return own };
    let Err(problem) = own.as_ref().map_err(String::clone).and_then(Resolved::try_out) else {
        return own;
    };
    let protocol = wanted.get("security.protocol").map(|it| it.to_ascii_uppercase());
    let wants_tls = protocol.is_some_and(|it| it.ends_with("SSL"));
    let exposes_login = |it: &Access| wants_tls && it.tls.is_none() && it.login.is_some();
    match resolve(plain) {
        Ok(plain) if !exposes_login(&plain.access) && plain.try_out().is_ok() => {
            say(&format!(
                "{name}: read as plain Java properties, since it fails otherwise: {problem}"
            ));
            Ok(plain)
        }
        _ => own,
    }
}
