//! The topics that one run creates on an external cluster, and their deletion.
//!
//! A name is recorded before its topic is created, so an interrupt cannot lose one. Only recorded
//! names are deleted; nothing is matched by prefix.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::TopicName;

use super::access::Access;
use super::blocking::{Client, ClientError};
use crate::kafka::types::ErrorCode;

const TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPTS: u32 = 4;
/// The retry backoff, which is multiplied by the number of attempts so far.
const BACKOFF: Duration = Duration::from_millis(500);
const TOPICS_PER_REQUEST: usize = 100;

/// The names of a run's topics. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunTopics {
    prefix: String,
    names: Arc<Mutex<BTreeSet<String>>>,
}

/// The outcome of [`RunTopics::delete`].
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    pub(crate) deleted: usize,
    /// Topics that may still exist, each with the reason.
    pub(crate) left: BTreeMap<String, String>,
}

impl RunTopics {
    pub(crate) fn new(prefix: &str) -> RunTopics {
        RunTopics { prefix: prefix.to_owned(), names: Arc::default() }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The name for requests that only validate a topic.
    pub(crate) fn validated_name(&self, run_id: &str) -> String {
        format!("{}asks-{run_id}", self.prefix)
    }

    /// Records a topic that is about to be created; returns its name with the prefix.
    pub(crate) fn add(&self, name: &str) -> String {
        let name = format!("{}{name}", self.prefix);
        self.lock().insert(name.clone());
        name
    }

    /// Drops a topic that the run did not create, or has deleted.
    pub(crate) fn forget(&self, name: &str) {
        self.lock().remove(name);
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.lock().iter().cloned().collect()
    }

    /// Deletes the recorded topics through any of `servers`, retrying transient errors.
    pub(crate) fn delete(&self, access: &Access, servers: &str) -> Cleanup {
        let mut cleanup = Cleanup::default();
        let mut pending = self.names();
        for attempt in 0..ATTEMPTS {
            if pending.is_empty() {
                break;
            }
            thread::sleep(BACKOFF * attempt);
            let started = Instant::now();
            let outcome = Client::bootstrap(access, servers, TIMEOUT).and_then(|mut client| {
                pending.clone().chunks(TOPICS_PER_REQUEST).try_for_each(|names| {
                    let settled = self.delete_some(&mut client, names, attempt, &mut cleanup)?;
                    pending.retain(|name| !settled.contains(name));
                    Ok(())
                })
            });
            if let Err(error) = outcome {
                cleanup.left.extend(pending.iter().map(|name| (name.clone(), error.to_string())));
                // Do not retry after a timeout.
                if started.elapsed() >= TIMEOUT {
                    break;
                }
            }
        }
        cleanup.left.retain(|name, _| self.lock().contains(name));
        cleanup
    }

    /// Returns the names that need no further attempt.
    fn delete_some(
        &self,
        client: &mut Client,
        names: &[String],
        attempt: u32,
        cleanup: &mut Cleanup,
    ) -> Result<Vec<String>, ClientError> {
        let results = client.delete_topics(names)?;
        let mut settled = Vec::new();
        for name in names {
            let topic = TopicName(name.clone().into());
            let result = results.iter().find(|result| result.name.as_ref() == Some(&topic));
            let result = result
                .ok_or_else(|| client.unexpected(crate::kafka::wire::ApiKey::DeleteTopics))?;
            let error = ErrorCode::from_code(result.error_code);
            let reason = match &result.error_message {
                Some(message) => format!("{error}: {message}"),
                None => error.to_string(),
            };
            cleanup.left.insert(name.clone(), reason);
            let is_gone = match error {
                // After an interrupt its creation may still be in flight.
                ErrorCode::UnknownTopicOrPartition if attempt == 0 => continue,
                ErrorCode::None | ErrorCode::UnknownTopicOrPartition => true,
                ErrorCode::NotController
                | ErrorCode::RequestTimedOut
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::NetworkException => continue,
                // The topic may not exist, if its creation was refused too.
                _ => {
                    let found = client.metadata(Some(vec![topic]))?.topics;
                    let unknown = ErrorCode::UnknownTopicOrPartition.code();
                    found.iter().any(|topic| topic.error_code == unknown)
                }
            };
            if is_gone {
                self.forget(name);
            }
            cleanup.deleted += usize::from(error == ErrorCode::None);
            settled.push(name.clone());
        }
        Ok(settled)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
