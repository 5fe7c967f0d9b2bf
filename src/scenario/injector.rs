//! Carries a fault plan out on a running cluster, from outside its processes, and notes when.
//!
//! What comes when is [`crate::faults::plan`]'s; who is meant is `roles`'; how a process is killed
//! or paused is [`crate::system::member`]'s.

mod buckets;
mod links;
pub(super) mod replacements;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::config::workload::{self, Fault, FaultKind, Role, Target, Workload};
use crate::driver::spec::CellSpec;
use crate::faults::plan::{self, Act, Step};
use crate::faults::relay::End;
use crate::measure::clock;
use crate::measure::failover::{Decision, Ruling};
use crate::measure::group::account::Happening;
use crate::results::schema;
use crate::system::child::STOP_TIMEOUT;
use crate::system::embedded::{Cluster, ClusterError};
use crate::system::member::Member;
use crate::types::{BrokerId, MonotonicTime};

use super::group_run;
use super::operator::Setting;
use super::progress::Progress;
use super::rebuilds::Rebuilds;
use super::roles::{Roles, named};
use links::held;

/// How long a fault waits for somebody to have the role it is for: an election may be under way.
const ROLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Between two looks for whoever has a role.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The faults of one cell on their way.
pub(super) struct Injector<'a> {
    faults: &'a [Fault],
    /// Hears of each as it happens.
    progress: &'a Progress,
    roles: Roles<'a>,
    /// Its settings hold where no fault has changed them.
    cluster: &'a workload::Cluster,
    /// Of the measured part.
    length: Duration,
    /// In order of time; the front is next.
    steps: std::collections::VecDeque<Step>,
    /// Injected and not over.
    open: Vec<Open>,
    events: Vec<Event>,
    /// Brokers that were taken away, and when.
    losses: Vec<(MonotonicTime, BrokerId)>,
    happenings: Vec<Happening>,
    pub(super) rebuilds: Rebuilds,
}

struct Open {
    fault: usize,
    occurrence: u64,
    hit: Hit,
    event: usize,
}

/// What a fault was done to.
enum Hit {
    Node(BrokerId),
    /// Directed links.
    Links(Vec<(End, End)>),
}

/// Why a fault was not injected.
enum Missed {
    /// Nobody has the role now; somebody may in a moment.
    Vacant(&'static str),
    /// It cannot be done.
    Impossible(String),
}

impl From<&str> for Missed {
    fn from(why: &str) -> Missed {
        Missed::Impossible(why.to_owned())
    }
}

struct Event {
    at: MonotonicTime,
    until: Option<MonotonicTime>,
    /// The node that was taken away.
    lost: Option<BrokerId>,
    kind: &'static str,
    what: String,
}

impl Event {
    /// When the node that was taken away, and given back, was unfenced.
    fn back(&self, decisions: &[Decision]) -> Option<MonotonicTime> {
        let (lost, until) = self.lost.zip(self.until)?;
        let is_back = |one: &&Decision| one.seen >= until && one.what == Ruling::Unfenced(lost);
        decisions.iter().find(is_back).map(|one| one.seen)
    }
}

impl<'a> Injector<'a> {
    /// The faults of a cell; `progress` hears of them.
    pub(super) fn new(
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
        }
    }

    /// Notes something that is no fault.
    pub(super) fn note(&mut self, kind: &'static str, what: String) {
        self.progress.event(&what);
        self.events.push(Event { at: clock::now(), until: None, lost: None, kind, what });
    }

    /// Nodes that were taken away, by time: ended, about to end, or paused.
    pub(super) fn losses(&self) -> &[(MonotonicTime, BrokerId)] {
        &self.losses
    }

    /// When the next step is due, from the begin of the measured part; `None` after the last.
    pub(super) fn next_at(&self) -> Option<Duration> {
        self.steps.front().map(|step| step.at)
    }

