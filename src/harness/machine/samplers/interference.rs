//! Measures interference on this host: the CPU time and disk bandwidth that other processes used,
//! and pauses in which nothing ran. This complements [`super::contamination`], which has the
//! kernel's own totals.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::cpu_ticks::{CpuTicks, TICKS_PER_S};
use super::drives::{DriveSet, charged_bytes, dirty_bytes};
use super::files::{Files, value};
use crate::harness::machine::{HostSample, text};
use crate::runtime::measure::authorship::Written;
use crate::runtime::measure::stalls::sample::Drives;
use crate::runtime::measure::threads;

/// The period of the timer whose lateness reveals pauses of the host. It is long enough to let a
/// CPU enter its idle states.
const TIMER_PERIOD: Duration = Duration::from_millis(10);
/// The period of the timer whose lateness reveals pauses of the host, during a load at maximum
/// throughput. It is longer than `TIMER_PERIOD`, whose wake-ups were measured to cost 0.5 % of the
/// work of two virtual CPUs.
const MAX_THROUGHPUT_TIMER_PERIOD: Duration = Duration::from_millis(200);
const PF_KTHREAD: u64 = 0x0020_0000;

/// Identifies a run's own processes on a remote host, where they are not children of the observing
/// process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunProcesses {
    /// The name of the run's folder, which holds the copy of ackmark that the nodes execute.
    pub(crate) folder: String,
    /// The load generator's process id, if it runs on the same kernel.
    pub(crate) driver: Option<u32>,
}

/// A running observation of the host, which [`Observation::finish`] ends. It covers the kernel's
/// totals, and optionally the activity of other processes.
#[derive(Debug)]
pub(crate) struct Observation {
    before: HostSample,
    watch: Option<Watch>,
}

#[derive(Debug)]
struct Watch {
    /// The disks that hold the run's directories, and the machine's other disks.
    drives: [DriveSet; 2],
    run: Option<RunProcesses>,
    started: Instant,
    before: Snapshot,
    running: Sender<()>,
    timer: JoinHandle<Duration>,
}

#[derive(Debug, Default)]
struct Snapshot {
    /// The processes by id. Kernel threads are omitted, because they mostly perform the run's own
    /// I/O.
    processes: BTreeMap<u32, Process>,
    ticks: CpuTicks,
    volumes: Drives,
    drives: Option<Drives>,
    /// The bytes written by the disks that hold none of the run's directories. The next field,
    /// `dirty_bytes`, counts the page-cache bytes that no disk has written yet.
    elsewhere_bytes: u64,
    dirty_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Process {
    name: String,
    /// Whether the process belongs to the run, by being this process, a child of it, or one of the
    /// [`RunProcesses`].
    is_own: bool,
    /// The process's CPU time in clock ticks. Like `written_bytes` and `read_bytes`, it includes
    /// the children that the process has reaped.
    ticks: u64,
    written_bytes: u64,
    read_bytes: u64,
}

impl RunProcesses {
    /// Whether the process `pid` with this `name` belongs to the run. Every ssh process counts as
    /// the run's, because sshd inherits the CPU and I/O counters of the nodes that it reaps.
    fn include(&self, pid: u32, name: &str) -> bool {
        // A zombie has no executable link, and is assumed to be one of the run's nodes.
        let is_copy = || {
            fs::read_link(format!("/proc/{pid}/exe")).ok().is_none_or(|file| {
                file.parent().is_some_and(|folder| folder.ends_with(&self.folder))
            })
        };
        self.driver == Some(pid) || name.starts_with("ssh") || (name == "ackmark" && is_copy())
    }
}

impl Observation {
    /// Starts an observation of only the kernel's totals.
    pub(crate) fn totals() -> Observation {
        Observation { before: HostSample::sample(), watch: None }
    }

    /// Starts an observation that also covers other processes, their I/O on the devices of
    /// `directories`, and the lateness of a timer.
    pub(crate) fn full(
        directories: &[impl AsRef<Path>],
        run: Option<RunProcesses>,
        is_max_throughput: bool,
    ) -> io::Result<Observation> {
        let period = if is_max_throughput { MAX_THROUGHPUT_TIMER_PERIOD } else { TIMER_PERIOD };
        let directories: Vec<_> = directories.iter().map(|directory| directory.as_ref()).collect();
        Ok(Observation {
            before: HostSample::sample(),
            watch: Some(Watch::start(&directories, run, period)?),
        })
    }

