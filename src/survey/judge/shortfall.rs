//! Where the records' time went in a run that fell short. Only what was full there can be its limit.

use super::evidence::Evidence;
use super::outcome::Reason;
use super::queues::{Lag, Remainder};
use super::wait::Wait;
use crate::analysis::results::stalls::Cause;
use crate::survey::stored::Record;

#[derive(Clone, Copy)]
pub(super) struct Shortfall<'a> {
    pub(super) record: &'a Record,
    pub(super) seen: &'a Evidence,
    pub(super) reason: &'a Reason,
}

/// Where records can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Producers,
    Cpus,
    Drive,
    Replication,
    Consumers,
    Anywhere,
}

impl Shortfall<'_> {
    /// It is true unless the run shows that the time went elsewhere.
    pub(super) fn waited_at(&self, place: Place) -> bool {
        let seen = self.seen;
        // Consumers get only what the followers have, and Kafka's followers are not seen.
        let may_be_followers = self.is_behind() && seen.may_followers_lag() && self.shows_machine();
        match place {
            Place::Anywhere => true,
            _ if self.loss().is_some() => false,
            Place::Producers => self.is_of_producers() && !self.is_of_reads(),
            Place::Consumers => self.is_of_reads(),
            Place::Replication => !self.is_of_reads() || may_be_followers,
            Place::Cpus | Place::Drive if !self.shows_machine() => false,
            Place::Cpus => self.waited_for_cpus(),
            Place::Drive if self.is_of_reads() => may_be_followers && seen.sync_ms > 0.0,
            Place::Drive => self.is_behind() || self.pause().is_some() || !self.waited_by_design(),
        }
    }

    fn waited_for_cpus(&self) -> bool {
        let seen = self.seen;
        if let Some(cause) = self.pause() {
            return matches!(cause, Cause::CpuContention | Cause::CpuQuota | Cause::BrokerBusy);
        }
        // Beside others, only a wait that late wake-ups cannot explain clears the CPUs.
        let is_contended = seen.usage.have_others_used_cpus() && seen.usage.have_brokers_queued();
        let is_clear = !is_contended || seen.outside.is_disk_bound || seen.outside.is_always_late;
        let is_as_when_idle =
            is_clear && seen.is_slow_when_idle() && self.is_mostly(seen.idle_ms_max());
        // A quota holds the plain writes back too.
        let is_the_drives = seen.is_drive_at_fault() && !seen.usage.is_quota_spent();
        let is_elsewhere = self.waited_by_design() || is_as_when_idle || is_the_drives;
        self.is_behind() || self.is_of_reads() || !is_elsewhere
    }

    /// Whether the time went to a wait that no faster machine shortens.
    pub(super) fn waited_by_design(&self) -> bool {
        matches!(self.seen.wait, Some(Wait::Distance | Wait::Linger))
    }

    /// Whether a wait of `ms` makes up half of the p99.
    pub(super) fn is_mostly(&self, ms: f64) -> bool {
        let lateness = self.seen.lateness.as_ref();
        lateness.is_some_and(|it| 2.0 * ms >= it.p99_ms.unwrap_or(it.worst_ms))
    }

    pub(super) fn shows_machine(&self) -> bool {
        self.seen.system.profile().shows_machine
    }

    pub(super) fn is_behind(&self) -> bool {
        matches!(self.reason, Reason::Lag(_))
    }

    pub(super) fn is_of_producers(&self) -> bool {
        matches!(
            self.reason,
            Reason::LateShare
                | Reason::Lag(Lag::Acknowledged(_) | Lag::Remainder(Remainder::Unanswered))
        )
    }

    /// Whether the records were acknowledged in time, and read late or too slowly.
    pub(super) fn is_of_reads(&self) -> bool {
        match self.reason {
            Reason::Lag(lag) => matches!(lag, Lag::Consumers(_)),
            _ => self.seen.read_wait().is_some(),
        }
    }

    /// Set if records were refused, lost or not stored.
    pub(super) fn loss(&self) -> Option<Remainder> {
        match self.reason {
            Reason::Lag(Lag::Remainder(it)) if *it != Remainder::Unanswered => Some(*it),
            _ => None,
        }
    }

    /// A cluster that the survey started loses a leader only to the load, which is then the cause.
    pub(super) fn has_failed_over(&self) -> bool {
        self.is_behind() && !self.shows_machine() && !self.seen.view.leader_changes.is_empty()
    }

    /// The cause of the stalls behind it. One long pause also drops a follower, with no growing backlog.
    pub(super) fn stalls(&self) -> Option<Cause> {
        let seen = self.seen;
        match self.reason {
            Reason::Lag(_) if seen.has_drive_hung() => Some(Cause::Device),
            Reason::Lag(Lag::LeftIsr) if seen.long_stalls.is_some() => seen.long_stalls,
            Reason::Lag(_) => seen.standstill.filter(|it| it.is_the_drives).map(|_| Cause::Device),
            _ if self.is_of_reads() => None,
            _ => seen.shares.main_cause(),
        }
    }

    /// The same, if it tells where the brokers waited. With most records over the limit, a system is slow
    /// and does not merely pause.
    pub(super) fn pause(&self) -> Option<Cause> {
        let seen = self.seen;
        let is_usual = seen.lateness.as_ref().is_some_and(|it| it.p50_ms > Some(it.limit_ms));
        let lacks_cpus = seen.usage.are_cpus_saturated() || seen.usage.is_quota_spent();
        let is_telling = |cause: &Cause| match cause {
            Cause::Unknown | Cause::Driver => false,
            Cause::Device => seen.has_drive_hung() || !(is_usual || seen.is_drive_cleared()),
            Cause::RollFlush => !(is_usual && lacks_cpus),
            _ => true,
        };
        self.stalls().filter(|cause| self.shows_machine() && is_telling(cause))
    }

    /// What was seen, in the words of a trial's `cause`.
    pub(super) fn symptom(&self) -> String {
        let words = match self.loss() {
            _ if self.has_failed_over() => "partitions changed their leader",
            Some(Remainder::WriteError) => "write errors",
            Some(Remainder::Unsynced) => "syncs that do nothing",
            Some(_) => "records that did not get through",
            None if !self.is_of_reads() => return self.delay(self.seen.wait),
            None if self.is_behind() => "fetches that deliver less than the producers write",
            None => "the time between the acknowledgement and the read",
        };
        words.to_owned()
    }

    /// The same for acknowledgements that were held up by `wait`.
    pub(super) fn delay(&self, wait: Option<Wait>) -> String {
        // Behind a full window every send is late, whatever holds the brokers up.
        let wait = wait.filter(|wait| !(self.is_behind() && *wait == Wait::LateSends));
        let mostly = wait.map(|wait| format!(": mostly {}", wait.words())).unwrap_or_default();
        match self.stalls() {
            Some(Cause::Unknown) => "stalls of unknown cause".to_owned(),
            Some(cause) => format!("stalls: mostly {}", cause.label()),
            None if self.is_behind() => format!("a growing backlog{mostly}"),
            None => format!("usual latency rather than stalls{mostly}"),
        }
    }
}
