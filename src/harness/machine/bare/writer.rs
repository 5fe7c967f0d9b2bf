//! Measures the write latency of a fixed-rate load without brokers. Each replica is a thread that
//! appends the records that are due, and syncs them.
//!
//! A record's latency runs from its scheduled time until every replica has stored it. All replicas
//! sync at the same instant, whereas brokers' syncs are spread in time. The result is therefore a
//! reference for an `acks=all` write, and not a component of its latency.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use serde::{Deserialize, Serialize};

use crate::harness::machine::probes::pattern::{Pattern, PatternFile};
use crate::kafka::types::{DurabilityMode, MonotonicTime, Preparation};
use crate::runtime::engine::affinity;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::{clock, threads};

const BLOCK_BYTES: u64 = 4096;
const WRITE_BYTES_MAX: u64 = 2 << 20;
/// The time allowed for the threads to start.
const THREAD_START_TIME: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct BareLoad {
    #[serde(with = "by_name")]
    pub(crate) mode: DurabilityMode,
    /// The number of writer threads for each replica. They divide the rate equally.
    pub(crate) shards: u32,
    pub(crate) records_per_s: u32,
    pub(crate) record_bytes: u64,
    /// How long a write is delayed after its oldest record is due, so that more records can join
    /// it.
    pub(crate) linger: Duration,
    pub(crate) warmup: Duration,
    pub(crate) duration: Duration,
}

/// A completed write, as the number of records stored so far and the nanoseconds since the start.
type Commit = (u64, u64);

/// The completed writes of one replica, with one list for each of its writer threads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaWrites(Vec<Vec<Commit>>);

impl BareLoad {
    /// Runs the load with one replica in each of `folders`, and returns the replicas' writes. The
    /// files are not removed.
    pub(crate) fn run(&self, folders: &[PathBuf]) -> io::Result<Vec<ReplicaWrites>> {
        let all = folders.iter().flat_map(|folder| (0..self.shards).map(move |_| folder));
        let files: Vec<PatternFile> =
            all.map(|folder| self.create(folder)).collect::<Result<_, _>>()?;
        let start = clock::now().plus(THREAD_START_TIME);
        let commits = thread::scope(|scope| {
            let write = |file| {
                threads::start_in(scope, "bare writer", move || {
                    affinity::spread_if_isolated();
                    self.write(file, start)
                })
            };
            let writers = files.into_iter().map(write).collect::<io::Result<Vec<_>>>()?;
            let joined = writers.into_iter().map(|writer| writer.join());
            joined
                .map(|outcome| outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect::<io::Result<Vec<_>>>()
        })?;
        Ok(commits
            .chunks(self.shards as usize)
            .map(|shards| ReplicaWrites(shards.to_vec()))
            .collect())
    }

    /// Computes the records' latencies from the writes of all `replicas`. The replicas may have run
    /// on different hosts, since each one's times are relative to its own start.
    pub(crate) fn latency(&self, replicas: &[ReplicaWrites]) -> LatencyHistogram {
        let mut latency = LatencyHistogram::new();
        for shard in 0..self.shards as usize {
            let writers =
                replicas.iter().filter_map(|replica| replica.0.get(shard).map(Vec::as_slice));
            self.record(&writers.into_iter().collect::<Vec<_>>(), &mut latency);
        }
        latency
    }

    fn per_writer_s(&self) -> f64 {
        f64::from(self.records_per_s) / f64::from(self.shards)
    }

    /// How many of a writer's records are due within `time` of the start.
    fn due_within(&self, time: Duration) -> u64 {
        (time.as_secs_f64() * self.per_writer_s()) as u64 + 1
    }

    fn due(&self, start: MonotonicTime, record: u64) -> MonotonicTime {
        start.plus(Duration::from_secs_f64(record as f64 / self.per_writer_s()))
    }

    fn create(&self, folder: &Path) -> io::Result<PatternFile> {
        let length = self.warmup + self.duration;
        let records = self.due_within(length);
        let writes = records.min(length.div_duration_f64(self.linger) as u64);
        let bytes = records * self.record_bytes + writes * BLOCK_BYTES;
        let write_bytes = bytes.next_multiple_of(BLOCK_BYTES).min(WRITE_BYTES_MAX);
        PatternFile::create(Pattern {
            path: folder.join(uuid::Uuid::new_v4().to_string()),
            mode: self.mode,
            preparation: Preparation::default_for(self.mode),
            write_bytes: write_bytes as usize,
            file_bytes: bytes.next_multiple_of(write_bytes),
        })
    }

    fn write(&self, mut file: PatternFile, start: MonotonicTime) -> io::Result<Vec<Commit>> {
        // Ignore a failure to get precise timers. The load generator's would then be equally
        // imprecise, so the comparison stays fair.
        let _ = clock::use_finest_timers();
        let all = self.due_within(self.warmup + self.duration);
        let block_bytes = if self.mode.is_direct() { BLOCK_BYTES } else { 1 };
        let (mut commits, mut stored) = (Vec::new(), 0);
        while stored < all {
            thread::sleep(self.due(start, stored).plus(self.linger).since(clock::now()));
            let due = self.due_within(clock::now().since(start)).clamp(stored + 1, all);
            file.append(((due - stored) * self.record_bytes).next_multiple_of(block_bytes))?;
            stored = due;
            commits.push((stored, clock::now().since(start).as_nanos() as u64));
        }
        Ok(commits)
    }

    /// Adds the latency of each record after the warm-up to `into`. A record is complete when the
    /// slowest replica has committed it.
    fn record(&self, replicas: &[&[Commit]], into: &mut LatencyHistogram) {
        let mut from = self.due_within(self.warmup) - 1;
        loop {
            let next = |commits: &&[Commit]| {
                commits.get(commits.partition_point(|(stored, _)| *stored <= from)).copied()
            };
            let Some(next) = replicas.iter().map(next).collect::<Option<Vec<Commit>>>() else {
                return;
            };
            let all = next.into_iter().reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
            let Some((until, at)) = all else { return };
            let dues = (from..until).map(|record| (self.due(MonotonicTime::ZERO, record), 1));
            into.record_batch(dues, MonotonicTime(at));
            from = until;
        }
    }
}

/// Serialises a durability mode by its name. Only the modes that have no parameters can be read
/// back.
pub(crate) mod by_name {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::kafka::types::DurabilityMode::{
        self, Direct, DirectDsync, DirectFsync, Fsync, PageCache,
    };

