//! The catalogue of stored objects, this broker's and others', that a leader can offer to
//! followers, by partition. It also decides which objects are no longer needed.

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
use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, Republish, TopicPartition,
};

/// `fetch.readahead`: the maximum number of objects per fetch response.
const READAHEAD: usize = 4;
/// The maximum number of index entries per partition, which covers minutes of uploads at the
/// default interval. A follower that is further behind fetches from the leader.
const ENTRIES_MAX: usize = 10_000;
/// The maximum number of index entries of all partitions together, divided equally among them;
/// entries of tiered storage are never evicted for it. This many take about 80 MB of memory.
const ENTRIES_MAX_OF_ALL: usize = 200_000;
/// `gc.max.hold`: objects older than this are no longer offered.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);
/// `gc.interval`: how often to check which objects all replicas have fetched.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The initial value of `Partition::released`, which means that no leader has yet announced an
/// offset below which all replicas have the records.
const NOTHING: (LeaderEpoch, Offset) = (LeaderEpoch(-1), Offset::ZERO);

/// Batches of one partition in an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch of the leader that uploaded the object.
    pub publisher_epoch: LeaderEpoch,
    /// The offsets of the batches.
    pub offsets: Range<Offset>,
    /// Leader epochs of the batches, and the first offset of each.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// The owner of an object, which is responsible for deleting it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This shard (event-loop thread) of this broker uploaded the object, with this sequence
    /// number.
    Own(u64),
    /// Another broker, with this broker epoch.
    Other(BrokerId, BrokerEpoch),
    /// Tiered storage, whose objects outlive their replication.
    Tier,
}

/// What the catalogue knows about one partition's batches in a stored object: where they lie, who
/// must delete the object, and when they were added.
#[derive(Clone, Debug)]
struct Known<T> {
    location: T,
    owner: Owner,
    at: MonotonicTime,
}

/// How to serve a follower's fetch.
#[derive(Debug, PartialEq, Eq)]
pub enum Found<'a, T> {
    /// The follower can read its records from these locations in stored objects, in order. They
    /// cover the fetch offset up to the given end offset.
    Stored(Vec<&'a T>, Offset),
    /// The records are in another zone's bucket, which must first be probed to see if it is
    /// readable. The fields are that zone and the records' location. The follower waits.
    Unsure(&'a str, &'a T),
    /// An upload or a probe is in flight. The follower waits.
    Soon,
    /// The object store will not have the records, so the leader must send them itself.
    Never,
}

/// This broker's role for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// The broker leads with this epoch. The range holds the offsets that some replica still lacks,
    /// and the last field holds the log's leader epochs.
    Leads(LeaderEpoch, Range<Offset>, Epochs<'a>),
    /// The broker follows the partition, with these leader epochs in its log. It keeps its index of
    /// the partition's stored objects in case it is elected.
    Follows(Epochs<'a>),
    /// The broker neither leads nor follows the partition, so it drops its index of the partition's
    /// stored objects.
    Nothing,
}

/// An event to announce to other brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// This broker became leader, so what earlier leaders uploaded beyond the start of its epoch is
    /// invalid.
    Voided(Voided),
    /// The offset that all replicas have reached has advanced.
    Released(Released),
    /// An object was added to tiered storage.
    Tiered(Tiered),
}

#[derive(Debug)]
struct Partition<T> {
    index: Index<Known<T>>,
    /// The offset that all replicas have reached, and the epoch of the leader that announced it.
    released: (LeaderEpoch, Offset),
    /// Whether to announce again the offset that all replicas have reached, because a broker may
    /// have missed it.
    must_repeat_release: bool,
    /// The end of the log in tiered storage, and the leader epoch of its last record.
    tiered: Option<(LeaderEpoch, Offset)>,
}

