//! A validated workload: the cluster to start, the load to generate, and the matrix of cells to
//! measure.
//!
//! Its tables are those of [`crate::config::keys::replication`]. `raw` reads and checks a file,
//! `schema` describes it for editors, and [`super::cells`] decides what runs in which order.

mod backlog;
mod byte_rates;
mod distance;
mod fault;
mod group;
pub(crate) mod input;
mod kafka;
pub(crate) mod limits;
mod note;
mod omb;
pub(crate) mod overrides;
pub(crate) mod part;
mod payload_file;
mod presets;
pub(crate) mod producers;
mod raw;
mod schema;
pub(crate) mod shipped;
mod steady;
mod target;
mod unknown_keys;

pub(crate) use self::omb::SECURITY_PROTOCOL;
pub(crate) use self::unknown_keys::problem as unknown_key;

pub use crate::config::keys::rebalance::event::{self, GroupEvent, GroupEventKind, MemberRole};
pub use crate::config::keys::rebalance::group::{
    Drain, Fencing, Group, MemberHost, OnStateLoss, Policy, ReturnMode,
};
pub(crate) use crate::config::keys::rebalance::upgrade::Offers;
pub use crate::config::keys::replication::cluster::{Cluster, CommitRouteChoice};
pub(crate) use crate::config::keys::replication::fetching::{self, Fetching};
pub use crate::config::keys::replication::load::{
    Arrival, ConsumerThread, LingerScope, Load, Mode, Pacing, Partitioner, Retry,
};
pub use crate::config::keys::replication::matrix::Matrix;
pub(crate) use crate::config::keys::replication::preset::{PRESET, Preset};
pub(crate) use crate::config::keys::replication::producers::{
    Client, Codec, JAVA_SEND_BUFFER_BYTES, PRODUCERS_MAX, STICKY_MS_MAX,
};
pub(crate) use crate::config::keys::replication::samples::Samples;
pub(crate) use crate::config::keys::replication::zones::Site;
pub use fault::{Fault, FaultKind};
pub use group::GroupExperiment;
pub use note::Note;
pub use part::Part;
pub use schema::json_schema;
pub use target::{Link, Role, Target};

use std::path::Path;
use std::time::Duration;

use super::ConfigError;
use super::difference::Differences;
use super::keys::defaults;
use crate::kafka::types::Engine;

/// One experiment.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// The name of the workload and its result folder. It has letters, digits, `-`, `_` and `.`,
    /// and does not start with `.`.
    pub name: String,
    /// The settings of the cluster on which the load runs.
    pub cluster: Cluster,
    /// The load that is put on the cluster.
    pub load: Load,
    /// The settings that are varied. Each combination of their values (a cell) is measured
    /// separately.
    pub matrix: Matrix,
    /// The faults, which are injected anew for each cell of the matrix.
    pub faults: Vec<Fault>,
    /// The consumer group that reads the topic, in an experiment that has one.
    pub group: Option<GroupExperiment>,
    /// The variants of this workload that `ackmark run` measures after it.
    pub parts: Vec<Part>,
    /// The name of the `[[part]]` of another workload that this one was derived from.
    pub part: Option<String>,
    /// Whether the file or a flag names the I/O engine. If not, `uring` is replaced by `epoll` where
    /// a broker's host denies io_uring.
    pub names_engine: bool,
    /// Whether the file or a flag sets `load.in_flight_max`, whose default depends on the cluster.
    pub(crate) names_in_flight: bool,
    /// What readers of the results must know about the settings.
    pub notes: Vec<Note>,
    /// What the workload's file asks for but the run cannot do, and which of that the user accepts.
    pub differences: Differences,
}

impl Workload {
    /// Reads a workload file. `omb:FILE` reads a workload of the OpenMessaging Benchmark.
    ///
    /// # Errors
    /// If the file cannot be read, is not TOML, has an unknown key, or has a value
    /// that is invalid or conflicts with another.
    #[cfg(any(test, feature = "internals"))]
    pub fn from_file(file: &Path) -> Result<Workload, input::InputError> {
        input::Input::open(file)?.read(&[]).map(|(workload, _)| workload)
    }

    /// Parses a workload from `text`. `file` only names it in errors.
    ///
    /// # Errors
    /// [`ConfigError`] if the text is not TOML, has an unknown key, or has a value that is invalid
    /// or conflicts with another.
    pub fn from_text(file: &Path, text: &str) -> Result<Workload, ConfigError> {
        raw::read(file, text)
    }

    /// Shortens the workload for `--quick`, to one repeat of about a second per cell.
    ///
    /// A workload with a consumer group or a fault that does not repeat keeps its duration, because
    /// those events have fixed times. With repeated faults, cells last until each has occurred
    /// [`defaults::QUICK_FAULTS`] times. Of the rates given as percentages, four are kept at about
    /// half a second each, since each mode's saturation rate must be searched for first.
    pub fn quick(mut self) -> Workload {
        let shares = self.matrix.pacings.iter().any(|one| matches!(one, Pacing::Share { .. }));
        let (warmup, duration) = match shares {
            true => defaults::QUICK_SHARE,
            false => (defaults::QUICK_WARMUP, defaults::QUICK_DURATION),
        };
        if shares {
            thin(&mut self.matrix.pacings, defaults::QUICK_SHARES);
        }
        self.load.saturation_probe = self.load.saturation_probe.min(duration);
        self.load.level_window = self.load.level_window.min(duration);
        self.load.repeats = 1;
        self.load.until_steady = false;
        if self.group.is_none() {
            self.load.warmup = self.load.warmup.min(warmup);
        }
        let length = |fault: &Fault| Some(fault.at + fault.every? * defaults::QUICK_FAULTS);
        let lengths: Option<Vec<Duration>> = self.faults.iter().map(length).collect();
        let longest = match lengths {
            None => self.load.duration,
            // Group events happen once, at fixed times.
            Some(_) if self.group.is_some() => self.load.duration,
            Some(lengths) => lengths.into_iter().max().unwrap_or(duration),
        };
        if longest < self.load.duration {
            let share = longest.div_duration_f64(self.load.duration);
            self.load.backlog_bytes = (self.load.backlog_bytes as f64 * share).ceil() as u64;
            self.load.duration = longest;
        }
        self
    }

    /// Returns whether the matrix lists more than one value for the key `name`.
    pub fn varies(&self, name: &str) -> bool {
        let of_group = self.group.as_ref().is_some_and(|group| group.varied.varies(name));
        of_group || self.matrix.varies(name)
    }

    /// Puts all cells on `engine`.
    pub(crate) fn set_engine(&mut self, engine: Engine) {
        self.matrix.engines = vec![engine];
        self.names_engine = true;
    }

    /// Returns the workload with each acknowledgement delayed by the fraction `share` of its
    /// latency, for `--inject-slowdown`.
    pub fn slowed_down(mut self, share: f64) -> Workload {
        self.load.injected_slowdown = share;
        self
    }
}

/// Keeps `count` evenly spaced items, including the first and the last.
fn thin<T: Copy>(items: &mut Vec<T>, count: usize) {
    let last = items.len().saturating_sub(1);
    if last >= count {
        *items = (0..count).map(|index| items[index * last / (count - 1)]).collect();
    }
}

#[cfg(test)]
mod tests;
