//! `ackmark isr-cost` on real nodes. Its calculation and its summary have unit tests.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

fn command(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
    command.args(arguments.split(' ')).current_dir(folder);
    command
}

fn ackmark(folder: &Path, arguments: &str) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = command(folder, arguments).output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

/// Returns whether `text` contains `phrase`, wherever its lines are wrapped.
fn says(text: &str, phrase: &str) -> bool {
    text.split_whitespace().collect::<Vec<_>>().join(" ").contains(phrase)
}

fn assert_prints(folder: &Path, arguments: &str, phrases: &[&str]) {
    let (status, text, errors) = ackmark(folder, arguments);
    assert_eq!(status, Some(0), "{arguments}: {text}{errors}");
    for phrase in phrases {
        assert!(says(&text, phrase), "{arguments} does not print {phrase:?}: {text}");
    }
}

/// Returns the entries of `folder`, or none if it is no directory or a running command removed it.
fn children(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Returns the folder of the one run of `name` below `root`, relative to `root`.
fn only_run(root: &Path, name: &str) -> PathBuf {
    let folder = children(root.join("results").join(name)).next().expect(name);
    folder.strip_prefix(root).unwrap().to_owned()
}

fn result_of(root: &Path, workload: &str) -> Value {
    let file = root.join(only_run(root, workload)).join("result.json");
    serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
}

/// Returns the topics of which broker 1 now has a log below `data`, if a cell created them.
fn topics_on_disk(data: PathBuf) -> impl Iterator<Item = String> {
    let clusters = children(data).flat_map(children);
    let logs = clusters.flat_map(|cluster| children(cluster.join("broker-1")));
    let topics =
        logs.filter_map(|log| Some(log.file_name()?.to_str()?.strip_suffix("-0")?.to_owned()));
    topics.filter(|topic| topic.starts_with("cell-"))
}

/// Checks that the reports print a curve that is added to the `answer` of the run in `stored`. A
/// real curve needs six undisturbed outages of each kind, which only the calibration has time for.
fn assert_a_stored_curve_is_printed(root: &Path, stored: &Path, mut answer: Value) {
    let point = |delay_ms: u32| {
        let commit_ms = f64::from(delay_ms + 1);
        json!({
            "delay_ms": delay_ms, "commit_ms": commit_ms, "finding": "cost", "events": 10,
            "added_ms": 2.0 * commit_ms, "low_ms": 1.5 * commit_ms, "high_ms": 2.5 * commit_ms,
        })
    };
    answer["controller_curves"] = json!([{
        "situation": "below-min-isr", "client": "acks-all-writes",
        "commits": 2.0, "commits_low": 1.75, "commits_high": 2.25, "points": [point(0), point(5)],
    }]);
    assert_eq!(crate::schemas::complaints_of("isr-cost", &answer), Vec::<String>::new());
    fs::write(root.join(stored).join("isr-cost.json"), answer.to_string()).unwrap();
    let report = format!("report {}", stored.display());
    let sentence = "acks=all writes wait for 2.0 (±0.25) of the controller's commits";
    assert_prints(root, &report, &[sentence, "2.00 (1.75 to 2.25)", "12.0 (9.0 to 15.0)"]);
    let chart = ["Added latency against commit time", "acks=all writes: 2.0 commits"];
    assert_prints(root, &format!("{report} --html -"), &chart);
}

#[test]
fn a_run_that_is_interrupted_keeps_its_rounds_and_every_command_accepts_them() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::create_dir(root.join("data")).unwrap();
    let arguments = "isr-cost data --json --budget 10m --outage 400ms --controller-delay 5ms";
    let mut process =
        command(root, arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = Vec::new();
    for line in BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok) {
        if line.ends_with("round 3") {
            kill_process(Pid::from_child(&process), Signal::INT).unwrap();
        }
        said.push(line);
    }
    let output = process.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{said:?}");
    assert_eq!(fs::read_dir(root.join("data")).unwrap().count(), 0);

    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(crate::schemas::complaints_of("isr-cost", &answer), Vec::<String>::new());
    let costs = answer["costs"].as_array().unwrap();
    assert_eq!(costs.len(), 3 * 2 * 4);
    assert!(costs.iter().all(|cost| cost["finding"] == "undecided"), "{costs:?}");
    assert_eq!(answer["plan"]["slower_controllers"][0]["delay_ms"], 5);
    // Two rounds have four outages of each kind, which are too few for a curve.
    assert_eq!(answer["controller_curves"], json!([]));

    let results = ["isr-cost-outages-page-cache", "isr-cost-slower-controller-5ms-page-cache"]
        .map(|workload| result_of(root, workload));
    let delays = results.each_ref().map(|result| &result["workload"]["matrix"]["commit_delay"]);
    assert_eq!(delays, [&json!(["0s"]), &json!(["5ms"])]);
    let cells = results.each_ref().map(|result| result["cells"].as_array().unwrap());
    assert_eq!(cells.map(Vec::len), [6, 2]);
    for cell in cells.into_iter().flatten() {
        let windows = cell["steady_state"]["windows"].as_array().unwrap();
        let outages = windows.iter().flat_map(|window| window["outages"].as_array().unwrap());
        let below_min_isr: Vec<&Value> =
            outages.filter(|outage| outage["timing"]["restored_ns"].is_u64()).collect();
        // Only the order of two instants is checked: whether reads resumed before the followers did.
        let waits_for_return = |outage: &&Value| {
            outage["timing"]["reads_resumed_ns"].as_u64() > outage["fault_ns"].as_u64()
        };
        let factors = &cell["factors"];
        let is_ungated = factors["hwm_gate"] == "legacy" && factors["acks"] == "1";
        let expected = |outage: &&Value| waits_for_return(outage) != is_ungated;
        assert!(below_min_isr.iter().any(expected), "{}: {below_min_isr:?}", cell["name"]);
    }

    let folder = only_run(root, "isr-cost");
    let stored = folder.display();
    for (arguments, phrase) in [
        (format!("report {stored}"), "The run was interrupted"),
        (format!("report {stored} --html -"), "Every value"),
        (format!("compare {stored} {stored}"), "None of the 24 values differs"),
        (format!("gate {stored} --baseline {stored} --allow debug-build"), "gate: "),
        (format!("trend {stored} --allow debug-build --commit abc"), "isr-cost"),
    ] {
        assert_prints(root, &arguments, &[phrase]);
    }
    assert_a_stored_curve_is_printed(root, &folder, answer);
}

