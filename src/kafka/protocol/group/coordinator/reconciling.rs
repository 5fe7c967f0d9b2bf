//! KIP-848 groups in the coordinator: a change made by [`reconcile`] is committed to the log before
//! any member sees it.
//!
//! Source: spec/rebalancing.md 8.

use super::group::{Group, Scope};
use super::message::{
    Answer, ClientIdentity, Description, MemberDescription, MemberIdentity, Reconcile,
};
use super::offsets::Appending;
use super::record::{Change, Record};
use crate::kafka::protocol::group::{Generation, MemberId, reconcile};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The protocol type reported for KIP-848 groups.
pub(super) const RECONCILED_TYPE: &str = "consumer";

/// A KIP-848 group, and how many of its changes are committed to the log.
#[derive(Clone, Debug, Default)]
pub(super) struct Reconciling {
    pub(super) group: reconcile::Group,
    /// The group's change counter as of the last committed append.
    stored: u64,
}

impl Reconciling {
    pub(super) fn loaded(
        now: MonotonicTime,
        stored: Option<reconcile::StoredGroup>,
    ) -> Reconciling {
        let group = stored.map(|stored| reconcile::Group::loaded(now, stored));
        Reconciling { group: group.unwrap_or_default(), stored: 0 }
    }

    /// Records that the offsets topic has committed the group's state up to the value `changes` of
    /// the group's change counter.
    pub(super) fn stored(&mut self, changes: u64) {
        self.stored = self.stored.max(changes);
    }

    /// Removes members whose session or rebalance timeout has expired.
    pub(super) fn expire(&mut self, now: MonotonicTime) {
        while self.group.expire(now).is_some() {}
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.group.deadline()
    }

    pub(super) fn commit(
        &mut self,
        now: MonotonicTime,
        member: &MemberId,
        epoch: Generation,
    ) -> Result<(), ErrorCode> {
        self.group.commit(now, member, epoch.0)
    }

    pub(super) fn state(&self) -> &'static str {
        let is_stable = |id| self.group.state(id) == Some(reconcile::State::Stable);
        if self.group.members().all(is_stable) { "Stable" } else { "Reconciling" }
    }

    /// Describes the group for DescribeGroups. Assignments are omitted: only ConsumerGroupDescribe
    /// reports them, and it is not implemented.
    pub(super) fn describe(&self) -> Description {
        let member = |id: &MemberId| MemberDescription {
            identity: MemberIdentity { member: id.clone(), instance: None },
            client: ClientIdentity::default(),
            subscription: Default::default(),
            assignment: Default::default(),
        };
        Description {
            state: self.state(),
            protocol_type: RECONCILED_TYPE.to_owned(),
            protocol: String::new(),
            members: self.group.members().map(member).collect(),
        }
    }

    /// Returns whether the group has never had members.
    pub(super) fn is_unused(&self) -> bool {
        self.group.epoch() == 0
    }

    pub(super) fn has_members(&self) -> bool {
        self.group.members().len() > 0
    }

    fn heartbeat(
        &mut self,
        cx: &Scope<'_>,
        body: &Reconcile,
        subscription: Option<reconcile::Subscription>,
    ) -> Result<reconcile::HeartbeatResult, ErrorCode> {
        let (group, beat) = (&mut self.group, &body.heartbeat);
        let is_new = beat.epoch == reconcile::JOINS && group.state(&beat.member).is_none();
        let instance =
            subscription.as_ref().and_then(|update| group.instance(update.instance.as_ref()?));
        if is_new && instance.is_none() && group.members().len() >= cx.settings.size_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if let (Some(update), Some(topics)) = (subscription, cx.topics) {
            return group.subscribed_heartbeat(cx.now, beat, update, topics);
        }
        if let Some(partitions) = &body.partitions {
            group.set_partitions(partitions);
        }
        group.heartbeat(cx.now, beat)
    }
}

/// Handles ConsumerGroupHeartbeat.
pub(super) fn handle(
    group: &mut Group,
    cx: &mut Scope<'_>,
    request: RequestId,
    body: &Reconcile,
    subscription: Option<reconcile::Subscription>,
) {
    let is_classic = !group.members.is_empty() || !group.pending.is_empty();
    let response = match is_classic {
        true => Err(ErrorCode::GroupIdNotFound),
        false => group.reconciling.heartbeat(cx, body, subscription),
    };
    if let Some(deadline) = group.reconciling.deadline() {
        group.wake_at(deadline);
    }
    let Reconciling { group: reconciled, stored } = &group.reconciling;
    let changes = reconciled.changes();
    match response {
        Ok(response) if changes > *stored => {
            // Append the group's state even if an append of that state is already in flight,
            // because that one may fail.
            let change = Change::Reconciled(Some(reconciled.to_stored()));
            let append = cx.append(vec![Record { group: group.name.clone(), change }]);
            group.appending.insert(append, Appending::Reconciled { request, response, changes });
        }
        response => cx.respond(request, Answer::Reconcile(response)),
    }
}
