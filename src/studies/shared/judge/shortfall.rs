//! Finds where the records waited in a run that failed. Only a resource that they waited for can be
//! named as its limit.

use super::evidence::Evidence;
use super::outcome::Reason;
use super::queues::{Lag, Remainder};
use super::wait::Wait;
use crate::analysis::results::stalls::Cause;
use crate::studies::shared::stored::Record;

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
    /// Returns whether the records may have waited at `place`. This is true unless the run shows
    /// that they waited elsewhere.
    pub(super) fn waited_at(&self, place: Place) -> bool {
        let seen = self.seen;
        // Consumers get only replicated records, and Kafka's followers are not visible. Slow
        // consumers may thus be slow followers.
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
        // If other processes competed for the CPUs, rule the CPUs out only for a wait that late
        // wake-ups cannot explain.
        let is_contended = seen.usage.have_others_used_cpus() && seen.usage.have_brokers_queued();
        let is_clear = !is_contended || seen.outside.is_disk_bound || seen.outside.is_always_late;
        let is_as_when_idle =
            is_clear && seen.is_slow_when_idle() && self.is_mostly(seen.idle_ms_max());
        // A CPU quota also slows the control run (the same writes without brokers), which then
        // proves nothing about the disk.
        let is_the_drives = seen.is_drive_at_fault() && !seen.usage.is_quota_spent();
        let is_elsewhere = self.waited_by_design() || is_as_when_idle || is_the_drives;
        self.is_behind() || self.is_of_reads() || !is_elsewhere
    }

    /// Returns whether the records mostly waited for the linger or for round trips, which no faster
    /// machine shortens.
    pub(super) fn waited_by_design(&self) -> bool {
        matches!(self.seen.wait, Some(Wait::Distance | Wait::Linger))
    }

    /// Returns whether a wait of `ms` makes up at least half of the p99.
    pub(super) fn is_mostly(&self, ms: f64) -> bool {
        let lateness = self.seen.lateness.as_ref();
        lateness.is_some_and(|lateness| 2.0 * ms >= lateness.p99_ms.unwrap_or(lateness.worst_ms))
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

    /// Returns whether the records were acknowledged in time, but consumed late or too slowly.
    pub(super) fn is_of_reads(&self) -> bool {
        match self.reason {
            Reason::Lag(lag) => matches!(lag, Lag::Consumers(_)),
            _ => self.seen.read_wait().is_some(),
        }
    }

    /// Returns the kind of loss, if records were refused, not sent, lost or not stored.
    pub(super) fn loss(&self) -> Option<Remainder> {
        match self.reason {
            Reason::Lag(Lag::Remainder(kind)) if *kind != Remainder::Unanswered => Some(*kind),
            _ => None,
        }
    }

    /// Returns whether a running cluster changed leaders while it fell behind. In a cluster that
    /// the survey started, a leader change is an effect of the load and not a cause.
    pub(super) fn has_failed_over(&self) -> bool {
        self.is_behind() && !self.shows_machine() && !self.seen.view.leader_changes.is_empty()
    }

    /// Returns the cause of the stalls that explain the failure, if stalls do. One long pause can
    /// also drop a follower from the ISR without any growing backlog.
    pub(super) fn stalls(&self) -> Option<Cause> {
        let seen = self.seen;
        match self.reason {
            Reason::Lag(_) if seen.has_drive_hung() => Some(Cause::Device),
            Reason::Lag(Lag::LeftIsr) if seen.long_stalls.is_some() => seen.long_stalls,
            Reason::Lag(_) => {
                seen.standstill.filter(|standstill| standstill.is_the_drives).map(|_| Cause::Device)
            }
            _ if self.is_of_reads() => None,
            _ => seen.shares.main_cause(),
        }
    }

    /// Returns the cause of the stalls that explain the failure, but only if that cause shows where
    /// the brokers waited. The disk is usually not such a cause if most records were late, because
    /// the system is then slow and does not merely pause.
    pub(super) fn pause(&self) -> Option<Cause> {
        let seen = self.seen;
        let is_usual = seen
            .lateness
            .as_ref()
            .is_some_and(|lateness| lateness.p50_ms > Some(lateness.limit_ms));
        let lacks_cpus = seen.usage.are_cpus_saturated() || seen.usage.is_quota_spent();
        let is_telling = |cause: &Cause| match cause {
            Cause::Unknown | Cause::Driver => false,
            Cause::Device => seen.has_drive_hung() || !(is_usual || seen.is_drive_cleared()),
            Cause::RollFlush => !(is_usual && lacks_cpus),
            _ => true,
        };
        self.stalls().filter(|cause| self.shows_machine() && is_telling(cause))
    }

    /// Describes what the records were observed to wait for, for the `cause` of a capacity search's
    /// trial.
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

    /// Describes what was observed when acknowledgements were delayed by `wait`.
    pub(super) fn delay(&self, wait: Option<Wait>) -> String {
        // With a full in-flight window every send is late, whatever slows the brokers, so late
        // sends explain nothing.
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
