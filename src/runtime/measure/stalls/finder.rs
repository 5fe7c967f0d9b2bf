//! Groups late batches into stalls, and tells the sampler (the thread that records the state of the
//! brokers' threads and disks) when a stall is under way.
//!
//! A batch is late if its latency exceeds a [threshold](threshold_ns) that follows the median. That
//! median is measured from the actual send, so a backlog in the load generator does not raise it.
//! Late batches whose waits overlap form one stall.
//!
//! The hot path costs a counter and a comparison per batch, with no lock or allocation.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::thinning::Thinning;
use super::unpaused::RecordSample;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::stage::{Gaps, Stage};

/// The number of worst stalls of one repeat of a benchmark that are kept to find their causes. Of
/// the remaining stalls, a sample of at most this many is kept too.
const KEPT: usize = 2_000;
/// The shortest delay, in nanoseconds, for which the state of the brokers' threads and disks is
/// sampled. Shorter delays end before a sample can be taken.
pub(crate) const SAMPLED_MIN_NS: u64 = 10_000_000;
/// The delay beyond the median latency, in nanoseconds, from which a batch is late if the load has
/// no latency limit. A batch that takes `NOTABLE_MEDIANS` times the median is late too, and one
/// below `MEDIANS_MIN` times the median never is. This value and `NOTABLE_MEDIANS` are conventions.
const NOTABLE_DELAY_NS: u64 = 1_000_000;
const NOTABLE_MEDIANS: u64 = 10;
/// The lowest threshold for a late batch, as a multiple of the median. A batch may have to wait for
/// the sync before its own, so twice the median is still normal.
const MEDIANS_MIN: u64 = 3;
/// The number of batches between two updates of the median. Until that many have been seen, the
/// median is updated at every power of two.
const MEDIAN_EVERY: u64 = 256;
const BUCKETS_PER_OCTAVE: usize = 8;

fn threshold_ns(median_ns: u64, limit_ns: Option<u64>) -> u64 {
    let notable_ns = (median_ns + NOTABLE_DELAY_NS).min(median_ns.saturating_mul(NOTABLE_MEDIANS));
    limit_ns.unwrap_or(notable_ns).min(median_ns + SAMPLED_MIN_NS).max(MEDIANS_MIN * median_ns)
}

/// One or more late batches whose waits overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    pub(crate) span_ns: Range<u64>,
    /// The period in which the stall's slowest record waited for its acknowledgement, without the
    /// time that it lingered for its batch to fill.
    pub(crate) worst_ns: Range<u64>,
    pub(crate) records: u64,
    pub(crate) hold: Hold,
    /// The longest time that the load generator took to send one of the stall's batches, or to read
    /// its response.
    pub(crate) driver_ns: u64,
}

/// The stage of a request (such as the leader's sync) in which a batch spent the longest time after
/// it was sent, and that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    /// The stage, or `None` if the batch has no stage timestamps. The length is then that of the
    /// whole request.
    pub(crate) stage: Option<Stage>,
    pub(crate) length_ns: u64,
    pub(crate) leader: Option<BrokerId>,
}

impl Hold {
    pub(crate) fn is_sync(&self) -> bool {
        matches!(self.stage, Some(Stage::LeaderSync | Stage::FollowerSync))
    }

    /// Returns the length by which a batch's stages are ranked, to find the one that delayed it
    /// most. A sync counts one and a half times, because the batches behind a slow sync wait about
    /// as long in other stages.
    fn weight(&self) -> u64 {
        self.length_ns + if self.is_sync() { self.length_ns / 2 } else { 0 }
    }
}

impl Episode {
    pub(crate) fn latency_ns(&self) -> u64 {
        self.worst_ns.end - self.worst_ns.start
    }

    fn merge(&mut self, other: Episode) {
        self.span_ns.start = self.span_ns.start.min(other.span_ns.start);
        self.span_ns.end = self.span_ns.end.max(other.span_ns.end);
        self.records += other.records;
        self.driver_ns = self.driver_ns.max(other.driver_ns);
        if other.hold.weight() > self.hold.weight() {
            self.hold = other.hold;
        }
        if other.latency_ns() > self.latency_ns() {
            self.worst_ns = other.worst_ns;
        }
    }
}

/// The stalls that one thread of the load generator found, or those of all its threads merged.
#[derive(Debug, Default)]
pub(crate) struct Episodes {
    /// The worst stalls, in order of time.
    pub(crate) kept: Vec<Episode>,
    pub(crate) dropped: u64,
    dropped_records: u64,
    /// An evenly spaced sample of the stalls that were not bad enough for `kept`. Once the load
    /// generator's thread has finished, their record counts are scaled up so that they add up to
    /// the records of all dropped stalls.
    pub(crate) lesser: Vec<Episode>,
    thinning: Thinning,
    pub(crate) median_ns: u64,
    pub(crate) threshold_ns: u64,
    /// From each finished thread of the load generator, a sample of the wait times of all its
    /// records, late or not.
    pub(crate) records: Vec<RecordSample>,
}

