//! Defines everything that a survey's runner needs from the outside world: a clock, disks and
//! clusters.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::request::SurveyError;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::probes::sequential::{Sequential, Written};
use crate::harness::runner::remote::SharedHosts;
use crate::harness::runner::session::staircase::{Stairs, Workloads};
use crate::harness::runner::session::{Method, Repeats};
use crate::runtime::measure::environment::OtherWork;
use crate::studies::shared::disk_probes::Device;
use crate::studies::shared::slices::Slice;

pub(crate) type Result<T> = std::result::Result<T, SurveyError>;
/// A piece of work that ends early once the flag is set, and returns whether it had anything to
/// measure.
pub(crate) type Work<'a> = &'a mut dyn FnMut(&AtomicBool) -> Result<bool>;

/// The machine that a survey runs on. Tests run whole surveys on a simulated one.
pub(crate) trait Machine {
    /// Returns the time since the survey began.
    fn elapsed(&self) -> Duration;
    fn sleep(&self, time: Duration);
    /// Runs `work` for at most `time`. Returns `None` if the time ran out or the user interrupted
    /// it.
    fn within(&self, time: Duration, interrupt: &AtomicBool, work: Work) -> Result<Option<bool>>;

    /// Returns the remote hosts, if the nodes do not run on the load generator's machine.
    fn hosts(&self) -> Option<&SharedHosts>;
    /// Returns the host and the data directory of each replica.
    fn facts(&self) -> Vec<HostFacts>;
    /// Returns the disks that hold the replicas, not yet probed. Volumes on the same disk count as
    /// one.
    fn devices(&self) -> Result<Vec<Device>>;
    /// Watches the idle disks for a small part of `budget`, and returns the work that they do for
    /// others.
    fn other_work(&self, budget: Duration, stop: &AtomicBool) -> Vec<OtherWork>;
    /// Returns the reason why `O_DIRECT` is unavailable, if it is.
    fn no_direct(&self) -> Option<&str>;
    /// Returns the free space in the fullest directory.
    fn free_bytes(&self) -> u64;

    /// Returns the bytes that the disks have written for this survey, if their counters are
    /// available.
    fn written_bytes(&self) -> Option<f64>;

    /// Runs `probe` on the drives of `replicas`, once nothing else is being written.
    fn probe(&self, probe: Sequential, replicas: &[usize]) -> Result<Vec<Written>>;
    /// Runs `load` on the disks without brokers. If `is_pinned`, the writer runs on the kind of
    /// core that pinned brokers get.
    fn write_bare(&self, load: &BareLoad, is_pinned: bool) -> Result<Slice>;
    /// Empties `folders`, the disk probes' folders and those on remote hosts, and waits until the
    /// file systems have finished deleting.
    fn delete(&self, folders: Vec<PathBuf>) -> Result<()>;

    /// Cools down for at most `allowed`, until the data that the survey deleted no longer disturbs
    /// the disks.
    fn cool_down(&self, _allowed: Duration, _stop: &AtomicBool) {}
    /// Returns the time for which the disks must be free of stalls before a cool-down ends, which
    /// is thus its minimum length.
    fn quiet_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns how many of `wanted` rings of `io_uring` fit into this machine's locked memory.
    fn rings_available(&self, wanted: usize) -> usize {
        wanted
    }

    /// Checks that `rings` rings of `io_uring` can be set up on this machine.
    fn check_rings(&self, rings: usize) -> Result<()>;
    /// Checks that `workload` can run, without starting anything.
    fn check(&self, workload: &Workload) -> Result<()>;
    fn open(&self, workload: Workload, method: Method) -> Result<Box<dyn Repeats>>;
    fn staircase(&self, workloads: Workloads) -> Result<Box<dyn Stairs>>;
}
