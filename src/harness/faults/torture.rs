//! Generates workloads with random faults for the torture test.
//!
//! Each round is an ordinary workload file, so a round that violated a guarantee can be run again
//! on its own. The file's text depends only on the fields of the round, such as its seed and
//! number.

use std::fmt::Write as _;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::kafka::types::{DurabilityMode, Flush, LogLayout, Preparation};

/// The flush thresholds of the periodic-flush mode, which are low enough that the load reaches them
/// several times a second.
const FLUSH: Flush = Flush { messages: 100, interval: Duration::from_millis(200) };

/// The durability modes that the rounds cycle through. The first one works on any file system.
const MODES: [DurabilityMode; 6] = [
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::PageCache,
    DurabilityMode::DirectDsync,
    DurabilityMode::PageCacheFlush(FLUSH),
    DurabilityMode::DirectFsync,
];

/// The kinds of fault that affect a node's process or disk, each with its possible targets.
const NODE_FAULTS: [(&str, &[&str]); 11] = [
    ("kill", &["leader", "follower", "any-broker", "active-controller"]),
    ("pause", &["leader", "follower", "active-controller"]),
    ("stop", &["leader", "any-broker"]),
    ("slow-sync", &["leader", "follower"]),
    ("disk-full", &["leader", "follower"]),
    ("write-error", &["leader", "follower"]),
    ("sync-error", &["leader", "follower"]),
    // The default min ISR is 2 of 3 replicas, and this fault lowers it to 1 or raises it to 3.
    ("min-isr", &["leader", "any-broker"]),
    // The default ELR level is 2, and this fault lowers it temporarily. A synced log keeps its
    // acknowledged records even at level 0.
    ("elr-level", &["leader", "any-broker"]),
    ("replace-disk", &["leader", "follower"]),
    ("recreate-topic", &["leader", "any-broker"]),
];

/// The kinds of network fault, each with the links that it may affect.
const LINK_FAULTS: [(&str, &[&str]); 2] = [
    (
        "cut",
        &[
            "follower -> leader",
            "leader -> follower",
            "follower <-> leader",
            "leader <-> active-controller",
            "follower <-> active-controller",
            "any-broker <-> all",
        ],
    ),
    ("delay", &["follower <-> leader", "any-broker <-> active-controller", "leader -> all"]),
];

const PAGE_CACHE_LOSS: (&str, &[&str]) = ("page-cache-loss", &["leader", "follower", "any-broker"]);

/// The kinds of fault that, combined with the loss of a page cache, may lose acknowledged records
/// in a mode without syncs.
const UNSAFE_WITH_PAGE_CACHE_LOSS: [&str; 3] = ["replace-disk", "min-isr", "elr-level"];

/// The parameters of one round of the torture test.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    /// The random seed, which all rounds of a test share.
    pub seed: u64,
    /// The zero-based number of the round.
    pub number: u64,
    /// The length of the measured period, during which faults are injected.
    pub length: Duration,
    /// Whether brokers can be put on disks that lose their page cache.
    pub can_lose_page_cache: bool,
    /// The number of partitions of the topic.
    pub partitions: u32,
    /// The number of shards (event loops) in each broker.
    pub shards: usize,
}

/// The partition count at or above which a round uses small segments, because every replica's
/// segment may be preallocated by writing zeros.
const MANY_PARTITIONS: u32 = 30;

