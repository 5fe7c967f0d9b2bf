//! Watches the cluster's other topics, which get no load from ackmark, to see whether their ISRs
//! shrink.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::blind::{BlindSpot, BlindSpots};
use super::briefing::run_id_of;
use super::harm::IsrBaseline;
use super::topic_admission::INTERNAL_PREFIX;
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::endpoint::Endpoint;

/// The interval between listings of all topics is normally at least this multiple of the time that
/// one takes, because their metadata can be large.
const TIME_DIVISOR: u32 = 20;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The user is warned if the interval between listings of all topics exceeds this, because a whole
/// step of a capacity search could then pass unchecked.
const REPORTED_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// The base timeout for listing all topics. Three times the duration of the first listing is added
/// to it.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The cluster's topics that get no load from ackmark, with their initial ISR sizes. Those sizes
/// are the baseline for all loads of a capacity search.
pub(super) struct OtherTopics {
    own_prefix: String,
    given: Option<String>,
    pub(super) timeout: Duration,
    baseline: Mutex<IsrBaseline>,
    may_have_applications: AtomicBool,
}

impl OtherTopics {
    pub(super) fn new(
        own_prefix: &str,
        given: Option<&str>,
        listing_time: Duration,
    ) -> OtherTopics {
        OtherTopics {
            own_prefix: own_prefix.to_owned(),
            given: given.map(str::to_owned),
            timeout: TIMEOUT_MIN + 3 * listing_time,
            baseline: Mutex::default(),
            may_have_applications: AtomicBool::new(true),
        }
    }

    /// Takes the `names` of all the cluster's topics, from a user from whom none is hidden.
    pub(super) fn note_complete_listing(&self, names: &[String]) {
        let has_applications = names.iter().any(|name| self.is_of_application(name));
        self.may_have_applications.store(has_applications, Relaxed);
    }

    /// Returns false only if the cluster is known to have had no application's topic so far.
    pub(super) fn may_have_applications(&self) -> bool {
        self.may_have_applications.load(Relaxed)
    }

    fn is_of_application(&self, topic: &str) -> bool {
        self.contains(topic) && !topic.starts_with(INTERNAL_PREFIX)
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        run_id_of(topic, &self.own_prefix).is_none() && self.given.as_deref() != Some(topic)
    }

    /// Lists the topics, and returns the number of their partitions that have become
    /// under-replicated.
    pub(super) fn shrunken(&self, client: &mut Client) -> Result<usize, ClientError> {
        let metadata = client.metadata(None)?;
        let mut baseline = self.baseline.lock().unwrap_or_else(PoisonError::into_inner);
        let mut count = 0;
        for topic in &metadata.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            self.may_have_applications.fetch_or(self.is_of_application(name), Relaxed);
            if !self.contains(name) {
                continue;
            }
            for partition in &topic.partitions {
                let in_sync = if partition.leader_id.0 < 0 { 0 } else { partition.isr_nodes.len() };
                let replicas = partition.replica_nodes.len();
                let index = partition.partition_index;
                count += usize::from(baseline.has_shrunk(name, index, in_sync, replicas));
            }
        }
        Ok(count)
    }
}

/// Lists the other topics periodically during one load, on a separate connection so that no other
/// reading is delayed.
pub(super) struct Listings {
    topics: Arc<OtherTopics>,
    access: Access,
    /// The brokers to ask. The first is used until it fails. The list is emptied once a login is
    /// refused.
    brokers: Vec<Endpoint>,
    blind: BlindSpots,
    client: Option<Client>,
    due: Instant,
    has_last_succeeded: bool,
}

impl Listings {
    pub(super) fn new(
        topics: Arc<OtherTopics>,
        access: Access,
        brokers: Vec<Endpoint>,
        blind: BlindSpots,
    ) -> Listings {
        let due = Instant::now();
        Listings { topics, access, brokers, blind, client: None, due, has_last_succeeded: false }
    }

    /// Returns the number of newly under-replicated partitions, if a listing was due and succeeded.
    pub(super) fn poll(&mut self) -> Option<usize> {
        let broker = self.brokers.first().filter(|_| self.due <= Instant::now())?;
        let connect = || broker.connect(&self.access, self.topics.timeout);
        let client = self.client.take().map_or_else(connect, Ok);
        let asked = Instant::now();
        let listed = client.and_then(|mut client| Ok((self.topics.shrunken(&mut client)?, client)));
        let took = asked.elapsed();
        let had_succeeded = std::mem::replace(&mut self.has_last_succeeded, listed.is_ok());

        // Skip the usual long interval to confirm a shrunken ISR, or to retry after a first
        // failure.
        let is_urgent = listed.as_ref().map_or(had_succeeded, |(shrunken, _)| *shrunken > 0);
        let interval = if is_urgent { INTERVAL_MIN } else { INTERVAL_MIN.max(TIME_DIVISOR * took) };
        self.due = asked + interval;
        match listed {
            Ok((shrunken, client)) => {
                if interval > REPORTED_INTERVAL_MIN {
                    self.blind.add(BlindSpot::SlowListing { interval_s: interval.as_secs() });
                }
                self.client = Some(client);
                return Some(shrunken);
            }
            // Never repeat a refused login, because that can lock the account.
            Err(ClientError::Login { .. }) => self.brokers.clear(),
            Err(_) => self.brokers.rotate_left(1),
        }
        if !had_succeeded {
            self.blind.add(BlindSpot::UnlistedTopics);
        }
        None
    }
}
