//! All groups of one partition of the offsets topic, as long as this broker leads it.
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
use super::record::{Annotation, Change, CommittedOffset, Record, StoredGroup};
use crate::protocol::group::topics::Topics;
use crate::protocol::group::{GroupPartition, reconcile};
use crate::protocol::partition::RequestId;
use crate::types::{ErrorCode, MonotonicTime};

/// What happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// This broker leads the partition now; its log is being read.
    BeginLoad,
    /// One record of the log, in order.
    Replay(Record),
    /// The log was read, and all that was read is committed.
    EndLoad,
    /// This broker leads the partition no longer.
    Unload,
    /// A client asks the group of this name.
    Ask(RequestId, String, Request),
    /// A client asks for all groups.
    List(RequestId),
    /// The client that asked has closed its connection.
    Abandoned(RequestId),
    /// What became of an append.
    Appended(AppendId, Result<(), ErrorCode>),
    /// [`Coordinator::deadline`] has come.
    Tick,
}

/// What the records of one group say so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Replayed {
    pub(super) members: Option<StoredGroup>,
    pub(super) reconciled: Option<reconcile::StoredGroup>,
    pub(super) offsets: BTreeMap<GroupPartition, CommittedOffset>,
    pub(super) subscriptions: Vec<reconcile::Subscription>,
    /// Offsets of deleted topics that have no tombstone yet.
    pub(super) orphans: BTreeSet<GroupPartition>,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Another broker coordinates, or none.
    Away,
    Loading(BTreeMap<String, Replayed>),
    Serving,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Coordinator {
    settings: Settings,
    /// `None`: topics are not checked.
    topics: Option<Arc<Topics>>,
    phase: Phase,
    groups: BTreeMap<String, Group>,
    /// Whose append it is.
    appending: BTreeMap<AppendId, String>,
    last_append: u64,
    /// No group's timer is due before this.
    wakes_at: Option<MonotonicTime>,
}

impl Coordinator {
    /// One that coordinates nothing yet.
    pub fn new(settings: Settings) -> Coordinator {
        Coordinator {
            settings,
            topics: None,
            phase: Phase::Away,
            groups: BTreeMap::new(),
            appending: BTreeMap::new(),
            last_append: 0,
            wakes_at: None,
        }
    }

