//! Estimates the disk space that a workload needs, and chooses a retention limit for one that needs
//! too much.

use super::cells::{Block, Cell, UNPACED_BYTES_PER_S};
use super::storage::{JOURNAL_FILE_BYTES, JOURNAL_OVERHEAD_BYTES, StorageConfig};
use super::workload::{Cluster, Pacing, Workload};
use crate::kafka::types::{LogLayout, Preparation, SystemKind};

/// The bytes of batch header and framing per record, assuming that every record is its own batch.
const RECORD_OVERHEAD_BYTES: u64 = 80;
/// The file system block size in bytes, to a multiple of which a log's writes may be padded. It is
/// the default of ext4, XFS and btrfs.
const BLOCK_BYTES: u64 = 4096;
/// The bytes that a replica's directory and small files take.
const REPLICA_BYTES: u64 = 16 << 10;
/// The fewest bytes that fallocate reserves for a log.
const RESERVED_BYTES_MIN: u64 = 1 << 20;
/// The seconds for which a segment is assumed to outlive the retention limit.
const DELETION_DELAY_S: u64 = 2;
/// The most bytes that a shard's journal takes beyond those that were written to it.
const JOURNAL_AHEAD_BYTES: u64 = 3 * JOURNAL_FILE_BYTES;

impl Workload {
    /// Returns the bytes that the data directory must have free for the block (the cells that share
    /// one cluster) that needs most.
    ///
    /// This includes all replicas, and the space allocated ahead of them and of any journals. A
    /// `closed` or `max` load counts as [`UNPACED_BYTES_PER_S`] for each load generator thread or
    /// device, whichever are more. A cell whose saturation rate is not known yet counts as no load,
    /// so space must be checked again before each probe and once its rate is known.
    pub fn planned_bytes(&self) -> u64 {
        self.blocks().iter().map(|block| self.block_bytes(block)).max().unwrap_or(0)
    }

    /// Returns [`Workload::planned_bytes`], or the space for a search for the saturation rate if
    /// that is more.
    pub(crate) fn required_bytes(&self) -> u64 {
        let cells = self.cells();
        let searched = cells.iter().filter(|cell| matches!(cell.pacing, Pacing::Share { .. }));
        searched
            .map(|cell| self.planned_cell_bytes(&Cell { pacing: Pacing::Max, ..*cell }))
            .fold(self.planned_bytes(), u64::max)
    }

    /// Returns the bytes that `cell` contributes to [`Workload::planned_bytes`].
    pub fn planned_cell_bytes(&self, cell: &Cell) -> u64 {
        let replicas = self.cluster.replication_factor as u64;
        let logs = replicas * u64::from(cell.partitions);
        let directories = (self.cluster.more_data_dirs.len() as u64 + 1).min(replicas);
        let unpaced = UNPACED_BYTES_PER_S * directories.max(self.load.threads as u64);
        let per_second = match cell.pacing.rate_per_s() {
            Some(rate_per_s) => {
                let record_bytes = cell.record_bytes as u64 + RECORD_OVERHEAD_BYTES;
                let records = rate_per_s.saturating_mul(record_bytes).saturating_mul(replicas);
                let padding = self.padding_per_s(cell, rate_per_s).saturating_mul(replicas);
                // Add padding only up to the write rate that is assumed at maximum throughput,
                // because on a busy disk writes grow and need less of it.
                records.saturating_add(padding).min(unpaced).max(records)
            }
            None if matches!(cell.pacing, Pacing::Share { .. }) => 0,
            None => unpaced,
        };
        let time_ns = (self.load.warmup + self.load.duration).as_nanos();
        let written = u128::from(per_second).saturating_mul(time_ns) / 1_000_000_000;
        let mut written = u64::try_from(written).unwrap_or(u64::MAX);
        if self.load.write_bytes_max > 0 && self.load.warmup.is_zero() {
            // The limit counts neither the records' framing nor the last requests.
            written = written.min(2 * self.load.write_bytes_max);
        }
        let segments = self.cluster.segment_bytes * logs;
        let retained = self.cluster.retention_bytes.map_or(u64::MAX, |limit| {
            sum([
                limit.saturating_mul(logs),
                2 * segments,
                per_second.saturating_mul(DELETION_DELAY_S),
            ])
        });
        let retained = self.with_expired_bytes(cell, retained);
        let ahead = match self.storage_method(cell).1 {
            Preparation::ZeroFill => 2 * segments,
            Preparation::Fallocate | Preparation::Recycle
                if cell.durability.is_synced() || cell.durability.is_direct() =>
            {
                written.min(segments).max(RESERVED_BYTES_MIN * logs)
            }
            // Logs in the page cache reserve only what the disk can spare.
            _ => REPLICA_BYTES * logs,
        };
        written.min(retained).saturating_add(ahead)
    }

