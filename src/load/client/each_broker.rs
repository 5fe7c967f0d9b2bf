//! Sends one request to every broker of a cluster.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::access::Access;
use super::blocking::Client;

const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// Calls `ask` with a new connection to each live broker. Returns `None` if any call fails.
/// `timeout` applies to each request.
pub(super) fn query_each<T>(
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

/// Sends a DescribeCluster request, whose tagged fields may ask for further data.
pub(super) fn describe(
    client: &mut Client,
    request: DescribeClusterRequest,
) -> Option<DescribeClusterResponse> {
    client.request(DESCRIBE_CLUSTER_VERSION, request).ok()
}
