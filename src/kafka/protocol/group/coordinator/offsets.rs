//! Committed offsets, and the completion of appends to the offsets topic.
//!
//! An offset commit, or a deletion that a client requests, takes effect only once its record is
//! committed, so this coordinator and the next see the same state. Source: spec/rebalancing.md 3.2,
//! rules 7 and 11.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::group::{Group, Scope, State};
use super::message::{Answer, AppendId, ByPartition, CommitOffsets, TopicsOf};
use super::reconciling::{RECONCILED_TYPE, Reconciling};
use super::record::{Change, CommittedOffset, Record, StoredOffset};
use super::sync::append_error;
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId, reconcile};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::ErrorCode;

/// The maximum size of the metadata in an offset commit, in bytes (Kafka's
/// `offset.metadata.max.bytes`).
const METADATA_BYTES_MAX: usize = 4_096;

/// The purpose of an in-flight append.
#[derive(Clone, Debug)]
pub(super) enum Appending {
    /// The record of a group that has become empty, or tombstones for a deleted topic. No request
    /// waits for this append.
    Emptied,
    /// The group's metadata with these assignments.
    Assignments(BTreeMap<MemberId, Bytes>),
    /// An offset commit. `errors` includes the partitions already rejected.
    Offsets {
        request: RequestId,
        offsets: Vec<(GroupPartition, CommittedOffset)>,
        errors: ByPartition,
    },
    /// The state of a KIP-848 group when its change counter was `changes`, and the response to send
    /// once that state is committed.
    Reconciled { request: RequestId, response: reconcile::HeartbeatResult, changes: u64 },
    /// Tombstones for OffsetDelete.
    DeletedOffsets { request: RequestId, partitions: Vec<GroupPartition>, errors: ByPartition },
    /// Tombstones for the whole group.
    Deleted { request: RequestId, partitions: Vec<GroupPartition> },
}

