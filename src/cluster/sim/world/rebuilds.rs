//! Tests rebuilds of the controllers from a broker's copy of the metadata. The controllers fail
//! together with the only broker that has fetched their last changes. They are rebuilt without that
//! broker, perhaps twice, and then it returns. This may repeat.
//!
//! | property | what must hold |
//! |---|---|
//! | `rebuild_keeps_history` | some copy is accepted, and never one from before the last rebuild |
//! | `brokers_rejoin` | the absent broker is unfenced again, on the rebuilt metadata |
//! | `restore_destroys_nothing` | once the cluster has healed, every replica has the records that it had committed |

use std::time::Duration;

use super::{Address, Outcome, Violation, World, broken, expect, operator, restore};
use crate::cluster::sim::options::VOTERS;
use crate::cluster::sim::stored::End;
use crate::kafka::protocol::controller::{CopyCheck, CopyVerdict};
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerId, MonotonicTime};

/// The time for which a broker stays down while the controllers' metadata is rebuilt without it. It
/// is three session timeouts, enough for it to be fenced and for other brokers to lead.
const ABSENT_FOR: Duration = Duration::from_millis(1_500);
/// The time within which all brokers must be unfenced and have current metadata. It equals the
/// limit for the cluster's first start.
const REJOIN_WITHIN: Duration = Duration::from_secs(10);

impl World<'_> {
    pub(super) fn survive_rebuilds(&mut self) -> Outcome {
        // ELR feature level 0 tolerates no unclean shutdown, and a rebuild needs a majority of the
        // brokers while one is absent.
        if self.options.faults.level_min == 0 || self.cluster.brokers.len() < 3 {
            return Ok(());
        }
        self.gather_brokers()?;
        self.restored = Some(Vec::new());
        for _ in 0..=self.random.faults.below(2) {
            let absent = self.random.faults.below(self.cluster.brokers.len());
            self.spread_metadata()?;
            let mut committed = self.committed();
            self.fork_and_rebuild(absent)?;
            self.reaches_within(ABSENT_FOR, |_| false)?;
            self.spread_metadata()?;
            committed.extend(self.committed());
            if self.random.faults.chance(500) {
                self.rebuild(&[])?;
            }
            self.gather_brokers()?;
            self.heal()?;
            restore::check(&committed, &self.cluster)?;
            self.write_everywhere()?;
        }
        Ok(())
    }

    /// Starts all brokers, and waits until each is unfenced and has current metadata. `heal` does
    /// not wait for a broker without replicas, but a rebuild may need it for a majority.
    pub(super) fn gather_brokers(&mut self) -> Outcome {
        self.start_brokers();
        self.run_until("brokers_rejoin", REJOIN_WITHIN, |world| {
            let metadata = world.cluster.metadata();
            world.cluster.brokers.iter().all(|broker| {
                let is_current = broker
                    .shards()
                    .all(|host| host.metadata().end_offset() == metadata.end_offset());
                broker.is_up() && metadata.is_active(broker.id()) && is_current
            })
        })
    }

    fn fork_and_rebuild(&mut self, absent: usize) -> Outcome {
        let id = self.cluster.brokers[absent].id();
        let mut links = Vec::new();
        for other in self.cluster.brokers.iter().filter(|broker| broker.id() != id) {
            let broker = Address::Broker(other.id());
            for controller in (0..VOTERS).map(Address::Controller) {
                links.extend([(broker, controller), (controller, broker)]);
            }
        }
        self.agenda.cut(&links);
        self.restart_all_controllers()?;
        for change in 0..2 + self.random.faults.below(20) {
            self.administer(operator::change_min_isr(1 + change % 2))?;
        }
        let end = self.cluster.metadata().end_offset();
        self.reaches_within(ABSENT_FOR, |world| {
            world.cluster.brokers[absent].shards().all(|host| host.metadata().end_offset() >= end)
        })?;
        self.end_process(absent, End::Killed);
        self.note_unclean_end(id);
        self.rebuild(&[id])?;
        self.agenda.mend(&mut self.random.network, links);
        Ok(())
    }

    fn rebuild(&mut self, silent: &[BrokerId]) -> Outcome {
        expect(self.rebuilds_without(silent)?, "rebuild_keeps_history", || {
            format!("the controllers wait for {silent:?}")
        })
    }

    /// Rebuilds the controllers' metadata from a broker's copy, without hearing from the `silent`
    /// brokers. The operator begins with a random broker's copy; if that is refused, it takes the
    /// copy that the refusal names. Returns false if too few brokers take part.
    pub(super) fn rebuilds_without(&mut self, silent: &[BrokerId]) -> Result<bool, Violation> {
        let heard = self.cluster.brokers.iter().filter(|broker| !silent.contains(&broker.id()));
        let copies: Vec<_> = heard
            .filter_map(|broker| Some((broker.id(), broker.machine.as_ref()?.metadata_copy()?)))
            .collect();
        if copies.is_empty() {
            return Ok(false);
        }
        let mut chosen = &copies[self.random.faults.below(copies.len())];
        if let CopyVerdict::Refused(better) = verdict(&chosen.1, &copies) {
            chosen = copies.iter().find(|(id, _)| *id == better).unwrap_or(chosen);
        }
        let (id, copy) = chosen;
        match verdict(copy, &copies) {
            CopyVerdict::Accepted => {}
            CopyVerdict::TooFew => return Ok(false),
            CopyVerdict::Pending | CopyVerdict::Refused(_) => {
                let what = format!("the copy of broker {id} is not accepted");
                return broken("rebuild_keeps_history", what);
            }
        }
        let is_history = self.cluster.metadata().divergence(copy.lineage().mark()).is_none();
        expect(is_history, "rebuild_keeps_history", || {
            format!("the superseded copy of broker {id} is accepted")
        })?;
        self.trace
            .event(self.agenda.now(), || format!("the controllers are rebuilt from broker {id}"));
        self.cluster.controllers.rebuild(copy.clone());
        self.restart_all_controllers()?;
        Ok(true)
    }
}

fn verdict(copy: &ClusterMetadata, reports: &[(BrokerId, ClusterMetadata)]) -> CopyVerdict {
    let mut check = CopyCheck::new(copy, ABSENT_FOR, MonotonicTime::ZERO);
    for (id, report) in reports {
        let lineage = report.lineage();
        check.hear(MonotonicTime::ZERO, *id, lineage.mark(), &lineage.to_words());
    }
    check.verdict(MonotonicTime::ZERO.plus(ABSENT_FOR))
}
