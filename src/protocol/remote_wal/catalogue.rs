//! The stored objects that followers may be told of, this shard's and those of other brokers, by
//! partition; and which nobody needs any more.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::collector::Collector;
use super::copies::{Copies, Led};
use super::event::{Released, Tiered, Voided};
use super::index::{Entry, Epochs, Index, end_at_election, epoch_at};
use super::planner::{Outlook, after_loss, plan};
use super::predecessors::Predecessors;
use super::reach::{Known as Bucket, Reach};
use crate::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, Republish, TopicPartition,
};

/// `fetch.readahead`: objects that a follower is told of at once.
const READAHEAD: usize = 4;
/// Entries of a partition that are remembered: minutes of the usual interval. Who is further behind
/// takes the batches from the leader.
const ENTRIES_MAX: usize = 10_000;
/// Of all partitions together, which share them equally where that is less: some 80 MB.
const ENTRIES_MAX_OF_ALL: usize = 200_000;
/// `gc.max.hold`: nor is anybody told of objects that were published so long ago.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);
/// `gc.interval`: how often it is looked for what all replicas have.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What every replica has before anybody has said so.
const NOTHING: (LeaderEpoch, Offset) = (LeaderEpoch(-1), Offset::ZERO);

/// Batches of one partition in an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// Whose.
    pub partition: TopicPartition,
    /// The epoch under which the publisher led.
    pub publisher_epoch: LeaderEpoch,
    /// Of the batches.
    pub offsets: Range<Offset>,
    /// Leader epochs of the batches, and the first offset of each.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// Whose an object is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This shard's, of that sequence.
    Own(u64),
    /// Of that life of another broker.
    Other(BrokerId, BrokerEpoch),
    /// The slow tier's: it stays.
    Tier,
}

/// What followers are told of a slice, and what is known of its object here.
#[derive(Clone, Debug)]
struct Known<T> {
    location: T,
    owner: Owner,
    at: MonotonicTime,
}

/// What a follower is told.
#[derive(Debug, PartialEq, Eq)]
pub enum Found<'a, T> {
    /// The batches from the offset asked for to this end lie there, in order.
    Stored(Vec<&'a T>, Offset),
    /// They lie there, if this zone's bucket can be read. Until somebody has tried, the follower waits.
    Unsure(&'a str, &'a T),
    /// They are on their way to the store.
    Soon,
    /// The store will not have them.
    Never,
}

/// What this broker is to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// It leads under this epoch. Some replica lacks these records.
    Leads(LeaderEpoch, Range<Offset>, Epochs<'a>),
    /// Another broker may come to tell followers of its objects. The own log has these epochs.
    Follows(Epochs<'a>),
    /// Nobody is told of anything.
    Nothing,
}

/// What other brokers are to be told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// This broker has come to lead.
    Voided(Voided),
    /// Every replica has more than before.
    Released(Released),
    /// The slow tier has more.
    Tiered(Tiered),
}

#[derive(Debug)]
struct Partition<T> {
    index: Index<Known<T>>,
    /// Every replica has what is below, by the word of the leader of this epoch.
    released: (LeaderEpoch, Offset),
    /// Somebody may have missed that.
    says_again: bool,
    /// Up to where the slow tier has the log, and the leader epoch of the last record there.
    tiered: Option<(LeaderEpoch, Offset)>,
}

/// See the module. `T` is what leads to a slice of a stored object.
#[derive(Debug)]
pub struct Catalogue<T> {
    partitions: BTreeMap<TopicPartition, Partition<T>>,
    /// When [`Catalogue::look`] is wanted, if anything is known.
    look_at: MonotonicTime,
    /// Entries of all partitions, at most.
    pub(super) entries_max: usize,
    /// Which of this shard's objects may go.
    pub collector: Collector,
    /// What this broker copies into the store.
    pub copies: Copies,
    /// What is known of other zones' buckets.
    pub reach: Reach,
    pub(crate) predecessors: Predecessors,
}

