//! Parses and checks a workload's `[[fault]]` tables, each with a kind, a target and times.
//!
//! `faults::plan` and the harness decide what a fault does and when.

use std::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use crate::config::election::elr_level_max;
use crate::config::read::{ConfigError, Field, Source};
use crate::config::units::{self, Scalar};

use super::target::{Role, Target, link, role};
use super::{Cluster, Load};

/// A fault that is injected during the measured period of each cell of the workload's matrix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The node or link that the fault hits. A role is resolved to whichever node has it at the
    /// moment of injection.
    pub target: Target,
    /// The time of the first injection, counted from the start of the measured period.
    pub at: Duration,
    /// The interval between injections; `None` for a single one.
    pub every: Option<Duration>,
    /// The time from an injection to its recovery (when the fault is undone), which is shorter than
    /// `every`. With `None`, the fault lasts until the load ends.
    pub lasts: Option<Duration>,
}

/// What a fault does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// `kill`: the node gets SIGKILL, and is restarted when the fault ends. Its page cache
    /// survives, so this is no power loss.
    Kill,
    /// `pause`: the node gets SIGSTOP, and SIGCONT when the fault ends.
    Pause,
    /// `stop`: the node gets SIGTERM, and is restarted when the fault ends. A broker hands its
    /// leaderships over and closes its logs cleanly.
    Stop,
    /// `page-cache-loss`: the broker loses the data that its kernel had not written, as in a power
    /// cut that spares the device's own cache. It is restarted on what is left when the fault ends.
    PageCacheLoss,
    /// `slow-sync`: every sync of the broker is delayed by this duration (`by`).
    SlowSync(Duration),
    /// `slow-write`: the broker's disk needs this duration (`by`) for each MB that is written, even
    /// into the page cache.
    SlowWrite(Duration),
    /// `disk-full`: the broker's writes fail with ENOSPC. It is restarted when the fault ends.
    DiskFull,
    /// `write-error`: the broker's writes fail with EIO. It is restarted when the fault ends.
    WriteError,
    /// `sync-error`: the broker's syncs fail with EIO. It is restarted when the fault ends.
    SyncError,
    /// `bucket-down`: no broker can reach the bucket of the target's zone.
    BucketDown,
    /// `bucket-slow`: every request to the bucket of the target's zone is delayed by this duration
    /// (`by`).
    BucketSlow(Duration),
    /// `bucket-errors`: half of the requests to the bucket of the target's zone fail, at random.
    BucketErrors,
    /// `cut`: nothing passes over a network link.
    Cut,
    /// `cut-heartbeats`: the connection that carries a broker's registration and heartbeats to a
    /// controller is cut, for all requests on it. The broker still receives the metadata log.
    CutHeartbeats,
    /// `delay`: everything on a network link is delayed by this duration (`by`).
    Delay(Duration),
    /// `min-isr`: a node is asked to set the topic's `min.insync.replicas` to this value (`to`),
    /// and to restore it when the fault ends.
    MinIsr(u64),
    /// `elr-level`: a node is asked to set the cluster's `eligible.leader.replicas.version` to this
    /// value (`to`), and to restore it when the fault ends.
    ElrLevel(i16),
    /// `replace-disk`: the broker gets SIGKILL once all replicas are in sync, and is restarted with
    /// an empty data directory when the fault ends.
    ReplaceDisk,
    /// `recreate-topic`: the broker gets SIGKILL, and a second topic of which it holds a record is
    /// deleted and recreated under the same name. The broker is restarted when the fault ends.
    RecreateTopic,
}

/// The value of `fault.kind`, before its `by` or `to` is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Word {
    Kill,
    Pause,
    Stop,
    PageCacheLoss,
    SlowSync,
    SlowWrite,
    DiskFull,
    WriteError,
    SyncError,
    BucketDown,
    BucketSlow,
    BucketErrors,
    Cut,
    CutHeartbeats,
    Delay,
    MinIsr,
    ElrLevel,
    ReplaceDisk,
    RecreateTopic,
}

