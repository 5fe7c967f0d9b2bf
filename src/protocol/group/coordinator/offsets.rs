//! Committed offsets, and what becomes of appends. Nothing that is being appended is visible: what a
//! record says holds once it is committed, as it does for the next coordinator, which reads it.
//!
//! Source: spec/rebalancing.md 3.2, rules 7 and 11.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::group::{Group, Scope, State};
use super::message::{Answer, AppendId, ByPartition, CommitOffsets, TopicsOf};
use super::reconciling::{RECONCILED_TYPE, Reconciling};
use super::record::{Change, CommittedOffset, Record};
use super::sync::append_error;
use crate::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::protocol::partition::RequestId;
use crate::types::ErrorCode;

/// `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

/// What an append in flight is for.
#[derive(Clone, Debug)]
pub(super) enum Appending {
    /// A generation without members, or tombstones for a deleted topic: nobody waits for it.
    Emptied,
    /// The members, with these assignments.
    Assignments(BTreeMap<MemberId, Bytes>),
    /// Offsets; with what is refused already.
    Offsets {
        request: RequestId,
        offsets: Vec<(GroupPartition, CommittedOffset)>,
        errors: ByPartition,
    },
    /// A group without rounds as of so many changes; what is told then.
    Reconciled { request: RequestId, told: reconcile::Told, changes: u64 },
    /// Tombstones of offsets.
    DeletedOffsets { request: RequestId, partitions: Vec<GroupPartition>, errors: ByPartition },
    /// Tombstones of everything.
    Deleted { request: RequestId, partitions: Vec<GroupPartition> },
}

impl Appending {
    /// Tells whoever waits that it is not to be.
    pub(super) fn refuse(self, at: &mut Scope<'_>, error: ErrorCode) {
        let (request, answer) = match self {
            Appending::Emptied | Appending::Assignments(_) => return,
            Appending::Offsets { request, mut errors, .. } => {
                let pending = errors.iter_mut().filter(|(_, known)| *known == ErrorCode::None);
                pending.for_each(|(_, known)| *known = error);
                (request, Answer::Commit(errors))
            }
            Appending::Reconciled { request, .. } => (request, Answer::Reconcile(Err(error))),
            Appending::DeletedOffsets { request, .. } => {
                (request, Answer::DeleteOffsets(Err(error)))
            }
            Appending::Deleted { request, .. } => (request, Answer::Delete(error)),
        };
        at.answer(request, answer);
    }
}

/// The offsets that are committed.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets(pub(super) BTreeMap<GroupPartition, CommittedOffset>);

impl Offsets {
    /// Those of these partitions, or all there are.
    pub(super) fn find(
        &self,
        partitions: Option<Vec<GroupPartition>>,
    ) -> Vec<(GroupPartition, Option<CommittedOffset>)> {
        let Some(partitions) = partitions else {
            let all = self.0.iter();
            return all.map(|(name, offset)| (name.clone(), Some(offset.clone()))).collect();
        };
        let found = partitions.into_iter().map(|partition| {
            let offset = self.0.get(&partition).cloned();
            (partition, offset)
        });
        found.collect()
    }

    fn forget(&mut self, partitions: &[GroupPartition]) {
        for partition in partitions {
            self.0.remove(partition);
        }
    }
}

pub(super) fn tombstones(group: &str, partitions: &[GroupPartition]) -> Vec<Record> {
    partitions.iter().map(|partition| offset_record(group, partition, None)).collect()
}

fn offset_record(
    group: &str,
    partition: &GroupPartition,
    offset: Option<CommittedOffset>,
) -> Record {
    Record { group: group.to_owned(), change: Change::Offset(partition.clone(), offset) }
}

impl Group {
    pub(super) fn commit(&mut self, at: &mut Scope<'_>, request: RequestId, commit: CommitOffsets) {
        if let Err(error) = self.may_commit(at, &commit) {
            let refused = super::message::Request::Commit(commit).refused(error);
            return at.answer(request, refused);
        }
        let error_of = |partition: &GroupPartition, committed: &CommittedOffset| {
            if !at.exists(partition) {
                ErrorCode::UnknownTopicOrPartition
            } else if committed.metadata.len() > METADATA_BYTES_MAX {
                ErrorCode::OffsetMetadataTooLarge
            } else {
                ErrorCode::None
            }
        };
        let errors: ByPartition = commit
            .offsets
            .iter()
            .map(|(partition, committed)| (partition.clone(), error_of(partition, committed)))
            .collect();
        let mut offsets = commit.offsets;
        offsets.retain(|(partition, committed)| error_of(partition, committed) == ErrorCode::None);
        if offsets.is_empty() {
            return at.answer(request, Answer::Commit(errors));
        }
        let record = |(partition, committed): &(GroupPartition, CommittedOffset)| {
            offset_record(&self.name, partition, Some(committed.clone()))
        };
        let append = at.append(offsets.iter().map(record).collect());
        self.appending.insert(append, Appending::Offsets { request, offsets, errors });
    }

