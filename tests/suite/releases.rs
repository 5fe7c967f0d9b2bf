//! Opens what each release wrote (`fixtures/releases`) and refuses what a newer one might write.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use ackmark::internals::deployment::kept::{LocalCluster, Plan};
use ackmark::internals::history::{self, entry::Entry};
use ackmark::internals::record::{self, BatchBuilder};
use ackmark::internals::results::folder;
use ackmark::internals::storage::StoredBatches;
use ackmark::internals::types::{Acks, Offset, PartitionId};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::{ackmark, fetch, produce, produce_to, try_command_json, wait_for};
use crate::ports::HeldPorts;
use crate::runs::Run;

const RELEASES: [&str; 12] = [
    "1722c1f", "e2c5aed", "ce0d03a", "be93aa37", "5c88aec4", "e33e8d28", "f01d27b8", "656da782",
    "2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8",
];
/// Those with journals and retention, and the log end offset of their `retained-*` topics.
const WITH_STORAGE: [(&str, i64); 10] = [
    ("ce0d03a", 905),
    ("be93aa37", 1805),
    ("5c88aec4", 1805),
    ("e33e8d28", 1805),
    ("f01d27b8", 1805),
    ("656da782", 1805),
    ("2afb42f6", 1805),
    ("4a7a1b85", 1805),
    ("b564ec2e", 1805),
    ("27354fc8", 1805),
];
/// Those with the preset `fast` and with verdicts from unbroken runs.
const WITH_FAST: [&str; 8] = [
    "5c88aec4", "e33e8d28", "f01d27b8", "656da782", "2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8",
];
/// Those with verdicts on Apache Kafka.
const WITH_KAFKA: [&str; 7] =
    ["e33e8d28", "f01d27b8", "656da782", "2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8"];
/// Those with capacities and with verdicts that read a producer's file.
const WITH_CAPACITIES: [&str; 6] =
    ["f01d27b8", "656da782", "2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8"];
/// Those that mark a log which has missed a rebuild of the controllers.
const WITH_SUPERSEDED_LOGS: [&str; 4] = ["2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8"];
/// Those with `drive --share`.
const WITH_SHARES: [&str; 4] = ["2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8"];
/// Those with `ackmark isr-cost`.
const WITH_ISR_COST: [&str; 3] = ["4a7a1b85", "b564ec2e", "27354fc8"];
/// Record counts, as in `scripts/releases/record_release.py`.
const TOPICS: [(&str, i64); 6] = [
    ("only-1", 300),
    ("only-2", 300),
    ("only-3", 300),
    ("replicated", 20),
    ("manual", 20),
    ("empty", 0),
];
const PARTITION: &str = "broker-1/only-1-0";
const METADATA_LOG: &str = "controller-100/__cluster_metadata-0";

fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new("fixtures/releases").join(release).join(name)
}

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

fn with_extension(folder: &Path, extension: &str) -> BTreeSet<PathBuf> {
    children(folder).filter(|file| file.extension().is_some_and(|it| it == extension)).collect()
}

/// The folder of a release's cluster, with the ports that its nodes were moved to.
struct Unpacked {
    folder: TempDir,
    _ports: HeldPorts,
}

impl Unpacked {
    fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// Unpacks a cluster and moves its nodes to free ports.
fn unpack(release: &str, name: &str) -> Unpacked {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let archive = fixture(release, &format!("{name}.tar.gz"));
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status();
    assert!(tar.unwrap().success());
    let files = with_extension(folder.path(), "toml");
    let ports = HeldPorts::new(Ipv4Addr::LOCALHOST, files.len());
    let mut free = ports.addresses();
    let mut moved = BTreeMap::new();
    for file in files {
        let mut text = String::new();
        for piece in fs::read_to_string(&file).unwrap().split_inclusive(['"', ',', '@']) {
            let (word, separator) = piece.split_at(piece.len() - 1);
            text += &match word.parse::<SocketAddr>() {
                Ok(old) => moved.entry(old).or_insert_with(|| free.pop().unwrap()).to_string(),
                Err(_) => word.to_owned(),
            };
            text += separator;
        }
        // This setting put snapshots into the fixture. It would purge records that a starting broker
        // has yet to fetch.
        fs::write(file, text.replace("snapshot_interval_entries = 8\n", "")).unwrap();
    }
    Unpacked { folder, _ports: ports }
}

/// Prints the node logs in a folder if the test fails.
struct NodeLogs(PathBuf);

impl Drop for NodeLogs {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in with_extension(&self.0, "log") {
                eprintln!("{}:\n{}", log.display(), fs::read_to_string(&log).unwrap_or_default());
            }
        }
    }
}

