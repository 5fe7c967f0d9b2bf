use std::fs;

use clap::Parser;

use super::keystore::{Keystore, Passwords};
use super::*;
use crate::client::sasl::{Login, Mechanism};

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    access: AccessArguments,
}

/// Resolves `flags` followed by the path of a file with this content.
fn resolve(flags: &str, content: impl AsRef<[u8]>) -> Result<(String, Access), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    let words = ["test"].into_iter().chain(flags.split(' ')).chain(file.path().to_str());
    Command::try_parse_from(words).unwrap().access.resolve()
}

fn login(mechanism: Mechanism, user: &str, password: &str) -> Option<Login> {
    Some(Login { mechanism, user: user.to_owned(), password: password.into() })
}

#[test]
fn java_and_librdkafka_properties_give_the_same_login_and_flags_override_them() {
    let java = r#"
        ! comment
        bootstrap.servers : SASL_PLAINTEXT://a\:1, b:2,
        security.protocol SASL_PLAINTEXT
        sasl.mechanism = PLAIN
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            username='me' \
            password="\u00e4=; #\\"";
    "#;
    let librdkafka = "\u{feff}bootstrap.servers=a:1,b:2\r\nsecurity.protocol=sasl_plaintext\r\n\
                      sasl.mechanisms=plain\r\nsasl.username=me\r\nsasl.password=ä=; #\"\r\n";
    for text in [java, librdkafka] {
        let (servers, access) = resolve("--command-config", text).unwrap();
        assert_eq!(servers, "a:1,b:2");
        assert_eq!(access.login, login(Mechanism::Plain, "me", "ä=; #\""));
        let flags = "--bootstrap c:3 --user you --sasl scram-sha-256 --command-config";
        let (servers, access) = resolve(flags, text).unwrap();
        assert_eq!(servers, "c:3");
        assert_eq!(access.login, login(Mechanism::ScramSha256, "you", "ä=; #\""));
    }
}

#[test]
fn errors_and_unused_keys_are_named_without_secrets() {
    for (text, expected) in [
        ("security.protocol=TLS", ":2: security.protocol = TLS: must be one of PLAINTEXT, SSL,"),
        ("sasl.mechanism=GSSAPI", ":2: sasl.mechanism = GSSAPI: must be one of PLAIN,"),
        ("sasl.jaas.config=M required password=\"hunter2", ":2: sasl.jaas.config: must have"),
        ("sasl.password=hunter2", "name the user"),
        ("sasl.password=hunter2\\u1", ":2: sasl.password: \\u must"),
    ] {
        let text = format!("security.protocol=SASL_PLAINTEXT\n{text}");
        let error = resolve("--bootstrap a:1 --command-config", text).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
    let file = Properties::parse("f", "linger.ms=5\nacks=all\nhunter2").unwrap();
    assert_eq!(file.unused().unwrap(), "f: not used: (other), acks, linger.ms");
}

#[test]
fn a_password_file_may_have_a_byte_order_mark() {
    for content in [&b"pw"[..], b"\xef\xbb\xbfpw\r\n", b"\xff\xfep\0w\0\r\0\n\0"] {
        let (_, access) = resolve("--bootstrap a:1 --user me --password-file", content).unwrap();
        assert_eq!(access.login, login(Mechanism::ScramSha512, "me", "pw"));
    }
}

fn open(bytes: &[u8], password: &str) -> Result<Keystore, String> {
    let password = Some(password.to_owned());
    Keystore::parse(bytes, &Passwords { store: password.clone(), key: password })
}

#[test]
fn keystores_written_by_keytool_hold_a_usable_identity() {
    let [jks, p12] =
        ["jks", "p12"].map(|kind| fs::read(format!("fixtures/keystores/client.{kind}")).unwrap());
    for bytes in [&jks, &p12] {
        let store = open(bytes, "changeit").unwrap();
        assert_eq!(store.certificates, open(&jks, "changeit").unwrap().certificates);
        let identity = Some((store.certificates, store.key.unwrap()));
        crate::engine::tls::Tls::new(rustls::RootCertStore::empty(), identity, true).unwrap();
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
