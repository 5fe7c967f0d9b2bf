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

use super::{chain, jks};
use crate::config::files;
use crate::runtime::engine::tls::Identity;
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
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// Each private key with its chain. A chain is empty if the store lacks the key's certificate.
    pub(super) identities: Vec<Identity>,
}

/// The certificates or the private keys of a PKCS #12 store, each with the `localKeyID` that pairs a
/// key with its certificate.
type Bags<T> = Vec<(Option<Vec<u8>>, T)>;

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
        let key = PrivateKeyDer::from_pem_slice(&openssl(&["pkey"], pem.as_bytes(), password)?);
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        Ok(Keystore::of_chain(certificates.collect(), key.ok()))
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
                Keystore::from_printed_bags(&String::from_utf8_lossy(&pem))
            }
        }
    }

    fn from_pem(pem: &[u8]) -> Result<Keystore, String> {
        let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
        let certificates = certificates.map_err(|_| "its PEM text is truncated or damaged")?;
        Ok(Keystore::of_chain(certificates, PrivateKeyDer::from_pem_slice(pem).ok()))
    }

    /// Reads the output of `openssl pkcs12`, in which each bag's attributes precede its PEM text.
    fn from_printed_bags(text: &str) -> Result<Keystore, String> {
        let (mut certificates, mut keys) = (Bags::new(), Bags::new());
        for bag in text.split("Bag Attributes") {
            let id = bag.lines().find_map(|line| line.trim().strip_prefix("localKeyID:"));
            let id = id.map(|id| id.as_bytes().to_vec());
            let read = Keystore::from_pem(bag.as_bytes())?;
            certificates.extend(read.certificates.into_iter().map(|one| (id.clone(), one)));
            keys.extend(read.identities.into_iter().map(|(_, key)| (id.clone(), key)));
        }
        Ok(Keystore::of_bags(&certificates, keys))
    }

    fn of_chain(
        certificates: Vec<CertificateDer<'static>>,
        key: Option<PrivateKeyDer<'static>>,
    ) -> Keystore {
        let identities = key.map(|key| (certificates.clone(), key)).into_iter().collect();
        Keystore { certificates, identities }
    }

    /// Gives each key the chain of the certificate with the same id. A key without an id belongs to
    /// the first certificate.
    fn of_bags(
        bags: &Bags<CertificateDer<'static>>,
        keys: Bags<PrivateKeyDer<'static>>,
    ) -> Keystore {
        let certificates: Vec<_> = bags.iter().map(|(_, one)| one.clone()).collect();
        let identities = keys.into_iter().map(|(id, key)| {
            let leaf = bags.iter().find(|(own, _)| id.is_some() && *own == id).or(bags.first());
            (leaf.map(|(_, leaf)| chain::of(leaf, &certificates)).unwrap_or_default(), key)
        });
        let identities = identities.collect();
        Keystore { certificates, identities }
    }
}

impl From<Pkcs12Archive> for Keystore {
    fn from(archive: Pkcs12Archive) -> Keystore {
        let certificates = archive
            .certs
            .into_iter()
            .map(|bag| (bag.local_key_id, CertificateDer::from(bag.cert.as_der().to_vec())));
        let keys = archive.keys.into_iter().map(|bag| {
            let key = PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into());
            (bag.local_key_id.map(|id| id.0), key)
        });
        Keystore::of_bags(&certificates.collect(), keys.collect())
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

    /// Checks that `store` has a key, and that each key can sign for the leaf of its chain.
    fn assert_usable(store: Keystore) {
        assert!(!store.identities.is_empty());
        for (chain, key) in store.identities {
            let key = ec_key::completed(key, &chain[0]).unwrap();
            Tls::new(rustls::RootCertStore::empty(), vec![(chain, key)], true, cipher_suites())
                .unwrap();
        }
    }

    #[test]
    fn each_key_of_a_pkcs12_store_gets_only_its_own_chain() {
        let bytes = fixture("two-keys.p12");
        let printed = openssl(&["pkcs12", "-nodes"], &bytes, "changeit").unwrap();
        let printed = Keystore::from_printed_bags(str::from_utf8(&printed).unwrap());
        for store in [open(&bytes, "changeit").unwrap(), printed.unwrap()] {
            let lengths: Vec<_> = store.identities.iter().map(|(chain, _)| chain.len()).collect();
            assert_eq!((lengths, store.certificates.len()), (vec![1, 1], 2));
            assert_usable(store);
        }
    }

    #[test]
    fn a_jks_store_may_have_two_keys() {
        let store = open(&fixture("two-keys.jks"), "changeit").unwrap();
        assert_eq!(store.identities.len(), 2);
        assert_usable(store);
    }

    #[test]
    fn java_s_pkcs12_stores_open_without_openssl() {
        let read =
            |name| Keystore::from(Pkcs12Archive::from_pkcs12(&fixture(name), "changeit").unwrap());
        for name in ["client.p12", "legacy.p12", "p384.p12"] {
            assert_usable(read(name));
        }
        let trusted = read("trust.p12");
        assert_eq!(trusted.certificates, read("client.p12").certificates);
        assert!(trusted.identities.is_empty());
        let (_, key) = read("p384.p12").identities.remove(0);
        let mismatch = ec_key::completed(key, &trusted.certificates[0]);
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
            assert_eq!(store.identities[0].1.secret_der(), made.signing_key.serialize_der());
        }
    }
}
