//! Counts the connections that a load opens to each broker, and keeps them within the broker's
//! limit.
//!
//! No Kafka request reveals how many more connections a broker accepts, and a broker at its limit
//! still completes the TCP handshake. Test connections are therefore opened before the load, and
//! each counts only once the broker has answered a request on it.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Remote;
use crate::config::workload::Workload;
use crate::load::client::blocking::ClientError;
use crate::load::client::inspection::Defaults;

/// The number of monitoring connections to each broker. They watch the free space, the broker's
/// pauses, the topic's leaders and the other clients.
///
/// The connection that lists the other topics goes to a single broker, and comes out of that
/// broker's spare connections.
const MONITORING_CONNECTIONS: u32 = 4;
/// The connections with which a share (`--share`) cross-checks an existing topic: one for its reports
/// and one for its reads.
const CROSS_CHECK_CONNECTIONS: u32 = 2;
/// The connections that each additional subscription has for metadata.
const METADATA_PER_SUBSCRIPTION: u32 = 1;
/// The metadata connections of each thread: one for its producers and one for its consumers.
const METADATA_PER_THREAD: u32 = 2;
/// A broker's free connections divided by this number are left to other clients. The value is a
/// convention.
const SPARE_DIVISOR: u32 = 4;
/// The bytes that one consumer connection is planned to fetch per round trip. Kafka's default
/// `socket.send.buffer.bytes` allows 100 KiB, and half of that leaves room to catch up.
const FETCH_BYTES_PER_TRIP: f64 = 51_200.0;
/// The most consumer connections that are opened to one broker.
const FETCH_CONNECTIONS_MAX: u32 = 256;
/// The pause between two counts of free connections. The clients that had to wait during one count
/// are admitted during the pause.
///
/// A limit must show in two counts, because a broker that is briefly paused also leaves connections
/// unanswered.
const RECOUNT_PAUSE: Duration = Duration::from_secs(1);
const COUNTS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ConnectionLimit {
    /// The broker's id.
    pub(crate) broker: i32,
    /// The number of simultaneous new connections on which the broker answered.
    pub(crate) answered: u32,
    /// Whether the limit applies to each client's address, and not to all clients together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_per_address: bool,
}

impl fmt::Display for ConnectionLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} answered only {} new connections", self.broker, self.answered)
    }
}

impl ConnectionLimit {
    /// Returns the connections to a broker that one load generator may use, if `shares` of them
    /// (`--share`) run on different machines.
    pub(super) fn part_for(self, shares: u32, defaults: &Defaults) -> ConnectionLimit {
        let answered = match self.is_per_address {
            // The test connections hit the limit per client address, which each machine has to
            // itself. Only the broker's overall limit, if it is known, must be divided among the
            // load generators.
            true => self.answered.min(defaults.connections_max.unwrap_or(u32::MAX) / shares),
            false => self.answered / shares,
        };
        ConnectionLimit { answered, ..self }
    }

    pub(crate) fn advice(self) -> String {
        if self.answered == 0 {
            return format!(
                "check that broker {} is running, and its max.connections",
                self.broker
            );
        }
        format!("raise max.connections or max.connections.per.ip on broker {}", self.broker)
    }
}

/// The clients of one load. Each has a connection to every broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Clients {
    pub(crate) producers: u32,
    pub(crate) consumers: u32,
    pub(crate) threads: u32,
    /// The connections that each producer opens to a broker (`load.connections`).
    pub(crate) per_producer: u32,
    pub(crate) further_subscriptions: u32,
    /// The connections on which each further subscription fetches (`load.consumers`).
    pub(crate) per_subscription: u32,
    /// Whether this process is a share (`--share`) that cross-checks an existing topic.
    pub(crate) cross_checks: bool,
}

