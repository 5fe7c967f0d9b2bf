//! `drive` as a guest: our brokers behind proxies that behave as other Kafka clusters do.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

use ackmark::internals::types::{DurabilityMode, ErrorCode};
use ackmark::internals::wire::{self, ApiKey, Listener, Request, Response};
use bytes::Bytes;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsResponse, CreateTopicsResponse, DeleteTopicsResponse,
    ListPartitionReassignmentsResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::client::{command, command_json};
use crate::cluster::{Cluster, Shape, wait};

/// The only broker that takes admin requests, as under ZooKeeper.
const CONTROLLER: i32 = 3;

/// Kafka 2.7's newest versions.
fn newest(api: ApiKey) -> i16 {
    match api {
        ApiKey::Produce | ApiKey::OffsetCommit => 8,
        ApiKey::Fetch => 12,
        ApiKey::Metadata => 9,
        ApiKey::CreateTopics => 6,
        ApiKey::DeleteTopics | ApiKey::ListOffsets | ApiKey::DescribeGroups => 5,
        ApiKey::OffsetFetch => 7,
        ApiKey::InitProducerId | ApiKey::ListGroups => 4,
        ApiKey::DescribeConfigs | ApiKey::ApiVersions | ApiKey::FindCoordinator => 3,
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => 1,
        ApiKey::AlterPartitionReassignments | ApiKey::ListPartitionReassignments => 0,
        _ => -1,
    }
}

#[derive(Default)]
pub(super) struct Proxy {
    /// If set, the brokers report one shared volume of this size, as newer ones do.
    volume_bytes: Option<usize>,
    /// Three copies of what was produced.
    pub(super) used_bytes: AtomicUsize,
    /// If set, broker 1 closes any connection beyond this number.
    connections_max: Option<usize>,
    pub(super) connections: AtomicUsize,
    requires_sasl: bool,
    /// If set, any other password is refused.
    password: Option<&'static str>,
    refuses_deletion: bool,
    /// Every broker advertises the port of the first.
    pub(super) advertises_one_port: AtomicBool,
    /// Broker 2 answers as a member of another cluster.
    pub(super) has_stranger: AtomicBool,
    /// The user has no permission on the cluster.
    pub(super) denies_cluster: AtomicBool,
    /// The requests to validate, create or delete topics.
    pub(super) admin_requests: AtomicUsize,
    pub(super) produced: AtomicUsize,
    renewals: AtomicUsize,
    /// Requests in an unsupported version, or without a completed login.
    violations: AtomicUsize,
}

fn receive(socket: &mut TcpStream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame)?;
    Ok(frame.into())
}

fn send(socket: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    socket.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
}

impl Proxy {
    pub(super) fn with_volume(bytes: usize) -> Proxy {
        Proxy { volume_bytes: Some(bytes), ..Proxy::default() }
    }

    pub(super) fn with_connections_max(count: usize) -> Proxy {
        Proxy { connections_max: Some(count), ..Proxy::default() }
    }

    pub(super) fn without_deletion() -> Proxy {
        Proxy { refuses_deletion: true, ..Proxy::default() }
    }

    fn admit(&self, client: TcpStream, id: i32, broker: SocketAddr) -> io::Result<()> {
        let (Some(most), 1) = (self.connections_max, id) else {
            return self.serve(client, id, broker);
        };
        let has_room = self.connections.fetch_add(1, Relaxed) < most;
        let ended = if has_room { self.serve(client, id, broker) } else { Ok(()) };
        self.connections.fetch_sub(1, Relaxed);
        ended
    }

    fn newest(&self, api: ApiKey) -> i16 {
        if api == ApiKey::DescribeLogDirs && self.volume_bytes.is_some() { 4 } else { newest(api) }
    }

