//! Names the cause of a stall from what was observed while its slowest record waited.
//!
//! Something that merely happened at the same time does not count as a cause. The stage in which
//! the record waited selects the threads that it can have waited for, and one of them must have
//! been stopped, blocked or runnable for at least half of the wait. Only then are the counters of
//! that thread's disks ([`drives`]) or CPUs used to find out why. A pause of the machine and a lack
//! of memory delay the sampler too, so each has a check that needs no sample from within the wait.
//!
//! A [`short`] stall ends before it is sampled, and is judged by its stages. The rules only say
//! which causes have evidence; the order of [`Cause`] decides between them.
//!
//! `make stall-check` tests the rules and their fitted thresholds against stalls with known causes.

mod drives;
mod ledger;
mod short;
mod window;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use self::ledger::Ledger;
use self::short::Pattern;
use self::window::Window;
use super::cause::Cause;
use super::finder::{Episode, Episodes, SAMPLED_MIN_NS};
use super::log_waits::{self, LogWaits};
use super::sample::{Process, Role, Sample, State, Thread};
use super::spans::Spans;
use crate::kafka::types::{Acks, BrokerId};
use crate::runtime::measure::stage::Stage;

/// The fraction of a late record's wait that memory pressure (PSI) must cover to explain it. The
/// value is fitted to stalls with known causes, and is below a half because the kernel averages
/// pressure over the busy CPUs, so one waiting thread counts for less than its time.
const PRESSURE_FRACTION: f64 = 0.25;
/// How long before a late record's wait, in nanoseconds, memory reclaim may have happened and still
/// be blamed for the write-back during it. The value is fitted to stalls with known causes.
const RECLAIM_LEAD_NS: u64 = 1_000_000_000;
/// The least memory pressure, in nanoseconds, that shows a reclaim. The kernel throttles reclaim
/// for 100 ms when it meets pages under write-back, and [`PRESSURE_FRACTION`] of that is counted.
const RECLAIM_WAIT_NS_MIN: u64 = 25_000_000;
/// The fraction of the time around a late record's wait for which a CPU quota must have throttled a
/// process to be blamed, even if the counter did not show it during the wait itself. The value is a
/// convention.
const LASTING_THROTTLE_FRACTION: f64 = 2.0 / 3.0;
/// The rounding error of stolen time, in nanoseconds: half of the 10 ms tick in which the kernel
/// reports it.
const STEAL_ROUNDING_NS: u64 = 5_000_000;

// Parts of the names of kernel functions in which a thread waits.
const FREEZE_WAITS: &[&str] = &["percpu_rwsem_wait", "sb_start_write"];
const MEMORY_WAITS: &[&str] = &["reclaim_throttle", "mem_cgroup", "shrink_", "try_to_free_pages"];
const DIRTY_PAGE_WAITS: &[&str] = &["balance_dirty_pages"];
const FILE_SYSTEM_WAITS: &[&str] =
    &["ext4", "jbd2", "transaction", "get_write_access", "xfs", "xlog", "btrfs"];
const PAGE_WAITS: &[&str] = &["folio_wait", "wait_on_page"];
const OTHER_IO_WAITS: &[&str] =
    &["rq_qos", "iomap", "wb_wait_for", "bio", "blk", "buffer", "io_schedule"];

/// The observations from which the causes of stalls are named, for one repeat of a benchmark. All
/// times are on the load generator's clock.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The samples of the states and counters of the brokers and the load generator, in order of
    /// time.
    pub(crate) samples: Vec<Sample>,
    /// For each sampled process, the brokers that write to its disks.
    pub(crate) drive_sharers: Vec<Vec<BrokerId>>,
    /// The periods in which the whole machine was paused, or `None` if pauses could not be
    /// observed.
    pub(crate) pauses: Option<Spans>,
    /// When the load generator's process was stopped or throttled while the machine ran.
    pub(crate) stops: Spans,
    /// The periods in which a probe thread that only sleeps had to wait for a CPU.
    pub(crate) crowded: Spans,
    /// Whether only long pauses were watched for, to avoid disturbing a cluster that runs at
    /// maximum throughput.
    pub(crate) misses_short_pauses: bool,
    /// Whether the brokers are known to acknowledge from the page cache.
    pub(crate) is_unsynced: bool,
    pub(crate) log_waits: LogWaits,
    /// When each broker flushed or prepared segments in the background.
    pub(crate) flushes: BTreeMap<BrokerId, Spans>,
}

/// Where and why the records of a stall waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attribution {
    pub(crate) cause: Cause,
    pub(crate) broker: Option<BrokerId>,
    pub(crate) stage: Option<Stage>,
    pub(crate) kernel_wait: Option<String>,
}