    /// Ends the observation, and returns the JSON object that a result stores as a repeat's
    /// `contamination`.
    pub(crate) fn finish(self) -> Value {
        let mut contamination = HostSample::sample().since(&self.before).to_json();
        if let Some(watch) = self.watch {
            watch.finish(&mut contamination);
        }
        contamination
    }
}

/// Counts the bytes that the disks of some directories write for this process and its children. The
/// count includes the file system's metadata and journal, and excludes writes that are known to be
/// another process's.
#[derive(Debug)]
pub(crate) struct WriteMeter {
    drives: [DriveSet; 2],
    before: Snapshot,
}

impl WriteMeter {
    pub(crate) fn start(directories: &[&Path]) -> WriteMeter {
        let own = DriveSet::below(directories);
        let rest = own.rest();
        let drives = [own, rest];
        WriteMeter { before: Snapshot::take(&drives, None), drives }
    }

    fn total(&self, now: Option<Drives>) -> Option<u64> {
        now?.volume_bytes.checked_sub(self.before.drives?.volume_bytes)
    }

    /// Returns the bytes written for the run since the start, or `None` if the disks have no
    /// counters.
    pub(crate) fn bytes(&self) -> Option<f64> {
        let now = Snapshot::take(&self.drives, None);
        // Subtract all writes of other visible processes from these disks' total, since any of
        // those writes may have gone to these disks.
        let visible = now.increase(&self.before, false, |process| process.written_bytes);
        let earlier = self.before.dirty_bytes;
        let others = now.other_bytes(&self.before).max(visible + earlier);
        Some(self.total(now.drives)?.saturating_sub(others) as f64)
    }

    /// Whether more than `bytes` were written for the run. The processes are scanned only once the
    /// disks' total exceeds `bytes`, which keeps the check cheap.
    pub(crate) fn exceeds(&self, bytes: f64) -> bool {
        let total = self.total(self.drives[0].read(&mut Files::new()));
        total.is_some_and(|total| total as f64 > bytes) && self.bytes() > Some(bytes)
    }
}

/// Counts the bytes that other processes read from and write to any of the machine's disks.
#[derive(Debug)]
pub(crate) struct ProcessTraffic {
    started: Instant,
    before: Snapshot,
}

impl ProcessTraffic {
    pub(crate) fn start() -> ProcessTraffic {
        ProcessTraffic {
            started: Instant::now(),
            before: Snapshot::take(&Default::default(), None),
        }
    }

    /// Returns the name of the process that has read and written most since the start, with the
    /// bytes per second of all other processes together.
    pub(crate) fn busiest(&self) -> Option<(String, f64)> {
        let now = Snapshot::take(&Default::default(), None);
        let bytes = |process: &Process| process.read_bytes + process.written_bytes;
        let name = now.largest(&self.before, bytes)?.to_owned();
        let total = now.increase(&self.before, false, bytes);
        Some((name, total as f64 / self.started.elapsed().as_secs_f64()))
    }
}

impl Watch {
    fn start(
        directories: &[&Path],
        run: Option<RunProcesses>,
        period: Duration,
    ) -> io::Result<Watch> {
        let own = DriveSet::below(directories);
        let rest = own.rest();
        let drives = [own, rest];
        let (running, ended) = mpsc::channel::<()>();
        let before = Snapshot::take(&drives, run.as_ref());
        let timer = threads::start("host timer", move || {
            let (mut latest, mut from) = (Duration::ZERO, Instant::now());
            while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                latest = latest.max(from.elapsed().saturating_sub(period));
                from = Instant::now();
            }
            latest.max(from.elapsed().saturating_sub(period))
        })?;
        Ok(Watch { drives, run, started: Instant::now(), before, running, timer })
    }

    /// Stops observing the other processes and the timer, and adds the measurements to the JSON
    /// object `contamination`.
    fn finish(self, contamination: &mut Value) {
        drop(self.running);
        let late = self.timer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let seconds = self.started.elapsed().as_secs_f64();
        let after = Snapshot::take(&self.drives, self.run.as_ref());
        let cpus = after.other_ticks(&self.before) as f64 / TICKS_PER_S / seconds;
        let written = after.other_bytes(&self.before) as f64 / seconds;
        let [read_bytes, reads] = after.other_reads(&self.before);
        contamination["other_read_bytes_per_s"] = json!((read_bytes / seconds).round());
        contamination["other_reads_per_s"] = json!((reads / seconds).round());
        contamination["timer_late_us"] = json!(late.as_micros() as u64);
        contamination["other_cpu_percent"] =
            json!((100.0 * cpus / f64::from(after.ticks.cpus.max(1))).round());
        contamination["other_cpu_process"] =
            json!(after.largest(&self.before, |process| process.ticks));
        contamination["other_write_bytes_per_s"] = json!(written.round());
        contamination["other_write_process"] =
            json!(after.largest(&self.before, |process| process.written_bytes));
    }
}

