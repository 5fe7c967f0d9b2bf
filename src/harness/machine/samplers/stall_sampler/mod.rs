//! Samples the threads, cgroups and disks of the local brokers during a stall, so that its cause
//! can be named.
//!
//! Between stalls, the sampler's thread only polls the stall detectors (`Finders`) and takes an
//! occasional baseline sample. The thread reads only /proc and /sys, needs no privilege, and keeps
//! working while the brokers are blocked.

mod groups;
mod pauses;
mod target;

use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use self::pauses::{Delays, PauseWatch};
use self::target::Target;
use super::contamination::parse_cpu_line;
use super::drives::dirty_bytes;
use super::files::{Files, value};
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::stalls::attribution::Evidence;
use crate::runtime::measure::stalls::finder::Finders;
use crate::runtime::measure::stalls::sample::Sample;
use crate::runtime::measure::stalls::thinning::Thinning;
use crate::runtime::measure::{clock, threads};

/// The burst size of the sampler's CPU budget: the budget that accrues in this time may be spent at
/// once.
const BUDGET_BURST: Duration = Duration::from_secs(2);
/// The most thread samples that are kept, which limits their memory to about 10 MB. Beyond this
/// number, the samples of the shortest stalls are dropped.
const THREAD_SAMPLES_MAX: usize = 100_000;
/// The length of a clock tick in /proc/stat, in nanoseconds.
const TICK_NS: u64 = 10_000_000;
/// Memory counts as low if the available memory is less than the total divided by this number. The
/// value was chosen empirically.
const LOW_MEMORY_DIVISOR: u64 = 10;

/// The intervals and the CPU budget of the stall sampler. More frequent samples show more, but each
/// wake-up takes CPU time from the load.
#[derive(Clone, Copy)]
pub(crate) struct Effort {
    /// The sleep period of the threads that detect pauses of the machine.
    sleep: Duration,
    /// The interval at which the sampler polls for stalls, which is also the shortest interval
    /// between samples.
    poll: Duration,
    /// The longest interval between samples during a stall. The interval grows with the length of
    /// the stall, and even an exhausted CPU budget does not extend it beyond this.
    gap_max: Duration,
    baseline_every: Duration,
    /// The inverse of the sampler's CPU budget. With 50, sampling may use 1/50 of one CPU's time.
    cpu_budget_divisor: u32,
}

impl Effort {
    /// The settings for a load at a fixed rate. The intervals are about half as long as the
    /// shortest stall that is to be sampled.
    pub(crate) const PACED: Effort = Effort {
        sleep: Duration::from_millis(4),
        poll: Duration::from_millis(5),
        gap_max: Duration::from_millis(100),
        baseline_every: Duration::from_millis(250),
        cpu_budget_divisor: 50,
    };
    /// The settings for a load at maximum throughput, tuned to use less than 1 % of a run's CPU
    /// time on two virtual CPUs.
    pub(crate) const MAX_THROUGHPUT: Effort = Effort {
        sleep: Duration::from_millis(100),
        poll: Duration::from_millis(100),
        gap_max: Duration::from_millis(500),
        baseline_every: Duration::from_secs(1),
        cpu_budget_divisor: 500,
    };
}

/// A broker on this host.
pub(crate) struct LocalBroker {
    pub(crate) id: BrokerId,
    pub(crate) pid: u32,
    pub(crate) data_dir: PathBuf,
}

/// A running stall sampler. Dropping it ends its threads.
pub(crate) struct StallSampler {
    running: Sender<()>,
    thread: JoinHandle<Vec<Sample>>,
    pauses: PauseWatch,
    effort: Effort,
    drive_sharers: Vec<Vec<BrokerId>>,
}

impl StallSampler {
    pub(crate) fn start(
        brokers: &[LocalBroker],
        finders: Arc<Finders>,
        effort: Effort,
    ) -> io::Result<Self> {
        let targets = Target::all(brokers);
        let drive_sharers = targets.iter().map(Target::sharers).collect();
        let budget = Budget::new(effort);
        let sampler = Sampler { targets, finders, files: Files::new(), budget };
        let (running, ended) = mpsc::channel();
        let thread = threads::start("stall sampler", move || sampler.run(effort, &ended))?;
        Ok(StallSampler {
            running,
            thread,
            pauses: PauseWatch::start(effort.sleep)?,
            effort,
            drive_sharers,
        })
    }

