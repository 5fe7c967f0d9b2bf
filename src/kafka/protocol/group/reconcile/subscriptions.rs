//! What each member subscribes to, and the target assignment that follows from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use regex_lite::{Regex, RegexBuilder};

use super::assignor::{Assignor, Topic};
use super::{Group, Heartbeat, HeartbeatResult, JOINS, LEAVES, LEAVES_TEMPORARILY, Member, State};
use crate::kafka::protocol::group::topics::Topics;
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The maximum compiled size of a subscription's regular expression, in bytes. This also bounds the
/// time that matching takes.
const PATTERN_BYTES_MAX: usize = 256 << 10;

/// A member's subscribed topics, preferred assignor and instance id. In a heartbeat, a field that
/// is `None` means unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) names: Option<BTreeSet<Arc<str>>>,
    /// A regular expression that must match a whole topic name.
    pub(crate) pattern: Option<Arc<str>>,
    pub(crate) assignor: Option<Assignor>,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<Arc<str>>,
}

impl Subscription {
    pub(crate) fn regex(&self) -> Result<Option<Regex>, regex_lite::Error> {
        let Some(pattern) = &self.pattern else { return Ok(None) };
        let compile = |text: &str| RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build();
        // Compile the pattern by itself first, because the anchoring group would make an invalid
        // one such as `)(` valid.
        compile(pattern)?;
        compile(&format!("^(?:{pattern})$")).map(Some)
    }

    fn updated(&self, update: Subscription) -> Subscription {
        Subscription {
            names: update.names.or_else(|| self.names.clone()),
            pattern: update.pattern.or_else(|| self.pattern.clone()),
            assignor: update.assignor.or(self.assignor),
            instance: update.instance.or_else(|| self.instance.clone()),
        }
    }

    fn resolve(&self, topics: &Topics) -> BTreeSet<Arc<str>> {
        let named = self.names.iter().flatten().filter(|name| topics.id(name).is_some());
        let mut found: BTreeSet<_> = named.cloned().collect();
        if let Ok(Some(regex)) = self.regex() {
            found.extend(topics.0.keys().filter(|name| regex.is_match(name)).cloned());
        }
        found
    }
}

/// A member's subscription, resolved against the cluster's topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriber {
    subscription: Subscription,
    /// The subscribed topics that exist. `None` means that the member subscribes to all partitions
    /// passed to [`Group::set_partitions`].
    topics: Option<BTreeSet<Arc<str>>>,
    /// Whether the next response must repeat the member's assignment, because the one it has may
    /// name a deleted topic's id.
    pub(super) is_outdated: bool,
}

impl Subscriber {
    fn wants(&self, topic: &str) -> bool {
        self.topics.as_ref().is_none_or(|topics| topics.contains(topic))
    }
}

impl Group {
    /// Handles a heartbeat like [`Group::heartbeat`], and applies `update` to the member's
    /// subscription, whose topic names and pattern are resolved against the cluster's `topics`.
    pub(crate) fn subscribed_heartbeat(
        &mut self,
        now: MonotonicTime,
        beat: &Heartbeat,
        update: Subscription,
        topics: &Topics,
    ) -> Result<HeartbeatResult, ErrorCode> {
        let id = &beat.member;
        if let Some(instance) = &update.instance {
            self.claim_instance(instance, beat)?;
        }
        match beat.epoch {
            LEAVES => return self.heartbeat(now, beat),
            LEAVES_TEMPORARILY => return Ok(self.suspend(id)),
            _ => {}
        }
        let is_new = self.admit(now, beat)?;
        let subscriber = &mut self.renew(now, beat)?.subscriber;
        let subscription = match beat.epoch {
            JOINS => update,
            _ => subscriber.subscription.updated(update),
        };
        if is_new || subscription != subscriber.subscription {
            subscriber.topics = Some(subscription.resolve(topics));
            subscriber.subscription = subscription;
            self.replace_partitions(&self.subscribed_partitions(topics));
            self.retarget();
        }
        Ok(self.respond(now, beat))
    }

    /// Checks a heartbeat's instance id. A static member that joins takes over the partitions of
    /// the one that left temporarily under the same instance id.
    fn claim_instance(&mut self, instance: &str, beat: &Heartbeat) -> Result<(), ErrorCode> {
        let holder = self.instance(instance).map(|id| (id.clone(), self.members[id].epoch));
        match (holder, beat.epoch) {
            (None, JOINS) => Ok(()),
            (None, _) => Err(ErrorCode::UnknownMemberId),
            (Some((old, _)), _) if old == beat.member => Ok(()),
            (Some((old, LEAVES_TEMPORARILY)), JOINS) if self.state(&beat.member).is_none() => {
                let member = self.members.remove(&old);
                self.members.extend(member.map(|member| (beat.member.clone(), member)));
                let owners = self
                    .places
                    .values_mut()
                    .flat_map(|place| [&mut place.target, &mut place.holder]);
                owners
                    .flatten()
                    .filter(|id| **id == old)
                    .for_each(|id| id.clone_from(&beat.member));
                self.changes += 1;
                Ok(())
            }
            (Some(_), JOINS) => Err(ErrorCode::UnreleasedInstanceId),
            (Some(_), _) => Err(ErrorCode::FencedInstanceId),
        }
    }

