use std::fs;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Parser;
use kafka_protocol::messages::SaslAuthenticateResponse;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ProtocolVersion, ServerConfig, ServerConnection, SupportedCipherSuite};

use super::*;
use crate::config::client_files::Properties;
use crate::config::files::{UNDECODABLE, saved_forms};
use crate::config::workload::Client;
use crate::kafka::wire::{Request, Response};
use crate::load::client::sasl::{Login, Mechanism, Talk};

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    access: AccessArguments,
}

/// Writes `content` to a temporary file, appends its path to `flags`, and resolves the connection
/// settings.
fn resolve(flags: &str, content: impl AsRef<[u8]>) -> Result<(String, Access), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    let words = ["test"].into_iter().chain(flags.split(' ')).chain(file.path().to_str());
    Command::try_parse_from(words).unwrap().access.resolve()
}

fn login(mechanism: Mechanism, user: &str, password: &str) -> Option<Login> {
    Some(Login::Password { mechanism, user: user.to_owned(), password: password.into() })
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
        ("sasl.jaas.config=M required password=hunter2 tokenauth=true;", "tokenauth: delegation"),
        ("sasl.password=hunter2", "name the user"),
        ("sasl.jaas.config=hunter2\\u1", ":2: sasl.jaas.config: \\u must"),
    ] {
        let text = format!("security.protocol=SASL_PLAINTEXT\n{text}");
        let error = resolve("--bootstrap a:1 --command-config", text).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
    let escaped = "security.protocol=SASL_PLAINTEXT\nsasl.password=hunter2\\u1";
    let error = ClientFile::parse("f", escaped, Some(Client::Java)).err().unwrap();
    assert!(error.contains(":2: sasl.password: \\u must") && !error.contains("hunter2"), "{error}");
    let file = ClientFile::parse("f", "linger.ms=5\nacks=all\nhunter2", None).unwrap();
    let file = Properties::of("f", file).unwrap();
    assert_eq!(file.unused().unwrap(), "f: not used: (other), acks, linger.ms");
}

#[test]
fn a_password_file_may_have_a_byte_order_mark() {
    for content in [&b"pw"[..], b"\xef\xbb\xbfpw\r\n", b"\xff\xfep\0w\0\r\0\n\0"] {
        let (_, access) = resolve("--bootstrap a:1 --user me --password-file", content).unwrap();
        assert_eq!(access.login, login(Mechanism::ScramSha512, "me", "pw"));
    }
}

#[test]
fn a_client_s_file_is_the_same_however_it_was_saved() {
    for text in [
        "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\n\
         sasl.jaas.config=M required \\\n username=me password=\"p\\u00e4\";\n",
        "spring.kafka:\n  bootstrap-servers: a:1\n  security.protocol: SASL_PLAINTEXT\n  \
         properties.sasl.jaas.config: M required username=me password=pä;\n",
    ] {
        for saved in saved_forms(text).into_iter().chain([text.into()]) {
            let (servers, access) = resolve("--command-config", saved).unwrap();
            assert_eq!(servers, "a:1");
            assert_eq!(access.login, login(Mechanism::ScramSha512, "me", "pä"));
        }
        let unmarked: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let error = resolve("--bootstrap a:1 --command-config", unmarked).unwrap_err();
        assert!(error.contains("UTF-16 with a byte order mark"), "{error}");
    }
}

#[test]
fn only_javas_properties_without_a_byte_order_mark_are_latin_1() {
    let head = "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\n";
    let java = format!("{head}sasl.jaas.config=M required username=me password=voilà;");
    let spring = java.replace("\ns", "\nspring.kafka.properties.s");
    let librdkafka = format!("{head}# sasl.jaas.config=\nsasl.username=me\nsasl.password=voilà");
    let latin_1 = |text: &str| text.chars().map(|c| c as u8).collect::<Vec<_>>();
    let [little_endian, big_endian, marked, _] = saved_forms(&java);
    for (saved, password) in [
        (latin_1(&java), "voilà"),
        (latin_1(&spring), "voilà"),
        (java.into_bytes(), "voilÃ\u{a0}"),
        (little_endian, "voilà"),
        (big_endian, "voilà"),
        (marked, "voilà"),
        (librdkafka.into_bytes(), "voilà"),
    ] {
        let (_, access) = resolve("--command-config", saved).unwrap();
        assert_eq!(access.login, login(Mechanism::ScramSha512, "me", password));
    }
}

