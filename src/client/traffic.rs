//! What the brokers of a cluster have exchanged with each other and with everybody else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::DescribeClusterRequest;

use super::access::Access;
use super::each_broker::{ask_each, describe};
use crate::types::{BrokerEpoch, BrokerId, Exchange};
use crate::wire;

/// One broker's count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerTraffic {
    /// Whose.
    pub broker: BrokerId,
    /// Its epoch: with another one it has begun to count anew.
    pub epoch: Option<BrokerEpoch>,
    /// Its zone.
    pub zone: Option<String>,
    /// With whom and what for, since it started.
    pub exchanges: Vec<Exchange>,
}

/// Of every broker that the one at `bootstrap` knows to be there. `None` if one does not tell: another
/// product's, or one that is gone. Every wait ends after `timeout`.
pub fn traffic(
    access: &Access,
    bootstrap: SocketAddr,
    timeout: Duration,
) -> Option<Vec<BrokerTraffic>> {
    ask_each(access, bootstrap, timeout, |client, broker| {
        let request = wire::ask_traffic(DescribeClusterRequest::default());
        let told = wire::told_traffic(&describe(client, request)?)?;
        Some(BrokerTraffic {
            broker: BrokerId(broker.broker_id.0),
            epoch: told.broker_epoch,
            zone: broker.rack.as_ref().map(|rack| rack.to_string()),
            exchanges: told.exchanges,
        })
    })
}

/// A broker's running settings and health, by key.
pub(crate) type BrokerStatus = BTreeMap<String, String>;

/// The status of every broker; empty if one of them gives none.
pub(crate) fn statuses(
    access: &Access,
    bootstrap: SocketAddr,
    timeout: Duration,
) -> BTreeMap<BrokerId, BrokerStatus> {
    let statuses = ask_each(access, bootstrap, timeout, |client, broker| {
        let status = wire::status::read(&describe(client, wire::status::request())?)?;
        Some((BrokerId(broker.broker_id.0), status))
    });
    statuses.into_iter().flatten().collect()
}