impl Episodes {
    /// Adds `episode`, merging it with the stalls that it overlaps. Episodes must be added in the
    /// order of their ends.
    fn add(&mut self, mut episode: Episode) {
        while let Some(last) = self.kept.pop_if(|last| last.span_ns.end >= episode.span_ns.start) {
            episode.merge(last);
        }
        self.kept.push(episode);
    }

    /// Distributes `records` over the sampled stalls in `lesser`, in proportion to their own record
    /// counts.
    fn scale_sampled_stalls(&mut self, mut records: u64) {
        let mut sampled: u64 = self.lesser.iter().map(|episode| episode.records).sum();
        for episode in &mut self.lesser {
            let share =
                u128::from(records) * u128::from(episode.records) / u128::from(sampled.max(1));
            sampled -= std::mem::replace(&mut episode.records, share as u64);
            records -= episode.records;
        }
    }

    fn keep_worst(&mut self) {
        self.dropped += self.kept.len().saturating_sub(KEPT) as u64;
        self.kept.sort_unstable_by_key(|episode| Reverse(episode.latency_ns()));
        for rest in self.kept.drain(KEPT.min(self.kept.len())..) {
            self.dropped_records += rest.records;
            self.thinning.offer(rest, &mut self.lesser, KEPT);
        }
        sort_by_end(&mut self.kept);
    }
}

fn sort_by_end(episodes: &mut [Episode]) {
    episodes.sort_unstable_by_key(|episode| episode.span_ns.end);
}

/// The flags through which one thread of the load generator asks for the brokers' state to be
/// sampled during a stall. The alignment gives them a cache line to themselves.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Signal {
    /// When the oldest request in flight becomes overdue, or zero if none is in flight.
    overdue_ns: AtomicU64,
    had_late_batch: AtomicBool,
}

/// The stall finders of one benchmark cell (one combination of workload settings), one for each
/// thread of the load generator. Each takes the locks only when it starts and when it finishes.
#[derive(Debug, Default)]
pub(crate) struct Finders {
    /// For each thread of the load generator, its thread id and the flags through which it signals
    /// a stall.
    signals: Mutex<Vec<(Option<u32>, Arc<Signal>)>>,
    finished: Mutex<Vec<Episodes>>,
    limit_ns: Option<u64>,
}

impl Finders {
    /// Creates an empty set of stall finders. `limit` is the highest latency that the user accepts,
    /// if any.
    pub(crate) fn new(limit: Option<Duration>) -> Finders {
        Finders { limit_ns: limit.map(|limit| limit.as_nanos() as u64), ..Finders::default() }
    }

    /// Registers and returns a finder for the calling thread.
    pub(crate) fn register(self: &Arc<Self>) -> Finder {
        let finder = Finder { all: Arc::clone(self), ..Finder::default() };
        let link = std::fs::read_link("/proc/thread-self").ok();
        let thread = link.and_then(|link| link.file_name()?.to_str()?.parse().ok());
        lock(&self.signals).push((thread, Arc::clone(&finder.signal)));
        finder
    }

    pub(crate) fn thread_ids(&self) -> Vec<u32> {
        lock(&self.signals).iter().filter_map(|(thread, _)| *thread).collect()
    }

    /// Whether a response is overdue, or a batch was late since the last call.
    pub(crate) fn poll(&self, now: MonotonicTime) -> bool {
        let mut is_stalled = false;
        for (_, signal) in lock(&self.signals).iter() {
            is_stalled |= signal.had_late_batch.swap(false, Ordering::Relaxed);
            is_stalled |= (1..=now.0).contains(&signal.overdue_ns.load(Ordering::Relaxed));
        }
        is_stalled
    }