struct Upgraded {
    local: LocalCluster,
    _logs: NodeLogs,
}

impl Upgraded {
    fn start(folder: &Unpacked) -> Upgraded {
        let (executable, folder) = (env!("CARGO_BIN_EXE_ackmark").into(), folder.path().into());
        let plan = Plan { executable, folder, brokers: 3, controllers: 1, port: 0 };
        Upgraded { local: LocalCluster::start(&plan).unwrap(), _logs: NodeLogs(plan.folder) }
    }

    fn broker(&self, id: i64) -> SocketAddr {
        self.local
            .nodes()
            .iter()
            .find(|node| node.name() == format!("broker-{id}"))
            .unwrap()
            .address
    }

    fn ask(&self, command: &str) -> Option<Value> {
        try_command_json(self.broker(1), &command.split(' ').collect::<Vec<_>>())
    }

    fn partition(&self, topic: &str) -> Option<Value> {
        let described = self.ask(&format!("topics --describe --topic {topic}"))?;
        described["topics"][0]["partitions"].get(0).cloned()
    }

    /// The leader, once every replica is in the ISR.
    fn leader(&self, topic: &str) -> Option<SocketAddr> {
        let partition = self.partition(topic)?;
        let is_full = partition["isr"].as_array()?.len() == partition["replicas"].as_array()?.len();
        partition["leader"].as_i64().filter(|_| is_full).map(|id| self.broker(id))
    }

    /// Appends a record to every topic and reads all records back. Each topic already has
    /// `appended` more records than the fixture.
    fn assert_whole(&self, appended: i64) {
        for (topic, count) in TOPICS {
            self.assert_continues(topic, 0, count + appended);
        }
    }

    /// Appends a record at offset `last` and reads the records from `first` on.
    fn assert_continues(&self, topic: &str, first: i64, last: i64) {
        let value = |offset: i64| format!("{offset:x<4000}");
        let append = || produce(self.leader(topic)?, topic, Acks::All, &value(last)).ok();
        assert_eq!(wait_for(topic, append), Offset(last), "{topic}");
        let mut next = first;
        while next <= last {
            let bytes = wait_for(topic, || {
                let fetched = fetch(self.leader(topic)?, topic, PartitionId(0), Offset(next))?;
                Some(fetched.records.concat()).filter(|bytes| !bytes.is_empty())
            });
            for (_, range) in record::batches(&bytes).map(Result::unwrap) {
                for found in record::records(&bytes[range]).unwrap() {
                    assert!(
                        found.unwrap().value == Some(value(next).as_bytes()),
                        "{topic}: {next}"
                    );
                    next += 1;
                }
            }
        }
    }

    fn assert_committed_offset(&self, release: &str) {
        // That release had no consumer groups.
        if release != "1722c1f" {
            let described = wait_for("the group", || self.ask("groups describe readers"));
            assert_eq!(described["groups"][0]["offsets"]["replicated"]["0"], 20, "{described}");
        }
    }
}

/// The `manual` topic gets a leader only if the old release's stop is recognised as clean.
#[test]
fn a_stopped_cluster_of_every_release_serves_every_record() {
    for release in RELEASES {
        for (name, starts) in [("stopped-1", 2), ("stopped-3", 1)] {
            let folder = unpack(release, name);
            for start in 0..starts {
                println!("{release} {name}, start {start}");
                let cluster = Upgraded::start(&folder);
                cluster.assert_whole(start);
                cluster.assert_committed_offset(release);
                let exits = cluster.local.stop();
                assert!(exits.is_empty(), "{exits:?}");
            }
        }
    }
}

