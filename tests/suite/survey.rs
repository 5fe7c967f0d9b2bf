//! `ackmark survey` on real nodes. Planning and analysis have unit tests.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use ackmark::config::workload::Workload;
use ackmark::results::folder;
use ackmark::results::schema::Status;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::client::ackmark;

#[test]
fn a_survey_repeats_earlier_rates_and_keeps_whole_rounds_when_interrupted() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let plan = json!({"shards": 1, "driver_threads": 1, "pin": false, "slow_disk": true,
        "cell_ms": 100, "half_per_s": 700});
    let earlier = json!({"survey_version": 1, "started_at": "", "budget_s": 180, "plan": plan,
        "devices": 1, "disk_bytes_per_s": [], "notes": [], "results": []});
    fs::write(root.join("survey.json"), earlier.to_string()).unwrap();
    let directories = ["a", "b"].map(|name| root.join(name));
    directories.iter().for_each(|directory| fs::create_dir(directory).unwrap());
    let mut process = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(["survey", "a", "b", "--only", "throughput,half", "--rates-from", "."])
        .args(["--budget", "1m"])
        .current_dir(root)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = Vec::new();
    for line in BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok) {
        if line.contains("round 2:") {
            kill_process(Pid::from_child(&process), Signal::INT).unwrap();
        }
        said.push(line);
    }
    let output = process.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{said:?}");
    assert!(said[0].starts_with("This takes 1m and writes"), "{said:?}");
    assert!(directories.iter().all(|directory| fs::read_dir(directory).unwrap().count() == 0));

    let stored = |name: &str| {
        fs::read_dir(root.join("results").join(name)).unwrap().next().unwrap().unwrap().path()
    };
    let result = folder::load(&stored("survey-half")).unwrap();
    let workload = Workload::from_file(&stored("survey").join("survey-half.toml")).unwrap();
    assert_eq!((result.status, result.cells.len()), (Status::Complete, workload.cells().len()));
    for cell in &result.cells {
        assert_eq!(
            (cell.factors.rate_per_s, cell.repeats.len()),
            (Some(700), workload.load.repeats)
        );
    }
    let peak = folder::load(&stored("survey-peak-cached")).unwrap();
    for node in &peak.cells[0].repeats[0].nodes {
        let has = |key: &str| node.process[key].is_number();
        let is_observable = has("measured_cpus") && fs::exists("/proc/self/schedstat").unwrap();
        assert_eq!(has("busiest_thread_runnable"), is_observable, "{node:?}");
    }
    let screen = String::from_utf8(output.stdout).unwrap();
    assert!(screen.contains("! interrupted"), "{screen}");
    let report = ackmark(&["report", stored("survey").to_str().unwrap()]);
    assert!(report.stdout.starts_with(screen.as_bytes()), "{report:?}");
}

#[test]
fn bad_arguments_are_refused_before_anything_is_measured() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().to_str().unwrap();
    let absent = format!("{root}/absent");
    for (arguments, words) in [
        ([root, "--budget", "2s"], "must be 10s to 2h"),
        ([root, "--only", "disk"], "throughput, light"),
        ([root, "--rates-from", root], "survey.json"),
        ([root, "--need", "50"], "such as 50MB/s"),
        ([root, "--p99", "5ms"], "--need"),
        ([root, "--set", "min_isr=1"], "commit_delay"),
        ([root, "--set", "commit_delay=soon"], "commit_delay"),
        ([root, "--max-write", "1MB"], "the least is about"),
        ([root, root, &absent], "absent: cannot make a folder"),
    ] {
        let output = ackmark(&[&["survey", "--out", root], &arguments[..]].concat());
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    }
}

#[test]
fn the_exit_status_is_the_verdict_on_the_need() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().to_str().unwrap();
    let need = ["--need", "1k/s", "--p99", "10us", "--budget", "25s", "--record-bytes", "8KiB"];
    let output = ackmark(&[&["survey", root, "--out", root], &need[..]].concat());
    let survey = fs::read_dir(format!("{root}/survey")).unwrap().next();
    let stored = fs::read(
        survey.unwrap_or_else(|| panic!("{output:?}")).unwrap().path().join("survey.json"),
    );
    let stored: serde_json::Value = serde_json::from_slice(&stored.unwrap()).unwrap();
    let verdict = &stored["summary"]["verdict"];
    assert_eq!(verdict["need"]["bytes_per_s"], 8_192_000.0);
    // No round trip is that short. On a busy host the budget may end before that is certain.
    let (status, word) = match verdict["outcome"].as_str() {
        Some("fails") => (1, "FAILS"),
        Some("inconclusive") => (5, "INCONCLUSIVE"),
        _ => panic!("{verdict}"),
    };
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains(word), "{output:?}");
}

#[test]
fn a_survey_of_release_ce0d03a_is_reported_and_compared() {
    let survey = "fixtures/releases/ce0d03a/surveys/survey/stored";
    let report = ackmark(&["report", survey]);
    let words =
        String::from_utf8_lossy(&report.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    for phrase in [
        "At half load, acks=all's p50 is",
        "The brokers carry: page cache",
        "fsync, no gate",
        "200 of every 500 ms",
    ] {
        assert!(words.contains(phrase), "{phrase}: {report:?}");
    }
    let compared = ackmark(&["compare", survey, survey, "--json"]);
    let compared: serde_json::Value = serde_json::from_slice(&compared.stdout).unwrap();
    let first = &compared["tables"][0]["figures"][0];
    assert_eq!((&first["ratio"], &first["differs"]), (&json!(1.0), &json!(false)), "{compared}");
}