impl Snapshot {
    fn take([own, rest]: &[DriveSet; 2], run: Option<&RunProcesses>) -> Snapshot {
        let read = |entry: fs::DirEntry| {
            let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read(entry.path().join("stat")).ok()?;
            let mut process = Process::parse(&String::from_utf8_lossy(&stat), std::process::id())?;
            process.is_own |= run.is_some_and(|run| run.include(pid, &process.name));
            let io = text::read(entry.path().join("io")).unwrap_or_default();
            // Do not subtract the run's own cancelled writes, because its deletions may cancel
            // pages that were dirtied before the watch began.
            let bytes =
                if process.is_own { value(&io, "write_bytes:") } else { charged_bytes(&io) };
            process.written_bytes = bytes.unwrap_or(0);
            process.read_bytes = value(&io, "read_bytes:").unwrap_or(0);
            Some((pid, process))
        };
        let mut files = Files::new();
        let [drives, elsewhere] = [own, rest].map(|set| set.read(&mut files));
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        Snapshot {
            processes: entries.filter_map(read).collect(),
            ticks: CpuTicks::read(),
            volumes: own.read_volumes(&mut files).unwrap_or_default(),
            drives,
            elsewhere_bytes: elsewhere.map_or(0, |drives| drives.written_bytes),
            dirty_bytes: files.read(Path::new("/proc/meminfo")).and_then(dirty_bytes).unwrap_or(0),
        }
    }

    /// Returns the increase since `earlier` of the counter that `of` selects, summed over the run's
    /// processes or, without `is_own`, over all others. A process that has exited still counts, as
    /// part of its parent.
    fn increase(&self, earlier: &Snapshot, is_own: bool, of: fn(&Process) -> u64) -> u64 {
        let total = |snapshot: &Snapshot| -> u64 {
            snapshot.processes.values().filter(|process| process.is_own == is_own).map(of).sum()
        };
        total(self).saturating_sub(total(earlier))
    }

    /// Estimates the CPU ticks that other processes used on the run's CPUs since `earlier`.
    ///
    /// The estimate is the larger of two lower bounds. One is the visible other processes' ticks,
    /// minus all busy ticks of the machine's other CPUs. The other is the user time of the run's
    /// CPUs, minus the run's own ticks.
    fn other_ticks(&self, earlier: &Snapshot) -> u64 {
        let [own, visible] =
            [true, false].map(|is_own| self.increase(earlier, is_own, |process| process.ticks));
        let elsewhere = self.ticks.elsewhere.saturating_sub(earlier.ticks.elsewhere);
        let beyond_ours = self.ticks.user.saturating_sub(earlier.ticks.user + own);
        visible.saturating_sub(elsewhere).max(beyond_ours)
    }

    /// Returns the bytes that the run's disks read for other processes since `earlier`, and the
    /// number of those reads, estimated in proportion to the bytes.
    fn other_reads(&self, earlier: &Snapshot) -> [f64; 2] {
        let bytes = self.volumes.read_bytes.saturating_sub(earlier.volumes.read_bytes);
        let requests = self.volumes.reads.saturating_sub(earlier.volumes.reads);
        let others =
            bytes.saturating_sub(self.increase(earlier, true, |process| process.read_bytes)) as f64;
        [others, requests as f64 * others / bytes.max(1) as f64]
    }

    /// Estimates the bytes that other processes wrote to the run's disks since `earlier`. A visible
    /// process's writes count unless they may have gone to another disk or may still be dirty.
    fn other_bytes(&self, earlier: &Snapshot) -> u64 {
        let [own, visible] = [true, false]
            .map(|is_own| self.increase(earlier, is_own, |process| process.written_bytes));
        let elsewhere = self.elsewhere_bytes.saturating_sub(earlier.elsewhere_bytes)
            + self.dirty_bytes.saturating_sub(earlier.dirty_bytes);
        let witnessed = visible.saturating_sub(elsewhere);
        earlier
            .drives
            .zip(self.drives)
            .map_or(0, |(then, now)| Written::between(&then, &now, own, witnessed).others)
    }

    /// Returns the name of the process outside the run whose counter `of` increased most since
    /// `earlier`, or `None` if none increased.
    fn largest(&self, earlier: &Snapshot, of: fn(&Process) -> u64) -> Option<&str> {
        let others = self.processes.iter().filter(|(_, process)| !process.is_own);
        let used = others.map(|(pid, process)| {
            (
                of(process).saturating_sub(earlier.processes.get(pid).map_or(0, of)),
                process.name.as_str(),
            )
        });
        used.max().filter(|(used, _)| *used > 0).map(|(_, name)| name)
    }
}

