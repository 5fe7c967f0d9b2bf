//! Samples the threads, control groups and drives of the local brokers while a stall lasts.
//!
//! Between stalls the thread only polls the finders' signals and takes four baselines a second. It
//! reads nothing but /proc and /sys, needs no privilege, and works while the brokers cannot.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use super::contamination::{parse_cpu_line, parse_throttled};
use super::device::telemetry::Sensors;
use super::limits::cgroup_directories;
use super::text;
use crate::measure::stalls::finder::Finders;
use crate::measure::stalls::sample::{Drives, Process, Role, Sample, State, Thread};
use crate::measure::{clock, threads};
use crate::types::{BrokerId, MonotonicTime};

const POLL: Duration = Duration::from_millis(5);
/// The pause between samples grows with the stall, up to this.
const PAUSE_MAX: Duration = Duration::from_millis(40);
/// The pause after a sample is at least this many times the CPU time that it took.
const PAUSE_PER_COST: u32 = 10;
const BASELINE_EVERY: Duration = Duration::from_millis(250);
/// Bounds the memory to about 10 MB. Beyond it, the shortest stalls lose their samples.
const THREAD_SAMPLES_MAX: usize = 100_000;
/// The unit of /proc/stat.
const TICK_NS: u64 = 10_000_000;
const SECTOR_BYTES: u64 = 512;

/// A broker on this host.
pub(crate) struct LocalBroker {
    pub(crate) id: BrokerId,
    pub(crate) pid: u32,
    /// Those of its logs and its journal.
    pub(crate) directories: Vec<PathBuf>,
}

/// Dropping it ends the thread.
pub(crate) struct StallSampler {
    running: Sender<()>,
    thread: JoinHandle<Vec<Sample>>,
}

impl StallSampler {
    pub(crate) fn start(brokers: &[LocalBroker], finders: Arc<Finders>) -> io::Result<Self> {
        let brokers = brokers.iter().map(|it| Target::new(Some(it.id), it.pid, &it.directories));
        let targets = brokers.chain([Target::new(None, std::process::id(), &[])]).collect();
        let (running, ended) = mpsc::channel();
        let thread = threads::start("stall sampler", move || run(targets, &finders, &ended))?;
        Ok(StallSampler { running, thread })
    }

    /// The samples in order of time.
    pub(crate) fn finish(self) -> Vec<Sample> {
        drop(self.running);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

fn run(mut targets: Vec<Target>, finders: &Finders, ended: &Receiver<()>) -> Vec<Sample> {
    let mut take = |late: Duration, is_baseline: bool| {
        let (at_ns, mut files) = (clock::now().0, Files::default());
        let sample = |target: &mut Target| target.sample(finders, is_baseline, &mut files);
        let processes = targets.iter_mut().map(sample).collect();
        let cpus = text::read("/proc/stat").as_deref().and_then(parse_cpu_line);
        let stolen_ns = cpus.map(|(_, stolen)| stolen * TICK_NS);
        Sample { at_ns, late_ns: late.as_nanos() as u64, is_baseline, stolen_ns, processes }
    };
    let first = take(Duration::ZERO, false);
    let (mut kept, mut baseline) = (Kept::default(), None);
    let (mut stalled_since, mut sampled) = (None, MonotonicTime::ZERO);
    let (mut pause, mut due) = (POLL, clock::now().plus(POLL));
    while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        let now = clock::now();
        let late = now.since(due);
        let is_stalled = finders.poll(now) || late > POLL;
        let mut cost = Duration::ZERO;
        pause = POLL;
        if is_stalled || stalled_since.is_some() {
            if stalled_since.is_none() {
                kept.stalls.push(Vec::new());
            }
            let (since, used) = (stalled_since.unwrap_or(now), clock::thread_cpu_time());
            baseline.take().into_iter().chain([take(late, false)]).for_each(|it| kept.push(it));
            cost = clock::thread_cpu_time().saturating_sub(used);
            (stalled_since, sampled) = (is_stalled.then_some(since), now);
            if is_stalled {
                pause = (now.since(since) / 16).max(cost * PAUSE_PER_COST).clamp(POLL, PAUSE_MAX);
            }
        } else if now.since(sampled) >= BASELINE_EVERY {
            (baseline, sampled) = (Some(take(late, true)), now);
        }
        // Being held up while sampling is lateness too.
        due = now.plus(cost + pause);
    }
    let last = take(clock::now().since(due), false);
    [first].into_iter().chain(kept.stalls.into_iter().flatten()).chain([last]).collect()
}

/// The samples of each stall, with the baseline before it.
#[derive(Default)]
struct Kept {
    stalls: Vec<Vec<Sample>>,
    size: usize,
}

impl Kept {
    fn push(&mut self, sample: Sample) {
        let mut current = self.stalls.pop().unwrap_or_default();
        if self.size >= THREAD_SAMPLES_MAX {
            self.shrink(&mut current);
        }
        self.size += size(std::slice::from_ref(&sample));
        current.push(sample);
        self.stalls.push(current);
    }