pub(super) const WORDS: [(&str, Word); 19] = [
    ("kill", Word::Kill),
    ("pause", Word::Pause),
    ("stop", Word::Stop),
    ("page-cache-loss", Word::PageCacheLoss),
    ("slow-sync", Word::SlowSync),
    ("slow-write", Word::SlowWrite),
    ("disk-full", Word::DiskFull),
    ("write-error", Word::WriteError),
    ("sync-error", Word::SyncError),
    ("bucket-down", Word::BucketDown),
    ("bucket-slow", Word::BucketSlow),
    ("bucket-errors", Word::BucketErrors),
    ("cut", Word::Cut),
    ("cut-heartbeats", Word::CutHeartbeats),
    ("delay", Word::Delay),
    ("min-isr", Word::MinIsr),
    ("elr-level", Word::ElrLevel),
    ("replace-disk", Word::ReplaceDisk),
    ("recreate-topic", Word::RecreateTopic),
];

impl FaultKind {
    /// Returns the kind's name in a workload.
    pub fn name(self) -> &'static str {
        match self {
            FaultKind::Kill => "kill",
            FaultKind::Pause => "pause",
            FaultKind::Stop => "stop",
            FaultKind::PageCacheLoss => "page-cache-loss",
            FaultKind::SlowSync(_) => "slow-sync",
            FaultKind::SlowWrite(_) => "slow-write",
            FaultKind::DiskFull => "disk-full",
            FaultKind::WriteError => "write-error",
            FaultKind::SyncError => "sync-error",
            FaultKind::BucketDown => "bucket-down",
            FaultKind::BucketSlow(_) => "bucket-slow",
            FaultKind::BucketErrors => "bucket-errors",
            FaultKind::Cut => "cut",
            FaultKind::CutHeartbeats => "cut-heartbeats",
            FaultKind::Delay(_) => "delay",
            FaultKind::MinIsr(_) => "min-isr",
            FaultKind::ElrLevel(_) => "elr-level",
            FaultKind::ReplaceDisk => "replace-disk",
            FaultKind::RecreateTopic => "recreate-topic",
        }
    }

    /// Returns the delay (`by`), for the kinds that have one.
    pub fn by(self) -> Option<Duration> {
        match self {
            FaultKind::Delay(by)
            | FaultKind::SlowSync(by)
            | FaultKind::SlowWrite(by)
            | FaultKind::BucketSlow(by) => Some(by),
            _ => None,
        }
    }

    /// Returns the min ISR that a `min-isr` fault sets.
    pub fn min_isr(self) -> Option<u64> {
        match self {
            FaultKind::MinIsr(to) => Some(to),
            _ => None,
        }
    }

    /// Returns the feature level that an `elr-level` fault sets.
    pub fn elr_level(self) -> Option<i16> {
        match self {
            FaultKind::ElrLevel(to) => Some(to),
            _ => None,
        }
    }

    /// Returns the new value (`to`), for the kinds that change a setting.
    pub fn to(self) -> Option<u64> {
        match self {
            FaultKind::MinIsr(to) => Some(to),
            FaultKind::ElrLevel(to) => Some(to.unsigned_abs().into()),
            _ => None,
        }
    }

    /// Returns whether the fault changes a setting, through a request that any broker can forward.
    pub fn is_of_settings(self) -> bool {
        self.to().is_some()
    }

    /// Returns whether the fault leaves its target running and its network links untouched: it
    /// slows a disk, changes a setting or affects a bucket.
    pub fn is_harmless(self) -> bool {
        matches!(self, FaultKind::SlowSync(_) | FaultKind::SlowWrite(_))
            || self.is_of_settings()
            || self.is_of_buckets()
    }
}

impl FaultKind {
    /// Returns whether the fault affects a network link.
    pub fn is_of_network(self) -> bool {
        matches!(self, FaultKind::Cut | FaultKind::CutHeartbeats | FaultKind::Delay(_))
    }

    /// Returns whether the fault affects a bucket, and so needs an object store.
    pub fn is_of_buckets(self) -> bool {
        use FaultKind::{BucketDown, BucketErrors, BucketSlow};
        matches!(self, BucketDown | BucketSlow(_) | BucketErrors)
    }