impl Clients {
    pub(crate) fn of(workload: &Workload, consumers: u32) -> Clients {
        let load = &workload.load;
        let draining = if load.backlog_bytes > 0 { load.backlog_subscriptions } else { 0 };
        Clients {
            // Without emulated producers, each thread is one.
            producers: match load.producers {
                0 => load.threads as u32,
                count => count,
            },
            consumers: consumers.max(load.consumers as u32),
            threads: load.threads as u32,
            per_producer: workload
                .cells()
                .iter()
                .map(|cell| cell.connections as u32)
                .max()
                .unwrap_or(1),
            further_subscriptions: (load.subscriptions.saturating_sub(1) + draining) as u32,
            per_subscription: load.consumers as u32,
            cross_checks: false,
        }
    }

    /// Leaves out the consumers for which a broker that leads `partitions` has no partition.
    pub(super) fn for_leader_of(self, partitions: u32) -> Clients {
        Clients {
            consumers: self.consumers.min(partitions),
            per_subscription: self.per_subscription.min(partitions),
            ..self
        }
    }

    /// Returns the most connections that these clients have open to one broker.
    pub(crate) fn connections(self) -> u32 {
        let threads = self.threads.min(self.producers);
        let fetching = self.consumers.next_multiple_of(threads)
            + self.further_subscriptions * (self.per_subscription + METADATA_PER_SUBSCRIPTION);
        self.producers * self.per_producer
            + fetching
            + threads * METADATA_PER_THREAD
            + MONITORING_CONNECTIONS
            + u32::from(self.cross_checks) * CROSS_CHECK_CONNECTIONS
    }

    /// Returns the free connections that a broker needs for these clients, including the reserve
    /// for other clients.
    pub(super) fn room_needed(self) -> u32 {
        self.connections() * SPARE_DIVISOR / (SPARE_DIVISOR - 1)
    }

    /// Reduces the clients as [`Clients::within`] does, and the threads as well.
    ///
    /// Threads need connections too. As many are kept as possible without losing more than a
    /// quarter of the producers or of the consumers.
    pub(super) fn within_threads(
        self,
        limit: ConnectionLimit,
        producers_min: u32,
        threads_min: u32,
    ) -> Option<Clients> {
        let fitted = |threads, least: u32| {
            Clients { threads, ..self }.within(limit, least.max(producers_min).max(threads))
        };
        let most = fitted(threads_min, 1)?;
        let kept = |count: u32| count - count / 4;
        (threads_min..=self.threads)
            .rev()
            .filter_map(|threads| fitted(threads, kept(most.producers)))
            .find(|clients| clients.consumers >= kept(most.consumers))
    }

    /// Reduces the producers and consumers until they fit `limit`. Returns `None` if even
    /// `producers_min` producers and one consumer do not fit.
    pub(super) fn within(mut self, limit: ConnectionLimit, producers_min: u32) -> Option<Clients> {
        while self.room_needed() > limit.answered {
            if self.producers > producers_min && self.producers >= self.consumers {
                self.producers -= 1;
            } else if self.consumers > 1 {
                self.consumers -= 1;
            } else {
                return None;
            }
        }
        Some(self)
    }
}

/// Returns the number of consumer connections that are needed to read `bytes_per_s` from one
/// broker.
pub(super) fn consumers_for(bytes_per_s: f64, round_trip: Duration) -> u32 {
    let least = (bytes_per_s * round_trip.as_secs_f64() / FETCH_BYTES_PER_TRIP).ceil() as u32;
    // Round up to a power of two, so that noise in the measured round trip seldom changes the
    // result.
    least.min(FETCH_CONNECTIONS_MAX).next_power_of_two()
}

/// What the counts of free connections have shown so far.
#[derive(Debug, Default)]
pub(super) struct Room {
    answered: u32,
    limit: Option<ConnectionLimit>,
}

impl Room {
    pub(super) fn limit(&self) -> Option<ConnectionLimit> {
        self.limit
    }