    fn serve(&self, mut client: TcpStream, id: i32, broker: SocketAddr) -> io::Result<()> {
        let mut broker = TcpStream::connect(broker)?;
        let mut is_logged_in = !self.requires_sasl;
        loop {
            let frame = receive(&mut client)?;
            let (head, request) = wire::parse_request(Listener::Broker, frame.clone()).unwrap();
            // Followers reach their leader through its proxy too, and are not the guest under test.
            if matches!(&request, Request::Fetch(fetch) if fetch.replica.is_some()) {
                send(&mut broker, &frame)?;
                send(&mut client, &receive(&mut broker)?)?;
                continue;
            }
            let is_allowed = match head.api {
                ApiKey::SaslHandshake => {
                    self.renewals.fetch_add(std::mem::take(&mut is_logged_in).into(), Relaxed);
                    true
                }
                ApiKey::SaslAuthenticate => !std::mem::replace(&mut is_logged_in, true),
                api => is_logged_in || api == ApiKey::ApiVersions,
            };
            if !is_allowed || head.version > self.newest(head.api) {
                self.violations.fetch_add(1, Relaxed);
                return Ok(());
            }
            if head.api == ApiKey::Produce {
                self.produced.fetch_add(1, Relaxed);
                self.used_bytes.fetch_add(3 * frame.len(), Relaxed);
            }
            if matches!(head.api, ApiKey::CreateTopics | ApiKey::DeleteTopics) {
                self.admin_requests.fetch_add(1, Relaxed);
            }
            let response = match self.intercept(id, request) {
                Some(response) => response,
                None => {
                    send(&mut broker, &frame)?;
                    let frame = receive(&mut broker)?;
                    rewrite(
                        self,
                        id,
                        wire::parse_response(head.api, head.version, frame).unwrap().1,
                    )
                }
            };
            send(&mut client, &wire::encode_response(&head, &response).unwrap())?;
        }
    }

    fn intercept(&self, id: i32, request: Request) -> Option<Response> {
        let error =
            if id == CONTROLLER { ErrorCode::PolicyViolation } else { ErrorCode::NotController };
        Some(match request {
            Request::SaslHandshake(_) => Response::SaslHandshake(
                SaslHandshakeResponse::default().with_mechanisms(vec!["PLAIN".into()]),
            ),
            Request::SaslAuthenticate(login)
                if self.password.is_some_and(|it| !login.auth_bytes.ends_with(it.as_bytes())) =>
            {
                let code = ErrorCode::SaslAuthenticationFailed.code();
                Response::SaslAuthenticate(
                    SaslAuthenticateResponse::default().with_error_code(code),
                )
            }
            Request::SaslAuthenticate(_) => Response::SaslAuthenticate(
                SaslAuthenticateResponse::default().with_session_lifetime_ms(1_400),
            ),
            Request::CreateTopics(request) if id != CONTROLLER => {
                let refused = CreatableTopicResult::default().with_error_code(error.code());
                let all = request.topics.into_iter().map(|one| refused.clone().with_name(one.name));
                Response::CreateTopics(CreateTopicsResponse::default().with_topics(all.collect()))
            }
            Request::DeleteTopics(request) if id != CONTROLLER || self.refuses_deletion => {
                let refused = DeletableTopicResult::default().with_error_code(error.code());
                let names = request.topic_names.into_iter();
                let all = names.map(|name| refused.clone().with_name(Some(name))).collect();
                Response::DeleteTopics(DeleteTopicsResponse::default().with_responses(all))
            }
            Request::AlterPartitionReassignments(_) if id != CONTROLLER => {
                let response = AlterPartitionReassignmentsResponse::default();
                Response::AlterPartitionReassignments(response.with_error_code(error.code()))
            }
            Request::ListPartitionReassignments(_) if id != CONTROLLER => {
                let response = ListPartitionReassignmentsResponse::default();
                Response::ListPartitionReassignments(response.with_error_code(error.code()))
            }
            _ => return None,
        })
    }
}

