//! `ackmark drive` against clusters that were started elsewhere: our own, and one that knows, of
//! the settings of topics, only those that Kafka has.

mod foreign;
mod given_topic;
mod in_use;
mod shares;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::thread;

use ackmark::internals::results::folder;
use ackmark::internals::results::schema::RunResult;
use ackmark::internals::types::{DurabilityMode, ErrorCode};
use ackmark::internals::wire::{self, Listener, Request, Response};
use bytes::Bytes;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::client::{ackmark, command_json};
use crate::cluster::{Cluster, Shape, wait};

const KAFKA_KEYS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];
const EXPIRY_KEY: &str = "retention.ms";
const FLUSH_KEYS: [&str; 2] = ["flush.messages", "flush.ms"];
const OTHER_KEYS: [&str; 4] =
    ["unclean.recovery.strategy", "ackmark.hwm.gate", "ackmark.isr.wait", "ackmark.isr.expand"];
const CREATE_TOPICS: i16 = 19;
const WORKLOAD: &str = "name = \"t\"\n[load]\nmode = \"closed\"\nwarmup = \"100ms\"\n\
                        duration = \"500ms\"\nrepeats = 1\n[matrix]\nacks = [\"all\"]\n\
                        durability = [\"page-cache\"]\n";

/// A broker in front of a broker of ours, which refuses settings of topics as Kafka does.
/// Everything else goes through.
struct KafkaLike {
    address: SocketAddr,
    /// The settings of each topic that was let through.
    created: Arc<Mutex<Vec<Vec<String>>>>,
}

impl KafkaLike {
    /// Its topic policy rejects the settings in `forbidden`.
    fn before(broker: SocketAddr, forbidden: &'static [&str]) -> KafkaLike {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let created = Arc::new(Mutex::new(Vec::new()));
        let seen = created.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let seen = seen.clone();
                // A connection that is over is over for both.
                thread::spawn(move || relay(client, broker, forbidden, &seen));
            }
        });
        KafkaLike { address, created }
    }
}

fn relay(
    mut client: TcpStream,
    broker: SocketAddr,
    forbidden: &[&str],
    seen: &Mutex<Vec<Vec<String>>>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(broker)?;
    let (mut answers, mut back) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut answers, &mut back);
        let _ = back.shutdown(std::net::Shutdown::Both);
    });
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut frame)?;
        // Whoever creates topics waits for each answer, so that this one is in its turn.
        match refusal(&frame, forbidden, seen) {
            Some(answer) => {
                client.write_all(&(answer.len() as u32).to_be_bytes())?;
                client.write_all(&answer)?;
            }
            None => {
                server.write_all(&length)?;
                server.write_all(&frame)?;
            }
        }
    }
}

/// Kafka's answer to topics of which some have a setting that it does not know, or which are not to
/// be created at all.
fn refusal(frame: &[u8], forbidden: &[&str], seen: &Mutex<Vec<Vec<String>>>) -> Option<Bytes> {
    if !frame.starts_with(&CREATE_TOPICS.to_be_bytes()) {
        return None;
    }
    let frame = Bytes::copy_from_slice(frame);
    let (head, request) = wire::parse_request(Listener::Broker, frame).unwrap();
    let Request::CreateTopics(CreateTopicsRequest { topics, validate_only, .. }) = request else {
        panic!("{request:?}");
    };
    let mut is_refused = validate_only;
    let results = topics.into_iter().map(|topic| {
        let keys: Vec<String> = topic.configs.iter().map(|one| one.name.to_string()).collect();
        let unknown = keys.iter().find(|key| {
            ![&KAFKA_KEYS[..], &FLUSH_KEYS, &[EXPIRY_KEY]].concat().contains(&key.as_str())
        });
        let is_forbidden = keys.iter().any(|key| forbidden.contains(&key.as_str()));
        is_refused |= unknown.is_some() || is_forbidden;
        let result = CreatableTopicResult::default().with_name(topic.name);
        match unknown {
            Some(key) => result
                .with_error_code(ErrorCode::InvalidConfig.code())
                .with_error_message(Some(format!("Unknown topic config name: {key}").into())),
            None if is_forbidden => result.with_error_code(ErrorCode::PolicyViolation.code()),
            None => {
                if !validate_only {
                    seen.lock().unwrap().push(keys);
                }
                result
            }
        }
    });
    let response = CreateTopicsResponse::default().with_topics(results.collect());
    is_refused.then(|| wire::encode_response(&head, &Response::CreateTopics(response)).unwrap())
}

