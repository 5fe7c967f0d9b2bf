//! Version checks for stored objects.

use super::object::{Head, MAGIC, VERSION};
use super::tier;
use crate::kafka::types::{Format, UnsupportedVersion};

const WAL_OBJECT: Format = Format { name: "WAL object", newest: VERSION as u32 };

/// Checks the version of the object `key`. `start` holds its first bytes, or is empty if the read
/// began further in.
pub(crate) fn check_version(key: &str, start: &[u8]) -> Result<(), UnsupportedVersion> {
    if tier::is_of_tier(key) {
        return tier::check_version(key);
    }
    let Some([high, low, rest @ ..]) = start.strip_prefix(MAGIC) else { return Ok(()) };
    let version = u16::from_be_bytes([*high, *low]);
    if version <= VERSION {
        return Ok(());
    }
    // If the header's checksum matches once the version field is set to the current version, the
    // field is corrupt rather than newer. `Head::read` reports that later.
    let repaired = [&MAGIC[..], &VERSION.to_be_bytes(), rest].concat();
    if Head::read(key, &repaired).is_ok() { Ok(()) } else { WAL_OBJECT.check(version) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition};

    #[test]
    fn tier_objects_carry_their_version_in_the_key() {
        let id = TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(0) };
        let key = tier::tier_key("cluster.v9", id, &(Offset(0)..Offset(5)), LeaderEpoch(2));
        let unversioned = key.strip_suffix(".v1").expect("a version suffix");
        assert_eq!(check_version(&key, &[]), Ok(()));
        assert_eq!(check_version(unversioned, &[]), Ok(()));
        let error = check_version(&format!("{unversioned}.v2"), &[]).expect_err("newer");
        assert!(error.to_string().starts_with("tier object version 2 is not"), "{error}");
    }

    #[test]
    fn a_newer_wal_object_is_refused_by_name() {
        let error = check_version("key", b"AKW1\0\x02another layout").expect_err("newer");
        assert!(error.to_string().starts_with("WAL object version 2 is not"), "{error}");
    }
}
