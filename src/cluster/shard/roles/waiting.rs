//! What waits for a shard's roles: requests that arrive before it has caught up with the metadata
//! log, replicas whose directory is still being deleted, and those that could not be opened.
//!
//! Like Kafka, a starting broker accepts connections but does not respond. From incomplete metadata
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

/// Each connection's frames, and when they arrived.
pub(super) type HeldRequests = BTreeMap<ConnectionId, Vec<(Bytes, MonotonicTime)>>;

impl<P: ShardEnv> Host<P> {
    /// Takes roles without waiting for this broker's registration. Unsafe for the data: the
    /// simulator uses it to show why.
    pub(crate) fn take_roles_early(&mut self) {
        self.roles.has_roles = true;
    }

    /// Whether a frame on this connection is a request that has to wait.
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
        // Reading on after the first request is how a client that gives up is noticed.
        if frames.len() > 1 {
            io.pause_reading(connection, true);
        }
    }

    fn take_roles_of(&mut self, io: &mut dyn Io, partitions: BTreeSet<TopicPartition>) {
        let cx = &mut Context { io, shard: &mut self.shard, env: &mut self.env };
        self.roles.take_roles(cx, &mut self.replicas, Touched { partitions, ..Touched::default() });
        self.groups.follow_roles(cx, &self.replicas);
    }

    /// Tries them in turn, up to the first that stays unserved. The environment paces the attempts.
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

    /// Continues with whatever need not wait any longer.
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
