//! Injects faults into a running broker's requests to buckets.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::sleep;

use super::StoreError;

/// A fault injected into the requests to one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// Every request fails.
    Down,
    /// Every request is delayed by this duration.
    Slow(Duration),
    /// Each request fails with a probability of one half.
    Errors,
}

/// The active fault of each zone's bucket. The key `None` is for brokers without a zone.
#[derive(Debug, Default)]
pub struct BucketFaults(Mutex<BTreeMap<Option<String>, BucketFault>>);

impl BucketFaults {
    /// Sets or clears the fault of the bucket of `zone`.
    pub fn set(&self, zone: Option<&str>, fault: Option<BucketFault>) {
        let mut faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match fault {
            Some(fault) => faults.insert(zone.map(str::to_owned), fault),
            None => faults.remove(&zone.map(str::to_owned)),
        };
    }

    /// Returns the active fault of the bucket of `zone`.
    pub fn of(&self, zone: Option<&str>) -> Option<BucketFault> {
        let faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        faults.get(&zone.map(str::to_owned)).copied()
    }

    /// Applies the active fault, if any, to one request to the bucket of `zone`.
    ///
    /// # Errors
    /// Returns the injected failure.
    pub(super) async fn meet(&self, zone: Option<&str>) -> Result<(), StoreError> {
        let failed = |why: &str| Err(StoreError::Failed(format!("{why} (injected)")));
        match self.of(zone) {
            Some(BucketFault::Down) => failed("the bucket is down"),
            Some(BucketFault::Errors) if rand::random_bool(0.5) => {
                failed("the request to the bucket failed")
            }
            Some(BucketFault::Slow(by)) => {
                sleep(by).await;
                Ok(())
            }
            Some(BucketFault::Errors) | None => Ok(()),
        }
    }
}