impl<T> Default for Catalogue<T> {
    fn default() -> Catalogue<T> {
        Catalogue {
            partitions: BTreeMap::new(),
            look_at: MonotonicTime::ZERO,
            entries_max: ENTRIES_MAX_OF_ALL,
            collector: Collector::default(),
            copies: Copies::default(),
            reach: Reach::default(),
            predecessors: Predecessors::default(),
        }
    }
}

impl<T> Catalogue<T> {
    /// A slice of a stored object.
    pub fn add(
        &mut self,
        now: MonotonicTime,
        slice: Slice,
        (owner, zone, location): (Owner, Option<String>, T),
    ) {
        let partition = self.partition(slice.partition);
        let is_other = matches!(owner, Owner::Other(..));
        if is_other && slice.offsets.end <= partition.released.1 {
            // Whoever tells of it so late is to hear again that nobody needs it, if this broker leads.
            partition.says_again = true;
        }
        if let (Owner::Tier, Some(&(epoch, _))) = (owner, slice.epochs.last()) {
            // Whoever adds to it has found all before there.
            let known = partition.tiered.filter(|(_, end)| *end >= slice.offsets.end);
            partition.tiered = known.or(Some((epoch, slice.offsets.end)));
        }
        partition.index.add(Entry {
            publisher_epoch: slice.publisher_epoch,
            base_offset: slice.offsets.start,
            end_offset: slice.offsets.end,
            epochs: slice.epochs,
            zone,
            location: Known { location, owner, at: now },
        });
        let (id, share) = (slice.partition, self.share());
        let forgotten = self.partition(id).index.shrink(share, is_of_tier);
        self.forget(now, forgotten);
    }

    /// Entries that a partition may have.
    fn share(&self) -> usize {
        (self.entries_max / self.partitions.len().max(1)).clamp(1, ENTRIES_MAX)
    }

    fn partition(&mut self, id: TopicPartition) -> &mut Partition<T> {
        let new = || Partition {
            index: Index::default(),
            released: NOTHING,
            says_again: false,
            tiered: None,
        };
        self.partitions.entry(id).or_insert_with(new)
    }

    /// This broker follows a leader in `zone`.
    pub(crate) fn follow(&mut self, id: TopicPartition, zone: &str) {
        self.partition(id);
        self.predecessors.insert(id, zone);
    }

    /// Applies a new leader's DELETE_RANGE event: see [`Index::delete_range`].
    pub fn delete_range(&mut self, voided: &Voided) {
        self.partition(voided.partition).index.delete_range(voided.epoch, voided.from);
    }

    /// Applies a leader's RELEASED event: every replica has the records below its offset.
    pub fn release(&mut self, released: &Released) {
        self.partition(released.partition).released = (released.epoch, released.below);
    }

    fn forget(&mut self, now: MonotonicTime, forgotten: impl IntoIterator<Item = Entry<Known<T>>>) {
        for entry in forgotten {
            if let Owner::Own(sequence) = entry.location.owner {
                self.collector.forgot_slice(now, sequence);
            }
        }
    }

