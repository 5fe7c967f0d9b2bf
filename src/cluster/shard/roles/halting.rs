//! Halts a broker that has no metadata that it may act on. A halted broker stays up, takes no
//! roles, and closes the connections of clients, which then try another broker.
//!
//! A halt that begins before the broker has registered ends when it registers. A later halt is
//! permanent, because it means that the logs have turned out to be ahead of the metadata.

use std::fmt;

use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::message::Message;
use crate::cluster::shard::state::{Context, Shard};
use crate::cluster::shard::{Host, cx, metadata_copy};
use crate::kafka::protocol::broker::may_take_roles;
use crate::kafka::types::{BrokerEpoch, TopicPartition};
use crate::runtime::engine::{ConnectionId, Io};

/// The broker epoch that, in [`Message::Registered`], tells a shard to halt.
pub(in crate::cluster::shard) const NO_EPOCH: BrokerEpoch = BrokerEpoch(-1);
pub(in crate::cluster::shard) const RESTORE_MANUAL: &str =
    "see docs/reference/operations.md, Restoring the controllers";

/// Makes all shards stop serving: they take no roles and close their clients' connections, but the
/// process stays up.
pub(in crate::cluster::shard) fn halt(shard: &mut Shard) {
    shard.is_halted = true;
    shard.remote_mail.retain(|(_, message)| !matches!(message, Message::Metadata(_)));
    shard.post_all(|| Message::Registered(NO_EPOCH));
}

/// Logs that the data directory is ahead of the controllers' metadata, and halts the broker.
/// `evidence` begins the log line and says how that is known.
pub(in crate::cluster::shard) fn halt_outdated<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    evidence: fmt::Arguments<'_>,
) {
    cx.env.log(format_args!(
        "controllers: {evidence} their metadata is older than this data directory: they were \
         restored from a backup, or lost their data. The broker keeps its logs, and serves nothing \
         while {} exists. Give the controllers their latest data, or start them on that file; \
         {RESTORE_MANUAL}",
        cx.shard.config.data_dir.join(metadata_copy::OUTDATED_FILE).display(),
    ));
    halt(cx.shard);
}

/// Halts the broker, so that it serves nothing, if `log` has a later leader epoch than the metadata
/// gives its partition. That shows that the controllers' metadata is older than the log.
pub(super) fn halt_if_ahead<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    id: TopicPartition,
    log: &P::Log,
) {
    if let Some(&(written, _)) = log.contents().epochs.last()
        && cx.shard.metadata.partition(id).is_some_and(|partition| written > partition.leader_epoch)
        && may_take_roles(&cx.shard.metadata, cx.shard.config.node_id, cx.shard.epoch)
    {
        halt_outdated(cx, format_args!("leader epoch {written} in {} shows that", log.name()));
    }
}

impl<P: ShardEnv> Host<P> {
    pub(in crate::cluster::shard) fn on_halt(&mut self, io: &mut dyn Io) {
        self.shard.is_halted = true;
        let held = std::mem::take(&mut self.roles.held).into_keys();
        held.filter(|&connection| self.clients.owns(connection))
            .for_each(|connection| io.close(connection));
        if let Some(link) = self.link.as_mut().filter(|_| self.shard.epoch.is_some()) {
            link.abandon(cx!(self, io));
        }
    }

    /// Returns whether `connection` must be closed when a frame arrives on it. That is so for
    /// connections from clients and to partition leaders while the broker has halted for lack of
    /// metadata that it may act on.
    pub(in crate::cluster::shard) fn must_close(&self, connection: ConnectionId) -> bool {
        self.shard.is_halted
            && (self.clients.owns(connection) || self.following.leader_of(connection).is_some())
    }
}
