//! Reads the fields of an X.509 certificate (RFC 5280), including version 1 certificates, which
//! rustls rejects.

use asn1_rs::{FromBer, Header};
use chrono::NaiveDate;

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// The tag of a DNS name within subjectAltName.
const DNS_NAME: u8 = 0x82;

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
/// The keyCertSign bit in the first byte of keyUsage.
const KEY_CERT_SIGN: u8 = 0x04;

/// The fields of a certificate, borrowed from its DER encoding. As in rustls, names and algorithms
/// are the contents of their DER sequences, without tag and length.
#[derive(Debug, Default)]
pub(super) struct Certificate<'a> {
    pub(super) signed: &'a [u8],
    pub(super) signature_algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    /// The start of the validity period, in seconds since the Unix epoch. `not_after` is its end.
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    /// The whole subjectPublicKeyInfo. `key_algorithm` and `key` are its two fields.
    pub(super) key_info: &'a [u8],
    pub(super) key_algorithm: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) is_version_1: bool,
    /// The CA flag of basicConstraints, or `None` if the certificate lacks that extension.
    pub(super) is_ca: Option<bool>,
    pub(super) path_length: Option<u8>,
    /// The keyCertSign bit, or `None` if the certificate has no keyUsage.
    pub(super) signs_certificates: Option<bool>,
    /// Whether the certificate has an extendedKeyUsage without serverAuth.
    pub(super) excludes_servers: bool,
    pub(super) has_dns_names: bool,
    pub(super) has_name_constraints: bool,
    pub(super) has_unknown_critical_extension: bool,
}

impl<'a> Certificate<'a> {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub(super) fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let mut outer = Der(Der(der).take(SEQUENCE)?);
        let (signed, fields) = outer.take_whole(SEQUENCE)?;
        let (signature_algorithm, signature) = (outer.take(SEQUENCE)?, outer.bits()?);
        let mut fields = Der(fields);
        let is_version_1 = fields.take(VERSION).is_none();
        fields.take(INTEGER)?;
        fields.take(SEQUENCE).filter(|algorithm| *algorithm == signature_algorithm)?;
        let issuer = fields.take(SEQUENCE)?;
        let mut validity = Der(fields.take(SEQUENCE)?);
        let subject = fields.take(SEQUENCE)?;
        let (key_info, key) = fields.take_whole(SEQUENCE)?;
        let mut key = Der(key);
        let mut certificate = Certificate {
            signed,
            signature_algorithm,
            signature,
            issuer,
            subject,
            not_before: validity.time()?,
            not_after: validity.time()?,
            key_info,
            key_algorithm: key.take(SEQUENCE)?,
            key: key.bits()?,
            is_version_1,
            ..Certificate::default()
        };
        while !fields.0.is_empty() {
            if let (EXTENSIONS, extensions) = fields.any()? {
                let mut extensions = Der(Der(extensions).take(SEQUENCE)?);
                while !extensions.0.is_empty() {
                    certificate.add_extension(Der(extensions.take(SEQUENCE)?))?;
                }
            }
        }
        Some(certificate)
    }

    fn add_extension(&mut self, mut extension: Der<'a>) -> Option<()> {
        let (id, is_critical) = (extension.take(OID)?, extension.flag());
        let mut value = Der(extension.take(OCTET_STRING)?);
        match id {
            BASIC_CONSTRAINTS => {
                let mut fields = Der(value.take(SEQUENCE)?);
                self.is_ca = Some(fields.flag());
                self.path_length = fields.take(INTEGER).map(|number| match number {
                    [length] => *length,
                    _ => u8::MAX,
                });
            }
            KEY_USAGE => {
                let bits = value.take(BIT_STRING)?.get(1).copied().unwrap_or(0);
                self.signs_certificates = Some(bits & KEY_CERT_SIGN != 0);
            }
            EXTENDED_KEY_USAGE => {
                let purposes = Der(value.take(SEQUENCE)?).all()?;
                self.excludes_servers = !purposes.contains(&(OID, SERVER_AUTH));
            }
            SUBJECT_ALT_NAME => {
                let names = Der(value.take(SEQUENCE)?).all()?;
                self.has_dns_names = names.iter().any(|(tag, _)| *tag == DNS_NAME);
            }
            NAME_CONSTRAINTS => self.has_name_constraints = true,
            _ => self.has_unknown_critical_extension |= is_critical,
        }
        Some(())
    }

    /// The most specific common name of the subject, which is the last.
    pub(super) fn common_name(&self) -> Option<&'a str> {
        let (mut names, mut found) = (Der(self.subject), None);
        while let Some(set) = names.take(SET) {
            for (_, attribute) in Der(set).all()? {
                let mut attribute = Der(attribute);
                if attribute.take(OID)? == COMMON_NAME {
                    found = Some(attribute.any()?.1);
                }
            }
        }
        str::from_utf8(found?).ok()
    }
}

/// The DER values that have not been read yet.
struct Der<'a>(&'a [u8]);

impl<'a> Der<'a> {
    /// The tag and the contents of the next value. As in BER, its length may have leading zeros.
    fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let tag = *self.0.first()?;
        let (rest, header) = Header::from_ber(self.0).ok()?;
        let (contents, rest) = rest.split_at_checked(header.length().definite().ok()?)?;
        self.0 = rest;
        Some((tag, contents))
    }

    fn all(mut self) -> Option<Vec<(u8, &'a [u8])>> {
        let mut values = Vec::new();
        while !self.0.is_empty() {
            values.push(self.any()?);
        }
        Some(values)
    }

    /// The contents of the next value; nothing is consumed if it has another tag.
    fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.0.first().filter(|first| **first == tag)?;
        Some(self.any()?.1)
    }

    /// Reads the next value if it has `tag`. Returns both its whole encoding, with tag and length,
    /// and its contents alone.
    fn take_whole(&mut self, tag: u8) -> Option<(&'a [u8], &'a [u8])> {
        let before = self.0;
        let contents = self.take(tag)?;
        Some((&before[..before.len() - self.0.len()], contents))
    }

    /// An optional boolean that defaults to false.
    fn flag(&mut self) -> bool {
        self.take(BOOLEAN).is_some_and(|value| value.iter().any(|byte| *byte != 0))
    }

    fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.strip_prefix(&[0])
    }

    /// Reads a time, and returns it in seconds since the Unix epoch. A time before 1970 becomes 0.
    fn time(&mut self) -> Option<u64> {
        let (tag, text) = self.any()?;
        let digits =
            text.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
        let value =
            |pair: &[u8]| pair.iter().fold(0, |sum, digit| 10 * sum + u64::from(digit - b'0'));
        let pairs: Vec<u64> = digits.chunks(2).map(value).collect();
        let (year, rest) = match (tag, digits.len()) {
            (UTC_TIME, 12) => (pairs[0] + if pairs[0] < 50 { 2000 } else { 1900 }, &pairs[1..]),
            (GENERALIZED_TIME, 14) => (100 * pairs[0] + pairs[1], &pairs[2..]),
            _ => return None,
        };
        let &[month @ 1..=12, day @ 1..=31, hour, minute, second] = rest else { return None };
        if year < 1970 {
            return Some(0);
        }
        let first = NaiveDate::from_ymd_opt(year as i32, month as u32, 1)?;
        let days = first.to_epoch_days() as u64 + day - 1;
        Some(((days * 24 + hour) * 60 + minute) * 60 + second)
    }
}