    /// Where the batches from the first of `offsets` on are stored, and up to which end: not beyond that of
    /// `offsets`. The last object may have others behind it, which are not the leader's. The leader has these
    /// `epochs`, and is in this `zone`.
    pub fn find(
        &self,
        now: MonotonicTime,
        partition: TopicPartition,
        offsets: &Range<Offset>,
        (epochs, zone): (Epochs<'_>, Option<&str>),
    ) -> Found<'_, T> {
        let (mut found, mut end) = (Vec::new(), offsets.start);
        let Some(Partition { index, .. }) = self.partitions.get(&partition) else {
            return Found::Never;
        };
        while found.len() < READAHEAD {
            let mut candidates = index.candidates(end, epochs, zone);
            let next = candidates.find(|(entry, _)| !self.is_lost(now, entry.zone.as_deref()));
            let Some((entry, until)) = next.filter(|(_, until)| *until <= offsets.end) else {
                break;
            };
            let location = &entry.location.location;
            if let Some(other) = entry.zone.as_deref().filter(|other| Some(*other) != zone) {
                match self.reach.of(now, other) {
                    Some(Bucket::There) => {}
                    _ if !found.is_empty() => break,
                    Some(_) => return Found::Soon,
                    None => return Found::Unsure(other, location),
                }
            }
            found.push(location);
            end = until;
            if until < entry.end_offset {
                // The leader has other records there: whoever reads the object stops here.
                break;
            }
        }
        if found.is_empty() { Found::Never } else { Found::Stored(found, end) }
    }

    /// What a new leader stores again: see [`plan`].
    pub fn plan(
        &self,
        now: MonotonicTime,
        partition: TopicPartition,
        republish: Republish,
        outlook: &Outlook<'_>,
    ) -> Vec<Range<Offset>> {
        let is_lost = |zone: Option<&str>| self.is_lost(now, zone);
        match self.partitions.get(&partition) {
            Some(partition) => plan(republish, outlook, &partition.index, is_lost),
            None => plan(republish, outlook, &Index::<()>::default(), is_lost),
        }
    }

