//! Logs failed disk reads. If a read found corruption or a media error, the broker notifies the
//! controller and rebuilds the log from the leader, once the ISR can do without this replica.
//! The rules are in `protocol::broker::DamagedLogs`.

use std::{fmt, io};

use bytes::{Bytes, BytesMut};

use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::replicas::{Replica, Replicas};
use crate::cluster::shard::state::Context;
use crate::cluster::storage::StorageError;
use crate::kafka::protocol::broker::Unable;
use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::partition::PartitionMetadata;
use crate::kafka::types::{Offset, TopicPartition};

/// Errors by which a device or a file system reports unreadable data.
const MEDIA_ERRORS: [i32; 4] = [libc::EIO, libc::ENODATA, libc::EBADMSG, libc::EUCLEAN];

impl<L: Log> Replica<L> {
    /// Pushes the batches of a completed disk read to `out`, and returns the offset after the last
    /// one. If the read failed, reports the failure and returns `None`.
    pub(in crate::cluster::shard) fn finish_read<P: ShardEnv>(
        &self,
        cx: &mut Context<'_, P>,
        read: &L::DiskRead,
        result: io::Result<BytesMut>,
        out: &mut Vec<Bytes>,
    ) -> Option<Offset> {
        let pushed_before = out.len();
        match result.map(|bytes| self.log.finish_read(read, bytes.freeze(), out)) {
            Ok(Ok(end)) => return Some(end),
            Ok(Err(error)) => {
                self.read_failed(cx, &error, matches!(error, StorageError::CorruptRead { .. }));
            }
            Err(error) => {
                let is_damage =
                    error.raw_os_error().is_some_and(|code| MEDIA_ERRORS.contains(&code));
                self.read_failed(cx, &error, is_damage);
            }
        }
        out.truncate(pushed_before);
        None
    }

    fn read_failed<P: ShardEnv>(
        &self,
        cx: &mut Context<'_, P>,
        error: &dyn fmt::Display,
        is_damage: bool,
    ) {
        if !is_damage {
            return cx.env.log(format_args!("{}: read: {error}", self.log.name()));
        }
        if cx.shard.damaged.found(self.id) {
            cx.env.log(format_args!(
                "{}: damaged: {error}; leadership moves to a replica with all records if there \
                 is one, and this log is rebuilt once min.insync.replicas other replicas (at \
                 least 2) are in sync",
                self.log.name()
            ));
        }
        self.seek_successor(cx, Unable::Read);
    }
}

/// Asks the controller to remove from their ISRs the replicas whose logs are damaged and that the
/// ISR can do without. A damaged leader first looks for another replica to take over its
/// leadership.
pub(super) fn send_notices<P: ShardEnv>(cx: &mut Context<'_, P>, replicas: &Replicas<P::Log>) {
    for id in cx.shard.damaged.spared(&cx.shard.metadata) {
        if let Some(leader) = replicas.find(id).filter(|replica| replica.machine.is_leader()) {
            leader.seek_successor(cx, Unable::Read);
        } else if let Some(partition) = cx.shard.metadata.partition(id) {
            let notice = Notice::Damage.at(partition.leader_epoch, partition.partition_epoch);
            cx.shard.notify(id, notice);
        }
    }
}

/// Returns the partition and its state if its log is damaged and may now be deleted, to be fetched
/// again from the leader.
pub(super) fn to_rebuild<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &Replicas<P::Log>,
    id: TopicPartition,
) -> Option<(TopicPartition, PartitionMetadata)> {
    let replica = replicas.get(replicas.slot(id)?)?;
    if !cx.shard.damaged.may_rebuild(&cx.shard.metadata, id, replica.machine.leader_epoch()) {
        return None;
    }
    cx.env.log(format_args!("{}: rebuilding the damaged log from the leader", replica.log.name()));
    Some((id, cx.shard.metadata.partition(id)?.to_partition_metadata()))
}