    /// Returns the space that the logs of `cell` take while they retain `bytes`. A journal frees whole
    /// files, so it also holds expired batches: up to half as many bytes, and a fixed amount for each
    /// shard.
    pub(crate) fn with_expired_bytes(&self, cell: &Cell, bytes: u64) -> u64 {
        if self.storage_method(cell).0 != LogLayout::Journal {
            return bytes;
        }
        let shards = (self.cluster.brokers * cell.cluster.shards) as u64;
        sum([bytes, bytes / 2, shards * (JOURNAL_OVERHEAD_BYTES - JOURNAL_AHEAD_BYTES)])
    }

    /// Returns the bytes of padding per second that one replica of each partition writes, assuming
    /// that every batch is written and synced on its own.
    fn padding_per_s(&self, cell: &Cell, rate_per_s: u64) -> u64 {
        let (layout, preparation) = self.storage_method(cell);
        let is_direct = cell.durability.is_direct() && cell.system != SystemKind::Kafka;
        // Only direct writes, recycled files and journals are padded.
        if !(is_direct || preparation == Preparation::Recycle || layout == LogLayout::Journal) {
            return 0;
        }
        // A batch is sent when it has lingered or is full, and may take the batches of all other
        // partitions along.
        let record_bytes = cell.record_bytes + RECORD_OVERHEAD_BYTES as usize;
        let full = rate_per_s as f64 / (self.load.batch_bytes / record_bytes).max(1) as f64;
        let sends = 1.0 / self.load.linger.as_secs_f64() + full;
        let batches = (sends * f64::from(cell.partitions)) as u64;
        batches.min(rate_per_s).saturating_mul(BLOCK_BYTES)
    }

    /// Returns the log layout and the way of allocating segment files that `cell` runs with.
    pub(crate) fn storage_method(&self, cell: &Cell) -> (LogLayout, Preparation) {
        if cell.system == SystemKind::Kafka {
            return (LogLayout::Segments, Preparation::Growing);
        }
        let storage = StorageConfig::of(&self.cluster_of(cell), cell.cluster.log_layout);
        (storage.layout.under(cell.durability), storage.segment_preparation(cell.durability))
    }

    /// Returns the bytes that the journals of all the run's clusters allocate ahead of the load.
    pub(crate) fn planned_journal_bytes(&self) -> u64 {
        self.whole_run(|block| self.journal_ahead_bytes(block))
    }

    /// Returns the largest retention limit, in bytes and a multiple of the segment size, with which
    /// all clusters of the run together stay within `budget_bytes`. If none does, returns one
    /// segment.
    pub(crate) fn retention_within(&self, budget_bytes: u64) -> u64 {
        let segment_bytes = self.cluster.segment_bytes;
        let mut trial = self.clone();
        // A preset's journal is not counted, so that every preset gets the same limit.
        trial.cluster.is_log_layout_set = true;
        let limits: Vec<u64> =
            (1..=budget_bytes / segment_bytes).map(|n| n * segment_bytes).collect();
        let fitting = limits.partition_point(|limit| {
            trial.cluster.retention_bytes = Some(*limit);
            trial.whole_run(|block| trial.block_bytes(block)).max(trial.required_bytes())
                <= budget_bytes
        });
        fitting.max(1) as u64 * segment_bytes
    }

