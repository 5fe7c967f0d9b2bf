//! Clusters whose listeners want TLS: brokers of ours, each behind a front that takes nothing else.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;
use std::thread;

use ackmark::internals::results::folder;
use ackmark::internals::types::DurabilityMode;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig, pki_types::PrivateKeyDer};

use crate::client::ackmark;
use crate::cluster::{Cluster, Shape};

/// Followers would connect to the fronts, and speak plainly.
const WORKLOAD: &str = "name = \"t\"\n[cluster]\nreplication_factor = 1\nmin_isr = 1\n\
                        [load]\nmode = \"closed\"\nwarmup = \"100ms\"\nduration = \"500ms\"\n\
                        repeats = 1\n[matrix]\nacks = [\"all\"]\ndurability = [\"page-cache\"]\n\
                        partitions = [3]\n";

/// A certificate for these names, written to `file`, and who has it.
fn certified(names: &[&str], file: &Path) -> TlsAcceptor {
    certified_for(RootCertStore::empty(), names, file)
}

/// Requires a client certificate signed by one of `clients`, if there are any.
fn certified_for(clients: RootCertStore, names: &[&str], file: &Path) -> TlsAcceptor {
    let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
    let CertifiedKey { cert, signing_key } = generate_simple_self_signed(names).unwrap();
    fs::write(file, cert.pem()).unwrap();
    #[expect(deprecated, reason = "as the client does")]
    let provider = Arc::new(ring::default_provider());
    let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let verifier = match clients.is_empty() {
        true => WebPkiClientVerifier::no_client_auth(),
        false => WebPkiClientVerifier::builder_with_provider(clients.into(), provider.clone())
            .build()
            .unwrap(),
    };
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    TlsAcceptor::from(Arc::new(config))
}

/// Serves TLS at `listener` and passes on what is in it, for as long as the test runs.
fn front(listener: TcpListener, tls: TlsAcceptor, broker: SocketAddr) {
    let serve = async move {
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let tls = tls.clone();
            tokio::spawn(async move {
                // Who speaks no TLS, or trusts nobody here, is let go.
                let Ok(mut client) = tls.accept(client).await else { return };
                let mut broker = TcpStream::connect(broker).await.unwrap();
                let _ = copy_bidirectional(&mut client, &mut broker).await;
            });
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    thread::spawn(move || runtime.block_on(serve));
}

fn any_port() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

/// Three brokers that can only be reached by TLS, but for who knows where they really listen.
fn encrypted_cluster(tls: &TlsAcceptor) -> (Cluster, u16) {
    let fronts = [any_port(), any_port(), any_port()];
    let addresses = fronts.each_ref().map(|listener| listener.local_addr().unwrap());
    let shape = Shape { advertised: Some(addresses), ..Shape::plain(DurabilityMode::PageCache) };
    let cluster = Cluster::start(shape);
    for (id, listener) in (1..).zip(fronts) {
        front(listener, tls.clone(), cluster.address(id));
    }
    (cluster, addresses[0].port())
}

fn brokers(bootstrap: &str, options: &[&str]) -> Output {
    ackmark(&[&["brokers", "--bootstrap", bootstrap], options].concat())
}

#[test]
fn a_cluster_behind_tls_is_measured_and_asked() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| -> PathBuf { folder.path().join(name) };
    let tls = certified(&["localhost", "127.0.0.1"], &path("ca.pem"));
    let (_cluster, port) = encrypted_cluster(&tls);
    let (ca, out, workload) = (path("ca.pem"), path("out"), path("t.toml"));
    fs::write(&workload, WORKLOAD).unwrap();
    let (ca, bootstrap) = (ca.to_str().unwrap(), format!("localhost:{port}"));
    let place = [workload.to_str().unwrap(), "--out", out.to_str().unwrap()];
    let drive = ["drive", "--bootstrap", &bootstrap, "--tls-ca", ca];
    let output = ackmark(&[&drive[..], &place].concat());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}");
    let stored = fs::read_dir(out.join("t")).unwrap().next().unwrap().unwrap();
    let result = folder::load(&stored.path()).unwrap_or_else(|error| panic!("{error}"));
    assert!(result.cells[0].latency.acknowledged.count > 0);
    assert!(result.warnings.iter().any(|warning| warning.to_string().contains("encrypted")));

    let output = brokers(&bootstrap, &["--tls-ca", ca]);
    assert!(output.status.success() && !output.stdout.is_empty(), "{output:?}");
}

#[test]
fn who_cannot_be_trusted_is_told_apart() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (here, elsewhere) = (file("here.pem"), file("elsewhere.pem"));
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let plain = cluster.address(1);
    let behind = |names: &[&str], file: &str| {
        let listener = any_port();
        let address = listener.local_addr().unwrap().to_string();
        front(listener, certified(names, Path::new(file)), plain);
        address
    };
    let right = behind(&["127.0.0.1"], &here);
    let wrong = behind(&["elsewhere"], &elsewhere);
    let plain = plain.to_string();
    let no_certificate = file("t.toml");
    fs::write(&no_certificate, WORKLOAD).unwrap();
    assert!(brokers(&right, &["--tls-ca", &here]).status.success());
    for (bootstrap, options, why) in [
        (&right, &[][..], "requires TLS: pass --tls"),
        (&right, &["--tls-ca", &elsewhere], "not signed by a trusted authority"),
        (&wrong, &["--tls-ca", &elsewhere], "is not for 127.0.0.1, but for elsewhere"),
        (&plain, &["--tls-ca", &here], "does not speak TLS"),
        (&right, &["--tls-ca", &no_certificate], "must have a certificate in PEM"),
    ] {
        let output = brokers(bootstrap, options);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains(why) && errors.lines().count() == 1, "{options:?}: {errors}");
        assert!(!output.status.success());
    }
}

