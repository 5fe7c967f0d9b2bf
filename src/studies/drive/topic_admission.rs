//! Decides whether a load may be written to an existing topic that the user names with `--topic`.
//! These rules do no I/O.
//!
//! Two kinds of damage cannot be undone: generated records that an application reads, and an
//! application's records that retention deletes to make room for the load. A record is *foreign* if
//! no run of ackmark wrote it.

use std::sync::Arc;
use std::time::Duration;

use super::Question;
use super::harm::Sign;
use super::space::size;
use super::topic::{CLEANUP_KEY, MIN_ISR_KEY};
use crate::config::difference::{Difference, Differences};
use crate::config::units::show_duration;
use crate::harness::deployment::kafka::{FLUSH_KEY, RETENTION_KEY};
use crate::kafka::types::DurabilityMode::Fsync;
use crate::kafka::types::ErrorCode;
use crate::load::client::blocking::ClientError;
use crate::load::client::checked_offsets::{Allowance, CheckedOffsets};
use crate::load::client::existing_topic::{Author, LogFacts, TopicFacts};
use crate::load::client::permissions::Operation;
use crate::load::client::retention_room::RetentionRoom;
use crate::load::client::topic_readers::Readers;
use crate::studies::drive::shares::cross_check::RETAINED_S_MIN;
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::counted;

const BATCH_LIMIT_KEY: &str = "max.message.bytes";
/// The bytes that a batch with one large record adds to the record's value: 61 for the batch header
/// and 11 for the record's own fields.
const FRAMING_BYTES: i64 = 72;
/// The prefix with which, by Kafka's convention, the names of a cluster's internal topics begin.
pub(super) const INTERNAL_PREFIX: &str = "__";
/// When a load without keys is planned, the fullest partition is assumed to get this multiple of
/// the mean.
///
/// Sticky partitioning can exceed any such multiple, so the load also counts what it actually sends
/// to each partition.
const SKEW: f64 = 2.0;
/// The fraction of `retention.bytes` that is reserved for the application's own writes. The value
/// is a convention.
const APPLICATION_MARGIN: f64 = 0.1;
/// The name for `--waive` with which the user confirms that no hidden group reads the topic.
const UNSEEN_GROUPS: &str = "unseen-groups";

/// The conditions under which one command may write its loads to an existing topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Terms {
    /// The topic must have no foreign records, that is, none that ackmark did not write.
    Exclusive,
    /// The topic must have no records that ackmark did not write, despite `--mix-records`, because
    /// the loads could fill its `retention.bytes` (the value here) and evict them.
    Evicting(u64),
    Mixed,
}

impl Terms {
    /// Decides whether a run with `--mix-records` may write beside other producers' records.
    /// `copy_bytes` is the most that all loads write to one replica of each partition, summed over
    /// the partitions.
    pub(super) fn for_mixing(topic: &TopicFacts, copy_bytes: f64, has_keys: bool) -> Terms {
        let Some(limit) = retention_bytes(topic) else { return Terms::Mixed };
        let fraction = if has_keys { 1.0 } else { (SKEW / topic.partitions.len() as f64).min(1.0) };
        let fullest = topic.logs().map(|log| bytes_max(topic, log)).fold(0.0, f64::max);
        if fullest + fraction * copy_bytes > usable_bytes(limit) {
            Terms::Evicting(limit)
        } else {
            Terms::Mixed
        }
    }

