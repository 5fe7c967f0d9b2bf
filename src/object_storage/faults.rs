//! Faults of buckets on demand: what a broker's requests meet, switched while it runs.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::sleep;

use super::StoreError;

/// What goes wrong with a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// No request gets there.
    Down,
    /// Every request takes so much longer.
    Slow(Duration),
    /// Every other request fails, by chance.
    Errors,
}

/// By zone; nothing is the bucket of brokers without one.
#[derive(Debug, Default)]
pub struct BucketFaults(Mutex<BTreeMap<Option<String>, BucketFault>>);

impl BucketFaults {
    /// From now on this goes wrong with the bucket of `zone`, or nothing.
    pub fn set(&self, zone: Option<&str>, fault: Option<BucketFault>) {
        let mut faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match fault {
            Some(fault) => faults.insert(zone.map(str::to_owned), fault),
            None => faults.remove(&zone.map(str::to_owned)),
        };
    }

    /// What goes wrong with the bucket of `zone`.
    pub fn of(&self, zone: Option<&str>) -> Option<BucketFault> {
        let faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        faults.get(&zone.map(str::to_owned)).copied()
    }

    /// A request is on its way to the bucket of `zone`.
    ///
    /// # Errors
    /// It does not get there.
    pub(super) async fn meet(&self, zone: Option<&str>) -> Result<(), StoreError> {
        let failed = |why: &str| Err(StoreError::Failed(format!("{why} (injected)")));
        match self.of(zone) {
            Some(BucketFault::Down) => failed("the bucket is down"),
            Some(BucketFault::Errors) if rand::random_bool(0.5) => failed("the bucket fails"),
            Some(BucketFault::Slow(by)) => {
                sleep(by).await;
                Ok(())
            }
            Some(BucketFault::Errors) | None => Ok(()),
        }
    }
}
