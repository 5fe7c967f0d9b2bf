//! Tests a rebuild of the controllers that some brokers miss. In a cluster with fewer replicas than
//! brokers, the brokers stop or fail under load, and the controllers are lost. The operator follows
//! the manual, but a random set of brokers starts late.
//!
//! | property | what must hold under clean elections |
//! |---|---|
//! | `yields_only_to_leader` | a replica gives up committed records only while the partition's leader holds them |
//! | `rebuild_ends_waits` | once all brokers are running, the manual's steps heal every partition |
//! | `restore_destroys_nothing` | every replica then has all records that were committed |

use std::time::Duration;

use super::liveness::TICK;
use super::restore::{self, Committed};
use super::{Broker, Outcome, Violation, World, expect, not_in_time, operator};
use crate::cluster::sim::clients::TOPIC_NAME;
use crate::cluster::sim::stored::End;
use crate::kafka::protocol::controller::ElectionKind;
use crate::kafka::types::{Acks, BrokerId, UncleanRecovery};

/// The longest pause between two steps. It is three session timeouts, so that a step may come
/// before or after the fencing of a broker.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);
/// The number of ticks (rounds in which each partition gets one record) between stopping one broker
/// and the next. Several are needed, because the first tick may only open a connection.
const TICKS_BETWEEN_STOPS: usize = 4;

