//! Applies a fault plan to a running cluster and records when each step happened.
//!
//! [`crate::harness::faults::plan`] schedules the steps, `roles` selects their targets, and
//! [`crate::harness::deployment::member`] kills and pauses processes.

mod buckets;
mod links;
pub(crate) mod replacements;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::analysis::results::schema;
use crate::config::workload::{self, Fault, FaultKind, Role, Target, Workload};
use crate::harness::deployment::child::STOP_TIMEOUT;
use crate::harness::deployment::embedded::{Cluster, ClusterError};
use crate::harness::deployment::member::Member;
use crate::harness::faults::plan::{self, Act, Step};
use crate::harness::faults::relay::End;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::clock;
use crate::runtime::measure::failover::{Decision, Ruling};
use crate::runtime::measure::group::account::Happening;

use super::operator::Setting;
use super::roles::{Roles, named};
use crate::harness::runner::load::group_run;
use crate::harness::runner::observe::rebuilds::Rebuilds;
use crate::harness::runner::progress::Progress;
use links::held;

/// How long a fault waits for a node to have its target role, since an election may be under way.
const ROLE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time from a signal until the next process is launched ahead of the recovery. By then, a
/// clean shutdown has handed over its partitions, so the launch does not compete with that for CPUs.
const START_AHEAD_DELAY: Duration = Duration::from_secs(2);

/// Injects and reverts the faults of one cell.
pub(crate) struct Injector<'a> {
    faults: &'a [Fault],
    progress: &'a Progress,
    roles: Roles<'a>,
    /// The workload's cluster settings, whose values are restored after a fault has changed them.
    cluster: &'a workload::Cluster,
    /// The length of the measured period.
    length: Duration,
    /// The remaining steps, earliest first.
    steps: std::collections::VecDeque<Step>,
    /// Faults that were injected and not yet reverted.
    open: Vec<ActiveFault>,
    events: Vec<Event>,
    /// The time and the id of each node that was killed, stopped or paused.
    losses: Vec<(MonotonicTime, BrokerId)>,
    happenings: Vec<Happening>,
    pub(crate) rebuilds: Rebuilds,
    /// Whether a stopped or killed node is launched during its outage and held back until the end.
    /// A JVM takes many seconds to start, which would otherwise lengthen the outage.
    pub(crate) starts_ahead: bool,
}

struct ActiveFault {
    fault: usize,
    occurrence: u64,
    hit: Affected,
    event: usize,
    /// Whether the node's next process was launched ahead of the recovery.
    is_held: bool,
}

impl ActiveFault {
    fn is_of(&self, step: &Step) -> bool {
        (self.fault, self.occurrence) == (step.fault, step.occurrence)
    }
}

/// The node or links that a fault affects.
enum Affected {
    Node(BrokerId),
    /// The affected links, each as a sender and a receiver.
    Links(Vec<(End, End)>),
}

/// Why a fault was not injected.
enum NotInjected {
    /// The target is not available yet, so the fault is retried.
    NotReady(&'static str),
    /// The fault cannot be injected and is skipped.
    Impossible(String),
}

impl From<&str> for NotInjected {
    fn from(why: &str) -> NotInjected {
        NotInjected::Impossible(why.to_owned())
    }
}

struct Event {
    at: MonotonicTime,
    until: Option<MonotonicTime>,
    /// The node that was killed, stopped or paused.
    lost: Option<BrokerId>,
    kind: &'static str,
    what: String,
}

impl Event {
    /// Returns the time at which the controller first unfenced the affected node after the fault
    /// ended.
    fn back(&self, decisions: &[Decision]) -> Option<MonotonicTime> {
        let (lost, until) = self.lost.zip(self.until)?;
        let is_back = |one: &&Decision| one.seen >= until && one.what == Ruling::Unfenced(lost);
        decisions.iter().find(is_back).map(|one| one.seen)
    }
}

impl<'a> Injector<'a> {
    pub(crate) fn new(
        workload: &'a Workload,
        spec: &'a CellSpec,
        progress: &'a Progress,
    ) -> Injector<'a> {
        let faults = &workload.faults;
        Injector {
            faults,
            progress,
            roles: Roles {
                seed: spec.seed,
                topic: &spec.topic,
                group: workload.group.as_ref().map(|_| group_run::id(&spec.topic)),
            },
            cluster: &workload.cluster,
            length: spec.duration,
            steps: plan::steps(faults, spec.duration).into(),
            open: Vec::new(),
            events: Vec::new(),
            losses: Vec::new(),
            happenings: Vec::new(),
            rebuilds: Rebuilds::default(),
            starts_ahead: false,
        }
    }

