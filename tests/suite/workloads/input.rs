//! Everyday spellings mean what their canonical forms do; oversized input is refused.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use ackmark::internals::config::hosts::HostFile;
use ackmark::internals::config::workload::{self, Workload};

fn read(text: &str) -> Result<Workload, String> {
    let text = format!("name = 't'\n{text}");
    Workload::from_text(Path::new("t.toml"), &text).map_err(|error| error.to_string())
}

#[test]
fn everyday_spellings_equal_their_canonical_forms() {
    let in_schema = [
        ("matrix.acks = [1, -1]", "matrix.acks = [1, 'all']"),
        ("matrix.acks = -1", "matrix.acks = ['all']"),
        ("matrix.partitions = 3", "matrix.partitions = [3]"),
        ("matrix.rate = 10000", "matrix.rate = ['10000/s']"),
        ("matrix.rate = ['2.5k/s', '7k']", "matrix.rate = ['2500/s', '7000/s']"),
        ("matrix.record_bytes = '1.5 KiB'", "matrix.record_bytes = [1536]"),
        ("load.duration = '1.5s'", "load.duration = '1500ms'"),
        ("load.linger = 0", "load.linger = '0s'"),
        ("cluster.zones = ['a', 'B']", "cluster.zones = 'a,B'"),
    ];
    let tolerated = [
        ("matrix.durability = 'DIRECT_FSYNC'", "matrix.durability = ['direct-fsync']"),
        ("matrix.rate = 1e4", "matrix.rate = ['10000/s']"),
        ("load.duration = ['2 Minutes']", "load.duration = '2m'"),
        ("load.repeats = '5'", "load.repeats = 5"),
        ("load.idempotent = 'True'", "load.idempotent = true"),
        ("load.compressibility = '25%'", "load.compressibility = 0.25"),
        (
            "[fault]\nkind = 'Kill'\ntarget = 'Leader'\nat = 0",
            "[[fault]]\nkind = 'kill'\ntarget = 'leader'\nat = '0s'",
        ),
    ];
    for (written, canonical) in in_schema.iter().chain(&tolerated) {
        assert_eq!(read(written).unwrap(), read(canonical).unwrap(), "{written}");
    }
    let schema = jsonschema::draft7::new(&workload::json_schema()).unwrap();
    for (written, _) in in_schema {
        let value: serde_json::Value = toml::from_str(&format!("name = 't'\n{written}")).unwrap();
        assert!(schema.is_valid(&value), "{written}");
    }
    assert!(read("matrix.acks = [-1, 'ALL']").unwrap_err().contains("is listed twice"));
}

#[test]
fn a_hint_shows_the_values_of_its_own_key() {
    for (text, hint) in [
        ("matrix.partitions = { n = 1 }", "allowed: 1 to 10000"),
        ("matrix.durability = [['fsync']]", "allowed: page-cache, page-cache-flush, fsync"),
        ("load.connections = [1, 2]", "matrix.connections takes a list"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(hint), "{error}");
    }
}

/// Runs the program in `home` with 2 GB of address space; it must exit with status 2.
fn refusal(home: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -v 2000000 && exec \"$@\"", "-", env!("CARGO_BIN_EXE_ackmark")]);
    let output = command.args(arguments).env("HOME", home).current_dir(home).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_tilde_is_the_home_directory() {
    let home = tempfile::tempdir().unwrap();
    for argument in ["~/absent", "omb:~/absent", "--hosts=~/absent"] {
        let message = refusal(home.path(), &["run", argument]);
        assert!(message.contains(home.path().join("absent").to_str().unwrap()), "{message}");
    }
    let text = "ssh_config = '~/c'\n[host]\nssh = 'a'\naddress = '192.0.2.1'\ndata = '~/d'";
    let file = HostFile::from_text(Path::new("lab/hosts.toml"), text).unwrap();
    assert_eq!(file.ssh_config, Some(std::env::home_dir().unwrap().join("c")));
    assert_eq!(file.hosts[0].data, "./d");
}

#[test]
fn oversized_workloads_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let list: Vec<u32> = (100..350).collect();
    let matrix = format!("name = 't'\n[matrix]\npartitions = {list:?}\n");
    let fault = "name = 't'\n[fault]\nkind = 'pause'\ntarget = 'leader'\nat = 0\nfor = '1ns'\n";
    for (argument, text, limit) in [
        ("w", format!("{matrix}connections = {list:?}\nrecord_bytes = {list:?}"), "10000 cells"),
        ("w", format!("{matrix}[load]\nrepeats = 1000"), "at most 100000"),
        ("w", format!("{fault}every = '2ns'"), "at most 100000 times"),
        ("w", format!("name = {}", "[".repeat(100_000)), "recurs"),
        ("w", "#".repeat(2 << 20), "at most 1 MiB"),
        ("omb:w", format!("name:\n {}x", "- ".repeat(200_000)), "at most 8 deep"),
        ("omb:w", "name: &a [x, x]\ntopics: [*a, *a]".to_owned(), "alias"),
    ] {
        fs::write(home.path().join("w"), text).unwrap();
        let message = refusal(home.path(), &["run", argument]);
        assert!(message.contains(limit) && message.lines().count() == 1, "{limit}: {message}");
    }
}

#[test]
fn oversized_results_are_refused_before_they_are_parsed() {
    let home = tempfile::tempdir().unwrap();
    let mut member = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    member.write_all(&b"0,".repeat(1 << 20)).unwrap();
    fs::write(home.path().join("values.gz"), member.finish().unwrap().repeat(120)).unwrap();
    fs::write(home.path().join("objects"), "{},".repeat(1_000_001)).unwrap();
    fs::File::create(home.path().join("sparse")).unwrap().set_len(4 << 30).unwrap();
    for (file, limit) in [
        ("values.gz", "at most 8000000 JSON values"),
        ("objects", "at most 1000000 JSON objects"),
        ("sparse", "at most 268435456 bytes"),
    ] {
        let message = refusal(home.path(), &["report", file]);
        assert!(message.contains(file) && message.contains(limit), "{message}");
    }
}