#[test]
fn mutual_tls_works_by_properties_and_by_flags() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).to_str().unwrap().to_owned()
    };
    let [client, other] = [(); 2].map(|()| generate_simple_self_signed(["c".to_owned()]).unwrap());
    let mut clients = RootCertStore::empty();
    clients.add(client.cert.der().clone()).unwrap();
    let (ca, cert) = (write("ca", ""), write("cert", &client.cert.pem()));
    let key = write("key", &client.signing_key.serialize_pem());
    let other_key = write("other", &other.signing_key.serialize_pem());
    // Brokers advertise 127.0.0.1, so the load depends on host names not being verified.
    let (_cluster, port) = encrypted_cluster(&certified_for(clients, &["localhost"], ca.as_ref()));
    let bootstrap = format!("localhost:{port}");
    let properties = format!(
        "bootstrap.servers={bootstrap}\nsecurity.protocol=SSL\nssl.truststore.location={ca}\n\
         ssl.certificate.location={cert}\nssl.key.location={key}\n\
         ssl.endpoint.identification.algorithm=\n"
    );
    let (properties, workload) = (write("p", &properties), write("t.toml", WORKLOAD));
    let out = folder.path().to_str().unwrap();
    let output = ackmark(&["drive", &workload, "--out", out, "--command-config", &properties]);
    assert!(output.status.success(), "{output:?}");
    let output = brokers(&bootstrap, &["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key]);
    assert!(output.status.success(), "{output:?}");
    for (options, why) in [
        (&["--tls-ca", &ca][..], "may require a client certificate"),
        (&["--tls-ca", &ca, "--tls-cert", &cert], "has no private key"),
        (&["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &other_key], "does not belong"),
        (
            &["--tls-ca", &cert, "--command-config", &properties],
            "not signed by a trusted authority",
        ),
    ] {
        let output = brokers(&bootstrap, options);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(why), "{options:?}: {errors}");
    }
}

/// Serves TLS at `listener`, for `named` if the client sends a server name and else for `unnamed`.
/// In responses, `from` becomes `to`.
fn router(
    listener: TcpListener,
    tls: TlsAcceptor,
    [named, unnamed]: [SocketAddr; 2],
    [from, to]: [[u8; 13]; 2],
) {
    let serve = async move {
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let tls = tls.clone();
            tokio::spawn(async move {
                let client = tls.accept(client).await?;
                let broker = client.get_ref().1.server_name().map_or(unnamed, |_| named);
                let (mut responses, mut upstream) = TcpStream::connect(broker).await?.into_split();
                let (mut requests, mut downstream) = tokio::io::split(client);
                tokio::spawn(async move { tokio::io::copy(&mut requests, &mut upstream).await });
                while let Ok(length) = responses.read_u32().await {
                    let mut frame = vec![0; length as usize];
                    responses.read_exact(&mut frame).await?;
                    if let Some(at) = frame.windows(from.len()).position(|bytes| bytes == from) {
                        frame[at..at + to.len()].copy_from_slice(&to);
                    }
                    downstream.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await?;
                    downstream.flush().await?;
                }
                std::io::Result::Ok(())
            });
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    thread::spawn(move || runtime.block_on(serve));
}

/// Brokers 1 and 2 share a port, as `localhost` and as `127.0.0.1`.
#[test]
fn brokers_behind_one_address_are_selected_by_server_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (ca, workload, out) = (path("ca.pem"), path("t.toml"), path("out"));
    let tls = certified(&["localhost", "127.0.0.1"], ca.as_ref());
    let listeners = [any_port(), any_port(), any_port()];
    let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let shape = Shape { advertised: Some(addresses), ..Shape::steady(DurabilityMode::PageCache) };
    let cluster = Cluster::start(shape);
    let encoded = |host: &str, address: SocketAddr| -> [u8; 13] {
        [host.as_bytes(), &u32::from(address.port()).to_be_bytes()].concat().try_into().unwrap()
    };
    let renaming = [encoded("127.0.0.1", addresses[0]), encoded("localhost", addresses[1])];
    let [_unused, shared, own] = listeners;
    router(shared, tls.clone(), [cluster.address(1), cluster.address(2)], renaming);
    router(own, tls, [cluster.address(3); 2], renaming);
    fs::write(&workload, WORKLOAD).unwrap();
    let bootstrap = format!("localhost:{}", addresses[1].port());
    let output =
        ackmark(&["drive", &workload, "--out", &out, "--bootstrap", &bootstrap, "--tls-ca", &ca]);
    // A request that reached the wrong broker would fail, and with it the run.
    assert!(output.status.success(), "{output:?}");
}
