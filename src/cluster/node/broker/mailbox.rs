//! A shard's message channel, with a waker for its event loop.

use std::sync::{Arc, OnceLock};

use crossbeam::channel::{Receiver, Sender, unbounded};

use crate::cluster::shard::{Message, ShardId};
use crate::runtime::engine::Waker;

/// The sending side of a shard's channel.
#[derive(Clone)]
pub(super) struct Mailbox {
    sender: Sender<Message>,
    /// The waker of the receiving shard, set once its engine runs. Messages sent before that are
    /// read when the shard starts.
    waker: Arc<OnceLock<Waker>>,
}

impl Mailbox {
    pub(super) fn new() -> (Mailbox, Receiver<Message>) {
        let (sender, receiver) = unbounded();
        (Mailbox { sender, waker: Arc::new(OnceLock::new()) }, receiver)
    }

    /// Sends a message and wakes the shard. The message is dropped if the shard has exited.
    pub(super) fn send(&self, message: Message) {
        if self.sender.send(message).is_ok() {
            self.wake();
        }
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.get() {
            waker.wake();
        }
    }

    /// Registers the waker once the shard's engine runs.
    pub(super) fn open(&self, waker: Waker) {
        // A second call would come from the same shard, so the first waker stays valid.
        let _ = self.waker.set(waker);
    }
}

/// The mailboxes of a broker's shards, as one shard uses them. A shard is woken once for all the
/// messages that it was sent, instead of after each.
pub(super) struct Peers {
    /// Each shard's mailbox, and whether that shard is in `to_wake`.
    mailboxes: Vec<(Mailbox, bool)>,
    /// The indexes of the shards that were sent a message since they were last woken.
    to_wake: Vec<usize>,
}

impl Peers {
    pub(super) fn new(mailboxes: Vec<Mailbox>) -> Peers {
        Peers {
            to_wake: Vec::with_capacity(mailboxes.len()),
            mailboxes: mailboxes.into_iter().map(|mailbox| (mailbox, false)).collect(),
        }
    }

    /// Sends a message, and leaves the wake-up to [`Peers::wake`]. The message is dropped if the
    /// shard has exited.
    pub(super) fn send(&mut self, to: ShardId, message: Message) {
        let index = usize::from(to.0);
        if let Some((mailbox, is_listed)) = self.mailboxes.get_mut(index)
            && mailbox.sender.send(message).is_ok()
            && !std::mem::replace(is_listed, true)
        {
            self.to_wake.push(index);
        }
    }

    /// Wakes the shards that were sent a message since the last call.
    #[inline]
    pub(super) fn wake(&mut self) {
        while let Some(index) = self.to_wake.pop() {
            let (mailbox, is_listed) = &mut self.mailboxes[index];
            *is_listed = false;
            mailbox.wake();
        }
    }
}
