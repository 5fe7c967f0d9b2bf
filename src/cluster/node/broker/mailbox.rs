//! A shard's message channel, with a waker for its event loop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use crossbeam::channel::{Receiver, Sender, unbounded};

use crate::cluster::shard::Message;
use crate::runtime::engine::Waker;

/// The sending side of a shard's channel.
#[derive(Clone)]
pub(super) struct Mailbox {
    sender: Sender<Message>,
    /// The waker of the receiving shard, set once its engine runs. Messages sent before that are
    /// read when the shard starts.
    waker: Arc<OnceLock<Waker>>,
    /// Whether messages were sent since the last flush. `None` unless this is a
    /// [`Mailbox::batching`] handle.
    needs_wake: Option<Arc<AtomicBool>>,
}

impl Mailbox {
    pub(super) fn new() -> (Mailbox, Receiver<Message>) {
        let (sender, receiver) = unbounded();
        (Mailbox { sender, waker: Arc::new(OnceLock::new()), needs_wake: None }, receiver)
    }

    /// Returns a handle for one sending shard. The handle and its clones wake the receiver only in
    /// [`Mailbox::flush`], instead of after every message.
    pub(super) fn batching(&self) -> Mailbox {
        Mailbox { needs_wake: Some(Arc::default()), ..self.clone() }
    }

    /// Sends a message and wakes the shard, or, on a batching handle, leaves the wake-up to the
    /// next `flush`. The message is dropped if the shard has exited.
    pub(super) fn send(&self, message: Message) {
        match (self.sender.send(message), &self.needs_wake) {
            (Ok(()), Some(needs_wake)) => needs_wake.store(true, Ordering::Relaxed),
            (Ok(()), None) => self.wake(),
            (Err(_), _) => {}
        }
    }

    /// Wakes the shard if this batching handle has sent to it since the last flush.
    pub(super) fn flush(&self) {
        if let Some(needs_wake) = &self.needs_wake
            && needs_wake.load(Ordering::Relaxed)
        {
            needs_wake.store(false, Ordering::Relaxed);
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
