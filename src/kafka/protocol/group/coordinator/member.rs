//! One member of a group.

use std::time::Duration;

use bytes::Bytes;

use super::message::{ClientIdentity, Join, JoinedMember, MemberDescription, MemberIdentity};
use super::record::StoredMember;
use crate::kafka::protocol::group::MemberId;
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::MonotonicTime;

/// Kafka's join timeout for a new member, which cannot heartbeat yet.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A member's request that awaits its response. The member's session does not expire meanwhile,
/// unless the member is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parked {
    Join(RequestId),
    Sync(RequestId),
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) identity: MemberIdentity,
    pub(super) join_order: u64,
    client: ClientIdentity,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    pub(super) protocols: Vec<(String, Bytes)>,
    pub(super) assignment: Bytes,
    pub(super) parked: Option<Parked>,
    /// When the member's session expires.
    expires_at: MonotonicTime,
    /// Whether the member has never been part of a generation.
    pub(super) is_new_member: bool,
    /// Whether the member has sent SyncGroup in this generation.
    pub(super) has_synced: bool,
    pub(super) may_skip_assignment: bool,
}

impl Member {
    /// Creates a new member whose JoinGroup `request` is waiting for its response.
    pub(super) fn new(
        now: MonotonicTime,
        id: MemberId,
        join_order: u64,
        join: Join,
        request: RequestId,
    ) -> Member {
        Member {
            identity: MemberIdentity { member: id, instance: join.identity.instance },
            join_order,
            client: join.client,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: join.protocols,
            assignment: Bytes::new(),
            parked: Some(Parked::Join(request)),
            expires_at: now.plus(NEW_MEMBER_JOIN_TIMEOUT),
            is_new_member: true,
            has_synced: false,
            may_skip_assignment: join.may_skip_assignment,
        }
    }

    /// Creates a member restored from the log, with a new session.
    pub(super) fn stored(
        now: MonotonicTime,
        join_order: u64,
        protocol: &str,
        stored: StoredMember,
    ) -> Member {
        Member {
            expires_at: now.plus(stored.session_timeout),
            identity: stored.identity,
            join_order,
            client: stored.client,
            session_timeout: stored.session_timeout,
            rebalance_timeout: stored.rebalance_timeout,
            protocols: vec![(protocol.to_owned(), stored.subscription)],
            assignment: stored.assignment,
            parked: None,
            is_new_member: false,
            has_synced: true,
            may_skip_assignment: false,
        }
    }

    /// Updates the member's settings from a repeated JoinGroup.
    pub(super) fn update(&mut self, join: Join) {
        self.client = join.client;
        self.session_timeout = join.session_timeout;
        self.rebalance_timeout = join.rebalance_timeout;
        self.protocols = join.protocols;
        self.may_skip_assignment = join.may_skip_assignment;
    }

    pub(super) fn has_joined(&self) -> bool {
        matches!(self.parked, Some(Parked::Join(_)))
    }

    /// Restarts the session timeout, and returns when the session now expires.
    pub(super) fn restart_session(&mut self, now: MonotonicTime) -> MonotonicTime {
        self.expires_at = now.plus(self.session_timeout);
        self.expires_at
    }

    /// Returns when the member's session expires, or `None` while a member that is not new waits
    /// for a JoinGroup or SyncGroup response.
    pub(super) fn expires_at(&self) -> Option<MonotonicTime> {
        (self.parked.is_none() || self.is_new_member).then_some(self.expires_at)
    }

    pub(super) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| name == protocol)
    }

    /// Returns the member's subscription for `protocol`, which is empty if the member does not
    /// support that protocol.
    fn subscription(&self, protocol: Option<&str>) -> Bytes {
        let of = |wanted| self.protocols.iter().find(|(name, _)| name == wanted);
        protocol.and_then(of).map(|(_, subscription)| subscription.clone()).unwrap_or_default()
    }

    pub(super) fn joined(&self, protocol: &str) -> JoinedMember {
        JoinedMember {
            identity: self.identity.clone(),
            subscription: self.subscription(Some(protocol)),
        }
    }

    /// Describes the member for DescribeGroups. The subscription and assignment are empty if
    /// `protocol` is `None`.
    pub(super) fn describe(&self, protocol: Option<&str>) -> MemberDescription {
        MemberDescription {
            identity: self.identity.clone(),
            client: self.client.clone(),
            subscription: self.subscription(protocol),
            assignment: protocol.map(|_| self.assignment.clone()).unwrap_or_default(),
        }
    }

    pub(super) fn to_stored(&self, protocol: Option<&str>, assignment: Bytes) -> StoredMember {
        StoredMember {
            identity: self.identity.clone(),
            client: self.client.clone(),
            rebalance_timeout: self.rebalance_timeout,
            session_timeout: self.session_timeout,
            subscription: self.subscription(protocol),
            assignment,
        }
    }
}
