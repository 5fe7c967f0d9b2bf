//! Groups late batches into stalls, and tells the sampler when one is under way.
//!
//! A batch is late if it exceeds the median by 10 ms and by twice the median. That median is of the
//! time from the actual send, so a backlog in the driver does not raise it. Late batches whose
//! waits overlap are one stall.
//!
//! Hot path: a counter and a comparison per batch, with no lock or allocation.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::unpaused::RecordSample;
use crate::measure::dues::Dues;
use crate::measure::stage::{Gaps, Stage};
use crate::types::{BrokerId, MonotonicTime};

/// The worst stalls of a repeat, whose causes are sought.
const KEPT: usize = 2_000;
/// Shorter delays end before they can be sampled.
const EXCESS_MIN_NS: u64 = 10_000_000;
/// Batches between two updates of the median, once there are that many.
const MEDIAN_EVERY: u64 = 256;
const BUCKETS_PER_OCTAVE: usize = 8;

/// One or more late batches whose waits overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    pub(crate) span_ns: Range<u64>,
    /// The wait of its slowest record, without linger.
    pub(crate) worst_ns: Range<u64>,
    pub(crate) records: u64,
    pub(crate) hold: Hold,
}

/// The longest time that a batch spent in one stage after it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    /// `None` without stage timestamps; the hold is then the whole request.
    pub(crate) stage: Option<Stage>,
    pub(crate) length_ns: u64,
    pub(crate) leader: Option<BrokerId>,
}

impl Hold {
    pub(crate) fn is_sync(&self) -> bool {
        matches!(self.stage, Some(Stage::LeaderSync | Stage::FollowerSync))
    }

    /// Batches behind a slow sync wait about as long in other stages, so a sync counts for more.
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
        if other.hold.weight() > self.hold.weight() {
            self.hold = other.hold;
        }
        if other.latency_ns() > self.latency_ns() {
            self.worst_ns = other.worst_ns;
        }
    }
}

/// The stalls of one thread, or of all.
#[derive(Debug, Default)]
pub(crate) struct Episodes {
    /// The worst ones, in order of time.
    pub(crate) kept: Vec<Episode>,
    pub(crate) dropped: u64,
    pub(crate) dropped_records: u64,
    pub(crate) median_ns: u64,
    pub(crate) threshold_ns: u64,
    /// A sample of all records, late or not, from each finished thread.
    pub(crate) records: Vec<RecordSample>,
}

impl Episodes {
    /// Episodes must be added in the order of their ends.
    fn add(&mut self, mut episode: Episode) {
        while let Some(last) = self.kept.pop_if(|last| last.span_ns.end >= episode.span_ns.start) {
            episode.merge(last);
        }
        self.kept.push(episode);
    }

    fn keep_worst(&mut self) {
        self.dropped += self.kept.len().saturating_sub(KEPT) as u64;
        self.kept.sort_unstable_by_key(|episode| Reverse(episode.latency_ns()));
        self.dropped_records += self.kept.iter().skip(KEPT).map(|rest| rest.records).sum::<u64>();
        self.kept.truncate(KEPT);
        sort_by_end(&mut self.kept);
    }
}

fn sort_by_end(episodes: &mut [Episode]) {
    episodes.sort_unstable_by_key(|episode| episode.span_ns.end);
}

/// What one finder tells the sampler. It has a cache line to itself.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Signal {
    /// When the oldest request in flight is overdue; zero if there is none.
    overdue_ns: AtomicU64,
    had_late_batch: AtomicBool,
}

/// The finders of one cell. Each takes the locks only when it starts and when it finishes.
#[derive(Debug, Default)]
pub(crate) struct Finders {
    /// Each with the id of its thread.
    signals: Mutex<Vec<(Option<u32>, Arc<Signal>)>>,
    finished: Mutex<Vec<Episodes>>,
}

impl Finders {
    /// A finder for the calling thread.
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

    /// The stalls of all finished threads. One that several of them saw counts once.
    pub(crate) fn take(&self) -> Episodes {
        let (mut all, mut episodes) = (Episodes::default(), Vec::new());
        for thread in lock(&self.finished).drain(..) {
            all.dropped = all.dropped.max(thread.dropped);
            all.threshold_ns = all.threshold_ns.max(thread.threshold_ns);
            all.dropped_records += thread.dropped_records;
            all.median_ns = all.median_ns.max(thread.median_ns);
            all.records.extend(thread.records);
            episodes.extend(thread.kept);
        }
        sort_by_end(&mut episodes);
        episodes.into_iter().for_each(|episode| all.add(episode));
        all.keep_worst();
        all
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Finds the stalls of one driver thread.
#[derive(Debug)]
pub(crate) struct Finder {
    /// The broker whose response is being recorded.
    pub(crate) leader: Option<BrokerId>,
    /// Batches by the logarithm of their service time.
    service_times: Vec<u64>,
    batches: u64,
    episodes: Episodes,
    records: RecordSample,
    signal: Arc<Signal>,
    all: Arc<Finders>,
}

impl Default for Finder {
    fn default() -> Finder {
        let kept = Vec::with_capacity(2 * KEPT);
        Finder {
            leader: None,
            service_times: vec![0; u64::BITS as usize * BUCKETS_PER_OCTAVE],
            batches: 0,
            episodes: Episodes { kept, threshold_ns: EXCESS_MIN_NS, ..Episodes::default() },
            records: RecordSample::default(),
            signal: Arc::default(),
            all: Arc::default(),
        }
    }
}

impl Finder {
    /// Tells the sampler when the oldest request in flight was sent. It is overdue before it is
    /// late, so that short stalls are sampled too.
    pub(crate) fn awaits(&self, oldest: Option<MonotonicTime>) {
        let overdue_ns = oldest.map_or(0, |sent| sent.0 + self.episodes.threshold_ns / 3 * 2);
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
            self.episodes.threshold_ns = median_ns + EXCESS_MIN_NS.max(2 * median_ns);
        }
    }

    /// The wait of a measured batch is over. It lingered until `closed`, and `request` runs from
    /// its first attempt to its acknowledgement, its failure or the end of the cell.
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
        self.episodes.add(Episode { worst_ns: span_ns.clone(), span_ns, records, hold });
        self.signal.had_late_batch.store(true, Ordering::Relaxed);
    }

    /// Forgets the stalls so far, and keeps the median.
    pub(crate) fn restart(&mut self) {
        self.episodes.kept.clear();
        (self.episodes.dropped, self.episodes.dropped_records) = (0, 0);
        self.records.clear();
    }

    pub(crate) fn finish(mut self) {
        self.awaits(None);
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

    /// A finder that has seen many batches of `median_ms`, and then these waits of two records.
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
        let row = |it: &Episode| {
            [it.span_ns.start / MS, it.span_ns.end / MS, it.latency_ns() / MS, it.records]
        };
        all.take().kept.iter().map(row).collect()
    }

    #[test]
    fn overlapping_waits_are_one_stall_across_threads() {
        let all = Arc::default();
        finder(&all, 1, &[(0, 10), (100, 150), (130, 151), (149, 152), (300, 320)]).finish();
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
        let Episodes { kept, dropped, dropped_records, .. } = all.take();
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
}
