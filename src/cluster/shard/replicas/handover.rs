//! Lets a leader that can no longer serve its partition find an in-sync replica to hand it over to.
//! The rules are in `protocol::broker::Handovers`.

use super::Replica;
use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::message::Message;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::broker::{FollowerReport, Unable};
use crate::kafka::protocol::partition::Fetcher;
use crate::kafka::types::MonotonicTime;

impl<L: Log> Replica<L> {
    /// Begins a search for an in-sync replica to hand leadership to, if this replica leads and no
    /// search is under way. `unable` says whether this replica cannot append or cannot read.
    #[cold]
    pub(in crate::cluster::shard) fn seek_successor<P: ShardEnv>(
        &self,
        cx: &mut Context<'_, P>,
        unable: Unable,
    ) {
        let (now, end) = (cx.read_clock(), self.machine.log_end_offset());
        let Some(partition) = cx.shard.metadata.partition(self.id) else { return };
        if !cx.shard.handovers.begin(now, (self.id, partition), unable, end) {
            return;
        }
        cx.env.log(format_args!(
            "{}: keeps leading until an in-sync replica shows that it is alive and holds all \
             records below offset {end}",
            self.log.name()
        ));
        // Answer the fetches that are waiting for records. A fetch session's read otherwise keeps
        // waiting across requests, and this leader would not see the followers' next fetches, which
        // show that they are alive.
        for request in self.machine.waiting_fetches() {
            cx.shard.post(cx.shard.id, Message::Finish(request.into()));
        }
    }

    /// Asks the controller to move leadership to the follower that sent a fetch, if that follower
    /// is in sync and has shown that it is alive and holds the required records.
    #[cold]
    pub(super) fn consider_successor(
        &self,
        shard: &mut Shard,
        fetcher: Fetcher,
        received: MonotonicTime,
    ) {
        let Fetcher::Follower { id: follower, epoch, .. } = fetcher else { return };
        let acknowledged = self.machine.acknowledged_by(follower);
        let report = FollowerReport { follower, epoch, acknowledged, received };
        if let Some(partition) = shard.metadata.partition(self.id)
            && let Some(offer) = shard.handovers.fetched((self.id, partition), report)
        {
            shard.notify(self.id, offer);
        }
    }
}
