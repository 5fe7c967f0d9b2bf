//! Chooses how to interpret a `--command-config` file: as its application would, or as plain Java
//! properties like Kafka's tools.
//!
//! The two interpretations seldom differ. Where they do, as for `sasl.password=a\\b` among
//! librdkafka's keys, the text does not show which is meant, so a trial connection to the cluster
//! decides.

use std::path::Path;
use std::time::Duration;

use crate::config::client_files::{ClientFile, Properties, text_or_log};
use crate::config::workload::Client;
use crate::load::client::access::Access;
use crate::load::client::blocking;

/// The timeout of the trial connection that decides between two ways of parsing a
/// `--command-config` file. One that gets no response within this time counts as failed.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// The connection settings that result from the flags and one way of parsing the `--command-config`
/// file.
pub(super) struct Resolved {
    pub(super) servers: String,
    pub(super) access: Access,
    /// The file's settings that were not used for the connection.
    pub(super) rest: Properties,
}

impl Resolved {
    /// Checks that these settings can connect and log in. The check requests metadata, because a
    /// broker answers ApiVersions even without a login.
    fn check_connection(&self) -> Result<(), String> {
        let client = blocking::Client::bootstrap(&self.access, &self.servers, ANSWER_TIME_MAX);
        client
            .and_then(|mut connected| connected.endpoints())
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

/// Returns the connection settings of the file at `path` as its application would read them, unless
/// those fail and the plain Java interpretation connects. `combine` applies the flags to an
/// interpretation.
pub(super) fn resolve(
    path: &Path,
    client: Option<Client>,
    say: fn(&str),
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
        let servers = [&wanted, &found].map(|settings| settings.get("bootstrap.servers"));
        let is_other_cluster = matches!(servers, [Some(one), Some(other)] if one != other);
        !found.is_empty() && found != wanted && !is_other_cluster && !is_in_doubt
    });
    let Some(plain) = plain else { return own };
    let Err(problem) = own.as_ref().map_err(String::clone).and_then(Resolved::check_connection)
    else {
        return own;
    };
    let protocol = wanted.get("security.protocol").map(|protocol| protocol.to_ascii_uppercase());
    let wants_tls = protocol.is_some_and(|protocol| protocol.ends_with("SSL"));
    let exposes_login =
        |access: &Access| wants_tls && access.tls.is_none() && access.login.is_some();
    match resolve(plain) {
        Ok(plain) if !exposes_login(&plain.access) && plain.check_connection().is_ok() => {
            say(&format!(
                "{name}: read as plain Java properties, since it fails otherwise: {problem}"
            ));
            Ok(plain)
        }
        _ => own,
    }
}
