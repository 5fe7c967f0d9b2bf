//! Recognises the plain files from which releases up to b564ec2e may have derived other producer
//! settings. A history of such a file continues across the upgrade, whereas for any other file, other
//! settings are the user's change.

use super::{Setting, library, plain};
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

type Entry = (String, Setting);

/// Returns whether INI sections or placeholders make the producer's settings in `effective` differ
/// from those that are `written`.
pub(super) fn has_other_tuning(written: &[Entry], effective: &[Entry]) -> bool {
    !tuning(written).eq(tuning(effective))
}

/// Returns whether a setting in `written` has a name whose meaning depends on the `client`.
pub(super) fn has_librdkafkas_name(written: &[Entry], client: Client) -> bool {
    let is_ignored = |key| client == Client::Java && client.key(&plain(key).1).is_none();
    tuning(written).any(|(key, _)| library::topic_key(key).is_some() || is_ignored(key))
}

/// Returns the library that has more of the keys in `written`, whatever their values.
pub(super) fn client_by_majority(written: &[Entry]) -> Client {
    let count = |client: Client| {
        written.iter().filter(|(key, _)| client.key(&plain(key).1).is_some()).count()
    };
    if count(Client::Librdkafka) > count(Client::Java) { Client::Librdkafka } else { Client::Java }
}

/// Yields the keys and values of those `entries` that either library applies to its producer.
fn tuning(entries: &[Entry]) -> impl Iterator<Item = (&str, &str)> {
    let is_applied = |key: &str| {
        let name = library::topic_key(key).map_or_else(|| plain(key).1, str::to_owned);
        keys::find(&name).is_some_and(|known| known.role == Role::Applied)
    };
    let pairs = entries.iter().map(|(key, setting)| (key.as_str(), setting.value.as_str()));
    pairs.filter(move |(key, _)| is_applied(key))
}

#[cfg(test)]
mod tests {
    use super::super::ClientFile;
    use super::*;

    #[test]
    fn only_a_file_whose_reading_has_changed_is_marked() {
        let java = Some(Client::Java);
        for (text, named, expected) in [
            ("acks=all\nlinger.ms=5\nbuffer.memory=1048576", None, false),
            ("linger.ms=5", None, false),
            (
                "[default]\nqueue.buffering.max.ms=5\nsasl.username=${ACKMARK_UNSET:-me}",
                None,
                false,
            ),
            ("linger.ms=5\nlog_level=INFO", java, false),
            ("linger.ms=5\nlog_level=INFO", None, true),
            ("linger.ms=0.5", None, true),
            ("queue.buffering.max.ms=50", java, true),
            ("topic.acks=1", None, true),
            ("[producer]\nlinger.ms=5\n[consumer]\nlinger.ms=50", None, true),
            ("linger.ms=${ACKMARK_UNSET:-50}", None, true),
        ] {
            assert_eq!(ClientFile::parse("f", text, named).unwrap().is_reread, expected, "{text}");
        }
    }
}