/// Drives `workload` at `bootstrap`; results go to `out/t` in `folder`.
fn drive(folder: &Path, workload: &str, bootstrap: SocketAddr) -> Output {
    let (file, out) = (folder.join("t.toml"), folder.join("out"));
    fs::write(&file, workload).unwrap();
    let bootstrap = bootstrap.to_string();
    let place = [file.to_str().unwrap(), "--out", out.to_str().unwrap()];
    ackmark(&[&["drive", "--keep-topics", "--bootstrap", &bootstrap], &place[..]].concat())
}

fn driven(folder: &Path, bootstrap: SocketAddr) -> RunResult {
    let output = drive(folder, WORKLOAD, bootstrap);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}");
    let stored = fs::read_dir(folder.join("out/t")).unwrap().next().unwrap().unwrap();
    folder::load(&stored.path()).unwrap_or_else(|error| panic!("{error}"))
}

/// The warning that names what was not told.
fn left_out(result: &RunResult) -> Option<String> {
    result.warnings.iter().map(ToString::to_string).find(|warning| warning.contains("left out"))
}

#[test]
fn a_cluster_is_told_what_it_knows_and_what_it_was_not_told_is_named() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let kafka = KafkaLike::before(cluster.address(1), &[]);
    let folder = tempfile::tempdir().unwrap();
    let result = driven(folder.path(), kafka.address);
    assert!(result.cells[0].latency.acknowledged.count > 0);
    let told = left_out(&result).unwrap_or_else(|| panic!("{:?}", result.warnings));
    for key in OTHER_KEYS {
        assert!(told.contains(&format!("{key} = ")), "{told}");
    }
    assert!(KAFKA_KEYS.iter().all(|key| !told.contains(key)), "{told}");
    let created = kafka.created.lock().unwrap();
    assert_eq!(
        *created,
        [[&KAFKA_KEYS[..], &[EXPIRY_KEY]].concat()],
        "one topic, and nothing created by asking"
    );

    // Cells that differ only in what cannot be told would have the same name for nothing.
    let several = format!("{WORKLOAD}hwm_gate = [\"kip966\", \"legacy\"]\n");
    let output = drive(folder.path(), &several, kafka.address);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    assert!(errors.contains("matrix.hwm_gate lists 2 values"), "{errors}");
    assert!(errors.contains("does not know the topic setting ackmark.hwm.gate"), "{errors}");
}

#[test]
fn a_cluster_of_ours_is_told_everything_wherever_it_was_started() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let folder = tempfile::tempdir().unwrap();
    let result = driven(folder.path(), cluster.address(1));
    assert_eq!(left_out(&result), None);
    assert!(
        result.warnings.iter().any(|warning| warning.to_string().contains("started elsewhere"))
    );
    let described = command_json(cluster.address(1), &["topics", "--describe"]);
    let [topic] = &described["topics"].as_array().unwrap()[..] else { panic!("{described}") };
    for key in KAFKA_KEYS.iter().chain(&OTHER_KEYS) {
        assert!(topic["configs"][key].is_string(), "{key}: {topic}");
    }
    assert_eq!(topic["configs"][EXPIRY_KEY], "3660000", "an hour longer than the workload");
}

#[test]
fn a_setting_that_a_policy_forbids_is_left_out_and_durability_becomes_flush_settings() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let [min_isr, unclean] = KAFKA_KEYS;
    for (durability, flush_keys) in
        [("fsync", &FLUSH_KEYS[..1]), ("page-cache-flush", &FLUSH_KEYS[..])]
    {
        let kafka = KafkaLike::before(cluster.address(1), &["unclean.leader.election.enable"]);
        let folder = tempfile::tempdir().unwrap();
        let output =
            drive(folder.path(), &WORKLOAD.replace("page-cache", durability), kafka.address);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains(&format!("{unclean} = false")), "{errors}");
        assert_eq!(
            *kafka.created.lock().unwrap(),
            [[&[min_isr][..], flush_keys, &[EXPIRY_KEY]].concat()],
            "{errors}"
        );
    }
}

#[test]
fn a_dry_run_refuses_the_durability_that_the_real_run_refuses() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let kafka = KafkaLike::before(cluster.address(1), &["flush.messages"]);
    let folder = tempfile::tempdir().unwrap();
    for (flags, status) in [
        ("--need 100/s --durability fsync", 2),
        ("--need 100/s --durability fsync --dry-run", 2),
        ("--need max --up-to 900/s --durability fsync --dry-run", 2),
        ("--need 100/s --durability fsync --dry-run --waive durability", 0),
        ("--need 100/s --dry-run", 0),
    ] {
        let (ended, said) = in_use::drive(folder.path(), kafka.address, flags);
        assert_eq!(
            (ended, said.contains("add --waive durability")),
            (status, status == 2),
            "{said}"
        );
    }
}