impl Appending {
    /// Fails the request that waits for this append, if any.
    pub(super) fn refuse(self, cx: &mut Scope<'_>, error: ErrorCode) {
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
        cx.respond(request, answer);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Offsets(pub(super) BTreeMap<GroupPartition, CommittedOffset>);

impl Offsets {
    /// Returns the offsets of `partitions`, or all offsets if `None`.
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

fn offset_record(group: &str, partition: &GroupPartition, offset: Option<StoredOffset>) -> Record {
    Record { group: group.to_owned(), change: Change::Offset(partition.clone(), offset) }
}

impl Group {
    pub(super) fn commit(&mut self, cx: &mut Scope<'_>, request: RequestId, commit: CommitOffsets) {
        if let Err(error) = self.may_commit(cx, &commit) {
            let refused = super::message::Request::Commit(commit).refused(error);
            return cx.respond(request, refused);
        }
        let error_of = |partition: &GroupPartition, committed: &CommittedOffset| {
            if !cx.exists(partition) {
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
            return cx.respond(request, Answer::Commit(errors));
        }
        let record = |(partition, committed): &(GroupPartition, CommittedOffset)| {
            let topic_id = cx.topics.and_then(|topics| topics.id(&partition.topic));
            let offset = StoredOffset { committed: committed.clone(), topic_id };
            offset_record(&self.name, partition, Some(offset))
        };
        let append = cx.append(offsets.iter().map(record).collect());
        self.appending.insert(append, Appending::Offsets { request, offsets, errors });
    }

    /// Validates the committing member. A standalone consumer may commit to an empty group.
    fn may_commit(&mut self, cx: &Scope<'_>, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let identity = &commit.identity;
        if self.reconciling.has_members() {
            return self.reconciling.commit(cx.now, &identity.member, commit.generation);
        }
        if commit.generation.0 < 0 && self.members.is_empty() {
            return Ok(());
        }
        self.current_member(identity, commit.generation)?.restart_session(cx.now);
        match self.state {
            State::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        cx: &mut Scope<'_>,
        request: RequestId,
        mut partitions: Vec<GroupPartition>,
        topics_of: Option<TopicsOf>,
    ) {
        let topics_of = topics_of.filter(|_| self.protocol_type == RECONCILED_TYPE);
        if !self.members.is_empty() && topics_of.is_none() {
            return cx.respond(request, Answer::DeleteOffsets(Err(ErrorCode::NonEmptyGroup)));
        }
        let subscriptions = self.members.iter().flat_map(|member| &member.protocols);
        // `None` if any member's subscription cannot be decoded. Every topic then counts as
        // subscribed, so no offset is deleted.
        let subscribed: Option<Vec<_>> =
            subscriptions.map(|(_, bytes)| topics_of?(bytes)).collect();
        let subscribed =
            subscribed.map(|topics| topics.concat().into_iter().collect::<BTreeSet<_>>());
        let error_of = |partition: &GroupPartition| {
            let is_read = subscribed.as_ref().is_none_or(|all| all.contains(&partition.topic))
                || self.reconciling.group.subscribes_to(&partition.topic);
            match (cx.exists(partition), is_read) {
                (false, _) => ErrorCode::UnknownTopicOrPartition,
                (true, true) => ErrorCode::GroupSubscribedToTopic,
                (true, false) => ErrorCode::None,
            }
        };
        let errors =
            partitions.iter().map(|partition| (partition.clone(), error_of(partition))).collect();
        partitions.retain(|partition| error_of(partition) == ErrorCode::None);
        if partitions.is_empty() {
            return cx.respond(request, Answer::DeleteOffsets(Ok(errors)));
        }
        let append = cx.append(tombstones(&self.name, &partitions));
        self.appending.insert(append, Appending::DeletedOffsets { request, partitions, errors });
    }

    pub(super) fn delete(&mut self, cx: &mut Scope<'_>, request: RequestId) {
        if !self.members.is_empty() || self.reconciling.has_members() {
            return cx.respond(request, Answer::Delete(ErrorCode::NonEmptyGroup));
        }
        let partitions: Vec<GroupPartition> = self.offsets.0.keys().cloned().collect();
        let mut records = tombstones(&self.name, &partitions);
        records.push(Record { group: self.name.clone(), change: Change::Members(None) });
        if !self.reconciling.is_unused() {
            records.push(Record { group: self.name.clone(), change: Change::Reconciled(None) });
        }
        let append = cx.append(records);
        self.appending.insert(append, Appending::Deleted { request, partitions });
    }

    /// Handles the result of an append.
    pub(super) fn appended(
        &mut self,
        cx: &mut Scope<'_>,
        append: AppendId,
        result: Result<(), ErrorCode>,
    ) {
        match (self.appending.remove(&append), result) {
            (Some(Appending::Assignments(assignments)), result) => {
                if self.storing == Some(append) {
                    self.stored(cx, assignments, result);
                }
            }
            (Some(appending), Ok(())) => self.committed(cx, appending),
            (Some(appending), Err(ErrorCode::MessageTooLarge)) => {
                appending.refuse(cx, ErrorCode::InvalidCommitOffsetSize);
            }
            (Some(appending), Err(error)) => appending.refuse(cx, append_error(error)),
            (None, _) => {}
        }
    }

    fn committed(&mut self, cx: &mut Scope<'_>, appending: Appending) {
        match appending {
            Appending::Emptied | Appending::Assignments(_) => {}
            Appending::Offsets { request, offsets, errors } => {
                self.offsets.0.extend(offsets);
                cx.respond(request, Answer::Commit(errors));
            }
            Appending::Reconciled { request, response, changes } => {
                self.reconciling.stored(changes);
                cx.respond(request, Answer::Reconcile(Ok(response)));
            }
            Appending::DeletedOffsets { request, partitions, errors } => {
                self.offsets.forget(&partitions);
                cx.respond(request, Answer::DeleteOffsets(Ok(errors)));
            }
            Appending::Deleted { request, partitions } => {
                self.offsets.forget(&partitions);
                if self.state == State::Empty && !self.reconciling.has_members() {
                    // The tombstones for all of the group's records are committed, so reset the
                    // group to its initial state.
                    self.generation = Generation(0);
                    self.reconciling = Reconciling::default();
                }
                cx.respond(request, Answer::Delete(ErrorCode::None));
            }
        }
    }
}
