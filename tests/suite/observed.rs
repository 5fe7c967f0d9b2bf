//! A row says what happened: whole runs whose factors are checked against what was observed.

use std::fs;
use std::process::Command;

use ackmark::internals::compare::comparable::obstacles;
use ackmark::internals::history::entry::Entry;
use ackmark::internals::results::folder;
use ackmark::internals::results::observed::Verdict;
use ackmark::internals::results::schema::Cell;
use ackmark::internals::types::DurabilityMode;

use crate::cluster::{Cluster, Shape};
use crate::s3_service::{KEY_ID, READ_ONLY_BUCKET, SECRET, Service};

const RUN: [&str; 2] = ["run", "--no-floors"];

/// Exit status, what the command printed and the whole report with their lines joined, and the only
/// cell.
fn measure(command: &[&str], cluster: &str, matrix: &str) -> (Option<i32>, [String; 2], Cell) {
    let directory = tempfile::tempdir().unwrap();
    let workload = format!(
        "name = \"t\"\n[cluster]\nsegment_bytes = \"2MiB\"\n{cluster}\n[load]\nwarmup = \"100ms\"\n\
         duration = \"1s\"\nrepeats = 1\nbatch_bytes = 128\n[matrix]\nrate = [\"200/s\"]\n{matrix}\n"
    );
    fs::write(directory.path().join("t.toml"), workload).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(command)
        .arg("t.toml")
        .envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)])
        .current_dir(directory.path())
        .output()
        .unwrap();
    let stored = fs::read_dir(directory.path().join("results/t")).into_iter().flatten().next();
    let stored = stored.unwrap_or_else(|| panic!("{output:?}")).unwrap().path();
    let texts = [String::from_utf8_lossy(&output.stdout).into(), crate::client::report(&stored)];
    let texts = texts.map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    (output.status.code(), texts, folder::load(&stored).unwrap().cells.remove(0))
}

#[test]
fn a_run_confirms_its_factors_and_records_its_sockets_and_cpus() {
    let (status, [_, report], cell) = measure(&RUN, "pin = true", "connections = [12]");
    assert_eq!(status, Some(0), "{report}");
    let factors = "acks durability system engine fetch_pipeline serve_followers commit_route \
                   commit_pipeline_depth replication shards idle hwm_gate isr_wait isr_expand \
                   partitions connections idempotent record_bytes replication_factor min_isr";
    for factor in factors.split(' ') {
        let found = cell.observation(factor).expect(factor);
        assert_eq!(
            (found.verdict, found.observed.as_ref()),
            (Verdict::Confirmed, Some(&found.asked))
        );
    }
    assert!(report.contains("12 producer sockets opened, 12 used"), "{report}");
    let pin = cell.observation("pin").unwrap();
    assert_eq!(pin.is_marked(), pin.detail.contains("too few cores, 5 needed"), "{pin:?}");
    let cpus = |name| pin.detail.split(name).nth(1).unwrap().split(';').next().unwrap();
    let has_one_cpu = ackmark::internals::engine::allowed_cpus().unwrap().len() == 1;
    assert_eq!(cpus("broker-1 ") == cpus("broker-2 "), has_one_cpu, "{pin:?}");
}

#[test]
fn a_bucket_that_refuses_writes_makes_the_run_invalid_and_has_no_price() {
    let url = Service::start().url(READ_ONLY_BUCKET);
    let cluster = format!("zones = \"a,b,c\"\nreplication = \"remote-wal\"\nbuckets = \"{url}\"");
    let (status, [brief, report], _) = measure(&RUN, &cluster, "");
    assert_eq!(status, Some(3), "{report}");
    for words in [
        "100.0 % of replicated bytes fell back",
        "; 0 PUTs succeeded",
        "(PUT: ",
        "AccessDenied",
        "clean-up failed",
    ] {
        assert!(brief.contains(words), "{words}: {brief}");
    }
    assert!(!report.contains('$'), "{report}");
}

#[test]
fn driven_brokers_that_run_otherwise_than_the_workload_says_succeed_only_with_a_waiver() {
    let cluster = Cluster::start(Shape::plain(DurabilityMode::PageCache));
    let command = ["drive", "--bootstrap", &cluster.address(1).to_string()];
    let refused = crate::client::ackmark(
        &[
            &command[..],
            &["default", "--set", "durability=fsync", "--out", env!("CARGO_TARGET_TMPDIR")],
        ]
        .concat(),
    );
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(2) && said.contains("add --waive durability"), "{said}");

    // Only the run shows the brokers' other settings.
    let (status, [report, _], _) = measure(&command, "", "shards = [7]");
    assert_eq!(status, Some(5), "{report}");
    assert!(report.contains("INCONCLUSIVE: shards 7 was asked for"), "{report}");

    let command = [&command[..], &["--waive", "durability"]].concat();
    let (status, [report, _], cell) = measure(&command, "", "durability = [\"fsync\"]");
    assert!(status == Some(0) && report.contains("(waived: durability)"), "{report}");
    assert_eq!(cell.factors.system, "ackmark");
    assert!(report.contains("fsync ! ?"), "{report}");
    assert!(report.contains("durability: asked for fsync, observed page-cache"), "{report}");

    // Neither a history nor a comparison takes it for a run that was as labelled.
    let mut marked = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
    marked.cells = vec![cell];
    let mut labelled = marked.clone();
    labelled.cells[0].observed.retain(|observation| !observation.is_marked());
    let series = |result| Entry::new(result, "commit").unwrap().cells.remove(0).settings;
    assert_ne!(series(&marked), series(&labelled));
    assert!(obstacles(&labelled, &marked).iter().any(|it| it.what.contains("different settings")));
}