    /// Postpones each fault by a random time below `jitter`.
    pub(crate) fn add_jitter(&mut self, jitter: Duration) {
        let steps = self.steps.make_contiguous();
        plan::add_jitter(steps, self.faults, jitter, self.length, self.roles.seed);
    }

    /// Records an event other than a fault.
    pub(crate) fn note(&mut self, kind: &'static str, what: String) {
        self.progress.event(&what);
        self.events.push(Event { at: clock::now(), until: None, lost: None, kind, what });
    }

    /// The nodes that were killed, stopped or paused, in time order.
    pub(crate) fn losses(&self) -> &[(MonotonicTime, BrokerId)] {
        &self.losses
    }

    /// Returns when the next step is due, relative to the start of the measured period.
    pub(crate) fn next_at(&self) -> Option<Duration> {
        self.steps.front().map(|step| step.at)
    }

    /// Performs the next step, which must be due. `zero` is the start of the measured period.
    ///
    /// # Errors
    /// [`ClusterError`] if a node cannot be restarted.
    pub(crate) fn step(
        &mut self,
        cluster: &mut Cluster,
        zero: MonotonicTime,
    ) -> Result<(), ClusterError> {
        let Some(step) = self.steps.pop_front() else { return Ok(()) };
        match step.act {
            Act::Inject => self.inject(cluster, step, zero),
            Act::StartAhead => self.start_ahead(cluster, &step),
            Act::Recover => self.recover(cluster, &step),
        }
    }

    /// Reverts all active faults and cancels the remaining ones.
    ///
    /// # Errors
    /// As [`Injector::step`].
    pub(crate) fn end(&mut self, cluster: &mut Cluster) -> Result<(), ClusterError> {
        let mut left = std::mem::take(&mut self.steps);
        left.retain(|step| step.act == Act::Recover);
        left.iter().try_for_each(|step| self.recover(cluster, step))
    }

    /// Returns the injected faults, as events for the consumer group's result.
    pub(crate) fn happenings(&self) -> Vec<Happening> {
        self.happenings.clone()
    }

    /// Returns the events in order, with times relative to `zero`. The controller's `decisions`
    /// supply the times at which nodes were unfenced.
    pub(crate) fn into_events(
        self,
        zero: MonotonicTime,
        decisions: &[Decision],
    ) -> Vec<schema::Event> {
        let micros = |at: MonotonicTime| at.0.saturating_sub(zero.0) / 1_000;
        let event = |event: Event| schema::Event {
            at_us: micros(event.at),
            back_us: event.back(decisions).map(micros),
            kind: event.kind.to_owned(),
            what: event.what,
            until_us: event.until.map(micros),
        };
        self.events.into_iter().map(event).collect()
    }

    fn inject(
        &mut self,
        cluster: &mut Cluster,
        step: Step,
        zero: MonotonicTime,
    ) -> Result<(), ClusterError> {
        let planned = &self.faults[step.fault];
        let Fault { kind, target, .. } = *planned;
        let injected = match target {
            Target::Node(role) => self.inject_node_fault(cluster, kind, role, &step),
            Target::Link(link) => self.inject_link_fault(cluster, kind, link, &step),
        };
        let now = |at: MonotonicTime| at.since(zero);
        match injected {
            Ok((at, hit, what)) => {
                let Step { fault, occurrence, .. } = step;
                plan::delay_recovery(&mut self.steps, planned, &step, now(at), self.length);
                let lost = match hit {
                    Affected::Node(id) if !kind.is_harmless() => Some(id),
                    Affected::Node(_) | Affected::Links(_) => None,
                };
                self.losses.extend(lost.map(|id| (at, id)));
                if self.starts_ahead && matches!(kind, FaultKind::Stop | FaultKind::Kill) {
                    let launch = Step { act: Act::StartAhead, ..step };
                    plan::again(&mut self.steps, launch, now(at) + START_AHEAD_DELAY);
                }
                let event = self.events.len();
                self.open.push(ActiveFault { fault, occurrence, hit, event, is_held: false });
                self.progress.event(&what);
                self.events.push(Event { at, until: None, lost, kind: kind.name(), what });
                let kind = format!("{} {target}", kind.name());
                self.happenings.push(Happening { kind, at_ns: at.0, away: Vec::new() });
            }
            Err(missed) => {
                let next = now(clock::now()) + POLL_INTERVAL;
                let patience = plan::planned_at(planned, step.occurrence) + ROLE_TIMEOUT;
                match missed {
                    NotInjected::NotReady(_) if next < patience.min(self.length) => {
                        plan::again(&mut self.steps, step, next);
                        plan::delay_recovery(&mut self.steps, planned, &step, next, self.length);
                    }
                    NotInjected::NotReady(why) => self.skip(kind, target, why),
                    NotInjected::Impossible(why) => self.skip(kind, target, &why),
                }
            }
        }
        // Let the relay refuse connections to a node that is now down.
        cluster.look()
    }

