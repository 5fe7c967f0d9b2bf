//! Encryption and authentication of client connections.

use super::sasl::Login;
use crate::runtime::engine::tls::Tls;

/// Kafka's `security.protocol` as two options: SSL sets `tls`, SASL_PLAINTEXT sets `login`, and
/// SASL_SSL sets both.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The TLS settings, or `None` for plaintext.
    pub tls: Option<Tls>,
    /// The SASL credentials, if any.
    pub login: Option<Login>,
}

impl Access {
    /// Returns these settings with the host of `address`, a broker's advertised address, as the TLS
    /// server name.
    pub(crate) fn for_broker(&self, address: &str) -> Access {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let tls = self.tls.as_ref().map(|tls| tls.for_host(host.trim_matches(['[', ']'])));
        Access { tls, login: self.login.clone() }
    }
}