    /// Returns the static member with this instance id.
    pub(crate) fn instance(&self, instance: &str) -> Option<&MemberId> {
        let has_instance_id =
            |member: &Member| member.subscriber.subscription.instance.as_deref() == Some(instance);
        self.members.iter().find(|(_, member)| has_instance_id(member)).map(|(id, _)| id)
    }

    /// Handles a static member's temporary leave. The member keeps its partitions until its session
    /// expires.
    fn suspend(&mut self, id: &MemberId) -> HeartbeatResult {
        self.release(&self.revoked(id));
        HeartbeatResult {
            epoch: self.advance(id, LEAVES_TEMPORARILY, State::Unreleased),
            assignment: None,
        }
    }

    /// Updates the subscriptions and the target assignment after topics were created or deleted.
    /// Partitions of a deleted topic are dropped without a revocation.
    pub(crate) fn follow_topics(&mut self, topics: &Topics, is_deleted: impl Fn(&str) -> bool) {
        let before = self.places.len();
        self.places.retain(|partition, _| !is_deleted(&partition.topic));
        let has_lost = self.places.len() < before;
        for Member { subscriber, .. } in self.members.values_mut() {
            subscriber.topics = Some(subscriber.subscription.resolve(topics));
            subscriber.is_outdated |= has_lost;
        }
        let has_changed = self.replace_partitions(&self.subscribed_partitions(topics));
        if (has_lost || has_changed) && !self.members.is_empty() {
            self.retarget();
        }
    }

    /// Returns the members' subscriptions, in the order of [`Group::members`].
    pub(super) fn subscriptions(&self) -> Vec<Subscription> {
        self.members.values().map(|member| member.subscriber.subscription.clone()).collect()
    }

    /// Restores the members' subscriptions after [`Group::loaded`]. If the record has none, every
    /// member subscribes to all of the group's topics.
    pub(crate) fn restore_subscriptions(&mut self, stored: &[Subscription], topics: &Topics) {
        let names = self.places.keys().map(|partition| partition.topic.clone()).collect();
        let shared = Subscription { names: Some(names), ..Subscription::default() };
        for (index, member) in self.members.values_mut().enumerate() {
            member.subscriber.subscription = stored.get(index).unwrap_or(&shared).clone();
            member.subscriber.is_outdated = true;
        }
        self.follow_topics(topics, |name| topics.id(name).is_none());
    }

    pub(crate) fn subscribes_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.subscriber.wants(topic))
    }

    fn subscribed_partitions(&self, topics: &Topics) -> Vec<GroupPartition> {
        let names = self.members.values().filter_map(|member| member.subscriber.topics.as_ref());
        let names: BTreeSet<&Arc<str>> = names.flatten().collect();
        names.into_iter().flat_map(|name| topics.partitions(name)).collect()
    }

    /// Returns `Range` if more than half of the members that name an assignor ask for it, and
    /// otherwise `Uniform`.
    fn assignor(&self) -> Assignor {
        let votes =
            self.members.values().filter_map(|member| member.subscriber.subscription.assignor);
        let for_range = votes.clone().filter(|vote| *vote == Assignor::Range).count();
        if 2 * for_range > votes.count() { Assignor::Range } else { Assignor::Uniform }
    }

    /// Starts a new group epoch and computes its target assignment, after members, subscriptions or
    /// partitions have changed.
    pub(super) fn retarget(&mut self) {
        self.epoch += 1;
        self.changes += 1;
        let assignor = self.assignor();
        let (ids, members): (Vec<&MemberId>, Vec<&Member>) = self.members.iter().unzip();
        let mut places: Vec<_> = self.places.iter_mut().collect();
        let (mut topics, mut wanted) = (Vec::new(), Vec::new());
        for places in places.chunk_by_mut(|one, other| one.0.topic == other.0.topic) {
            let name = places[0].0.topic.clone();
            let wants = |index: &usize| members[*index].subscriber.wants(&name);
            let subscribers: Vec<usize> = (0..members.len()).filter(wants).collect();
            let mut kept = Vec::new();
            for (_, place) in places {
                let target = place.target.take().and_then(|id| ids.binary_search(&&id).ok());
                if place.exists && !subscribers.is_empty() {
                    kept.push(target.filter(wants));
                    wanted.push(place);
                }
            }
            if !kept.is_empty() {
                topics.push(Topic { subscribers, kept });
            }
        }
        for (place, target) in wanted.into_iter().zip(assignor.assign(&topics, ids.len())) {
            place.target = Some(ids[target].clone());
        }
    }
}