/// Names the causes of one repeat's stalls.
pub(crate) struct Rules<'a> {
    evidence: &'a Evidence,
    acks: Acks,
    median_ns: u64,
    /// For each sampled process, how many bytes its disks wrote for the brokers and for other
    /// processes, and the highest speed that those disks have shown.
    ledgers: Vec<Ledger>,
    pattern: Pattern,
}

impl<'a> Rules<'a> {
    pub(crate) fn new(evidence: &'a Evidence, acks: Acks, episodes: &Episodes) -> Rules<'a> {
        let processes = evidence.samples.first().map_or(0, |sample| sample.processes.len());
        let ledgers = (0..processes).map(|index| Ledger::new(&evidence.samples, index)).collect();
        let pattern = Pattern::new(episodes, evidence);
        Rules { evidence, acks, median_ns: episodes.median_ns, ledgers, pattern }
    }

    pub(crate) fn attribute(&self, episode: &Episode) -> Attribution {
        use Cause::*;
        let Evidence { samples, pauses, log_waits, .. } = self.evidence;
        let paused_ns = pauses.as_ref().map_or(0, |pauses| pauses.covered_ns(&episode.worst_ns));
        let window = Window::new(episode.worst_ns.clone(), samples, paused_ns);
        let suspects = self.suspects(episode, &window);
        let is_sampled = window.length_ns >= SAMPLED_MIN_NS;
        let seen = if is_sampled { &suspects[..] } else { &[] };
        let sampled = sampled(episode, &window, seen);
        let delay_ns = window.length_ns.saturating_sub(self.median_ns).max(window.length_ns / 2);

        let mut shown = Vec::new();
        if seen.iter().any(Suspect::is_under_pressure) {
            shown.push((Memory, sampled.broker));
        }
        if paused_ns >= delay_ns / 2 || sampled.cause == CpuStolen && paused_ns >= delay_ns / 4 {
            shown.push((MachinePaused, None));
        }
        if let Some((cause, broker)) = log_waits::explain(episode, self.acks, log_waits) {
            let waiting = seen.iter().find(|suspect| suspect.broker == Some(broker));
            let of_drives = waiting.and_then(Suspect::drives).unwrap_or(Unknown);
            shown.push((cause.min(of_drives), Some(broker)));
        }
        if short::is_short(episode, sampled.cause) && !self.evidence.misses_short_pauses {
            shown.extend(suspects.iter().map(|suspect| suspect.short(episode, delay_ns)));
        }
        match shown.into_iter().min().filter(|(cause, _)| *cause < sampled.cause) {
            Some((Memory, _)) => Attribution { cause: Memory, ..sampled },
            Some((cause, broker)) => {
                Attribution { cause, broker, stage: sampled.stage, kernel_wait: None }
            }
            None => sampled,
        }
    }

    /// Returns the processes that the stall can have waited for: the load generator, and the
    /// brokers that an acknowledgement needs.
    fn suspects(&'a self, episode: &Episode, window: &'a Window<'a>) -> Vec<Suspect<'a>> {
        let hold = episode.hold;
        let processes = window.all.iter().take(1).flat_map(|sample| &sample.processes);
        let suspect = |(index, &Process { broker, .. }): (usize, &Process)| {
            let is_follower = broker.zip(hold.leader).is_some_and(|(own, leader)| own != leader);
            // Waiting for a follower's fetch counts as waiting for its sync, because it fetches
            // again only once it has synced what it fetched before.
            let is_syncing = hold.is_sync() || hold.stage == Some(Stage::FetchWait) && is_follower;
            (self.acks == Acks::All || !is_follower).then_some(Suspect {
                rules: self,
                window,
                index,
                broker,
                is_syncing,
            })
        };
        processes.enumerate().filter_map(suspect).collect()
    }
}

/// Names the cause of a stall from the sampled thread states of the `suspects`, the processes that
/// its slowest record can have waited for.
fn sampled(episode: &Episode, window: &Window<'_>, suspects: &[Suspect<'_>]) -> Attribution {
    let hold = episode.hold;
    // The stall is put down to a request's longest stage only if that stage lasted at least a
    // quarter of the record's wait. Otherwise the record waited in a backlog of the load generator,
    // which built up over many requests or without any.
    let is_one_hold = hold.length_ns >= window.length_ns / 4;
    let stage = if is_one_hold { hold.stage } else { Some(Stage::ScheduleLag) };
    let place = Place::of(stage);
    let may_be_driver = matches!(stage, Some(Stage::ScheduleLag | Stage::Return));
    let is_in_stage = |suspect: &&Suspect<'_>| match (suspect.broker, place) {
        (None, _) => may_be_driver,
        (broker, Place::Leader) => broker == hold.leader,
        (broker, Place::Follower) => broker != hold.leader,
        (_, Place::Anywhere) => true,
    };
    let findings = suspects.iter().filter(is_in_stage).filter_map(|suspect| {
        let is_leader = suspect.broker == hold.leader;
        let is_own_sync = hold.is_sync() && (is_leader == (hold.stage == Some(Stage::LeaderSync)));
        let found = suspect.stopped().or_else(|| suspect.blocked()).or_else(|| suspect.cpu());
        found.or_else(|| is_own_sync.then(|| suspect.asynchronous_io())?)
    });
    // A stopped broker ranks first. A thread that is runnable in every sample may still have served
    // the record between the samples, but a stopped one cannot have.
    let rank = |found: &Finding| {
        (found.cause == Cause::BrokerStopped, found.seen_ns, Reverse(found.cause))
    };
    let leader = hold.leader.filter(|_| place == Place::Leader && !may_be_driver);
    let (cause, broker, kernel_wait) = match findings.max_by_key(rank) {
        Some(best) => (best.cause, best.broker.or(leader), best.kernel_wait),
        None if may_be_driver
            && !suspects.is_empty()
            && window.is_most(window.late_ns.saturating_sub(window.paused_ns)) =>
        {
            (Cause::Driver, None, None)
        }
        None => (Cause::Unknown, leader, None),
    };
    Attribution { cause, broker, stage, kernel_wait }
}

