//! One request to every broker of a cluster.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::access::Access;
use super::blocking::Client;
use crate::wire::{Request, Response};

const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// What `ask` gets from each broker that the one at `bootstrap` knows to be there, over a connection of
/// its own. `None` if one does not tell. Every wait ends after `timeout`.
pub(super) fn ask_each<T>(
    access: &Access,
    bootstrap: SocketAddr,
    timeout: Duration,
    ask: impl Fn(&mut Client, &DescribeClusterBroker) -> Option<T>,
) -> Option<Vec<T>> {
    let mut client = Client::bootstrap(access, &bootstrap.to_string(), timeout).ok()?;
    let cluster = describe(&mut client, DescribeClusterRequest::default())?;
    let brokers = cluster.brokers.iter();
    let ask = |broker: &DescribeClusterBroker| {
        let address = format!("{}:{}", &*broker.host, broker.port);
        ask(&mut Client::bootstrap(&access.for_broker(&address), &address, timeout).ok()?, broker)
    };
    brokers.map(ask).collect()
}

/// The cluster as the broker at the other end sees it, and whatever else `request` asks of it.
pub(super) fn describe(
    client: &mut Client,
    request: DescribeClusterRequest,
) -> Option<DescribeClusterResponse> {
    let answer = client.call(DESCRIBE_CLUSTER_VERSION, &Request::DescribeCluster(request));
    match answer.ok()? {
        Response::DescribeCluster(response) => Some(response),
        _ => None,
    }
}