    /// Injects a node fault. Returns the time, the affected node and a description.
    fn inject_node_fault(
        &self,
        cluster: &mut Cluster,
        kind: FaultKind,
        role: Role,
        step: &Step,
    ) -> Result<(MonotonicTime, Affected, String), NotInjected> {
        let vacant = NotInjected::NotReady("no node currently matches the target");
        let id = self.roles.resolve(cluster, role, step).ok_or(vacant)?;
        if !cluster.member_mut(id).is_some_and(|member| member.is_up()) {
            return Err("the node is already down".into());
        }
        if let Some(inject) = replacements::injection(kind) {
            let (at, done) = inject(cluster, id, self.roles.topic)?;
            let name = named(cluster.broker(id).map_or("", Member::name), role);
            return Ok((at, Affected::Node(id), format!("{name} {done}")));
        }
        let lost = match (kind, cluster.disk_mut(id)) {
            (FaultKind::PageCacheLoss, None) => {
                return Err(
                    "the node has no loop device, so its page cache cannot be dropped".into()
                );
            }
            (FaultKind::PageCacheLoss, Some(disk)) => {
                Some(disk.cut().map_err(|error| NotInjected::Impossible(error.to_string()))?)
            }
            _ => None,
        };
        let member = cluster.member_mut(id).ok_or("the target is not a node")?;
        let name = named(member.name(), role);
        if let Some((how, done)) = buckets::for_fault(kind) {
            let at = buckets::order(cluster, self.cluster.zones.of(id), &how);
            let what = format!("the bucket of {name} {done}");
            return Ok((at.map_err(NotInjected::Impossible)?, Affected::Node(id), what));
        }
        let order = |member: &mut Member, line: &str| {
            member.order(line).map_err(|error| NotInjected::Impossible(error.to_string()))
        };
        let (at, done) = match kind {
            FaultKind::Kill => (member.kill(), "killed (SIGKILL; its page cache stays)".to_owned()),
            FaultKind::Pause => (member.pause(), "paused (SIGSTOP)".to_owned()),
            FaultKind::Stop => {
                (member.ask_to_stop(), "asked to stop (SIGTERM, clean shutdown)".to_owned())
            }
            FaultKind::PageCacheLoss => {
                let killed = member.kill();
                (
                    lost.unwrap_or(killed),
                    "lost its page cache (its file system was shut down)".to_owned(),
                )
            }
            FaultKind::SlowSync(by) => {
                let at = order(member, &format!("disk slow-sync {}", by.as_micros()))?;
                (at, format!("syncs {by:?} slower"))
            }
            FaultKind::SlowWrite(by) => {
                let at = order(member, &format!("disk slow-write {}", by.as_micros()))?;
                (at, format!("needs {by:?} to write each MB"))
            }
            FaultKind::DiskFull | FaultKind::WriteError | FaultKind::SyncError => {
                let (word, done) = match kind {
                    FaultKind::DiskFull => ("full", "writes fail with ENOSPC"),
                    FaultKind::WriteError => ("write-error", "writes fail with EIO"),
                    _ => ("sync-error", "syncs fail with EIO"),
                };
                let failing = member.make_fail(&format!("disk {word}"));
                let at = failing.map_err(|error| NotInjected::Impossible(error.to_string()))?;
                (at, format!(": {done}"))
            }
            FaultKind::MinIsr(_) | FaultKind::ElrLevel(_) => {
                let setting = Setting::for_fault(kind, self.roles.topic)
                    .ok_or("this fault changes no setting")?;
                let address = member.address().ok_or("the node is not listening")?;
                let at = clock::now();
                (at, setting.ask(address).map_err(NotInjected::Impossible)?)
            }
            _ => return Err("this kind of fault does not apply to a node".into()),
        };
        Ok((at, Affected::Node(id), format!("{name} {done}").replace(" :", ":")))
    }