/// Which brokers can prolong a stage of a request: the leader, a follower, or any of them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Leader,
    Follower,
    Anywhere,
}

impl Place {
    fn of(stage: Option<Stage>) -> Place {
        use Stage::*;
        match stage {
            Some(Send | Validate | Append | LeaderSync | Return) => Place::Leader,
            Some(FollowerAppend | FollowerSync) => Place::Follower,
            _ => Place::Anywhere,
        }
    }
}

struct Finding {
    cause: Cause,
    /// The nanoseconds of the late record's wait for which samples showed a thread in the state
    /// that indicates this finding's cause.
    seen_ns: u64,
    broker: Option<BrokerId>,
    kernel_wait: Option<String>,
}

/// A process that the record may have waited for.
struct Suspect<'a> {
    rules: &'a Rules<'a>,
    window: &'a Window<'a>,
    index: usize,
    broker: Option<BrokerId>,
    /// Whether the record waited for a disk sync. If so, the process's writer threads are examined
    /// as well as its event loops.
    is_syncing: bool,
}

impl Suspect<'_> {
    fn threads<'p>(&self, process: &'p Process) -> impl Iterator<Item = &'p Thread> + use<'p> {
        let is_syncing = self.is_syncing;
        process.threads.iter().filter(move |thread| thread.role == Role::EventLoop || is_syncing)
    }

    fn samples(&self) -> impl Iterator<Item = (&Process, u64)> {
        self.window.inside.iter().map(|(sample, ns)| (&sample.processes[self.index], *ns))
    }

    fn time(&self, holds: &dyn Fn(&Process) -> bool) -> u64 {
        self.samples().filter(|(process, _)| holds(process)).map(|(_, ns)| ns).sum()
    }

    fn mostly(&self, holds: &dyn Fn(&Process) -> bool) -> bool {
        self.window.is_most(self.time(holds))
    }

    fn thread_time(&self, holds: &dyn Fn(&Thread) -> bool) -> u64 {
        self.time(&|process| self.threads(process).any(holds))
    }

    fn increase(&self, counter: &dyn Fn(&Process) -> Option<u64>) -> (u64, u64) {
        self.window.increase(&|sample| counter(&sample.processes[self.index])).unwrap_or((0, 0))
    }

    fn finding(&self, cause: Cause, seen_ns: u64) -> Finding {
        Finding { cause, seen_ns, broker: self.broker, kernel_wait: None }
    }

    /// Returns whether one of this broker's threads satisfied the predicate `holds` (such as being
    /// stopped) both before and after the record's wait. The record was then acknowledged without
    /// this broker, which therefore is not in the ISR and did not cause the wait.
    fn is_bystander(&self, holds: &dyn Fn(&Thread) -> bool) -> bool {
        let shows = |sample: &Sample| self.threads(&sample.processes[self.index]).any(holds);
        self.window.before.is_some_and(shows) && self.window.after.is_some_and(shows)
    }

    fn stopped(&self) -> Option<Finding> {
        let is_stopped = |thread: &Thread| thread.state == State::Stopped;
        let seen_ns = self.thread_time(&is_stopped);
        (self.window.is_most(seen_ns) && !self.is_bystander(&is_stopped))
            .then(|| self.finding(Cause::BrokerStopped, seen_ns))
    }

    fn blocked(&self) -> Option<Finding> {
        let seen_ns = self.thread_time(&|thread| kernel_wait(thread).is_some());
        if !self.window.is_most(seen_ns) {
            return None;
        }
        let mut waits = Vec::new();
        for wait in
            self.samples().flat_map(|(process, _)| self.threads(process)).filter_map(kernel_wait)
        {
            if !waits.contains(&wait) {
                waits.push(wait);
            }
        }
        let time_in = |wait: &&str| self.thread_time(&|thread| kernel_wait(thread) == Some(*wait));
        let wait = waits.into_iter().max_by_key(time_in)?;
        let is_io =
            [FILE_SYSTEM_WAITS, PAGE_WAITS, OTHER_IO_WAITS].iter().any(|kind| is(wait, kind));
        let (is_broker, is_throttled) = (self.broker.is_some(), is(wait, DIRTY_PAGE_WAITS));
        let awaits_drives =
            is_broker && (is_io || is_throttled || self.is_syncing) && !is(wait, MEMORY_WAITS);
        let of_drives = match self.drives() {
            // A segment flush lowers the number of dirty pages, so it cannot be why the kernel
            // throttled a writer.
            Some(Cause::RollFlush) if is_throttled => None,
            cause => cause,
        };
        let cause = Cause::first(&[
            (Cause::FileSystemFrozen, is_broker && is(wait, FREEZE_WAITS)),
            (Cause::Memory, self.waits_for_memory(wait)),
            (of_drives.unwrap_or(Cause::Unknown), awaits_drives),
            (Cause::WriteBack, is_broker && is_throttled),
            (Cause::FileSystem, is_broker && of_drives.is_none() && is(wait, FILE_SYSTEM_WAITS)),
            (Cause::Driver, !is_broker),
        ]);
        let kernel_wait = (!wait.is_empty()).then(|| wait.to_owned());
        Some(Finding { kernel_wait, ..self.finding(cause, seen_ns) })
    }

    /// Attributes a wait for an asynchronous write to the disks. No thread blocks on such a write,
    /// so only the stage shows the wait, and the finding names no broker because followers cannot
    /// be told apart.
    fn asynchronous_io(&self) -> Option<Finding> {
        let is_idle =
            |process: &Process| self.threads(process).all(|thread| thread.state == State::Sleeping);
        let cause = self.drives().filter(|_| self.mostly(&is_idle))?;
        Some(Finding { broker: None, ..self.finding(cause, 0) })
    }

    /// Returns whether the process's control groups or the machine ran out of memory around the
    /// wait. That alone is harmless, since the page cache fills any limit.
    fn is_memory_full(&self) -> bool {
        let hits = |sample: &Sample| sample.processes[self.index].memory_limit_hits;
        let around = self.window.before.zip(self.window.after);
        around.is_some_and(|(before, after)| hits(after) > hits(before) || after.is_memory_low)
    }

    fn is_under_pressure(&self) -> bool {
        let least_ns = PRESSURE_FRACTION * self.window.length_ns as f64;
        self.is_memory_full()
            && self.increase(&|process| process.memory_wait_ns).0 as f64 >= least_ns
    }

    /// Returns whether the process waited for memory at a limit shortly before the stall. Reclaim
    /// that meets dirty pages starts their write-back, which goes on after the pressure has ended.
    fn has_just_reclaimed(&self) -> bool {
        let Window { all, wait, after, .. } = self.window;
        let from = all.partition_point(|sample| sample.at_ns + RECLAIM_LEAD_NS < wait.start);
        all.get(from).zip(*after).is_some_and(|(earlier, after)| {
            let [then, now] = [earlier, after].map(|sample| &sample.processes[self.index]);
            let waits_ns = then.memory_wait_ns.zip(now.memory_wait_ns);
            (now.memory_limit_hits > then.memory_limit_hits || after.is_memory_low)
                && waits_ns.is_some_and(|(then, now)| now >= then + RECLAIM_WAIT_NS_MIN)
        })
    }

    /// Returns whether a thread blocked in the kernel function `wait` is waiting because of a lack
    /// of memory.
    ///
    /// Besides waits in reclaim itself, two cases count if memory is full. If the kernel does not
    /// report memory pressure, a thread that waits for a page's write-back without syncing is
    /// assumed to be reclaiming it. And a thread throttled for dirty pages counts if the disks keep
    /// up, because a control group's allowance of dirty pages is a fraction of its memory limit.
    fn waits_for_memory(&self, wait: &str) -> bool {
        let is_uncounted = self.mostly(&|process| process.memory_wait_ns.is_none());
        let reclaims = is_uncounted && self.rules.evidence.is_unsynced && is(wait, PAGE_WAITS);
        let lacks_allowance = is(wait, DIRTY_PAGE_WAITS) && self.drives_keep_up();
        is(wait, MEMORY_WAITS) || self.is_memory_full() && (reclaims || lacks_allowance)
    }

    /// Returns whether a cgroup's CPU quota throttled the process for most of the late record's
    /// wait.
    ///
    /// The usual rate of throttling is not deducted, because all throttling causes stalls. If the
    /// sampling thread is under the same quota, it reads the counter too late. So throttling also
    /// counts if it filled most of a period that extends one sample further on each side.
    fn was_throttled(&self) -> bool {
        let Window { all, wait, base, after, .. } = self.window;
        let total_ns = |sample: &Sample| sample.processes[self.index].throttled_ns;
        let between =
            |then: &Sample, now: &Sample| Some(total_ns(now)?.saturating_sub(total_ns(then)?));
        let earlier = &all[self.window.last_before(wait.start).saturating_sub(1)];
        let later = &all[(self.window.last_before(wait.end) + 2).min(all.len() - 1)];
        let lasting_ns = LASTING_THROTTLE_FRACTION * (later.at_ns - earlier.at_ns) as f64;
        base.zip(*after)
            .and_then(|(then, now)| between(then, now))
            .is_some_and(|ns| self.window.is_most(ns))
            || between(earlier, later).is_some_and(|ns| ns as f64 > lasting_ns)
    }

    /// Returns a cause for the stall if the process lacked CPU time or was busy on the CPU during
    /// the late record's wait.
    ///
    /// A lack of CPU time often stops the sampling thread too. So a thread counts as possibly
    /// runnable during time without samples, and the scheduler's counters must confirm it.
    fn cpu(&self) -> Option<Finding> {
        let window = self.window;
        let seen_ns = self.thread_time(&|thread| thread.state == State::Runnable);
        let unseen_ns = window.length_ns - self.time(&|_| true);
        if !window.is_most(seen_ns + unseen_ns) {
            return None;
        }
        let times = |thread: &Thread| {
            let increase = |of: fn(&Thread) -> u64| {
                self.increase(&|process| {
                    process.threads.iter().find(|other| other.id == thread.id).map(of)
                })
                .0
            };
            (increase(|thread| thread.ran_ns), increase(|thread| thread.queued_ns))
        };
        let threads = self.threads(&window.after?.processes[self.index]);
        let (ran_ns, queued_ns) = threads.map(times).max_by_key(|(ran, queued)| ran + queued)?;
        let (stolen_ns, usual_ns) = window.increase(&|sample| sample.stolen_ns).unwrap_or((0, 0));
        let was_held = window.is_most(seen_ns + window.late_ns) && !window.is_most(ran_ns);
        // Run queue time keeps counting during a pause of the whole machine, so pauses are deducted
        // both from the queued time and from the length of the wait.
        let is_accounted_for = ran_ns + queued_ns.saturating_sub(window.paused_ns)
            >= (window.length_ns - window.paused_ns) / 2;
        let ignored_ns =
            STEAL_ROUNDING_NS + if is_accounted_for { usual_ns.max(window.paused_ns) } else { 0 };
        // The kernel counts the time for which a CPU quota throttles a thread as run queue time, so
        // a long queued time may mean either throttling or contention.
        let was_queued = is_accounted_for && queued_ns > ran_ns;
        let cause = Cause::first(&[
            (Cause::CpuQuota, (was_held || was_queued) && self.was_throttled()),
            (Cause::CpuStolen, was_held && window.is_most(stolen_ns.saturating_sub(ignored_ns))),
            (Cause::CpuContention, was_queued),
            (Cause::BrokerBusy, is_accounted_for && self.broker.is_some()),
            (Cause::Driver, is_accounted_for),
        ]);
        if cause == Cause::Unknown {
            return None;
        }
        let broker = self.broker.filter(|_| window.is_most(seen_ns.max(ran_ns + queued_ns)));
        Some(Finding { broker, ..self.finding(cause, seen_ns) })
    }
}

fn kernel_wait(thread: &Thread) -> Option<&str> {
    match &thread.state {
        State::Blocked(function) => Some(function),
        _ => None,
    }
}

fn is(wait: &str, kind: &[&str]) -> bool {
    kind.iter().any(|part| wait.contains(part))
}

#[cfg(test)]
mod tests;
