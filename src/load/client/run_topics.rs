//! Tracks the topics that one run creates on an external cluster, and deletes them.
//!
//! A name is recorded before its topic is created, so an interrupt cannot lose one. Only recorded
//! names are deleted; nothing is matched by prefix.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_protocol::messages::TopicName;

use super::access::Access;
use super::blocking::{Client, ClientError};
use super::errors::{self, Reaction, THROTTLE_WAIT_MAX};
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::ApiKey;

const TIMEOUT: Duration = Duration::from_secs(20);
/// The time for which a failed deletion is retried, not counting delays imposed by quotas. It is
/// long enough for a broker to restart.
const RETRY_TIME: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_secs(1);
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
    /// The topics that may still exist, each with the reason why it was not deleted.
    pub(crate) left: BTreeMap<String, String>,
}

/// The cluster operation and the clock that deleting topics needs.
pub(crate) trait TopicAdmin {
    /// Deletes the topics `names`, and returns one result for each.
    fn delete(&self, names: &[String]) -> Result<Vec<Deletion>, ClientError>;
    fn elapsed(&self) -> Duration;
    fn sleep(&self, time: Duration);
}

#[derive(Clone, Debug)]
pub(crate) struct Deletion {
    pub(crate) error: ErrorCode,
    pub(crate) message: Option<String>,
    pub(crate) throttle: Duration,
}

/// Sends one DeleteTopics request through any of `servers`, and returns one result for each of
/// `names`.
pub(crate) fn request_deletion(
    access: &Access,
    servers: &str,
    names: &[String],
) -> Result<Vec<Deletion>, ClientError> {
    let mut client = Client::bootstrap(access, servers, TIMEOUT)?;
    let response = client.delete_topics(names)?;
    let mut deletions = Vec::new();
    for name in names {
        let topic = TopicName(name.clone().into());
        let result = response.responses.iter().find(|result| result.name.as_ref() == Some(&topic));
        let result = result.ok_or_else(|| client.unexpected(ApiKey::DeleteTopics))?;
        let mut error = ErrorCode::from_code(result.error_code);
        // After a permanent error, check whether the topic exists. If its creation was refused too,
        // the refusal to delete it does not matter.
        if error != ErrorCode::None && !errors::is_retriable(error) {
            let unknown = ErrorCode::UnknownTopicOrPartition;
            let found = client.metadata(Some(vec![topic]))?.topics;
            if found.iter().any(|topic| topic.error_code == unknown.code()) {
                error = unknown;
            }
        }
        let message = result.error_message.as_ref().map(ToString::to_string);
        deletions.push(Deletion {
            error,
            message,
            throttle: errors::throttle(response.throttle_time_ms),
        });
    }
    Ok(deletions)
}

impl RunTopics {
    pub(crate) fn new(prefix: &str) -> RunTopics {
        RunTopics { prefix: prefix.to_owned(), names: Arc::default() }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the topic name for requests that only validate a topic's creation.
    pub(crate) fn validated_name(&self, run_id: &str) -> String {
        format!("{}asks-{run_id}", self.prefix)
    }

    /// Records a topic that is about to be created, and returns its name with the prefix.
    pub(crate) fn add(&self, name: &str) -> String {
        let name = format!("{}{name}", self.prefix);
        self.lock().insert(name.clone());
        name
    }

    /// Removes from the list a topic that the run did not create after all, or has deleted.
    pub(crate) fn forget(&self, name: &str) {
        self.lock().remove(name);
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.lock().iter().cloned().collect()
    }

    /// Deletes the recorded topics, and retries after transient errors. Calls `say` with a message
    /// for the user when a quota imposes a wait.
    pub(crate) fn delete(&self, admin: &dyn TopicAdmin, say: &dyn Fn(&str)) -> Cleanup {
        let mut cleanup = Cleanup::default();
        let mut pending = self.names();
        let mut throttled = Duration::ZERO;
        let started = admin.elapsed();
        for attempt in 0.. {
            let throttle = self.delete_once(admin, &mut pending, attempt == 0, &mut cleanup);
            throttled += throttle;
            let is_overdue = admin.elapsed() - started > RETRY_TIME + throttled;
            if pending.is_empty() || is_overdue || throttled > THROTTLE_WAIT_MAX {
                break;
            }
            if throttle > BACKOFF {
                say(&format!(
                    "waiting {} s to delete the topic, as the quota controller_mutation_rate asks",
                    throttle.as_secs()
                ));
            }
            admin.sleep(throttle.max(BACKOFF));
        }
        cleanup.left.retain(|name, _| self.lock().contains(name));
        cleanup
    }

    /// Tries once to delete the topics in `pending`, and leaves there the names that need another
    /// attempt. Returns the wait that a quota imposes.
    fn delete_once(
        &self,
        admin: &dyn TopicAdmin,
        pending: &mut Vec<String>,
        is_first: bool,
        cleanup: &mut Cleanup,
    ) -> Duration {
        let mut wait = Duration::ZERO;
        for names in pending.clone().chunks(TOPICS_PER_REQUEST) {
            let deletions = match admin.delete(names) {
                Ok(deletions) => deletions,
                Err(error) => {
                    cleanup
                        .left
                        .extend(pending.iter().map(|name| (name.clone(), error.to_string())));
                    // Repeating a refused login can lock the account.
                    if matches!(error, ClientError::Login { .. } | ClientError::Refused { .. }) {
                        pending.clear();
                    }
                    break;
                }
            };
            for (name, Deletion { error, message, throttle }) in names.iter().zip(deletions) {
                // An unknown topic counts as absent only from the second attempt on: after an
                // interrupt, its creation may still be in flight.
                let is_absent = error == ErrorCode::UnknownTopicOrPartition && !is_first;
                if error == ErrorCode::None || is_absent {
                    self.forget(name);
                }
                if is_absent || !errors::is_retriable(error) {
                    pending.retain(|other| other != name);
                }
                if errors::reaction(error) == Reaction::AwaitQuota {
                    wait = wait.max(throttle);
                }
                cleanup.deleted += usize::from(error == ErrorCode::None);
                let detail = message.map(|text| format!(": {text}")).unwrap_or_default();
                cleanup.left.insert(name.clone(), format!("{error}{detail}"));
            }
        }
        wait
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