impl Process {
    /// Parses `/proc/PID/stat`, whose second field is a name that may contain any character.
    /// Returns `None` for a kernel thread.
    fn parse(stat: &str, own_pid: u32) -> Option<Process> {
        let (head, rest) = stat.rsplit_once(") ")?;
        let (pid, name) = head.split_once(" (")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        (field(9)? & PF_KTHREAD == 0).then_some(Process {
            name: name.replace(char::is_control, "?"),
            is_own: pid.parse() == Ok(own_pid) || field(4)? == u64::from(own_pid),
            ticks: (14..=17).map(field).sum::<Option<u64>>()?,
            ..Process::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(processes: &[(u32, &str, u64, u64)], user_ticks: u64, megabytes: u64) -> Snapshot {
        let process = |&(pid, name, ticks, written): &(u32, &str, u64, u64)| {
            let is_own = name == "ackmark";
            (
                pid,
                Process {
                    name: name.to_owned(),
                    is_own,
                    ticks,
                    written_bytes: written << 20,
                    read_bytes: 0,
                },
            )
        };
        let processes = processes.iter().map(process).collect();
        let drives =
            Drives { volume_bytes: megabytes << 20, writes: 4 * megabytes, ..Drives::default() };
        let ticks = CpuTicks { user: user_ticks, ..CpuTicks::default() };
        Snapshot { processes, ticks, drives: Some(drives), ..Snapshot::default() }
    }

    #[test]
    fn a_name_may_hold_anything_and_kernel_threads_are_left_out() {
        let stat = |flags: u64| format!("9 (a) (b\n) S 7 1 1 0 -1 {flags} 0 0 0 0 1 20 300 4000 0");
        let process = Process::parse(&stat(0), 7).expect("a process");
        assert_eq!((process.name.as_str(), process.is_own, process.ticks), ("a) (b?", true, 4321));
        assert!(!Process::parse(&stat(0), 8).expect("a process").is_own);
        assert_eq!(Process::parse(&stat(PF_KTHREAD), 7), None);
    }

    #[test]
    fn a_remote_run_consists_of_its_copies_its_driver_and_ssh() {
        let (pid, program) = (std::process::id(), std::env::current_exe().unwrap());
        let own = program.parent().unwrap().file_name().unwrap().to_str().unwrap();
        let run = |folder: &str, driver| RunProcesses { folder: folder.to_owned(), driver };
        assert!(run(own, None).include(pid, "ackmark") && !run(own, None).include(pid, "make"));
        assert!(!run("another", None).include(pid, "ackmark"));
        assert!(run("another", Some(pid)).include(pid, "renamed"));
        assert!(run("another", None).include(pid, "sshd-session"));
    }

    #[test]
    fn other_processes_are_counted_whether_visible_or_not() {
        let before = snapshot(&[(1, "ackmark", 10, 0), (2, "make", 5, 0), (3, "cc", 90, 0)], 0, 0);
        let reaped = snapshot(&[(1, "ackmark", 40, 100), (2, "make", 102, 50)], 30, 110);
        assert_eq!((reaped.other_ticks(&before), reaped.other_bytes(&before) >> 20), (7, 10));
        assert_eq!(reaped.largest(&before, |process| process.ticks), Some("make"));
        let hidden = snapshot(&[(1, "ackmark", 40, 100), (2, "make", 95, 0)], 80, 200);
        assert_eq!((hidden.other_ticks(&before), hidden.other_bytes(&before) >> 20), (50, 62));
        assert_eq!(hidden.largest(&before, |process| process.written_bytes), None);
    }

    #[test]
    fn work_on_other_cpus_and_our_own_reads_are_no_interference() {
        let before = snapshot(&[], 0, 0);
        let mut after = snapshot(&[(1, "ackmark", 30, 0), (2, "make", 100, 0)], 20, 0);
        after.ticks.elsewhere = 95;
        after.volumes = Drives { reads: 8, read_bytes: 400, ..Drives::default() };
        after.processes.get_mut(&1).unwrap().read_bytes = 100;
        assert_eq!((after.other_ticks(&before), after.other_reads(&before)), (5, [300.0, 6.0]));
    }

    #[test]
    fn the_journal_of_our_syncs_is_ours_without_flushes_and_beside_a_writer_elsewhere() {
        let before = snapshot(&[], 0, 0);
        for (backup, elsewhere, dirty, others) in [(0, 0, 0, 0), (80, 50, 30, 0), (80, 20, 0, 60)] {
            // Each sync of one page causes two more writes by the file system, which total five
            // pages.
            let mut after =
                snapshot(&[(1, "ackmark", 0, 100), (2, "backup", 0, backup)], 0, 600 + others);
            after.drives.as_mut().unwrap().writes = 3 * 25_600;
            (after.elsewhere_bytes, after.dirty_bytes) = (elsewhere << 20, dirty << 20);
            assert_eq!(after.other_bytes(&before), others << 20);
        }
    }
}
