//! Verifies a broker's certificate.
//!
//! rustls applies the rules of the public web. With a trust store that the user configured, this
//! verifier also accepts what Kafka's Java client does:
//!
//! - a certificate that is itself in the store (it vouches for no other unless it is a CA's);
//! - an X.509 v1 certificate, or one marked as a CA's, that a trusted authority signed;
//! - the host in the common name, if the certificate has no DNS subjectAltName.
//!
//! The last two cases need a chain without name constraints. Signatures and validity periods are
//! always checked.

use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::x509::Certificate;

/// The most intermediate certificates that are searched for an issuer, which bounds the work that a
/// peer can cause.
const INTERMEDIATES_MAX: usize = 8;

/// The certificates that a client trusts.
#[derive(Debug)]
pub(crate) struct Trust {
    authorities: RootCertStore,
    /// The certificates in the user's trust store, or empty if the system's store is used.
    configured: Vec<CertificateDer<'static>>,
}

impl From<RootCertStore> for Trust {
    fn from(authorities: RootCertStore) -> Trust {
        Trust { authorities, configured: Vec::new() }
    }
}

impl Trust {
    /// Trusts the certificates of the user's store, and what the authorities among them signed. A
    /// malformed certificate is passed over, unless the store has no other.
    pub(crate) fn configured(certificates: Vec<CertificateDer<'static>>) -> Result<Trust, Error> {
        let mut authorities = RootCertStore::empty();
        if certificates.iter().all(|der| parse(der).is_err()) {
            return Err(CertificateError::BadEncoding.into());
        }
        for der in &certificates {
            if parse(der).is_ok_and(|certificate| is_authority(&certificate)) {
                authorities.add(der.clone())?;
            }
        }
        Ok(Trust { authorities, configured: certificates })
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Trust,
    /// Whether the certificate must match the host name. False if
    /// `ssl.endpoint.identification.algorithm` is empty.
    pub(super) verifies_names: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Follows the issuers of `leaf` through `intermediates` to a configured authority. Name
    /// constraints are not evaluated, so an issuer that has them is passed over.
    fn verify_path(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let configured = self.trust.configured.iter().filter_map(|der| Certificate::parse(der));
        let anchors: Vec<_> = configured.filter(is_authority).collect();
        let sent = intermediates.iter().take(INTERMEDIATES_MAX);
        let sent: Vec<_> = sent.filter_map(|der| Certificate::parse(der)).collect();
        let mut current = leaf;
        for depth in 0..=sent.len() {
            check_usable(current, now)?;
            let issued = |issuer: &&Certificate| {
                let algorithms = self.algorithms.all.iter().copied();
                let named = algorithms.filter(|algorithm| {
                    *algorithm.signature_alg_id() == *current.signature_algorithm
                });
                issuer.subject == current.issuer
                    && !issuer.has_name_constraints
                    && issuer.path_length.is_none_or(|most| depth <= most as usize)
                    && has_signed(issuer, named, &current.signed, &current.signature)
            };
            if anchors.iter().any(|anchor| issued(&anchor)) {
                return Ok(());
            }
            let authorities = sent
                .iter()
                .filter(|candidate| candidate.is_ca == Some(true) && is_authority(candidate));
            let mut others = authorities.filter(|candidate| candidate.signed != current.signed);
            let Some(issuer) = others.find(issued) else { break };
            current = issuer;
        }
        Err(CertificateError::UnknownIssuer.into())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Trust { authorities, configured } = &self.trust;
        let web = ParsedCertificate::try_from(der);
        let web_chain = web.as_ref().map_err(Error::clone).and_then(|web| {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                web,
                authorities,
                intermediates,
                now,
                algorithms,
            )
        });
        let web_name = match &web {
            _ if !self.verifies_names => Ok(()),
            Ok(web) => verify_server_name(web, name),
            Err(_) => Err(CertificateError::NotValidForName.into()),
        };
        if configured.is_empty() || (web_chain.is_ok() && web_name.is_ok()) {
            return web_chain.and(web_name).map(|()| ServerCertVerified::assertion());
        }
        let leaf = parse(der)?;
        let chain = match configured.iter().any(|trusted| trusted[..] == der[..]) {
            true => check_usable(&leaf, now),
            false => self.verify_path(&leaf, intermediates, now),
        };
        if let Err(error) = chain {
            let is_judged_by_rustls = web.is_ok() && leaf.is_ca != Some(true);
            return Err(web_chain
                .and(web_name)
                .err()
                .filter(|_| is_judged_by_rustls)
                .unwrap_or(error));
        }
        match (web_name, leaf.common_name.as_deref().filter(|_| !leaf.has_dns_names), name) {
            (Ok(()), ..) => {}
            (_, Some(pattern), ServerName::DnsName(host)) if covers(pattern, host.as_ref()) => {}
            (_, Some(common_name), _) => {
                let (expected, presented) = (name.to_owned(), vec![format!("CN={common_name}")]);
                return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
            }
            (Err(error), None, _) => return Err(error),
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(der).is_ok() {
            return crypto::verify_tls12_signature(message, der, signature, &self.algorithms);
        }
        let mapped =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        let algorithms = mapped.flat_map(|(_, algorithms)| algorithms.iter().copied());
        match has_signed(&parse(der)?, algorithms, message, signature.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(der).is_ok() {
            return crypto::verify_tls13_signature(message, der, signature, &self.algorithms);
        }
        let key = SubjectPublicKeyInfoDer::from(parse(der)?.key_info);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse(der: &[u8]) -> Result<Certificate, Error> {
    Certificate::parse(der).ok_or(CertificateError::BadEncoding.into())
}

/// Returns whether `certificate` may sign other certificates, by OpenSSL's rule.
fn is_authority(certificate: &Certificate) -> bool {
    let Certificate { is_ca, signs_certificates, is_version_1, .. } = *certificate;
    let is_old_root = is_version_1 && certificate.subject == certificate.issuer;
    signs_certificates != Some(false) && is_ca.or(signs_certificates).unwrap_or(is_old_root)
}

fn check_usable(certificate: &Certificate, time: UnixTime) -> Result<(), Error> {
    let [not_before, not_after] = [certificate.not_before, certificate.not_after]
        .map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds)));
    let problem = if time < not_before {
        CertificateError::NotValidYetContext { time, not_before }
    } else if time > not_after {
        CertificateError::ExpiredContext { time, not_after }
    } else if certificate.excludes_servers {
        CertificateError::InvalidPurpose
    } else if certificate.has_unknown_critical_extension {
        CertificateError::UnhandledCriticalExtension
    } else {
        return Ok(());
    };
    Err(problem.into())
}

fn has_signed(
    signer: &Certificate,
    algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    algorithms
        .filter(|algorithm| *algorithm.public_key_alg_id() == *signer.key_algorithm)
        .any(|algorithm| algorithm.verify_signature(&signer.key, message, signature).is_ok())
}

/// Returns whether the name `pattern` matches `host`. A wildcard must be the whole first label, and
/// be followed by at least two other labels.
fn covers(pattern: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match pattern.strip_prefix("*.").filter(|domain| domain.contains('.')) {
        Some(domain) => {
            host.split_once('.').is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain))
        }
        None => pattern.eq_ignore_ascii_case(host),
    }
}
