//! Runs a cell's additional consumers (subscriptions): those that follow the end of the log, and
//! those that drain a backlog after it was evicted from the page cache.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use crate::analysis::results::readers::{Drain, ReadersMeasured};
use crate::cluster::storage::JOURNAL_DIRECTORY;
use crate::config::workload::Load;
use crate::harness::deployment::System;
use crate::harness::machine::process::read_bytes;
use crate::harness::machine::{drop_cached, write_back};
use crate::harness::runner::inject::LoadOutcome;
use crate::harness::runner::run::RunError;
use crate::kafka::types::{Acks, MonotonicTime};
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::subscriber::{Received, Shared, subscribe};
use crate::load::driver::tap::Tap;
use crate::runtime::measure::{clock, threads};

const POLL: Duration = Duration::from_millis(10);
/// The number of times that the backlog is evicted from the page cache. The second pass evicts the
/// records that were produced while the first waited for write-back.
const EVICTION_PASSES: usize = 2;

pub(crate) struct Subscribers<'a> {
    load: &'a Load,
    shared: Shared<'a>,
    /// The process id and the data directory of each broker on this host.
    brokers: Vec<(u32, PathBuf)>,
}

/// Tells the subscriber threads to stop when it is dropped, so that their scope also ends after an
/// error or a panic.
struct EndOnDrop<'a>(&'a OnceLock<(u64, MonotonicTime)>);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.get_or_init(|| (0, MonotonicTime::ZERO));
    }
}

impl<'a> Subscribers<'a> {
    pub(crate) fn new(load: &'a Load, spec: &'a CellSpec, tap: &'a Tap, system: &System) -> Self {
        let shared = Shared {
            bootstrap: system.bootstrap(),
            spec,
            tap,
            topic: Arc::default(),
            pace: load.backlog_pace,
            behind: load.backlog_subscriptions.into(),
            end: OnceLock::new(),
        };
        let brokers = system.seen().into_iter().flat_map(|cluster| {
            cluster
                .brokers()
                .iter()
                .filter_map(|broker| Some((broker.pid()?, cluster.data_dir(broker.id))))
        });
        Subscribers { load, shared, brokers: brokers.collect() }
    }

    /// Makes the subscribers start after the records that earlier cells wrote to `topic`.
    pub(crate) fn on(mut self, topic: &Arc<StandingTopic>) -> Self {
        self.shared.topic = Arc::clone(topic);
        self
    }

    /// Runs the additional consumers while `drive` runs the cell's load, and adds their
    /// measurements to the load's outcome. The load generator must publish its progress to
    /// `shared.tap`, from which these consumers read it.
    pub(crate) fn beside(
        &self,
        drive: impl FnOnce() -> Result<LoadOutcome, RunError>,
    ) -> Result<LoadOutcome, RunError> {
        let Subscribers { load, shared, .. } = self;
        let has_backlog = load.backlog_bytes > 0;
        thread::scope(|scope| {
            let _end = EndOnDrop(&shared.end);
            let start = |numbers: Range<usize>, has_backlog: bool| {
                let one = |number| {
                    threads::start_in(scope, "subscriber", move || {
                        subscribe(shared, number, has_backlog)
                    })
                };
                numbers.map(one).collect::<Result<Vec<_>, _>>().map_err(RunError::Thread)
            };
            // The first subscription is the load generator's own consumer, so it needs no thread
            // here.
            let further = load.subscriptions.saturating_sub(1);
            let all = further + if has_backlog { load.backlog_subscriptions } else { 0 };
            shared.tap.expect_subscribers(all);
            let tailing = start(0..further, false)?;
            let draining = start(further..all, true)?;
            let drain = has_backlog.then(|| threads::start_in(scope, "backlog", || self.drain()));
            let drain = drain.transpose().map_err(RunError::Thread)?;

            let mut driven = drive()?;
            let expected_records = match shared.spec.acks {
                Acks::None => driven.outcome.counts.records_sent,
                Acks::Leader | Acks::All => {
                    driven.outcome.counts.records_acknowledged
                        - driven.load.consumer.records_for_other_readers
                }
            };
            let awaited = if driven.outcome.interrupted { 0 } else { expected_records };
            shared.end.get_or_init(|| (awaited, clock::now().plus(shared.spec.drain_timeout)));

            let tailing = tailing.into_iter().map(join).collect::<Result<Vec<_>, _>>()?;
            let draining = draining.into_iter().map(join).collect::<Result<Vec<_>, _>>()?;
            let collected = shared.tap.take();
            driven.readers = ReadersMeasured {
                expected_records,
                subscriptions: tailing.into_iter().map(|received| received.latency).collect(),
                drain: drain.and_then(join).map(|drain| with_counts(drain, &draining)),
                drain_impact: collected.backlog,
                periods: collected.periods,
                ..driven.readers
            };
            Ok(driven)
        })
    }

