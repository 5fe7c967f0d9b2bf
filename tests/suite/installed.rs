//! ackmark outside a checkout: what `cargo install` finds, shipped workloads, and quick runs.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use ackmark::internals::results::schema::RunResult;

use crate::judging::scaled;

pub(crate) const ACKMARK: &str = env!("CARGO_BIN_EXE_ackmark");

pub(crate) fn script(path: &Path, body: &str) {
    fs::write(path, format!("#!/usr/bin/env bash\nset -e\n{body}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// An ackmark in `folder` whose `run ... --out DIR` stores `result` instead of measuring.
pub(crate) fn replaying(folder: &Path, result: &RunResult) -> PathBuf {
    let (program, stored) = (folder.join("replay"), folder.join("result.json"));
    fs::write(&stored, serde_json::to_vec(result).unwrap()).unwrap();
    let target = format!("\"${{!#}}/{}/now/result.json\"", result.workload.name);
    let store = format!("install -D '{}' {target}", stored.display());
    script(&program, &format!("[ \"$1\" = run ] || exec '{ACKMARK}' \"$@\"\n{store}"));
    program
}

/// Standard output, or standard error if `status` is a failure.
fn output(command: &mut Command, status: i32) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    String::from_utf8(if status == 0 { output.stdout } else { output.stderr }).unwrap()
}

/// As cargo searches a git repository: without hidden folders and symbolic links.
fn files(folder: &Path) -> Vec<PathBuf> {
    let visit = |entry: fs::DirEntry| match entry.file_name().to_str().unwrap() {
        name if name.starts_with('.') || name == "target" => Vec::new(),
        _ if entry.file_type().unwrap().is_dir() => files(&entry.path()),
        _ => vec![entry.path()],
    };
    fs::read_dir(folder).unwrap().flatten().flat_map(visit).collect()
}

#[test]
fn cargo_install_finds_one_package_with_a_binary() {
    let mut manifests = files(Path::new("."));
    manifests.retain(|file| file.ends_with("Cargo.toml"));
    manifests.retain(|file| {
        fs::read_to_string(file).unwrap().contains("[[bin]]")
            || ["src/main.rs", "src/bin"].iter().any(|it| file.with_file_name(it).exists())
    });
    assert_eq!(manifests, [Path::new("./Cargo.toml")]);
}

#[test]
fn workloads_are_listed_and_printed_in_an_empty_folder() {
    let folder = tempfile::tempdir().unwrap();
    let ackmark = |arguments: &str, status| {
        output(Command::new(ACKMARK).args(arguments.split(' ')).current_dir(&folder), status)
    };
    let mut shipped = files(Path::new("fixtures/workloads"));
    shipped.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
    shipped.retain(|file| !file.iter().any(|part| part == "bad" || part == "omb"));
    assert_eq!(ackmark("workloads", 0).lines().count(), shipped.len());
    fs::create_dir(folder.path().join("ci")).unwrap();
    let edited = ackmark("workloads ci --set repeats=77", 0);
    assert!(edited.contains("\nrepeats = 77\n"), "{edited}");
    fs::write(folder.path().join("isr-gate"), &edited).unwrap();
    assert_eq!(ackmark("workloads isr-gate", 0), edited, "a file takes precedence");
    let set = ackmark("workloads isr-events --set repeats=77", 0);
    assert_eq!(set.matches("\nrepeats = 77\n").count(), 4, "{set}");
    assert!(set.contains("name = \"isr-events-4-distance\""), "{set}");
    assert!(ackmark("run isr-gat", 2).contains("`ackmark workloads` lists"));
    assert!(ackmark("gate --baseline a b --set repeats=1", 2).contains("cannot be used with"));
    for command in ["run", "drive ci --bootstrap=:", "gate --against=none"] {
        let message = ackmark(&format!("{command} --set repeats=0"), 2);
        assert!(message.contains("--set repeats=0: load.repeats = 0"), "{message}");
    }
}

#[test]
fn experiments_publish_nothing_and_a_quick_run_keeps_the_stored_result() {
    let mut result = scaled(1.0, 0.0);
    result.workload.name = "idempotence".to_owned();
    for (name, results, quick) in [
        ("experiments.sh", "experiments", "1"),
        ("compare_kafka.sh", "vs-kafka", "1"),
        ("experiments.sh", "experiments", ""),
        ("compare_kafka.sh", "vs-kafka", ""),
    ] {
        let (folder, root) = (tempfile::tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")));
        std::os::unix::fs::symlink(root.join("fixtures"), folder.path().join("fixtures")).unwrap();
        let [published, stored] = ["results/published", "results"]
            .map(|it| folder.path().join(format!("{it}/{results}/idempotence/earlier")));
        fs::create_dir_all(&stored).unwrap();
        fs::create_dir_all(&published).unwrap();
        fs::create_dir_all(folder.path().join("scripts/results")).unwrap();
        script(&folder.path().join("scripts/results/doc_tables.py"), "touch tables");
        let mut command = Command::new(root.join("scripts").join(name));
        command.env("ACKMARK", replaying(folder.path(), &result)).env("QUICK", quick);
        output(command.arg("idempotence").current_dir(&folder), 0);
        assert_eq!(stored.exists(), quick == "1", "{name}");
        assert!(published.exists() && !folder.path().join("tables").exists(), "{name}");
    }
}
