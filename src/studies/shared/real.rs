//! Implements [`Machine`] for this machine, or for the hosts that it reaches over ssh.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use super::machine::{Machine, Result, Work};
use super::probes::ALL_REPLICAS;
use super::request::{Request, SurveyError};
use crate::analysis::results::measured::latency;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::machine::cpu::topology::{Confinement, Topology};
use crate::harness::machine::host_facts::{HostFacts, Space, kernel_id};
use crate::harness::machine::other_work;
use crate::harness::machine::owned_folder::Leftover;
use crate::harness::machine::probes::sequential::{Sequential, Written};
use crate::harness::machine::samplers::interference::WriteMeter;
use crate::harness::machine::samplers::monitor::Directory;
use crate::harness::machine::scratch::Scratch;
use crate::harness::machine::space_watch;
use crate::harness::machine::uring::rings_within_locked_memory;
use crate::harness::machine::{UringUnavailable, uring_available};
use crate::harness::machine::{aftermath, direct_io, drop_cached, owned_folder, write_back};
use crate::harness::runner::interference::Interference;
use crate::harness::runner::remote::{self, SharedHosts};
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::staircase::{Staircase, Stairs, Workloads};
use crate::harness::runner::session::{Method, Repeats, Session};
use crate::harness::runner::subject::{LaunchOptions, UnfitError};
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::environment::OtherWork;
use crate::runtime::measure::threads;
use crate::studies::shared::disk_probes::Device;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::slices::Slice;

const WATCH_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct RealMachine {
    /// The scratch folders on this machine. With remote hosts, these are not measured.
    paths: Vec<PathBuf>,
    /// The guards that remove `paths` when they are dropped.
    scratch: Vec<Scratch>,
    hosts: Option<SharedHosts>,
    no_direct: Option<String>,
    launch: LaunchOptions,
    started: Instant,
    /// The counter of the disks' writes. It is started with the first probe, once no older dirty
    /// data is left to be written.
    meter: OnceCell<WriteMeter>,
}

impl RealMachine {
    pub(crate) fn prepare(request: &Request) -> Result<RealMachine> {
        let Request { directories, executable, options, .. } = request;
        let unopened = RealMachine::unopened(request);
        let scratch = directories.iter().map(|path| Ok(Scratch::create(path)?));
        let scratch: Vec<Scratch> = scratch.collect::<Result<_>>()?;
        let hosts = options.hosts.as_ref();
        let hosts =
            hosts.map(|file| SharedHosts::open(file, executable, REPLICAS as usize)).transpose()?;
        let no_direct = match &hosts {
            Some(hosts) => hosts.no_direct()?,
            None => directories.iter().find_map(|path| Some(direct_io(path).err()?.to_string())),
        };
        let paths = scratch.iter().map(|scratch| scratch.path().to_owned()).collect();
        Ok(RealMachine { paths, scratch, hosts, no_direct, ..unopened })
    }

    /// Returns a machine that can report the directories' devices and free space, without creating
    /// anything in them.
    pub(crate) fn unopened(request: &Request) -> RealMachine {
        let launch = LaunchOptions {
            data_dir: request.directories[0].clone(),
            executable: request.executable.clone(),
            floors: false,
            metrics: None,
            kafka: request.options.kafka.clone(),
            hosts: None,
        };
        let paths = request.directories.clone();
        let started = Instant::now();
        RealMachine {
            paths,
            scratch: Vec::new(),
            hosts: None,
            no_direct: None,
            launch,
            started,
            meter: OnceCell::new(),
        }
    }

    /// Runs `study`, and stops it through `interrupt` if another program needs the free space of a
    /// local directory. Returns the study's outcome and the error that says so.
    pub(crate) fn giving_way<T>(
        &self,
        interrupt: &AtomicBool,
        study: impl FnOnce() -> Result<T>,
    ) -> Result<(T, Option<SurveyError>)> {
        let local = self.paths.iter().map(|scratch| scratch.parent().unwrap_or(scratch).to_owned());
        let directories: Vec<_> = local.filter(|_| self.hosts.is_none()).collect();
        let (outcome, crowded) =
            space_watch::stopping(&directories, interrupt, study).map_err(RunError::Thread)?;
        match (outcome, crowded.map(SurveyError::Crowded)) {
            (Ok(found), crowded) => Ok((found, crowded)),
            (Err(error), crowded) => Err(crowded.unwrap_or(error)),
        }
    }

