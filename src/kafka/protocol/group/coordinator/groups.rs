//! The groups of one offsets-topic partition: loading, unloading and request routing.
//!
//! Source: spec/rebalancing.md 4.3.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::deleted_topics;
use super::group::{Group, Scope};
use super::message::{
    Answer, AppendId, Details, ListedGroup, Output, Request, STRING_BYTES_MAX, Settings,
};
use super::reconciling::RECONCILED_TYPE;
use super::record::{Change, CommittedOffset, Record, StoredGroup};
use crate::kafka::protocol::group::topics::Topics;
use crate::kafka::protocol::group::{GroupPartition, reconcile};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// An event for a [`Coordinator`].
#[derive(Clone, Debug)]
pub enum Input {
    /// This broker became the partition's leader and starts reading its log.
    BeginLoad,
    /// The next record of the log.
    Replay(Record),
    /// The whole log has been read and is committed.
    EndLoad,
    /// This broker is no longer the partition's leader.
    Unload,
    /// A request for the group that the string names.
    Ask(RequestId, String, Request),
    /// A ListGroups request.
    List(RequestId),
    /// The connection of this pending request has closed.
    Abandoned(RequestId),
    /// The result of an append.
    Appended(AppendId, Result<(), ErrorCode>),
    /// [`Coordinator::deadline`] has passed.
    Tick,
}

/// One group's state during replay.
#[derive(Clone, Debug, Default)]
pub(super) struct Replayed {
    pub(super) members: Option<StoredGroup>,
    pub(super) reconciled: Option<reconcile::StoredGroup>,
    pub(super) offsets: BTreeMap<GroupPartition, CommittedOffset>,
    /// The partitions of deleted topics whose committed offsets have no tombstone yet.
    pub(super) orphans: BTreeSet<GroupPartition>,
}

#[derive(Clone, Debug)]
enum Phase {
    Unloaded,
    Loading(BTreeMap<String, Replayed>),
    Serving,
}

/// The group coordinator for one partition of the offsets topic.
#[derive(Clone, Debug)]
pub struct Coordinator {
    settings: Settings,
    /// The cluster's topics. If `None`, the existence of topics is not checked.
    topics: Option<Arc<Topics>>,
    phase: Phase,
    groups: BTreeMap<String, Group>,
    /// The group id of each in-flight append.
    appending: BTreeMap<AppendId, String>,
    last_append: u64,
    /// No group's timer is due before this.
    wakes_at: Option<MonotonicTime>,
}

impl Coordinator {
    /// Creates a coordinator in the unloaded state.
    pub fn new(settings: Settings) -> Coordinator {
        Coordinator {
            settings,
            topics: None,
            phase: Phase::Unloaded,
            groups: BTreeMap::new(),
            appending: BTreeMap::new(),
            last_append: 0,
            wakes_at: None,
        }
    }

