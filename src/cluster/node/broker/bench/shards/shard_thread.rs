//! Runs a broker's shard on its own thread, one event loop iteration at a time. As in a real
//! broker, a thread per shard gives each shard its own allocator heap, and lets valgrind count each
//! shard separately.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use crossbeam::channel::Receiver;
use serde::Serialize;

use super::super::{EPOCH, Failure, metadata};
use super::PARTITIONS;
use crate::cluster::log_manager::OpenReplicas;
use crate::cluster::node::broker::{Mailbox, Process, Shard, open_storage};
use crate::cluster::shard::{Host, Message, ShardId};
use crate::cluster::storage::Preparer;
use crate::config::node::BrokerConfig;
use crate::kafka::types::ClockId;
use crate::runtime::engine::Io;
use crate::runtime::engine::stepped::{Departures, LoopCounts, Step, SteppedLoop};
use crate::runtime::measure::threads;

/// The work that one shard did for the measured batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct ShardCounts {
    /// The number of messages that the shard received from other shards.
    pub(super) messages: u64,
    #[serde(flatten)]
    pub(super) event_loop: LoopCounts,
}

type Outcome = io::Result<(Option<Departures>, LoopCounts)>;

pub(super) struct ShardThread {
    /// Sends each step to the thread. `None` tells the thread to end.
    steps: mpsc::Sender<Option<Step>>,
    outcomes: mpsc::Receiver<Outcome>,
    thread: Option<JoinHandle<()>>,
    /// A second receiver of the shard's channel, used only to read the channel's length.
    inbox: Receiver<Message>,
    counts: ShardCounts,
}

/// Starts the shards of a broker that is registered and has the topic's metadata.
pub(super) fn start_broker(config: BrokerConfig) -> Result<Vec<ShardThread>, Failure> {
    let (config, preparer) = (Arc::new(config), Preparer::start()?);
    std::fs::create_dir(&config.data_dir)?;
    let storages = open_storage(&config, &preparer)?;
    let (mailboxes, inboxes): (Vec<_>, Vec<_>) = (0..config.shards).map(|_| Mailbox::new()).unzip();
    let open = OpenReplicas::new(&config);
    let mut shards = Vec::new();
    for (index, (inbox, storage)) in inboxes.into_iter().zip(storages).enumerate() {
        let process = Process::new(config.clone(), mailboxes.clone(), storage, open.clone());
        let (config, mailbox, own_inbox) =
            (config.clone(), mailboxes[index].clone(), inbox.clone());
        // No two shards of the cluster, and no producer, use the same connection ids.
        let last_id = (u64::from(config.node_id.0.unsigned_abs()) * 1000 + index as u64) * 1000;
        let activity = preparer.activity();
        let start = move || -> io::Result<(Shard, SteppedLoop)> {
            activity.attach();
            let host = Host::new(ShardId(index as u8), config, ClockId(1), process, None);
            let shard = Shard::new(host, mailbox.clone(), own_inbox);
            let event_loop = SteppedLoop::new(&shard, last_id)?;
            mailbox.open(event_loop.waker());
            mailbox.send(Message::Registered(EPOCH));
            mailbox.send(metadata(PARTITIONS));
            Ok((shard, event_loop))
        };
        shards.push(ShardThread::start(inbox, start)?);
    }
    Ok(shards)
}

impl ShardThread {
    /// Spawns the thread, and returns once `start` has built the shard on it.
    fn start(
        inbox: Receiver<Message>,
        start: impl FnOnce() -> io::Result<(Shard, SteppedLoop)> + Send + 'static,
    ) -> Result<ShardThread, Failure> {
        let (steps, step_receiver) = mpsc::channel::<Option<Step>>();
        let (outcome_sender, outcomes) = mpsc::channel::<Outcome>();
        let run = move || {
            // Sending fails only once the benchmark has ended.
            let report = |outcome: Outcome| drop(outcome_sender.send(outcome));
            let (mut shard, mut event_loop) = match start() {
                Ok(started) => started,
                Err(error) => return report(Err(error)),
            };
            report(Ok((None, event_loop.counts())));
            while let Ok(Some(step)) = step_receiver.recv() {
                let departures = event_loop.step(&mut shard, step);
                report(match shard.host.failure() {
                    Some(failure) => Err(io::Error::other(failure.to_string())),
                    None => departures.map(|departures| (departures, event_loop.counts())),
                });
            }
        };
        let thread = Some(threads::start("shard", run)?);
        let shard = ShardThread { steps, outcomes, thread, inbox, counts: ShardCounts::default() };
        shard.outcomes.recv()??;
        Ok(shard)
    }

    /// Runs one iteration. Returns `None` if the shard had no events.
    pub(super) fn step(&mut self, step: Step) -> Result<Option<Departures>, Failure> {
        // No other shard runs meanwhile, so the channel can only become shorter.
        let (waiting, is_counted) = (self.inbox.len(), step.is_counted);
        self.steps.send(Some(step)).map_err(|_| "a shard's thread has ended")?;
        let (departures, counts) = self.outcomes.recv()??;
        self.counts.event_loop = counts;
        if is_counted {
            self.counts.messages += waiting.saturating_sub(self.inbox.len()) as u64;
        }
        Ok(departures)
    }

    pub(super) fn counts(&self) -> ShardCounts {
        self.counts
    }
}

impl Drop for ShardThread {
    /// Waits until the shard has dropped its logs, so that their directory can be removed.
    fn drop(&mut self) {
        // Sending fails only if the thread has already ended, and then it has reported why.
        let _ = self.steps.send(None);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
