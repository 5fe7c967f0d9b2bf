//! The names of the bucket and objects of the slow tier: the object storage that survives the loss
//! of any zone.

use std::ops::Range;

use crate::kafka::types::{Format, LeaderEpoch, Offset, TopicPartition, UnsupportedVersion};

/// The name that stands in for a zone to address the slow tier's bucket, which survives the loss of
/// any zone.
pub const TIER: &str = "tier";

/// The key prefix of the slow tier's objects.
const PREFIX: &str = "ackmark/tier/";

/// The format of a tier object. Such an object holds only record batches and has no header, so its
/// version is a suffix of its key.
const FORMAT: Format = Format { name: "tier object", newest: 1 };

/// Returns the key of a range of batches in the slow tier. The offsets and the last leader epoch
/// determine the contents, so every writer of a key stores the same bytes.
pub fn tier_key(
    cluster: &str,
    TopicPartition { topic, partition }: TopicPartition,
    offsets: &Range<Offset>,
    last: LeaderEpoch,
) -> String {
    let (start, end) = (offsets.start.0, offsets.end.0);
    format!("{PREFIX}{cluster}/{topic}/{partition}/{start:020}-{end}-{last}.v{}", FORMAT.newest)
}

/// Returns whether `key` belongs to the slow tier (the bucket that survives the loss of any zone),
/// whose objects have no header.
pub fn is_of_tier(key: &str) -> bool {
    key.starts_with(PREFIX)
}

/// Checks the version in the suffix of `key`. A key without a suffix is version 0, which has the
/// same contents as version 1.
pub(super) fn check_version(key: &str) -> Result<(), UnsupportedVersion> {
    let name = key.rsplit('/').next().unwrap_or(key);
    name.split_once(".v").map_or(Ok(()), |(_, version)| FORMAT.check(version))
}
