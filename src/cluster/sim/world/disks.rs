//! Drives real storage in the simulation: completes file operations, runs background jobs, and
//! fills disks.

use std::io;
use std::time::Duration;

use super::{Address, Event, Node, Outcome, World, broken, not_in_time};
use crate::cluster::shard::{Host, Log, Message};
use crate::cluster::sim::faults::Fault;
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stored::Machine;
use crate::cluster::storage::ShardStorage;
use crate::cluster::storage::simulated::{Completion, Transfer};
use crate::kafka::types::BrokerId;
use crate::runtime::engine::Event as NodeEvent;

/// The longest simulated duration of a disk operation once the faults have ended.
pub(super) const CALM_DELAY_MAX: Duration = Duration::from_millis(2);
/// The longest time until a shard learns that a call failed on a full disk. A broker may still fail
/// for lack of space for this time after space was freed.
const REPORT_WITHIN: Duration = Duration::from_millis(100);
/// The time within which a broker must complete a clean shutdown.
const STOP_WITHIN: Duration = Duration::from_secs(6);
/// Roughly the most syncs that one background task makes. A power failure in a task strikes after a
/// random number of syncs below this.
const TASK_SYNCS_MAX: usize = 4;

impl World<'_> {
    /// Returns the broker's index and its machine, if the process of `node` is still running.
    pub(super) fn machine(&mut self, node: Node) -> Option<(usize, &mut Machine)> {
        let Address::Broker(id) = node.address else { return None };
        let index = self.cluster.index_of(id)?;
        let broker = &mut self.cluster.brokers[index];
        let is_current = broker.is_up() && broker.node().life == node.life;
        Some((index, broker.machine.as_mut().filter(|_| is_current)?))
    }

    /// Schedules the background jobs and event-loop wake-ups that the broker at `index` has
    /// requested since the last call.
    pub(super) fn schedule_background(&mut self, index: usize) {
        let node = self.cluster.brokers[index].node();
        let Some((_, machine)) = self.machine(node) else { return };
        let jobs = machine.take_new_jobs();
        let woken: Vec<bool> = machine.loops.iter().map(|files| files.take_wake()).collect();
        for (shard, _) in (0..).zip(woken).filter(|(_, is_woken)| *is_woken) {
            self.agenda.add(Duration::ZERO, Event::Done(Node { shard, ..node }, NodeEvent::Woken));
        }
        let storage = self.storage.filter(|_| self.injects_faults);
        let longest = storage.map_or(CALM_DELAY_MAX, |storage| storage.job_delay_max);
        let extra = self.lasting_job_delay(index);
        for number in jobs {
            self.agenda.add(extra + self.random.disk.operation(longest), Event::Job(node, number));
        }
    }

    pub(super) fn run_job(&mut self, node: Node, number: u64) -> Outcome {
        let Some((index, _)) = self.machine(node) else { return Ok(()) };
        if self.kills_before_task(index) {
            return self.end_uncleanly(index, false);
        }
        self.trace.event(self.agenda.now(), || format!("{node}: background job {number}"));
        let broker = self.cluster.brokers[index].id();
        let power_fails = self.injects_faults
            && self.faults.fires(Fault::PowerFailureInTask)
            && self.faults.allows_unclean(self.cluster.metadata(), broker);
        let syncs = power_fails.then(|| self.random.disk.below(TASK_SYNCS_MAX));
        if let Some((_, machine)) = self.machine(node) {
            syncs.into_iter().for_each(|syncs| machine.drive().interrupt_after(syncs));
            machine.run_job(number);
        }
        if power_fails {
            return self.end_uncleanly(index, true);
        }
        self.schedule_background(index);
        Ok(())
    }

    /// Draws whether a broker is killed now, while a truncation, restart or new start offset of one
    /// of its logs has not reached its files.
    fn kills_before_task(&mut self, index: usize) -> bool {
        if !self.injects_faults || !self.storage.is_some_and(|storage| storage.kills_before_tasks) {
            return false;
        }
        let broker = &self.cluster.brokers[index];
        let replicas = || broker.shards().flat_map(Host::replicas);
        let logs = || replicas().filter_map(|(.., log)| Some(&log.stored()?.log));
        // A kill before a new log start offset is stored gets a lower probability, because under
        // retention one is pending most of the time.
        let (scenario, per_mille) = if logs().any(Log::has_pending_cut) {
            (scenarios::KILLED_BEFORE_CUT, 100)
        } else if logs().any(|log| log.stored_start_offset() < Some(log.log_start_offset())) {
            (scenarios::KILLED_BEFORE_START, 5)
        } else {
            return false;
        };
        let kills = self.random.disk.chance(per_mille)
            && self.faults.allows_unclean(self.cluster.metadata(), broker.id());
        self.stats.add(scenario, kills.into());
        kills
    }

    pub(super) fn complete(&mut self, node: Node, transfer: Transfer) -> Outcome {
        let Some((_, machine)) = self.machine(node) else { return Ok(()) };
        let files = &machine.loops[usize::from(node.shard)].files;
        let Some(completion) = files.borrow_mut().complete(transfer) else { return Ok(()) };
        let completed = self.agenda.now();
        match completion {
            Completion::Written(operation, result) => {
                self.trace
                    .event(completed, || format!("{node}: {operation:?} written: {result:?}"));
                if !ShardStorage::owns(operation) {
                    return self.deliver(node, NodeEvent::Written { operation, result, completed });
                }
                self.with_shard(node, |host, _| {
                    if let Some(stored) = &mut host.place_mut().stored {
                        stored.logs.written(operation, result);
                    }
                })
            }
            Completion::Read(operation, mut result) => {
                if self.injects_faults && self.faults.fires(Fault::ReadError) {
                    self.stats.add("failed disk reads", 1);
                    result = Err(io::Error::from_raw_os_error(libc::EIO));
                }
                let length = result.as_ref().map(|bytes| bytes.len());
                self.trace.event(completed, || format!("{node}: {operation:?} read: {length:?}"));
                self.deliver(node, NodeEvent::Read { operation, result })
            }
        }
    }

    pub(super) fn fill_disk(&mut self, index: usize) {
        let broker = &self.cluster.brokers[index];
        if let Some(machine) = broker.machine.as_ref().filter(|machine| !machine.drive().is_full())
        {
            let id = broker.id();
            self.trace.event(self.agenda.now(), || format!("the disk of broker {id} is full"));
            machine.drive().set_full(true);
            self.agenda.add(self.faults.outage(&mut self.random.faults), Event::FreeSpace(id));
        }
    }

    pub(super) fn free_space(&mut self, id: BrokerId) {
        let Some(index) = self.cluster.index_of(id) else { return };
        let broker = &mut self.cluster.brokers[index];
        if let Some(machine) = broker.machine.as_ref().filter(|machine| machine.drive().is_full()) {
            self.trace.event(self.agenda.now(), || format!("the disk of broker {id} has space"));
            machine.drive().set_full(false);
            broker.space_freed_at = Some(self.agenda.now());
        }
    }

    /// Checks a storage error that ended a broker. Only a lack of space is acceptable, and only
    /// while the disk is full or just afterwards.
    pub(super) fn judge_storage_error(&self, index: usize, error: &str) -> Outcome {
        let broker = &self.cluster.brokers[index];
        let what = || format!("broker {}: {error}", broker.id());
        let is_full = broker.machine.as_ref().is_some_and(|machine| machine.drive().is_full());
        let lacks_space =
            ["StorageFull", "No space left"].iter().any(|phrase| error.contains(phrase));
        let since = broker.space_freed_at.map(|at| self.agenda.now().since(at));
        match lacks_space {
            true if is_full || since.is_some_and(|since| since <= REPORT_WITHIN) => Ok(()),
            true => broken("passed_errors_are_forgotten", what()),
            false => broken("log_follows_machine", what()),
        }
    }

    pub(super) fn note_start(&mut self, index: usize) {
        if let Some(machine) = &self.cluster.brokers[index].machine {
            self.stats.add(scenarios::START_ON_FULL_DISK, machine.drive().is_full().into());
        }
    }

    /// Reports any violation that the checks of real logs have found since the last event.
    pub(super) fn check_storage(&self) -> Outcome {
        for broker in &self.cluster.brokers {
            if let Some(found) = broker.machine.as_ref().and_then(Machine::take_violation) {
                return broken(found.invariant, format!("broker {}: {}", broker.id(), found.what));
            }
        }
        Ok(())
    }

    /// Stops a broker cleanly and waits until it is down. It starts again after a random outage.
    pub(super) fn stop_cleanly(&mut self, index: usize) -> Outcome {
        let node = self.cluster.brokers[index].node();
        self.trace.event(self.agenda.now(), || format!("{} is asked to stop", node.address));
        self.with_shard(node, |host, io| host.on_message(io, Message::Stop))?;
        self.run_until("stops_cleanly", STOP_WITHIN, |world| {
            let broker = &world.cluster.brokers[index];
            !broker.is_up() || broker.node() != node
        })
    }

    /// Restarts the brokers of a healed cluster one by one, so that every run compares all files
    /// with the batches that were appended.
    pub(super) fn restart_cleanly(&mut self) -> Outcome {
        for index in 0..self.cluster.brokers.len() {
            self.stop_cleanly(index)?;
            self.start_brokers();
            if !self.heals()? {
                return not_in_time("heals", &self.cluster);
            }
        }
        Ok(())
    }
}
