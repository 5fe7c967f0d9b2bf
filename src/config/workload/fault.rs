//! Faults as a workload lists them: `[[fault]]` tables with a kind, a target and times.
//!
//! What one does and when is for `faults::plan` and the harness; here is what may be written.

use std::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use crate::config::election::elr_level_max;
use crate::config::read::{ConfigError, Field, Source};
use crate::config::units::{self, Scalar};

use super::target::{Role, Target, link, role};
use super::{Cluster, Load};

/// Something that is to go wrong during each cell's measured part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What.
    pub kind: FaultKind,
    /// To whom; a role is filled by whoever has it at the moment of injection.
    pub target: Target,
    /// The first injection, after the measured part began; before its end.
    pub at: Duration,
    /// From one injection to the next; `None` for a single one.
    pub every: Option<Duration>,
    /// From an injection to its recovery, shorter than `every`; `None` for "until the load is over".
    pub lasts: Option<Duration>,
}

/// What a fault does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// `kill`: SIGKILL; started again at the recovery. The page cache stays: no power loss.
    Kill,
    /// `pause`: SIGSTOP; SIGCONT at the recovery.
    Pause,
    /// `stop`: SIGTERM, so that a broker hands its leaderships over and marks its logs clean;
    /// started again at the recovery.
    Stop,
    /// `page-cache-loss`: what the broker's kernel had not written is lost, as by a power cut that
    /// spares the device's own cache; started again on what is left at the recovery.
    PageCacheLoss,
    /// `slow-sync`: every sync of the broker takes so much longer (`by`).
    SlowSync(Duration),
    /// `disk-full`: the broker's writes fail with ENOSPC; started again at the recovery.
    DiskFull,
    /// `write-error`: the broker's writes fail with EIO; started again at the recovery.
    WriteError,
    /// `sync-error`: the broker's syncs fail with EIO; started again at the recovery.
    SyncError,
    /// `bucket-down`: no broker reaches the bucket of the target's zone.
    BucketDown,
    /// `bucket-slow`: every request to it takes so much longer (`by`).
    BucketSlow(Duration),
    /// `bucket-errors`: every other request to it fails.
    BucketErrors,
    /// `cut`: nothing passes over a network link.
    Cut,
    /// `cut-heartbeats`: a broker's requests to a controller do not get there (registration,
    /// heartbeats, and what else shares their connection); the metadata log still comes.
    CutHeartbeats,
    /// `delay`: everything passes over a network link so much later (`by`).
    Delay(Duration),
    /// `min-isr`: a node is asked to set the topic's `min.insync.replicas` to so many (`to`); at the
    /// recovery to what it was.
    MinIsr(u64),
    /// `elr-level`: a node is asked to set the cluster's `eligible.leader.replicas.version` to this
    /// (`to`); at the recovery to what it was.
    ElrLevel(i16),
    /// `replace-disk`: SIGKILL, once all replicas are in sync; started with an empty data directory
    /// at the recovery.
    ReplaceDisk,
    /// `recreate-topic`: SIGKILL; a second topic, of which the broker holds a record, is deleted and
    /// created again under its name. The broker is started again at the recovery.
    RecreateTopic,
}

/// A kind as written, before its amount is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Word {
    Kill,
    Pause,
    Stop,
    PageCacheLoss,
    SlowSync,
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

pub(super) const WORDS: [(&str, Word); 18] = [
    ("kill", Word::Kill),
    ("pause", Word::Pause),
    ("stop", Word::Stop),
    ("page-cache-loss", Word::PageCacheLoss),
    ("slow-sync", Word::SlowSync),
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
    /// As written in a workload.
    pub fn name(self) -> &'static str {
        match self {
            FaultKind::Kill => "kill",
            FaultKind::Pause => "pause",
            FaultKind::Stop => "stop",
            FaultKind::PageCacheLoss => "page-cache-loss",
            FaultKind::SlowSync(_) => "slow-sync",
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

    /// `by`, where the kind has it.
    pub fn by(self) -> Option<Duration> {
        match self {
            FaultKind::Delay(by) | FaultKind::SlowSync(by) | FaultKind::BucketSlow(by) => Some(by),
            _ => None,
        }
    }

    /// The min ISR meanwhile, where it changes that.
    pub fn min_isr(self) -> Option<u64> {
        match self {
            FaultKind::MinIsr(to) => Some(to),
            _ => None,
        }
    }

    /// The feature level meanwhile, where it changes that.
    pub fn elr_level(self) -> Option<i16> {
        match self {
            FaultKind::ElrLevel(to) => Some(to),
            _ => None,
        }
    }

    /// `to`, where the kind has it: those that change a setting.
    pub fn to(self) -> Option<u64> {
        match self {
            FaultKind::MinIsr(to) => Some(to),
            FaultKind::ElrLevel(to) => Some(to.unsigned_abs().into()),
            _ => None,
        }
    }

    /// Whether it changes a setting, which any broker may be asked to pass on.
    pub fn is_of_settings(self) -> bool {
        self.to().is_some()
    }

    /// Whether it leaves the nodes it hits as they are.
    pub fn is_harmless(self) -> bool {
        matches!(self, FaultKind::SlowSync(_)) || self.is_of_settings() || self.is_of_buckets()
    }
}

impl FaultKind {
    /// Whether it is a network link's.
    pub fn is_of_network(self) -> bool {
        matches!(self, FaultKind::Cut | FaultKind::CutHeartbeats | FaultKind::Delay(_))
    }

    /// Whether it is a bucket's, and so needs an object store.
    pub fn is_of_buckets(self) -> bool {
        use FaultKind::{BucketDown, BucketErrors, BucketSlow};
        matches!(self, BucketDown | BucketSlow(_) | BucketErrors)
    }

    /// Whether brokers are ordered to behave so.
    pub fn is_ordered(self) -> bool {
        self.is_of_storage() || self.is_of_buckets()
    }

    /// Whether it is a broker's disk's.
    pub fn is_of_storage(self) -> bool {
        matches!(
            self,
            FaultKind::PageCacheLoss
                | FaultKind::SlowSync(_)
                | FaultKind::DiskFull
                | FaultKind::WriteError
                | FaultKind::SyncError
        )
    }
}

impl Fault {
    /// Whether it needs brokers on disks that can lose their page cache.
    pub fn is_page_cache_loss(&self) -> bool {
        self.kind == FaultKind::PageCacheLoss
    }

    /// Whether it needs connections to run through the harness.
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

/// `has_group`: whether anybody can be its coordinator; `has_store`: whether there are buckets.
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
    if let Some(at) = &raw.at
        && fault.at >= load.duration
    {
        let shown = units::show_duration(load.duration);
        let problem = format!("must be shorter than load.duration, which is {shown}");
        return Err(source.refused("fault.at", at.span(), at.get_ref(), problem));
    }
    if let (Some(every), Some(written)) = (fault.every, &raw.every)
        && fault.lasts.is_none_or(|lasts| lasts >= every)
    {
        let problem = "a repeated fault needs a fault.for that is shorter than fault.every";
        return Err(source.refused("fault.every", written.span(), written.get_ref(), problem));
    }
    if let (Some(every), Some(written)) = (fault.every, &raw.every) {
        super::limits::check_repetitions(every, load.duration.saturating_sub(fault.at)).map_err(
            |problem| source.refused("fault.every", written.span(), written.get_ref(), problem),
        )?;
    }
    Ok(fault)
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