    /// Returns whether the fault is a disk or bucket fault, which the harness orders brokers to
    /// emulate.
    pub fn is_ordered(self) -> bool {
        self.is_of_storage() || self.is_of_buckets()
    }

    /// Returns whether the fault affects a broker's disk.
    pub fn is_of_storage(self) -> bool {
        matches!(
            self,
            FaultKind::PageCacheLoss
                | FaultKind::SlowSync(_)
                | FaultKind::SlowWrite(_)
                | FaultKind::DiskFull
                | FaultKind::WriteError
                | FaultKind::SyncError
        )
    }
}

impl Fault {
    /// Returns whether the fault needs brokers on disks that can lose their page cache.
    pub fn is_page_cache_loss(&self) -> bool {
        self.kind == FaultKind::PageCacheLoss
    }

    /// Returns whether the fault needs connections to be relayed through the harness.
    pub fn is_of_network(&self) -> bool {
        self.kind.is_of_network()
    }
}

const HEARTBEATS_FORM: &str = "must be a link from a broker to a controller, such as \
                               \"follower -> active-controller\", when fault.kind = \"cut-heartbeats\"";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawFault {
    pub(super) kind: Field,
    pub(super) target: Field,
    pub(super) at: Field,
    pub(super) every: Field,
    #[serde(rename = "for")]
    pub(super) lasts: Field,
    by: Field,
    to: Field,
}

impl RawFault {
    /// Refuses an interval `every` at which the fault would repeat too often within `during`.
    pub(super) fn check_repetitions(
        &self,
        source: &Source<'_>,
        every: Option<Duration>,
        during: Duration,
    ) -> Result<(), ConfigError> {
        let (Some(every), Some(written)) = (every, &self.every) else { return Ok(()) };
        super::limits::check_repetitions(every, during).map_err(|problem| {
            source.refused("fault.every", written.span(), written.get_ref(), problem)
        })
    }
}

/// Parses and checks the `[[fault]]` tables. `has_group` says whether there is a group coordinator
/// to target, and `has_store` whether there are buckets.
pub(super) fn faults<'a>(
    source: &Source<'_>,
    raw: impl Iterator<Item = &'a Spanned<RawFault>>,
    (cluster, load): (&Cluster, &Load),
    (has_group, has_store): (bool, bool),
) -> Result<Vec<Fault>, ConfigError> {
    let lacking = |key, field: &Field, problem: &str| match field {
        Some(written) => Err(source.refused(key, written.span(), written.get_ref(), problem)),
        None => Ok(()),
    };
    let checked = |table: &Spanned<RawFault>| {
        let (raw, fault) = (table.get_ref(), read(source, table, cluster, load)?);
        if fault.target == Target::Node(Role::GroupCoordinator) && !has_group {
            lacking("fault.target", &raw.target, "needs a table [group]")?;
        }
        if fault.kind.is_of_buckets() && !has_store {
            let problem = "needs an object store: replication = \"remote-wal\"";
            lacking("fault.kind", &raw.kind, problem)?;
        }
        Ok(fault)
    };
    raw.map(checked).collect()
}

