//! The final phase of a run: faults and load stop, all brokers are started, and the cluster must
//! heal by itself. Where the rules leave recovery to the operator, the operator steps in after a
//! while.
//!
//! Source of the property: spec/kip966.md 5.2 (U, E3, R1 end), 1.5 (followers rejoin), 2.9.

use std::time::Duration;

use super::{Outcome, Violation, World, expect, not_in_time, operator};
use crate::cluster::sim::scenarios;
use crate::kafka::protocol::controller::ElectionKind;
use crate::kafka::types::{Acks, TopicPartition};

/// How long the cluster may take to heal: sessions expire, brokers register and followers catch up.
/// The limit is extended while followers make progress, since the backlog and the fetch size are
/// random.
const HEAL_WITHIN: Duration = Duration::from_secs(6);
/// The time within which producers' last batches must be acknowledged, once the cluster has healed.
const RETRY_WITHIN: Duration = Duration::from_secs(20);
/// The time within which the final write to each partition, made after the cluster has healed, must
/// be acknowledged and consumed.
const WRITE_WITHIN: Duration = Duration::from_secs(2);
/// The time within which all objects of the remote WAL must be deleted. It allows for the last
/// leader uploading its whole log again first.
const DELETE_WITHIN: Duration = Duration::from_secs(20);
/// The time within which retention must catch up with the last write.
const EXPIRE_WITHIN: Duration = Duration::from_secs(4);
const WRITE_ATTEMPTS: usize = 3;

impl World<'_> {
    pub(super) fn recover(&mut self) -> Outcome {
        self.injects_faults = false;
        self.agenda.calm(&mut self.random.network);
        self.clients.calm();
        self.trace.event(self.agenda.now(), || "faults and load stop".to_owned());
        for index in 0..self.cluster.brokers.len() {
            self.free_space(self.cluster.brokers[index].id());
        }
        self.heal()?;
        if self.storage.is_some() {
            self.restart_cleanly()?;
        }
        self.finish_retries()?;
        self.write_everywhere()?;
        self.run_until("retention_bounds_logs", EXPIRE_WITHIN, Self::are_logs_bounded)?;
        let all_go = self.reaches_within(DELETE_WITHIN, |world| world.store.is_empty())?;
        expect(all_go, "no_object_stays", || self.store.names())
    }

    /// Starts all brokers, and requires every partition to heal. If necessary, the operator elects
    /// leaders for the partitions that have none.
    pub(super) fn heal(&mut self) -> Outcome {
        self.start_brokers();
        if !self.heals()? {
            self.elect_uncleanly_where_leaderless()?;
            if !self.heals()? {
                return not_in_time("heals", &self.cluster);
            }
        }
        Ok(())
    }

    fn are_logs_bounded(&self) -> bool {
        self.witness.partitions().into_iter().all(|id| {
            let assigned = self
                .cluster
                .metadata()
                .partition(id)
                .map_or(&[][..], |partition| &partition.replicas);
            let brokers =
                self.cluster.brokers.iter().filter(|broker| assigned.contains(&broker.id()));
            let mut replicas = brokers.filter_map(|broker| broker.replica(id));
            replicas.all(|(_, log)| self.options.clients.retention.are_met(log))
        })
    }

    pub(super) fn heals(&mut self) -> Result<bool, Violation> {
        let mut lacking = i64::MAX;
        while self.cluster.lacking_count() < lacking {
            let is_extended = lacking < i64::MAX;
            lacking = self.cluster.lacking_count();
            if self.reaches_within(HEAL_WITHIN, |world| world.cluster.is_healed())? {
                self.stats.add(scenarios::LONG_HEALING, is_extended.into());
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Elects leaders where the recovery strategy waits for an operator. This may lose records.
    fn elect_uncleanly_where_leaderless(&mut self) -> Outcome {
        let metadata = self.cluster.metadata();
        let leaderless = metadata.partitions().filter(|(_, partition)| partition.leader.is_none());
        let waiting: Vec<TopicPartition> = leaderless.map(|(id, _)| id).collect();
        if waiting.is_empty() {
            return not_in_time("heals", &self.cluster);
        }
        if self.options.promises_recovery() {
            return not_in_time("recovers_by_itself", &self.cluster);
        }
        for id in waiting {
            self.witness.excuse(id);
            self.clients.forget(id);
        }
        let random = &mut self.random.faults;
        let kind = operator::choose(random, &self.options, self.cluster.metadata());
        self.trace.event(self.agenda.now(), || format!("the operator elects leaders: {kind:?}"));
        let is_reached = self.has_reassigned && matches!(kind, ElectionKind::Designated(_));
        self.stats.add(scenarios::DESIGNATED_AFTER_REASSIGNMENT, is_reached.into());
        self.administer(operator::elect(kind))
    }

    /// Checks that every batch of an idempotent producer is eventually acknowledged. A producer may
    /// give up only if records may have been lost, or if a replica lost the producer's state by
    /// restarting its log beyond expired batches.
    ///
    /// Source: KIP-98 ("Idempotent Producer Guarantees").
    fn finish_retries(&mut self) -> Outcome {
        self.run_until("retries_succeed", RETRY_WITHIN, |world| !world.clients.is_retrying())?;
        let is_expired = |(_, batch): &(_, u64)| self.witness.forgotten_batches.contains(batch);
        let expired_count = self.clients.given_up().filter(is_expired).count();
        self.stats.add(scenarios::EXPIRED_RETRY_REFUSED, expired_count as u64);
        let rejected = self.clients.given_up().find(|&(id, batch)| {
            self.witness.is_promised(id)
                && !self.witness.forgot_producers.contains(&id)
                && !self.witness.forgotten_batches.contains(&batch)
        });
        expect(rejected.is_none(), "retries_succeed", || {
            format!("{rejected:?} refuses the batch after the last one")
        })
    }

    /// Checks that each partition commits and serves one more `acks=all` write. The write is
    /// retried, since a late ISR change may fail it.
    pub(super) fn write_everywhere(&mut self) -> Outcome {
        let ids = self.witness.partitions();
        for _ in 0..WRITE_ATTEMPTS {
            let goal = self.clients.acknowledged + ids.len() as u64;
            for &id in &ids {
                let leader =
                    self.cluster.metadata().partition(id).and_then(|partition| partition.leader);
                if let Some(leader) = leader {
                    self.with_clients(|clients, io, _, _| {
                        clients.write(io, id, (Acks::All, 1), leader);
                    });
                }
            }
            let is_done = self.reaches_within(WRITE_WITHIN, |world| {
                let (cluster, clients) = (&world.cluster, &world.clients);
                let is_read = |&id| cluster.leader_end(id) == Some(clients.position(id));
                clients.acknowledged >= goal && cluster.is_healed() && ids.iter().all(is_read)
            })?;
            if is_done {
                return Ok(());
            }
        }
        not_in_time("writes_after_healing", &self.cluster)
    }
}
