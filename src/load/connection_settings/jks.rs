//! Reads keystores in Java's JKS format, version 2.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::keystore::{Keystore, Passwords};

/// The first bytes of a JKS file: the magic number and the format version.
pub(super) const MAGIC: [u8; 8] = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
/// The fixed text that a JKS checksum hashes between the password and the file's content.
const INTEGRITY_SALT: &[u8] = b"Mighty Aphrodite";
const KEY_ENTRY: usize = 1;
const DAMAGED: &str = "the JKS file is truncated or damaged";

type Parsed<T> = Result<T, &'static str>;

/// Parses a JKS file. The private keys are read only if there is a key password. As in Java, the
/// checksum is verified only if there is a store password.
pub(super) fn parse(bytes: &[u8], passwords: &Passwords) -> Parsed<Keystore> {
    let (content, checksum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(DAMAGED)?;
    if let Some(password) = &passwords.store
        && hash(password, &[INTEGRITY_SALT, content].concat()) != checksum
    {
        return Err("wrong password, or the JKS file is damaged");
    }
    let mut reader = Reader(content);
    reader.take(MAGIC.len())?;
    let mut all = Keystore::default();
    for _ in 0..reader.number(4)? {
        let kind = reader.number(4)?;
        let (_alias, _created) = (reader.sized(2)?, reader.take(8)?);
        if kind != KEY_ENTRY {
            all.certificates.push(reader.certificate()?);
            continue;
        }
        let protected = reader.sized(4)?;
        let certificates: Vec<_> =
            (0..reader.number(4)?).map(|_| reader.certificate()).collect::<Parsed<_>>()?;
        all.certificates.extend(certificates.first().cloned());
        if let Some(password) = &passwords.key {
            all.identities.push((certificates, decrypt(protected, password)?));
        }
    }
    Ok(all)
}

/// Decrypts a private key. `protected` is an `EncryptedPrivateKeyInfo` whose data consists of a
/// salt, the key XORed with a chain of SHA-1 hashes, and a checksum.
fn decrypt(protected: &[u8], password: &str) -> Parsed<PrivateKeyDer<'static>> {
    let mut info = Reader(Reader(protected).der()?);
    let _algorithm = info.der()?;
    let mut data = Reader(info.der()?);
    let mut pad = data.take(SHA1_OUTPUT_LEN)?.to_vec();
    let (encrypted, checksum) = data.0.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(DAMAGED)?;
    let mut key: Vec<u8> = Vec::new();
    for block in encrypted.chunks(SHA1_OUTPUT_LEN) {
        pad = hash(password, &pad);
        key.extend(block.iter().zip(&pad).map(|(byte, pad)| byte ^ pad));
    }
    if hash(password, &key) != checksum {
        return Err("wrong password for the private key: set ssl.key.password");
    }
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn hash(password: &str, data: &[u8]) -> Vec<u8> {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend(data);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Parsed<&'a [u8]> {
        self.0.split_off(..length).ok_or(DAMAGED)
    }

    fn number(&mut self, width: usize) -> Parsed<usize> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    /// Reads a big-endian length of `width` bytes, and returns that many following bytes.
    fn sized(&mut self, width: usize) -> Parsed<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn certificate(&mut self) -> Parsed<CertificateDer<'static>> {
        let _type = self.sized(2)?;
        Ok(self.sized(4)?.to_vec().into())
    }

    /// Reads one DER element, and returns its content without the tag and the length.
    fn der(&mut self) -> Parsed<&'a [u8]> {
        let _tag = self.take(1)?;
        match self.number(1)? {
            length @ ..0x80 => self.take(length),
            width => self.sized(width - 0x80),
        }
    }
}
