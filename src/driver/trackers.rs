//! Tells the consumer's [`Tracker`]s what the producer did, on the same thread or across two.
//!
//! A batch is announced before it is sent, and the consumer applies announcements before it reads a
//! response. It therefore knows every batch that it receives, without any wake-up.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam::queue::SegQueue;

use crate::driver::role::Role;
use crate::driver::tracker::Tracker;
use crate::measure::dues::Dues;
use crate::types::{Acks, MonotonicTime, Offset};

/// What happened to a batch.
#[derive(Debug)]
pub(super) enum Produced {
    Sent { first_sequence: u64, dues: Dues, at: MonotonicTime },
    Acknowledged { end: Offset },
}

/// A queue from a producer thread to its consumer thread.
#[derive(Debug, Default)]
pub(super) struct Handover {
    queue: SegQueue<(usize, Produced)>,
    is_closed: AtomicBool,
}

pub(super) struct Trackers {
    /// One tracker per partition; empty if this thread does not consume.
    pub(super) local: Vec<Tracker>,
    outbox: Option<Arc<Handover>>,
    inbox: Option<Arc<Handover>>,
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
            outbox: role.handover.clone().filter(|_| role.produces),
            inbox: role.handover.clone().filter(|_| role.consumes),
        }
    }

    pub(super) fn announce(&mut self, partition: usize, produced: Produced) {
        if let Some(outbox) = &self.outbox {
            outbox.queue.push((partition, produced));
        } else if let Some(tracker) = self.local.get_mut(partition) {
            match produced {
                Produced::Sent { first_sequence, dues, at } => {
                    tracker.sent(first_sequence, dues, at)
                }
                Produced::Acknowledged { end } => tracker.acknowledged(end),
            }
        }
    }

    /// Applies the producer thread's announcements.
    pub(super) fn catch_up(&mut self) {
        while let Some((partition, produced)) = self.inbox.as_ref().and_then(|it| it.queue.pop()) {
            self.announce(partition, produced);
        }
    }

    /// Nothing more will be announced.
    pub(super) fn close(&self) {
        if let Some(outbox) = &self.outbox {
            outbox.is_closed.store(true, Ordering::Release);
        }
    }

    /// Whether the consumer has received every batch that it must wait for.
    pub(super) fn are_drained(&self, acks: Acks) -> bool {
        let is_over = |it: &Handover| it.is_closed.load(Ordering::Acquire) && it.queue.is_empty();
        let is_consumed = |tracker: &Tracker| match acks {
            Acks::None => tracker.has_all_sent(),
            Acks::Leader | Acks::All => tracker.has_all_acknowledged(),
        };
        self.inbox.as_deref().is_none_or(is_over) && self.local.iter().all(is_consumed)
    }
}