/// The index of stored objects for the partitions of one shard (a broker's event-loop thread). `T`
/// says where one partition's batches lie in an object.
#[derive(Debug)]
pub struct Catalogue<T> {
    partitions: BTreeMap<TopicPartition, Partition<T>>,
    /// When to call [`Catalogue::look`], unless the catalogue is empty.
    look_at: MonotonicTime,
    /// The maximum number of index entries (one for each partition in each object), summed over all
    /// partitions.
    pub(super) entries_max: usize,
    /// Schedules the deletion of the objects that this shard (event-loop thread) has uploaded.
    pub collector: Collector,
    /// The ranges that this broker must upload again as a new leader, or copy to tiered storage.
    pub copies: Copies,
    /// The reachability of other zones' buckets.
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
    /// Adds one partition's batches in a stored object (a slice) to the index, with the object's
    /// owner, its bucket's zone and the batches' location.
    pub fn add(
        &mut self,
        now: MonotonicTime,
        slice: Slice,
        (owner, zone, location): (Owner, Option<String>, T),
    ) {
        let partition = self.partition(slice.partition);
        let is_other = matches!(owner, Owner::Other(..));
        if is_other && slice.offsets.end <= partition.released.1 {
            // The broker that uploaded these batches has missed the announcement that all replicas
            // already have them. If this broker leads the partition, it repeats that announcement.
            partition.must_repeat_release = true;
        }
        if let (Owner::Tier, Some(&(epoch, _))) = (owner, slice.epochs.last()) {
            // Tiered storage is filled in offset order, so everything before this slice is there.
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

    /// Returns the maximum number of entries per partition.
    fn share(&self) -> usize {
        (self.entries_max / self.partitions.len().max(1)).clamp(1, ENTRIES_MAX)
    }

    fn partition(&mut self, id: TopicPartition) -> &mut Partition<T> {
        let new = || Partition {
            index: Index::default(),
            released: NOTHING,
            must_repeat_release: false,
            tiered: None,
        };
        self.partitions.entry(id).or_insert_with(new)
    }

    /// Notes that this broker follows a leader in `zone` for partition `id`.
    pub(crate) fn follow(&mut self, id: TopicPartition, zone: &str) {
        self.partition(id);
        self.predecessors.insert(id, zone);
    }

    /// Applies a new leader's DELETE_RANGE event, which invalidates what earlier leaders uploaded
    /// beyond the start of its epoch; see [`Index::delete_range`].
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

    /// Finds the stored objects from which a follower can read `offsets`, or a prefix of them, for
    /// a leader in `zone` whose log has these `epochs`. The last object may also hold later records
    /// that are not in the leader's log.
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
                // The rest of this object diverges from the leader's log.
                break;
            }
        }
        if found.is_empty() { Found::Never } else { Found::Stored(found, end) }
    }

    /// Returns the offset ranges that a new leader uploads to the object store again; see [`plan`].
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

    /// Returns the partitions in the catalogue.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.partitions.keys().copied()
    }

    /// Returns the offset up to which tiered storage holds the records of a log with these
    /// `epochs`, or 0 if its records are from a diverged log.
    fn tier_end(&mut self, partition: TopicPartition, epochs: Epochs<'_>) -> Offset {
        let Some(partition) = self.partitions.get_mut(&partition) else { return Offset::ZERO };
        // It suffices to compare the last record in tiered storage: logs that share a record share
        // all earlier ones.
        let is_another = |&mut (epoch, end): &mut (LeaderEpoch, Offset)| {
            epoch_at(epochs, end.plus(-1)) != Some(epoch)
        };
        partition.tiered.take_if(is_another);
        partition.tiered.map_or(Offset::ZERO, |(_, end)| end)
    }

    /// Queues the ranges that the partition's leader, in `zone`, must upload again or copy to
    /// tiered storage.
    ///
    /// The repeated uploads are planned only once the previous leader's bucket and the buckets of
    /// all indexed objects have been probed. If one of the latter still needs a probe, returns its
    /// zone and the location of an object in it.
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
        for entry in
            self.partitions.get(&id).into_iter().flat_map(|partition| partition.index.entries())
        {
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

    /// Returns when to call [`Catalogue::look`] or [`Collector::next_due`].
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let look_at = (!self.partitions.is_empty()).then_some(self.look_at);
        MonotonicTime::earliest([look_at, self.collector.deadline()])
    }

    /// Runs the periodic check if it is due: drops entries that no follower needs, and returns the
    /// events to announce.
    ///
    /// `is_over` tells whether a broker epoch has ended, in which case the objects uploaded under
    /// it are gone too.
    pub fn look<'a>(
        &mut self,
        now: MonotonicTime,
        role: impl Fn(TopicPartition) -> Role<'a>,
        is_over: impl Fn(BrokerId, BrokerEpoch) -> bool,
    ) -> Vec<Notice> {
        if now < self.look_at {
            return Vec::new();
        }
        self.look_at = now.plus(CHECK_INTERVAL);
        let (mut notices, mut forgotten, share) = (Vec::new(), Vec::new(), self.share());
        self.partitions.retain(|&id, partition| {
            let role = role(id);
            if let Role::Leads(epoch, lacking, epochs) = &role {
                notices.extend(partition.void(id, *epoch, lacking.end, epochs));
                notices.extend(partition.release(id, (*epoch, lacking.start)));
            }
            // A leader that started late cannot invalidate objects it never saw, so a follower also
            // invalidates what earlier leaders uploaded beyond the start of its log's last epoch.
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
            // Evict the entries above the per-partition limit, which shrinks as partitions are
            // added.
            forgotten.extend(partition.index.shrink(share, is_of_tier));
            // Keep a partition that has no entries if the offset that all replicas have reached is
            // known, so that objects announced late are recognised as unneeded.
            let has_announced_offsets = partition.released != NOTHING || partition.tiered.is_some();
            if role == Role::Nothing {
                self.predecessors.remove(id);
                return false;
            }
            has_announced_offsets || !partition.index.is_empty() || self.predecessors.contains(id)
        });
        self.copies.retain(|id| self.partitions.contains_key(id));
        self.forget(now, forgotten);
        notices
    }
}

/// Returns whether an entry belongs to tiered storage. Such entries are exempt from the limit on
/// entries: they are announced only once, and an empty replica may have no other source.
fn is_of_tier<T>(entry: &Entry<Known<T>>) -> bool {
    entry.location.owner == Owner::Tier
}

impl<T> Partition<T> {
    /// Invalidates the records that earlier leaders uploaded at or beyond the offset at which
    /// leader epoch `epoch` starts. Returns the event that announces this, or `None` if there are
    /// no such records.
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
        let is_news = std::mem::take(&mut self.must_repeat_release) || is_other;
        let (epoch, below) = released;
        is_news.then_some(Notice::Released(Released { partition, epoch, below }))
    }
}