    pub(crate) fn serialize<S: Serializer>(
        mode: &DurabilityMode,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(mode.name())
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(
        from: D,
    ) -> Result<DurabilityMode, D::Error> {
        let name = String::deserialize(from)?;
        let mut modes = [PageCache, Fsync, Direct, DirectFsync, DirectDsync].into_iter();
        modes
            .find(|mode| mode.name() == name)
            .ok_or_else(|| D::Error::custom("not a bare writer's mode"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: BareLoad = BareLoad {
        mode: DurabilityMode::Fsync,
        shards: 1,
        records_per_s: 1_000,
        record_bytes: 100,
        linger: Duration::ZERO,
        warmup: Duration::from_micros(1_500),
        duration: Duration::from_millis(20),
    };

    #[test]
    fn a_record_waits_from_its_due_time_for_the_slowest_replica() {
        let at = |ms: u64| ms * 1_000_000;
        let replicas = [vec![(2, at(2)), (4, at(9))], vec![(3, at(5)), (4, at(6))]];
        let latency = LOAD.latency(&replicas.map(|commits| ReplicaWrites(vec![commits])));
        let ms: Vec<_> = latency.buckets().iter().map(|(ns, _)| ns / 1_000_000).collect();
        assert_eq!(ms, [4, 6, 7]);
    }

    #[test]
    fn every_replica_gets_every_record() {
        let root = tempfile::tempdir().expect("a folder");
        let load = BareLoad { mode: DurabilityMode::PageCache, shards: 2, ..LOAD };
        let latency = load.latency(&load.run(&vec![root.path().to_owned(); 3]).expect("room"));
        let files = std::fs::read_dir(root.path()).expect("files").flatten();
        let sizes: Vec<_> = files.map(|file| file.metadata().expect("a file").len()).collect();
        assert_eq!((latency.count(), sizes), (22, vec![1_100; 6]));
    }
}