    /// Stops sampling and returns the samples and the machine's pauses. The fields of `Evidence`
    /// that come from the brokers' own reports are left for the caller to fill in.
    pub(crate) fn finish(self) -> Evidence {
        drop(self.running);
        let delays = self.pauses.finish();
        let is_watched = delays.is_some();
        let Delays { pauses, stops, crowded } = delays.unwrap_or_default();
        Evidence {
            pauses: is_watched.then_some(pauses),
            stops,
            crowded,
            samples: self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            drive_sharers: self.drive_sharers,
            misses_short_pauses: self.effort.sleep > Effort::PACED.sleep,
            ..Evidence::default()
        }
    }
}

struct Sampler {
    targets: Vec<Target>,
    finders: Arc<Finders>,
    files: Files,
    budget: Budget,
}

impl Sampler {
    fn run(mut self, effort: Effort, ended: &Receiver<()>) -> Vec<Sample> {
        let Effort { poll, gap_max, baseline_every, .. } = effort;
        let (first, _) = self.take(Duration::ZERO, false);
        let (mut kept, mut baseline) = (Kept::default(), None);
        let (mut stalled_since, mut sampled) = (None, MonotonicTime::ZERO);
        let (mut gap, mut due) = (poll, clock::now().plus(poll));
        while ended.recv_timeout(gap) == Err(RecvTimeoutError::Timeout) {
            let now = clock::now();
            let late = now.since(due);
            let is_stalled = self.finders.poll(now) || late > poll;
            let mut busy = Duration::ZERO;
            if is_stalled || stalled_since.is_some() {
                if stalled_since.is_none() {
                    kept.stalls.push(Vec::new());
                }
                let (sample, cost) = self.take(late, false);
                baseline.take().into_iter().chain([sample]).for_each(|sample| kept.push(sample));
                stalled_since = is_stalled.then_some(stalled_since.unwrap_or(now));
                (sampled, busy) = (now, cost);
            } else if now.since(sampled) >= baseline_every {
                let (sample, cost) = self.take(late, true);
                if let Some(earlier) = baseline.replace(sample) {
                    kept.push_baseline(earlier);
                }
                (sampled, busy) = (now, cost);
            }
            let stalled = now.since(stalled_since.unwrap_or(now));
            gap = (stalled / 4).max(self.budget.wait(now)).clamp(poll, gap_max);
            // Compute when the next sample is due from this sample's CPU time rather than its wall
            // time, so that time in which the sampler was blocked counts as lateness of the next
            // one.
            due = now.plus(busy + gap);
        }
        let (last, _) = self.take(clock::now().since(due), false);
        let mut all = kept.baselines;
        all.extend(kept.stalls.into_iter().flatten().chain(baseline).chain([first, last]));
        all.sort_unstable_by_key(|sample| sample.at_ns);
        all
    }

    /// Takes a sample, and returns it with the CPU time that it cost.
    fn take(&mut self, late: Duration, is_baseline: bool) -> (Sample, Duration) {
        let Sampler { targets, finders, files, budget } = self;
        let (used, now) = (clock::thread_cpu_time(), clock::now());
        files.next_round();
        let process = |target: &mut Target| {
            if !is_baseline {
                target.refresh(now, files);
            }
            target.sample(finders, is_baseline, files)
        };
        let processes = targets.iter_mut().map(process).collect();
        let cpus = files.read(Path::new("/proc/stat")).and_then(parse_cpu_line);
        let memory = files.read(Path::new("/proc/meminfo")).unwrap_or_default();
        let kibibytes = value(memory, "MemAvailable:").zip(value(memory, "MemTotal:"));
        let sample = Sample {
            at_ns: now.0,
            late_ns: late.as_nanos() as u64,
            is_baseline,
            stolen_ns: cpus.map(|(_, stolen)| stolen * TICK_NS),
            dirty_bytes: dirty_bytes(memory),
            is_memory_low: kibibytes
                .is_some_and(|(available, total)| available < total / LOW_MEMORY_DIVISOR),
            processes,
        };
        let cost = clock::thread_cpu_time().saturating_sub(used);
        budget.spend(now, cost);
        (sample, cost)
    }
}

/// A token bucket for the CPU time of samples.
struct Budget {
    effort: Effort,
    /// The time at which the budget will have paid for all samples so far.
    earned: MonotonicTime,
}