    /// Yields the directory of each replica. The brokers cycle through the directories.
    fn of_replicas(&self) -> impl Iterator<Item = &Path> {
        self.paths.iter().map(PathBuf::as_path).cycle().take(REPLICAS as usize)
    }

    /// Returns what [`Machine::free_bytes`] will be once the files that killed runs left behind are
    /// removed.
    pub(crate) fn free_bytes_without_leftovers(&self) -> u64 {
        let of_directory = |path: &Path| {
            let left: u64 = Leftover::all_in(path).iter().map(Leftover::bytes).sum();
            Some(Space::of(path)?.free_bytes.saturating_add(left))
        };
        self.of_replicas().filter_map(of_directory).min().unwrap_or(u64::MAX)
    }

    /// Drops the page cache that writing in `mode` filled.
    fn drop_cached(&self, mode: DurabilityMode) -> Result<()> {
        match &self.hosts {
            _ if mode.is_direct() => Ok(()),
            Some(hosts) => Ok(hosts.drop_cached()?),
            None => self.of_replicas().try_for_each(drop_cached).map_err(SurveyError::Probe),
        }
    }

    fn folders(&self, replicas: &[usize]) -> Vec<PathBuf> {
        replicas.iter().map(|replica| self.paths[replica % self.paths.len()].clone()).collect()
    }

    fn write_back(&self) -> Result<()> {
        match &self.hosts {
            Some(hosts) => Ok(hosts.write_back()?),
            None => self
                .scratch
                .iter()
                .try_for_each(|scratch| write_back(scratch.path()))
                .map_err(SurveyError::Probe),
        }
    }
}

impl Machine for RealMachine {
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn sleep(&self, time: Duration) {
        thread::sleep(time);
    }

