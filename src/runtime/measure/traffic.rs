//! Counts the messages between the processes of a cluster, by purpose and by the zone at the other
//! end.
//!
//! Sizes are whole frames including their length prefix, without TCP and IP headers. Each exchange
//! is counted once: by the broker that receives the request or, for a request to a controller, by
//! the broker that sends it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use super::store_health::StoreHealth;
use crate::kafka::types::{Exchange, Purpose, Volume};

/// Traffic counters for one remote zone.
#[derive(Debug, Default)]
pub struct WithZone([[Counter; 2]; Purpose::ALL.len()]);

#[derive(Debug, Default)]
struct Counter {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl Counter {
    fn add(&self, bytes: usize) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn volume(&self) -> Volume {
        let [messages, bytes] =
            [&self.messages, &self.bytes].map(|counter| counter.load(Ordering::Relaxed));
        Volume { messages, bytes }
    }
}

impl WithZone {
    /// Counts a message of `bytes` bytes received from this zone.
    pub fn received(&self, purpose: Purpose, bytes: usize) {
        self.0[purpose as usize][0].add(bytes);
    }

    /// Counts a message of `bytes` bytes sent to this zone.
    pub fn sent(&self, purpose: Purpose, bytes: usize) {
        self.0[purpose as usize][1].add(bytes);
    }
}

/// A broker's traffic counters since it started, shared by all its event-loop threads.
#[derive(Debug, Default)]
pub struct Traffic {
    zones: Mutex<BTreeMap<Option<String>, Arc<WithZone>>>,
    pub(crate) store: StoreHealth,
}

impl Traffic {
    /// The counters for `zone`. `None` is for peers that name no zone, such as clients and
    /// controllers.
    pub fn with(&self, zone: Option<&str>) -> Arc<WithZone> {
        let mut zones = self.zones.lock().unwrap_or_else(PoisonError::into_inner);
        zones.entry(zone.map(str::to_owned)).or_default().clone()
    }

    /// Returns everything that was exchanged, by zone and purpose. Combinations without traffic are
    /// left out.
    pub fn exchanges(&self) -> Vec<Exchange> {
        let zones = self.zones.lock().unwrap_or_else(PoisonError::into_inner);
        let mut exchanges = Vec::new();
        for (zone, counted) in &*zones {
            for (purpose, counters) in Purpose::ALL.into_iter().zip(&counted.0) {
                let [received, sent] = counters.each_ref().map(Counter::volume);
                if received.messages + sent.messages > 0 {
                    exchanges.push(Exchange { zone: zone.clone(), purpose, received, sent });
                }
            }
        }
        exchanges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_told_by_zone_and_purpose_and_what_did_not_flow_is_not() {
        let traffic = Traffic::default();
        traffic.with(Some("b")).sent(Purpose::Replication, 700);
        traffic.with(Some("b")).sent(Purpose::Replication, 70);
        traffic.with(Some("b")).received(Purpose::Replication, 7);
        traffic.with(None).received(Purpose::Produce, 500);
        let volume = |messages, bytes| Volume { messages, bytes };
        let exchange = |zone: Option<&str>, purpose, received, sent| Exchange {
            zone: zone.map(str::to_owned),
            purpose,
            received,
            sent,
        };
        let expected = [
            exchange(None, Purpose::Produce, volume(1, 500), volume(0, 0)),
            exchange(Some("b"), Purpose::Replication, volume(1, 7), volume(2, 770)),
        ];
        assert_eq!(traffic.exchanges(), expected);
    }
}