#[test]
fn a_killed_cluster_of_every_release_serves_every_record() {
    for release in RELEASES {
        for name in ["killed-1", "killed-3"] {
            println!("{release} {name}");
            let folder = unpack(release, name);
            let cluster = Upgraded::start(&folder);
            wait_for("the Manual topic to need an operator", || {
                let partition = cluster.partition("manual")?;
                (partition["leader"].is_null() && partition["elr"].as_array()?.is_empty())
                    .then_some(())
            });
            let elect =
                "elect-leaders --election-type longest-log-balanced --topic manual --partition 0";
            wait_for("the election", || cluster.ask(elect));
            cluster.assert_whole(0);
            cluster.assert_committed_offset(release);
        }
    }
}

/// After the kill, the last records of brokers 1 and 3 are only in their journals. That of broker 3
/// is outside its data directory, and has moved with the folder.
#[test]
fn journals_and_log_starts_of_every_release_are_taken_over() {
    for (release, end) in WITH_STORAGE {
        for name in ["storage-killed", "storage-stopped"] {
            println!("{release} {name}");
            let folder = unpack(release, name);
            let starts = fs::read(folder.path().join("log-starts.json")).unwrap();
            let starts: BTreeMap<String, i64> = serde_json::from_slice(&starts).unwrap();
            assert_eq!(starts.len(), 3);
            let cluster = Upgraded::start(&folder);
            for (topic, start) in &starts {
                cluster.assert_continues(topic, *start, end);
                let leader = wait_for(topic, || cluster.leader(topic));
                let expired = fetch(leader, topic, PartitionId(0), Offset(start - 1));
                assert!(*start > 0 && expired.is_none(), "{topic}");
            }
            let exits = cluster.local.stop();
            assert!(exits.is_empty(), "{exits:?}");
        }
    }
}

/// Each broker was killed while it overwrote an expired segment.
#[test]
fn a_killed_fast_cluster_of_every_release_serves_every_record() {
    for release in WITH_FAST {
        let folder = unpack(release, "fast-killed");
        let starts = fs::read(folder.path().join("log-starts.json")).unwrap();
        let starts: BTreeMap<String, i64> = serde_json::from_slice(&starts).unwrap();
        assert_eq!(starts.len(), 4);
        let cluster = Upgraded::start(&folder);
        for (topic, start) in &starts {
            cluster.assert_continues(topic, *start, 1805);
        }
    }
}

/// Both replicas have missed a rebuild. Broker 1 has 25 records, and broker 2 only the first 20.
#[test]
fn of_the_logs_that_a_release_marked_as_superseded_the_longest_leads_and_the_other_is_kept() {
    for release in WITH_SUPERSEDED_LOGS {
        let folder = unpack(release, "superseded");
        let marks =
            [1, 2].map(|id| folder.path().join(format!("broker-{id}/waiting-0/superseded")));
        assert!(marks.iter().all(|mark| mark.exists()));
        let cluster = Upgraded::start(&folder);
        cluster.assert_continues("waiting", 0, 25);
        assert!(!marks.iter().any(|mark| mark.exists()));
        let [of_leader, of_follower]: [Vec<PathBuf>; 2] =
            [1, 2].map(|id| children(&folder.path().join(format!("broker-{id}/stray"))).collect());
        assert_eq!((of_leader.len(), of_follower.len()), (0, 1));
        let last_batch = StoredBatches::open(&of_follower[0]).unwrap().last();
        assert_eq!(last_batch.unwrap().unwrap().header.end_offset(), Offset(20));
    }
}

#[test]
fn released_shares_are_judged_together() {
    for release in WITH_SHARES {
        for (name, partitions) in
            [("own-topic-share", "6 partitions"), ("existing-topic-share", "3 partitions")]
        {
            let shares =
                [0, 1].map(|index| fixture(release, &format!("{name}-{index}/survey/stored")));
            let [first, second] = [&shares[0], &shares[1]].map(|path| path.to_str().unwrap());
            let output = ackmark(&["report", first, second]);
            let text = String::from_utf8_lossy(&output.stdout);
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            for phrase in ["HOLDS: 0.061 MB/s", "from 2 shares", partitions] {
                assert!(output.status.success() && text.contains(phrase), "{phrase}: {output:?}");
            }
        }
    }
}

