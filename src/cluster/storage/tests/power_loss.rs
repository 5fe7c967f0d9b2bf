//! Runs random histories of a shard's storage on the simulated disk, with a power loss before every
//! sync, after every step, and during recovery. `STORAGE_SEEDS` sets the number of histories.

use std::ops::Range;
use std::path::Path;

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::bench::directory;
use super::power::{self, Image};
use super::rig::{Rig, Settings};
use crate::config::defaults::commit_routes;
use crate::kafka::record::parse_batch;
use crate::kafka::types::{
    DurabilityMode, GroupCommit, KnownProducer, LeaderEpoch, LogLayout, Offset, Preparation,
    ProducerId, TopicId, WriteBack,
};

/// One state of a log between two truncations, restarts or deletions, which recovery may find. Each
/// batch has two records.
#[derive(Clone, Default)]
struct Version {
    base: i64,
    batches: Vec<Vec<u8>>,
    start: i64,
    durable: i64,
    /// The offset below which this version shares its batches with the previous one.
    fork: i64,
}

impl Version {
    fn end(&self) -> i64 {
        self.base + 2 * self.batches.len() as i64
    }

    fn index(&self, offset: i64) -> usize {
        (offset - self.base) as usize / 2
    }

    fn explains(&self, start: i64, end: i64, content: &[u8], keeps_durable: bool) -> bool {
        (self.base..=self.start).contains(&start)
            && end <= self.end()
            && (end >= self.durable || !keeps_durable)
            && self.batches[self.index(start)..self.index(end)].concat() == content
    }
}

struct History {
    random: ChaCha8Rng,
    mode: DurabilityMode,
    /// For each log, the states that the disk may hold, with the current one last.
    logs: Vec<Vec<Version>>,
    epoch: i32,
    variant: Variant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    Plain,
    /// The second log has small batches and no retention, so that the journal must copy them.
    Copies,
    Recycles,
    /// The settings of `preset = "fast"`, with or without recycled files: all waiting appends are
    /// committed together, and write-back closely follows the appends.
    Fast,
    /// As `Fast`, with batches of several blocks that stay in their receive buffers instead of
    /// being copied.
    Splices,
}

impl History {
    fn settings(&mut self, mode: DurabilityMode, layout: Option<LogLayout>) -> Settings {
        let random = &mut self.random;
        let layout = layout.unwrap_or_else(|| LogLayout::ALL.choose(random).unwrap().1);
        let mut settings = Settings::small(mode, layout);
        let fresh = [Preparation::ZeroFill, Preparation::Fallocate, Preparation::Growing];
        settings.storage.preparation = Some(match self.variant {
            Variant::Recycles => Preparation::Recycle,
            Variant::Fast | Variant::Splices if random.random_ratio(2, 3) => Preparation::Recycle,
            _ => *fresh.choose(random).unwrap(),
        });
        settings.log.commit_pipeline_depth = random.random_range(1..4);
        settings.shards = random.random_range(1..3);
        if self.variant == Variant::Copies {
            settings.storage.journal_file_bytes = 8 << 10;
        }
        if self.variant == Variant::Splices {
            (settings.log.segment_bytes, settings.log.message_bytes_max) = (64 << 10, 16 << 10);
        }
        if matches!(self.variant, Variant::Fast | Variant::Splices) {
            settings.storage.group_commit = GroupCommit::Whole;
            settings.storage.write_back = WriteBack::Paced;
            settings.log.commit_route = *commit_routes(mode)[..2].choose(random).unwrap();
        }
        settings
    }

    /// Returns the recorded state of log `index` that matches what `rig` has recovered, cut to the
    /// recovered end offset. Panics if none matches.
    fn recognise(&self, rig: &mut Rig, index: usize, keeps_durable: bool) -> Version {
        let content = rig.read(index).unwrap();
        let log = &rig.replicas[index].log;
        let (start, end) = (log.log_start_offset().0, log.log_end_offset().0);
        let (versions, lost) = (&self.logs[index], Version::default());
        let mut candidates = versions.iter().rev().chain((!keeps_durable).then_some(&lost));
        let Some(found) =
            candidates.find(|version| version.explains(start, end, &content, keeps_durable))
        else {
            let known: Vec<_> = versions
                .iter()
                .map(|version| (version.start, version.durable, version.end()))
                .collect();
            panic!("log {index} has {start}..{end}; start, durable and end were {known:?}");
        };
        let batches = found.batches[..found.index(end)].to_vec();
        if let Some(last) = batches.last().filter(|_| start < end) {
            let header = parse_batch(last).unwrap();
            assert_eq!(log.contents().epochs.last().unwrap().0, header.leader_epoch);
            let KnownProducer::Known(known) = log.contents().producers.get(ProducerId(1)) else {
                panic!("the producer of log {index} is forgotten");
            };
            assert!(
                known.batches().last().is_none_or(|batch| batch.base_offset == header.base_offset)
            );
        }
        Version { base: found.base, batches, start, durable: end, fork: end }
    }

