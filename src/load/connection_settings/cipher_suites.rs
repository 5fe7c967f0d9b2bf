//! Applies `ssl.cipher.suites`, which Java's client and librdkafka write in different notations.

use rustls::SupportedCipherSuite;

use crate::config::client_files::Setting;

/// Returns those of the `supported` suites that `list` allows, in its order.
///
/// Java's client lists the standard names. librdkafka passes its list to OpenSSL, which has names of
/// its own and applies them only to TLS 1.2.
pub(super) fn allowed(
    list: &Setting,
    supported: &[SupportedCipherSuite],
) -> Result<Vec<SupportedCipherSuite>, String> {
    let text = list.text()?;
    let names: Vec<&str> = text.split([',', ':', ' ']).filter(|name| !name.is_empty()).collect();
    if !names.iter().all(|name| is_standard(name) || is_of_openssl(name)) {
        return Err(format!(
            "{}: OpenSSL's keywords and operators, such as HIGH or !aNULL, are not supported; list \
             the suites by name, or remove this key",
            list.origin
        ));
    }
    let named = |name: &&str| {
        let is_it = |suite: &&SupportedCipherSuite| {
            standard_name(**suite) == *name || openssl_name(**suite) == *name
        };
        supported.iter().find(is_it).copied()
    };
    let mut suites: Vec<_> = names.iter().filter_map(named).collect();
    if !names.iter().any(|name| is_standard(name)) {
        suites.splice(..0, supported.iter().copied().filter(|suite| suite.tls13().is_some()));
    }
    if suites.is_empty() {
        let names: Vec<_> = supported.iter().copied().map(standard_name).collect();
        return Err(format!(
            "{}: must list a suite that ackmark supports with the enabled versions of TLS: {}",
            list.origin,
            names.join(", ")
        ));
    }
    Ok(suites)
}

fn is_standard(name: &str) -> bool {
    name.starts_with("TLS_") || name.starts_with("SSL_")
}

fn is_of_openssl(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric) && name.contains('-') && !name.contains('+')
}

/// Returns a name such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
fn standard_name(suite: SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Returns a name such as `ECDHE-RSA-AES128-GCM-SHA256`, for a suite of TLS 1.2.
fn openssl_name(suite: SupportedCipherSuite) -> String {
    let name = standard_name(suite).replace("TLS_", "").replace("WITH_", "");
    name.replace("AES_", "AES").replace("POLY1305_SHA256", "POLY1305").replace('_', "-")
}
