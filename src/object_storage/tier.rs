//! The slow tier: what its bucket and its objects are called.

use std::ops::Range;

use crate::types::{Format, LeaderEpoch, Offset, TopicPartition, UnsupportedVersion};

/// The slow tier is a bucket beside those of the zones, and is called so where a zone is named: it outlives
/// each of them.
pub const TIER: &str = "tier";

/// What the names of the slow tier's objects begin with.
const PREFIX: &str = "ackmark/tier/";

/// A tier object is record batches without a header, so its version is a suffix of its key.
const FORMAT: Format = Format { name: "tier object", newest: 1 };

/// The name of a copy in the slow tier. Batches that end with the same record, by offset and leader
/// epoch, are the same: whoever stores them under this name stores the same bytes.
pub fn tier_key(
    cluster: &str,
    TopicPartition { topic, partition }: TopicPartition,
    offsets: &Range<Offset>,
    last: LeaderEpoch,
) -> String {
    let (start, end) = (offsets.start.0, offsets.end.0);
    format!("{PREFIX}{cluster}/{topic}/{partition}/{start:020}-{end}-{last}.v{}", FORMAT.newest)
}

/// Whether an object of this name is the slow tier's, which has no head.
pub fn is_of_tier(key: &str) -> bool {
    key.starts_with(PREFIX)
}

/// A key without a suffix is version 0, which has the same contents as version 1.
pub(super) fn check_version(key: &str) -> Result<(), UnsupportedVersion> {
    let name = key.rsplit('/').next().unwrap_or(key);
    name.split_once(".v").map_or(Ok(()), |(_, version)| FORMAT.check(version))
}
