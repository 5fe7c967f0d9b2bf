//! Names the cause of a stall from the samples taken while its slowest record waited.
//!
//! Coincidence is no cause. The stage selects the threads that the record can have waited for, and
//! one of them must have been stopped, blocked or runnable for at least half of the wait. Only then
//! are the counters of its drives or CPUs asked why, and only their excess over the cell's mean
//! rate counts. So a roll, a discard or stolen time that merely overlaps a stall is not named.
//! Time that is stolen at the usual rate counts only if the thread neither ran nor was queued.

use std::cmp::Reverse;
use std::ops::Range;

use super::cause::Cause;
use super::finder::Episode;
use super::sample::{Drives, Process, Role, Sample, State, Thread};
use crate::measure::stage::Stage;
use crate::types::{Acks, BrokerId};

/// Smaller discards that take long have waited for a slow drive themselves.
const DISCARD_BYTES_MIN: u64 = 32 << 20;
/// Fewer written bytes do not occupy a healthy drive for long.
const BURST_BYTES_MIN: u64 = 8 << 20;
/// The kernel reports stolen time in ticks of twice this length.
const STEAL_ROUNDING_NS: u64 = 5_000_000;
/// Less stolen time shows no pattern.
const STEAL_EVIDENCE_NS: u64 = 100_000_000;

// Parts of the names of kernel functions in which a thread waits.
const FREEZE_WAITS: &[&str] = &["percpu_rwsem_wait", "sb_start_write"];
const DIRTY_PAGE_WAITS: &[&str] = &["balance_dirty_pages"];
const FILE_SYSTEM_WAITS: &[&str] =
    &["ext4", "jbd2", "transaction", "get_write_access", "xfs", "xlog", "btrfs"];
const DATA_WAITS: &[&str] =
    &["folio_wait", "wait_on_page", "rq_qos", "blk_mq", "iomap", "wb_wait_for"];
const OTHER_IO_WAITS: &[&str] = &["bio", "blk", "buffer", "io_schedule"];

/// Where and why the records of a stall waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attribution {
    pub(crate) cause: Cause,
    pub(crate) broker: Option<BrokerId>,
    pub(crate) stage: Option<Stage>,
    pub(crate) kernel_wait: Option<String>,
}

/// `samples` are those of the whole cell, in order of time.
pub(crate) fn attribute(episode: &Episode, acks: Acks, samples: &[Sample]) -> Attribution {
    let (hold, latency_ns) = (episode.hold, episode.latency_ns());
    let window = Window::new(episode.worst_ns.clone(), samples);
    // Otherwise a backlog built up in the driver, over many requests or without any.
    let is_one_hold = hold.length_ns >= latency_ns / 4;
    let stage = if is_one_hold { hold.stage } else { Some(Stage::ScheduleLag) };
    let place = Place::of(stage);
    let may_be_driver = matches!(stage, Some(Stage::ScheduleLag | Stage::Return));

    let mut findings = Vec::new();
    for (index, process) in samples.iter().take(1).flat_map(|it| it.processes.iter().enumerate()) {
        let is_leader = process.broker == hold.leader;
        let is_on_path = match (process.broker, place) {
            (None, _) => may_be_driver,
            (_, Place::Leader) => is_leader,
            (_, Place::Follower) => !is_leader,
            (_, Place::Anywhere) => is_leader || acks == Acks::All || hold.leader.is_none(),
        };
        if is_on_path {
            // A follower fetches again only once it has synced what it fetched before.
            let is_syncing = hold.is_sync() || hold.stage == Some(Stage::FetchWait) && !is_leader;
            let suspect = Suspect { window: &window, index, broker: process.broker, is_syncing };
            let found = suspect.stopped().or_else(|| suspect.blocked()).or_else(|| suspect.cpu());
            let is_own_sync =
                hold.is_sync() && (is_leader == (hold.stage == Some(Stage::LeaderSync)));
            findings.extend(found.or_else(|| is_own_sync.then(|| suspect.asynchronous_io())?));
        }
    }
    // A thread that is runnable in every sample may still have served the record between them. A
    // stopped one cannot have.
    let rank = |it: &Finding| (it.cause == Cause::BrokerStopped, it.seen_ns, Reverse(it.cause));
    let best = findings.into_iter().max_by_key(rank);
    let leader = hold.leader.filter(|_| place == Place::Leader && !may_be_driver);
    let (cause, broker, kernel_wait) = match best {
        Some(best) => (best.cause, best.broker.or(leader), best.kernel_wait),
        None if may_be_driver && window.is_most(window.late_ns) => (Cause::Driver, None, None),
        None => (Cause::Unknown, leader, None),
    };
    Attribution { cause, broker, stage, kernel_wait }
}