    /// Takes in what happened at `now`, and pushes what is to be done to `out`, in order.
    pub fn step(&mut self, now: MonotonicTime, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::BeginLoad => self.phase = Phase::Loading(BTreeMap::new()),
            Input::Replay(record) => self.replay(record, Annotation::None),
            Input::EndLoad => self.end_load(now, out),
            Input::Unload => self.unload(now, out),
            Input::Ask(request, group, asked) => {
                self.ask(now, request, group, asked, Details::default(), out)
            }
            Input::List(request) => out.push(Output::Answer(request, Answer::List(self.list()))),
            Input::Appended(append, result) => {
                let Some(group) = self.appending.remove(&append) else { return };
                self.with_group(now, group, out, |group, at| group.appended(at, append, result));
            }
            Input::Abandoned(request) => {
                self.with_all(now, out, |group, at| group.abandoned(at, request));
            }
            Input::Tick => {
                self.with_all(now, out, |group, at| group.tick(at));
                self.wakes_at = self.groups.values().filter_map(|group| group.wakes_at).min();
            }
        }
    }

    /// When [`Input::Tick`] is wanted.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.wakes_at
    }

    /// The groups, by name; none while they are read.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &Group)> {
        self.groups.iter().map(|(name, group)| (name.as_str(), group))
    }

    /// The cluster has these topics now.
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
        self.with_all(now, out, |group, at| {
            deleted_topics::drop_offsets(group, at, is_deleted);
            group.reconciling.group.follow_topics(topics, is_deleted);
        });
    }

    /// What to store with a record that the last step has output.
    pub(crate) fn annotation(&self, record: &Record) -> Annotation {
        match (&record.change, &self.topics, self.groups.get(&record.group)) {
            (Change::Offset(partition, Some(_)), Some(topics), _) => {
                topics.id(&partition.topic).map_or(Annotation::None, Annotation::Topic)
            }
            (Change::Reconciled(Some(_)), _, Some(group)) => {
                Annotation::Subscriptions(group.reconciling.group.subscriptions())
            }
            _ => Annotation::None,
        }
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
            Phase::Away => Err(ErrorCode::NotCoordinator),
            Phase::Loading(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            Phase::Serving => Ok(self.groups.iter().map(listed).collect()),
        }
    }

    // --- loading ---------------------------------------------------------------------------------

    /// [`Input::Replay`] with what was stored beside the record.
    pub(crate) fn replay(&mut self, record: Record, annotation: Annotation) {
        let Phase::Loading(groups) = &mut self.phase else { return };
        let group = groups.entry(record.group).or_default();
        match record.change {
            Change::Members(members) => group.members = members,
            Change::Reconciled(reconciled) => {
                group.reconciled = reconciled;
                group.subscriptions = match annotation {
                    Annotation::Subscriptions(subscriptions) => subscriptions,
                    Annotation::None | Annotation::Topic(_) => Vec::new(),
                };
            }
            Change::Offset(partition, offset) => {
                let is_orphan = self.topics.as_ref().is_some_and(|topics| match annotation {
                    Annotation::Topic(id) => topics.id(&partition.topic) != Some(id),
                    _ => !topics.contains(&partition),
                });
                group.offsets.remove(&partition);
                group.orphans.remove(&partition);
                match offset {
                    Some(_) if is_orphan => group.orphans.extend([partition]),
                    Some(offset) => group.offsets.extend([(partition, offset)]),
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
            let subscriptions = std::mem::take(&mut replayed.subscriptions);
            self.groups.insert(name.clone(), Group::loaded(now, name.clone(), replayed));
            self.with_group(now, name, out, |group, at| {
                if let Some(topics) = at.topics {
                    group.reconciling.group.restore_subscriptions(&subscriptions, topics);
                }
                deleted_topics::append_tombstones(group, at, orphans);
            });
        }
        self.wakes_at = self.groups.values().filter_map(|group| group.wakes_at).min();
    }

    fn unload(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.with_all(now, out, |group, at| group.unload(at));
        self.phase = Phase::Away;
        self.groups.clear();
        self.appending.clear();
        self.wakes_at = None;
    }

    // --- requests --------------------------------------------------------------------------------

    /// [`Input::Ask`] with its details.
    pub(crate) fn ask(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        group: String,
        asked: Request,
        details: Details,
        out: &mut Vec<Output>,
    ) {
        let answer = if group.is_empty() || group.len() > STRING_BYTES_MAX {
            asked.refused(ErrorCode::InvalidGroupId)
        } else {
            match (&self.phase, asked) {
                (Phase::Away, asked) => asked.refused(ErrorCode::NotCoordinator),
                // Kafka's clients take an error to mean that they are out of the group.
                (Phase::Loading(_), Request::Heartbeat { .. }) => {
                    Answer::Heartbeat { error: ErrorCode::None, is_joined: false }
                }
                (Phase::Loading(_), asked) => asked.refused(ErrorCode::CoordinatorLoadInProgress),
                (Phase::Serving, Request::Describe) if !self.groups.contains_key(&group) => {
                    Answer::Describe(Ok(None))
                }
                (Phase::Serving, asked @ (Request::Delete | Request::DeleteOffsets(_)))
                    if !self.groups.contains_key(&group) =>
                {
                    asked.refused(ErrorCode::GroupIdNotFound)
                }
                (Phase::Serving, Request::Join(join)) if !join.fits_a_record() => {
                    Request::Join(join).refused(ErrorCode::InvalidRequest)
                }
                (Phase::Serving, Request::Reconcile(asked)) if !asked.fits_a_record() => {
                    Request::Reconcile(asked).refused(ErrorCode::InvalidRequest)
                }
                (Phase::Serving, asked) => {
                    return self.with_group(now, group, out, |group, at| {
                        group.take(at, request, asked, details);
                    });
                }
            }
        };
        out.push(Output::Answer(request, answer));
    }

    /// Lets a group do something. One that has nothing to keep comes and goes with it.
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
        if group.is_void() {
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