    /// Returns the limit, if a broker has fewer than `wanted` connections free.
    pub(super) fn limit_below(
        &mut self,
        wanted: u32,
        remote: &dyn Remote,
    ) -> Result<Option<ConnectionLimit>, ClientError> {
        if self.limit.is_none() && wanted > self.answered {
            self.limit = confirmed_limit(wanted, remote)?;
            // A broker that answered on no connection may only have been down, so do not remember
            // that as its limit.
            if let Some(absent) = self.limit.take_if(|limit| limit.answered == 0) {
                return Ok(Some(absent));
            }
            self.answered = wanted;
        }
        Ok(self.limit.filter(|limit| limit.answered < wanted))
    }
}

fn confirmed_limit(
    wanted: u32,
    remote: &dyn Remote,
) -> Result<Option<ConnectionLimit>, ClientError> {
    let mut limits: Vec<ConnectionLimit> = Vec::new();
    while limits.len() < COUNTS_MAX && limits.iter().filter(|limit| limit.answered > 0).count() < 2
    {
        let Some(limit) = remote.count_connections(wanted)? else { return Ok(None) };
        limits.push(limit);
        remote.sleep(RECOUNT_PAUSE);
    }
    Ok(limits.into_iter().max_by_key(|limit| limit.answered))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_gets_no_more_consumers_than_it_leads_partitions() {
        let all = Clients {
            producers: 100,
            consumers: 100,
            threads: 1,
            per_producer: 1,
            further_subscriptions: 0,
            per_subscription: 100,
            cross_checks: false,
        };
        assert_eq!((all.room_needed(), all.for_leader_of(34).room_needed()), (274, 186));
        assert_eq!(all.for_leader_of(500), all);
    }

    fn limit(answered: u32) -> ConnectionLimit {
        ConnectionLimit { broker: 1, answered, is_per_address: false }
    }

    #[test]
    fn shares_divide_only_the_limit_on_all_clients() {
        for (is_per_address, connections_max, expected) in
            [(false, None, 7), (true, None, 60), (true, Some(1_000), 60), (true, Some(100), 12)]
        {
            let defaults = Defaults { connections_max, ..Defaults::default() };
            let part = ConnectionLimit { is_per_address, ..limit(60) }.part_for(8, &defaults);
            assert_eq!(part.answered, expected);
        }
    }

    #[test]
    fn only_clients_that_the_user_did_not_ask_for_give_way_to_a_limit() {
        let wanted = Clients {
            producers: 16,
            consumers: 8,
            threads: 1,
            per_producer: 1,
            further_subscriptions: 0,
            per_subscription: 1,
            cross_checks: false,
        };
        let within = |answered, least| {
            let fitted = wanted.within(limit(answered), least)?;
            assert!(answered - fitted.connections() >= answered / 4);
            Some((fitted.producers, fitted.consumers))
        };
        assert_eq!(within(40, 1), Some((16, 8)));
        assert_eq!(within(14, 1), Some((2, 3)));
        assert_eq!(within(32, 16), Some((16, 2)));
        assert_eq!(within(14, 16), None);
        assert_eq!(within(9, 1), None);
        let threaded = |answered, producers_min, threads_min| {
            let fitted = Clients { threads: 4, ..wanted }.within_threads(
                limit(answered),
                producers_min,
                threads_min,
            )?;
            Some((fitted.producers, fitted.threads))
        };
        assert_eq!(threaded(32, 1, 1), Some((8, 3)));
        assert_eq!(threaded(32, 16, 1), Some((16, 1)));
        assert_eq!(threaded(32, 16, 4), None);
        assert_eq!(
            Clients { further_subscriptions: 4, ..wanted }.connections(),
            wanted.connections() + 8
        );
    }

    #[test]
    fn only_a_share_that_cross_checks_gives_up_clients_for_those_connections() {
        for (cross_checks, producers) in [(false, 8), (true, 6)] {
            let wanted = Clients {
                producers: 8,
                consumers: 1,
                threads: 1,
                per_producer: 1,
                further_subscriptions: 0,
                per_subscription: 1,
                cross_checks,
            };
            let fitted = wanted.within(limit(20), 1).unwrap();
            assert_eq!((fitted.producers, fitted.connections()), (producers, 15));
        }
    }
}
