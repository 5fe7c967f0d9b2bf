//! Checks whether someone deleted the load's topic, after a broker has told the load that the topic
//! is unknown.

use std::time::Duration;

use kafka_protocol::messages::TopicName;

use crate::kafka::types::ErrorCode;
use crate::load::client::access::Access;
use crate::load::client::blocking::ClientError;
use crate::load::client::endpoint::Endpoint;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::in_parallel;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of consecutive polls in which no broker may know the topic before it counts as
/// deleted. One is not enough, because a broker that has just started may know no topic yet.
const DENIALS_MIN: u32 = 2;

/// What one broker says of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Exists,
    Unknown,
    /// The broker did not respond, or has no metadata yet.
    Silent,
    LoginRefused,
}

pub(super) struct DeletionWatch {
    access: Access,
    brokers: Vec<Endpoint>,
    /// The polls in a row in which no broker knew the topic.
    denials: u32,
}

impl DeletionWatch {
    pub(super) fn new(access: Access, brokers: Vec<Endpoint>) -> DeletionWatch {
        DeletionWatch { access, brokers, denials: 0 }
    }

    /// Returns whether the topic was deleted. No request is sent unless a broker has reported the
    /// topic as unknown.
    pub(super) fn poll(&mut self, gauges: &LoadGauges, is_last: bool) -> bool {
        let is_suspected = gauges.take_topic_missing() || self.denials > 0;
        let Some(topic) = gauges.topic.get().filter(|_| is_suspected) else { return false };
        let answers = in_parallel(self.brokers.iter().collect(), |broker| self.ask(broker, topic));
        self.count(&answers.unwrap_or_default(), is_last)
    }

    fn ask(&self, broker: &Endpoint, topic: &str) -> Answer {
        let names = vec![TopicName(topic.to_owned().into())];
        let client = broker.connect(&self.access, TIMEOUT);
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        match client.and_then(|mut client| client.metadata(Some(names))) {
            Ok(metadata) if metadata.brokers.is_empty() => Answer::Silent,
            Ok(metadata) if metadata.topics.iter().any(|topic| topic.error_code == unknown) => {
                Answer::Unknown
            }
            Ok(_) => Answer::Exists,
            Err(ClientError::Login { .. }) => Answer::LoginRefused,
            Err(_) => Answer::Silent,
        }
    }

    /// Counts the `answers` of one poll, and returns whether the topic was deleted. The last poll
    /// decides alone, because no other can follow it.
    fn count(&mut self, answers: &[Answer], is_last: bool) -> bool {
        // Never repeat a refused login, because that can lock the account.
        if answers.contains(&Answer::LoginRefused) {
            self.brokers.clear();
        }
        let is_denied = answers.contains(&Answer::Unknown) && !answers.contains(&Answer::Exists);
        self.denials = if is_denied { self.denials + 1 } else { 0 };
        is_denied && (is_last || self.denials >= DENIALS_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Exists, Silent, Unknown};
    use super::*;

    #[test]
    fn a_topic_is_gone_once_no_broker_has_known_it_twice_in_a_row() {
        let mut watch = DeletionWatch::new(Access::default(), Vec::new());
        for (answers, is_last, expected) in [
            ([Unknown, Exists], false, false),
            ([Unknown, Exists], true, false),
            ([Silent, Silent], true, false),
            ([Unknown, Silent], false, false),
            ([Exists, Silent], false, false),
            ([Unknown, Unknown], false, false),
            ([Unknown, Silent], false, true),
            ([Exists, Exists], false, false),
            ([Unknown, Unknown], true, true),
        ] {
            assert_eq!(watch.count(&answers, is_last), expected, "{answers:?}");
        }
    }
}
