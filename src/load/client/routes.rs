//! Checks whether each advertised address leads to the broker that advertises it.
//!
//! No Kafka response names the broker that sent it. Two brokers with the same address prove nothing
//! either, since a proxy may route by TLS server name or by request. The check therefore relies on
//! three facts: a broker reports its cluster's id, lists offsets only for the partitions that it
//! leads, and describes only its own settings.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, iter, thread};

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataResponse, TopicName};

use super::access::Access;
use super::blocking::{Client, ClientError};
use super::endpoint::{Endpoint, LogEdge, METADATA_DELAY};
use super::inspection::in_parallel;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::config_numbers::BROKER;

const TIMEOUT: Duration = Duration::from_secs(5);
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
/// The number of consecutive checks that must find an address misrouted before that is reported.
/// One check is not enough, because brokers learn of a new leader at different times.
const CHECKS_BEFORE_ERROR: usize = 4;
/// The largest number of topics whose offsets are requested from one leader. Several are tried
/// because a single topic may be broken.
const TOPICS_PER_LEADER: usize = 3;

/// What was found at a broker's advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Confirmed,
    Unknown,
    ToBroker(i32),
    ToCluster(String),
    /// The broker that answers at the address does not lead the partitions that the address's
    /// supposed owner leads, so it is another broker.
    WithoutLeadership,
    /// The broker that answers at the address does not know the topics that the address's supposed
    /// owner leads. It may belong to another cluster with the same id, as clusters from one
    /// container image can have.
    WithoutTopic,
}

/// A topic and the index of one of its partitions.
type Partition = (TopicName, i32);

/// The cluster as the bootstrap broker describes it.
#[derive(Debug, Default)]
pub(crate) struct Expected {
    cluster_id: Option<String>,
    brokers: Vec<i32>,
    /// For each leader, one partition that it leads in each of up to `TOPICS_PER_LEADER` topics.
    led: BTreeMap<i32, Vec<Partition>>,
}