impl Budget {
    fn new(effort: Effort) -> Budget {
        Budget { effort, earned: MonotonicTime::ZERO }
    }

    fn spend(&mut self, now: MonotonicTime, cost: Duration) {
        let price = (cost * self.effort.cpu_budget_divisor).min(self.effort.gap_max);
        self.earned = self.earned.max(now).plus(price);
    }

    /// Returns how long the sampler must wait until its budget allows another sample.
    fn wait(&self, now: MonotonicTime) -> Duration {
        self.earned.since(now.plus(BUDGET_BURST))
    }
}

/// The samples that are kept: those of each stall, preceded by the last of the periodic samples
/// that are taken between stalls (baselines).
#[derive(Default)]
struct Kept {
    stalls: Vec<Vec<Sample>>,
    size: usize,
    /// An evenly thinned selection of the samples from between stalls, apart from those that
    /// directly precede a stall in `stalls`. They serve as evidence for stalls that end before they
    /// can be sampled.
    baselines: Vec<Sample>,
    thinning: Thinning,
}

impl Kept {
    fn push_baseline(&mut self, sample: Sample) {
        let most = THREAD_SAMPLES_MAX / 4 / size(std::slice::from_ref(&sample)).max(1);
        self.thinning.offer(sample, &mut self.baselines, most);
    }

    fn push(&mut self, sample: Sample) {
        let mut current = self.stalls.pop().unwrap_or_default();
        if self.size >= THREAD_SAMPLES_MAX {
            self.shrink(&mut current);
        }
        self.size += size(std::slice::from_ref(&sample));
        current.push(sample);
        self.stalls.push(current);
    }

    /// Drops every second sample of the long stalls, and then drops the shortest stalls until about
    /// half of `THREAD_SAMPLES_MAX` is free.
    fn shrink(&mut self, current: &mut Vec<Sample>) {
        const ENOUGH: usize = 64;
        for stall in
            self.stalls.iter_mut().chain([&mut *current]).filter(|stall| stall.len() > ENOUGH)
        {
            let last = stall.pop();
            *stall = std::mem::take(stall).into_iter().step_by(2).chain(last).collect();
        }
        self.stalls.sort_unstable_by_key(|stall| {
            let first = stall.iter().find(|sample| !sample.is_baseline);
            Reverse(first.zip(stall.last()).map(|(a, b)| b.at_ns - a.at_ns + a.late_ns))
        });
        self.size = size(current);
        self.stalls.retain(|stall| {
            let has_room = self.size < THREAD_SAMPLES_MAX / 2;
            self.size += if has_room { size(stall) } else { 0 };
            has_room
        });
        self.stalls.sort_unstable_by_key(|stall| stall.first().map(|sample| sample.at_ns));
    }
}

fn size(samples: &[Sample]) -> usize {
    samples
        .iter()
        .flat_map(|sample| &sample.processes)
        .map(|process| 1 + process.threads.len())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::measure::stalls::sample::Process;

    #[test]
    fn endless_stalls_are_sampled_within_the_budget_unless_that_would_blind_the_sampler() {
        let samples_in_100_s = |cost_us| {
            let (mut budget, mut samples) = (Budget::new(Effort::PACED), 0);
            for now in (10_000..110_000).map(|ms| MonotonicTime(ms * 1_000_000)) {
                if budget.wait(now).is_zero() {
                    budget.spend(now, Duration::from_micros(cost_us));
                    samples += 1;
                }
            }
            samples
        };
        assert_eq!([400, 50_000].map(samples_in_100_s), [5_100, 1_020]);
    }

    #[test]
    fn memory_is_bounded_and_the_longest_stall_keeps_its_samples() {
        let (mut kept, mut times) = (Kept::default(), 0..);
        for length in [2, 50].into_iter().chain([3; 1000]).chain([3000]) {
            if length == 3000 {
                assert!(kept.stalls.iter().any(|stall| stall.len() == 50));
            }
            kept.stalls.push(Vec::new());
            for at_ns in times.by_ref().take(length) {
                let processes = vec![Process::default(); 100];
                kept.push(Sample { at_ns, processes, ..Sample::default() });
            }
        }
        let all = kept.stalls.concat();
        assert!(size(&all) <= THREAD_SAMPLES_MAX && all.is_sorted_by_key(|sample| sample.at_ns));
    }
}
