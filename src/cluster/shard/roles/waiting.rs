//! Holds back work until a shard can do it: requests that arrive before the shard has caught up
//! with the metadata log, replicas whose directory is still being deleted, and replicas that could
//! not be opened.
//!
//! Like Kafka, a starting broker accepts connections but does not respond. With incomplete metadata
//! it would deny that topics exist, which clients treat as final.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use super::Roles;
use crate::cluster::shard::Host;
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::metadata::Touched;
use crate::kafka::types::{MonotonicTime, TopicPartition};
use crate::runtime::engine::{ConnectionId, Io};

/// The held request frames of each connection, with their arrival times.
pub(super) type HeldRequests = BTreeMap<ConnectionId, Vec<(Bytes, MonotonicTime)>>;

impl<P: ShardEnv> Host<P> {
    /// Lets replicas become leaders and followers before this broker's registration has been
    /// applied. This can lose data, and exists only so that the simulator can demonstrate the loss.
    pub(crate) fn take_roles_early(&mut self) {
        self.roles.has_roles = true;
    }

    /// Whether a frame on this connection is a client's request that has to wait, because the shard
    /// has not caught up with the metadata log or still holds earlier requests.
    pub(in crate::cluster::shard) fn must_hold(&self, connection: ConnectionId) -> bool {
        (!self.roles.has_roles || !self.roles.held.is_empty()) && self.clients.owns(connection)
    }

    pub(in crate::cluster::shard) fn hold(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        self.roles.held.retain(|&held, _| self.clients.owns(held));
        let frames = self.roles.held.entry(connection).or_default();
        frames.push((frame, received));
        // Reading pauses only at the second request. Until then the shard keeps reading, so that it
        // notices a client that gives up and disconnects.
        if frames.len() > 1 {
            io.pause_reading(connection, true);
        }
    }

    fn take_roles_of(&mut self, io: &mut dyn Io, partitions: BTreeSet<TopicPartition>) {
        let cx = &mut Context { io, shard: &mut self.shard, env: &mut self.env };
        self.roles.take_roles(cx, &mut self.replicas, Touched { partitions, ..Touched::default() });
        self.groups.follow_roles(cx, &self.replicas);
    }

    /// Tries again to open the partitions that a limit such as a full disk has kept closed, round
    /// robin, and stops at the first that fails again. The environment limits the rate of attempts.
    fn retry_unserved(&mut self, io: &mut dyn Io) {
        loop {
            let Roles { unserved, retried, .. } = &mut self.roles;
            let mut later = unserved.range((retried.map_or(Unbounded, Excluded), Unbounded));
            let Some(&id) = later.next().or(unserved.first()) else { return };
            unserved.remove(&id);
            *retried = Some(id);
            self.take_roles_of(io, BTreeSet::from([id]));
            if self.roles.unserved.contains(&id) {
                return;
            }
        }
    }

    /// Opens the partitions that were waiting for a directory to be deleted or for a resource
    /// limit, where that is now possible. Handles the held-back client requests once the shard has
    /// caught up with the metadata log.
    pub(in crate::cluster::shard) fn resume_waiting(&mut self, io: &mut dyn Io) {
        if !self.roles.postponed.is_empty() {
            let partitions = std::mem::take(&mut self.roles.postponed);
            self.take_roles_of(io, partitions);
        }
        if !self.roles.unserved.is_empty() {
            self.retry_unserved(io);
        }
        if !self.roles.has_roles || self.roles.held.is_empty() {
            return;
        }
        for (connection, frames) in std::mem::take(&mut self.roles.held) {
            if frames.len() > 1 && self.clients.owns(connection) {
                io.pause_reading(connection, false);
            }
            for (frame, received) in frames {
                if self.clients.owns(connection) {
                    self.frame(io, connection, frame, received);
                    self.deliver_messages(io);
                }
            }
        }
    }
}