/// The brokers that can prolong a stage.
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
    /// For how much of the wait a thread was seen in the state that shows it.
    seen_ns: u64,
    broker: Option<BrokerId>,
    kernel_wait: Option<String>,
}

/// The samples around one wait.
struct Window<'a> {
    length_ns: u64,
    all: &'a [Sample],
    before: Option<&'a Sample>,
    /// Each with the time that it stands for.
    inside: Vec<(&'a Sample, u64)>,
    after: Option<&'a Sample>,
    /// The sample from which counters are compared.
    base: Option<&'a Sample>,
    /// The part of the wait in which the sampler could not run either.
    late_ns: u64,
}

impl<'a> Window<'a> {
    fn new(wait: Range<u64>, all: &'a [Sample]) -> Window<'a> {
        let [first, end] = [wait.start, wait.end].map(|ns| all.partition_point(|it| it.at_ns < ns));
        let (before, after) = (all[..first].last(), all.get(end));
        let late_since = |from_ns: u64, sample: &Sample| {
            let due_ns = sample.at_ns.saturating_sub(sample.late_ns);
            sample.at_ns.min(wait.end).saturating_sub(due_ns.max(from_ns))
        };
        let (mut inside, mut late_ns, mut from_ns) = (Vec::new(), 0, wait.start);
        for sample in all[first..end].iter().filter(|sample| !sample.is_baseline) {
            let missed_ns = late_since(from_ns, sample);
            inside.push((sample, sample.at_ns - from_ns - missed_ns));
            late_ns += missed_ns;
            from_ns = sample.at_ns;
        }
        let missed_ns = after.map_or(0, |sample| late_since(from_ns, sample));
        if let Some((_, weight_ns)) = inside.last_mut() {
            *weight_ns += (wait.end - from_ns - missed_ns).min(*weight_ns);
        }
        let length_ns = wait.end - wait.start;
        let early = all.get(first).filter(|it| it.at_ns < wait.start + length_ns / 3);
        let base = early.or(before);
        Window { length_ns, all, before, inside, after, base, late_ns: late_ns + missed_ns }
    }

    fn is_most(&self, time_ns: u64) -> bool {
        time_ns >= self.length_ns / 2
    }

    /// The increase of a counter during the wait, and what its mean rate would have added.
    /// Samples lie outside the wait; the time between them and it is taken at the mean rate.
    fn increase(&self, counter: &dyn Fn(&Sample) -> Option<u64>) -> Option<(u64, u64)> {
        let read = |sample: &Sample| Some((sample.at_ns, counter(sample)?));
        let since = |a: (u64, u64), b: (u64, u64)| Some((b.0 - a.0, b.1.checked_sub(a.1)?));
        let (near_ns, near) = since(read(self.base?)?, read(self.after?)?)?;
        let (all_ns, all) =
            since(self.all.iter().find_map(read)?, self.all.iter().rev().find_map(read)?)?;
        let rate = all.saturating_sub(near) as f64 / (all_ns - near_ns).max(1) as f64;
        let usual = |time_ns: u64| (rate * time_ns as f64) as u64;
        let outside = usual(near_ns.saturating_sub(self.length_ns));
        Some((near.saturating_sub(outside), usual(self.length_ns)))
    }
}

/// A process that the record may have waited for.
struct Suspect<'a> {
    window: &'a Window<'a>,
    index: usize,
    broker: Option<BrokerId>,
    /// Whether the record waited for a sync, and so for the writer threads too.
    is_syncing: bool,
}

