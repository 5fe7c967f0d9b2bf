//! Determines which of a cluster's client quotas apply to one user and client id.

use std::collections::BTreeMap;

use kafka_protocol::messages::DescribeClientQuotasRequest;
use kafka_protocol::messages::describe_client_quotas_response::EntryData;

use super::access::Access;
use super::blocking::Client;
use super::sasl::Login;
use crate::kafka::types::ErrorCode;

pub(crate) const PRODUCE_BYTES: &str = "producer_byte_rate";
pub(crate) const FETCH_BYTES: &str = "consumer_byte_rate";
pub(crate) const REQUEST_TIME: &str = "request_percentage";
/// The load generator's client id, unless the user configures another one for the producers.
pub(crate) const DRIVER_CLIENT_ID: &str = "ackmark-driver";

#[derive(Clone, Debug, Default)]
pub(crate) struct Quotas(Vec<QuotaEntry>);

/// The quotas of one entity.
#[derive(Clone, Debug)]
struct QuotaEntry {
    /// The parts of the quota's entity, as a map from entity type (such as `user`) to name. A name
    /// of `None` means the default entity of that type.
    entity: BTreeMap<String, Option<String>>,
    values: BTreeMap<String, f64>,
}

impl From<EntryData> for QuotaEntry {
    fn from(entry: EntryData) -> QuotaEntry {
        let entity = entry.entity.iter().map(|part| {
            (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string))
        });
        let values = entry.values.iter().map(|quota| (quota.key.to_string(), quota.value));
        QuotaEntry { entity: entity.collect(), values: values.collect() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Quota {
    pub(crate) value: f64,
    /// Whether all clients of the user share this quota, whatever their client id.
    pub(crate) is_shared_by_user: bool,
}

impl Access {
    /// Returns the user name by which the brokers know this client, or `None` if they derive it
    /// from a token or a certificate.
    pub(crate) fn user(&self) -> Option<&str> {
        match (&self.login, &self.tls) {
            (Some(Login::Password { user, .. }), _) => Some(user),
            (None, None) => Some("ANONYMOUS"),
            _ => None,
        }
    }
}

/// How a quota entry matches a user or a client id. Kafka prefers entries in the order of these
/// variants, and compares the user's match before the client id's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    Named,
    Default,
    Any,
}

impl Quotas {
    /// Returns every client quota of the cluster, or `None` if the cluster does not describe them
    /// to this user.
    pub(super) fn describe(client: &mut Client) -> Option<Quotas> {
        let response = client.request(0, DescribeClientQuotasRequest::default()).ok()?;
        let entries = response.entries.filter(|_| response.error_code == ErrorCode::None.code())?;
        Some(Quotas(entries.into_iter().map(QuotaEntry::from).collect()))
    }

    /// Returns the quotas that apply to `user` and `client_id`, by quota name. If `user` is `None`,
    /// entries that name a user do not apply, but the defaults do.
    pub(crate) fn of(&self, user: Option<&str>, client_id: &str) -> BTreeMap<String, Quota> {
        let mut ranked = BTreeMap::new();
        for entry in self.0.iter().filter(|entry| !entry.entity.contains_key("ip")) {
            let matches = |kind: &str, own: Option<&str>| match entry.entity.get(kind) {
                None => Some(Match::Any),
                Some(None) => Some(Match::Default),
                Some(Some(name)) => (Some(name.as_str()) == own).then_some(Match::Named),
            };
            if let Some(rank) = matches("user", user).zip(matches("client-id", Some(client_id))) {
                ranked.insert(rank, &entry.values);
            }
        }
        let mut quotas = BTreeMap::new();
        for ((_, client), values) in ranked {
            for (key, &value) in values {
                quotas
                    .entry(key.clone())
                    .or_insert(Quota { value, is_shared_by_user: client == Match::Any });
            }
        }
        quotas
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_entry_applies_and_a_users_before_a_clients() {
        let entry = |entity: &[(&str, Option<&str>)], value| QuotaEntry {
            entity: entity
                .iter()
                .map(|(kind, name)| (kind.to_string(), name.map(String::from)))
                .collect(),
            values: [(PRODUCE_BYTES.to_owned(), value)].into(),
        };
        let quotas = Quotas(vec![
            entry(&[("client-id", Some("a"))], 1.0),
            entry(&[("user", None)], 2.0),
            entry(&[("user", Some("shop"))], 3.0),
            entry(&[("user", Some("shop")), ("client-id", Some("b"))], 4.0),
        ]);
        for (user, id, value, is_shared_by_user) in [
            (None, "a", 2.0, true),
            (Some("shop"), "a", 3.0, true),
            (Some("shop"), "b", 4.0, false),
        ] {
            assert_eq!(quotas.of(user, id)[PRODUCE_BYTES], Quota { value, is_shared_by_user });
        }
    }
}