#[test]
fn a_latin_1_byte_for_librdkafka_is_refused_only_in_a_value_that_is_used() {
    let resolve_with = |lines: &str| {
        let text = format!(
            "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.username=me\n\
             sasl.password=pw\n{lines}"
        );
        resolve("--command-config", text.chars().map(|c| c as u8).collect::<Vec<_>>())
    };
    let (_, access) = resolve_with("client.id=café\nssl.key.password=café").unwrap();
    assert_eq!(access.login, login(Mechanism::ScramSha512, "me", "pw"));
    for (lines, key) in [
        ("sasl.password=hunter2é", ":5: sasl.password"),
        ("bootstrap.servers=café:1", ":5: bootstrap.servers"),
        ("sasl.mechanism=PLAINé", ":5: sasl.mechanism"),
        ("security.protocol=SSL\nssl.truststore.password=hunter2é", ":6: ssl.truststore.password"),
        (
            "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://127.0.0.1:0/\n\
             sasl.oauthbearer.client.id=id\nsasl.oauthbearer.client.secret=hunter2é",
            ":8: sasl.oauthbearer.client.secret",
        ),
    ] {
        let error = resolve_with(lines).unwrap_err();
        assert!(error.ends_with(&format!("{key}: {UNDECODABLE}")), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let error = resolve("--bootstrap a:1 --user me --password-file", b"pw\xe9").unwrap_err();
    assert!(error.starts_with("--password-file") && error.ends_with(UNDECODABLE), "{error}");
}

#[test]
fn a_file_for_librdkafka_may_have_escapes_and_continued_lines() {
    let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
    for joint in [" \\\n  ", "\\\r\n", "\\n", "\\n\\\n", "\\r\\n", "\\u000a"] {
        let [certificate, key] = [made.cert.pem(), made.signing_key.serialize_pem()]
            .map(|pem| pem.trim().replace('\n', joint).replace('=', "\\="));
        let text = format!(
            "bootstrap.servers=a\\:1,\\\n b:2\nmetadata.broker.list=c:3\nsecurity.protocol=SSL\n\
             ssl.ca.pem={certificate}\nssl.certificate.pem={certificate}\nssl.key.pem={key}\n"
        );
        let (servers, access) = resolve("--command-config", text).unwrap();
        assert_eq!((servers.as_str(), access.tls.is_some()), ("a:1,b:2", true));
    }
}

/// Returns the cipher suite that a client with these `properties` agrees on with a server that has
/// all of them, or the refusal of the properties.
fn agreed_suite(properties: &str) -> Result<SupportedCipherSuite, String> {
    let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
    let authority = made.cert.pem().replace('\n', "\\n");
    let text = format!("security.protocol=SSL\nssl.ca.pem={authority}\n{properties}");
    let (_, access) = resolve("--bootstrap a:1 --command-config", text)?;
    let mut client = access.tls.unwrap().greet(([127, 0, 0, 1], 1).into()).unwrap();
    #[expect(deprecated, reason = "as the client does")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key);
    let mut server = ServerConnection::new(Arc::new(config.unwrap())).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    server.read_tls(&mut &hello[..]).unwrap();
    server.process_new_packets().unwrap();
    Ok(server.negotiated_cipher_suite().unwrap())
}

fn agreed_version(properties: &str) -> Result<ProtocolVersion, String> {
    agreed_suite(properties).map(|suite| suite.version().version)
}

#[test]
fn only_the_listed_cipher_suites_are_offered_in_javas_or_openssls_notation() {
    let agreed = |lines: &str| agreed_suite(&format!("ssl.cipher.suites={lines}"));
    let chacha = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    for (lines, expected) in [
        ("", "TLS13_AES_256_GCM_SHA384"),
        ("TLS_AES_128_CCM_SHA256, TLS_AES_128_GCM_SHA256", "TLS13_AES_128_GCM_SHA256"),
        (chacha, chacha),
        ("AES128-SHA:ECDHE-ECDSA-CHACHA20-POLY1305", "TLS13_AES_256_GCM_SHA384"),
        ("AES128-SHA:ECDHE-ECDSA-CHACHA20-POLY1305\nssl.protocol=TLSv1.2", chacha),
        (
            "ECDHE-ECDSA-AES128-GCM-SHA256\nssl.protocol=TLSv1.2",
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        ),
    ] {
        assert_eq!(agreed(lines).unwrap().suite().as_str(), Some(expected), "{lines}");
    }
    for (lines, words) in [
        ("TLS_RSA_WITH_AES_128_CBC_SHA", ":3: ssl.cipher.suites: must list a suite"),
        ("TLS_AES_128_GCM_SHA256\nssl.protocol=TLSv1.2", "versions of TLS: TLS_ECDHE_"),
        ("HIGH:!aNULL", "list the suites by name"),
    ] {
        let error = agreed(lines).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn only_the_enabled_versions_of_tls_are_offered_and_a_revocation_list_is_refused() {
    for (properties, expected) in [
        ("", ProtocolVersion::TLSv1_3),
        ("ssl.enabled.protocols=\nssl.crl.location=", ProtocolVersion::TLSv1_3),
        ("ssl.enabled.protocols=TLSv1.2, TLSv1.3\nssl.protocol=TLS", ProtocolVersion::TLSv1_3),
        ("ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1", ProtocolVersion::TLSv1_2),
        ("ssl.protocol=TLSv1.2", ProtocolVersion::TLSv1_2),
    ] {
        assert_eq!(agreed_version(properties), Ok(expected), "{properties}");
    }
    for (properties, words) in [
        ("ssl.enabled.protocols=TLSv1.1", "= TLSv1.1: must list TLSv1.3 or TLSv1.2,"),
        ("ssl.enabled.protocols=TLSv1.3\nssl.protocol=TLSv1.2", "must list TLSv1.2,"),
        ("ssl.protocol=TLSv1", ":3: ssl.protocol = TLSv1: must be one of"),
        ("ssl.crl.location=revoked.pem", ":3: ssl.crl.location: revocation lists are not"),
    ] {
        let error = agreed_version(properties).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn placeholders_are_resolved_or_refused_but_never_sent() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display();
    fs::write(folder.path().join("secrets"), "word=old\nword=${f:again}\nWord=other").unwrap();
    fs::write(folder.path().join("word"), "whole file\r\n").unwrap();
    let password = |value: &str| {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.username=me\nsasl.password={value}\n\
             client.id=${{unused:key}}\nconfig.providers=f, d,Env,vault\n\
             config.providers.f.class=a.FileConfigProvider\n\
             config.providers.d.class=a.DirectoryConfigProvider\n\
             config.providers.Env.class=a.EnvVarConfigProvider\nconfig.providers.vault.class=a.Vault"
        );
        let (_, access) = resolve("--bootstrap a:1 --command-config", text)?;
        let Some(Login::Password { password, .. }) = access.login else { panic!("no password") };
        Ok::<_, String>(password.to_string())
    };
    assert_eq!(password(&format!("${{f:{path}/secrets:word}}")).unwrap(), "${f:again}");
    assert_eq!(password(&format!("<${{d:{path}:word}}>${{x}}${{")).unwrap(), "<whole file>${x}${");
    assert_eq!(password("${Env:PATH}").unwrap(), std::env::var("PATH").unwrap());
    for (value, expected) in [
        (format!("${{f:{path}/secrets:absent}}"), "no such key"),
        (format!("${{d:{path}:absent}}"), "No such file"),
        ("${Env:ACKMARK_NOT_SET}".to_owned(), "is not set"),
        ("${vault:a:b}".to_owned(), "a.Vault is not supported"),
        ("${hunter2:a}".to_owned(), "is not declared"),
    ] {
        let error = password(&value).unwrap_err();
        assert!(error.contains(":3: sasl.password: ") && error.contains(expected), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

/// Returns the first message that a client with these `properties` sends after an OAUTHBEARER
/// handshake.
fn bearer_message(properties: &str) -> Result<String, String> {
    let text =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{properties}");
    let (_, access) = resolve("--bootstrap a:1 --command-config", text)?;
    let mut talk = Talk::new(&access.login.unwrap());
    let Request::SaslHandshake(handshake) = talk.question().1 else { panic!("no handshake") };
    assert_eq!(handshake.mechanism.as_str(), "OAUTHBEARER");
    talk.answered(Response::SaslHandshake(Default::default())).unwrap();
    let Request::SaslAuthenticate(request) = talk.question().1 else { panic!("no token") };
    let mut respond = |text: &'static str| {
        let response = SaslAuthenticateResponse::default().with_auth_bytes(text.into());
        talk.answered(Response::SaslAuthenticate(response))
    };
    assert!(respond("invalid_token").unwrap_err().to_string().ends_with("FAILED: invalid_token"));
    assert_eq!(respond(""), Ok(true));
    Ok(String::from_utf8(request.auth_bytes.to_vec()).unwrap())
}

#[test]
fn a_bearer_token_comes_from_a_file_or_is_unsecured() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "abc\n").unwrap();
    let properties = format!(
        "sasl.oauthbearer.token.endpoint.url=file://{}\nsasl.oauthbearer.extensions=a=1, b=2",
        file.path().display()
    );
    assert_eq!(
        bearer_message(&properties).unwrap(),
        "n,,\x01auth=Bearer abc\x01a=1\x01b=2\x01\x01"
    );
    for properties in [
        "sasl.jaas.config=M required unsecuredLoginStringClaim_sub=\"alice\";",
        "sasl.oauthbearer.config=principal=alice",
    ] {
        let message = bearer_message(properties).unwrap();
        let claims = URL_SAFE_NO_PAD.decode(message.split('.').nth(1).unwrap()).unwrap();
        let claims: serde_json::Value = serde_json::from_slice(&claims).unwrap();
        assert_eq!(claims["sub"], "alice");
        assert_eq!(claims["exp"].as_u64(), claims["iat"].as_u64().map(|now| now + 3_600));
    }
    assert!(bearer_message("").unwrap_err().contains("set the URL to file:PATH"));
}

#[test]
fn a_bearer_token_is_requested_with_the_client_s_credentials() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let properties = format!(
        "sasl.oauthbearer.token.endpoint.url=http://{}/token\nsasl.jaas.config=M required \
         clientId='i+d' clientSecret='hunter2' scope='a b' extension_logicalCluster='c' \
         oauth.audience=k;\nsasl.oauthbearer.header.urlencode=true\nsasl.login.retry.backoff.ms=1\n\
         sasl.login.callback.handler.class=a.OAuthBearerLoginCallbackHandler\n\
         sasl.login.refresh.window.factor=0.8",
        listener.local_addr().unwrap()
    );
    let responses = [
        "503 Service Unavailable\r\n\r\n",
        "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{\"acc\r\n11\r\ness_token\":\"abc\"}\r\n0\r\n\r\n",
        "401 Unauthorized\r\n\r\n{\"error\":\"invalid_client\"}",
    ];
    let server = std::thread::spawn(move || {
        responses.map(|response| {
            let (mut socket, _) = listener.accept().unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"grant_type=client_credentials&scope=a+b&audience=k") {
                let mut byte = [0];
                socket.read_exact(&mut byte).unwrap();
                request.extend(byte);
            }
            write!(socket, "HTTP/1.1 {response}").unwrap();
            String::from_utf8(request).unwrap()
        })
    });
    let message = bearer_message(&properties).unwrap();
    assert_eq!(message, "n,,\x01auth=Bearer abc\x01logicalCluster=c\x01\x01");
    let error = bearer_message(&properties).unwrap_err();
    assert!(error.contains("401 Unauthorized, invalid_client") && !error.contains("hunter2"));
    let [request, ..] = server.join().unwrap();
    assert!(
        request.starts_with("POST /token ") && request.contains("Basic aSUyQmQ6aHVudGVyMg==\r\n")
    );
}

#[test]
fn a_setting_that_affects_the_token_request_is_read_or_refused_by_name() {
    for (option, property, expected) in [
        ("ssl.truststore.location=absent", "", ": ssl.truststore.location = absent: No such"),
        ("oauth.ssl.truststore.location=absent", "", "oauth.ssl.truststore.location = absent: No"),
        ("", "https.ca.location=absent", ":5: https.ca.location = absent: No such"),
        ("", "sasl.login.read.timeout.ms=soon", "timeout.ms = soon: must be a whole number"),
        ("oauth.refresh.token=hunter2", "", "oauth.refresh.token: is not supported"),
        ("", "sasl.oauthbearer.grant.type=jwt-bearer", "grant.type: is not supported"),
        ("", "sasl.login.callback.handler.class=a.Own", "handler.class: is not supported"),
    ] {
        let properties = format!(
            "sasl.oauthbearer.token.endpoint.url=https://127.0.0.1:0/\n\
             sasl.jaas.config=M required clientId=id clientSecret=hunter2 {option};\n{property}"
        );
        let error = bearer_message(&properties).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_connection_in_doubt_gets_no_cluster_and_no_login_in_clear_text() {
    let text = "spring.kafka.bootstrap-servers=${ACKMARK_NOT_SET}\n\
                spring.kafka.security.protocol=${ACKMARK_NOT_SET}\nsasl.password=p";
    for (flags, words) in
        [("--user me", "pass --bootstrap"), ("--user me --bootstrap a:1", "pass --tls")]
    {
        let error = resolve(&format!("{flags} --command-config"), text).unwrap_err();
        assert!(error.contains("${ACKMARK_NOT_SET}") && error.contains(words), "{error}");
    }
}
