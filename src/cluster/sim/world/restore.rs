//! Tests a restore: the controllers are restored from a backup, run on it for a while, and are then
//! rebuilt from a broker's copy of the metadata.
//!
//! | property | what must hold |
//! |---|---|
//! | `restore_destroys_nothing` | every replica keeps the records that it had committed |
//! | `restore_is_ignored` | no broker registers with the restored controllers, and none exits |
//! | `copy_is_current` | each broker's copy of the metadata equals the controllers' before the restore |

use std::time::Duration;

use super::{Address, Broker, Cluster, Outcome, World, expect, operator};
use crate::cluster::shard::Host;
use crate::cluster::sim::options::VOTERS;
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stored::{End, Machine};
use crate::kafka::types::{Offset, TopicPartition};

/// The time for which the controllers run on the backup. It is three session timeouts, in which
/// brokers could register, be elected and truncate.
const RESTORED_FOR: Duration = Duration::from_millis(1_500);

/// The committed prefix of one replica's log, as its end offset and digest.
pub(super) struct Committed {
    pub(super) broker: usize,
    pub(super) id: TopicPartition,
    end: Offset,
    digest: Option<u64>,
}

impl Committed {
    pub(super) fn is_held_by(&self, broker: &Broker) -> bool {
        broker.disk(self.id).and_then(|disk| disk.digest_at(self.end)) == self.digest
    }
}

pub(super) fn check(committed: &[Committed], cluster: &Cluster) -> Outcome {
    for part @ Committed { broker, id, end, .. } in committed {
        let broker = &cluster.brokers[*broker];
        expect(part.is_held_by(broker), "restore_destroys_nothing", || {
            format!(
                "broker {} lacks records below {end} of partition {}",
                broker.id(),
                id.partition
            )
        })?;
        expect(broker.end().is_none(), "restore_is_ignored", || {
            format!("broker {} ends: {:?}", broker.id(), broker.end())
        })?;
    }
    Ok(())
}

impl World<'_> {
    pub(super) fn survive_restore(&mut self) -> Outcome {
        self.spread_metadata()?;
        let (metadata, committed) = (self.cluster.metadata().clone(), self.committed());
        // Kill none, some or all of the brokers, unless the run may reach ELR feature level 0,
        // which tolerates no unclean shutdown.
        let killed_per_mille = self.random.faults.pick(&[0, 500, 1000]);
        for index in 0..self.cluster.brokers.len() {
            if self.options.faults.level_min > 0 && self.random.faults.chance(killed_per_mille) {
                let id = self.cluster.brokers[index].id();
                self.end_process(index, End::Killed);
                self.note_unclean_end(id);
                self.start_later(id);
            }
        }
        self.trace
            .event(self.agenda.now(), || "the controllers are restored from a backup".to_owned());
        self.stats.add(scenarios::CONTROLLERS_RESTORED, 1);
        self.restored = Some(committed);
        let log = self.cluster.controllers.restore_backup(&mut self.random.faults);
        self.restart_all_controllers()?;
        let epochs = |world: &Self| {
            world.cluster.metadata().brokers().map(|broker| broker.epoch).collect::<Vec<_>>()
        };
        let before = epochs(self);
        if self.random.faults.chance(500) {
            self.outgrow(metadata.end_offset())?;
        }
        self.reaches_within(RESTORED_FOR, |_| false)?;
        expect(epochs(self) == before, "restore_is_ignored", || self.cluster.describe())?;

        for broker in &self.cluster.brokers {
            let copy = broker.machine.as_ref().and_then(Machine::metadata_copy);
            expect(copy.as_ref() == Some(&metadata), "copy_is_current", || {
                format!("broker {}: {copy:?}", broker.id())
            })?;
        }
        self.trace.event(self.agenda.now(), || "the controllers are rebuilt".to_owned());
        self.cluster.controllers.replace_log(log);
        self.cluster.controllers.take_snapshot();
        self.restored = None;
        self.restart_all_controllers()
    }

    /// Runs until every running shard has applied the whole metadata log.
    pub(super) fn spread_metadata(&mut self) -> Outcome {
        self.run_until("copy_is_current", RESTORED_FOR, |world| {
            let end = world.cluster.metadata().end_offset();
            let mut shards = world.cluster.brokers.iter().flat_map(|broker| broker.shards());
            shards.all(|host| host.metadata().end_offset() == end)
        })
    }

    pub(super) fn committed(&self) -> Vec<Committed> {
        let mut committed = Vec::new();
        for (index, broker) in self.cluster.brokers.iter().enumerate() {
            for (id, machine, log) in broker.shards().flat_map(Host::replicas) {
                let end = machine.high_watermark();
                committed.push(Committed {
                    broker: index,
                    id,
                    end,
                    digest: log.disk().digest_at(end),
                });
            }
        }
        committed
    }

    /// Grows the restored metadata log past the offset `end` before any broker connects, and
    /// sometimes replaces the log by a snapshot.
    fn outgrow(&mut self, end: Offset) -> Outcome {
        for number in self.cluster.metadata().end_offset().0..=end.0 + 1 {
            self.administer(operator::change_min_isr(1 + number as usize % 2))?;
        }
        self.commit(self.cluster.controllers.life(), self.cluster.metadata().end_offset())?;
        if self.random.faults.chance(500) {
            self.cluster.controllers.take_snapshot();
        }
        Ok(())
    }

    pub(super) fn restart_all_controllers(&mut self) -> Outcome {
        for voter in 0..VOTERS {
            self.agenda.end_process(&mut self.random.network, Address::Controller(voter));
            self.cluster.controllers.process_ended(voter);
        }
        self.witness.forget_decisions();
        self.with_controllers(|controllers, out| controllers.take_over(0, out))
    }
}
