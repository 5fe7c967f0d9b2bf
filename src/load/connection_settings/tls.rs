//! Builds the TLS configuration (trusted authorities and the client certificate) from the flags and
//! the client's properties.

use std::path::{Path, PathBuf};

use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, SupportedProtocolVersion};

use super::keystore::{Keystore, Passwords};
use super::{cipher_suites, ec_key};
use crate::config::client_files::{Properties, Setting};
use crate::config::files;
use crate::runtime::engine::tls::{self, ALGORITHM_HINT, Identity, Tls, Trust};

// Each list has the Java client's keys first, then librdkafka's. A key that ends in `location`
// names a file, and the others hold PEM text.
const AUTHORITIES: &[&str] =
    &["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];
const CHAIN: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
];
const KEY: &[&str] = &["ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];

/// The supported versions of TLS by their names in Java, newest first.
static VERSIONS: [(&str, &SupportedProtocolVersion); 2] =
    [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];

const NO_CERTIFICATE: &str =
    "must have a certificate in PEM, which begins with -----BEGIN CERTIFICATE";

/// The values of `--tls`, `--tls-ca`, `--tls-cert` and `--tls-key`.
#[derive(Default)]
pub(crate) struct TlsOptions {
    pub(crate) tls: bool,
    pub(crate) tls_ca: Option<PathBuf>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
}

impl TlsOptions {
    pub(super) fn resolve(
        &self,
        file: &mut Properties,
        is_required: bool,
    ) -> Result<Option<Tls>, String> {
        if !(is_required || self.tls || self.tls_ca.is_some() || self.tls_cert.is_some()) {
            return Ok(None);
        }
        // The store types are ignored, because a store's format is detected from its content.
        file.take("ssl.truststore.type");
        file.take("ssl.keystore.type");
        let verifies_names = match file.take("ssl.endpoint.identification.algorithm") {
            Some(setting) if setting.value.is_empty() => false,
            Some(setting) => setting.choice(&[("https", true), ("none", false)])?,
            None => true,
        };
        if let Some(list) = take_set(file, "ssl.crl.location") {
            return Err(format!(
                "{}: revocation lists are not supported; remove this key to connect without \
                 checking whether a broker's certificate is revoked",
                list.origin
            ));
        }
        let versions = versions(file)?;
        let mut suites = tls::cipher_suites();
        suites.retain(|suite| versions.contains(&suite.version()));
        if let Some(list) = take_set(file, "ssl.cipher.suites") {
            suites = cipher_suites::allowed(&list, &suites)?;
        }
        let authorities = self.authorities(file)?;
        let (origin, identities) = self.identities(file)?.unzip();
        let origin = origin.as_deref().unwrap_or("--tls");
        let completed =
            |(chain, key): Identity| ec_key::completed(key, &chain[0]).map(|key| (chain, key));
        let identities: Result<_, _> = identities.into_iter().flatten().map(completed).collect();
        let tls = identities.and_then(|all| Tls::new(authorities, all, verifies_names, suites));
        tls.map(Some).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                format!("{origin}: the private key does not belong to the first certificate")
            }
            error => format!("{origin}: {error}{ALGORITHM_HINT}"),
        })
    }

    fn authorities(&self, file: &mut Properties) -> Result<Trust, String> {
        let store = file.take("ssl.truststore.password").as_ref().map(Setting::text).transpose()?;
        let passwords = Passwords { store, key: None };
        let flag = ("--tls-ca", self.tls_ca.as_deref());
        let Some((origin, store)) = load(flag, file, AUTHORITIES, &passwords)? else {
            let mut authorities = RootCertStore::empty();
            authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            let none = "--tls: this system has no trusted authorities: pass --tls-ca FILE";
            return if authorities.is_empty() {
                Err(none.to_owned())
            } else {
                Ok(authorities.into())
            };
        };
        if store.certificates.is_empty() {
            return Err(format!("{origin}: {NO_CERTIFICATE}"));
        }
        Trust::configured(store.certificates).map_err(|error| format!("{origin}: {error}"))
    }

    /// Returns the client's identities, each with a certificate, and their origin for messages.
    fn identities(&self, file: &mut Properties) -> Result<Option<(String, Vec<Identity>)>, String> {
        let [store, key] = ["ssl.keystore.password", "ssl.key.password"]
            .map(|key| file.take(key).as_ref().map(Setting::text).transpose());
        let (store, key) = (store?, key?);
        let passwords = Passwords { key: key.or(store.clone()), store };
        let flag = ("--tls-cert", self.tls_cert.as_deref());
        let Some((origin, store)) = load(flag, file, CHAIN, &passwords)? else { return Ok(None) };
        let Keystore { certificates, mut identities } = store;
        if certificates.is_empty() {
            return Err(format!("{origin}: {NO_CERTIFICATE}"));
        }
        identities.retain(|(chain, _)| !chain.is_empty());
        let flag = ("--tls-key", self.tls_key.as_deref());
        if let Some((origin, store)) = load(flag, file, KEY, &passwords)? {
            let first = store.identities.into_iter().next();
            let (_, key) = first.ok_or(format!("{origin}: has no private key"))?;
            let chain = identities.into_iter().next().map_or(certificates, |(chain, _)| chain);
            identities = vec![(chain, key)];
        }
        if identities.is_empty() {
            return Err(format!(
                "{origin}: has no private key: pass --tls-key FILE, or set ssl.key.location"
            ));
        }
        Ok(Some((origin, identities)))
    }
}

