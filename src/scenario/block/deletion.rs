//! Deletes finished topics from Apache Kafka.
//!
//! Its cluster lives for the whole run, to stay warm, and its leaders read every partition of a
//! fetch session for each fetch. Idle topics would make each cell slower than the one before.

use std::net::SocketAddr;
use std::time::Duration;

use super::Cells;
use crate::client::blocking::Client;
use crate::system::member::Member;
use crate::types::SystemKind;

/// Longer than the controller may take for a deletion.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

impl Cells<'_, '_> {
    /// Does nothing unless this run started a Kafka cluster. A failure is a warning.
    pub(in crate::scenario) fn delete_kafka_topic(&mut self, topic: &str) {
        let Some(cluster) = self.system.seen().filter(|it| it.system() == SystemKind::Kafka) else {
            return;
        };
        let delete = |address: SocketAddr| {
            let client = Client::connect(&address.to_string(), REQUEST_TIMEOUT);
            let results = client.and_then(|mut it| it.delete_topics(&[topic.to_owned()]));
            results.is_ok_and(|results| results.iter().all(|it| it.error_code == 0))
        };
        let mut addresses = cluster.brokers().iter().filter_map(Member::address);
        if !self.run.is_stopped() && !addresses.any(delete) {
            let words = format!("kafka: topic {topic} was not deleted, and may slow later cells");
            self.run.book.warnings.push(words);
        }
    }
}
