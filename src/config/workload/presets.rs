//! Applies presets (named sets of `[cluster]` defaults) to the cells of a workload's matrix.

use super::{Cluster, Preset, Workload};
use crate::config::cells::Cell;
use crate::kafka::types::{LogLayout, SystemKind};

/// The number of replicas on one shard from which `fast` uses a journal. With fewer, a journal has
/// few syncs to save, and segments are written in parallel.
const JOURNAL_REPLICAS_MIN: usize = 16;
/// The largest batches for which `fast` uses a journal. A larger one is worth a sync of its own.
const JOURNAL_BATCH_BYTES_MAX: usize = 64 << 10;

impl Workload {
    /// Returns whether the preset replaces segments with a journal for `cell`. It never does so if
    /// the workload sets the layout, or a segment preparation, which a journal would ignore.
    fn preset_chooses_journal(&self, cell: &Cell) -> bool {
        let cluster = &self.cluster;
        let is_free = !cluster.is_log_layout_set
            && !cluster.preset_overrides.contains(&"segment_preparation");
        let replicas = cell.partitions as usize * cluster.replication_factor;
        cell.preset == Preset::Fast
            && is_free
            && cell.durability.is_synced()
            && replicas >= JOURNAL_REPLICAS_MIN * cluster.brokers * cell.cluster.shards
            && self.load.batch_bytes.max(cell.record_bytes) <= JOURNAL_BATCH_BYTES_MAX
    }

    /// Returns the `[cluster]` settings with the preset of `cell` applied.
    pub(crate) fn cluster_of(&self, cell: &Cell) -> Cluster {
        self.cluster.with_preset(cell.preset, cell.durability)
    }

    /// Sets the matrix keys of `cell` that its preset chooses. Kafka's cells always get the default
    /// preset.
    pub(in crate::config) fn apply_preset(&self, cell: &mut Cell) {
        if cell.system == SystemKind::Kafka {
            cell.preset = Preset::Default;
        }
        if cell.preset == Preset::Default {
            return;
        }
        let mut cluster = self.cluster.clone();
        let changed = cluster.apply_preset(cell.preset, cell.durability);
        if self.preset_chooses_journal(cell) {
            cell.cluster.log_layout = LogLayout::Journal;
        }
        let variant = &mut cell.cluster;
        for (key, _) in changed.into_iter().filter(|(key, _)| !self.matrix.varies(key)) {
            match key {
                "fetch_pipeline" => variant.fetch_pipeline = cluster.fetch_pipeline,
                "commit_pipeline_depth" => {
                    variant.commit_pipeline_depth = cluster.commit_pipeline_depth;
                }
                "idle" => variant.idle = cluster.idle,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::kafka::types::FetchPipeline::{Classic, Pipelined};

    fn read(keys: &str) -> Result<Workload, String> {
        Workload::from_text(Path::new("w"), &format!("name = 'w'\n{keys}"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_preset_has_clusters_of_its_own() {
        for other in ["acks = [1, 'all']", "policy = ['eager', 'coop-deferred']\n[group]"] {
            let keys = "[matrix]\npreset = ['fast', 'default']\nengine = ['epoll', 'uring']";
            let workload = read(&format!("{keys}\n{other}")).unwrap();
            let name = |cell: &Cell| format!("{} {}", cell.preset.name(), cell.engine.name());
            let blocks = workload.blocks();
            let names = blocks.iter().map(|block| block.cells.iter().map(name).collect::<Vec<_>>());
            let expected = ["fast epoll", "fast uring", "default epoll", "default uring"];
            assert_eq!(names.into_iter().collect::<Vec<_>>(), expected.map(|name| [name; 2]));
            assert!(workload.cells().iter().map(|cell| cell.index).eq(0..8));
        }
    }

    #[test]
    fn an_explicit_key_overrides_the_preset_even_with_its_default_value() {
        let settings = |keys: &str| {
            let text = format!("cluster.preset = 'fast'\nmatrix.durability = 'fsync'\n{keys}");
            let workload = read(&text).unwrap();
            workload
                .cells()
                .iter()
                .map(|cell| {
                    (
                        cell.cluster.fetch_pipeline,
                        workload.cluster_of(cell).segment_preparation.is_some(),
                    )
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(settings(""), [(Pipelined, true)]);
        assert_eq!(settings("cluster.segment_preparation = 'by-mode'"), [(Pipelined, false)]);
        assert_eq!(settings("cluster.fetch_pipeline = 'classic'"), [(Classic, true)]);
        assert_eq!(settings("matrix.fetch_pipeline = ['classic']"), [(Classic, true)]);
        let systems = "matrix.system = ['ackmark', 'kafka']";
        assert_eq!(settings(systems), [(Pipelined, true), (Classic, false)]);
        assert_eq!(read("cluster.preset = 'default'"), read(""));
    }

    #[test]
    fn fast_uses_a_journal_only_for_small_synced_batches_on_many_partitions() {
        let journals = |keys: &str| {
            let workload = read(&format!("cluster.preset = 'fast'\n{keys}")).unwrap();
            let blocks = workload.blocks();
            for block in &blocks {
                assert!(block.cells.iter().all(|cell| cell.cluster == block.cluster));
            }
            blocks
                .iter()
                .map(|block| block.cluster.log_layout == LogLayout::Journal)
                .collect::<Vec<_>>()
        };
        let synced = "matrix.durability = 'fsync'";
        let counts = format!("{synced}\nmatrix.partitions = [3, 15, 16, 200]");
        assert_eq!(journals(&format!("{counts}\ncluster.shards = 1")), [false, true]);
        let modes = "matrix.durability = ['page-cache', 'direct', 'direct-dsync']";
        let many = "cluster.shards = 2\nmatrix.partitions = 32";
        assert_eq!(journals(&format!("{many}\n{modes}")), [false, false, true]);
        assert_eq!(journals(&format!("{many}\n{synced}\nload.batch_bytes = '64KiB'")), [true]);
        for key in [
            "cluster.brokers = 4",
            "load.batch_bytes = '65KiB'",
            "matrix.record_bytes = '65KiB'",
            "cluster.log_layout = 'segments'",
            "matrix.log_layout = ['segments']",
            "cluster.segment_preparation = 'zero-fill'",
        ] {
            assert_eq!(journals(&format!("{many}\n{synced}\n{key}")), [false], "{key}");
        }
        let default = read(&format!("{many}\n{synced}")).unwrap();
        assert_eq!(default.planned_journal_bytes(), 0);
    }

    #[test]
    fn a_wrong_preset_is_refused_with_what_is_allowed() {
        for (keys, words) in [
            ("cluster.preset = 'quick'", "fast"),
            ("matrix.preset = []", "at least one value"),
            ("cluster.preset = 'fast'\nmatrix.preset = ['fast']", "keep one of the two"),
            ("matrix = { preset = ['default', 'fast'], system = 'kafka' }", "kafka does not know"),
        ] {
            let error = read(keys).expect_err(keys);
            assert!(error.contains("preset") && error.contains(words), "{error}");
        }
    }
}