#[test]
fn a_released_isr_cost_is_reported_compared_and_followed() {
    for release in WITH_ISR_COST {
        let stored = fixture(release, "isr-costs/isr-cost/stored");
        let history = TempDir::new().unwrap();
        let [stored, folder] = [&stored, history.path()].map(|path| path.to_str().unwrap());
        let report = ackmark(&["report", stored]);
        assert!(String::from_utf8_lossy(&report.stdout).contains("min-ISR gate"), "{report:?}");
        for command in [
            &["report", stored][..],
            &["compare", stored, stored],
            &["trend", stored, "--history", folder, "--allow", "debug-build"],
        ] {
            let output = ackmark(command);
            assert!(output.status.success(), "{command:?}: {output:?}");
        }
    }
}

#[test]
fn released_surveys_and_verdicts_are_reported_and_compared() {
    for release in WITH_FAST {
        for name in ["surveys", "verdicts"] {
            let survey = fixture(release, name).join("survey/stored");
            let survey = survey.to_str().unwrap();
            for command in [&["report", survey][..], &["compare", survey, survey]] {
                let output = ackmark(command);
                assert!(output.status.success(), "{command:?}: {output:?}");
                assert!(String::from_utf8_lossy(&output.stdout).contains("fsync"), "{output:?}");
            }
        }
    }
}

#[test]
fn a_released_capacity_and_a_verdict_with_a_producers_file_are_reported_compared_and_followed() {
    let kinds = [("capacities", "holds at least 2 MB/s"), ("producer-verdicts", "lz4")];
    for (release, (name, words)) in
        WITH_CAPACITIES.into_iter().flat_map(|it| kinds.map(|kind| (it, kind)))
    {
        let survey = fixture(release, name).join("survey/stored");
        let history = TempDir::new().unwrap();
        let [survey, folder] = [&survey, history.path()].map(|path| path.to_str().unwrap());
        let report = ackmark(&["report", survey]);
        assert!(String::from_utf8_lossy(&report.stdout).contains(words), "{report:?}");
        for command in [
            &["compare", survey, survey][..],
            &["trend", survey, "--history", folder, "--allow", "debug-build"],
        ] {
            let output = ackmark(command);
            assert!(output.status.success(), "{command:?}: {output:?}");
        }
    }
}

#[test]
fn released_verdicts_on_kafka_are_reported_compared_and_followed() {
    for release in WITH_KAFKA {
        for (name, workload) in
            [("kafka-verdicts", "survey-kafka"), ("cluster-verdicts", "survey-cluster")]
        {
            let (survey, history) =
                (fixture(release, name).join("survey/stored"), TempDir::new().unwrap());
            let [survey, folder] = [&survey, history.path()].map(|path| path.to_str().unwrap());
            for command in [
                &["report", survey][..],
                &["compare", survey, survey],
                &["trend", survey, "--history", folder, "--allow", "debug-build"],
            ] {
                let output = ackmark(command);
                assert!(
                    output.status.success() && !output.stdout.is_empty(),
                    "{command:?}: {output:?}"
                );
            }
            let stored = history::file::load(&history.path().join("survey.jsonl")).unwrap();
            let cell = stored.entries[0].cells.iter().find(|cell| cell.name.starts_with(workload));
            assert_eq!(cell.unwrap().figures[0].name, "acknowledged p50", "{release} {name}");
        }
    }
}