    /// Removes and merges the stalls of all finished threads. A stall that several threads saw
    /// counts once.
    pub(crate) fn take(&self) -> Episodes {
        let (mut all, mut episodes, mut lesser) = (Episodes::default(), Vec::new(), Vec::new());
        for thread in lock(&self.finished).drain(..) {
            all.dropped = all.dropped.max(thread.dropped);
            all.threshold_ns = all.threshold_ns.max(thread.threshold_ns);
            all.dropped_records += thread.dropped_records;
            all.median_ns = all.median_ns.max(thread.median_ns);
            all.records.extend(thread.records);
            lesser.extend(thread.lesser);
            episodes.extend(thread.kept);
        }
        sort_by_end(&mut episodes);
        episodes.into_iter().for_each(|episode| all.add(episode));
        let earlier_records = all.dropped_records;
        all.keep_worst();
        all.scale_sampled_stalls(all.dropped_records - earlier_records);
        all.lesser.extend(lesser);
        all
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Finds the stalls of one thread of the load generator.
#[derive(Debug)]
pub(crate) struct Finder {
    /// The broker whose response is being recorded.
    pub(crate) leader: Option<BrokerId>,
    /// A logarithmic histogram of the batches' service times, from send to acknowledgement.
    service_times: Vec<u64>,
    batches: u64,
    episodes: Episodes,
    records: RecordSample,
    signal: Arc<Signal>,
    all: Arc<Finders>,
}

impl Default for Finder {
    fn default() -> Finder {
        let [kept, lesser] = [2 * KEPT, KEPT].map(Vec::with_capacity);
        Finder {
            leader: None,
            service_times: vec![0; u64::BITS as usize * BUCKETS_PER_OCTAVE],
            batches: 0,
            episodes: Episodes {
                kept,
                lesser,
                threshold_ns: SAMPLED_MIN_NS,
                ..Episodes::default()
            },
            records: RecordSample::default(),
            signal: Arc::default(),
            all: Arc::default(),
        }
    }
}

impl Finder {
    /// Returns the shortest wait, in nanoseconds, for which the state of the brokers' threads and
    /// disks is sampled.
    fn sampled_ns(&self) -> u64 {
        threshold_ns(self.episodes.median_ns, Some(u64::MAX))
    }

    /// Tells the thread that samples the brokers' state when the oldest request in flight was sent.
    /// The request counts as overdue after two thirds of `sampled_ns`, so that a sample can still
    /// fall within its wait.
    pub(crate) fn awaits(&self, oldest: Option<MonotonicTime>) {
        let overdue_ns = oldest.map_or(0, |sent| sent.0 + self.sampled_ns() / 3 * 2);
        self.signal.overdue_ns.store(overdue_ns, Ordering::Relaxed);
    }

    /// Counts an acknowledged batch towards the median, also during the warm-up.
    pub(crate) fn served(&mut self, sent: MonotonicTime, at: MonotonicTime) {
        const STEPS: u64 = BUCKETS_PER_OCTAVE as u64;
        let service_ns = at.0.saturating_sub(sent.0).clamp(STEPS, u64::MAX / 4);
        let octave = (service_ns / STEPS).ilog2() as usize;
        let step = ((service_ns >> octave) - STEPS) as usize;
        self.service_times[octave * BUCKETS_PER_OCTAVE + step] += 1;
        self.batches += 1;
        if self.batches.is_power_of_two() || self.batches.is_multiple_of(MEDIAN_EVERY) {
            let mut below = 0;
            let median = self.service_times.iter().position(|count| {
                below += count;
                2 * below >= self.batches
            });
            let bucket = median.unwrap_or(0) as u64;
            let median_ns = (STEPS + bucket % STEPS) << (bucket / STEPS);
            self.episodes.median_ns = median_ns;
            self.episodes.threshold_ns = threshold_ns(median_ns, self.all.limit_ns);
        }
    }

    /// Records that the wait of a measured batch has ended, and adds it to the stalls if it was
    /// late.
    ///
    /// The batch waited for more records until `closed`. `request` runs from its first send to its
    /// acknowledgement, its failure or the end of the measurement.
    pub(crate) fn ended(
        &mut self,
        dues: &Dues,
        closed: Option<MonotonicTime>,
        request: Range<MonotonicTime>,
        gaps: Option<&Gaps>,
    ) {
        self.records.add(dues, request.end);
        let (leader, threshold_ns) = (self.leader.take(), self.episodes.threshold_ns);
        let ready = dues.oldest().max(closed.unwrap_or(MonotonicTime::ZERO));
        let is_late = |from: MonotonicTime| request.end.0.saturating_sub(from.0) > threshold_ns;
        if !is_late(ready) {
            return;
        }
        let stages = gaps.into_iter().flat_map(|gaps| {
            let beside = gaps.leader_sync_ns.map(|length_ns| (Stage::LeaderSync, length_ns));
            gaps.path().iter().copied().skip(1).chain(beside)
        });
        let length_ns = request.end.0.saturating_sub(request.start.0);
        let hold = stages
            .map(|(stage, length_ns)| Hold { stage: Some(stage), length_ns, leader })
            .max_by_key(Hold::weight)
            .unwrap_or(Hold { stage: None, length_ns, leader });
        let records = dues.iter().filter(|(due, _)| is_late(*due)).map(|(_, count)| count).sum();
        let span_ns = ready.0..request.end.0;
        if self.episodes.kept.len() == 2 * KEPT {
            self.episodes.keep_worst();
        }
        let return_ns = gaps.and_then(|gaps| gaps.path().last()).map_or(0, |(_, ns)| *ns);
        let driver_ns = return_ns.max(request.start.0.saturating_sub(ready.0));
        let episode = Episode { worst_ns: span_ns.clone(), span_ns, records, hold, driver_ns };
        if episode.latency_ns() > self.sampled_ns() {
            self.signal.had_late_batch.store(true, Ordering::Relaxed);
        }
        self.episodes.add(episode);
    }

    /// Forgets the stalls so far, and keeps the median.
    pub(crate) fn restart(&mut self) {
        self.episodes.kept.clear();
        self.episodes.lesser.clear();
        self.episodes.thinning = Thinning::default();
        (self.episodes.dropped, self.episodes.dropped_records) = (0, 0);
        self.records.clear();
    }

    pub(crate) fn finish(mut self) {
        self.awaits(None);
        self.episodes.scale_sampled_stalls(self.episodes.dropped_records);
        self.episodes.records.push(self.records);
        lock(&self.all.finished).push(self.episodes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime(ms * MS)
    }

    /// Returns a stall finder that has seen many batches with a latency of `median_ms`, and then
    /// one batch of two records for each (start, end) pair in `waits`.
    fn finder(all: &Arc<Finders>, median_ms: u64, waits: &[(u64, u64)]) -> Finder {
        let mut finder = all.register();
        (0..1000).for_each(|_| finder.served(at(0), at(median_ms)));
        for &(from, until) in waits {
            finder.served(at(from), at(until));
            finder.ended(&Dues::together(at(from), 2), None, at(from)..at(until), None);
        }
        finder
    }

    /// The start, end, worst latency and records of each stall.
    fn found(all: &Finders) -> Vec<[u64; 4]> {
        let row = |stall: &Episode| {
            [
                stall.span_ns.start / MS,
                stall.span_ns.end / MS,
                stall.latency_ns() / MS,
                stall.records,
            ]
        };
        all.take().kept.iter().map(row).collect()
    }

    #[test]
    fn overlapping_waits_are_one_stall_across_threads() {
        let all = Arc::default();
        finder(&all, 1, &[(0, 2), (100, 150), (130, 151), (150, 152), (300, 320)]).finish();
        finder(&all, 1, &[(90, 145)]).finish();
        assert_eq!(found(&all), [[90, 151, 55, 6], [300, 320, 20, 2]]);
    }

    #[test]
    fn neither_distance_nor_linger_is_a_stall() {
        let all = Arc::default();
        let mut distant = finder(&all, 100, &[(0, 250), (1000, 1400)]);
        distant.ended(&Dues::together(at(2000), 1), Some(at(2900)), at(2900)..at(3000), None);
        distant.finish();
        assert_eq!(found(&all), [[1000, 1400, 400, 2]]);
    }

    #[test]
    fn the_worst_are_kept_and_all_are_counted() {
        let all = Arc::default();
        let mut finder = finder(&all, 1, &[]);
        for (from, until) in (0..6_000).map(|n| (n * 9_000, n * 9_000 + 7_000 - n)) {
            finder.ended(&Dues::together(at(from), 2), None, at(from)..at(until), None);
        }
        finder.finish();
        let Episodes { kept, dropped, lesser, .. } = all.take();
        let dropped_records: u64 = lesser.iter().map(|episode| episode.records).sum();
        assert_eq!((kept.len(), dropped, dropped_records), (2_000, 4_000, 8_000));
        assert_eq!(kept.iter().map(Episode::latency_ns).min(), Some(5_001 * MS));
    }

    #[test]
    fn the_sampler_is_called_by_a_late_batch_or_an_overdue_response() {
        let all = Arc::default();
        let finder = finder(&all, 1, &[(0, 50)]);
        assert_eq!([51, 52].map(|ms| all.poll(at(ms))), [true, false]);
        finder.awaits(Some(at(100)));
        assert_eq!([105, 109].map(|ms| all.poll(at(ms))), [false, true]);
        finder.finish();
        assert!(!all.poll(at(200)));
    }

    #[test]
    fn the_threshold_follows_the_median_and_the_limit() {
        for (median_us, limit_us, expected_us) in [
            (60, None, 600),
            (200, None, 1_200),
            (900, None, 2_700),
            (60, Some(250), 250),
            (900, Some(400), 2_700),
            (900, Some(5_000), 5_000),
            (900, Some(50_000), 10_900),
            (20_000, Some(50_000), 60_000),
        ] {
            let found_ns = threshold_ns(median_us * 1_000, limit_us.map(|us| us * 1_000));
            assert_eq!(found_ns / 1_000, expected_us, "{median_us} {limit_us:?}");
        }
    }

    #[test]
    fn a_short_stall_is_found_without_calling_the_sampler() {
        let all = Arc::new(Finders::new(Some(Duration::from_millis(5))));
        finder(&all, 1, &[(0, 4), (100, 109)]).finish();
        assert!(!all.poll(at(110)));
        assert_eq!(found(&all), [[100, 109, 9, 2]]);
    }
}