fn rewrite(proxy: &Proxy, id: i32, mut response: Response) -> Response {
    match &mut response {
        Response::Metadata(metadata) => {
            metadata.controller_id = CONTROLLER.into();
            if proxy.advertises_one_port.load(Relaxed) {
                let port = metadata.brokers.iter().find(|it| it.node_id == 1).unwrap().port;
                metadata.brokers.iter_mut().for_each(|broker| broker.port = port);
            }
            if proxy.denies_cluster.load(Relaxed) && metadata.cluster_authorized_operations > 0 {
                metadata.cluster_authorized_operations = 0;
            }
            if id == 2 && proxy.has_stranger.load(Relaxed) {
                metadata.cluster_id = Some("stranger".into());
            }
        }
        Response::DescribeLogDirs(described) => {
            let (directory, total) = (&mut described.results[0], proxy.volume_bytes.unwrap());
            directory.total_bytes = total as i64;
            directory.usable_bytes = total.saturating_sub(proxy.used_bytes.load(Relaxed)) as i64;
        }
        Response::ApiVersions(versions) => versions.api_keys.retain_mut(|served| {
            served.max_version =
                ApiKey::from_code(served.api_key).map_or(-1, |api| proxy.newest(api));
            served.max_version >= 0
        }),
        _ => {}
    }
    response
}

pub(super) struct Foreign {
    cluster: Cluster,
    pub(super) proxy: Arc<Proxy>,
    pub(super) bootstrap: SocketAddr,
    folder: tempfile::TempDir,
}

impl Foreign {
    pub(super) fn start(proxy: Proxy) -> Foreign {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let shape = Shape::steady(DurabilityMode::PageCache);
        let cluster = Cluster::start(Shape { advertised: Some(addresses), ..shape });
        let proxy = Arc::new(proxy);
        for (id, listener) in (1..).zip(listeners) {
            let (proxy, broker) = (proxy.clone(), cluster.address(id));
            thread::spawn(move || {
                for client in listener.incoming().map_while(Result::ok) {
                    let proxy = proxy.clone();
                    thread::spawn(move || proxy.admit(client, id, broker));
                }
            });
        }
        Foreign { cluster, proxy, bootstrap: addresses[0], folder: tempfile::tempdir().unwrap() }
    }