    /// Refuses a topic that has records that ackmark did not write, or in which they could not be
    /// detected, unless `self` is `Terms::Mixed`.
    pub(super) fn check(self, topic: &TopicFacts, subscriptions: usize) -> Result<(), String> {
        let (problem, remedy) = if topic.permissions.lacks(Operation::Read) {
            let problem = "this user lacks the Read permission, so an application's records in it \
                           would go unseen";
            (problem.to_owned(), "grant Read")
        } else if let Some((partition, offset, author)) = foreign_batch(topic) {
            let finding = match author {
                Author::AckmarkAmongOthers => {
                    "is from a run that found other records here, or could not have seen them"
                }
                Author::Ackmark | Author::Application => "is not ackmark's",
            };
            let problem = format!(
                "the record at offset {offset} of partition {partition} {finding}, so an \
                 application may read this topic"
            );
            (problem, "name a topic that is only for load tests")
        } else if subscriptions == 0 {
            let problem = "without a consumer, an application's records in it would go unseen";
            (problem.to_owned(), "leave out --set subscriptions=0")
        } else {
            return Ok(());
        };
        let smaller = match shows_sizes(topic) {
            true => "lower --max-write",
            false => "grant Describe on the cluster to show its size",
        };
        match self {
            Terms::Mixed => Ok(()),
            Terms::Exclusive => Err(format!(
                "{problem}. Generated records cannot be taken back: {remedy}, or add --mix-records"
            )),
            Terms::Evicting(limit) => Err(format!(
                "{problem}. Under its retention.bytes={limit} the load may evict other records, \
                 which even --mix-records does not allow: {remedy}, {smaller}, or have the \
                 limit raised"
            )),
        }
    }

