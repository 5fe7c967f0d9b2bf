//! `ackmark fetch-kafka` outside a checkout, with a script in place of Maven.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::installed::{ACKMARK, script};

/// The exit status and everything printed. Programs in `folder` come first in the path.
fn ackmark(folder: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let output =
        Command::new(ACKMARK).args(arguments).env("PATH", path).current_dir(folder).output();
    let output = output.unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_peer_takes_only_valid_keys_of_the_cluster_table() {
    let folder = tempfile::tempdir().unwrap();
    for (setting, words) in [
        ("kafka_heap_bytes=2GiB", "`ackmark fetch-kafka`"),
        ("cluster.kafka_heap_bytes=2GiB", "`ackmark fetch-kafka`"),
        ("kafka_heap_bytes=1", "kafka_heap_bytes"),
        ("duration=1s", "belongs in [load]"),
    ] {
        let (status, text) = ackmark(folder.path(), &["peer", "--set", setting]);
        assert!(status == Some(2) && text.contains(words), "{setting}: {text}");
    }
}

#[test]
fn a_failed_download_leaves_no_kafka_and_a_complete_one_is_not_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, fetch) = (folder.path(), ["fetch-kafka"]);
    let files = || fs::read_dir(folder.join("target/kafka")).unwrap().count();
    let download =
        "grep -q kafka_2.13 pom.xml\nmkdir jars\ntouch jars/kafka{_2.13,-clients}-4.1.2.jar";
    script(&folder.join("mvn"), &format!("{download}\nexit 1"));
    let (status, text) = ackmark(folder, &fetch);
    assert!(status == Some(3) && text.contains("mvn failed") && files() == 0, "{text}");
    for command in [&["peer"][..], &["run", "vs-kafka/latency"][..]] {
        let (status, text) = ackmark(folder, command);
        assert!(status == Some(2) && text.contains("`ackmark fetch-kafka`"), "{text}");
    }
    for maven in [download, "exit 1"] {
        script(&folder.join("mvn"), maven);
        let (status, text) = ackmark(folder, &fetch);
        assert!(status == Some(0) && text.contains("Kafka 4.1.2 is in target/kafka"), "{text}");
        assert_eq!(files(), 2);
    }
    fs::remove_file(folder.join("target/kafka/kafka_2.13-4.1.2.jar")).unwrap();
    let (status, text) = ackmark(folder, &fetch);
    assert!(status == Some(3) && text.contains("mvn failed"), "{text}");
    fs::write(folder.join("target/kafka/kafka-clients-3.9.0.jar"), "").unwrap();
    script(&folder.join("mvn"), download);
    let (status, text) = ackmark(folder, &fetch);
    assert!(status == Some(2) && text.contains("has kafka-clients-3.9.0.jar"), "{text}");
    let (status, text) = ackmark(folder, &["fetch-kafka", "--kafka", "mvn"]);
    assert!(status == Some(2) && text.contains("mvn: must be a writable directory"), "{text}");
}

#[test]
fn a_missing_maven_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(ACKMARK);
    command.arg("fetch-kafka").env("PATH", folder.path()).current_dir(&folder);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("install Maven"), "{output:?}");
}