fn take_set(file: &mut Properties, key: &str) -> Option<Setting> {
    file.take(key).filter(|setting| !setting.value.is_empty())
}

/// Returns the versions of TLS that Java's client would offer: those in `ssl.enabled.protocols`, up
/// to the one that `ssl.protocol` names.
fn versions(file: &mut Properties) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let newest = [("TLSv1.3", 0), ("TLSv1.2", 1), ("TLS", 0), ("SSL", 0), ("Default", 0)];
    let newest = take_set(file, "ssl.protocol").map(|setting| setting.choice(&newest));
    let mut allowed = VERSIONS[newest.transpose()?.unwrap_or(0)..].to_vec();
    if let Some(enabled) = take_set(file, "ssl.enabled.protocols") {
        let names: Vec<_> = allowed.iter().map(|(name, _)| *name).collect();
        let list = enabled.text()?;
        allowed.retain(|(name, _)| list.split(',').any(|listed| listed.trim() == *name));
        if allowed.is_empty() {
            return Err(format!(
                "{}: must list {}, since ackmark supports no older version, and ssl.protocol \
                 allows no newer one",
                enabled.quoted(),
                names.join(" or ")
            ));
        }
    }
    Ok(allowed.into_iter().map(|(_, version)| version).collect())
}

/// Loads the keystore at the flag's `path`, or else the one that the first set key of `keys` gives.
/// Returns the store with its origin for messages, or `None` if neither names one.
fn load(
    (flag, path): (&str, Option<&Path>),
    file: &mut Properties,
    keys: &[&str],
    passwords: &Passwords,
) -> Result<Option<(String, Keystore)>, String> {
    let (origin, bytes) = if let Some(path) = path {
        (format!("{flag} {}", path.display()), files::read_bytes(path))
    } else {
        let set = |key| Some((key, take_set(file, key)?));
        match keys.iter().copied().find_map(set) {
            None => return Ok(None),
            Some((key, setting)) if key.ends_with("location") => {
                let bytes = files::read_bytes(&files::expand_home(setting.text()?));
                (setting.quoted(), bytes)
            }
            Some((_, setting)) => (setting.origin.clone(), Ok(setting.text()?.into_bytes())),
        }
    };
    let bytes = bytes.map_err(|error| format!("{origin}: {error}"))?;
    let store = Keystore::parse(&bytes, passwords).map_err(|error| format!("{origin}: {error}"))?;
    Ok(Some((origin, store)))
}
