//! The topic settings that govern a log: retention, segment size, batch size, flushes.
//!
//! Without them a log keeps everything, unlike Kafka's, which keeps seven days.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{ClusterMetadata, ConfigError, ConfigResource};
use crate::kafka::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::kafka::protocol::remote_wal::event::METADATA_TOPIC;
use crate::kafka::types::Flush;

pub(crate) const RETENTION_MS: &str = "retention.ms";
pub(crate) const RETENTION_BYTES: &str = "retention.bytes";
pub(crate) const LOCAL_RETENTION_MS: &str = "local.retention.ms";
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";
pub(crate) const SEGMENT_MS: &str = "segment.ms";
pub(crate) const MESSAGE_BYTES_MAX: &str = "max.message.bytes";
pub(crate) const FLUSH_MESSAGES: &str = "flush.messages";
pub(crate) const FLUSH_MS: &str = "flush.ms";
pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPRESSION: &str = "compression.type";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// `i64::MAX` as text, which Kafka's time settings use to mean "never".
const NEVER: &str = "9223372036854775807";
const INT_MAX: i64 = i32::MAX as i64;

/// Every log setting with its default, or `None` if the default comes from the broker's
/// configuration file.
pub(super) const KEYS: [(&str, Option<&str>); 11] = [
    (RETENTION_MS, Some("-1")),
    (RETENTION_BYTES, Some("-1")),
    (LOCAL_RETENTION_MS, Some("-2")),
    (SEGMENT_BYTES, None),
    (SEGMENT_MS, Some(NEVER)),
    (MESSAGE_BYTES_MAX, None),
    (FLUSH_MESSAGES, None),
    (FLUSH_MS, None),
    (CLEANUP_POLICY, Some("delete")),
    (COMPRESSION, Some("producer")),
    (TIMESTAMP_TYPE, Some("CreateTime")),
];

/// Returns the fixed values of an internal topic, which override topic and cluster settings.
pub(super) fn fixed(topic: &str) -> &'static [(&'static str, &'static str)] {
    match topic {
        // The group coordinators compact this topic. Deleting by age or size would lose committed
        // offsets.
        OFFSETS_TOPIC => {
            &[(CLEANUP_POLICY, "compact"), (RETENTION_MS, "-1"), (RETENTION_BYTES, "-1")]
        }
        // Brokers read each record of the remote WAL's metadata topic once, on arrival, and forget
        // an object after 15 minutes.
        METADATA_TOPIC => &[(RETENTION_MS, "900000"), (RETENTION_BYTES, "67108864")],
        _ => &[],
    }
}

/// Rejects a value that differs from the one fixed for an internal topic, since it would have no
/// effect.
pub(crate) fn check_fixed(topic: &str, key: &str, value: &str) -> Result<(), ConfigError> {
    match fixed(topic).iter().find(|(name, allowed)| *name == key && *allowed != value) {
        Some(&(key, allowed)) => Err(ConfigError::Value { key, value: value.to_owned(), allowed }),
        None => Ok(()),
    }
}

/// A topic's log settings. `None` means no limit, or the broker's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPolicy {
    pub(crate) retention_ms: Option<u64>,
    pub(crate) retention_bytes: Option<u64>,
    /// `local.retention.ms`. When a topic has `ackmark.remote.wal.republish=comprehensive`,
    /// segments older than this are not uploaded to the remote WAL again.
    pub(crate) local_retention_ms: Option<u64>,
    pub(crate) segment_bytes: Option<u64>,
    pub(crate) segment_ms: Option<u64>,
    pub(crate) message_bytes_max: Option<u64>,
    pub(crate) flush_messages: Option<u64>,
    pub(crate) flush_ms: Option<u64>,
}