    fn within(&self, time: Duration, interrupt: &AtomicBool, work: Work) -> Result<Option<bool>> {
        let stop = &AtomicBool::new(interrupt.load(Ordering::Relaxed));
        let deadline = Instant::now() + time;
        let has_measured = thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let watch = move || {
                while ended.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if interrupt.load(Ordering::Relaxed) || Instant::now() >= deadline {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            };
            threads::start_in(scope, "budget", watch).map_err(RunError::Thread)?;
            work(stop)
        })?;
        Ok((!stop.load(Ordering::Relaxed)).then_some(has_measured))
    }

    fn hosts(&self) -> Option<&SharedHosts> {
        self.hosts.as_ref()
    }

    fn facts(&self) -> Vec<HostFacts> {
        match &self.hosts {
            Some(hosts) => hosts.facts().into_iter().cloned().collect(),
            None => self.of_replicas().map(HostFacts::capture).collect(),
        }
    }

    fn devices(&self) -> Result<Vec<Device>> {
        let all: Vec<(&str, Directory)> = match &self.hosts {
            Some(hosts) => hosts.directories()?,
            None => self.of_replicas().map(|path| (kernel_id(), Directory::locate(path))).collect(),
        };
        let mut devices: Vec<Device> = Vec::new();
        for (replica, (kernel, directory)) in all.iter().enumerate() {
            let overlaps =
                |other: &usize| all[*other].0 == *kernel && all[*other].1.overlaps(directory);
            match devices.iter_mut().find(|device| device.replicas.iter().any(overlaps)) {
                Some(device) => device.replicas.push(replica),
                None => devices.push(Device {
                    name: directory.device.clone(),
                    replicas: vec![replica],
                    write_limits: directory.write_limits,
                    stripes: directory.stripes,
                    ..Device::default()
                }),
            }
        }
        Ok(devices)
    }

    fn other_work(&self, budget: Duration, stop: &AtomicBool) -> Vec<OtherWork> {
        match &self.hosts {
            Some(shared) => remote::other_work(&shared.hosts, budget),
            None => other_work::find(&self.paths, budget, stop),
        }
    }

    fn free_bytes(&self) -> u64 {
        let least = match &self.hosts {
            Some(hosts) => hosts.free_bytes(),
            None => self.of_replicas().filter_map(|path| Some(Space::of(path)?.free_bytes)).min(),
        };
        least.unwrap_or(u64::MAX)
    }

    fn written_bytes(&self) -> Option<f64> {
        self.meter.get()?.bytes()
    }

    fn no_direct(&self) -> Option<&str> {
        self.no_direct.as_deref()
    }

    fn probe(&self, probe: Sequential, replicas: &[usize]) -> Result<Vec<Written>> {
        self.write_back()?;
        let written = match &self.hosts {
            Some(hosts) => hosts.sequential(probe, replicas)?,
            None => {
                self.meter
                    .get_or_init(|| WriteMeter::start(&self.of_replicas().collect::<Vec<_>>()));
                probe.run(&self.folders(replicas)).map_err(SurveyError::Probe)?
            }
        };
        self.drop_cached(probe.mode)?;
        Ok(written)
    }

    fn write_bare(&self, load: &BareLoad, is_pinned: bool) -> Result<Slice> {
        let cpus = is_pinned.then(|| Topology::capture().cpus(|core| !core.is_slow));
        let _confined =
            cpus.map(|cpus| Confinement::to(&cpus)).transpose().map_err(RunError::Thread)?;
        let directories: Vec<_> = self.of_replicas().collect();
        let hosts = self.hosts.as_ref();
        let interference =
            Interference::start(&directories, hosts.map(|shared| &shared.hosts), true, false)
                .map_err(SurveyError::Probe)?;
        let writes = match hosts {
            Some(hosts) => hosts.bare(*load)?,
            None => load.run(&self.folders(&ALL_REPLICAS)).map_err(SurveyError::Probe)?,
        };
        let contamination = interference.finish();
        self.write_back()?;
        self.drop_cached(load.mode)?;
        let histogram = load.latency(&writes);
        Ok(Slice {
            durability: load.mode.name().to_owned(),
            rate_per_s: load.records_per_s.into(),
            achieved_per_s: histogram.count() as f64 / load.duration.as_secs_f64(),
            missing_records: 0,
            latency: latency(&histogram),
            slowest_stage: None,
            contamination,
        })
    }

    fn delete(&self, folders: Vec<PathBuf>) -> Result<()> {
        // The size of the data on remote hosts is unknown, so assume that it is large.
        let mut deleted_bytes = if self.hosts.is_some() { u64::MAX } else { 0 };
        let own = self.scratch.iter().map(|scratch| scratch.path().to_owned());
        for folder in folders.into_iter().chain(own) {
            deleted_bytes = deleted_bytes.saturating_add(aftermath::file_bytes(&folder));
            owned_folder::clear(&folder).map_err(|error| SurveyError::Delete(folder, error))?;
        }
        self.hosts.as_ref().map_or(Ok(()), SharedHosts::delete)?;
        self.write_back()?;
        aftermath::note(deleted_bytes);
        Ok(())
    }

    fn cool_down(&self, allowed: Duration, stop: &AtomicBool) {
        let local = self.paths.iter().map(PathBuf::as_path).filter(|_| self.hosts.is_none());
        aftermath::rest(&local.into_iter().collect::<Vec<_>>(), allowed, stop);
    }

    fn quiet_time(&self) -> Duration {
        aftermath::quiet_time(self.hosts.is_some())
    }

    fn rings_available(&self, wanted: usize) -> usize {
        rings_within_locked_memory(wanted)
    }

    fn check_rings(&self, rings: usize) -> Result<()> {
        match uring_available(rings) {
            Err(short @ UringUnavailable::LockedMemory { .. }) => {
                Err(RunError::from(UnfitError::from(short)).into())
            }
            // Other errors are ignored here. Each workload checks for itself whether it needs
            // io_uring.
            _ => Ok(()),
        }
    }

    fn check(&self, workload: &Workload) -> Result<()> {
        Ok(Session::check(workload, &self.launch, self.hosts())?)
    }

    fn open(&self, workload: Workload, method: Method) -> Result<Box<dyn Repeats>> {
        Ok(Box::new(Session::open(workload, self.launch.clone(), method, self.hosts())?))
    }

    fn staircase(&self, workloads: Workloads) -> Result<Box<dyn Stairs>> {
        Ok(Box::new(Staircase::open(workloads, &self.launch, self.hosts())?))
    }
}