    /// Recovers from `image`, the files that a power loss left, and checks the logs. With
    /// `interrupts`, also checks a power loss at each sync of that recovery.
    fn check_image(&mut self, image: &Image, interrupts: bool) {
        let root = directory(DurabilityMode::Fsync).unwrap();
        image.write_to(root.path());
        let settings = self.settings(DurabilityMode::Fsync, None);
        let images =
            power::simulate(interrupts.then_some(root.path()), self.random.random(), || {
                let mut rig = Rig::start(root.path(), &settings);
                // Recovery may report damage only if some log has a truncation, restart or deletion
                // that may not have reached the disk.
                let is_settled = self.logs.iter().all(|versions| versions.len() == 1);
                assert!(rig.damages.is_empty() || !is_settled, "{:?}", rig.damages);
                for index in 0..self.logs.len() {
                    self.recognise(&mut rig, index, self.mode.is_synced());
                }
                power::take_images()
            });
        images.iter().for_each(|image| self.check_image(image, false));
    }

    fn check_images(&mut self) {
        for image in power::take_images() {
            let interrupts = self.random.random_ratio(1, 100);
            self.check_image(&image, interrupts);
        }
    }

    /// Performs one random operation, and returns the log on which a broker would then start
    /// writes.
    fn step(&mut self, rig: &mut Rig, background_share: u32) -> Option<usize> {
        let random = &mut self.random;
        let index = random.random_range(0..self.logs.len());
        let (versions, log) = (&mut self.logs[index], &mut rig.replicas[index].log);
        let now = versions.last_mut().unwrap();
        let trickles = self.variant == Variant::Copies && index == 1;
        match random.random_range(0..80 + background_share) {
            0..35 => {
                let mut value = vec![random.random_range(1..=255); random.random_range(1..5000)];
                value.truncate(if trickles { 10 } else { value.len() });
                let mut parts = 1;
                if rig.splices {
                    parts = random.random_range(1..5);
                    // Vary the bytes, so that a misplaced piece is noticed.
                    value = (0..3 * value.len()).map(|at| value[0] ^ (at % 251) as u8).collect();
                }
                let values: Vec<_> = value.chunks(value.len().div_ceil(parts)).collect();
                now.batches.extend(rig.append_all(index, LeaderEpoch(self.epoch), &values));
                return Some(index);
            }
            35..70 => {
                let at = (random.random::<u32>() as usize).checked_rem(rig.disk.pending.len())?;
                return rig.complete(at);
            }
            70..74 => {
                let to = Some(now.end() - 2 * random.random_range(1..8))
                    .filter(|to| *to >= now.start)?;
                assert_eq!(log.truncate(&mut rig.disk, Offset(to)).unwrap(), Offset(to));
                now.durable = now.durable.min(to);
                let next =
                    Version { batches: now.batches[..now.index(to)].to_vec(), fork: to, ..*now };
                versions.push(next);
                self.epoch += 1;
            }
            74..77 if trickles => rig.disk.now += 1_000_000_000,
            74..77 => {
                now.start = random.random_range(now.start..=now.durable);
                log.set_compacted(index == 1);
                log.advance_log_start(&mut rig.disk, Offset(now.start)).unwrap();
            }
            77 => log.roll(),
            78 if random.random() => {
                let at = random.random_range(0..now.end() + 10);
                log.restart(&mut rig.disk, Offset(at)).unwrap();
                versions.push(Version {
                    base: at,
                    batches: Vec::new(),
                    start: at,
                    durable: at,
                    fork: at,
                });
            }
            79 if random.random() => {
                versions.iter_mut().for_each(|version| version.durable = 0);
                versions.push(Version::default());
                rig.recreate(index, TopicId([random.random_range(1..3); 16]));
            }
            _ => {
                let at = (random.random::<u32>() as usize).checked_rem(rig.jobs.len())?;
                rig.jobs.remove(at).run();
            }
        }
        None
    }

    /// Drops the recorded states of each log that lack a batch which has become durable, since
    /// recovery may no longer find them.
    fn note_acknowledged(&mut self, rig: &Rig) {
        for (versions, replica) in self.logs.iter_mut().zip(&rig.replicas) {
            let durable = replica.log.durable_offset().0;
            if durable > versions.last().unwrap().durable {
                versions.drain(
                    ..versions.iter().rposition(|version| version.fork < durable).unwrap_or(0),
                );
                versions.iter_mut().for_each(|version| version.durable = durable);
            }
        }
    }