fn read(
    source: &Source<'_>,
    table: &Spanned<RawFault>,
    cluster: &Cluster,
    load: &Load,
) -> Result<Fault, ConfigError> {
    let (raw, start) = (table.get_ref(), table.span().start);
    let optional = |key, field: &Field| {
        source.or(key, field, None, |value| units::duration_above_zero(value).map(Some))
    };
    let kind = kind(source, cluster, raw, start)?;
    let target = |value: &Scalar| match kind.is_of_network() {
        true => {
            let link = link(cluster, value)?;
            match kind == FaultKind::CutHeartbeats && !link.leads_to_a_controller() {
                true => Err(HEARTBEATS_FORM.to_owned()),
                false => Ok(Target::Link(link)),
            }
        }
        false => {
            let role = role(cluster, &units::text(value)?)?;
            let is_of_brokers = kind.is_ordered()
                || kind.is_of_settings()
                || matches!(kind, FaultKind::ReplaceDisk | FaultKind::RecreateTopic);
            match is_of_brokers && role.is_controller() {
                true => Err(format!("must be a broker when fault.kind = \"{}\"", kind.name())),
                false => Ok(Target::Node(role)),
            }
        }
    };
    let fault = Fault {
        kind,
        target: source.needed_in(start, "fault.target", &raw.target, target)?,
        at: source.needed_in(start, "fault.at", &raw.at, units::duration)?,
        every: optional("fault.every", &raw.every)?,
        lasts: optional("fault.for", &raw.lasts)?,
    };
    check_start(source, ("fault.at", &raw.at), fault.at, load)?;
    if let (Some(every), Some(written)) = (fault.every, &raw.every)
        && fault.lasts.is_none_or(|lasts| lasts >= every)
    {
        let problem = "a repeated fault needs a fault.for that is shorter than fault.every";
        return Err(source.refused("fault.every", written.span(), written.get_ref(), problem));
    }
    raw.check_repetitions(source, fault.every, load.duration.saturating_sub(fault.at))?;
    Ok(fault)
}

/// Checks that a fault or a group event that begins at `at` does so before the load ends.
pub(super) fn check_start(
    source: &Source<'_>,
    (key, written): (&str, &Field),
    at: Duration,
    load: &Load,
) -> Result<(), ConfigError> {
    let Some(written) = written.as_ref().filter(|_| at >= load.duration) else { return Ok(()) };
    let shown = units::show_duration(load.duration);
    let problem = format!("must be shorter than load.duration, which is {shown}");
    Err(source.refused(key, written.span(), written.get_ref(), problem))
}

fn kind(
    source: &Source<'_>,
    cluster: &Cluster,
    raw: &RawFault,
    start: usize,
) -> Result<FaultKind, ConfigError> {
    let by = || source.needed_in(start, "fault.by", &raw.by, units::duration_above_zero);
    let word = source.needed_in(start, "fault.kind", &raw.kind, units::choice(&WORDS))?;
    let kind = match word {
        Word::Kill => FaultKind::Kill,
        Word::Pause => FaultKind::Pause,
        Word::Stop => FaultKind::Stop,
        Word::PageCacheLoss => FaultKind::PageCacheLoss,
        Word::SlowSync => FaultKind::SlowSync(by()?),
        Word::SlowWrite => FaultKind::SlowWrite(by()?),
        Word::DiskFull => FaultKind::DiskFull,
        Word::WriteError => FaultKind::WriteError,
        Word::SyncError => FaultKind::SyncError,
        Word::BucketDown => FaultKind::BucketDown,
        Word::BucketSlow => FaultKind::BucketSlow(by()?),
        Word::BucketErrors => FaultKind::BucketErrors,
        Word::ReplaceDisk => FaultKind::ReplaceDisk,
        Word::RecreateTopic => FaultKind::RecreateTopic,
        Word::Cut => FaultKind::Cut,
        Word::CutHeartbeats => FaultKind::CutHeartbeats,
        Word::Delay => FaultKind::Delay(by()?),
        Word::MinIsr => {
            let most = cluster.replication_factor as u64;
            let to = source.needed_in(start, "fault.to", &raw.to, units::count(1..=most))?;
            FaultKind::MinIsr(to)
        }
        Word::ElrLevel => {
            let most = elr_level_max(cluster.election.compat);
            let level = |value: &Scalar| {
                let level = units::count(0..=most.unsigned_abs().into())(value)?;
                Ok(i16::try_from(level).unwrap_or(most))
            };
            FaultKind::ElrLevel(source.needed_in(start, "fault.to", &raw.to, level)?)
        }
    };
    let amounts =
        [("fault.by", &raw.by, kind.by().is_some()), ("fault.to", &raw.to, kind.is_of_settings())];
    for (key, written, has_effect) in amounts {
        if let (Some(written), false) = (written, has_effect) {
            let problem = format!("has no effect when fault.kind = \"{}\"", kind.name());
            return Err(source.refused(key, written.span(), written.get_ref(), problem));
        }
    }
    Ok(kind)
}