#[test]
fn an_advertised_address_that_does_not_work_is_named_before_a_topic_is_created() {
    let broken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = broken.local_addr().unwrap();
    thread::spawn(move || broken.incoming().for_each(drop));
    let shape = Shape::steady(DurabilityMode::PageCache);
    let cluster = Cluster::start(Shape { advertised: Some([address; 3]), ..shape });
    let folder = tempfile::tempdir().unwrap();
    let output = drive(folder.path(), WORKLOAD, cluster.address(1));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{errors}");
    assert!(errors.contains(&format!("connect to broker 1 at {address}")), "{errors}");
    assert!(errors.contains("advertised.listeners") && !errors.contains("kept topic"), "{errors}");
}

#[test]
fn a_run_on_a_cluster_that_is_not_in_use_goes_on_when_its_bootstrap_broker_stops() {
    let mut cluster =
        Cluster::start(Shape { metrics: true, ..Shape::steady(DurabilityMode::PageCache) });
    let bootstrap = cluster.address(1);
    let workload = "name = 't'\ncluster = { replication_factor = 2, min_isr = 1 }\n\
                    load = { repeats = 2, duration = '2s', retry = 'until-acknowledged' }\n\
                    matrix = { rate = 100, partitions = 3 }";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("t.toml"), workload).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            in_use::drive(folder.path(), bootstrap, "t.toml --not-in-use --out out --keep-topics")
        });
        wait("the load", || {
            cluster.broker_metrics(2).value("ackmark_broker_log_records_total") > 0.0
        });
        cluster.stop_broker(1);
    });
    let stored = fs::read_dir(folder.path().join("out/t")).unwrap().next().unwrap().unwrap();
    let result = folder::load(&stored.path()).unwrap();
    assert_eq!((result.status_reason, result.cells[0].repeats.len()), (None, 2));
}

#[test]
fn a_need_gets_a_verdict_from_one_topic_that_is_deleted() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args("drive --need 200/s --p99 4s --budget 17s --bootstrap".split(' '))
        .arg(cluster.address(1).to_string())
        .current_dir(folder.path())
        .output()
        .unwrap();
    let [screen, said] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert_eq!(output.status.code(), Some(0), "{screen}{said}");
    assert!(screen.contains("HOLDS") && said.contains("batch size 16KiB, linger 5ms"), "{screen}");
    assert!(said.starts_with("This takes") && said.contains("deleted 1 topic"), "{said}");
    wait("the deletion", || {
        command_json(cluster.address(1), &["topics", "--describe"])["topics"]
            == serde_json::json!([])
    });
    let mut stored = fs::read_dir(folder.path().join("results/survey")).unwrap();
    let record = crate::schemas::valid_survey(&stored.next().unwrap().unwrap().path());
    let leaders =
        record["summary"]["verdict"]["modes"][0]["run"]["client_view"]["leaders"].as_array();
    let records = leaders.unwrap().iter().map(|leader| leader["records"].as_u64().unwrap());
    assert_eq!(records.sum::<u64>(), 11 * 200);
}

#[test]
fn a_verdict_runs_the_producers_of_the_users_file_with_their_sample_records() {
    let cluster = Cluster::start(Shape::steady(DurabilityMode::PageCache));
    let folder = tempfile::tempdir().unwrap();
    let properties = format!(
        "bootstrap.servers={}\nacks=1\nbatch.size=4096\nlinger.ms=9\ncompression.type=lz4\nclient.id=shop",
        cluster.address(1)
    );
    fs::write(folder.path().join("p"), properties).unwrap();
    let lines = (100..999).map(|id| format!("{id}{}\n", ",none".repeat(100)));
    fs::write(folder.path().join("samples"), lines.into_iter().collect::<String>()).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(
            "drive --need 100.6KB/s --budget 17s --command-config p --payload-file samples"
                .split(' '),
        )
        .args("--linger 50ms --producers 4 --driver-threads 2".split(' '))
        .current_dir(folder.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let screen =
        String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    for words in ["acks=1", "4 producers", "lz4 (ratio", "Not used client.id"] {
        assert!(screen.contains(words), "{screen}");
    }
    assert!(
        String::from_utf8_lossy(&output.stderr)
            .contains("4 producers; batch size 4KiB, linger 50ms"),
        "{output:?}"
    );
    let mut stored = fs::read_dir(folder.path().join("results/survey-cluster")).unwrap();
    let result = folder::load(&stored.next().unwrap().unwrap().path()).unwrap();
    let counts = &result.cells[0].counts;
    assert_eq!(counts.consumed_records, 11 * 200);
    assert!(3 * counts.sent_batch_bytes < counts.acknowledged_value_bytes, "{counts:?}");
}
