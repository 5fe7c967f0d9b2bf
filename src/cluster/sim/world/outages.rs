//! Injects faults: crashes and restarts, cut links, and operator actions.

use super::{Broker, Outcome, World, operator};
use crate::cluster::shard::Message;
use crate::cluster::sim::agenda::Event;
use crate::cluster::sim::faults::Fault;
use crate::cluster::sim::invariants::Cause;
use crate::cluster::sim::io::Address;
use crate::cluster::sim::options::VOTERS;
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stored::End;
use crate::kafka::protocol::controller::ElectionKind;
use crate::kafka::types::BrokerId;

impl World<'_> {
    pub(super) fn start_later(&mut self, id: BrokerId) {
        let outage = self.faults.outage(&mut self.random.faults);
        self.agenda.add(outage, Event::StartBroker(id));
    }

    /// Ends the process without a clean shutdown marker. A power failure also drops some unflushed
    /// data.
    pub(super) fn end_uncleanly(&mut self, index: usize, power_fails: bool) -> Outcome {
        let id = self.cluster.brokers[index].id();
        let end = if power_fails { End::PowerLoss } else { End::Killed };
        let lost_count = self.end_process(index, end);
        self.trace.event(self.agenda.now(), || {
            format!("broker {id} ends uncleanly and loses {lost_count} batches")
        });
        self.stats.add("batches lost by power failures", lost_count as u64);
        self.note_unclean_end(id);
        self.start_later(id);
        self.check(Cause::Other)
    }

    /// Records that broker `id` has stopped uncleanly, so that its next registration is an unclean
    /// one.
    pub(super) fn note_unclean_end(&mut self, id: BrokerId) {
        let registered = self.cluster.metadata().broker(id).map(|broker| broker.epoch);
        self.stats.add("unclean ends of brokers", 1);
        self.faults.ended_uncleanly(id, registered);
        self.witness.saw_unclean_end(id, registered);
    }

    pub(super) fn inject_fault(&mut self) -> Outcome {
        if !self.injects_faults {
            return Ok(());
        }
        let pause = self.faults.pause(&mut self.random.faults);
        self.agenda.add(pause, Event::Fault);
        let Some(fault) = self.faults.next(&mut self.random.faults) else { return Ok(()) };
        let index = self.random.faults.below(self.cluster.brokers.len());
        let other = self.random.faults.below(self.cluster.brokers.len());
        let address = |broker: &Broker| broker.node().address;
        let [one, other] = [index, other].map(|index| address(&self.cluster.brokers[index]));
        match fault {
            Fault::PowerFailure | Fault::Kill => {
                let (broker, metadata) = (&self.cluster.brokers[index], self.cluster.metadata());
                if !broker.is_up() || !self.faults.allows_unclean(metadata, broker.id()) {
                    return Ok(());
                }
                self.end_uncleanly(index, fault == Fault::PowerFailure)
            }
            Fault::CleanStop => {
                self.trace.event(self.agenda.now(), || format!("{one} is asked to stop"));
                let node = self.cluster.brokers[index].node();
                self.with_shard(node, |host, io| host.on_message(io, Message::Stop))
            }
            Fault::CutFromController => {
                let voters = (0..VOTERS).map(Address::Controller);
                self.cut(voters.flat_map(|voter| [(one, voter), (voter, one)]).collect())
            }
            Fault::CutFromBrokers => {
                let others = self.cluster.brokers.iter().map(address).filter(|other| *other != one);
                self.cut(others.flat_map(|other| [(one, other), (other, one)]).collect())
            }
            Fault::CutOneWay => self.cut(vec![(one, other)]),
            Fault::ControllerRestart => self.restart_controller(),
            Fault::PreferredElection => self.administer(operator::elect(ElectionKind::Preferred)),
            Fault::LongestLogElection => {
                self.administer(operator::elect(ElectionKind::LongestLogBalanced))
            }
            Fault::MinIsrChange => {
                let min_isr = 1 + self.random.faults.below(self.cluster.brokers.len());
                self.administer(operator::change_min_isr(min_isr))
            }
            Fault::LevelChange => {
                let level = self.random.faults.pick(&[self.options.faults.level_min, 1, 2]);
                self.trace.event(self.agenda.now(), || format!("feature level {level} is wanted"));
                self.administer(operator::change_level(self.cluster.metadata(), level))
            }
            Fault::Reassignment if self.storage.is_some() => self.move_partition(index),
            Fault::Reassignment => self.reassign(index),
            Fault::DiskReplacement => self.replace_disk(index),
            Fault::TopicRecreation => self.recreate_topic(),
            Fault::DiskFull => {
                self.fill_disk(index);
                Ok(())
            }
            Fault::MetadataSnapshot => {
                self.trace
                    .event(self.agenda.now(), || "the controllers take a snapshot".to_owned());
                self.cluster.controllers.take_snapshot();
                Ok(())
            }
            Fault::ReadError | Fault::LateAlterPartition | Fault::PowerFailureInTask => {
                self.faults.arm(fault);
                Ok(())
            }
        }
    }

    /// Reassigns every partition to two or more consecutive brokers, starting at index `first`.
    fn reassign(&mut self, first: usize) -> Outcome {
        let count = self.cluster.brokers.len();
        let replica_count = 2 + self.random.faults.below(count - 1);
        let chosen = self.cluster.brokers.iter().cycle().skip(first).take(replica_count);
        let target: Vec<BrokerId> = chosen.map(Broker::id).collect();
        self.trace.event(self.agenda.now(), || format!("the operator reassigns to {target:?}"));
        self.has_reassigned = true;
        for id in self.witness.partitions() {
            self.administer(operator::reassign(id.partition, Some(target.clone())))?;
        }
        Ok(())
    }

    /// Reassigns one partition to a random number of consecutive brokers, starting at index
    /// `first`, or cancels its reassignment.
    fn move_partition(&mut self, first: usize) -> Outcome {
        let id = self.random.faults.pick(&self.witness.partitions());
        // Do not cancel if that would drop a replica that is in the ISR or ELR, or was last known
        // to be in the ELR: the protocol does not protect against it.
        let may_cancel = self.cluster.metadata().partition(id).is_some_and(|partition| {
            let mut eligible =
                partition.isr.iter().chain(&partition.elr).chain(&partition.last_known_elr);
            !partition.adding.is_empty()
                && !eligible.any(|member| partition.adding.contains(member))
        });
        let cancels = may_cancel && self.random.faults.chance(500);
        let count = 1 + self.random.faults.below(self.cluster.brokers.len());
        let chosen = self.cluster.brokers.iter().cycle().skip(first).take(count);
        let target: Option<Vec<BrokerId>> = (!cancels).then(|| chosen.map(Broker::id).collect());
        self.stats.add(scenarios::MOVE_CANCELLED, cancels.into());
        self.stats.add(scenarios::MOVED_TO_ONE_REPLICA, (!cancels && count == 1).into());
        self.trace.event(self.agenda.now(), || {
            format!("the operator reassigns partition {} to {target:?}", id.partition)
        });
        self.has_reassigned = true;
        self.administer(operator::reassign(id.partition, target))
    }

    fn cut(&mut self, links: Vec<(Address, Address)>) -> Outcome {
        self.trace.event(self.agenda.now(), || format!("cut {links:?}"));
        self.agenda.cut(&links);
        let outage = self.faults.outage(&mut self.random.faults);
        self.agenda.add(outage, Event::Mend(links));
        Ok(())
    }
}
