//! Reads certificates and private keys in PEM, JKS or PKCS #12 format.
//!
//! The `openssl` command decrypts encrypted PEM keys, and the rare PKCS #12 files that the
//! `p12-keystore` crate does not support. The data passes through pipes, so no secret reaches a file
//! or a command line.

use std::io::Write as _;
use std::process::{Command, Stdio};

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as Pkcs12Error;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::jks;
use crate::config::files;
use crate::runtime::measure::threads;

/// The DER tag of a sequence, which is the first byte of a PKCS #12 file.
const DER_SEQUENCE: u8 = 0x30;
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
        if bytes.starts_with(&jks::MAGIC) {
            return jks::parse(bytes, passwords).map_err(str::to_owned);
        }
        if bytes.starts_with(&[DER_SEQUENCE]) && str::from_utf8(bytes).is_err() {
            return Keystore::from_pkcs12(bytes, passwords.store.as_deref().unwrap_or_default());
        }
        let pem = with_line_breaks(&files::decode(bytes).0);
        if !pem.contains("BEGIN ENCRYPTED") && !pem.contains("4,ENCRYPTED") {
            return Keystore::from_pem(pem.as_bytes());
        }
        let password = passwords.key.as_deref();
        let password =
            password.ok_or("the key is encrypted: set ssl.key.password in --command-config")?;
        let key = Keystore::from_pem(&openssl(&["pkey"], pem.as_bytes(), password)?)?.key;
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        Ok(Keystore { certificates: certificates.collect(), key })
    }

    fn from_pkcs12(bytes: &[u8], password: &str) -> Result<Keystore, String> {
        match Pkcs12Archive::from_pkcs12(bytes, password) {
            Ok(archive) => Ok(archive.into()),
            // OpenSSL before 1.1 encoded other passwords in its own way, which `openssl` still reads.
            Err(Pkcs12Error::MacError(_)) if password.is_ascii() => {
                Err("wrong password, or the PKCS #12 file is damaged".to_owned())
            }
            // The crate reads neither BER nor PBMAC1, and lacks old ciphers such as RC4, for which
            // OpenSSL 3 needs `-legacy`.
            Err(_) => {
                let pem = openssl(&["pkcs12", "-nodes"], bytes, password).or_else(|error| {
                    openssl(&["pkcs12", "-nodes", "-legacy"], bytes, password).map_err(|_| error)
                })?;
                Keystore::from_pem(&pem)
            }
        }
    }

    fn from_pem(pem: &[u8]) -> Result<Keystore, String> {
        let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|_| "its PEM text is truncated or damaged")?;
        Ok(Keystore { certificates, key: PrivateKeyDer::from_pem_slice(pem).ok() })
    }
}

/// Takes the archive's first private key, and all its certificates with that key's own first.
impl From<Pkcs12Archive> for Keystore {
    fn from(archive: Pkcs12Archive) -> Keystore {
        let first = archive.keys.first();
        let id = first.and_then(|bag| bag.local_key_id.as_ref()).map(|id| &id.0);
        let (own, others): (Vec<_>, Vec<_>) =
            archive.certs.iter().partition(|bag| id.is_some() && bag.local_key_id.as_ref() == id);
        Keystore {
            certificates: own
                .iter()
                .chain(&others)
                .map(|bag| bag.cert.as_der().to_vec().into())
                .collect(),
            key: first.map(|bag| PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())),
        }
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

fn openssl(arguments: &[&str], input: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let failed = |error| format!("reading it needs the openssl command: {error}");
    let mut child = Command::new("openssl")
        .args(arguments)
        .args(["-passin", &format!("env:{PASSWORD_VARIABLE}")])
        .env(PASSWORD_VARIABLE, password)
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
    use crate::load::connection_settings::ec_key;
    use crate::runtime::engine::tls::{Tls, cipher_suites};

    fn open(bytes: &[u8], password: &str) -> Result<Keystore, String> {
        let password = Some(password.to_owned());
        Keystore::parse(bytes, &Passwords { store: password.clone(), key: password })
    }

    fn fixture(name: &str) -> Vec<u8> {
        fs::read(format!("fixtures/keystores/{name}")).unwrap()
    }

    /// Checks that the key of `store` can sign for its first certificate.
    fn assert_usable(store: Keystore) {
        let key = ec_key::completed(store.key.unwrap(), &store.certificates[0]).unwrap();
        Tls::new(
            rustls::RootCertStore::empty(),
            Some((store.certificates, key)),
            true,
            cipher_suites(),
        )
        .unwrap();
    }

    #[test]
    fn java_s_pkcs12_stores_open_without_openssl() {
        let read =
            |name| Keystore::from(Pkcs12Archive::from_pkcs12(&fixture(name), "changeit").unwrap());
        for name in ["client.p12", "legacy.p12", "p384.p12"] {
            assert_usable(read(name));
        }
        let trusted = read("trust.p12");
        assert_eq!((trusted.certificates, trusted.key), (read("client.p12").certificates, None));
        let mismatch =
            ec_key::completed(read("p384.p12").key.unwrap(), &read("trust.p12").certificates[0]);
        assert_eq!(mismatch, Err(rustls::InconsistentKeys::KeyMismatch.into()));
    }

    #[test]
    fn stores_written_by_openssl_open_whatever_their_ciphers() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let pem = tempfile::NamedTempFile::new().unwrap();
        fs::write(&pem, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
        for (options, password) in [
            ("", ""),
            ("", "pä"),
            ("-legacy", "pä"),
            ("-nomac -keypbe NONE -certpbe NONE", "pw"),
            ("-keypbe DES-EDE3-CBC", "pw"),
            ("-legacy -certpbe PBE-SHA1-RC4-128", "pw"),
        ] {
            let mut export = Command::new("openssl");
            export.args(["pkcs12", "-export", "-passout", &format!("pass:{password}"), "-in"]);
            let bytes =
                export.arg(pem.path()).args(options.split_whitespace()).output().unwrap().stdout;
            let store = open(&bytes, password).unwrap_or_else(|error| panic!("{options}: {error}"));
            assert_eq!(store.certificates, [made.cert.der().clone()], "{options}");
            assert_usable(store);
        }
    }

    #[test]
    fn keystores_written_by_keytool_hold_a_usable_identity() {
        let [jks, p12] = ["client.jks", "client.p12"].map(fixture);
        for bytes in [&jks, &p12] {
            let store = open(bytes, "changeit").unwrap();
            assert_eq!(store.certificates, open(&jks, "changeit").unwrap().certificates);
            assert_usable(store);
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