    /// Handles one input at `now` and appends the resulting actions to `out`, in order.
    pub fn step(&mut self, now: MonotonicTime, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::BeginLoad => self.phase = Phase::Loading(BTreeMap::new()),
            Input::Replay(record) => self.replay(record),
            Input::EndLoad => self.end_load(now, out),
            Input::Unload => self.unload(now, out),
            Input::Ask(request, group, body) => {
                self.ask(now, request, group, body, Details::default(), out)
            }
            Input::List(request) => out.push(Output::Answer(request, Answer::List(self.list()))),
            Input::Appended(append, result) => {
                let Some(group) = self.appending.remove(&append) else { return };
                self.with_group(now, group, out, |group, cx| group.appended(cx, append, result));
            }
            Input::Abandoned(request) => {
                self.with_all(now, out, |group, cx| group.abandoned(cx, request));
            }
            Input::Tick => {
                self.with_all(now, out, |group, cx| group.tick(cx));
                self.wakes_at = self.groups.values().filter_map(|group| group.wakes_at).min();
            }
        }
    }

    /// Returns when to send [`Input::Tick`].
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.wakes_at
    }

    /// Returns the groups by id; empty while loading.
    #[cfg(any(test, feature = "internals"))]
    pub fn groups(&self) -> impl Iterator<Item = (&str, &Group)> {
        self.groups.iter().map(|(name, group)| (name.as_str(), group))
    }

    /// Updates the cluster's topics, and drops the offsets and assignments of deleted ones.
    pub(crate) fn set_topics(
        &mut self,
        now: MonotonicTime,
        topics: &Arc<Topics>,
        out: &mut Vec<Output>,
    ) {
        let Some(before) = self.topics.replace(Arc::clone(topics)) else { return };
        let is_deleted = |name: &str| before.id(name) != topics.id(name);
        if let Phase::Loading(groups) = &mut self.phase {
            groups.values_mut().for_each(|group| deleted_topics::drop_replayed(group, is_deleted));
        }
        self.with_all(now, out, |group, cx| {
            deleted_topics::drop_offsets(group, cx, is_deleted);
            group.reconciling.group.follow_topics(topics, is_deleted);
        });
    }

    fn list(&self) -> Result<Vec<ListedGroup>, ErrorCode> {
        let listed = |(name, group): (&String, &Group)| {
            let is_reconciled = group.reconciling.has_members();
            let protocol_type = match is_reconciled {
                true => RECONCILED_TYPE,
                false => &group.protocol_type,
            };
            ListedGroup {
                group: name.clone(),
                protocol_type: protocol_type.to_owned(),
                state: group.state(),
                is_reconciled,
            }
        };
        match self.phase {
            Phase::Unloaded => Err(ErrorCode::NotCoordinator),
            Phase::Loading(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            Phase::Serving => Ok(self.groups.iter().map(listed).collect()),
        }
    }

    // --- loading ---------------------------------------------------------------------------------

    /// Applies the next record of the log while loading. Replaying has no outputs and needs no time.
    pub(crate) fn replay(&mut self, record: Record) {
        let Phase::Loading(groups) = &mut self.phase else { return };
        let group = groups.entry(record.group).or_default();
        match record.change {
            Change::Members(members) => group.members = members,
            Change::Reconciled(reconciled) => group.reconciled = reconciled,
            Change::Offset(partition, offset) => {
                let topic_id = offset.as_ref().and_then(|offset| offset.topic_id);
                let is_orphan = self.topics.as_ref().is_some_and(|topics| match topic_id {
                    Some(id) => topics.id(&partition.topic) != Some(id),
                    None => !topics.contains(&partition),
                });
                group.offsets.remove(&partition);
                group.orphans.remove(&partition);
                match offset {
                    Some(_) if is_orphan => group.orphans.extend([partition]),
                    Some(offset) => group.offsets.extend([(partition, offset.committed)]),
                    None => {}
                }
            }
        }
    }

    fn end_load(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let Phase::Loading(read) = std::mem::replace(&mut self.phase, Phase::Serving) else {
            return;
        };
        self.groups.clear();
        for (name, mut replayed) in read {
            let orphans = std::mem::take(&mut replayed.orphans);
            let subscriptions = replayed
                .reconciled
                .as_mut()
                .map(|stored| std::mem::take(&mut stored.subscriptions))
                .unwrap_or_default();
            self.groups.insert(name.clone(), Group::loaded(now, name.clone(), replayed));
            self.with_group(now, name, out, |group, cx| {
                if let Some(topics) = cx.topics {
                    group.reconciling.group.restore_subscriptions(&subscriptions, topics);
                }
                deleted_topics::append_tombstones(group, cx, orphans);
            });
        }
        self.wakes_at = self.groups.values().filter_map(|group| group.wakes_at).min();
    }

    fn unload(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.with_all(now, out, |group, cx| group.unload(cx));
        self.phase = Phase::Unloaded;
        self.groups.clear();
        self.appending.clear();
        self.wakes_at = None;
    }

    // --- requests --------------------------------------------------------------------------------

    /// Handles a request like [`Input::Ask`]. `details` adds what `body` has no field for,
    /// such as a KIP-848 member's subscription.
    pub(crate) fn ask(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        group: String,
        body: Request,
        details: Details,
        out: &mut Vec<Output>,
    ) {
        let answer = if group.is_empty() || group.len() > STRING_BYTES_MAX {
            body.refused(ErrorCode::InvalidGroupId)
        } else {
            match (&self.phase, body) {
                (Phase::Unloaded, body) => body.refused(ErrorCode::NotCoordinator),
                // Heartbeats succeed while the log is loading, because Kafka's clients would take
                // an error to mean that they are no longer members.
                (Phase::Loading(_), Request::Heartbeat { .. }) => {
                    Answer::Heartbeat { error: ErrorCode::None, is_joined: false }
                }
                (Phase::Loading(_), body) => body.refused(ErrorCode::CoordinatorLoadInProgress),
                (Phase::Serving, Request::Describe) if !self.groups.contains_key(&group) => {
                    Answer::Describe(Ok(None))
                }
                (Phase::Serving, body @ (Request::Delete | Request::DeleteOffsets(_)))
                    if !self.groups.contains_key(&group) =>
                {
                    body.refused(ErrorCode::GroupIdNotFound)
                }
                (Phase::Serving, Request::Join(join)) if !join.fits_a_record() => {
                    Request::Join(join).refused(ErrorCode::InvalidRequest)
                }
                (Phase::Serving, Request::Reconcile(body)) if !body.fits_a_record() => {
                    Request::Reconcile(body).refused(ErrorCode::InvalidRequest)
                }
                (Phase::Serving, body) => {
                    return self.with_group(now, group, out, |group, cx| {
                        group.handle(cx, request, body, details);
                    });
                }
            }
        };
        out.push(Output::Answer(request, answer));
    }

    /// Runs `act` on a group. The group is created on demand, and dropped again if it has no state.
    fn with_group(
        &mut self,
        now: MonotonicTime,
        name: String,
        out: &mut Vec<Output>,
        act: impl FnOnce(&mut Group, &mut Scope<'_>),
    ) {
        let before = self.last_append;
        let (settings, last_append) = (&self.settings, &mut self.last_append);
        let group = self.groups.entry(name.clone()).or_insert_with(|| Group::new(name.clone()));
        act(group, &mut Scope { now, settings, topics: self.topics.as_deref(), last_append, out });
        let wakes_at = group.wakes_at;
        self.wakes_at = self.wakes_at.into_iter().chain(wakes_at).min();
        if group.is_unused() {
            self.groups.remove(&name);
        }
        self.appending
            .extend((before + 1..=self.last_append).map(|id| (AppendId(id), name.clone())));
    }

    fn with_all(
        &mut self,
        now: MonotonicTime,
        out: &mut Vec<Output>,
        act: impl Fn(&mut Group, &mut Scope<'_>),
    ) {
        let names: Vec<String> = self.groups.keys().cloned().collect();
        for name in names {
            self.with_group(now, name, out, &act);
        }
    }
}
