//! Completes an elliptic-curve private key that Java wrote.
//!
//! Java stores such a key without its public key, which the `ring` crate requires. The client's
//! certificate has the public key.

use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair,
};
use rustls::InconsistentKeys;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{Any, BitString, Class, FromDer, Header, Length, Oid, Tag, ToDer as _};
use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384};
use x509_parser::x509::AlgorithmIdentifier;

/// The tag of the optional field `publicKey` of an `ECPrivateKey` (RFC 5915).
const PUBLIC_KEY: Tag = Tag(1);

/// Adds the public key of `certificate` to a PKCS #8 key on P-256 or P-384 that lacks one. Any other
/// key is returned unchanged. Fails if the two keys do not belong together.
pub(super) fn completed(
    key: PrivateKeyDer<'static>,
    certificate: &[u8],
) -> Result<PrivateKeyDer<'static>, rustls::Error> {
    let Some((curve, secret)) = bare_key(key.secret_der()) else { return Ok(key) };
    let (algorithm, secret_bytes) = match curve {
        curve if curve == OID_EC_P256 => (&ECDSA_P256_SHA256_ASN1_SIGNING, 32_usize),
        curve if curve == OID_NIST_EC_P384 => (&ECDSA_P384_SHA384_ASN1_SIGNING, 48),
        _ => return Ok(key),
    };
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else {
        return Ok(key);
    };
    // Some writers drop the leading zeros of the secret number.
    let secret = &[&vec![0; secret_bytes.saturating_sub(secret.len())], secret].concat();
    let public = &certificate.public_key().subject_public_key.data;
    EcdsaKeyPair::from_private_key_and_public_key(algorithm, secret, public, &SystemRandom::new())
        .map_err(|_| InconsistentKeys::KeyMismatch)?;
    Ok(sec1(secret, public).map_or(key, |der| PrivateKeyDer::Sec1(der.into())))
}

/// Returns the curve and the secret number of an EC key in PKCS #8, if it lacks its public key.
fn bare_key(pkcs8: &[u8]) -> Option<(Oid<'_>, &[u8])> {
    let (_, info) = Any::from_der(pkcs8).ok()?;
    let (rest, _version) = Any::from_der(info.data).ok()?;
    let (rest, algorithm) = AlgorithmIdentifier::from_der(rest).ok()?;
    let (_, wrapped) = Any::from_der(rest).ok()?;
    let (_, fields) = <Vec<Any<'_>> as FromDer<'_>>::from_der(wrapped.data).ok()?;
    let [_version, secret, optional @ ..] = &fields[..] else { return None };
    let is_bare = algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY
        && optional.iter().all(|field| field.tag() != PUBLIC_KEY);
    is_bare.then_some((algorithm.parameters?.oid().ok()?, secret.data))
}

/// Encodes an `ECPrivateKey` of version 1.
fn sec1(secret: &[u8], public: &[u8]) -> Option<Vec<u8>> {
    let bits = BitString::new(0, public).to_der_vec().ok()?;
    let header =
        Header::new(Class::ContextSpecific, true, PUBLIC_KEY, Length::Definite(bits.len()));
    let fields = [
        Any::from_tag_and_data(Tag::Integer, &[1]),
        Any::from_tag_and_data(Tag::OctetString, secret),
        Any::new(header, &bits),
    ];
    let mut contents = Vec::new();
    for field in fields {
        field.write_der(&mut contents).ok()?;
    }
    Any::from_tag_and_data(Tag::Sequence, &contents).to_der_vec().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes before a secret number of 31 bytes, in a P-256 key without its public key.
    const HEAD: &[u8] = b"\x30\x40\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\
        \x2a\x86\x48\xce\x3d\x03\x01\x07\x04\x26\x30\x24\x02\x01\x01\x04\x1f";

    #[test]
    fn a_secret_number_without_its_leading_zero_is_accepted() {
        let secret = |pair: &rcgen::KeyPair| pair.serialized_der()[36..68].to_vec();
        let mut pairs = std::iter::repeat_with(|| {
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
        });
        let pair = pairs.find(|pair| secret(pair)[0] == 0).unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
        let key = PrivateKeyDer::Pkcs8([HEAD, &secret(&pair)[1..]].concat().into());
        let key = completed(key, certificate.der()).unwrap();
        assert!(matches!(key, PrivateKeyDer::Sec1(_)));
        assert_eq!(key.secret_der()[7..39], secret(&pair));
    }
}
