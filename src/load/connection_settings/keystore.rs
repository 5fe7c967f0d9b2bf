//! Reads certificates and private keys in PEM, JKS or PKCS #12 format.
//!
//! The `openssl` command decrypts PKCS #12 files and encrypted PEM keys. The data passes through
//! pipes, so no secret reaches a file or a command line.

use std::io::Write as _;
use std::process::{Command, Stdio};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::jks;
use crate::config::files;
use crate::runtime::measure::threads;

/// The DER tag of a sequence, which is the first byte of a PKCS #12 file.
const DER_SEQUENCE: u8 = 0x30;
/// The object identifier of an elliptic-curve key, 1.2.840.10045.2.1, in DER.
const EC_KEY_OID: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
/// The maximum size in bytes of a PKCS #8 EC key that lacks its public key. A key that includes the
/// public key is longer.
const BARE_EC_KEY_BYTES_MAX: usize = 120;
/// The environment variable in which the password is passed to `openssl`.
const PASSWORD_VARIABLE: &str = "ACKMARK_STORE_PASSWORD";

pub(super) struct Passwords {
    pub(super) store: Option<String>,
    pub(super) key: Option<String>,
}

#[derive(Default)]
pub(super) struct Keystore {
    /// The certificates. If there is a private key, its chain comes first.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) key: Option<PrivateKeyDer<'static>>,
}

impl Keystore {
    pub(super) fn parse(bytes: &[u8], passwords: &Passwords) -> Result<Keystore, String> {
        let store = Keystore::decode(bytes, passwords)?;
        let key = store.key.as_ref().map_or(&[][..], |key| key.secret_der());
        let is_ec = key.windows(EC_KEY_OID.len()).any(|window| window == EC_KEY_OID);
        if !is_ec || key.len() > BARE_EC_KEY_BYTES_MAX {
            return Ok(store);
        }
        // Java stores an EC key without its public key, which the `ring` crate requires, so have
        // `openssl` add it.
        let key = Keystore::from_pem(&openssl(&["ec", "-inform", "DER"], key, None)?)?.key;
        Ok(Keystore { certificates: store.certificates, key })
    }

    fn decode(bytes: &[u8], passwords: &Passwords) -> Result<Keystore, String> {
        if bytes.starts_with(&jks::MAGIC) {
            return jks::parse(bytes, passwords).map_err(str::to_owned);
        }
        if bytes.starts_with(&[DER_SEQUENCE]) && str::from_utf8(bytes).is_err() {
            let password = passwords.store.as_deref();
            let pem = openssl(&["pkcs12", "-nodes"], bytes, password).or_else(|error| {
                // Older Java versions encrypt with RC2, which OpenSSL 3 supports only with
                // `-legacy`.
                openssl(&["pkcs12", "-nodes", "-legacy"], bytes, password).map_err(|_| error)
            })?;
            return Keystore::from_pem(&pem);
        }
        let pem = with_line_breaks(&files::decode(bytes).0);
        if !pem.contains("BEGIN ENCRYPTED") && !pem.contains("4,ENCRYPTED") {
            return Keystore::from_pem(pem.as_bytes());
        }
        let password = passwords.key.as_deref();
        let password =
            password.ok_or("the key is encrypted: set ssl.key.password in --command-config")?;
        let key = Keystore::from_pem(&openssl(&["pkey"], pem.as_bytes(), Some(password))?)?.key;
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        Ok(Keystore { certificates: certificates.collect(), key })
    }

    fn from_pem(pem: &[u8]) -> Result<Keystore, String> {
        let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|_| "its PEM text is truncated or damaged")?;
        Ok(Keystore { certificates, key: PrivateKeyDer::from_pem_slice(pem).ok() })
    }
}

/// Restores the line breaks of PEM text that was written in a properties file, where continued
/// lines are joined into one.
fn with_line_breaks(pem: &str) -> String {
    if pem.trim().contains('\n') {
        return pem.to_owned();
    }
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().flat_map(|word| [word, "\n"]).collect(),
    };
    pem.split("-----").map(line).collect()
}

fn openssl(arguments: &[&str], input: &[u8], password: Option<&str>) -> Result<Vec<u8>, String> {
    let failed = |error| format!("reading it needs the openssl command: {error}");
    let mut child = Command::new("openssl")
        .args(arguments)
        .args(["-passin", &format!("env:{PASSWORD_VARIABLE}")])
        .env(PASSWORD_VARIABLE, password.unwrap_or_default())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let (stdin, input) = (child.stdin.take(), input.to_vec());
    // A write error is ignored: if openssl stops reading early, its exit status reports the
    // failure.
    let feed = move || drop(stdin.map(|mut stdin| stdin.write_all(&input)));
    let feeding = threads::start("openssl-input", feed);
    let output = feeding.and(child.wait_with_output()).map_err(failed)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let reason = String::from_utf8_lossy(&output.stderr);
    let reason = reason.lines().next().unwrap_or_default();
    Err(format!("wrong password, or not PEM, JKS or PKCS #12 (openssl: {reason})"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open(bytes: &[u8], password: &str) -> Result<Keystore, String> {
        let password = Some(password.to_owned());
        Keystore::parse(bytes, &Passwords { store: password.clone(), key: password })
    }

    #[test]
    fn keystores_written_by_keytool_hold_a_usable_identity() {
        let [jks, p12] = ["jks", "p12"]
            .map(|kind| fs::read(format!("fixtures/keystores/client.{kind}")).unwrap());
        for bytes in [&jks, &p12] {
            let store = open(bytes, "changeit").unwrap();
            assert_eq!(store.certificates, open(&jks, "changeit").unwrap().certificates);
            let identity = Some((store.certificates, store.key.unwrap()));
            crate::runtime::engine::tls::Tls::new(rustls::RootCertStore::empty(), identity, true)
                .unwrap();
            assert!(open(bytes, "wrong").err().unwrap().contains("wrong password"));
        }
        let unchecked = Passwords { store: None, key: None };
        assert_eq!(Keystore::parse(&jks, &unchecked).unwrap().certificates.len(), 1);
        assert!((8..jks.len()).all(|length| Keystore::parse(&jks[..length], &unchecked).is_err()));
    }

    #[test]
    fn pem_may_be_on_one_line() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let pem = made.cert.pem() + &made.signing_key.serialize_pem();
        for separator in ["\r\n", " ", ""] {
            let store = open(pem.replace('\n', separator).as_bytes(), "").unwrap();
            assert_eq!(store.certificates, [made.cert.der().clone()]);
            assert_eq!(store.key.unwrap().secret_der(), made.signing_key.serialize_der());
        }
    }
}
