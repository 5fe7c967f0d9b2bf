//! Identifies an external cluster in a result, so that results from different clusters are not
//! compared by mistake.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;

use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::runtime::measure::environment::{Cluster, Fact};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the cluster for its id and its brokers, and returns the `cluster` object of the result's
/// environment.
pub(crate) fn of(bootstrap: SocketAddr, access: &Access) -> Result<Fact<Cluster>, ClientError> {
    let bootstrap = bootstrap.to_string();
    let metadata =
        Client::connect_as(access, &bootstrap, REQUEST_TIMEOUT)?.metadata(Some(Vec::new()))?;
    let brokers =
        metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host.as_str(), broker.port));
    let mut brokers: Vec<_> = brokers.into_iter().collect();
    brokers.sort_unstable();
    let id = metadata.cluster_id.as_ref().map(|id| id.as_str());
    let tls = access.tls.is_some();
    // A result stores every key, unlike a history line, which is what `Cluster` serialises to.
    Ok(Fact::from_json(json!({ "bootstrap": bootstrap, "id": id, "brokers": brokers, "tls": tls })))
}