/// With `stripe_brokers = 1` partitions take turns on the shards, as in every release so far. With
/// the default, six of these nine belong to another shard, and so to another journal.
#[test]
fn journaled_logs_are_whole_after_they_change_their_shard() {
    let folder = unpack("be93aa37", "storage-stopped");
    let file = folder.path().join("broker-1.toml");
    let mut config: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
    assert_eq!(config["log"]["layout"].as_str(), Some("journal"));
    config.insert("shards".into(), 3.into());
    config.insert("memory_bytes_max".into(), "4MiB".into());
    for (start, (brokers, is_killed)) in (0..).zip([(1, true), (3, false), (1, false)]) {
        config["log"].as_table_mut().unwrap().insert("stripe_brokers".into(), brokers.into());
        fs::write(&file, config.to_string()).unwrap();
        let cluster = Upgraded::start(&folder);
        if start == 0 {
            let create = "topics --create --topic wide --replica-assignment 1,1,1,1,1,1,1,1,1";
            wait_for("the topic", || cluster.ask(create).or_else(|| cluster.partition("wide")));
        }
        for partition in (0..9).map(PartitionId) {
            let (leader, value) =
                (cluster.broker(1), |offset: i64| format!("<{partition}:{offset}>"));
            let append = || produce_to(leader, ("wide", partition), Acks::All, &value(start)).ok();
            assert_eq!(wait_for("an append", append), Offset(start), "{partition}");
            for offset in 0..=start {
                let read = wait_for("a read", || fetch(leader, "wide", partition, Offset(offset)));
                assert!(String::from_utf8_lossy(&read.records.concat()).contains(&value(offset)));
            }
        }
        for node in cluster.local.nodes().iter().filter(|_| is_killed) {
            kill_process(Pid::from_raw(node.pid() as i32).unwrap(), Signal::KILL).unwrap();
        }
        let complaints = cluster.local.stop();
        assert!(is_killed || complaints.is_empty(), "{complaints:?}");
    }
}

/// Broker 2 was killed while it overwrote an expired segment. The test above starts it again.
#[test]
fn a_recycled_log_ends_before_its_stale_records() {
    let folder = unpack("be93aa37", "storage-killed");
    let log = folder.path().join("broker-2/retained-2-0");
    let batches: Vec<_> = StoredBatches::open(&log).unwrap().map(Result::unwrap).collect();
    assert_eq!(batches.last().unwrap().header.end_offset(), Offset(1805));
    let active = fs::read(with_extension(&log, "log").last().unwrap()).unwrap();
    let active = String::from_utf8_lossy(&active);
    let values = regex_lite::Regex::new("([0-9]+)xxxx").unwrap();
    let last_value: i64 = values.captures_iter(&active).last().unwrap()[1].parse().unwrap();
    assert!(last_value < batches[0].header.base_offset.0, "{last_value} has not expired");
}

/// Every file below `path` with its checksum, except for locks.
fn checksums(path: &Path) -> BTreeMap<PathBuf, u32> {
    if path.is_dir() {
        let children = children(path).filter(|child| !child.ends_with(".lock"));
        return children.flat_map(|child| checksums(&child)).collect();
    }
    BTreeMap::from([(path.to_owned(), crc32c::crc32c(&fs::read(path).unwrap()))])
}

fn batch(key: Option<&[u8]>, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, key, value);
    if key.is_some() { builder.finish_control().to_vec() } else { builder.finish().to_vec() }
}

#[test]
fn a_newer_format_is_refused_by_name_and_nothing_is_changed() {
    let (json, properties) = (&br#"{"version":99}"#[..], &b"version=99\n"[..]);
    // A control record's key is version and type; a metadata record starts with frame version,
    // type and version.
    let (control, record) = (batch(Some(&[0, 99, 3, 234]), &[]), batch(None, &[1, 2, 99]));
    let segment = "00000000000000009999.log";
    let cases = [
        ("broker-1", "meta.properties", properties, "data directory version 99"),
        ("broker-1", ".kafka_cleanshutdown", json, "clean shutdown marker version 99"),
        (PARTITION, "00000000000000000000.index", &b"AKIX\0\0\0\x63"[..], "index version 99"),
        (PARTITION, "leader-epoch-checkpoint", &b"99\n"[..], "checkpoint version 99"),
        ("broker-1", "metadata-copy", &b"99\n"[..], "checkpoint version 99"),
        ("controller-100", "meta.properties", properties, "data directory version 99"),
        (METADATA_LOG, "quorum-state", json, "quorum state version 99"),
        (METADATA_LOG, "9.checkpoint", &control[..], "control record version 99"),
        (METADATA_LOG, segment, &control[..], "control record version 99"),
        (METADATA_LOG, segment, &record[..], "metadata record of type 2, version 99"),
    ];
    for release in RELEASES {
        for (directory, file, bytes, expected) in cases {
            let folder = unpack(release, "stopped-1");
            fs::write(folder.path().join(directory).join(file), bytes).unwrap();
            let before = checksums(folder.path());
            let node = directory.split('/').next().unwrap();
            let role = node.split('-').next().unwrap();
            // A node that accepts the file would run for ever.
            let output = Command::new("timeout")
                .args(["60", env!("CARGO_BIN_EXE_ackmark"), role, "--config"])
                .arg(folder.path().join(format!("{node}.toml")))
                .output()
                .unwrap();
            let message = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && output.stdout.is_empty(), "{file}: {output:?}");
            assert!(message.contains(file), "{message}");
            assert_eq!(message.matches(expected).count(), 1, "{message}");
            assert_eq!(checksums(folder.path()), before, "{release}: {file}");
        }
    }
}