    /// Waits until the backlog has been produced, evicts it from the page cache, and times how long
    /// the subscribers take to catch up. Returns `None` if the load ended before they could begin.
    fn drain(&self) -> Option<Drain> {
        let Shared { spec, tap, .. } = &self.shared;
        let records = self.load.backlog_bytes.div_ceil(spec.record_bytes as u64);
        self.wait_for(|| (tap.produced_records() >= records).then_some(()))?;
        let evicted_from = *tap.evicted_from.get_or_init(clock::now);
        (0..EVICTION_PASSES).for_each(|_| self.evict());
        if self.shared.end.get().is_some() {
            return None;
        }
        let read_before = self.disk_read_bytes();
        let from = *tap.drained_from.get_or_init(clock::now);
        let until = self.wait_for(|| tap.drained_until.get().copied());
        let read = self.disk_read_bytes().zip(read_before);
        Some(Drain {
            at_s: from.since(tap.measured_from()).as_secs_f64(),
            eviction_s: from.since(evicted_from).as_secs_f64(),
            took_s: until.unwrap_or_else(clock::now).since(from).as_secs_f64(),
            caught_up: until.is_some(),
            disk_read_bytes: read.and_then(|(now, before)| now.checked_sub(before)),
            ..Drain::default()
        })
    }

    fn wait_for<T>(&self, found: impl Fn() -> Option<T>) -> Option<T> {
        while found().is_none() && self.shared.end.get().is_none() {
            thread::sleep(POLL);
        }
        found()
    }

    /// Drops the topic's files and the journals from the page cache. Errors are ignored, since the
    /// result then shows that the backlog was not read from disk.
    fn evict(&self) {
        let prefix = format!("{}-", self.shared.spec.topic);
        for (_, data_dir) in &self.brokers {
            let _ = write_back(data_dir);
            let _ = drop_cached(&data_dir.join(JOURNAL_DIRECTORY));
            for entry in fs::read_dir(data_dir).into_iter().flatten().flatten() {
                if entry.file_name().to_string_lossy().starts_with(&prefix) {
                    let _ = drop_cached(&entry.path());
                }
            }
        }
    }

    fn disk_read_bytes(&self) -> Option<u64> {
        let sum: Option<u64> = self.brokers.iter().map(|(pid, _)| read_bytes(*pid)).sum();
        sum.filter(|_| !self.brokers.is_empty())
    }
}

fn with_counts(drain: Drain, received: &[Received]) -> Drain {
    Drain {
        backlog_bytes: received
            .iter()
            .map(|subscriber| subscriber.backlog_bytes)
            .max()
            .unwrap_or(0),
        drained_bytes: received.iter().map(|subscriber| subscriber.drained_bytes).sum(),
        consumed_records: received.iter().map(|subscriber| subscriber.latency.count()).sum(),
        expired_records: received.iter().map(|subscriber| subscriber.expired_records).sum(),
        ..drain
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