impl Round {
    /// Generates the text of the round's workload file.
    pub fn workload(&self) -> String {
        let mut random = ChaCha8Rng::seed_from_u64(self.seed);
        random.set_stream(self.number);
        let (cycle, index) = (self.number / MODES.len() as u64, self.number % MODES.len() as u64);
        let mode = MODES[index as usize];
        // Choose the settings so that each durability mode is combined with every storage layout
        // within 30 rounds, and with every combination of `controllers`, `fetch_pipeline` and
        // `serve_followers` within 48 rounds.
        let turn = cycle + index;
        let controllers = [1, 3][(turn % 2) as usize];
        let fetch_pipeline = ["classic", "pipelined"][(turn / 2 % 2) as usize];
        let serve_followers = ["before", "after"][(turn / 4 % 2) as usize];
        let storages = storages(mode);
        let count = storages.len() as u64;
        let (layout, preparation) = storages[((turn + self.seed % count) % count) as usize];
        let load_seed = self.seed.wrapping_add(self.number) & i64::MAX as u64;
        let length_ms = self.length.as_millis();
        let Round { partitions, shards, .. } = self;
        let storage = storage_keys(layout, preparation, *partitions);
        // Three rounds in seven use records so large that brokers store them without copying. The
        // period of seven shares no factor with the other settings' periods.
        let is_large = matches!(self.number % 7, 1 | 3 | 5);
        let (rate, record_bytes) = if is_large { (30, 50_000) } else { (600, 512) };
        let mut text = format!(
            "name = \"torture\"\n\n\
             [cluster]\n{storage}shards = {shards}\nsession_timeout = \"1s\"\n\
             heartbeat_interval = \"100ms\"\nreplica_lag_time_max = \"1s\"\n\
             replica_fetch_backoff = \"50ms\"\ncontrollers = {controllers}\n\
             fetch_pipeline = \"{fetch_pipeline}\"\nserve_followers = \"{serve_followers}\"\n\n\
             [load]\nwarmup = \"200ms\"\nduration = \"{length_ms}ms\"\nrepeats = 1\n\
             seed = {load_seed}\nrequest_timeout = \"1s\"\nretry = \"if-refused\"\n\n\
             [matrix]\nacks = [\"all\"]\ndurability = [\"{mode}\"]\nrate = [\"{rate}/s\"]\n\
             record_bytes = [{record_bytes}]\npartitions = [{partitions}]\n"
        );
        if let DurabilityMode::PageCacheFlush(Flush { messages, interval }) = mode {
            let ms = interval.as_millis();
            let _ = write!(text, "\n[flush]\nmessages = {messages}\ninterval = \"{ms}ms\"\n");
        }
        // A durability mode that syncs survives the loss of any number of page caches. A mode that
        // does not sync survives only min ISR - 1 = 1 such loss, so its round gets at most one.
        let mut kinds = [&NODE_FAULTS[..], &LINK_FAULTS[..]].concat();
        let mut owes_loss = self.can_lose_page_cache && !mode.is_synced() && random.random();
        if owes_loss {
            kinds.retain(|(kind, _)| !UNSAFE_WITH_PAGE_CACHE_LOSS.contains(kind));
        } else if self.can_lose_page_cache && mode.is_synced() {
            kinds.push(PAGE_CACHE_LOSS);
        }
        let mut at_ms = random.random_range(300..700);
        while u128::from(at_ms) < length_ms {
            let lasts_ms = random.random_range(200..1_500);
            let is_loss = u128::from(at_ms) > length_ms / 3 && std::mem::take(&mut owes_loss);
            let drawn = kinds[random.random_range(0..kinds.len())];
            let kind = if is_loss { PAGE_CACHE_LOSS } else { drawn };
            write_fault(&mut random, &mut text, kind, at_ms, lasts_ms);
            // Usually wait until the previous fault's target has rejoined the ISR, but start one
            // fault in five sooner.
            let waits = random.random_bool(0.8);
            let pause_ms = random.random_range(if waits { 1_200..2_500 } else { 0..600 });
            at_ms += lasts_ms + pause_ms;
        }
        text
    }
}

/// Returns the distinct combinations of log layout and segment preparation that `mode` supports.
/// With a journal, segments are never preallocated.
fn storages(mode: DurabilityMode) -> Vec<(LogLayout, Preparation)> {
    let preparations = Preparation::ALL.into_iter();
    let journal = (LogLayout::Journal, Preparation::Growing);
    let journal = Some(journal).filter(|(layout, _)| layout.under(mode) == *layout);
    preparations.map(|(_, preparation)| (LogLayout::Segments, preparation)).chain(journal).collect()
}