    /// Returns the cluster setting that a fault of `kind` changes, with the value that the workload
    /// configures for it. Returns `None` if the fault changes no setting.
    fn configured_setting(&self, kind: FaultKind) -> Option<Setting<'a>> {
        match Setting::for_fault(kind, self.roles.topic)? {
            Setting::MinIsr { topic, .. } => {
                Some(Setting::MinIsr { topic, to: self.cluster.min_isr as u64 })
            }
            Setting::ElrLevel { .. } => {
                Some(Setting::ElrLevel { to: self.cluster.election.elr_level })
            }
        }
    }

    /// Restores every changed setting once more, after all brokers are up. This is needed because a
    /// change that timed out may have been applied after the request that reverted it.
    pub(crate) fn restore_settings(&mut self, cluster: &Cluster) {
        let mut own: Vec<Setting<'a>> =
            self.faults.iter().filter_map(|fault| self.configured_setting(fault.kind)).collect();
        own.sort_by_key(|setting| setting.to_string());
        own.dedup();
        for setting in own {
            if let Err(why) = setting.apply_at_any(addresses(cluster)) {
                self.note("settings", format!("the settings were not restored: {why}"));
            }
        }
    }

    /// Launches the next process of a node, unless its outage is already over.
    fn start_ahead(&mut self, cluster: &mut Cluster, step: &Step) -> Result<(), ClusterError> {
        if let Some(open) = self.open.iter_mut().find(|open| open.is_of(step))
            && let Affected::Node(id) = open.hit
            && let Some(member) = cluster.member_mut(id)
        {
            if let Some(words) = member.stopped(Instant::now() + STOP_TIMEOUT) {
                let event = &mut self.events[open.event];
                event.what = format!("{}; {words}", event.what);
            }
            member.restart_held()?;
            open.is_held = true;
        }
        Ok(())
    }

    fn recover(&mut self, cluster: &mut Cluster, step: &Step) -> Result<(), ClusterError> {
        let Some(at) = self.open.iter().position(|open| open.is_of(step)) else { return Ok(()) };
        let ActiveFault { hit, event, is_held, .. } = self.open.swap_remove(at);
        let kind = self.faults[step.fault].kind;
        let failed = match (self.configured_setting(kind), &hit) {
            (Some(setting), _) => Some(setting.apply_at_any(addresses(cluster)).err()),
            (None, Affected::Node(id)) if kind.is_of_buckets() => {
                Some(buckets::order(cluster, self.cluster.zones.of(*id), "none").err())
            }
            _ => None,
        };
        let restored = failed.map(|failed| {
            (clock::now(), failed.map(|why| format!("the setting was not restored: {why}")))
        });
        let event = &mut self.events[event];
        self.progress.event(&format!("ends: {}", event.what));
        match hit {
            Affected::Links(links) => {
                for (from, to) in links {
                    // Other active faults on this link stay in effect.
                    let held = held(&self.open, self.faults, (from, to));
                    if let Some(relay) = cluster.relay() {
                        relay.switch(from, to, |state| *state = held);
                    }
                }
                event.until = Some(clock::now());
            }
            Affected::Node(id) => {
                if kind == FaultKind::PageCacheLoss
                    && let Some(disk) = cluster.disk_mut(id)
                {
                    disk.remount()?;
                }
                let Some(member) = cluster.member_mut(id) else { return Ok(()) };
                let (until, words) = match restored {
                    Some(restored) => restored,
                    None if is_held => (member.resume(), None),
                    None => recover_node(member, kind)?,
                };
                event.until = Some(until);
                if kind == FaultKind::ReplaceDisk {
                    self.rebuilds.begin(id, event.at, until);
                }
                if let Some(words) = words {
                    event.what = format!("{}; {words}", event.what);
                }
            }
        }
        Ok(())
    }

    fn skip(&mut self, kind: FaultKind, target: Target, why: &str) {
        let what = format!("{} {target}: {why}", kind.name());
        self.progress.event(&format!("skipped: {what}"));
        let kind = "skipped";
        self.events.push(Event { at: clock::now(), until: None, lost: None, kind, what });
    }
}

fn addresses(cluster: &Cluster) -> impl Iterator<Item = SocketAddr> {
    cluster.brokers().iter().filter_map(Member::address)
}

/// Reverts a node fault. Returns the time and a warning, if any.
fn recover_node(
    member: &mut Member,
    kind: FaultKind,
) -> Result<(MonotonicTime, Option<String>), ClusterError> {
    Ok(match kind {
        FaultKind::Pause => (member.resume_with_orders()?, None),
        FaultKind::SlowSync(_) | FaultKind::SlowWrite(_) => (member.order("disk none")?, None),
        FaultKind::Stop => {
            let complaint = member.stopped(Instant::now() + STOP_TIMEOUT);
            (member.restart()?, complaint)
        }
        FaultKind::DiskFull | FaultKind::WriteError | FaultKind::SyncError => {
            let words = member.failed();
            (member.restart()?, Some(words))
        }
        _ => (member.restart()?, None),
    })
}