#[test]
fn a_long_outage_holds_readers_and_other_partitions_only_with_the_gate() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::create_dir(root.join("data")).unwrap();
    let arguments = "isr-cost data --json --only long-outage --incident freeze --long-outage 12s \
                     --set session_timeout=5s --rate 200KB/s --partitions 3 --durability \
                     page-cache";
    let mut topics = BTreeSet::new();
    let (status, text, errors) = thread::scope(|scope| {
        let run = scope.spawn(|| ackmark(root, arguments));
        while !run.is_finished() {
            topics.extend(topics_on_disk(root.join("data")));
            thread::sleep(Duration::from_millis(100));
        }
        run.join().unwrap()
    });
    assert_eq!(status, Some(0), "{errors}");
    assert_eq!(fs::read_dir(root.join("data")).unwrap().count(), 0);
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(crate::schemas::complaints_of("isr-cost", &answer), Vec::<String>::new());

    // Only the order of two instants is checked: whether a client resumed before the followers did.
    let long = &answer["long_outage"];
    let waits_for_return = |cost: &Value| {
        let waits = |key: &str| cost[key].as_f64() > long["outage_ms"].as_f64().map(|ms| 0.9 * ms);
        (cost["client"].as_str().unwrap().to_owned(), waits("with_ms"), waits("without_ms"))
    };
    let found: Vec<_> =
        long["gate_costs"].as_array().unwrap().iter().map(waits_for_return).collect();
    let expected = [
        ("acks-1-writes", false, false),
        ("acks-1-reads", true, false),
        ("acks-all-writes", true, true),
        ("acks-all-reads", true, true),
        ("acks-all-writes-to-other-partitions", true, false),
    ];
    assert_eq!(found, expected.map(|(client, with, without)| (client.to_owned(), with, without)));
    // The two idle topics have min ISR 1. The `acks=all` clients that waited even without the gate
    // therefore used the load's topic.
    assert_eq!(Vec::from_iter(topics), ["cell-0-0", "cell-0-0-other", "cell-0-0-separate"]);
    assert_eq!([&long["session_timeout_ms"], &long["lag_limit_ms"]], [5_000, 30_000]);
    assert!(
        long["catch_up_ms"].is_f64() && long["controller_wait_ms"]["longest"].is_f64(),
        "{long}"
    );

    let stored = only_run(root, "isr-cost");
    let stored = stored.display();
    let gate = "--allow debug-build --fail-on-inconclusive";
    for (arguments, phrase) in [
        (format!("report {stored}"), "When two followers freeze for 12 s at 0.2 MB/s"),
        (format!("report {stored} --html -"), "ISR shrinks"),
        (format!("compare {stored} {stored}"), "catching up"),
        (format!("gate {stored} --baseline {stored} --details {gate}"), "copying rate"),
        (format!("trend {stored} --allow debug-build --commit abc"), "isr-cost"),
    ] {
        assert_prints(root, &arguments, &[phrase]);
    }
}

