//! Samples one process for the stall sampler: its threads, its cgroups and its disks.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::LocalBroker;
use super::groups::Groups;
use crate::harness::machine::samplers::drives::{DriveSet, charged_bytes};
use crate::harness::machine::samplers::files::{Files, numbers};
use crate::harness::machine::text;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::stalls::finder::Finders;
use crate::runtime::measure::stalls::sample::{Drives, Process, Role, State, Thread, WriteLimit};

/// How often a process's cgroup membership is read again, since the process can be moved at any
/// time.
const GROUPS_EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Target {
    broker: Option<BrokerId>,
    /// The process's directory in /proc.
    directory: PathBuf,
    /// The process's threads by id. The value is `None` for a thread that is not sampled because it
    /// cannot delay a produced record.
    tasks: HashMap<u32, Option<Task>>,
    /// The link count of the process's `task` directory, which changes with the number of threads
    /// and so shows when to list them again.
    task_links: Option<u64>,
    drives: DriveSet,
    /// The brokers that write to this process's disks, including this one, each with the path of
    /// its `io` file in /proc.
    sharers: Vec<(BrokerId, PathBuf)>,
    groups: Groups,
    groups_due_ns: u64,
}

struct Task {
    role: Role,
    /// The paths of the thread's `stat`, `schedstat` and `wchan` files.
    paths: [PathBuf; 3],
}

impl Target {
    /// Returns a target for each broker, followed by one for the load generator (this process).
    pub(super) fn all(brokers: &[LocalBroker]) -> Vec<Target> {
        let mut all: Vec<_> = brokers.iter().map(Target::of_broker).collect();
        for index in 0..all.len() {
            let shares = |other: &&Target| other.drives.overlaps(&all[index].drives);
            let sharer = |other: &Target| Some((other.broker?, other.directory.join("io")));
            all[index].sharers = all.iter().filter(shares).filter_map(sharer).collect();
        }
        all.push(Target { directory: "/proc/self".into(), ..Target::default() });
        all
    }

    fn of_broker(broker: &LocalBroker) -> Target {
        let directory = format!("/proc/{}", broker.pid).into();
        let drives = DriveSet::below(&[&broker.data_dir]);
        Target { broker: Some(broker.id), directory, drives, ..Target::default() }
    }

    pub(super) fn sharers(&self) -> Vec<BrokerId> {
        self.sharers.iter().map(|(broker, _)| *broker).collect()
    }

    /// Updates the process's cgroups and its list of threads. The list can change because a broker
    /// starts its writer threads on demand.
    pub(super) fn refresh(&mut self, now: MonotonicTime, files: &mut Files) {
        if now.0 >= self.groups_due_ns {
            self.groups_due_ns = now.plus(GROUPS_EVERY).0;
            let membership = files.read(&self.directory.join("cgroup")).unwrap_or_default();
            if membership != self.groups.membership {
                self.groups = Groups::new(membership);
            }
        }
        if self.broker.is_none() {
            return;
        }
        let tasks = self.directory.join("task");
        let links = fs::metadata(&tasks).ok().map(|tasks| tasks.nlink());
        if std::mem::replace(&mut self.task_links, links) == links {
            return;
        }
        let mut known = std::mem::take(&mut self.tasks);
        self.tasks.extend(fs::read_dir(tasks).into_iter().flatten().flatten().filter_map(|task| {
            let id: u32 = task.file_name().to_str()?.parse().ok()?;
            let by_name = || {
                let role = role(&text::read(task.path().join("comm"))?)?;
                Some(Task::new(&self.directory, id, role))
            };
            Some((id, known.remove(&id).unwrap_or_else(by_name)))
        }));
        known.values().flatten().flat_map(|task| &task.paths).for_each(|path| files.close(path));
    }

    pub(super) fn sample(
        &mut self,
        finders: &Finders,
        is_baseline: bool,
        files: &mut Files,
    ) -> Process {
        if self.broker.is_none() {
            for id in finders.thread_ids() {
                let task = || Some(Task::new(&self.directory, id, Role::EventLoop));
                self.tasks.entry(id).or_insert_with(task);
            }
        }
        let mut threads = Vec::new();
        let tasks = self.tasks.iter().filter_map(|(id, task)| Some((*id, task.as_ref()?)));
        for (id, task) in tasks.filter(|(_, task)| !is_baseline || task.role == Role::EventLoop) {
            match task.sample(id, files) {
                Some(thread) => threads.push(thread),
                // The thread has exited. Force a new listing, because a new thread may have left
                // the link count unchanged.
                None => self.task_links = None,
            }
        }
        Process {
            broker: self.broker,
            threads,
            throttled_ns: self.groups.throttled_ns(files),
            memory_limit_hits: self.groups.memory_limit_hits(files),
            memory_wait_ns: self.groups.memory_wait_ns(files),
            write_limit: if is_baseline { None } else { self.write_limit(files) },
            drives: self.drives(files),
        }
    }

    fn write_limit(&self, files: &mut Files) -> Option<WriteLimit> {
        let bytes_per_s = self.groups.write_limit(&self.drives.numbers, files)?;
        Some(WriteLimit { bytes_per_s, writes_in_flight: self.drives.writes_in_flight(files)? })
    }

    fn drives(&self, files: &mut Files) -> Option<Drives> {
        let drives = self.drives.read(files)?;
        let charged = self.sharers.iter().map(|(_, path)| charged_bytes(files.read(path)?));
        Some(Drives { charged_bytes: charged.sum(), ..drives })
    }
}

impl Task {
    fn new(process: &Path, id: u32, role: Role) -> Task {
        let path = |file| process.join(format!("task/{id}/{file}"));
        Task { role, paths: ["stat", "schedstat", "wchan"].map(path) }
    }

    /// Reads the thread's state and scheduler times. Returns `None` if the thread has exited.
    fn sample(&self, id: u32, files: &mut Files) -> Option<Thread> {
        let [stat, schedstat, wchan] = &self.paths;
        let state = match files.read(stat)?.rsplit_once(')')?.1.chars().nth(1)? {
            'D' => {
                let function = files.read(wchan).filter(|function| *function != "0");
                State::Blocked(function.unwrap_or_default().into())
            }
            'R' => State::Runnable,
            'T' | 't' => State::Stopped,
            _ => State::Sleeping,
        };
        let [ran_ns, queued_ns] = numbers(files.read(schedstat).unwrap_or_default());
        Some(Thread { id, role: self.role, state, ran_ns, queued_ns })
    }
}

/// Classifies a thread by its name, or returns `None` if it is not sampled. Apache Kafka's request
/// handlers, network threads and fetchers count as event loops.
fn role(thread_name: &str) -> Option<Role> {
    if thread_name.starts_with("iou-wrk") || thread_name.contains(" help") {
        return Some(Role::Writer);
    }
    let loops = ["shard ", "data-plane-kafk", "ReplicaFetcher"];
    loops.iter().any(|name| thread_name.starts_with(name)).then_some(Role::EventLoop)
}