    /// Refuses several `shares` of the load `whole` if the topic retains so little of it that they
    /// could not find an application's record in time.
    ///
    /// The stored size of a compressed load is not known in advance, so only the count during the
    /// load limits it.
    pub(super) fn check_retention(
        self,
        topic: &TopicFacts,
        whole: &Need,
        shares: u32,
    ) -> Result<(), String> {
        let is_compressed = whole.setup.producers.compresses()
            || topic_codec(topic).is_some_and(|codec| codec != "uncompressed");
        let is_cross_checked = self != Terms::Mixed && shares > 1;
        let retained_s = retained_s(topic, whole);
        match retention_bytes(topic) {
            Some(limit) if is_cross_checked && !is_compressed && retained_s < RETAINED_S_MIN => {
                let needed = RETAINED_S_MIN * whole.bytes_per_s / topic.partitions.len() as f64;
                Err(format!(
                    "its retention.bytes={limit} holds less than {RETAINED_S_MIN} s of the load, so \
                     shares could evict an application's records before they find them: have it \
                     raised to {}, or lower --need",
                    needed.ceil()
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the reason why a topic that was accepted earlier must get no further load, if other
    /// producers' records have appeared in it and mixing is not allowed.
    pub(super) fn breach(self, topic: &TopicFacts) -> Option<Sign> {
        let (partition, _, author) = foreign_batch(topic).filter(|_| self != Terms::Mixed)?;
        Some(match author {
            Author::AckmarkAmongOthers => Sign::SharedTopic,
            Author::Ackmark | Author::Application => Sign::ForeignRecord { partition },
        })
    }
}

/// Refuses a topic that a consumer group reads. Unless `differences` has the waiver, also refuses a
/// topic that a group which could not be checked may read.
pub(super) fn check_readers(
    readers: &Readers,
    differences: &mut Differences,
) -> Result<(), String> {
    match readers {
        Readers::None => Ok(()),
        Readers::Group(group) => Err(format!(
            "the consumer group {group} reads it. Generated records cannot be taken back: name a \
             topic that is only for load tests, or add --mix-records"
        )),
        Readers::Unknown(_) if differences.is_waived(UNSEEN_GROUPS) => {
            let cause = "not every consumer group could be checked for reading the topic";
            differences.extend([Difference::new(UNSEEN_GROUPS, cause, "")]);
            Ok(())
        }
        Readers::Unknown(unseen) => Err(format!(
            "a consumer group that reads it could go unseen ({unseen}). Generated records cannot \
             be taken back: make sure that nobody reads the topic, and add --waive {UNSEEN_GROUPS}"
        )),
    }
}

/// Returns whether `topic` may hold records that ackmark did not write: either some were found, or
/// the load lacks the Read permission or the `subscriptions` to detect them.
pub(super) fn may_hold_others(topic: &TopicFacts, subscriptions: usize) -> bool {
    Terms::Exclusive.check(topic, subscriptions).is_err()
}

/// Returns whether `topic` was found to hold other producers' records, or holds records that the
/// user may not read.
pub(super) fn is_taken_as_shared(topic: &TopicFacts) -> bool {
    let has_records = topic.logs().any(|log| log.start < log.end);
    foreign_batch(topic).is_some() || (topic.permissions.lacks(Operation::Read) && has_records)
}

/// Returns the topic's `retention.bytes`, or `None` if it is unlimited or not visible.
fn retention_bytes(topic: &TopicFacts) -> Option<u64> {
    topic.number(RETENTION_KEY)?.try_into().ok()
}

/// Returns the bytes up to which loads may fill a partition under a `retention.bytes` of `limit`.
fn usable_bytes(limit: u64) -> f64 {
    (1.0 - APPLICATION_MARGIN) * limit as f64
}

/// Returns the seconds of the uncompressed load `whole` that fit under the `retention.bytes` of all
/// partitions together. The result is infinite if no such limit is known.
pub(super) fn retained_s(topic: &TopicFacts, whole: &Need) -> f64 {
    let limit = retention_bytes(topic).map_or(f64::INFINITY, |limit| limit as f64);
    limit * topic.partitions.len() as f64 / whole.bytes_per_s
}

/// Returns whether there are several `shares`, and `topic` may have a `retention.bytes`.
pub(super) fn needs_cross_check(topic: &TopicFacts, shares: u32) -> bool {
    shares > 1 && topic.may_limit_bytes()
}

/// Returns the state with which each of several `shares` tracks how far `topic` holds only ackmark's
/// records. Returns `None` for a single process, or if the topic is known to have no
/// `retention.bytes`.
pub(super) fn checked_offsets(
    topic: &TopicFacts,
    terms: Terms,
    shares: u32,
) -> Option<CheckedOffsets> {
    if !needs_cross_check(topic, shares) {
        return None;
    }
    // A mixed load needs no allowance, because it never fills a partition.
    let allowance =
        retention_bytes(topic).filter(|_| terms != Terms::Mixed).map(|limit| Allowance {
            bytes: usable_bytes(limit) as u64 / u64::from(shares),
            retention_bytes: limit,
            counts_uncompressed: topic_codec(topic).is_some(),
        });
    Some(CheckedOffsets::new(topic.logs().map(|log| log.end), allowance))
}

/// Returns the topic's `compression.type`, unless the brokers keep the producers' compression.
fn topic_codec(topic: &TopicFacts) -> Option<&str> {
    topic.settings.get("compression.type").map(String::as_str).filter(|codec| *codec != "producer")
}

/// Yields the bytes that loads may add to each partition under a `retention.bytes` of `limit`.
fn room_bytes(topic: &TopicFacts, limit: u64) -> impl Iterator<Item = f64> {
    topic.logs().map(move |log| (usable_bytes(limit) - bytes_max(topic, log)).max(0.0))
}

/// Returns the bytes that each of `shares` load generators may add to each partition of `topic`, or
/// `None` if no `retention.bytes` is known.
///
/// If the log sizes are not visible, the allowance of the previous load (`earlier`) is reused,
/// since it has counted the bytes sent so far exactly. A new estimate would count each record
/// already sent as a batch of the maximum size.
pub(super) fn room(
    topic: &TopicFacts,
    shares: u32,
    earlier: Option<Arc<RetentionRoom>>,
) -> Option<Arc<RetentionRoom>> {
    let limit = retention_bytes(topic)?;
    let is_current = |room: &Arc<RetentionRoom>| {
        (!shows_sizes(topic) || is_tiered(topic))
            && (room.retention_bytes, room.partitions()) == (limit, topic.partitions.len())
    };
    Some(earlier.filter(is_current).unwrap_or_else(|| {
        let own_bytes = room_bytes(topic, limit).map(|bytes| bytes as u64 / u64::from(shares));
        Arc::new(RetentionRoom::new(limit, own_bytes, topic_codec(topic).is_some()))
    }))
}

fn is_tiered(topic: &TopicFacts) -> bool {
    topic.settings.get("remote.storage.enable").is_some_and(|value| value == "true")
}

fn shows_sizes(topic: &TopicFacts) -> bool {
    topic.logs().all(|log| log.bytes.is_some())
}

/// Returns the partition, offset and author of a batch which shows that others use `topic`. An
/// application's own batch is preferred.
fn foreign_batch(topic: &TopicFacts) -> Option<(i32, i64, Author)> {
    let batches = (0..).zip(topic.logs()).filter_map(|(partition, log)| {
        log.foreign_batch.map(|(offset, author)| (partition, offset, author))
    });
    batches.min_by_key(|(_, _, author)| *author != Author::Application)
}

/// Returns an upper bound on the size of `log`. If its size is not visible or omits a remote tier,
/// each record counts as a batch of `max.message.bytes`.
fn bytes_max(topic: &TopicFacts, log: LogFacts) -> f64 {
    let batch_bytes = topic.number(BATCH_LIMIT_KEY).unwrap_or(i32::MAX.into());
    match log.bytes {
        Some(bytes) if !is_tiered(topic) => bytes as f64,
        _ => log.end.saturating_sub(log.start) as f64 * batch_bytes as f64,
    }
}

/// Refuses a topic that is unsuitable for `question` regardless of whose records it holds, for
/// example because it is internal or compacted.
pub(super) fn check(topic: &TopicFacts, question: &Question<'_>) -> Result<(), String> {
    let problem = if topic.is_internal || topic.name.starts_with(INTERNAL_PREFIX) {
        "it is an internal topic: name one that is only for load tests"
    } else if topic.permissions.lacks(Operation::Describe) {
        "this user lacks the Describe permission: check the name, and grant Write, Read and Describe"
    } else if topic.partitions.is_empty() {
        "it does not exist, and is not created: check the name, or leave out --topic"
    } else if topic.permissions.lacks(Operation::Write) {
        "this user lacks the Write permission: grant Write, Read and Describe"
    } else if topic.settings.get(CLEANUP_KEY).is_some_and(|policy| policy.contains("compact")) {
        "it is compacted: name a topic with cleanup.policy=delete"
    } else {
        return check_flags(topic, question);
    };
    Err(problem.to_owned())
}

pub(super) fn check_shares(topic: &TopicFacts, shares: u32) -> Result<(), String> {
    let partitions = topic.partitions.len();
    if partitions >= shares as usize {
        return Ok(());
    }
    Err(format!(
        "it has {}: must have at least one for each of the {shares} shares",
        counted(partitions, "partition")
    ))
}

fn check_flags(topic: &TopicFacts, question: &Question<'_>) -> Result<(), String> {
    let Question { need, replication, .. } = question;
    let unconfirmed = |flag: &str| {
        Err(format!(
            "{flag} cannot be confirmed, since the topic's settings are hidden: leave it out, or \
             grant DescribeConfigs"
        ))
    };
    for (flag, asked, actual) in [
        ("--partitions", need.partitions, Some(topic.partitions.len() as u32)),
        ("--replication-factor", replication.replication_factor, Some(replicas(topic))),
        ("--min-isr", replication.min_isr, min_isr(topic)),
    ] {
        match (asked, actual) {
            (Some(asked), None) => return unconfirmed(&format!("{flag} {asked}")),
            (Some(asked), Some(actual)) if asked != actual => {
                return Err(format!(
                    "{flag} {asked}: must be the topic's {actual} or be left out, since ackmark \
                     does not alter the topic"
                ));
            }
            _ => {}
        }
    }
    if need.is_decided_by(Fsync.name()) {
        let Some(count) = topic.number(FLUSH_KEY) else { return unconfirmed("--durability fsync") };
        if count != 1 {
            return Err(format!(
                "--durability fsync: needs a topic with {FLUSH_KEY}=1, and this one has {count}"
            ));
        }
    }
    match topic.number(BATCH_LIMIT_KEY) {
        Some(most)
            if i64::from(need.record_bytes) + FRAMING_BYTES > most
                && !need.setup.producers.compresses() =>
        {
            Err(format!(
                "records of {} B: must be {FRAMING_BYTES} B smaller than its {BATCH_LIMIT_KEY}={most}",
                need.record_bytes
            ))
        }
        _ => Ok(()),
    }
}

/// Returns the replication factor, taken as the fewest replicas of any partition, because a
/// partition has more while it is being reassigned.
pub(super) fn replicas(topic: &TopicFacts) -> u32 {
    topic
        .partitions
        .iter()
        .map(|partition| partition.replicas.len() as u32)
        .min()
        .unwrap_or(0)
        .max(1)
}

pub(super) fn min_isr(topic: &TopicFacts) -> Option<u32> {
    topic.number(MIN_ISR_KEY)?.try_into().ok()
}

/// Returns [`Sign::OutOfSync`] if any partition lacks a leader or a full ISR.
pub(super) fn out_of_sync(topic: &TopicFacts) -> Option<Sign> {
    let short = topic
        .partitions
        .iter()
        .filter(|partition| partition.leader < 0 || partition.in_sync < partition.replicas.len());
    let partitions = short.count();
    (partitions > 0).then_some(Sign::OutOfSync { partitions })
}

/// Returns whether the topic's `cleanup.policy` is not visible. Only writing a record without a key
/// can then show that it is not compacted.
pub(super) fn may_be_compacted(topic: &TopicFacts) -> bool {
    !topic.settings.contains_key(CLEANUP_KEY)
}

/// Returns a message for the user if `error` is how a compacted topic refuses a record without a
/// key. Before 2.4, Kafka reports such a record as corrupt.
pub(super) fn compaction_shown_by(error: &ClientError) -> Option<String> {
    let ClientError::Refused {
        error: code @ (ErrorCode::InvalidRecord | ErrorCode::CorruptMessage),
        ..
    } = error
    else {
        return None;
    };
    Some(format!(
        "it refused a record without a key ({code}), so it is compacted or checks a schema: name a \
         plain topic with cleanup.policy=delete"
    ))
}

/// Tells the user how long the load's `bytes`, summed over all replicas, will stay in the topic.
pub(super) fn remains(topic: &TopicFacts, bytes: f64) -> String {
    let time = match topic.number("retention.ms") {
        None => "for a time that is unknown, since its retention is hidden".to_owned(),
        Some(..0 | i64::MAX) => "with no time limit".to_owned(),
        Some(ms) => {
            format!("for {} (retention.ms)", show_duration(Duration::from_millis(ms as u64)))
        }
    };
    let limit = topic.number(RETENTION_KEY).filter(|limit| *limit >= 0).map(|limit| {
        format!(", or until a partition exceeds {} (retention.bytes)", size(limit as f64))
    });
    format!("Up to {} will stay in the topic {time}{}", size(bytes), limit.unwrap_or_default())
}

/// Returns the notes that the user must see before the first write to `topic`.
pub(super) fn notes(topic: &TopicFacts, terms: Terms) -> Vec<String> {
    let of_terms = match terms {
        Terms::Exclusive => "The load stops if a record arrives that is not ackmark's.",
        Terms::Evicting(_) => {
            "In spite of --mix-records, the load stops if a record arrives that is not ackmark's, \
             since retention.bytes may let the load evict it."
        }
        Terms::Mixed if topic.number(RETENTION_KEY).is_none() => {
            "The topic's retention is unknown, so only --max-write keeps the load from evicting its \
             other records. Its consumers will get generated records."
        }
        Terms::Mixed if retention_bytes(topic).is_some() => {
            "The topic's consumers will get generated records. If the topic has other records, \
             the load stops before any partition exceeds 90 % of retention.bytes."
        }
        Terms::Mixed => "The topic's consumers will get generated records.",
    };
    let of_compaction = may_be_compacted(topic).then_some(
        "The topic's settings are hidden. The run first sends one record without a key, and ends if \
         that shows compaction.",
    );
    let of_syncs = (topic.number(FLUSH_KEY) == Some(1))
        .then_some("The topic has flush.messages=1, so every write is synced.");
    [Some(of_terms), of_compaction, of_syncs].into_iter().flatten().map(str::to_owned).collect()
}