    /// One cell and one idle topic. The first bootstrap server hangs up on everybody.
    fn drive(&self, duration: &str, flags: &[&str]) -> Child {
        let workload = format!(
            "name = 't'\ncluster = {{ replication_factor = 1, min_isr = 1, idle_partitions = 1 }}\n\
             load = {{ warmup = 0, duration = '{duration}', repeats = 1 }}\nmatrix.rate = 100"
        );
        fs::write(self.folder.path().join("t.toml"), workload).unwrap();
        let broken = TcpListener::bind("127.0.0.1:0").unwrap();
        let servers = format!("{}, {}", broken.local_addr().unwrap(), self.bootstrap);
        thread::spawn(move || broken.incoming().for_each(drop));
        Command::new(env!("CARGO_BIN_EXE_ackmark"))
            .args(["drive", "t.toml", "--max-write=1GB", "--bootstrap", &servers])
            .args(flags)
            .env("ACKMARK_PASSWORD", "any")
            .current_dir(self.folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// The names of the topics, once there are `count`.
    pub(super) fn topics(&self, count: usize) -> Vec<String> {
        crate::client::wait_for("the expected topics", || {
            let described = crate::client::try_command_json(
                self.cluster.address(1),
                &["topics", "--describe"],
            )?;
            let topics = described["topics"].as_array().filter(|topics| topics.len() == count)?;
            Some(topics.iter().map(|topic| topic["name"].as_str().unwrap().to_owned()).collect())
        })
    }
}

fn ends_with(status: i32, child: Child) -> String {
    let output = child.wait_with_output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(status), "{errors}");
    errors
}

#[test]
fn an_old_zookeeper_cluster_is_driven_and_only_the_run_s_own_topics_are_deleted() {
    let foreign = Foreign::start(Proxy::default());
    let said = ends_with(0, foreign.drive("300ms", &["--topic-prefix=team.", "--keep-topics"]));
    let kept = foreign.topics(2);
    for name in &kept {
        assert!(
            name.starts_with("team.") && said.contains(&format!("kept topic {name}")),
            "{said}"
        );
    }
    let said = ends_with(0, foreign.drive("300ms", &["--topic-prefix=team."]));
    assert!(said.contains("deleted 2 topics"), "{said}");
    assert_eq!(foreign.topics(2), kept);

    let described = command_json(foreign.bootstrap, &["topics", "--describe"]);
    assert_eq!(described["topics"][0]["name"], kept[0]);
    command(foreign.bootstrap, &["topics", "--delete", "--topic", &kept[0]]);
    assert_eq!(foreign.topics(1), kept[1..]);
    let topic = format!("--topic={}", kept[1]);
    command(foreign.bootstrap, &["reassign-partitions", &topic, "--partition=0", "--replicas=1,2"]);
    command(foreign.bootstrap, &["reassign-partitions", "--list"]);
    assert_eq!(foreign.proxy.violations.load(Relaxed), 0);
}

#[test]
fn an_interrupted_run_deletes_its_topics() {
    let foreign = Foreign::start(Proxy::default());
    let child = foreign.drive("2m", &[]);
    wait("load", || foreign.proxy.produced.load(Relaxed) > 0);
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert!(ends_with(130, child).contains("deleted 2 topics"));
    assert!(foreign.topics(0).is_empty());
}

#[test]
fn topics_that_cannot_be_deleted_are_named() {
    let foreign = Foreign::start(Proxy { refuses_deletion: true, ..Proxy::default() });
    let said = ends_with(0, foreign.drive("300ms", &[]));
    for name in foreign.topics(2) {
        assert!(said.contains(&format!("{name} was not deleted: POLICY_VIOLATION")), "{said}");
    }
}

#[test]
fn sasl_sessions_are_renewed_under_load_and_a_missing_user_is_explained() {
    let foreign = Foreign::start(Proxy { requires_sasl: true, ..Proxy::default() });
    ends_with(0, foreign.drive("2.5s", &["--user=me", "--sasl=plain"]));
    assert!(foreign.proxy.renewals.load(Relaxed) >= 2, "the producer's and the consumer's");
    assert_eq!(foreign.proxy.violations.load(Relaxed), 0);
    let stored = fs::read_dir(foreign.folder.path().join("results/t")).unwrap().next().unwrap();
    let result = ackmark::internals::results::folder::load(&stored.unwrap().path()).unwrap();
    let latency = &result.cells[0].latency;
    assert_eq!((latency.acknowledged.count, latency.consumed.count), (250, 250));

    let said = ends_with(3, foreign.drive("1s", &[]));
    assert!(said.contains("requires SASL (PLAIN): pass --user"), "{said}");
}

#[test]
fn a_password_is_read_only_as_the_file_s_client_library_would() {
    let password = Some(r"a\b #c");
    let foreign = Foreign::start(Proxy { requires_sasl: true, password, ..Proxy::default() });
    let head = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\n\
         sasl.username=me\nsasl.password=",
        foreign.bootstrap
    );
    let java = head.replace("sasl.mechanisms", "sasl.mechanism").replace(
        "sasl.username=me\nsasl.password=",
        "sasl.jaas.config=M required username=me password=",
    );
    for (text, status) in [
        (format!(r"{head}a\b #c"), 0),
        (format!(r"{head}a\\b #c"), 3),
        (format!(r"{java}'a\\\\b #c';"), 0),
    ] {
        let file = foreign.folder.path().join("client.properties");
        fs::write(&file, &text).unwrap();
        let words = ["topics", "--describe", "--command-config", file.to_str().unwrap()];
        let output = crate::client::ackmark(&words);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{text}\n{said}");
    }
}