    /// Carries out the next step, which is due; `zero` is when the measured part began.
    ///
    /// # Errors
    /// [`ClusterError`] if a process cannot be started again.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster,
        zero: MonotonicTime,
    ) -> Result<(), ClusterError> {
        match self.steps.pop_front() {
            Some(step) if step.act == Act::Inject => self.inject(cluster, step, zero),
            Some(step) => self.recover(cluster, &step),
            None => Ok(()),
        }
    }

    /// Ends every fault that is not over; no other comes.
    ///
    /// # Errors
    /// As [`Injector::step`].
    pub(super) fn end(&mut self, cluster: &mut Cluster) -> Result<(), ClusterError> {
        let mut left = std::mem::take(&mut self.steps);
        left.retain(|step| step.act == Act::Recover);
        left.iter().try_for_each(|step| self.recover(cluster, step))
    }

    /// What was done to nodes, as a group looks back at it.
    pub(super) fn happenings(&self) -> Vec<Happening> {
        self.happenings.clone()
    }

    /// What happened, in order, from `zero` on the clock; `decisions` tell when nodes were back.
    pub(super) fn into_events(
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
            Target::Node(role) => self.hit_node(cluster, kind, role, &step),
            Target::Link(link) => self.hit_link(cluster, kind, link, &step),
        };
        let now = |at: MonotonicTime| at.since(zero);
        match injected {
            Ok((at, hit, what)) => {
                let Step { fault, occurrence, .. } = step;
                plan::delay_recovery(&mut self.steps, planned, &step, now(at), self.length);
                let lost = match hit {
                    Hit::Node(id) if !kind.is_harmless() => Some(id),
                    Hit::Node(_) | Hit::Links(_) => None,
                };
                self.losses.extend(lost.map(|id| (at, id)));
                self.open.push(Open { fault, occurrence, hit, event: self.events.len() });
                self.progress.event(&what);
                self.events.push(Event { at, until: None, lost, kind: kind.name(), what });
                let kind = format!("{} {target}", kind.name());
                self.happenings.push(Happening { kind, at_ns: at.0, away: Vec::new() });
            }
            Err(missed) => {
                let next = now(clock::now()) + LOOK_AGAIN;
                let patience = plan::planned_at(planned, step.occurrence) + ROLE_TIMEOUT;
                match missed {
                    Missed::Vacant(_) if next < patience.min(self.length) => {
                        plan::again(&mut self.steps, step, next);
                        plan::delay_recovery(&mut self.steps, planned, &step, next, self.length);
                    }
                    Missed::Vacant(why) => self.skip(kind, target, why),
                    Missed::Impossible(why) => self.skip(kind, target, &why),
                }
            }
        }
        // The relay closes the doors of a node that is down.
        cluster.look()
    }

    /// Gives when, to whom, and what was done in words; or why nothing was.
    fn hit_node(
        &self,
        cluster: &mut Cluster,
        kind: FaultKind,
        role: Role,
        step: &Step,
    ) -> Result<(MonotonicTime, Hit, String), Missed> {
        let vacant = Missed::Vacant("no node currently matches the target");
        let id = self.roles.filled(cluster, role, step).ok_or(vacant)?;
        if !cluster.member_mut(id).is_some_and(|member| member.is_up()) {
            return Err("the node is already down".into());
        }
        if let Some(inject) = replacements::injection(kind) {
            let (at, done) = inject(cluster, id, self.roles.topic)?;
            let name = named(cluster.broker(id).map_or("", Member::name), role);
            return Ok((at, Hit::Node(id), format!("{name} {done}")));
        }
        let lost = match (kind, cluster.disk_mut(id)) {
            (FaultKind::PageCacheLoss, None) => {
                return Err(
                    "the node has no loop device, so its page cache cannot be dropped".into()
                );
            }
            (FaultKind::PageCacheLoss, Some(disk)) => {
                Some(disk.cut().map_err(|error| Missed::Impossible(error.to_string()))?)
            }
            _ => None,
        };
        let member = cluster.member_mut(id).ok_or("the target is not a node")?;
        let name = named(member.name(), role);
        if let Some((how, done)) = buckets::meanwhile(kind) {
            let at = buckets::order(cluster, self.cluster.zones.of(id), &how);
            let what = format!("the bucket of {name} {done}");
            return Ok((at.map_err(Missed::Impossible)?, Hit::Node(id), what));
        }
        let order = |member: &mut Member, line: &str| {
            member.order(line).map_err(|error| Missed::Impossible(error.to_string()))
        };
        let (at, done) = match kind {
            FaultKind::Kill => (member.kill(), "killed (SIGKILL; its page cache stays)".to_owned()),
            FaultKind::Pause => (member.pause(), "paused (SIGSTOP)".to_owned()),
            FaultKind::Stop => {
                (member.ask_to_stop(), "asked to stop (SIGTERM, clean shutdown)".to_owned())
            }
            FaultKind::PageCacheLoss => {
                let killed = member.kill();
                (lost.unwrap_or(killed), "lost its page cache (its file system was cut)".to_owned())
            }
            FaultKind::SlowSync(by) => {
                let at = order(member, &format!("disk slow-sync {}", by.as_micros()))?;
                (at, format!("syncs {by:?} slower"))
            }
            FaultKind::DiskFull | FaultKind::WriteError | FaultKind::SyncError => {
                let (word, done) = match kind {
                    FaultKind::DiskFull => ("full", "writes fail with ENOSPC"),
                    FaultKind::WriteError => ("write-error", "writes fail with EIO"),
                    _ => ("sync-error", "syncs fail with EIO"),
                };
                let failing = member.make_fail(&format!("disk {word}"));
                let at = failing.map_err(|error| Missed::Impossible(error.to_string()))?;
                (at, format!(": {done}"))
            }
            FaultKind::MinIsr(_) | FaultKind::ElrLevel(_) => {
                let setting =
                    Setting::meanwhile(kind, self.roles.topic).ok_or("it is no setting")?;
                let address = member.address().ok_or("it does not listen")?;
                let at = clock::now();
                (at, setting.ask(address).map_err(Missed::Impossible)?)
            }
            _ => return Err("this kind of fault does not apply to a node".into()),
        };
        Ok((at, Hit::Node(id), format!("{name} {done}").replace(" :", ":")))
    }

    /// What a fault of `kind` sets, at the cell's own value; `None` if it is no fault of settings.
    fn own_setting(&self, kind: FaultKind) -> Option<Setting<'a>> {
        match Setting::meanwhile(kind, self.roles.topic)? {
            Setting::MinIsr { topic, .. } => {
                Some(Setting::MinIsr { topic, to: self.cluster.min_isr as u64 })
            }
            Setting::ElrLevel { .. } => {
                Some(Setting::ElrLevel { to: self.cluster.election.elr_level })
            }
        }
    }

    /// Has every setting that faults changed set back once more, now that all brokers are there: a
    /// request that nobody answered may have come about behind the one that took it back.
    pub(super) fn put_settings_back(&mut self, cluster: &Cluster) {
        let mut own: Vec<Setting<'a>> =
            self.faults.iter().filter_map(|fault| self.own_setting(fault.kind)).collect();
        own.sort_by_key(|setting| setting.to_string());
        own.dedup();
        for setting in own {
            if let Err(why) = setting.ask_any(addresses(cluster)) {
                self.note("settings", format!("the settings were not set back: {why}"));
            }
        }
    }

    fn recover(&mut self, cluster: &mut Cluster, step: &Step) -> Result<(), ClusterError> {
        let is_it = |open: &Open| (open.fault, open.occurrence) == (step.fault, step.occurrence);
        let Some(at) = self.open.iter().position(is_it) else { return Ok(()) };
        let Open { hit, event, .. } = self.open.swap_remove(at);
        let kind = self.faults[step.fault].kind;
        let failed = match (self.own_setting(kind), &hit) {
            (Some(setting), _) => Some(setting.ask_any(addresses(cluster)).err()),
            (None, Hit::Node(id)) if kind.is_of_buckets() => {
                Some(buckets::order(cluster, self.cluster.zones.of(*id), "none").err())
            }
            _ => None,
        };
        let restored = failed
            .map(|failed| (clock::now(), failed.map(|why| format!("it was not set back: {why}"))));
        let event = &mut self.events[event];
        self.progress.event(&format!("ends: {}", event.what));
        match hit {
            Hit::Links(links) => {
                for (from, to) in links {
                    // Links that another fault still holds stay as it wants them.
                    let held = held(&self.open, self.faults, (from, to));
                    if let Some(relay) = cluster.relay() {
                        relay.switch(from, to, |state| *state = held);
                    }
                }
                event.until = Some(clock::now());
            }
            Hit::Node(id) => {
                if kind == FaultKind::PageCacheLoss
                    && let Some(disk) = cluster.disk_mut(id)
                {
                    disk.remount()?;
                }
                let Some(member) = cluster.member_mut(id) else { return Ok(()) };
                let (until, words) = match restored {
                    Some(restored) => restored,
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

/// Takes a fault back; gives when, and what there is to say of it.
fn recover_node(
    member: &mut Member,
    kind: FaultKind,
) -> Result<(MonotonicTime, Option<String>), ClusterError> {
    Ok(match kind {
        FaultKind::Pause => (member.resume_with_orders()?, None),
        FaultKind::SlowSync(_) => (member.order("disk none")?, None),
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
