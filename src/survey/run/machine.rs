//! All that a survey's runner asks of the world: a clock, disks and clusters.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::SurveyError;
use crate::config::workload::Workload;
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::probes::sequential::{Sequential, Written};
use crate::harness::runner::remote::SharedHosts;
use crate::harness::runner::session::{Method, Repeats};
use crate::survey::drive::Device;
use crate::survey::slices::Slice;

pub(in crate::survey) type Result<T> = std::result::Result<T, SurveyError>;
/// It ends early once the flag is set, and returns whether it had anything to measure.
pub(in crate::survey) type Work<'a> = &'a mut dyn FnMut(&AtomicBool) -> Result<bool>;

/// Tests run whole surveys on simulated ones.
pub(in crate::survey) trait Machine {
    /// The time since the survey began.
    fn elapsed(&self) -> Duration;
    fn sleep(&self, time: Duration);
    /// Returns `None` if `time` was up or the user interrupted.
    fn within(&self, time: Duration, interrupt: &AtomicBool, work: Work) -> Result<Option<bool>>;

    /// Set if the nodes do not run beside the driver.
    fn hosts(&self) -> Option<&SharedHosts>;
    /// The host and the data directory of each replica.
    fn facts(&self) -> Vec<HostFacts>;
    /// The drives under the replicas, not yet probed. Volumes on one drive count once.
    fn devices(&self) -> Result<Vec<Device>>;
    /// Why O_DIRECT cannot be measured, if so.
    fn no_direct(&self) -> Option<&str>;
    /// The free space in the fullest directory.
    fn free_bytes(&self) -> u64;

    /// What the drives have written for this survey, if that is counted.
    fn written_bytes(&self) -> Option<f64>;

    /// Runs `probe` on the drives of `replicas`, once nothing else is being written.
    fn probe(&self, probe: Sequential, replicas: &[usize]) -> Result<Vec<Written>>;
    /// If `is_pinned`, the writer gets the kind of core that pinned brokers have.
    fn write_bare(&self, load: &BareLoad, is_pinned: bool) -> Result<Slice>;
    /// Empties `folders`, the probe's and the hosts', and waits for the file systems.
    fn delete(&self, folders: Vec<PathBuf>) -> Result<()>;

    /// Waits for at most `allowed` until what the survey has freed no longer disturbs the drives.
    fn rest(&self, _allowed: Duration, _stop: &AtomicBool) {}
    /// The shortest time that such a rest takes.
    fn quiet_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Checks that so many io_uring rings can be set up here.
    fn check_rings(&self, rings: usize) -> Result<()>;
    /// Checks that `workload` can run, without starting anything.
    fn check(&self, workload: &Workload) -> Result<()>;
    fn open(&self, workload: Workload, method: Method) -> Result<Box<dyn Repeats>>;
}
