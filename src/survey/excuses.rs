//! Finds what besides the cluster may have made a run fail: the driver, the network, other processes.

use super::bottleneck::{Bottleneck, Wait};
use super::judge::{LATE_SHARE_MAX, Run};
use super::need::Finding;
use super::slices::{LATE_TIMER, OTHER_CPU, OTHER_WRITES};
use super::system::System;
use crate::results::stalls::Cause;

/// Derived: an `acks=all` record wakes the leader twice, a follower twice and the driver once.
const WAKE_UPS_PER_WRITE: f64 = 5.0;

impl Run<'_> {
    /// Why a failure may not be the cluster's.
    pub(super) fn excuse(&self) -> Option<Finding> {
        let (bottleneck, seen) = (self.bottleneck()?, &self.repeat.contamination);
        // If even the fastest record was late, only a backlog on this side can excuse that.
        if bottleneck != Bottleneck::Network
            && self.repeat.acknowledged.min_ns.is_some_and(|ns| !self.need.allows(ns as f64 / 1e6))
            && !self.is_behind_its_driver()
        {
            return None;
        }

        // Behind a full window the driver is late because the brokers are.
        let is_driver_late = self.cell.differs_in("driver")
            || (self.cause() == Some(Cause::Driver) && self.wait != Some(Wait::Window));
        if is_driver_late && bottleneck != Bottleneck::Bandwidth {
            let finding = Finding::inconclusive("the load generator itself was late");
            return Some(finding.advising(match self.need.system {
                System::Ackmark => "more --driver-threads, or brokers on other --hosts",
                System::Kafka | System::Existing => {
                    "more --driver-threads, or `ackmark drive` from an idle machine"
                }
            }));
        }
        if self.need.system == System::Existing {
            return self.client_side_excuse(bottleneck);
        }
        // With brokers on other hosts, these two were seen on the driver's.
        if let Bottleneck::Stalls(cause @ (Cause::MachinePaused | Cause::Memory)) = bottleneck
            && self.is_on_hosts
        {
            return Some(held_by_own_machine(cause));
        }
        // Other processes excuse only the waits that they can have caused.
        let (by_cpu, by_writes) = match bottleneck {
            Bottleneck::UsualLatency(Some(Wait::Distance | Wait::Linger))
            | Bottleneck::Stalls(
                Cause::BrokerStopped
                | Cause::FileSystemFrozen
                | Cause::MachinePaused
                | Cause::Memory,
            ) => (false, false),
            Bottleneck::Stalls(Cause::CpuContention | Cause::CpuQuota | Cause::BrokerBusy) => {
                (true, false)
            }
            Bottleneck::Backlog(_) => (true, true),
            Bottleneck::Quota | Bottleneck::Network | Bottleneck::Failover => (false, false),
            Bottleneck::UsualLatency(_) | Bottleneck::Stalls(Cause::Unknown) => {
                (self.may_have_waited_for_cpu(), true)
            }
            Bottleneck::Bandwidth | Bottleneck::Stalls(_) => (false, true),
        };
        (bottleneck == Bottleneck::Stalls(Cause::OtherWriter)
            || (by_cpu && OTHER_CPU.level(seen) > 1.0)
            || (by_writes && OTHER_WRITES.level(seen) > 1.0))
            .then(|| {
                Finding::inconclusive("it fell short while other processes used the machine")
                    .advising("stop them and repeat")
            })
    }

    /// Of an existing cluster's machines only the driver's is watched, so a stall with a known cause
    /// began there.
    fn client_side_excuse(&self, bottleneck: Bottleneck) -> Option<Finding> {
        match bottleneck {
            Bottleneck::Network => {
                let finding =
                    Finding::inconclusive("the network did not deliver the load to the brokers");
                Some(finding.advising(bottleneck.advice(self.record, 0.0, None)))
            }
            Bottleneck::Stalls(cause)
                if cause != Cause::Unknown && self.wait != Some(Wait::Window) =>
            {
                Some(held_by_own_machine(cause))
            }
            _ => None,
        }
    }

    fn is_behind_its_driver(&self) -> bool {
        let sent_ns = self.cell.latency.acknowledged_service.min_ns;
        self.cell.differs_in("driver")
            && sent_ns.is_some_and(|ns| self.need.allows(ns as f64 / 1e6))
    }

    /// Late wake-ups also lengthen a wait for the disk. Two controls rule that out: a timer that was
    /// never late enough, and a drive whose syncs alone exceed the limit.
    fn may_have_waited_for_cpu(&self) -> bool {
        let Some(limit_ms) = self.need.p99_ms.filter(|_| self.wait == Some(Wait::Disk)) else {
            return true;
        };
        let delay_ms = WAKE_UPS_PER_WRITE * LATE_TIMER.amount(&self.repeat.contamination) / 1e3;
        // A record waits for the sync in progress, and then for its own.
        self.record.drive.sync_ms().is_none_or(|ms| 2.0 * ms <= limit_ms)
            && self.tail.records.share_above(limit_ms + delay_ms) <= LATE_SHARE_MAX
    }
}

fn held_by_own_machine(cause: Cause) -> Finding {
    Finding::inconclusive(format!(
        "the load generator's own machine held it up ({})",
        cause.label()
    ))
    .advising("repeat from an idle machine with dedicated CPUs")
}