    /// A client without a group may commit for one that has no members.
    fn may_commit(&mut self, at: &Scope<'_>, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let identity = &commit.identity;
        if self.reconciling.has_members() {
            return self.reconciling.commit(at.now, &identity.member, commit.generation);
        }
        if commit.generation.0 < 0 && self.members.is_empty() {
            return Ok(());
        }
        self.current_member(identity, commit.generation)?.restart_session(at.now);
        match self.state {
            State::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        at: &mut Scope<'_>,
        request: RequestId,
        mut partitions: Vec<GroupPartition>,
        topics_of: Option<TopicsOf>,
    ) {
        let topics_of = topics_of.filter(|_| self.protocol_type == RECONCILED_TYPE);
        if !self.members.is_empty() && topics_of.is_none() {
            return at.answer(request, Answer::DeleteOffsets(Err(ErrorCode::NonEmptyGroup)));
        }
        let subscriptions = self.members.iter().flat_map(|member| &member.protocols);
        // A subscription that cannot be read may name any topic.
        let subscribed: Option<Vec<_>> = subscriptions.map(|(_, it)| topics_of?(it)).collect();
        let subscribed = subscribed.map(|topics| BTreeSet::from_iter(topics.concat()));
        let error_of = |partition: &GroupPartition| {
            let is_read = subscribed.as_ref().is_none_or(|all| all.contains(&partition.topic))
                || self.reconciling.group.subscribes_to(&partition.topic);
            match (at.exists(partition), is_read) {
                (false, _) => ErrorCode::UnknownTopicOrPartition,
                (true, true) => ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
                (true, false) => ErrorCode::None,
            }
        };
        let errors = partitions.iter().map(|it| (it.clone(), error_of(it))).collect();
        partitions.retain(|partition| error_of(partition) == ErrorCode::None);
        if partitions.is_empty() {
            return at.answer(request, Answer::DeleteOffsets(Ok(errors)));
        }
        let append = at.append(tombstones(&self.name, &partitions));
        self.appending.insert(append, Appending::DeletedOffsets { request, partitions, errors });
    }

    pub(super) fn delete(&mut self, at: &mut Scope<'_>, request: RequestId) {
        if !self.members.is_empty() || self.reconciling.has_members() {
            return at.answer(request, Answer::Delete(ErrorCode::NonEmptyGroup));
        }
        let partitions: Vec<GroupPartition> = self.offsets.0.keys().cloned().collect();
        let mut records = tombstones(&self.name, &partitions);
        records.push(Record { group: self.name.clone(), change: Change::Members(None) });
        if !self.reconciling.is_void() {
            records.push(Record { group: self.name.clone(), change: Change::Reconciled(None) });
        }
        let append = at.append(records);
        self.appending.insert(append, Appending::Deleted { request, partitions });
    }

    /// What became of an append.
    pub(super) fn appended(
        &mut self,
        at: &mut Scope<'_>,
        append: AppendId,
        result: Result<(), ErrorCode>,
    ) {
        match (self.appending.remove(&append), result) {
            (Some(Appending::Assignments(assignments)), result) => {
                if self.storing == Some(append) {
                    self.stored(at, assignments, result);
                }
            }
            (Some(appending), Ok(())) => self.committed(at, appending),
            (Some(appending), Err(ErrorCode::MessageTooLarge)) => {
                appending.refuse(at, ErrorCode::InvalidCommitOffsetSize);
            }
            (Some(appending), Err(error)) => appending.refuse(at, append_error(error)),
            (None, _) => {}
        }
    }

    fn committed(&mut self, at: &mut Scope<'_>, appending: Appending) {
        match appending {
            Appending::Emptied | Appending::Assignments(_) => {}
            Appending::Offsets { request, offsets, errors } => {
                self.offsets.0.extend(offsets);
                at.answer(request, Answer::Commit(errors));
            }
            Appending::Reconciled { request, told, changes } => {
                self.reconciling.stored(changes);
                at.answer(request, Answer::Reconcile(Ok(told)));
            }
            Appending::DeletedOffsets { request, partitions, errors } => {
                self.offsets.forget(&partitions);
                at.answer(request, Answer::DeleteOffsets(Ok(errors)));
            }
            Appending::Deleted { request, partitions } => {
                self.offsets.forget(&partitions);
                if self.state == State::Empty && !self.reconciling.has_members() {
                    // Nothing of it is in the log any more.
                    self.generation = Generation(0);
                    self.reconciling = Reconciling::default();
                }
                at.answer(request, Answer::Delete(ErrorCode::None));
            }
        }
    }
}
