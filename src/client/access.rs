//! Encryption and authentication of client connections.

use super::sasl::Login;
use crate::engine::tls::Tls;

/// Kafka's `security.protocol` in two parts: PLAINTEXT has neither, SSL the first, SASL_PLAINTEXT the
/// second, SASL_SSL both.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// How connections are encrypted, if they are.
    pub tls: Option<Tls>,
    /// Who logs in on each, if anybody does.
    pub login: Option<Login>,
}

impl Access {
    /// For the broker that advertises `address` (`host:port`): its host is the TLS server name.
    pub(crate) fn for_broker(&self, address: &str) -> Access {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let tls = self.tls.as_ref().map(|tls| tls.for_host(host.trim_matches(['[', ']'])));
        Access { tls, login: self.login.clone() }
    }
}
