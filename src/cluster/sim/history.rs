//! The true history of a partition: commits, acknowledgements, leaders and data loss. After each
//! step the invariants compare the current state with it, and the state is then added.

use std::collections::BTreeMap;

use super::disk::Disk;
use super::invariants::Present;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicPartition};

/// An appended `acks=all` batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    /// The number that identifies the batch within the run.
    pub number: u64,
    /// The offset after the batch's last record.
    pub end: Offset,
    /// The digest of the leader's log up to `end`.
    pub digest: u64,
    /// Whether the batch was acknowledged to its producer.
    pub is_acknowledged: bool,
    /// The brokers that had an unclean shutdown after this batch was appended, and have not
    /// rejoined the ISR yet.
    pub unclean: Vec<BrokerId>,
    /// The lowest min ISR that any node has used since the append.
    pub min_isr: usize,
}

/// One broker's leadership of a partition during one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Reign {
    /// The leader.
    pub leader: BrokerId,
    /// The last high watermark observed.
    pub high_watermark: Offset,
    /// The lowest and highest offset that ListOffsets(latest) has returned.
    pub latest_told: Option<(Offset, Offset)>,
}

/// The controller's latest state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Decided {
    /// The combined size of the ISR and ELR.
    pub eligible: usize,
    /// The effective min ISR.
    pub min_isr: usize,
    /// The partition's leader epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The history of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The end offset and the log's digest at every batch that some leader's high watermark has
    /// passed.
    committed: Vec<(Offset, u64)>,
    writes: Vec<Write>,
    /// The leader of each epoch.
    pub reigns: BTreeMap<LeaderEpoch, Reign>,
    /// The consumer's position, and the digest of the records that it has read.
    pub consumed: Option<(Offset, u64)>,
    /// Each broker's registered epoch at its last unclean shutdown.
    crashes: BTreeMap<BrokerId, Option<BrokerEpoch>>,
    /// The controller's latest ISR.
    isr: Vec<BrokerId>,
    /// The controller's latest state of the partition; `None` if a controller restart may have lost
    /// it.
    pub decided: Option<Decided>,
    /// Whether the loss of committed records is no longer a violation, because the faults exceeded
    /// what the protocol tolerates.
    pub is_excused: bool,
}

impl History {
    /// Returns the highest high watermark of any leader.
    pub fn committed_end(&self) -> Offset {
        self.committed.last().map_or(Offset::ZERO, |&(end, _)| end)
    }

    /// Returns the digest of the committed log below `end`, or `None` if no committed batch ends
    /// there.
    pub fn committed_digest(&self, end: Offset) -> Option<u64> {
        if end == Offset::ZERO {
            return Some(0);
        }
        let index = self.committed.binary_search_by_key(&end, |&(end, _)| end).ok()?;
        Some(self.committed[index].1)
    }

    /// Returns the acknowledged batches, in the order of their appends.
    pub fn acknowledged(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().filter(|write| write.is_acknowledged)
    }

    /// Returns whether `broker` has crashed and not registered again since.
    pub fn crash_is_unheard(&self, broker: BrokerId, metadata: &ClusterMetadata) -> bool {
        let registered = metadata.broker(broker).map(|registered| registered.epoch);
        self.crashes.get(&broker).is_some_and(|&known| registered <= known)
    }

    /// Records that a leader appended the `acks=all` batch `number`. `digest` covers the leader's
    /// log up to `end`.
    pub fn appended(&mut self, number: u64, end: Offset, digest: u64) {
        let (unclean, min_isr) = (Vec::new(), usize::MAX);
        self.writes.push(Write { number, end, digest, is_acknowledged: false, unclean, min_isr });
    }

    /// Records a leader's response to an `acks=all` batch.
    pub fn answered(&mut self, number: u64, is_acknowledged: bool) {
        if is_acknowledged {
            let write = self.writes.iter_mut().rev().find(|write| write.number == number);
            write.into_iter().for_each(|write| write.is_acknowledged = true);
        } else {
            self.writes.retain(|write| write.number != number);
        }
    }

    /// Records that a leader acknowledged the idempotent batch `number`, possibly on a retry. Of
    /// the appends of that batch, the one in that leader's log `disk` is marked, whichever leader
    /// made it.
    pub fn repeated(&mut self, number: u64, disk: &Disk) {
        let is_it = |write: &&mut Write| {
            write.number == number && disk.digest_at(write.end) == Some(write.digest)
        };
        let write = self.writes.iter_mut().find(is_it);
        write.into_iter().for_each(|write| write.is_acknowledged = true);
    }

    /// Records that the leader of `epoch` returned `offset` to a client as the latest offset.
    pub fn told_latest(&mut self, epoch: LeaderEpoch, offset: Offset) {
        if let Some(reign) = self.reigns.get_mut(&epoch) {
            let (low, high) = reign.latest_told.unwrap_or((offset, offset));
            reign.latest_told = Some((low.min(offset), high.max(offset)));
        }
    }

    /// Records an unclean shutdown of a broker whose registered epoch was `registered`.
    pub fn crashed(&mut self, broker: BrokerId, registered: Option<BrokerEpoch>) {
        let known = self.crashes.entry(broker).or_default();
        *known = registered.max(*known);
        for write in &mut self.writes {
            if !write.unclean.contains(&broker) {
                write.unclean.push(broker);
                write.unclean.sort();
            }
        }
    }

    /// Waives the guarantee that committed records survive, and forgets the recorded commits and
    /// writes. This follows an election that may lose records, or faults or settings for which no
    /// guarantee is given.
    pub fn excuse(&mut self) {
        self.is_excused = true;
        self.writes.clear();
        self.committed.clear();
        self.consumed = None;
    }

    /// Adds the current state to the history.
    pub fn observe(&mut self, now: &Present<'_>) {
        self.observe_decisions(now);
        let min_isr = now.lowest_min_isr();
        self.writes.iter_mut().for_each(|write| write.min_isr = write.min_isr.min(min_isr));
        for (replica, machine, _) in now.leaders() {
            let Some(epoch) = machine.leader_epoch else { continue };
            let high_watermark = machine.high_watermark;
            let reign = Reign { leader: replica.broker, high_watermark, latest_told: None };
            self.reigns.entry(epoch).or_insert(reign).high_watermark = high_watermark;
            self.commit(high_watermark, replica.disk);
        }
    }

    /// Records the batches of `disk` below a leader's high watermark as committed, unless the
    /// durability guarantee is waived.
    pub(super) fn commit(&mut self, high_watermark: Offset, disk: &super::disk::Disk) {
        let from = self.committed_end();
        if !self.is_excused && high_watermark > from {
            self.committed.extend(disk.ends_between(from, high_watermark));
        }
    }

    fn observe_decisions(&mut self, now: &Present<'_>) {
        let Some(partition) = now.partition() else { return };
        for &broker in &partition.isr {
            // A broker that joins the ISR holds the records again, unless it was elected from the
            // ELR before the controller knew of its crash.
            if !self.isr.contains(&broker) && !self.crash_is_unheard(broker, now.metadata) {
                self.writes.iter_mut().for_each(|write| write.unclean.retain(|&id| id != broker));
            }
        }
        self.isr.clone_from(&partition.isr);
        self.decided = Some(Decided {
            eligible: partition.isr.len() + partition.elr.len(),
            min_isr: now.min_isr(),
            leader_epoch: partition.leader_epoch,
        });
    }
}

/// The histories of all partitions.
pub type Histories = BTreeMap<TopicPartition, History>;
