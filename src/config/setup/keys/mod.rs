//! Lists every producer key of each client library, and what a verdict (a run with `--need`) does
//! with it.
//!
//! `scripts/check_producer_keys.py` checks the two tables against the clients' own listings.

use std::sync::LazyLock;

use crate::config::workload::Client;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Applied,
    /// The load generator does not imitate the key, and any value but the default can change
    /// whether the requirement in `--need` is met.
    Unmodelled,
    /// The key is a timeout that the load generator does not imitate. Only a short one makes
    /// records fail.
    Timeout,
    /// The key has no effect on the load.
    Harmless,
    /// The key concerns the brokers' addresses, encryption or authentication.
    Connection,
}

#[derive(Debug)]
pub(crate) struct Key {
    pub(crate) role: Role,
    /// The key's names. The first is the canonical one, and the others are aliases.
    pub(crate) names: Vec<&'static str>,
    pub(crate) default: &'static str,
}

fn parse(table: &'static str) -> Vec<Key> {
    let key = |line: &'static str| {
        let mut columns = line.splitn(3, ' ');
        let role = match columns.next()? {
            "applied" => Role::Applied,
            "unmodelled" => Role::Unmodelled,
            "timeout" => Role::Timeout,
            "harmless" => Role::Harmless,
            "connection" => Role::Connection,
            _ => return None,
        };
        let names = columns.next()?.split('|').collect();
        Some(Key { role, names, default: columns.next().unwrap_or_default() })
    };
    table.lines().filter_map(key).collect()
}

/// Returns the key called `name` in either client library.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    Client::ALL.into_iter().find_map(|(_, client)| client.key(name))
}

impl Client {
    pub(crate) fn keys(self) -> &'static [Key] {
        static JAVA: LazyLock<Vec<Key>> = LazyLock::new(|| parse(include_str!("java.txt")));
        static LIBRDKAFKA: LazyLock<Vec<Key>> =
            LazyLock::new(|| parse(include_str!("librdkafka.txt")));
        match self {
            Client::Java => &JAVA,
            Client::Librdkafka => &LIBRDKAFKA,
        }
    }

    pub(crate) fn key(self, name: &str) -> Option<&'static Key> {
        self.keys().iter().find(|key| key.names.contains(&name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_key() {
        let mut page = "# Producer keys\n\nThis page lists what a verdict does with each key of \
            [a producer's configuration](producers.md). The client's default follows each key in \
            parentheses.\n"
            .to_owned();
        for (_, client) in Client::ALL {
            page += &format!("\n## {}\n", client.label());
            for (role, lead) in [
                (Role::Applied, "These keys are applied to the load"),
                (
                    Role::Unmodelled,
                    "These keys are not applied. A value that can change the verdict is \
                     [refused](producers.md#settings-that-are-not-applied)",
                ),
                (
                    Role::Timeout,
                    "These timeouts are not applied. The verdict is inconclusive if the run \
                     reaches one that your configuration sets",
                ),
                (Role::Harmless, "These keys are ignored, because they do not affect the load"),
                (
                    Role::Connection,
                    "These keys concern the connection and the login, and do not affect the load. \
                     `--command-config` reads [some of them](running-clusters.md#tls-and-sasl), but \
                     Kerberos is not supported",
                ),
            ] {
                let keys = client.keys().iter().filter(|key| key.role == role).map(|key| {
                    let names = key.names.join("` or `");
                    match (key.default, role) {
                        ("", _) | (_, Role::Connection) => format!("`{names}`"),
                        (default, _) => format!("`{names}` ({default})"),
                    }
                });
                page += &format!(
                    "\n**{lead}:** {}.\n",
                    keys.into_iter().collect::<Vec<_>>().join(", ")
                );
            }
        }
        expect_test::expect_file![concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/docs/reference/producer-keys.md"
        )]
        .assert_eq(&page);
    }
}