/// Returns the storage keys for the workload's `[cluster]` table. The sizes are small enough that
/// batches expire within one round, so that the files of segments or of a journal are reused.
fn storage_keys(layout: LogLayout, preparation: Preparation, partitions: u32) -> String {
    let recycles = preparation == Preparation::Recycle || layout == LogLayout::Journal;
    let mut keys = vec![("log_layout", layout.name()), ("segment_preparation", preparation.name())];
    keys.extend(recycles.then_some(("retention_bytes", "1MiB")));
    match recycles || partitions >= MANY_PARTITIONS {
        true => keys.extend([("segment_bytes", "1MiB"), ("message_bytes_max", "64KiB")]),
        false => keys.push(("segment_bytes", "4MiB")),
    }
    keys.into_iter().map(|(key, value)| format!("{key} = \"{value}\"\n")).collect()
}

fn write_fault(
    random: &mut ChaCha8Rng,
    text: &mut String,
    (kind, targets): (&str, &[&str]),
    at_ms: u64,
    lasts_ms: u64,
) {
    let target = targets[random.random_range(0..targets.len())];
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "\n[[fault]]\nkind = \"{kind}\"\ntarget = \"{target}\"\nat = \"{at_ms}ms\"\n\
             for = \"{lasts_ms}ms\"\n"
    );
    if matches!(kind, "delay" | "slow-sync") {
        let _ = writeln!(text, "by = \"{}ms\"", random.random_range(1..40));
    }
    if kind == "min-isr" {
        let _ = writeln!(text, "to = {}", [1, 3][random.random_range(0..2)]);
    }
    if kind == "elr-level" {
        let _ = writeln!(text, "to = {}", [0, 0, 1][random.random_range(0..3)]);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::workload::Workload;

    fn round(seed: u64, number: u64) -> Round {
        let length = Duration::from_secs(60);
        Round { seed, number, length, can_lose_page_cache: true, partitions: 3, shards: 1 }
    }

    #[test]
    fn every_round_is_a_good_workload_and_rounds_reach_every_kind() {
        let mut kinds = std::collections::BTreeSet::new();
        let mut levels = std::collections::BTreeSet::new();
        let mut ways = std::collections::HashSet::new();
        let mut storages = std::collections::HashSet::new();
        let mut lossy_count = 0;
        for number in 0..48 {
            let text = round(7, number).workload();
            let workload = Workload::from_text(Path::new("torture.toml"), &text);
            let workload = workload.unwrap_or_else(|error| panic!("{error}\n{text}"));
            let (mode, layout) = (workload.matrix.durabilities[0], workload.matrix.log_layouts[0]);
            assert_eq!(mode, MODES[number as usize % 6], "{text}");
            if number < 30 {
                storages.insert((mode, layout, workload.cluster.segment_preparation));
            }
            let losses = workload.faults.iter().filter(|fault| fault.is_page_cache_loss()).count();
            if !mode.is_synced() && losses > 0 {
                let is_weakened =
                    UNSAFE_WITH_PAGE_CACHE_LOSS.iter().any(|kind| text.contains(kind));
                assert!(losses == 1 && !is_weakened, "{text}");
                lossy_count += 1;
            }
            assert!(workload.faults.len() > 10, "{text}");
            ways.insert((
                workload.cluster.controllers,
                workload.matrix.durabilities.clone(),
                workload.matrix.fetch_pipelines.clone(),
                workload.matrix.serve_followers.clone(),
            ));
            kinds.extend(workload.faults.iter().map(|fault| fault.kind.name()));
            levels.extend(workload.faults.iter().filter_map(|fault| fault.kind.elr_level()));
        }
        assert_eq!(kinds.len(), 14, "{kinds:?}");
        assert_eq!(levels, [0, 1].into(), "from the default of 2");
        assert_eq!(ways.len(), 48, "{ways:?}");
        assert_eq!(storages.len(), 2 * 4 + 4 * 5, "{storages:?}");
        assert!((1..24).contains(&lossy_count), "of 24 unsynced rounds: {lossy_count}");
    }

    #[test]
    fn the_seed_and_the_number_give_the_round() {
        assert_eq!(round(7, 3).workload(), round(7, 3).workload());
        assert_ne!(round(7, 3).workload(), round(8, 3).workload());
        assert_ne!(round(7, 3).workload(), round(7, 4).workload());
        let text = Round { partitions: 300, shards: 4, ..round(7, 3) }.workload();
        let large = Workload::from_text(Path::new("torture.toml"), &text).expect("a good one");
        assert_eq!((large.matrix.partitions, large.matrix.shards), (vec![300], vec![4]));
    }
}