    /// Sets a retention limit that fits `budget_bytes`, but keeps at least twice a partition's part
    /// of `load.backlog_bytes`. Every replica holds a few segments beyond the limit, so segments of
    /// the default size are halved until `fits` accepts the plan or they cannot shrink further.
    pub(crate) fn fit_retention(&mut self, budget_bytes: u64, fits: impl Fn(&Workload) -> bool) {
        let partitions = self.matrix.partitions.iter().min().map_or(1, |count| u64::from(*count));
        let may_shrink = self.cluster.segment_bytes == Cluster::segment_bytes().default;
        let smallest = RESERVED_BYTES_MIN.max(self.cluster.message_bytes_max as u64);
        loop {
            let limit = self.retention_within(budget_bytes);
            self.cluster.retention_bytes =
                Some(limit.max(2 * self.load.backlog_bytes / partitions));
            if fits(self) || !may_shrink || self.cluster.segment_bytes / 2 < smallest {
                return;
            }
            self.cluster.segment_bytes /= 2;
        }
    }

    fn whole_run(&self, bytes: impl Fn(&Block) -> u64) -> u64 {
        sum(self.blocks().iter().map(bytes)).saturating_mul(self.load.repeats as u64)
    }

    fn block_bytes(&self, block: &Block) -> u64 {
        let cells = block.cells.iter().map(|cell| self.planned_cell_bytes(cell));
        sum(cells.chain([self.journal_ahead_bytes(block)]))
    }

    fn journal_ahead_bytes(&self, block: &Block) -> u64 {
        let has_journal = |cell: &Cell| self.storage_method(cell).0 == LogLayout::Journal;
        let shards = (self.cluster.brokers * block.cluster.shards) as u64;
        if block.cells.iter().any(has_journal) { shards * JOURNAL_AHEAD_BYTES } else { 0 }
    }
}

