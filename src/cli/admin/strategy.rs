//! Warns when an admin command leaves an unclean recovery strategy configured that has no effect.
//!
//! A disabled recovery manager is not detected here. Only the controller knows that setting, and it
//! warns in its own log.

use std::collections::BTreeMap;

use super::{AdminError, features};
use crate::cli::say;
use crate::kafka::protocol::metadata::topic_config::{self, COMPAT, UNCLEAN_RECOVERY};
use crate::kafka::types::{Compat, ErrorCode, UncleanRecovery};
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::settings::Whose;

type Values = BTreeMap<String, String>;

/// Warns if the settings `set`, which the cluster has just accepted, leave
/// `unclean.recovery.strategy` without effect. The values are passed in because the broker may not
/// have applied them yet.
pub(super) fn warn_of_settings(client: &mut Client, whose: Whose<'_>, set: &[(String, String)]) {
    if set.iter().any(|(key, _)| key == UNCLEAN_RECOVERY || key == COMPAT) {
        report(features::elr_level(client).and_then(|level| check(client, level, whose, set)));
    }
}

/// Warns of each `unclean.recovery.strategy`, of the cluster or a topic, that has no effect now
/// that `eligible.leader.replicas.version` is `level`.
pub(super) fn warn_of_level(client: &mut Client, level: i16) {
    report(check(client, level, Whose::Cluster, &[]));
}

/// Prints a warning if ackmark could not determine whether the recovery strategy has an effect. The
/// command still succeeds, since its change has been applied.
fn report(checked: Result<(), AdminError>) {
    if let Err(error) = checked {
        say(&format!("warning: cannot tell whether {UNCLEAN_RECOVERY} has an effect: {error}"));
    }
}

fn check(
    client: &mut Client,
    level: i16,
    whose: Whose<'_>,
    set: &[(String, String)],
) -> Result<(), AdminError> {
    let mut values = client.configs(Whose::Cluster)?;
    if let Whose::Topic(name) = whose {
        match client.configs(whose) {
            Err(ClientError::Refused { error: ErrorCode::UnknownTopicOrPartition, .. }) => {}
            own => values.extend(own?),
        }
        values.extend(set.iter().cloned());
        warn(&format!("topic {name}"), level, &values);
        return Ok(());
    }
    values.extend(set.iter().cloned());
    warn("cluster default", level, &values);
    for topic in client.topics_with_configs(&[])? {
        if topic.configs.contains_key(UNCLEAN_RECOVERY) || topic.configs.contains_key(COMPAT) {
            let mut values = values.clone();
            values.extend(topic.configs);
            warn(&format!("topic {}", topic.name), level, &values);
        }
    }
    Ok(())
}

fn warn(whose: &str, level: i16, values: &Values) {
    let compat =
        values.get(COMPAT).and_then(|value| topic_config::compat(value)).unwrap_or(Compat::Kip);
    let strategy = values.get(UNCLEAN_RECOVERY).and_then(|value| {
        UncleanRecovery::ACCEPTED.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(value))
    });
    if let Some(warning) = strategy.and_then(|(_, recovery)| recovery.warning(level, compat, true))
    {
        say(&format!("warning: {whose}: {warning}"));
    }
}