    /// Thins out the long stalls, and drops the shortest until half of the room is free.
    fn shrink(&mut self, current: &mut Vec<Sample>) {
        const ENOUGH: usize = 64;
        for stall in self.stalls.iter_mut().chain([&mut *current]).filter(|it| it.len() > ENOUGH) {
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
    samples.iter().flat_map(|sample| &sample.processes).map(|it| 1 + it.threads.len()).sum()
}

/// Files that several processes share, read once per sample.
#[derive(Default)]
struct Files(Vec<(PathBuf, Option<String>)>);

impl Files {
    fn read(&mut self, path: &Path) -> Option<String> {
        if let Some((_, text)) = self.0.iter().find(|(it, _)| it.as_os_str() == path.as_os_str()) {
            return text.clone();
        }
        let text = text::read(path);
        self.0.push((path.to_owned(), text.clone()));
        text
    }
}

/// One process, and where the kernel describes it.
#[derive(Default)]
struct Target {
    broker: Option<BrokerId>,
    pid: u32,
    /// By thread id; `None` for threads that no record waits for.
    roles: HashMap<u32, Option<Role>>,
    drive_stats: Vec<PathBuf>,
    /// `MAJOR:MINOR` of its volumes and drives.
    device_numbers: Vec<String>,
    /// Its control groups, from which the next two follow.
    groups: String,
    cpu_stats: Vec<PathBuf>,
    disk_limits: Vec<PathBuf>,
}

impl Target {
    fn new(broker: Option<BrokerId>, pid: u32, directories: &[PathBuf]) -> Target {
        let mut target = Target { broker, pid, ..Target::default() };
        for sensors in directories.iter().filter_map(|directory| Sensors::below(directory)) {
            let (whole, drives) = sensors.nodes();
            let nodes = drives.iter().chain([whole]);
            target.device_numbers.extend(nodes.filter_map(|node| text::read(node.join("dev"))));
            for drive in drives {
                let counts = text::read_flag(drive.join("queue/iostats")) != Some(false);
                if counts && !target.drive_stats.contains(&drive.join("stat")) {
                    target.drive_stats.push(drive.join("stat"));
                }
            }
        }
        target
    }

    fn sample(&mut self, finders: &Finders, is_baseline: bool, files: &mut Files) -> Process {
        if !is_baseline {
            self.find_groups();
        }
        if self.broker.is_none() {
            let loops = finders.thread_ids().into_iter().map(|id| (id, Some(Role::EventLoop)));
            self.roles.extend(loops);
        } else if !is_baseline {
            self.find_threads();
        }
        let is_wanted = |role: &Role| !is_baseline || *role == Role::EventLoop;
        let thread = |(id, role): (&u32, &Option<Role>)| self.thread(*id, role.filter(is_wanted)?);
        let limits = self.disk_limits.iter().filter(|_| !is_baseline);
        Process {
            broker: self.broker,
            threads: self.roles.iter().filter_map(thread).collect(),
            throttled_ns: parse_throttled(self.cpu_stats.iter().filter_map(|it| files.read(it)))
                .map(|time| time.as_nanos() as u64),
            has_disk_limit: limits
                .filter_map(|path| files.read(path))
                .any(|rules| limits_writes(&rules, &self.device_numbers)),
            drives: parse_drives(self.drive_stats.iter().filter_map(|path| files.read(path))),
        }
    }

    /// A process can be moved to other groups at any time.
    fn find_groups(&mut self) {
        let groups = text::read(format!("/proc/{}/cgroup", self.pid)).unwrap_or_default();
        if groups == self.groups {
            return;
        }
        let existing = |files: &[(&str, &str)]| {
            let paths = files.iter().flat_map(|&(controller, name)| {
                cgroup_directories(&groups, controller).into_iter().map(move |it| it.join(name))
            });
            paths.filter(|path| path.exists()).collect()
        };
        self.cpu_stats = existing(&[("", "cpu.stat"), ("cpu", "cpu.stat")]);
        self.disk_limits = existing(&[
            ("", "io.max"),
            ("blkio", "blkio.throttle.write_bps_device"),
            ("blkio", "blkio.throttle.write_iops_device"),
        ]);
        self.groups = groups;
    }

    /// Writer threads start when they are first needed.
    fn find_threads(&mut self) {
        let known = std::mem::take(&mut self.roles);
        let tasks = fs::read_dir(format!("/proc/{}/task", self.pid)).into_iter().flatten();
        self.roles.extend(tasks.flatten().filter_map(|task| {
            let id: u32 = task.file_name().to_str()?.parse().ok()?;
            let by_name = || role(&text::read(task.path().join("comm"))?);
            Some((id, known.get(&id).copied().unwrap_or_else(by_name)))
        }));
    }

    /// `None` if it has ended, or is a background thread that is not blocked.
    fn thread(&self, id: u32, role: Role) -> Option<Thread> {
        let read = |file: &str| text::read(format!("/proc/{}/task/{id}/{file}", self.pid));
        let state = match read("stat")?.rsplit_once(") ")?.1.chars().next()? {
            'D' => State::Blocked(read("wchan").filter(|it| it != "0").unwrap_or_default().into()),
            _ if role == Role::Background => return None,
            'R' => State::Runnable,
            'T' | 't' => State::Stopped,
            _ => State::Sleeping,
        };
        let times = read("schedstat").unwrap_or_default();
        let [ran_ns, queued_ns] = [0, 1].map(|index| number(&times, index));
        Some(Thread { id, role, state, ran_ns, queued_ns })
    }
}

fn role(thread_name: &str) -> Option<Role> {
    match thread_name {
        "log-files" | "log-preparer" => Some(Role::Background),
        name if name.starts_with("iou-wrk") || name.contains(" help") => Some(Role::Writer),
        name => name.starts_with("shard ").then_some(Role::EventLoop),
    }
}

/// Zero if the kernel does not have that field.
fn number(fields: &str, index: usize) -> u64 {
    fields.split_ascii_whitespace().nth(index).and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// The fields are those of the kernel's `block/stat.rst`.
fn parse_drives(stats: impl Iterator<Item = String>) -> Option<Drives> {
    let mut all = None::<Drives>;
    for stat in stats {
        let all = all.get_or_insert_default();
        all.written_bytes += number(&stat, 6) * SECTOR_BYTES;
        all.in_flight += number(&stat, 8);
        all.discarded_bytes += number(&stat, 13) * SECTOR_BYTES;
        all.discard_ns = all.discard_ns.wrapping_add(number(&stat, 14).wrapping_mul(1_000_000));
    }
    all
}

/// Reads `io.max`, or a write limit's file of cgroup version 1.
fn limits_writes(rules: &str, device_numbers: &[String]) -> bool {
    rules.lines().filter_map(|line| line.split_once(' ')).any(|(device, limits)| {
        device_numbers.iter().any(|number| number == device)
            && limits.split(' ').any(|limit| !limit.starts_with('r') && !limit.ends_with("max"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_limit_on_the_brokers_device_counts() {
        for (rules, expected) in [
            ("8:0 1000\n7:1 1000", true),
            ("7:10 1000", false),
            ("7:1 rbps=max wbps=max riops=max wiops=100", true),
            ("7:1 rbps=5 wbps=max riops=max wiops=max", false),
        ] {
            assert_eq!(limits_writes(rules, &["7:1".to_owned()]), expected, "{rules}");
        }
    }

    #[test]
    fn drives_add_up_also_without_discard_fields() {
        let stats = ["0 0 0 0 0 0 2 0 3 0 0 0 0 4 5 0 0", "0 0 0 0 0 0 2 0 1 0 0"];
        let sum = Drives {
            in_flight: 4,
            written_bytes: 2048,
            discarded_bytes: 2048,
            discard_ns: 5_000_000,
        };
        assert_eq!(parse_drives(stats.map(String::from).into_iter()), Some(sum));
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
        assert!(size(&all) <= THREAD_SAMPLES_MAX && all.is_sorted_by_key(|it| it.at_ns));
    }
}