impl Expected {
    pub(crate) fn of(metadata: &MetadataResponse) -> Expected {
        let mut led = BTreeMap::new();
        for topic in &metadata.topics {
            let Some(name) = &topic.name else { continue };
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0)
            {
                let own: &mut Vec<Partition> = led.entry(partition.leader_id.0).or_default();
                if own.len() < TOPICS_PER_LEADER && own.iter().all(|(topic, _)| topic != name) {
                    own.push((name.clone(), partition.partition_index));
                }
            }
        }
        let cluster_id = metadata.cluster_id.as_ref().filter(|id| !id.is_empty());
        Expected {
            cluster_id: cluster_id.map(ToString::to_string),
            brokers: metadata.brokers.iter().map(|broker| broker.node_id.0).collect(),
            led,
        }
    }

    pub(crate) fn topics(&self) -> Vec<TopicName> {
        let mut names: Vec<_> =
            self.led.values().flatten().map(|(topic, _)| topic.clone()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    pub(crate) fn is_leader(&self, broker: i32) -> bool {
        self.led.contains_key(&broker)
    }

    pub(crate) fn trace(&self, access: &Access, broker: &Endpoint) -> Route {
        match broker.connect(access, TIMEOUT) {
            Ok(mut client) => self.identify(broker.id, &mut client).unwrap_or(Route::Unknown),
            Err(_) => Route::Unknown,
        }
    }

    fn identify(&self, id: i32, peer: &mut dyn Peer) -> Result<Route, ClientError> {
        if let (Some(wanted), Some(reached)) = (&self.cluster_id, peer.cluster_id()?)
            && *wanted != reached
        {
            return Ok(Route::ToCluster(reached));
        }
        let mut otherwise = Route::Unknown;
        let mut error = None;
        for own in self.led.get(&id).into_iter().flatten() {
            if *error.insert(peer.list_offset(own)?) == ErrorCode::None {
                return Ok(Route::Confirmed);
            }
        }
        match error {
            Some(ErrorCode::UnknownTopicOrPartition) => return Ok(Route::WithoutTopic),
            Some(ErrorCode::NotLeaderOrFollower) => {
                for (other, partitions) in self.led.iter().filter(|(other, _)| **other != id) {
                    if peer.list_offset(&partitions[0])? == ErrorCode::None {
                        return Ok(Route::ToBroker(*other));
                    }
                }
                otherwise = Route::WithoutLeadership;
            }
            _ => {}
        }
        match peer.describe_broker(id)? {
            ErrorCode::None => return Ok(Route::Confirmed),
            ErrorCode::InvalidRequest => {
                for other in self.brokers.iter().filter(|other| **other != id) {
                    if peer.describe_broker(*other)? == ErrorCode::None {
                        return Ok(Route::ToBroker(*other));
                    }
                }
            }
            _ => {}
        }
        Ok(otherwise)
    }
}

/// Checks the advertised addresses of `brokers`, and returns the ids of those that could be neither
/// confirmed nor disproved. Fails if an address leads to another broker or cluster. Brokers are
/// identified by the partitions of `topics` that they lead.
pub(super) fn check(
    access: &Access,
    bootstrap: &mut Client,
    brokers: &[&Endpoint],
    topics: &[TopicName],
) -> Result<Vec<i32>, ClientError> {
    let mut unconfirmed = Vec::new();
    let mut suspects = brokers.to_vec();
    for trace in 1..=CHECKS_BEFORE_ERROR {
        let expected = Expected::of(&bootstrap.metadata(Some(topics.to_vec()))?);
        let traced = in_parallel(std::mem::take(&mut suspects), |broker| {
            (broker, expected.trace(access, broker))
        })?;
        for (broker, route) in traced {
            let reached = match &route {
                Route::Unknown if expected.brokers.len() > 1 => {
                    unconfirmed.push(broker.id);
                    continue;
                }
                Route::Confirmed | Route::Unknown => continue,
                Route::ToCluster(id) => format!("another cluster, whose id is {id:?}"),
                Route::ToBroker(other) => format!("broker {other}"),
                Route::WithoutLeadership => "a broker that does not lead its partitions".to_owned(),
                Route::WithoutTopic => {
                    "a broker that does not know its topics, possibly in another cluster".to_owned()
                }
            };
            if trace == CHECKS_BEFORE_ERROR || matches!(route, Route::ToCluster(_)) {
                return Err(misrouted(broker, &reached));
            }
            suspects.push(broker);
        }
        if suspects.is_empty() {
            break;
        }
        thread::sleep(METADATA_DELAY);
    }
    Ok(unconfirmed)
}

fn misrouted(broker: &Endpoint, reached: &str) -> ClientError {
    let source = io::Error::other(format!(
        "the broker advertises this address, but from this host it leads to {reached}. Run \
         ackmark where the advertised.listeners lead to their brokers, or forward a port of its \
         own for each broker and advertise that"
    ));
    ClientError::Connect { address: format!("broker {} at {}", broker.id, broker.address), source }
}

/// The broker that answers at an address. `list_offset` and `describe_broker` return the error code
/// of the response.
trait Peer {
    fn cluster_id(&mut self) -> Result<Option<String>, ClientError>;
    fn list_offset(&mut self, partition: &Partition) -> Result<ErrorCode, ClientError>;
    fn describe_broker(&mut self, id: i32) -> Result<ErrorCode, ClientError>;
}

impl Peer for Client {
    fn cluster_id(&mut self) -> Result<Option<String>, ClientError> {
        Ok(Expected::of(&self.metadata(Some(Vec::new()))?).cluster_id)
    }

    fn list_offset(&mut self, (topic, index): &Partition) -> Result<ErrorCode, ClientError> {
        let listed = self.offsets(topic, iter::once(*index), LogEdge::Latest)?.remove(index);
        Ok(listed.map_or(ErrorCode::UnknownServerError, |offset| {
            offset.err().unwrap_or(ErrorCode::None)
        }))
    }

    fn describe_broker(&mut self, id: i32) -> Result<ErrorCode, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(id.to_string().into())
            .with_configuration_keys(Some(vec!["broker.id".into()]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result = self.request(DESCRIBE_CONFIGS_VERSION, request)?.results.pop();
        Ok(result.map_or(ErrorCode::UnknownServerError, |result| {
            ErrorCode::from_code(result.error_code)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake peer that answers for every broker in `brokers`. Each of them leads the partition
    /// whose index is its id.
    struct Reached {
        cluster: &'static str,
        brokers: &'static [i32],
        shows_settings: bool,
    }

    impl Peer for Reached {
        fn cluster_id(&mut self) -> Result<Option<String>, ClientError> {
            Ok(Some(self.cluster.to_owned()))
        }

        fn list_offset(&mut self, (_, index): &Partition) -> Result<ErrorCode, ClientError> {
            let leads = self.brokers.contains(index);
            Ok(if leads { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower })
        }

        fn describe_broker(&mut self, id: i32) -> Result<ErrorCode, ClientError> {
            Ok(match (self.shows_settings, self.brokers.contains(&id)) {
                (false, _) => ErrorCode::ClusterAuthorizationFailed,
                (true, false) => ErrorCode::InvalidRequest,
                (true, true) => ErrorCode::None,
            })
        }
    }

    #[test]
    fn an_address_is_wrong_only_by_what_the_broker_behind_it_answers() {
        for (cluster, brokers, shows_settings, leaders, route) in [
            ("b", &[2][..], true, &[][..], Route::ToCluster("b".to_owned())),
            ("a", &[2], true, &[], Route::Confirmed),
            ("a", &[1], true, &[], Route::ToBroker(1)),
            ("a", &[1], false, &[1, 2], Route::ToBroker(1)),
            ("a", &[1], false, &[2], Route::WithoutLeadership),
            ("a", &[1], false, &[], Route::Unknown),
            // The next cases are a proxy that routes by request, and a service that describes no
            // broker.
            ("a", &[1, 2], false, &[1, 2], Route::Confirmed),
            ("a", &[1, 2], false, &[1], Route::Unknown),
            ("a", &[], true, &[], Route::Unknown),
        ] {
            let expected = Expected {
                cluster_id: Some("a".to_owned()),
                brokers: vec![1, 2],
                led: leaders.iter().map(|id| (*id, vec![(TopicName::default(), *id)])).collect(),
            };
            let found = expected.identify(2, &mut Reached { cluster, brokers, shows_settings });
            assert_eq!(found.unwrap(), route, "{brokers:?} {leaders:?}");
        }
    }
}
