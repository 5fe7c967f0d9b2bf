//! The end of a shard: asked to stop, it closes its logs once the disk owes nothing; shard 0 waits
//! for the others and then marks the broker's end as a clean one.

use super::env::ShardEnv;
use super::message::{Message, ShardId};
use super::replicas::Replicas;
use super::shard::{Context, Shard};
use crate::protocol::broker::VouchedLog;

/// See the module.
#[derive(Default)]
pub(super) struct Stopping {
    state: State,
    /// What is vouched for of the logs that were closed: this shard's; shard 0 has the others' too.
    closed_logs: Vec<VouchedLog>,
    /// Other shards whose logs are closed: some are before this one's.
    stopped_others: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Running,
    /// Asked to close; the disk still owes something.
    Draining,
    /// Shard 0 has closed its logs and waits for the others.
    Closing,
    Finished,
}

impl Stopping {
    /// Shard 0: the controller lets this broker go. The others: shard 0 says so. Logs are closed
    /// before the clean mark is written.
    pub(super) fn begin(&mut self, shard: &mut Shard) {
        if self.state == State::Running {
            if shard.is_first() {
                shard.post_others(|| Message::Stop);
            }
            self.state = State::Draining;
        }
    }

    /// Its logs are closed, and vouched for: whatever comes, none is opened again.
    pub(super) fn has_closed(&self) -> bool {
        matches!(self.state, State::Closing | State::Finished)
    }

    pub(super) fn is_draining(&self) -> bool {
        self.state == State::Draining
    }

    pub(super) fn is_finished(&self) -> bool {
        self.state == State::Finished
    }

    pub(super) fn close_when_quiet<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
    ) {
        if self.state != State::Draining || !replicas.is_quiet() {
            return;
        }
        let closed = replicas.close(cx);
        self.closed_logs.extend(closed);
        if cx.shard.failure.is_some() {
            // Shard 0 waits for this shard's word in vain, or ends itself: nothing is marked clean.
            return;
        }
        if cx.shard.is_first() {
            self.state = State::Closing;
            self.finish_if_closed(cx);
        } else {
            self.state = State::Finished;
            let logs = std::mem::take(&mut self.closed_logs);
            cx.shard.post(ShardId::FIRST, Message::Stopped(logs));
        }
    }

    /// Shard 0: another shard's logs are closed.
    pub(super) fn other_stopped<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        logs: Vec<VouchedLog>,
    ) {
        self.closed_logs.extend(logs);
        self.stopped_others += 1;
        self.finish_if_closed(cx);
    }

    fn finish_if_closed<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let others = cx.shard.config.shards - 1;
        if self.state != State::Closing || self.stopped_others < others {
            return;
        }
        self.state = State::Finished;
        if let Some(epoch) = cx.shard.epoch
            && let Err(error) = cx.env.mark_clean(epoch, &self.closed_logs)
        {
            cx.shard.fail(error);
        }
    }
}