    /// The partitions with objects that followers may be told of.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.partitions.keys().copied()
    }

    /// Up to where the slow tier has what a leader with these epochs has.
    fn tier_end(&mut self, partition: TopicPartition, epochs: Epochs<'_>) -> Offset {
        let Some(partition) = self.partitions.get_mut(&partition) else { return Offset::ZERO };
        // Two logs with the same record have the same before it.
        let is_another = |&mut (epoch, end): &mut (LeaderEpoch, Offset)| {
            epoch_at(epochs, end.plus(-1)) != Some(epoch)
        };
        partition.tiered.take_if(is_another);
        partition.tiered.map_or(Offset::ZERO, |(_, end)| end)
    }

    /// Queues what the leader of a partition, in this `zone`, is to copy. Republishing is planned once the
    /// previous leader's bucket and those of indexed objects have been checked. Returns the next of the
    /// latter to check, with an object in it.
    pub fn find_copies(
        &mut self,
        now: MonotonicTime,
        id: TopicPartition,
        led: &Led<'_>,
        zone: Option<&str>,
    ) -> Option<(String, T)>
    where
        T: Clone,
    {
        let &Led { leader_epoch, republish, epochs, ref log, .. } = led;
        let tier_end = self.tier_end(id, epochs).max(log.start);
        if republish == Republish::Optimized {
            let closed = led.active_segment_start.min(led.high_watermark);
            self.copies.store_in_tier(id, leader_epoch, tier_end..closed);
        }
        if self.copies.is_planned(id, leader_epoch) {
            if !self.copies.is_republishing(id) {
                self.predecessors.remove(id);
            }
            return None;
        }
        let end = end_at_election(epochs, leader_epoch, log.end);
        let outlook = Outlook { log: log.start..end, epochs, tier_end, lowest_follower: end };
        if self.predecessors.is_lost(id, zone)? {
            self.copies.store_again(id, leader_epoch, after_loss(republish, &outlook));
            return None;
        }
        for entry in self.partitions.get(&id).into_iter().flat_map(|it| it.index.entries()) {
            let Some(other) = entry.zone.as_deref().filter(|other| Some(*other) != zone) else {
                continue;
            };
            match self.reach.of(now, other) {
                Some(Bucket::There | Bucket::Lost) => {}
                Some(Bucket::Asked) => return None,
                None => return Some((other.to_owned(), entry.location.location.clone())),
            }
        }
        let again = self.plan(now, id, republish, &outlook).pop();
        self.copies.store_again(id, leader_epoch, again);
        None
    }

    fn is_lost(&self, now: MonotonicTime, zone: Option<&str>) -> bool {
        zone.is_some_and(|zone| self.reach.of(now, zone) == Some(Bucket::Lost))
    }

    /// When [`Catalogue::look`] or [`Collector::next_due`] is wanted.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let look_at = (!self.partitions.is_empty()).then_some(self.look_at);
        [look_at, self.collector.deadline()].into_iter().flatten().min()
    }

    /// If it is time to look: forgets what no follower will be told of, and gives what other brokers are
    /// to be told. `is_over` says whether a life of a broker has ended for good, with its objects.
    pub fn look<'a>(
        &mut self,
        now: MonotonicTime,
        role: impl Fn(TopicPartition) -> Role<'a>,
        is_over: impl Fn(BrokerId, BrokerEpoch) -> bool,
    ) -> Vec<Notice> {
        if now < self.look_at {
            return Vec::new();
        }
        self.look_at = now.plus(LOOK_EVERY);
        let (mut notices, mut forgotten, share) = (Vec::new(), Vec::new(), self.share());
        self.partitions.retain(|&id, partition| {
            let role = role(id);
            if let Role::Leads(epoch, lacking, epochs) = &role {
                notices.extend(partition.void(id, *epoch, lacking.end, epochs));
                notices.extend(partition.release(id, (*epoch, lacking.start)));
            }
            // A leader that started late cannot say what it never heard of; the own log tells it too.
            if let Role::Follows(epochs) = &role
                && let Some(&(epoch, start)) = epochs.last()
            {
                partition.index.delete_range(epoch, start);
            }
            let (epoch, below) = partition.released;
            forgotten.extend(partition.index.retain(|entry, end| {
                let is_there = match entry.location.owner {
                    Owner::Tier => return role != Role::Nothing,
                    Owner::Own(_) => true,
                    Owner::Other(broker, epoch) => !is_over(broker, epoch),
                };
                let is_wanted = match &role {
                    Role::Leads(_, lacking, epochs) => entry.serves_any(lacking, epochs),
                    Role::Follows(_) => entry.publisher_epoch > epoch || end > below,
                    Role::Nothing => false,
                };
                is_there && is_wanted && now < entry.location.at.plus(HOLD_MAX)
            }));
            // Of those that were told of when there were fewer partitions.
            forgotten.extend(partition.index.shrink(share, is_of_tier));
            // What is told of late is released already.
            let is_told_of = partition.released != NOTHING || partition.tiered.is_some();
            if role == Role::Nothing {
                self.predecessors.remove(id);
                return false;
            }
            is_told_of || !partition.index.is_empty() || self.predecessors.contains(id)
        });
        self.copies.retain(|id| self.partitions.contains_key(id));
        self.forget(now, forgotten);
        notices
    }
}

/// The slow tier is all that a replica with an empty disk may have, and is told of once.
fn is_of_tier<T>(entry: &Entry<Known<T>>) -> bool {
    entry.location.owner == Owner::Tier
}

impl<T> Partition<T> {
    /// What earlier leaders published from where this one began is not what it has there.
    fn void(
        &mut self,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        log_end: Offset,
        epochs: Epochs<'_>,
    ) -> Option<Notice> {
        let from = end_at_election(epochs, epoch, log_end);
        let to = self.index.last_before(epoch).filter(|last| *last >= from)?;
        self.index.delete_range(epoch, from);
        Some(Notice::Voided(Voided { partition, epoch, from, to }))
    }

    fn release(
        &mut self,
        partition: TopicPartition,
        released: (LeaderEpoch, Offset),
    ) -> Option<Notice> {
        let is_other = std::mem::replace(&mut self.released, released) != released;
        let is_news = std::mem::take(&mut self.says_again) || is_other;
        let (epoch, below) = released;
        is_news.then_some(Notice::Released(Released { partition, epoch, below }))
    }
}
