//! Waits after a load until its records are on disk, and reports how the write-back went.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use super::BlockRun;
use crate::config::cells::Cell;
use crate::harness::deployment::hosts::prefix;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::log_sync::LogSync;
use crate::harness::machine::samplers::dirty;
use crate::harness::runner::run::RunError;
use crate::kafka::types::{DurabilityMode, MonotonicTime};
use crate::runtime::measure::clock;
use crate::runtime::measure::write_back::{FinalSync, LogWriteBack};

/// The pause between two samples is the time waited so far divided by this number, so that the
/// length of the wait is measured to within 2 %.
const READINGS_PER_WAIT: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const FIRST_NOTICE: Duration = Duration::from_secs(3);
const NOTICE_INTERVAL: Duration = Duration::from_secs(20);

impl BlockRun<'_, '_> {
    /// Returns the write-back state of the brokers' logs after a cell that is measured in one long
    /// run (`Method::cutoff`), and an empty state otherwise. In the page-cache mode, first syncs
    /// the logs, and also returns the period that the sync took.
    pub(super) fn finish_write_back(
        &self,
        cell: &Cell,
    ) -> Result<(LogWriteBack, Option<Range<MonotonicTime>>), RunError> {
        let Some(cluster) = self.method().cutoff.and(self.system.seen()) else {
            return Ok(Default::default());
        };
        let folders: Vec<_> =
            cluster.brokers().iter().map(|broker| cluster.data_dir(broker.id)).collect();
        let hosts = self.run.deployment.hosts();
        if cell.durability != DurabilityMode::PageCache {
            let is_counted = hosts.is_none() && cell.durability == DurabilityMode::Fsync;
            let unsynced_bytes = is_counted.then(|| dirty::of_segments(&folders));
            return Ok((LogWriteBack { unsynced_bytes, ..LogWriteBack::default() }, None));
        }
        let began = clock::now();
        let logs = if let Some(hosts) = hosts {
            // Ignore errors. A host that fails to start the sync has no progress to report, and is
            // recorded as unknown below.
            hosts.each::<()>(&HostRequest::SyncLogs { prefix: prefix(cluster.folder()) });
            let poll = |is_last| hosts.each::<LogWriteBack>(&HostRequest::SyncedLogs { is_last });
            self.await_drives(&mut || merged(poll(false).into_iter().flatten()));
            let unknown =
                LogWriteBack { drives: vec![FinalSync::default()], ..LogWriteBack::default() };
            merged(poll(true).into_iter().map(|host| host.unwrap_or_else(|| unknown.clone())))
        } else {
            let mut sync = LogSync::start(folders).map_err(RunError::Thread)?;
            self.await_drives(&mut || sync.poll())
        };
        Ok((logs, Some(began..clock::now())))
    }

    /// Calls `poll` until every disk has finished its write-back or the run is stopped, and returns
    /// the last state.
    fn await_drives(&self, poll: &mut dyn FnMut() -> LogWriteBack) -> LogWriteBack {
        let began = Instant::now();
        let mut notice_at = FIRST_NOTICE;
        loop {
            let polled = Instant::now();
            let logs = poll();
            if logs.drives.iter().all(|drive| drive.has_ended) || self.run.is_stopped() {
                return logs;
            }
            if began.elapsed() >= notice_at {
                notice_at += NOTICE_INTERVAL;
                (self.run.say)(&notice(&logs));
            }
            // Pause for four times as long as the poll took if that is longer, up to `PAUSE_MAX`,
            // because sampling many files uses CPU time that the write-back needs.
            let pause = (began.elapsed() / READINGS_PER_WAIT).max(4 * polled.elapsed());
            thread::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
}

fn merged(hosts: impl Iterator<Item = LogWriteBack>) -> LogWriteBack {
    let mut all = LogWriteBack::default();
    for host in hosts {
        all.drives.extend(host.drives);
        all.error = all.error.or(host.error);
    }
    all
}

fn notice(logs: &LogWriteBack) -> String {
    let left: u64 = logs.drives.iter().filter_map(|drive| Some(drive.dirty_bytes.last()?.1)).sum();
    let amount =
        if left > 0 { format!(" ({} MB left)", left.div_ceil(1_000_000)) } else { String::new() };
    format!("waiting for the page cache's write-back{amount}; Ctrl-C keeps the results so far")
}
