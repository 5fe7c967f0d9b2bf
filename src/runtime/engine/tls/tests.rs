//! Certificates made by the usual `openssl` recipes, in handshakes with rustls' server.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{Connection, ServerConfig, ServerConnection, version};

use super::x509::Certificate;
use super::*;

const NAMED: &str = "subjectAltName=DNS:kafka.test";
const CA: &str = "basicConstraints=CA:TRUE";

struct Pki(tempfile::TempDir);

impl Pki {
    fn new() -> Pki {
        let pki = Pki(tempfile::tempdir().unwrap());
        pki.issue("ca", "ca", "ca", CA);
        pki
    }

    /// Creates `file`.pem and `file`.key with `openssl`, valid for two days. Without `extensions`,
    /// the certificate is of X.509 version 1.
    fn issue(&self, file: &str, common_name: &str, issuer: &str, extensions: &str) {
        let openssl = |line: String| {
            let mut command = Command::new("openssl");
            let output = command.args(line.split_whitespace()).current_dir(&self.0).output();
            assert!(
                output.as_ref().is_ok_and(|output| output.status.success()),
                "{line}: {output:?}"
            );
        };
        fs::write(self.0.path().join("extensions"), extensions).unwrap();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        openssl(format!("req -new {key} -subj /CN={common_name} -keyout {file}.key -out request"));
        let signer = match issuer == file {
            true => format!("-signkey {file}.key"),
            false => format!("-CA {issuer}.pem -CAkey {issuer}.key -CAcreateserial"),
        };
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        openssl(format!("x509 -req -in request -days 2 {signer} {extensions} -out {file}.pem"));
    }

    fn certificates(&self, files: &str) -> Vec<CertificateDer<'static>> {
        let read = |file| CertificateDer::from_pem_file(self.0.path().join(format!("{file}.pem")));
        files.split(' ').map(|file| read(file).unwrap()).collect()
    }

    /// Connects with the client settings `tls` to a server that presents the certificates `chain`
    /// and holds the private key of the certificate named `key`, once with TLS 1.2 and once with
    /// 1.3. Returns the handshake's error message, which is empty on success.
    fn refusal_with(&self, chain: &str, key: &str, tls: &Tls) -> String {
        let [old, new] = [&version::TLS12, &version::TLS13].map(|version| {
            #[expect(deprecated, reason = "as the client does")]
            let provider = Arc::new(ring::default_provider());
            let key = PrivateKeyDer::from_pem_file(self.0.path().join(format!("{key}.key")));
            let key = provider.key_provider.load_private_key(key.unwrap()).unwrap();
            let key = SingleCertAndKey::from(CertifiedKey::new(self.certificates(chain), key));
            let config = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(&[version])
                .unwrap()
                .with_no_client_auth()
                .with_cert_resolver(Arc::new(key));
            let address = SocketAddr::from(([127, 0, 0, 1], 9093));
            let mut server = Connection::from(ServerConnection::new(Arc::new(config)).unwrap());
            let mut client = Connection::from(tls.greet(address).unwrap());
            while client.is_handshaking() {
                transfer(&mut client, &mut server).unwrap();
                if let Err(why) = transfer(&mut server, &mut client) {
                    return tls.failed(address, why).to_string();
                }
            }
            String::new()
        });
        assert_eq!(old, new);
        new
    }

    fn tls(&self, trusted: &str, verifies_names: bool) -> Tls {
        let trust = Trust::configured(self.certificates(trusted)).unwrap();
        Tls::new(trust, Vec::new(), verifies_names, cipher_suites()).unwrap()
    }

    fn refusal(&self, chain: &str, trusted: &str, host: &str) -> String {
        let leaf = chain.split(' ').next().unwrap();
        self.refusal_with(chain, leaf, &self.tls(trusted, true).for_host(host))
    }
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