#[test]
fn results_and_histories_of_every_release_are_read() {
    for release in RELEASES {
        let file = fixture(release, "result.json.gz");
        let result = folder::load(&file).unwrap();
        assert_eq!(result.cells[0].counts.acknowledged_records, 200, "{release}");
        let history = history::file::load(&fixture(release, "release.jsonl")).unwrap();
        assert!(history.complaints.is_empty(), "{:?}", history.complaints);
        let [stored] = &history.entries[..] else { panic!("{release}: one entry") };
        let again = Entry::new(&result, release).unwrap();
        assert_eq!((&again.run_id, &again.machine), (&stored.run_id, &stored.machine));
        assert_eq!(again.cells[0].figures[0].value, stored.cells[0].figures[0].value);
        let (folder, file) = (file.parent().unwrap().to_str().unwrap(), file.to_str().unwrap());
        for command in [
            &["report", file][..],
            &["compare", file, file, "--allow", "debug-build"],
            &["trend", "--history", folder, "--json"],
        ] {
            let output = ackmark(command);
            assert!(output.status.success(), "{command:?}: {output:?}");
            assert!(String::from_utf8_lossy(&output.stdout).contains("page-cache"), "{output:?}");
        }
    }
}

#[test]
fn released_results_of_each_kind_of_experiment_are_read_whole() {
    for (name, part) in [
        ("default", "/stage_bands"),
        ("failover-elr", "/repeats/0/failovers"),
        ("group-policies", "/repeats/0/group/partitions"),
        ("s3", "/traffic"),
        ("throughput", "/repeats/0/nodes"),
        ("unclean-recovery-manual", "/repeats/0/events"),
        ("zone-rtt-controller", "/isr/events"),
    ] {
        let result = folder::load(&fixture("be93aa37", "results").join(name)).unwrap();
        let cell = serde_json::to_value(&result.cells[0]).unwrap();
        let entries = cell.pointer(part).and_then(Value::as_array);
        assert!(entries.is_some_and(|it| !it.is_empty()), "{name}: {part}");
        assert!(ackmark::internals::report::terminal::render(&result).contains(name), "{name}");
    }
}

/// Release 1722c1f counted latencies by batch, so its series is not continued.
#[test]
fn a_new_run_continues_a_released_history_series() {
    let workload = fs::read_to_string("fixtures/releases/workload.toml").unwrap();
    let ended = Run::of(&workload.replace("\"release\"", "\"t\"")).after("stored in", |_| {});
    let (mut result, released) = (ended.result(), fixture("e2c5aed", "result.json.gz"));
    assert_eq!(result.cells[0].factors, folder::load(&released).unwrap().cells[0].factors);
    let history = history::file::load(&fixture("e2c5aed", "release.jsonl")).unwrap();
    let series = &history.entries[0].cells[0].settings;
    assert_eq!(&Entry::new(&result, "new").unwrap().cells[0].settings, series);
    for release in &RELEASES[2..] {
        let later = history::file::load(&fixture(release, "release.jsonl")).unwrap();
        assert_eq!(&later.entries[0].cells[0].settings, series, "{release}");
    }
    result.workload.load.insert("a_later_setting".to_owned(), true.into());
    assert_ne!(&Entry::new(&result, "new").unwrap().cells[0].settings, series);
}