fn sum(bytes: impl IntoIterator<Item = u64>) -> u64 {
    bytes.into_iter().fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The bytes that a workload with default settings writes: 1,000 records a second of 1 KiB plus
    /// overhead, on three replicas, for 5.5 s.
    const WRITTEN: u64 = 1_000 * (1_024 + 80) * 3 * 55 / 10;
    const ZERO_FILLED: u64 = 2 * (64 << 20) * 3;

    fn workload(cluster: &str, matrix: &str) -> Workload {
        let text = format!("name = 't'\n[cluster]\n{cluster}\n[matrix]\n{matrix}");
        Workload::from_text(Path::new("t.toml"), &text).expect("a good workload")
    }

    #[test]
    fn only_zero_fill_takes_whole_segments_ahead() {
        for (name, ahead) in
            [("zero-fill", ZERO_FILLED), ("fallocate", WRITTEN), ("growing", 3 * REPLICA_BYTES)]
        {
            let cluster = format!("segment_preparation = '{name}'");
            let two_cells =
                workload(&cluster, "acks = [1, 'all']\ndurability = ['fsync', 'page-cache']");
            assert_eq!(two_cells.planned_bytes(), 2 * (WRITTEN + ahead), "{name}");
        }
        assert!(workload("", "partitions = [1000]").planned_bytes() < 100_000_000);
    }

    #[test]
    fn padding_is_planned_where_it_is_written() {
        let is_padded = |cluster: &str, mode: &str| {
            let planned = workload(cluster, &format!("durability = ['{mode}']")).planned_bytes();
            planned >= 1_000 * BLOCK_BYTES * 3 * 55 / 10
        };
        for mode in ["direct", "direct-fsync", "direct-dsync"] {
            assert!(is_padded("", mode), "{mode}");
        }
        for mode in ["page-cache", "fsync"] {
            assert!(!is_padded("", mode) && !is_padded("preset = 'fast'", mode), "{mode}");
            assert!(is_padded("preset = 'fast'\nretention_bytes = '1GiB'", mode), "{mode}");
            assert!(is_padded("segment_preparation = 'recycle'", mode), "{mode}");
        }
    }

    #[test]
    fn a_journal_takes_what_is_written_once_or_its_bound_for_what_is_retained() {
        let planned = |cluster: &str, layout: &str, mode: &str| {
            let matrix = format!(
                "log_layout = '{layout}'\nshards = 2\ndurability = '{mode}'\n[load]\nduration = '30m'"
            );
            workload(&format!("segment_preparation = 'growing'\n{cluster}"), &matrix)
                .planned_bytes()
        };
        // A direct mode pads its segments as a journal does.
        let written = planned("", "segments", "direct-dsync");
        assert_eq!(planned("", "journal", "fsync"), written + 6 * JOURNAL_AHEAD_BYTES);
        assert_eq!(planned("", "journal", "page-cache"), planned("", "segments", "page-cache"));

        let limit = "retention_bytes = '1GiB'";
        let retained = planned(limit, "segments", "direct-dsync") - 3 * REPLICA_BYTES;
        let bound = retained + retained / 2 + 6 * JOURNAL_OVERHEAD_BYTES;
        assert_eq!(planned(limit, "journal", "fsync"), bound + 3 * REPLICA_BYTES);
    }

    #[test]
    fn a_long_run_at_a_percentage_of_saturation_fits_with_retention() {
        let mut workload = workload("", "rate = ['100%']\n[load]\nduration = '15m'");
        assert!(workload.required_bytes() > 900 * UNPACED_BYTES_PER_S);
        workload.fit_retention(6_000_000_000, |_| true);
        assert!((5_000_000_000..=6_000_000_000).contains(&workload.required_bytes()));
    }

    #[test]
    fn unpaced_space_grows_with_the_driver_threads() {
        let planned = |threads: u32| {
            workload("", &format!("[load]\nmode = 'max'\nthreads = {threads}")).planned_bytes()
        };
        assert_eq!(planned(4) - planned(1), 3 * UNPACED_BYTES_PER_S * 55 / 10);
    }

    #[test]
    fn a_share_is_planned_once_its_rate_is_known() {
        let workload = workload("segment_preparation = 'zero-fill'", "rate = ['50%']");
        let cell = workload.cells()[0];
        assert_eq!(workload.planned_cell_bytes(&cell), ZERO_FILLED);
        let Pacing::Share { percent, arrival, .. } = cell.pacing else { panic!("{cell:?}") };
        let pacing = Pacing::Share { percent, saturation_per_s: Some(2_000), arrival };
        assert_eq!(workload.planned_cell_bytes(&Cell { pacing, ..cell }), WRITTEN + ZERO_FILLED);
    }

    #[test]
    fn many_partitions_get_smaller_segments_and_a_backlog_is_kept() {
        let fitted = |load: &str| {
            let matrix =
                format!("rate = ['200k/s']\npartitions = [128]\n[load]\nduration = '30m'\n{load}");
            let mut long = workload("", &matrix);
            long.fit_retention(6_000_000_000, |workload| workload.planned_bytes() < 30_000_000_000);
            (
                long.cluster.segment_bytes >> 20,
                long.cluster.retention_bytes.map(|bytes| bytes >> 20),
            )
        };
        assert_eq!(fitted(""), (16, Some(16)));
        assert_eq!(fitted("backlog_bytes = '4GiB'"), (2, Some(64)));
    }

    #[test]
    fn the_chosen_retention_is_the_largest_that_fits() {
        let matrix = "rate = ['50k/s']\npartitions = [3]\n[load]\nduration = '30m'\nrepeats = 2";
        let mut long = workload("", matrix);
        assert!(long.planned_bytes() > 290_000_000_000);
        assert_eq!(long.retention_within(1_000), 64 << 20);
        let limit = long.retention_within(6_000_000_000);
        long.cluster.retention_bytes = Some(limit);
        assert!(2 * long.planned_bytes() <= 6_000_000_000);
        long.cluster.retention_bytes = Some(limit + (64 << 20));
        assert!(2 * long.planned_bytes() > 6_000_000_000);
    }
}