impl LogPolicy {
    /// Returns this policy with `key` set to `value`, or an error if either is invalid.
    pub(crate) fn with(mut self, key: &str, value: &str) -> Result<LogPolicy, ConfigError> {
        let unknown = || ConfigError::UnknownKey { key: key.to_owned() };
        let (key, default) = KEYS.into_iter().find(|(name, _)| *name == key).ok_or_else(unknown)?;
        let refused = |allowed| ConfigError::Value { key, value: value.to_owned(), allowed };
        let number = |range: RangeInclusive<i64>, allowed| match value.trim().parse::<i64>() {
            Ok(number) if range.contains(&number) => {
                Ok(u64::try_from(number).ok().filter(|_| number < i64::MAX))
            }
            _ => Err(refused(allowed)),
        };
        let limit = || number(-1..=i64::MAX, "a whole number from 0, or -1 for no limit");
        let positive = || number(1..=i64::MAX, "a whole number from 1");
        match key {
            RETENTION_MS => self.retention_ms = limit()?,
            RETENTION_BYTES => self.retention_bytes = limit()?,
            LOCAL_RETENTION_MS => {
                let allowed = "a whole number from 0, -1 for no limit, or -2 for retention.ms";
                self.local_retention_ms = number(-2..=i64::MAX, allowed)?;
            }
            SEGMENT_BYTES => {
                let allowed = "a whole number from 1048576 to 2147483647";
                self.segment_bytes = number(1 << 20..=INT_MAX, allowed)?;
            }
            SEGMENT_MS => self.segment_ms = positive()?,
            MESSAGE_BYTES_MAX => {
                let allowed = "a whole number from 0 to 2147483647";
                self.message_bytes_max = number(0..=INT_MAX, allowed)?;
            }
            FLUSH_MESSAGES => self.flush_messages = positive()?,
            FLUSH_MS => self.flush_ms = number(0..=i64::MAX, "a whole number from 0")?,
            _ if default == Some(value) => {}
            CLEANUP_POLICY => return Err(refused("delete (compaction is not supported)")),
            COMPRESSION => return Err(refused("producer (brokers do not recompress)")),
            _ => return Err(refused("CreateTime (brokers do not rewrite timestamps)")),
        }
        Ok(self)
    }

    /// Returns the topic's flush policy, or `None` if it sets neither `flush.messages` nor
    /// `flush.ms`. The broker's policy `own` supplies the value that the topic does not set.
    pub(crate) fn flush(&self, own: Option<Flush>) -> Option<Flush> {
        self.flush_messages.or(self.flush_ms)?;
        let own = own.unwrap_or(Flush { messages: u64::MAX, interval: Duration::MAX });
        Some(match self.flush_ms {
            Some(0) => Flush { messages: 1, ..own },
            ms => Flush {
                messages: self.flush_messages.unwrap_or(own.messages),
                interval: ms.map_or(own.interval, Duration::from_millis),
            },
        })
    }
}

impl ClusterMetadata {
    /// Returns the log settings (retention, segments, batch size, flushes) of topic `name`, falling
    /// back to the cluster's values. Unrecognised values count as unset.
    pub(crate) fn log_policy(&self, name: &str) -> LogPolicy {
        let (cluster, topic) = (ConfigResource::Cluster, ConfigResource::Topic(name.to_owned()));
        let mut values: Vec<_> = self.configs(&cluster).chain(self.configs(&topic)).collect();
        values.extend_from_slice(fixed(name));
        let set = |policy: LogPolicy, (key, value)| policy.with(key, value).unwrap_or(policy);
        values.into_iter().fold(LogPolicy::default(), set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::protocol::metadata::Record;
    use crate::kafka::types::Offset;

    #[test]
    fn every_default_is_accepted_and_sets_no_limit() {
        for (key, default) in KEYS.into_iter().filter_map(|(key, default)| Some((key, default?))) {
            assert_eq!(LogPolicy::default().with(key, default), Ok(LogPolicy::default()));
        }
    }

    #[test]
    fn a_value_that_cannot_be_honoured_is_refused() {
        for (key, value) in [
            (RETENTION_MS, "-2"),
            (RETENTION_BYTES, "1GB"),
            (LOCAL_RETENTION_MS, "-3"),
            (SEGMENT_BYTES, "1048575"),
            (SEGMENT_MS, "0"),
            (MESSAGE_BYTES_MAX, "2147483648"),
            (FLUSH_MESSAGES, "0"),
            (FLUSH_MS, ""),
            (CLEANUP_POLICY, "compact"),
            (COMPRESSION, "zstd"),
            (TIMESTAMP_TYPE, "LogAppendTime"),
        ] {
            let message = LogPolicy::default().with(key, value).unwrap_err().to_string();
            assert!(message.starts_with(&format!("{key} = {value}: must be ")), "{message}");
        }
        assert!(check_fixed(OFFSETS_TOPIC, RETENTION_MS, "5").is_err());
    }

    #[test]
    fn the_clusters_retention_yields_to_a_topics_and_spares_committed_offsets() {
        let mut metadata = ClusterMetadata::default();
        let kept = ConfigResource::Topic("kept".to_owned());
        for (offset, resource, value) in [(0, ConfigResource::Cluster, "5"), (1, kept, "-1")] {
            let (name, value) = (RETENTION_MS.to_owned(), Some(value.to_owned()));
            metadata.apply(Offset(offset), &Record::Config { resource, name, value }).unwrap();
        }
        let topics = ["any", "kept", OFFSETS_TOPIC, METADATA_TOPIC];
        let found = topics.map(|name| metadata.log_policy(name).retention_ms);
        assert_eq!(found, [Some(5), None, None, Some(900_000)]);
    }
}
