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
    let algorithm = match curve {
        curve if curve == OID_EC_P256 => &ECDSA_P256_SHA256_ASN1_SIGNING,
        curve if curve == OID_NIST_EC_P384 => &ECDSA_P384_SHA384_ASN1_SIGNING,
        _ => return Ok(key),
    };
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else {
        return Ok(key);
    };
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
