//! No command makes a folder in a log directory of Apache Kafka.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

const ACKMARK: &str = env!("CARGO_BIN_EXE_ackmark");
const RUN: &str = "run --quick --no-floors --set durability=page-cache --set acks=1";

/// It holds the log directory `logs`, and a `link` to that.
fn volume() -> tempfile::TempDir {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let logs = root.path().join("logs");
    fs::create_dir(&logs).unwrap();
    fs::write(logs.join("meta.properties"), "version=1\ncluster.id=a\nnode.id=1\n").unwrap();
    std::os::unix::fs::symlink(&logs, root.path().join("link")).unwrap();
    root
}

/// Runs a command in the log directory. Its time of modification shows even a folder that is gone again.
fn leaves_it_alone(root: &Path, words: &str) -> (Option<i32>, String) {
    let logs = root.join("logs");
    File::open(&logs).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let output = Command::new(ACKMARK).args(words.split(' ')).current_dir(&logs).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(logs.metadata().unwrap().modified().unwrap(), SystemTime::UNIX_EPOCH, "{words}");
    assert!(said.contains("logs is a Kafka log directory"), "{words}: {said}");
    (output.status.code(), said)
}

#[test]
fn data_and_results_go_beside_a_log_directory() {
    let root = volume();
    for words in [RUN, "survey ../link --need 20/s --dry-run"] {
        let (status, said) = leaves_it_alone(root.path(), words);
        assert_eq!(
            (status, said.matches("on the same file system").count()),
            (Some(0), 2),
            "{said}"
        );
    }
    let mut results = fs::read_dir(root.path().join("ackmark-logs/results/default")).unwrap();
    fs::rename(results.next().unwrap().unwrap().path(), root.path().join("result")).unwrap();
    for words in
        ["report --hgrm a", "report --omb a", "trend --allow debug-build --commit a --history a"]
    {
        assert_ne!(leaves_it_alone(root.path(), &format!("{words} ../result")).0, Some(0));
    }
    let result = ackmark::load_result(root.path().join("result")).unwrap();
    assert!(ackmark::save_result(&result, root.path().join("link/results")).is_err());
}

#[test]
fn any_other_folder_in_a_log_directory_is_refused() {
    let root = volume();
    let node = "node_id = 1\ncluster_id = \"a\"\nlisten = \"127.0.0.1:0\"\ndata_dir = \"link/a\"\n\
                controllers = [\"127.0.0.1:1\"]\nlog.durability = \"fsync\"";
    fs::write(root.path().join("node"), node).unwrap();
    for words in [
        "cluster . --port 0",
        "cluster ../link/a/b --port 0",
        "broker --config ../node --stop-with-stdin",
        "fetch-kafka",
        "bench-shard .",
        "bench-shards .",
        "run --data .. --out .. --set name=logs",
    ] {
        let (status, said) = leaves_it_alone(root.path(), words);
        assert_eq!(status, Some(2), "{words}: {said}");
    }
}
