//! Creates idle partitions, which are replicated but never written to, to measure their overhead.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::deployment::System;
use crate::kafka::types::ErrorCode;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::topics::creatable;

use super::BlockRun;
use crate::harness::runner::run::RunError;

/// The most partitions in one idle topic. Creating a larger topic would block a broker for too
/// long.
const TOPIC_PARTITIONS_MAX: u32 = 1_000;
/// The timeout for broker registration, and for the creation of each topic.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl BlockRun<'_, '_> {
    /// Creates `count` idle partitions and waits until every reachable broker knows them.
    pub(crate) fn create_idle(&mut self, count: u32) -> Result<(), RunError> {
        if count == 0 {
            return Ok(());
        }
        self.run.progress.note(&format!("creating {count} idle partitions"));
        if let Some(cluster) = self.system.seen_mut() {
            cluster.await_complete(TIMEOUT)?;
        }
        let bootstrap = self.system.bootstrap().to_string();
        let mut client = Client::connect_as(&self.system.access(), &bootstrap, TIMEOUT)?;
        let replicas = self.run.settings.workload.cluster.replication_factor as i16;
        for (index, partitions) in sizes(count).enumerate() {
            let mut topic = format!("idle-{index}");
            let mut settings = Vec::new();
            if let System::External(external) = &self.system {
                topic = external.topic(&topic, &self.run.settings.run_id);
                settings = external.required_settings();
            }
            let described = creatable(&topic, (partitions as i32, replicas), &settings);
            let deadline = Instant::now() + TIMEOUT;
            let outcome = loop {
                match client.create_topics(vec![described.clone()]) {
                    // Retry, because a broker lists itself in its metadata before a distant
                    // controller has unfenced it.
                    Err(ClientError::Refused {
                        error: ErrorCode::InvalidReplicationFactor,
                        ..
                    }) if self.system.seen().is_some() && Instant::now() < deadline => {
                        thread::sleep(POLL_INTERVAL)
                    }
                    outcome => break outcome,
                }
            };
            match outcome {
                // A reused cluster still has the topic from an earlier block.
                Err(ClientError::Refused { error: ErrorCode::TopicAlreadyExists, .. }) => {}
                outcome => outcome?,
            }
            self.await_known(&topic)?;
        }
        Ok(())
    }

    fn await_known(&self, topic: &str) -> Result<(), RunError> {
        let Some(cluster) = self.system.seen() else { return Ok(()) };
        let deadline = Instant::now() + TIMEOUT;
        while cluster.ask_all(topic).is_none_or(|seen| seen.partitions.is_empty()) {
            if Instant::now() > deadline {
                return Err(RunError::Idle { topic: topic.to_owned(), waited: TIMEOUT });
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// Splits `count` partitions into topic sizes.
fn sizes(count: u32) -> impl Iterator<Item = u32> {
    let rest = count % TOPIC_PARTITIONS_MAX;
    let whole = (0..count / TOPIC_PARTITIONS_MAX).map(|_| TOPIC_PARTITIONS_MAX);
    whole.chain((rest > 0).then_some(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_partition_is_forgotten() {
        for (count, topics) in [(1, vec![1]), (1_000, vec![1_000]), (2_001, vec![1_000, 1_000, 1])]
        {
            assert_eq!(sizes(count).collect::<Vec<_>>(), topics);
        }
    }
}