impl World<'_> {
    /// Returns whether the run has at least three brokers and no setting that trades durability for
    /// availability. Runs that may reach ELR feature level 0 are excluded, because it tolerates no
    /// unclean shutdown.
    pub(super) fn elects_cleanly(&self) -> bool {
        self.options.faults.level_min > 0
            && self.cluster.brokers.len() >= 3
            && !self.options.unclean_election
            && self.options.unclean_recovery != Some(UncleanRecovery::Proactive)
    }

    pub(super) fn survive_late_brokers(&mut self) -> Outcome {
        self.gather_brokers()?;
        self.restored = Some(Vec::new());
        if self.random.faults.chance(300) {
            // With min ISR 1, a late broker can be the only one that holds some committed records.
            self.administer(operator::change_min_isr(1))?;
        }
        let order = self.shuffled_brokers();
        self.move_to_fewer_replicas(&order)?;
        let mut committed = self.committed();
        // If a majority of the brokers fail at once, each is still unfenced in its own copy of the
        // metadata, so those copies suffice to rebuild the controllers.
        let together = if self.random.faults.chance(700) { order.len() / 2 + 1 } else { 0 };
        order[..together].iter().for_each(|&id| self.kill_and_hold(id));
        self.pause()?;
        for &id in &order[together..] {
            self.write_for_a_while()?;
            committed.extend(self.committed());
            self.hold_down(id)?;
        }
        // Usually make the brokers that stopped last start after the controllers' rebuild: they
        // have the newest copies of the metadata, which the rebuild then discards.
        let mut late = if self.random.faults.chance(800) { order } else { self.shuffled_brokers() };
        late.drain(..self.random.faults.below(late.len() - 1));
        while !self.rebuilds_without(&late)? {
            late.remove(0);
        }
        self.trace.event(self.agenda.now(), || format!("brokers {late:?} are late"));
        self.held_down = late;
        let mut kept: Vec<_> = committed.iter().collect();
        self.start_and_watch(&mut kept)?;
        while !self.held_down.is_empty() {
            let id = self.held_down.swap_remove(self.random.faults.below(self.held_down.len()));
            self.start_and_watch(&mut kept)?;
            if self.random.faults.chance(300) {
                self.hold_down(id)?;
                self.held_down.pop();
                self.start_and_watch(&mut kept)?;
            }
        }
        let was_clean = self.elect_as_the_manual_says()?;
        if !was_clean && !self.options.controller.unclean_recovery_manager {
            // An unclean election without the recovery manager picks any replica, so records may be
            // lost.
            return Ok(());
        }
        restore::check(&committed, &self.cluster)?;
        self.write_everywhere()
    }

    fn shuffled_brokers(&mut self) -> Vec<BrokerId> {
        let mut ids: Vec<_> = self.cluster.brokers.iter().map(Broker::id).collect();
        for last in (1..ids.len()).rev() {
            ids.swap(last, self.random.faults.below(last + 1));
        }
        ids
    }

    /// Reassigns each partition to fewer replicas, usually on the brokers at the end of `order`.
    fn move_to_fewer_replicas(&mut self, order: &[BrokerId]) -> Outcome {
        // Released Kafka leaves removed replicas in the ELR of a partition that ends up below min
        // ISR.
        let least = match self.options.controller.quirks.removed_replica_stays_in_elr {
            true => self.cluster.metadata().topic_config(TOPIC_NAME).min_isr.min(order.len()),
            false => 1,
        };
        for id in self.witness.partitions() {
            let count =
                self.random.faults.pick(&[1, 2, 2, 2, 2, 2, 3]).min(order.len() - 1).max(least);
            let mut target = self.shuffled_brokers();
            if self.random.faults.chance(800) {
                target.retain(|broker| order[order.len() - count..].contains(broker));
            }
            target.truncate(count);
            self.administer(operator::reassign(id.partition, Some(target)))?;
        }
        self.heal()?;
        self.gather_brokers()
    }

    fn write_for_a_while(&mut self) -> Outcome {
        for _ in 0..TICKS_BETWEEN_STOPS {
            for id in self.witness.partitions() {
                if let Some(leader) =
                    self.cluster.metadata().partition(id).and_then(|partition| partition.leader)
                {
                    self.with_clients(|clients, io, _, _| {
                        clients.write(io, id, (Acks::All, 1), leader)
                    });
                }
            }
            self.reaches_within(TICK, |_| false)?;
        }
        Ok(())
    }

    /// Stops or kills a broker, which stays down.
    fn hold_down(&mut self, id: BrokerId) -> Outcome {
        if let Some(index) = self.cluster.index_of(id)
            && self.random.faults.chance(750)
        {
            self.held_down.push(id);
            return self.stop_cleanly(index);
        }
        self.kill_and_hold(id);
        self.pause()
    }

    fn kill_and_hold(&mut self, id: BrokerId) {
        let Some(index) = self.cluster.index_of(id) else { return };
        self.trace.event(self.agenda.now(), || format!("broker {id} is killed"));
        self.held_down.push(id);
        self.end_process(index, End::Killed);
        self.note_unclean_end(id);
    }

    fn pause(&mut self) -> Outcome {
        let pause = self.random.faults.between(Duration::ZERO, PAUSE_MAX);
        self.reaches_within(pause, |_| false).map(drop)
    }

    /// Starts the brokers that are not in `held_down`, and runs for a random time. When a replica
    /// drops committed records that are listed in `kept`, checks that the partition's leader holds
    /// those records, and removes them from `kept`.
    fn start_and_watch(&mut self, kept: &mut Vec<&Committed>) -> Outcome {
        self.start_brokers();
        let end = self.agenda.now().plus(self.random.faults.between(TICK, PAUSE_MAX));
        while self.agenda.now() < end {
            self.next_event()?;
            let brokers = &self.cluster.brokers;
            for part in kept.extract_if(.., |part| !part.is_held_by(&brokers[part.broker])) {
                // The replica acts on the metadata that it has read, which may be a moment old.
                // One that has read none yet dropped the records while it was stopping.
                let views = brokers[part.broker].shards().map(|host| host.metadata());
                let mut views: Vec<_> = views.filter_map(|view| view.partition(part.id)).collect();
                if views.is_empty() {
                    views.extend(self.cluster.metadata().partition(part.id));
                }
                let is_led = views
                    .iter()
                    .filter_map(|partition| self.cluster.index_of(partition.leader?))
                    .any(|leader| part.is_held_by(&brokers[leader]));
                expect(is_led, "yields_only_to_leader", || {
                    let (broker, partition) = (brokers[part.broker].id(), part.id.partition);
                    format!("broker {broker}, partition {partition}: {}", self.cluster.describe())
                })?;
            }
        }
        Ok(())
    }

    /// Waits for the cluster to heal, and runs the operator's elections if the settings need them:
    /// first by longest log, then unclean, since the controller compares logs only with the
    /// recovery manager. Returns whether no unclean election was needed.
    fn elect_as_the_manual_says(&mut self) -> Result<bool, Violation> {
        let mut elections = [ElectionKind::LongestLogBalanced, ElectionKind::Unclean].into_iter();
        while !self.heals()? {
            match elections.next().filter(|_| !self.options.promises_recovery()) {
                Some(kind) => self.administer(operator::elect(kind))?,
                None => return not_in_time("rebuild_ends_waits", &self.cluster).map(|()| false),
            }
        }
        Ok(elections.next().is_some())
    }
}
