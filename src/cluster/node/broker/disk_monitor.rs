//! Detects a hung disk: passes the completion counters of a broker's device to `DiskWatch`, and
//! formats the log line for a hang.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::node::logging;
use crate::cluster::storage::DiskFaults;
use crate::cluster::storage::activity::DiskActivity;
use crate::cluster::storage::watch::{DiskWatch, Hang, LAG_LIMITS_MAX};
use crate::config::node::BrokerConfig;
use crate::runtime::measure::block_device::completions::CompletionCounters;
use crate::runtime::measure::storage::DISK_HUNG;

pub(super) struct DiskMonitor {
    watch: DiskWatch,
    lag_limit: Duration,
    activity: Arc<DiskActivity>,
    device: Option<CompletionCounters>,
    faults: Option<Arc<DiskFaults>>,
    /// The I/O completion counter that is reported while a slow disk is emulated. Each poll of the
    /// counters increments it, so that the slow disk always shows progress and is not taken for
    /// hung.
    emulated_completions: u64,
}

impl DiskMonitor {
    /// Creates a monitor. The device is looked up here, because a path cannot be resolved once
    /// its disk hangs.
    pub(super) fn new(
        config: &BrokerConfig,
        activity: Arc<DiskActivity>,
        faults: Option<Arc<DiskFaults>>,
    ) -> DiskMonitor {
        let device = counters_of(&config.data_dir);
        let lag_limit = config.replica_lag_time_max;
        let watch = DiskWatch::new(lag_limit);
        DiskMonitor { watch, lag_limit, activity, device, faults, emulated_completions: 0 }
    }

    /// Reads the device's counters and returns the kind of hang, if the disk is hung. See
    /// [`DiskWatch::observe`].
    pub(super) fn observe(&mut self, pause: Duration) -> Option<Hang> {
        let completions = self.completions();
        self.watch.observe(&self.activity, completions, pause)
    }

    /// Returns the device's completion counters. While a hang or a slow disk is emulated, the
    /// counters are emulated too, because the real device does not show the fault.
    fn completions(&mut self) -> Option<u64> {
        match &self.faults {
            Some(faults) if faults.is_hung() => None,
            Some(faults) if faults.sync_delay().is_some() || faults.is_throttled() => {
                self.emulated_completions += 1;
                Some(self.emulated_completions)
            }
            _ => self.device.as_ref().and_then(CompletionCounters::read),
        }
    }

    /// Returns the log line for the beginning of a hang.
    pub(super) fn describe(&self, hang: Hang) -> String {
        let limit = self.lag_limit;
        let evidence = match hang {
            Hang::NoProgress => {
                format!("{limit:?} (replica.lag_time_max), in which the disk completed nothing")
            }
            Hang::Overdue => format!("{LAG_LIMITS_MAX} times {limit:?} (replica.lag_time_max)"),
        };
        format!(
            "{DISK_HUNG}: acknowledgements have waited for a write or sync for {evidence}; the \
             broker sends no heartbeats until it completes, so that other replicas take over"
        )
    }
}

fn counters_of(directory: &Path) -> Option<CompletionCounters> {
    let counters = CompletionCounters::of(directory);
    if counters.as_ref().and_then(CompletionCounters::read).is_none() {
        logging::info(format_args!(
            "{}: no device counters can be read, so only this broker's own syncs and direct \
             writes show whether the disk makes progress",
            directory.display()
        ));
    }
    counters
}