#[test]
fn certificates_that_java_accepts_are_accepted_for_their_host_and_key_only() {
    let pki = Pki::new();
    pki.issue("middle", "middle", "ca", CA);
    pki.issue("stranger", "ca", "stranger", CA);
    let marked_as_ca = &*format!("{CA}\n{NAMED}");
    for (issuer, extensions, chain, trusted) in [
        ("ca", NAMED, "leaf", "ca"),
        ("ca", NAMED, "leaf", "leaf"),
        ("ca", "", "leaf", "ca"),
        ("ca", "", "leaf ca", "leaf"),
        ("ca", "basicConstraints=CA:FALSE", "leaf", "ca"),
        ("ca", marked_as_ca, "leaf", "ca"),
        ("middle", "", "leaf ca middle", "ca"),
        ("leaf", marked_as_ca, "leaf", "leaf"),
        ("leaf", "", "leaf", "ca leaf"),
    ] {
        let case = format!("{issuer}, {extensions}, {trusted}");
        pki.issue("leaf", "kafka.test", issuer, extensions);
        assert_eq!(pki.refusal(chain, trusted, "Kafka.test"), "", "{case}");
        for host in ["other.test", "127.0.0.1"] {
            assert!(pki.refusal(chain, trusted, host).contains("is not for"), "{case}");
        }
        let any_name = pki.tls(trusted, false);
        assert_ne!(pki.refusal_with(chain, "stranger", &any_name), "", "{case}");
        assert_eq!(pki.refusal_with(chain, "leaf", &any_name), "", "{case}");
        assert!(
            pki.refusal(chain, "stranger", "kafka.test").contains("trusted authority"),
            "{case}"
        );
    }
}

#[test]
fn only_an_authority_within_its_limits_vouches_for_another_certificate() {
    let pki = Pki::new();
    let constrained = format!("{CA}\nnameConstraints=critical,permitted;DNS:elsewhere.test");
    for extensions in ["", NAMED, "basicConstraints=CA:FALSE", &constrained] {
        pki.issue("issuer", "issuer", "ca", extensions);
        for of_leaf in ["", NAMED, "basicConstraints=CA:FALSE"] {
            pki.issue("leaf", "kafka.test", "issuer", of_leaf);
            for trusted in ["ca", "issuer"] {
                let refusal = pki.refusal("leaf issuer", trusted, "kafka.test");
                assert_ne!(refusal, "", "{extensions}, {of_leaf}, {trusted}");
            }
        }
    }
    pki.issue("last", "last", "ca", "basicConstraints=CA:TRUE,pathlen:0");
    pki.issue("beyond", "beyond", "last", CA);
    pki.issue("leaf", "kafka.test", "beyond", "");
    assert_ne!(pki.refusal("leaf beyond last", "ca", "kafka.test"), "");
    for extensions in ["subjectAltName=DNS:other.test", "extendedKeyUsage=clientAuth"] {
        pki.issue("leaf", "kafka.test", "ca", extensions);
        assert_ne!(pki.refusal("leaf", "ca", "kafka.test"), "", "{extensions}");
    }
}

#[test]
fn a_common_name_counts_with_a_configured_store_only() {
    let pki = Pki::new();
    pki.issue("leaf", "*.kafka.test", "ca", "basicConstraints=CA:FALSE");
    let hosts = ["b1.kafka.test", "kafka.test", "a.b1.kafka.test"];
    assert_eq!(hosts.map(|host| pki.refusal("leaf", "ca", host).is_empty()), [true, false, false]);
    let mut system = RootCertStore::empty();
    system.add_parsable_certificates(pki.certificates("ca"));
    let tls = Tls::trusting(system).unwrap().for_host(hosts[0]);
    assert!(pki.refusal_with("leaf", "leaf", &tls).contains("is not for"));
}

#[test]
fn validity_periods_hold_and_a_truncated_certificate_is_rejected() {
    let pki = Pki::new();
    let before = UnixTime::now().as_secs();
    pki.issue("leaf", "kafka.test", "ca", "");
    let der = pki.certificates("leaf").remove(0);
    let Certificate { not_before, not_after, .. } = Certificate::parse(&der).unwrap();
    assert!((before - 1..=UnixTime::now().as_secs()).contains(&not_before));
    assert!((0..der.len()).all(|length| Certificate::parse(&der[..length]).is_none()));
    for trusted in ["ca", "leaf"] {
        #[expect(deprecated, reason = "as the client does")]
        let algorithms = ring::default_provider().signature_verification_algorithms;
        let trust = Trust::configured(pki.certificates(trusted)).unwrap();
        let verifier = Verifier { trust, verifies_names: true, algorithms };
        let name = ServerName::try_from("kafka.test").unwrap();
        let is_valid = |seconds| {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            verifier.verify_server_cert(&der, &[], &name, &[], now).is_ok()
        };
        let times = [not_before - 1, not_before, not_after, not_after + 1];
        assert_eq!(times.map(is_valid), [false, true, true, false]);
    }
}

#[test]
fn a_malformed_certificate_fails_only_a_store_that_has_no_other() {
    let good = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert.der().clone();
    let malformed = CertificateDer::from(good[..good.len() / 2].to_vec());
    assert!(Trust::configured(vec![malformed.clone(), good]).is_ok());
    assert!(Trust::configured(vec![malformed]).is_err());
}
