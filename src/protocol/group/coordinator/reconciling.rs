//! Groups without rounds, as a coordinator keeps them: what [`reconcile`] decides is stored before
//! anybody is told of it.
//!
//! Source: spec/rebalancing.md 8.

use super::group::{Group, Scope};
use super::message::{
    Answer, ClientIdentity, Description, MemberDescription, MemberIdentity, Reconcile,
};
use super::offsets::Appending;
use super::record::{Change, Record};
use crate::protocol::group::{Generation, MemberId, reconcile};
use crate::protocol::partition::RequestId;
use crate::types::{ErrorCode, MonotonicTime};

/// The kind of group that it is to Kafka's tools.
pub(super) const RECONCILED_TYPE: &str = "consumer";

/// See the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Reconciling {
    pub(super) group: reconcile::Group,
    /// So many of its changes are committed.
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

    /// Everything up to `changes` is committed.
    pub(super) fn stored(&mut self, changes: u64) {
        self.stored = self.stored.max(changes);
    }

    /// Removes who is silent or does not give up.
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

    /// What each member has is told by ConsumerGroupDescribe alone, which nobody serves here.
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

    /// Whether it never had members.
    pub(super) fn is_void(&self) -> bool {
        self.group.epoch() == 0
    }

    pub(super) fn has_members(&self) -> bool {
        self.group.members().len() > 0
    }

    fn heartbeat(
        &mut self,
        at: &Scope<'_>,
        asked: &Reconcile,
        subscription: Option<reconcile::Subscription>,
    ) -> Result<reconcile::Told, ErrorCode> {
        let (group, beat) = (&mut self.group, &asked.heartbeat);
        let is_new = beat.epoch == reconcile::JOINS && group.state(&beat.member).is_none();
        let instance = subscription.as_ref().and_then(|it| group.instance(it.instance.as_ref()?));
        if is_new && instance.is_none() && group.members().len() >= at.settings.size_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if let (Some(update), Some(topics)) = (subscription, at.topics) {
            return group.subscribed_heartbeat(at.now, beat, update, topics);
        }
        if let Some(partitions) = &asked.partitions {
            group.set_partitions(partitions);
        }
        group.heartbeat(at.now, beat)
    }
}

/// ConsumerGroupHeartbeat.
pub(super) fn take(
    group: &mut Group,
    at: &mut Scope<'_>,
    request: RequestId,
    asked: &Reconcile,
    subscription: Option<reconcile::Subscription>,
) {
    let has_rounds = !group.members.is_empty() || !group.pending.is_empty();
    let told = match has_rounds {
        true => Err(ErrorCode::GroupIdNotFound),
        false => group.reconciling.heartbeat(at, asked, subscription),
    };
    if let Some(deadline) = group.reconciling.deadline() {
        group.wake_at(deadline);
    }
    let Reconciling { group: reconciled, stored } = &group.reconciling;
    let changes = reconciled.changes();
    match told {
        Ok(told) if changes > *stored => {
            // Also if all of it is being appended already: that may come to nothing.
            let change = Change::Reconciled(Some(reconciled.to_stored()));
            let append = at.append(vec![Record { group: group.name.clone(), change }]);
            group.appending.insert(append, Appending::Reconciled { request, told, changes });
        }
        told => at.answer(request, Answer::Reconcile(told)),
    }
}