    /// Runs one process's random steps, and ends it with a kill or a clean shutdown.
    fn run_process(&mut self, root: &Path, layout: Option<LogLayout>) {
        let mut rig = Rig::start(root, &self.settings(self.mode, layout));
        rig.splices = self.variant == Variant::Splices;
        self.check_images();
        self.logs = (0..2).map(|index| vec![self.recognise(&mut rig, index, true)]).collect();
        let background_share = *[10, 40, 80].choose(&mut self.random).unwrap();
        for _ in 0..120 {
            let operations = 0..self.random.random_range(1..4);
            let changed: Vec<_> =
                operations.filter_map(|_| self.step(&mut rig, background_share)).collect();
            rig.turn(changed);
            self.check_images();
            self.note_acknowledged(&rig);
            for (index, versions) in self.logs.iter().enumerate() {
                let now = versions.last().unwrap();
                assert!(now.explains(now.start, now.end(), &rig.read(index).unwrap(), true));
            }
        }
        if self.random.random() {
            rig.idle();
            self.check_images();
            self.note_acknowledged(&rig);
            rig.close();
        }
    }
}

pub(super) fn is_long() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// Returns how many seeds or variants a costly test runs: one, or two with `TEST_LONG`.
pub(super) fn usual_count() -> usize {
    if is_long() { 2 } else { 1 }
}

fn seeds() -> Range<u64> {
    let usual = usual_count() as u64;
    0..std::env::var("STORAGE_SEEDS").map_or(usual, |seeds| seeds.parse().unwrap())
}

fn run(mode: DurabilityMode, layout: LogLayout) {
    run_seeds(mode, layout, seeds());
}

fn run_seeds(mode: DurabilityMode, layout: LogLayout, seeds: Range<u64>) {
    run_histories(mode, layout, seeds, Variant::Plain);
}

fn run_histories(mode: DurabilityMode, layout: LogLayout, seeds: Range<u64>, variant: Variant) {
    for seed in seeds {
        let Some(root) = directory(mode) else { return };
        println!("{mode}, {layout:?}, seed {seed}");
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(mode.name().len() as u64);
        let mut history =
            History { random, mode, logs: vec![vec![Version::default()]; 2], epoch: 0, variant };
        power::simulate(Some(root.path()), seed, || {
            history.run_process(root.path(), Some(layout));
            history.run_process(root.path(), (!mode.is_synced()).then_some(layout));
            history.check_images();
        });
    }
}

#[test]
fn segments_keep_what_was_acknowledged() {
    run(DurabilityMode::Fsync, LogLayout::Segments);
    run(DurabilityMode::DirectDsync, LogLayout::Segments);
}

#[test]
fn the_journal_keeps_what_was_acknowledged() {
    run(DurabilityMode::Fsync, LogLayout::Journal);
    run(DurabilityMode::DirectDsync, LogLayout::Journal);
}

#[test]
fn recycled_segments_revive_nothing_and_keep_what_was_acknowledged() {
    for mode in [DurabilityMode::Fsync, DurabilityMode::Direct, DurabilityMode::DirectDsync] {
        run_histories(mode, LogLayout::Segments, seeds(), Variant::Recycles);
    }
}

#[test]
fn the_fast_write_paths_keep_the_promise_of_their_mode() {
    for mode in [DurabilityMode::PageCache, DurabilityMode::Fsync] {
        run_histories(mode, LogLayout::Segments, seeds(), Variant::Fast);
    }
}

#[test]
fn spliced_batches_keep_the_promise_of_their_mode() {
    for mode in [DurabilityMode::Fsync, DurabilityMode::DirectDsync] {
        run_histories(mode, LogLayout::Segments, seeds(), Variant::Splices);
    }
}

#[test]
fn unsynced_modes_keep_a_prefix() {
    run(DurabilityMode::Direct, LogLayout::Segments);
    run(DurabilityMode::Direct, LogLayout::Journal);
    run(DurabilityMode::PageCache, LogLayout::Segments);
}

#[test]
fn a_journal_that_copies_batches_and_reuses_files_keeps_what_was_acknowledged() {
    for mode in [DurabilityMode::Fsync, DurabilityMode::DirectDsync].into_iter().take(usual_count())
    {
        run_histories(mode, LogLayout::Journal, seeds(), Variant::Copies);
    }
}

#[test]
fn the_name_of_a_first_segment_is_synced_in_the_direct_mode_too() {
    run_seeds(DurabilityMode::Direct, LogLayout::Segments, 3..4);
}
