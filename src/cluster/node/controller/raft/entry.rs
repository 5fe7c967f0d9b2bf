//! Converts between Raft entries and record batches.
//!
//! A batch carries the log end offset and the epoch at which the controller built it. The leader
//! appends it only if both still match, and otherwise appends a blank entry. Every entry is
//! therefore based on exactly the records before it, and nothing is applied twice or skipped when a
//! leader with writes in flight is deposed and re-elected.

use bytes::Bytes;
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};

use super::{Entry, LogId, Node, NodeId};
use crate::cluster::node::controller::metadata_log::{EntryId, LogEntry, MetadataLogError};
use crate::kafka::record::{BatchBuilder, parse_batch, records, stamp};
use crate::kafka::types::{LeaderEpoch, Offset};

/// The control record type of a blank Raft entry. This type and the two below are stored in Kafka's
/// key format (version, type), and are far above the numbers that Kafka uses.
const BLANK: i16 = 1000;
const MEMBERSHIP: i16 = 1001;
pub(super) const SNAPSHOT_HEADER: i16 = 1002;

/// One batch of metadata records, stamped with the log end offset and the epoch at which the
/// controller built it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::cluster::node::controller) struct MetadataBatch(
    pub(in crate::cluster::node::controller) Bytes,
);

/// Converts `entry` to the batch to append to a log that ends at `end`. A metadata batch that was
/// built for another offset or epoch becomes a blank entry.
pub(super) fn to_batch(entry: Entry, end: Offset) -> Bytes {
    let epoch = epoch(entry.log_id.leader_id.term);
    match entry.payload {
        EntryPayload::Normal(MetadataBatch(batch)) if is_decided_at(&batch, end, epoch) => batch,
        EntryPayload::Normal(_) | EntryPayload::Blank => control_batch(BLANK, &[], end, epoch),
        EntryPayload::Membership(membership) => {
            let value = postcard::to_stdvec(&membership).unwrap_or_default();
            control_batch(MEMBERSHIP, &value, end, epoch)
        }
    }
}

/// Converts a stored batch back to a Raft entry. Returns `None` for a control batch that cannot be
/// decoded or has an unknown type.
pub(super) fn from_log(found: &LogEntry) -> Option<Entry> {
    let payload = if found.is_control {
        match control_record(&found.batch)? {
            (BLANK, _) => EntryPayload::Blank,
            (MEMBERSHIP, value) => {
                let membership: Membership<NodeId, Node> = postcard::from_bytes(&value).ok()?;
                EntryPayload::Membership(membership)
            }
            _ => return None,
        }
    } else {
        EntryPayload::Normal(MetadataBatch(found.batch.clone()))
    };
    Some(Entry { log_id: log_id(found.id), payload })
}

/// Converts a stored batch like [`from_log`], but returns an error for an unknown control record.
pub(super) fn decode_entry(found: &LogEntry) -> Result<Entry, MetadataLogError> {
    let foreign = || MetadataLogError::Foreign {
        path: format!("entry {}", found.id.index).into(),
        what: "control record",
    };
    from_log(found).ok_or_else(foreign)
}

/// Builds a control batch with one record of type `kind`. The batch uses no offset.
pub(super) fn control_batch(kind: i16, value: &[u8], at: Offset, epoch: LeaderEpoch) -> Bytes {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    let key = [0i16.to_be_bytes(), kind.to_be_bytes()].concat();
    builder.push(0, Some(&key), value);
    let mut batch = builder.finish_control().to_vec();
    stamp(&mut batch, at, epoch);
    Bytes::from(batch)
}

/// Returns the type and the value of a control batch's record.
pub(super) fn control_record(batch: &Bytes) -> Option<(i16, Bytes)> {
    let record = records(batch).ok()?.next()?.ok()?;
    let [0, 0, high, low] = record.key? else { return None };
    Some((i16::from_be_bytes([*high, *low]), batch.slice_ref(record.value?)))
}

/// Converts a Raft term to a leader epoch. Terms count elections, so they stay far below 2^31.
pub(super) fn epoch(term: u64) -> LeaderEpoch {
    LeaderEpoch(i32::try_from(term).unwrap_or(i32::MAX))
}

pub(super) fn log_id(id: EntryId) -> LogId {
    let term = u64::try_from(id.epoch.0).unwrap_or(0);
    LogId::new(super::CommittedLeaderId::new(term, NodeId::default()), id.index)
}

pub(super) fn entry_id(id: &LogId) -> EntryId {
    EntryId { epoch: epoch(id.leader_id.term), index: id.index }
}

fn is_decided_at(batch: &Bytes, end: Offset, epoch: LeaderEpoch) -> bool {
    parse_batch(batch).is_ok_and(|header| {
        header.base_offset == end && header.leader_epoch == epoch && !header.is_control()
    })
}
