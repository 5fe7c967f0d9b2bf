//! Tells the threads that monitor a running cluster which of a run's successive loads is being sent.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::gauges::LoadGauges;

/// One load on one topic.
#[derive(Debug)]
pub(crate) struct WatchedLoad {
    pub(crate) gauges: Arc<LoadGauges>,
    /// The scheduled rate, or `None` if the load sends as fast as the cluster responds.
    pub(crate) scheduled_per_s: Option<f64>,
    /// The length of the measured period.
    pub(crate) duration: Duration,
}

impl WatchedLoad {
    /// Returns the scheduled records per second, or else the mean rate of acknowledgements so far.
    pub(crate) fn records_per_s(&self) -> f64 {
        self.scheduled_per_s.unwrap_or_else(|| self.gauges.acknowledged_per_s().max(1.0))
    }
}

/// The load that began last. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentLoad(Arc<Mutex<Option<Arc<WatchedLoad>>>>);

impl CurrentLoad {
    pub(crate) fn set(&self, load: WatchedLoad) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(load));
    }

    pub(crate) fn get(&self) -> Option<Arc<WatchedLoad>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
