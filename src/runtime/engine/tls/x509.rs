//! Extracts what the verifier needs from an X.509 certificate (RFC 5280), including a version 1
//! certificate, which rustls rejects.

use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::time::ASN1Time;
use x509_parser::x509::{AlgorithmIdentifier, X509Version};

/// The tag of a DNS name within subjectAltName.
const DNS_NAME: Tag = Tag(2);

/// The fields of a certificate, in DER. As in rustls, an algorithm is the contents of its sequence,
/// without tag and length.
#[derive(Debug, Default)]
pub(super) struct Certificate {
    pub(super) signed: Vec<u8>,
    pub(super) signature_algorithm: Vec<u8>,
    pub(super) signature: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    /// The most specific common name of the subject, which is the last.
    pub(super) common_name: Option<String>,
    /// The start of the validity period, in seconds since the Unix epoch. `not_after` is its end.
    /// A time before 1970 becomes 0.
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    /// The whole subjectPublicKeyInfo. `key_algorithm` and `key` are its two fields.
    pub(super) key_info: Vec<u8>,
    pub(super) key_algorithm: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) is_version_1: bool,
    /// The CA flag of basicConstraints, or `None` if the certificate lacks that extension.
    pub(super) is_ca: Option<bool>,
    pub(super) path_length: Option<u32>,
    /// The keyCertSign bit, or `None` if the certificate has no keyUsage.
    pub(super) signs_certificates: Option<bool>,
    /// Whether the certificate has an extendedKeyUsage without serverAuth.
    pub(super) excludes_servers: bool,
    pub(super) has_dns_names: bool,
    pub(super) has_name_constraints: bool,
    pub(super) has_unknown_critical_extension: bool,
}

impl Certificate {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub(super) fn parse(der: &[u8]) -> Option<Certificate> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let (fields, key_info) = (&parsed.tbs_certificate, parsed.public_key());
        if fields.signature != parsed.signature_algorithm {
            return None;
        }
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        let common_name = fields.subject.iter_common_name().last();
        let mut certificate = Certificate {
            signed: fields.as_ref().to_vec(),
            signature_algorithm: contents(&parsed.signature_algorithm)?,
            signature: parsed.signature_value.data.to_vec(),
            issuer: fields.issuer.as_raw().to_vec(),
            subject: fields.subject.as_raw().to_vec(),
            common_name: common_name
                .and_then(|name| String::from_utf8(name.as_slice().to_vec()).ok()),
            not_before: seconds(fields.validity.not_before),
            not_after: seconds(fields.validity.not_after),
            key_info: key_info.raw.to_vec(),
            key_algorithm: contents(&key_info.algorithm)?,
            key: key_info.subject_public_key.data.to_vec(),
            is_version_1: fields.version == X509Version::V1,
            ..Certificate::default()
        };
        fields
            .extensions()
            .iter()
            .try_for_each(|extension| certificate.add_extension(extension))?;
        Some(certificate)
    }

    /// Returns `None` if the extension is one that the verifier evaluates, and is malformed.
    fn add_extension(&mut self, extension: &X509Extension<'_>) -> Option<()> {
        let evaluated = [
            OID_X509_EXT_BASIC_CONSTRAINTS,
            OID_X509_EXT_KEY_USAGE,
            OID_X509_EXT_EXTENDED_KEY_USAGE,
            OID_X509_EXT_SUBJECT_ALT_NAME,
        ];
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(constraints) => {
                self.is_ca = Some(constraints.ca);
                self.path_length = constraints.path_len_constraint;
            }
            ParsedExtension::KeyUsage(usage) => {
                self.signs_certificates = Some(usage.key_cert_sign())
            }
            ParsedExtension::ExtendedKeyUsage(usage) => self.excludes_servers = !usage.server_auth,
            ParsedExtension::SubjectAlternativeName(names) => {
                self.has_dns_names = names.general_names.iter().any(|name| {
                    matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(DNS_NAME, _))
                });
            }
            _ if evaluated.contains(&extension.oid) => return None,
            _ if extension.oid == OID_X509_EXT_NAME_CONSTRAINTS => self.has_name_constraints = true,
            _ => self.has_unknown_critical_extension |= extension.critical,
        }
        Some(())
    }
}

fn contents(algorithm: &AlgorithmIdentifier<'_>) -> Option<Vec<u8>> {
    let mut der = algorithm.algorithm.to_der_vec().ok()?;
    if let Some(parameters) = &algorithm.parameters {
        parameters.write_der(&mut der).ok()?;
    }
    Some(der)
}
