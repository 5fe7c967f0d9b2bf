//! Tells the consumer's [`Tracker`]s what the producers did, whether they run on the same thread or
//! on others.
//!
//! A batch is announced before it is sent, and the consumer applies pending announcements before it
//! reads a response. The consumer therefore knows every batch that it receives, and never has to be
//! woken for an announcement.

use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::queue::SegQueue;

use crate::kafka::types::{Acks, MonotonicTime, Offset};
use crate::load::driver::labels::Label;
use crate::load::driver::role::Role;
use crate::load::driver::tracker::Tracker;
use crate::runtime::measure::dues::Dues;

/// A producer's message to the consumer about one batch, such as that it was sent or acknowledged.
#[derive(Clone, Debug)]
pub(super) enum Produced {
    Labelled(Label),
    Sent { first_sequence: u64, dues: Dues, at: MonotonicTime },
    Acknowledged { first_sequence: u64, end: Offset },
}

/// A queue of the producers' messages about their batches, each with the index of the batch's
/// partition.
pub(super) type Inbox = SegQueue<(usize, Produced)>;

/// A queue from producer threads to one consumer thread.
#[derive(Debug)]
pub(super) struct Handover {
    queue: Inbox,
    /// The number of producer threads that may still add a message about a batch to `queue`.
    writers: AtomicUsize,
}

impl Handover {
    pub(super) fn new(writers: usize) -> Handover {
        Handover { queue: SegQueue::new(), writers: AtomicUsize::new(writers) }
    }
}

pub(super) struct Trackers {
    /// One tracker per partition; empty if this thread does not consume.
    pub(super) local: Vec<Tracker>,
    role: Role,
    is_closed: bool,
}

impl Trackers {
    pub(super) fn new(role: &Role, partitions: u32) -> Trackers {
        let tracked = if role.consumes { partitions } else { 0 };
        let tracker = |partition| {
            let mut tracker = Tracker::new();
            tracker.skip_to(role.shared.topic.end_offset(partition));
            tracker
        };
        Trackers {
            local: (0..tracked as usize).map(tracker).collect(),
            role: role.clone(),
            is_closed: !role.produces,
        }
    }

    pub(super) fn announce(&mut self, partition: usize, produced: Produced) {
        let shared = &self.role.shared;
        if !shared.topic.read_partitions.contains(partition) {
            return;
        }
        if shared.recipe.as_ref().is_some_and(|recipe| recipe.reuses_bodies) {
            shared.tap.inboxes().iter().for_each(|inbox| inbox.push((partition, produced.clone())));
        }
        match &self.role.shared.handovers[..] {
            [] => self.apply(partition, produced),
            handovers => handovers[self.role.rank_of(partition)].queue.push((partition, produced)),
        }
    }

    fn inbox(&self) -> Option<&Handover> {
        if self.role.consumes { self.role.shared.handovers.get(self.role.rank) } else { None }
    }

    /// Returns whether this thread's consumer reads what another thread writes.
    pub(super) fn depends_on_others(&self) -> bool {
        self.inbox().is_some()
    }

    fn apply(&mut self, partition: usize, produced: Produced) {
        if let Some(tracker) = self.local.get_mut(partition) {
            match produced {
                Produced::Sent { first_sequence, dues, at } => {
                    tracker.sent(first_sequence, dues, at)
                }
                Produced::Labelled(label) => tracker.labels.add(label),
                Produced::Acknowledged { first_sequence, end } => {
                    tracker.labels.acknowledged(first_sequence, end);
                    tracker.acknowledged(end);
                }
            }
        }
    }

    /// Passes the messages about batches that producer threads have queued for this thread to its
    /// consumer's trackers.
    pub(super) fn catch_up(&mut self) {
        while let Some((partition, produced)) =
            self.inbox().and_then(|handover| handover.queue.pop())
        {
            self.apply(partition, produced);
        }
    }

    /// Tells the consumer threads that this thread's producers will send them no more messages
    /// about batches.
    pub(super) fn close(&mut self) {
        if std::mem::replace(&mut self.is_closed, true) {
            return;
        }
        let shared = &self.role.shared;
        for (rank, handover) in shared.handovers.iter().enumerate() {
            if shared.recipe.is_some() || rank == self.role.rank {
                let writers = handover.writers.fetch_sub(1, Ordering::Release);
                assert!(writers > 0, "only the writers of a queue close it, each once");
            }
        }
    }

    /// Returns whether the consumer has received every batch that it must wait for.
    pub(super) fn are_drained(&self, acks: Acks) -> bool {
        let is_over = |handover: &Handover| {
            handover.writers.load(Ordering::Acquire) == 0 && handover.queue.is_empty()
        };
        let is_consumed = |tracker: &Tracker| match acks {
            Acks::None => tracker.has_all_sent(),
            Acks::Leader | Acks::All => tracker.has_all_acknowledged(),
        };
        self.inbox().is_none_or(is_over) && self.local.iter().all(is_consumed)
    }
}