#[test]
fn a_restart_with_two_replicas_holds_readers_only_with_the_gate() {
    let root = tempfile::tempdir().unwrap();
    let flags = "--incident restart,slow-disk --replication-factor 2 --long-outage 12s --rate 200KB/s \
                 --partitions 4 --durability page-cache --set replica_lag_time_max=25s";
    let (status, text, errors) =
        ackmark(root.path(), &format!("isr-cost . --json --only long-outage {flags}"));
    assert_eq!(status, Some(0), "{errors}");
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(crate::schemas::complaints_of("isr-cost", &answer), Vec::<String>::new());
    assert!(answer["long_outage"].is_null());
    let [restart, slow_disk] = &answer["incidents"].as_array().unwrap()[..] else {
        panic!("{text}")
    };

    // Only the order of instants is checked: whether a client resumed before the broker was back.
    let waits = |client: usize, key: &str| {
        let cost = &restart["gate_costs"][client];
        cost[key].as_f64().unwrap() > 0.9 * restart["outage_ms"].as_f64().unwrap()
    };
    let [writes, reads] =
        [0, 1].map(|client| ["with_ms", "without_ms"].map(|key| waits(client, key)));
    assert_eq!([writes, reads], [[false, false], [true, false]], "{restart}");
    let other_partitions = ["with_ms", "without_ms"].map(|key| waits(4, key));
    assert_eq!(other_partitions, [true, false], "{restart}");
    assert_eq!([2, 3].map(|client| waits(client, "with_ms")), [true, true], "{restart}");
    assert!(restart["gate_costs"][1]["controller_ms"].as_f64() > Some(0.0), "{restart}");

    for (incident, name) in [(restart, "restart"), (slow_disk, "slow-disk")] {
        let reads = &incident["gate_costs"][3];
        assert_eq!(reads["client"], "acks-all-reads", "{incident}");
        assert!(reads["with_ms"].as_f64() > Some(0.0), "{incident}");
        assert_eq!([&incident["session_timeout_ms"], &incident["lag_limit_ms"]], [9_000, 25_000]);
        let result = result_of(root.path(), &format!("isr-cost-long-outage-{name}"));
        assert_eq!(result["workload"]["cluster"]["replica_lag_time_max"], "25s");
    }

    // The outage is shorter than the lag limit, so the slow broker stays in the ISRs.
    assert_eq!(
        (&slow_disk["below_min_isr"], &restart["below_min_isr"]),
        (&false.into(), &true.into())
    );
    assert!(slow_disk["gate_costs"][1]["late_with_ms"].as_f64() > Some(0.0), "{slow_disk}");
}

