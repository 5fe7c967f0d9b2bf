//! Checks that a run's S3 buckets are writable, and deletes its objects afterwards.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cluster::object_storage::bucket::Bucket;
use crate::cluster::object_storage::service::wait_for;
use crate::cluster::object_storage::tier::TIER;
use crate::cluster::object_storage::{Retries, StoreError};
use crate::config::workload::Workload;
use crate::kafka::types::{BrokerId, BucketUrl, Republish, StorePlace};

/// The objects that a run stores in S3. Dropping this value deletes them.
pub(crate) struct RunObjects {
    url: BucketUrl,
    /// The zones that have a bucket.
    zones: BTreeSet<Option<String>>,
}

impl RunObjects {
    /// Checks that the run's S3 buckets can be used, and returns a handle to its objects there.
    ///
    /// Returns `None` if the run stores no objects, or stores them in local folders, which are
    /// removed with the run's `folder`.
    ///
    /// # Errors
    /// A bucket cannot be used.
    pub(crate) fn of(workload: &Workload, folder: &Path) -> Result<Option<RunObjects>, StoreError> {
        let cluster = &workload.cluster;
        let has_store =
            workload.matrix.replications.iter().any(|replication| replication.has_store());
        let Some(url) = cluster.buckets.as_ref().filter(|_| has_store) else { return Ok(None) };
        let ids = (1..=cluster.brokers).map(|id| BrokerId(id as i32));
        let has_tier = workload.matrix.republishes.contains(&Republish::Optimized);
        let tier = has_tier.then(|| Some(TIER.to_owned()));
        let zones = ids.map(|id| cluster.zones.of(id).map(str::to_owned)).chain(tier);
        let zones: BTreeSet<_> = zones.collect();
        let place = StorePlace::S3(url.clone());
        zones.iter().try_for_each(|zone| {
            wait_for(Bucket::check(&place, zone.as_deref(), Retries::ByClient))
        })?;
        Ok(Some(RunObjects { url: url.of_run(folder), zones }))
    }
}

impl RunObjects {
    /// Deletes the objects. Returns a warning for each bucket where that failed.
    pub(crate) fn clear(&mut self) -> Vec<String> {
        let clear = |zone: Option<String>| {
            let cleared = async {
                let place = StorePlace::S3(self.url.clone());
                Bucket::of_zone(&place, zone.as_deref(), Retries::ByClient)?.clear().await
            };
            let error = wait_for(cleared).err()?;
            let zone = zone.map(|zone| format!(" (zone {zone})")).unwrap_or_default();
            Some(format!("clean-up failed, objects may remain under {}{zone}: {error}", self.url))
        };
        std::mem::take(&mut self.zones).into_iter().filter_map(clear).collect()
    }
}

impl Drop for RunObjects {
    fn drop(&mut self) {
        // Normally `clear` has already run. Objects remain only after a panic, when there is no
        // result to carry the warnings.
        self.clear();
    }
}
