//! Chooses the certificate that a client presents, among those of its keystore.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::KeyProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, SignatureScheme};

/// A client's certificate chain, leaf first, and its private key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

#[derive(Debug)]
pub(super) struct Identities(Vec<Arc<CertifiedKey>>);

impl Identities {
    /// Loads the private keys. A key of an unsupported type is an error only if no other is usable,
    /// because a keystore may also hold keys for other services.
    pub(super) fn load(
        identities: Vec<Identity>,
        keys: &dyn KeyProvider,
    ) -> Result<Identities, rustls::Error> {
        let (mut usable, mut unsupported) = (Vec::new(), None);
        for (chain, key) in identities {
            match keys.load_private_key(key) {
                Ok(key) => usable.push(Arc::new(CertifiedKey::new(chain, key))),
                Err(error) => unsupported = Some(error),
            }
        }
        // Only a definite mismatch is refused, and other errors are left to the peer. Kafka accepts
        // the X.509 v1 certificates of `openssl x509 -req`, which rustls cannot parse.
        if usable.iter().any(|key| key.keys_match() == Err(InconsistentKeys::KeyMismatch.into())) {
            return Err(InconsistentKeys::KeyMismatch.into());
        }
        match unsupported {
            Some(error) if usable.is_empty() => Err(error),
            _ => Ok(Identities(usable)),
        }
    }
}

impl ResolvesClientCert for Identities {
    /// Returns, as Java does, an identity whose chain has an issuer among the `authorities` that the
    /// peer named. Without one, returns the first, since a peer may trust more than it names.
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let has_named_issuer = |certificate: &CertificateDer<'_>| {
            x509_parser::parse_x509_certificate(certificate)
                .is_ok_and(|(_, parsed)| authorities.contains(&parsed.issuer().as_raw()))
        };
        let mut usable = self.0.iter().filter(|one| one.key.choose_scheme(schemes).is_some());
        let named = usable.clone().find(|one| one.cert.iter().any(has_named_issuer));
        named.or_else(|| usable.next()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;
    use crate::runtime::engine::tls::provider;

    fn self_signed(name: &str) -> Identity {
        let (key, mut fields) = (KeyPair::generate().unwrap(), CertificateParams::default());
        fields.distinguished_name.push(DnType::CommonName, name);
        let certificate = fields.self_signed(&key).unwrap().der().clone();
        (vec![certificate], PrivateKeyDer::Pkcs8(key.serialize_der().into()))
    }

    #[test]
    fn the_identity_with_an_issuer_that_the_peer_names_is_presented() {
        let all = ["web", "kafka"].map(self_signed);
        let [web, kafka] = [0, 1].map(|index| all[index].0[0].clone());
        let identities = Identities::load(all.into(), provider().key_provider).unwrap();
        let presented = |authorities: &[&[u8]]| {
            let schemes = [SignatureScheme::ECDSA_NISTP384_SHA384];
            identities.resolve(authorities, &schemes).unwrap().cert[0].clone()
        };
        let (_, parsed) = x509_parser::parse_x509_certificate(&kafka).unwrap();
        assert_eq!(presented(&[parsed.issuer().as_raw()]), kafka);
        assert_eq!(presented(&[]), web);
    }

    #[test]
    fn an_unsupported_key_is_refused_only_if_there_is_no_other() {
        let unsupported = || (self_signed("old").0, PrivateKeyDer::Pkcs8(vec![0].into()));
        let load = |all| Identities::load(all, provider().key_provider);
        assert!(load(vec![unsupported()]).is_err());
        assert!(load(vec![unsupported(), self_signed("new")]).unwrap().has_certs());
    }
}