#[test]
fn bad_input_is_refused_and_a_dry_run_is_planned_without_writing() {
    let root = tempfile::tempdir().unwrap();
    for (flags, status, phrase) in [
        ("--min-isr 4", 2, "--min-isr 4: must be at most the replication factor, 3"),
        ("--budget 20s", 2, "--budget 20s: must be at least "),
        ("--outage 5s", 2, "--budget 6m: must be at least "),
        ("--set min_isr=1", 2, "use --min-isr"),
        ("--set commit_delay=soon", 2, "commit_delay"),
        ("--set replica_lag_time_max=30s --only short-outages", 2, "needs the long outage"),
        ("--set replica_lag_time_max=500ms", 2, "must exceed replica_fetch_wait_max"),
        ("--controller-delay 100ms --outage 200ms", 2, "--outage 200ms: must be at least 220ms"),
        ("--durability page-cache,fsync", 2, "--durability: must be one mode"),
        ("--max-write 1MB", 2, "--max-write"),
        (". . . .", 2, "at most 4 are used"),
        ("absent", 2, "absent"),
        ("--set system=kafka", 2, "use --system"),
        ("--set rate=1MB/s", 2, "use --rate"),
        ("--set subscriptions=0", 2, "must be at least 1"),
        ("--set linger=20ms --budget 90s", 2, "with linger=20ms"),
        ("--long-outage 11s", 2, "must be 12s to 5m"),
        ("--rate 50", 2, "must be bytes, bits or records per second"),
        ("--incident freeze --min-isr 1", 2, "the min-ISR gate cannot act"),
        ("--incident reboot", 2, "freeze, restart, crash, slow-disk"),
        ("--incident crash --set session_timeout=18s", 2, "--long-outage of at least 22s"),
        ("--system kafka --incident slow-disk", 2, "not supported with --incident slow-disk"),
        ("--only long-outage --budget 60s", 2, "needs a --budget of at least "),
        ("--system kafka --only short-outages", 2, "not supported with --only short-outages"),
        ("--system kafka --durability O_DIRECT", 2, "must be page-cache or fsync"),
        (
            "--dry-run --rate 1MB/s",
            0,
            "short outages with page cache and 4 controllers, then a freeze and a restart.",
        ),
        ("--dry-run --rate 1MB/s --durability O_DIRECT", 0, "20s, two followers freeze"),
        ("--dry-run --only short-outages", 0, "and 4 controllers. It takes up to 3m"),
        ("--dry-run --only short-outages --rate 1MB/s", 0, "--rate has no effect"),
        ("--dry-run --budget 3m", 0, "The long outage was left out: "),
        ("--dry-run --kafka-controller", 0, "This measures short outages with page cache"),
        ("--dry-run --budget 75s", 0, "--budget left no room for commits of 5, 25 and 100 ms"),
        ("--dry-run --controller-delay 20ms", 0, "With commits that take 20 ms longer"),
        ("--dry-run --min-isr 1", 0, "With min ISR 1, the leader alone"),
    ] {
        let out = tempfile::tempdir().unwrap();
        let arguments = format!("isr-cost . {flags} --out {}", out.path().display());
        let (code, text, errors) = ackmark(root.path(), &arguments);
        assert_eq!(code, Some(status), "{flags}: {text}{errors}");
        assert!(says(&format!("{text} {errors}"), phrase), "{flags}: {text}{errors}");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0, "{flags}");
    }
}

#[test]
fn followers_that_cannot_keep_up_through_their_socket_buffers_are_an_answer() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let flags = "--rate 1MB/s --socket-buffer 4KiB --set zone_rtt=20ms --partitions 3 --durability \
                 page-cache";
    let (status, text, errors) =
        ackmark(root, &format!("isr-cost . --json --only long-outage --incident freeze {flags}"));
    assert_eq!(status, Some(0), "{errors}");
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(crate::schemas::complaints_of("isr-cost", &answer), Vec::<String>::new());
    let long = &answer["long_outage"];
    assert_eq!(long["overloaded"], true, "{long}");
    // The window of 4,915 bytes is an upper bound on any machine.
    assert!(long["copy_bytes_per_s"].as_f64().unwrap() <= 245_750.0, "{long}");

    let stored = only_run(root, "isr-cost");
    let stored = stored.display();
    for (arguments, phrase) in [
        (format!("report {stored}"), "The followers never catch up at this load"),
        (format!("report {stored} --html -"), "--socket-buffer 64KiB"),
        (format!("trend {stored} --allow debug-build --commit abc"), "isr-cost"),
    ] {
        assert_prints(root, &arguments, &[phrase]);
    }
}