impl Suspect<'_> {
    fn threads<'p>(&self, process: &'p Process) -> impl Iterator<Item = &'p Thread> + use<'p> {
        let is_syncing = self.is_syncing;
        let threads = process.threads.iter();
        threads
            .filter(move |it| it.role == Role::EventLoop || is_syncing && it.role == Role::Writer)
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

    /// Whether a state that lasted from before the wait until after it shows that records were
    /// acknowledged without this broker: it is not in the ISR.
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
        for wait in self.samples().flat_map(|(it, _)| self.threads(it)).filter_map(kernel_wait) {
            if !waits.contains(&wait) {
                waits.push(wait);
            }
        }
        let time_in = |wait: &&str| self.thread_time(&|thread| kernel_wait(thread) == Some(*wait));
        let wait = waits.into_iter().max_by_key(time_in)?;
        let is_io = [FILE_SYSTEM_WAITS, DATA_WAITS, OTHER_IO_WAITS].iter().any(|it| is(wait, it));
        let cause = if self.broker.is_none() {
            Cause::Driver
        } else if is(wait, FREEZE_WAITS) {
            Cause::FileSystemFrozen
        } else if is(wait, DIRTY_PAGE_WAITS) {
            Cause::WriteBack
        } else if let Some(cause) = self.drives().filter(|_| is_io || self.is_syncing) {
            cause
        } else if is(wait, FILE_SYSTEM_WAITS) {
            Cause::FileSystem
        } else {
            Cause::Unknown
        };
        let kernel_wait = (!wait.is_empty()).then(|| wait.to_owned());
        Some(Finding { kernel_wait, ..self.finding(cause, seen_ns) })
    }

    /// No thread waits for an asynchronous write, so only the stage shows that the record did, and
    /// followers cannot be told apart.
    fn asynchronous_io(&self) -> Option<Finding> {
        let is_idle = |it: &Process| self.threads(it).all(|it| it.state == State::Sleeping);
        let cause = self.drives().filter(|_| self.mostly(&is_idle))?;
        Some(Finding { broker: None, ..self.finding(cause, 0) })
    }

    /// Why I/O was slow, given that the record waited for it.
    fn drives(&self) -> Option<Cause> {
        let is_busy = |process: &Process| process.drives.map(|drives| drives.in_flight > 0);
        if !self.mostly(&|process| is_busy(process) == Some(true)) {
            // A control group holds requests back before the drive counts them.
            let is_held = |it: &Process| it.has_disk_limit && is_busy(it) == Some(false);
            return self.mostly(&is_held).then_some(Cause::DiskLimit);
        }
        let increase = |of: fn(Drives) -> u64| self.increase(&|process| process.drives.map(of));
        // The usual bytes say nothing here: discards of free space are huge and take no time.
        let (discard_ns, usual_ns) = increase(|it| it.discard_ns);
        let is_discarding = self.window.is_most(discard_ns.saturating_sub(usual_ns));
        Some(if is_discarding && increase(|it| it.discarded_bytes).0 >= DISCARD_BYTES_MIN {
            Cause::Discard
        } else if !self.met_write_burst() {
            Cause::Device
        } else if self.mostly(&is_flushing) {
            Cause::RollFlush
        } else {
            Cause::WriteBack
        })
    }

    fn met_write_burst(&self) -> bool {
        let (bytes, usual) = self.increase(&|it| Some(it.drives?.written_bytes));
        bytes >= 2 * usual + BURST_BYTES_MIN
    }

    /// A hypervisor may emulate the disk on the guest's CPUs. A burst of writes then steals them.
    fn why_stolen(&self) -> Cause {
        let window = self.window;
        let brokers = (0..window.all[0].processes.len()).map(|index| Suspect { index, ..*self });
        let writers = brokers.filter(|it| it.met_write_burst() && it.steal_follows_writes());
        match writers.map(|it| it.time(&is_flushing)).max() {
            None => Cause::CpuStolen,
            Some(0) => Cause::WriteBack,
            Some(_) => Cause::RollFlush,
        }
    }

    /// Whether the cell's other stalls lost their CPU time while the drives were busy, although the
    /// drives are mostly idle.
    fn steal_follows_writes(&self) -> bool {
        let Window { all, before, after, .. } = *self.window;
        let own = before.map_or(0, |it| it.at_ns)..after.map_or(u64::MAX, |it| it.at_ns);
        let is_busy =
            |it: &Sample| it.processes[self.index].drives.is_some_and(|it| it.in_flight > 0);
        let mut stolen_ns = [0, 0];
        for (from, to) in all.iter().zip(&all[1..]) {
            if !from.is_baseline && !to.is_baseline && !own.contains(&from.at_ns) {
                let [first, second] = [from, to].map(|it| it.stolen_ns.unwrap_or(0));
                stolen_ns[usize::from(is_busy(from) || is_busy(to))] +=
                    second.saturating_sub(first);
            }
        }
        let [while_idle_ns, while_busy_ns] = stolen_ns;
        let baselines = || all.iter().filter(|it| it.is_baseline);
        while_busy_ns > 2 * while_idle_ns + STEAL_EVIDENCE_NS
            && 2 * baselines().filter(|it| is_busy(it)).count() < baselines().count()
    }

    /// A lack of CPU time often stops the sampler too. Time without samples therefore counts as
    /// possibly runnable, and the counters must confirm it.
    fn cpu(&self) -> Option<Finding> {
        let window = self.window;
        let seen_ns = self.thread_time(&|thread| thread.state == State::Runnable);
        let unseen_ns = window.length_ns - self.time(&|_| true);
        if !window.is_most(seen_ns + unseen_ns) {
            return None;
        }
        let times = |thread: &Thread| {
            let increase = |of: fn(&Thread) -> u64| {
                self.increase(&|it| it.threads.iter().find(|it| it.id == thread.id).map(of)).0
            };
            (increase(|it| it.ran_ns), increase(|it| it.queued_ns))
        };
        let threads = self.threads(&window.after?.processes[self.index]);
        let (ran_ns, queued_ns) = threads.map(times).max_by_key(|(ran, queued)| ran + queued)?;
        let (stolen_ns, usual_ns) = window.increase(&|it| it.stolen_ns).unwrap_or((0, 0));
        let was_held = window.is_most(seen_ns + window.late_ns) && !window.is_most(ran_ns);
        let is_accounted_for = window.is_most(ran_ns + queued_ns);
        let ignored_ns = STEAL_ROUNDING_NS + if is_accounted_for { usual_ns } else { 0 };
        let cause = if was_held && window.is_most(self.increase(&|it| it.throttled_ns).0) {
            Cause::CpuQuota
        } else if was_held && window.is_most(stolen_ns.saturating_sub(ignored_ns)) {
            self.why_stolen()
        } else if !is_accounted_for {
            return None;
        } else if queued_ns > ran_ns {
            Cause::CpuContention
        } else if self.broker.is_some() {
            Cause::BrokerBusy
        } else {
            Cause::Driver
        };
        let broker = self.broker.filter(|_| window.is_most(seen_ns.max(ran_ns + queued_ns)));
        Some(Finding { broker, ..self.finding(cause, seen_ns) })
    }
}

/// Whether a background thread waits for a segment's data to be written.
fn is_flushing(process: &Process) -> bool {
    let background = process.threads.iter().filter(|it| it.role == Role::Background);
    background.filter_map(kernel_wait).any(|wait| is(wait, DATA_WAITS))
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
