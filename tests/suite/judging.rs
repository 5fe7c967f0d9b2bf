//! `compare`, `gate` and `trend` as a user or a CI job meets them: output, exit status, files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use ackmark::internals::compare::comparable::SLOWDOWN_KEY;
use ackmark::internals::measure::histogram::LatencyHistogram;
use ackmark::internals::results::folder;
use ackmark::internals::results::measured::latency;
use ackmark::internals::results::schema::{Latency, RunResult};
use serde_json::{Value, json};

const PACED: &str = "fixtures/results/v1/paced.json";

fn ackmark(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(arguments)
        .output()
        .expect("the program starts")
}

pub(crate) fn status(arguments: &[&str], expected: i32) -> (String, String) {
    let output = ackmark(arguments);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(expected), "{out}\n{err}");
    assert!(!err.contains("panicked"), "{err}");
    (out, err)
}

/// A stored result whose every repeat is `factor` times as slow as the first of the stored one, but
/// for the noise of `noise` from repeat to repeat.
pub(crate) fn scaled(factor: f64, noise: f64) -> RunResult {
    let mut result = folder::load(Path::new(PACED)).expect("a fixture");
    result.cells.truncate(1);
    let cell = &mut result.cells[0];
    let template = cell.repeats[0].clone();
    cell.repeats = (0..5)
        .map(|at| {
            let level = factor * (1.0 + noise * (f64::from(at) - 2.0));
            let mut repeat = template.clone();
            repeat.acknowledged = slower(&template.acknowledged, level);
            repeat
        })
        .collect();
    result
}

fn slower(stored: &Latency, factor: f64) -> Latency {
    let text = stored.histogram_v2_deflate_base64.as_ref().expect("samples");
    let mut histogram = LatencyHistogram::new();
    for (value_ns, count) in LatencyHistogram::from_base64(text).expect("our format").buckets() {
        histogram.record_n_ns((value_ns as f64 * factor) as u64, count);
    }
    latency(&histogram)
}

pub(crate) struct Files(tempfile::TempDir);

impl Files {
    pub(crate) fn new() -> Files {
        Files(tempfile::tempdir().expect("a temporary folder"))
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().expect("a plain path").to_owned()
    }

    pub(crate) fn store(&self, name: &str, result: &RunResult) -> String {
        let path = self.path(name);
        fs::write(&path, serde_json::to_string(result).expect("plain data")).expect("writable");
        path
    }
}

#[test]
fn the_gate_says_by_its_status_what_it_found() {
    let files = Files::new();
    let base = files.store("base.json", &scaled(1.0, 0.002));
    let noisy = files.store("noisy.json", &scaled(1.0, 0.2));
    let slow = files.store("slow.json", &scaled(1.15, 0.002));
    let gate = |new: &str, more: &[&str], expected| {
        let arguments = ["gate", "--baseline", &base, new, "--max-regression", "10%"];
        status(&[&arguments, more].concat(), expected).0
    };
    assert!(gate(&base, &[], 0).ends_with("gate: PASS\n"));
    let text = gate(&slow, &[], 1);
    assert!(text.contains("REGRESSION   acks=1 page-cache: acknowledged p50"), "{text}");
    assert!(text.starts_with("Result: REGRESSION") && !text.contains("\npass "), "{text}");
    assert!(gate(&slow, &["--details"], 1).contains("\npass "));
    let lenient = ["gate", "--baseline", &base, &slow, "--max-regression", "20%"];
    assert!(status(&lenient, 0).0.ends_with("gate: PASS\n"));
    assert!(gate(&noisy, &[], 0).contains("gate: INCONCLUSIVE"));
    gate(&noisy, &["--fail-on-inconclusive"], 5);
    let json: Value = serde_json::from_str(&gate(&slow, &["--json"], 1)).expect("JSON alone");
    assert_eq!(json["decision"], "regression");
}

#[test]
fn a_gate_that_cannot_judge_fails_as_invalid() {
    let files = Files::new();
    let mut once = scaled(1.0, 0.0);
    once.cells[0].repeats.truncate(1);
    let once = files.store("once.json", &once);
    let (text, _) = status(&["gate", "--baseline", &once, &once], 3);
    assert!(text.contains("cannot be estimated from one repeat"), "{text}");
    let (_, error) =
        status(&["gate", "--baseline", PACED, "fixtures/results/v1/interrupted.json"], 3);
    assert!(error.contains("NEW is not a valid run: it is partial"), "{error}");
    let (_, error) = status(&["gate", "--max-regression", "10"], 2);
    assert!(error.contains("must be a percentage"), "{error}");
    status(&["gate"], 2);
    status(&["gate", "--baseline", PACED, "--against", "x", PACED], 2);
}

#[test]
fn what_is_not_comparable_is_refused_by_name_unless_allowed() {
    let files = Files::new();
    let base = files.store("base.json", &scaled(1.0, 0.002));
    let changed = |name: &str, change: fn(&mut RunResult)| {
        let mut result = scaled(1.0, 0.002);
        change(&mut result);
        files.store(name, &result)
    };
    let device = changed("device.json", |result| result.environment.device.name = "nvme9".into());
    for command in [&["compare", &base, &device][..], &["gate", "--baseline", &base, &device]] {
        let (out, error) = status(command, 4);
        assert!(out.is_empty(), "{out}");
        assert!(
            error.contains("environment: device.name is vda in BASE and nvme9 in NEW"),
            "{error}"
        );
        assert!(error.contains("--allow environment"), "{error}");
    }
    let (text, _) = status(&["compare", &base, &device, "--allow", "environment"], 0);
    assert!(text.contains("! allowed, environment: device.name"), "{text}");

    let debug = changed("debug.json", |result| result.tool.build = "debug".to_owned());
    let (_, error) = status(&["compare", &base, &debug], 2);
    assert!(error.contains("debug-build: NEW was measured by a debug build"), "{error}");
    let slowed = changed("slowed.json", |result| {
        drop(result.workload.load.insert(SLOWDOWN_KEY.to_owned(), json!(0.15)));
    });
    let (_, error) = status(&["compare", &base, &slowed], 2);
    assert!(error.contains("slowdown: NEW was slowed down on purpose: 0.15"), "{error}");
    let history = files.path("history");
    let (_, error) = status(&["trend", &slowed, "--history", &history], 3);
    assert!(error.contains("slowed down on purpose"), "{error}");
    let other = changed("other.json", |result| {
        drop(result.workload.load.insert("linger".to_owned(), json!("5ms")));
    });
    let (_, error) = status(&["compare", &base, &other], 2);
    assert!(error.contains("workload: load.linger is 0s in BASE and 5ms in NEW"), "{error}");
}

#[test]
fn a_comparison_is_a_table_or_json() {
    let files = Files::new();
    let base = files.store("base.json", &scaled(1.0, 0.002));
    let slow = files.store("slow.json", &scaled(1.15, 0.002));
    let (text, _) = status(&["compare", &base, &slow], 0);
    assert!(text.contains("WORSE"), "{text}");
    let (json, _) = status(&["compare", &base, &slow, "--json"], 0);
    let json: Value = serde_json::from_str(&json).expect("JSON alone");
    let row = &json["cells"][0]["rows"][0];
    assert_eq!((&row["name"], &row["verdict"]), (&json!("acknowledged p50"), &json!("worse")));
    assert_eq!(status(&["compare", &base, &slow], 0).0, text, "the same seed, the same text");
    status(&["compare", &base, "no-such"], 2);
}

#[test]
fn a_trend_keeps_runs_and_writes_every_export() {
    let files = Files::new();
    let history = files.path("history");
    let trend = |result: &str, more: &[&str]| {
        status(&[&["trend", result, "--history", &history, "--commit", "abc"], more].concat(), 0)
    };
    trend(PACED, &[]);
    assert!(trend(PACED, &[]).1.contains("is in the history already"));
    for at in 0..12 {
        let mut result = scaled(if at < 6 { 1.0 } else { 1.5 }, 0.002);
        result.run_id = format!("run-{at}");
        result.started_at = format!("2026-12-{:02}T00:00:00Z", at + 1);
        trend(&files.store(&format!("{at}.json"), &result), &[]);
    }
    let exports = ["github-smaller", "github-bigger", "bencher", "bencher-v1", "prometheus", "csv"];
    let page = files.path("page.html");
    let mut arguments = vec!["trend".to_owned(), "--history".to_owned(), history.clone()];
    arguments.extend(["--html".to_owned(), page.clone()]);
    for format in exports {
        arguments.extend(["--export".to_owned(), format!("{format}={}", files.path(format))]);
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (text, _) = status(&arguments, 0);
    assert!(text.contains("acks=1 page-cache: acknowledged p50"), "{text}");
    assert!(text.contains("worse by 50 %"), "{text}");
    assert!(fs::read_to_string(page).expect("written").contains("worse by 50 %"));
    assert!(
        exports.iter().all(|format| !fs::read(files.path(format)).expect("written").is_empty())
    );
    let lines = fs::read_dir(&history).expect("readable").count();
    assert_eq!(lines, 1, "one file a workload");
    status(&["trend", "--history", &files.path("none")], 2);
    status(&["trend", "--history", &history, "--export", "xml=x"], 2);
}

#[test]
fn the_gate_judges_against_a_history_and_records_into_it() {
    let files = Files::new();
    let history = files.path("history");
    let store = |name: &str, factor: f64| {
        files.store(name, &RunResult { run_id: name.to_owned(), ..scaled(factor, 0.002) })
    };
    let gate = |new: &str, more: &[&str], expected| {
        status(&[&["gate", "--history", &history, new], more].concat(), expected)
    };
    let (good, slow, again) = (store("good", 1.0), store("slow", 2.0), store("again", 2.0));
    assert!(gate(&good, &[], 2).1.contains("--record creates it"));
    assert!(gate(&good, &["--record"], 0).0.contains("gate: NOT COMPARED"));
    gate(&slow, &["--record", "--commit=culprit"], 1);
    assert!(gate(&again, &[], 1).0.contains("slow since culprit"));
    let json: Value = serde_json::from_str(&gate(&again, &["--json"], 1).0).expect("JSON alone");
    assert_eq!((&json["decision"], &json["runs"]), (&json!("regression"), &json!(2)));
    gate(&slow, &["--accept"], 0);
    assert!(gate(&again, &[], 0).0.ends_with("gate: PASS\n"));
    status(&["gate", "--baseline", &good, &slow, "--accept"], 2);
}

#[test]
fn stolen_cpu_time_is_named_beside_a_slower_result_and_excuses_it_only_against_a_history() {
    let files = Files::new();
    let history = files.path("history");
    let store = |name: &str, factor: f64, stolen: f64| {
        let mut result = RunResult { run_id: name.to_owned(), ..scaled(factor, 0.002) };
        for repeat in &mut result.cells[0].repeats {
            repeat.contamination = json!({ "steal_percent": stolen });
        }
        files.store(name, &result)
    };
    let (quiet, disturbed) = (store("quiet", 1.0, 1.0), store("disturbed", 2.0, 30.0));
    status(&["gate", "--history", &history, &quiet, "--record"], 0);
    for (command, expected) in [
        (&["gate", "--history", &history, "--json"][..], 0),
        (&["gate", "--history", &history, "--json", "--fail-on-inconclusive"], 5),
        (&["gate", "--baseline", &quiet], 1),
        (&["compare", &quiet], 0),
    ] {
        let (text, _) = status(&[command, &[&disturbed]].concat(), expected);
        assert!(text.contains("stole 30 % of the CPU time, up from 1 %"), "{text}");
    }
}

#[test]
fn a_trend_exports_the_named_run_although_a_later_one_is_recorded() {
    let files = Files::new();
    let (history, export) = (files.path("history"), files.path("export"));
    for (name, day) in [("later", 2), ("mine", 1)] {
        let (run_id, started_at) = (name.to_owned(), format!("2026-12-0{day}T00:00:00Z"));
        let result = files.store(name, &RunResult { run_id, started_at, ..scaled(1.0, 0.002) });
        let target = format!("--export=prometheus={export}");
        status(&["trend", &result, "--history", &history, &target], 0);
    }
    assert!(fs::read_to_string(export).expect("written").contains("run_id=\"mine\""));
}

#[test]
fn gate_and_trend_take_the_latency_results_of_a_survey() {
    let files = Files::new();
    let survey = |name: &str, factor: f64| {
        let parts = ["survey-light", "survey-half", "survey-gate"];
        for part in parts {
            let mut result = scaled(if part == "survey-half" { factor } else { 1.0 }, 0.002);
            (result.workload.name, result.run_id) = (part.to_owned(), format!("{name}-{part}"));
            fs::create_dir_all(files.path(&format!("{name}/{part}"))).expect("writable");
            files.store(&format!("{name}/{part}/result.json"), &result);
        }
        let plan = json!({"shards": 1, "driver_threads": 1, "pin": false, "slow_disk": false,
            "cell_ms": 100});
        let record = json!({"survey_version": 1, "started_at": "", "budget_s": 1, "plan": plan,
            "devices": 1, "disk_bytes_per_s": [], "notes": [], "results": parts});
        fs::write(files.path(&format!("{name}/survey.json")), record.to_string())
            .expect("writable");
        files.path(name)
    };
    let (base, slow, history) = (survey("base", 1.0), survey("slow", 2.0), files.path("history"));
    assert!(status(&["gate", "--baseline", &base, &base], 0).0.ends_with("gate: PASS\n"));
    assert!(status(&["trend", &base, "--history", &history], 0).0.starts_with("survey: "));
    for baseline in [["--baseline", &base], ["--history", &history]] {
        let (text, _) = status(&["gate", baseline[0], baseline[1], &slow, "--details"], 1);
        assert!(text.contains("REGRESSION   survey-half: "), "{text}");
        assert!(text.contains("pass         survey-light: "), "{text}");
        assert!(!text.contains("survey-gate"), "{text}");
    }
}

fn results_below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            found.extend(results_below(&path));
        } else if path.ends_with("result.json") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The limits are far beyond any noise, so what is measured does not matter here.
#[test]
fn two_programs_run_in_turns_and_an_injected_slowdown_is_marked() {
    let files = Files::new();
    let (data, out) = (files.path("data"), files.path("out"));
    fs::create_dir(&data).expect("writable");
    let (text, error) = status(
        &[
            "gate",
            "--against",
            env!("CARGO_BIN_EXE_ackmark"),
            "--rounds=2",
            "--details",
            "--max-regression=1000%",
            "--max-tail-regression=1000%",
            "--allow=debug-build",
            "--inject-slowdown=15%",
            "--data",
            &data,
            "--out",
            &out,
        ],
        0,
    );
    assert!(text.contains("! allowed, slowdown: NEW was slowed down on purpose: 0.15"), "{text}");
    assert!(text.contains("acknowledged p50"), "{text}");
    assert!(error.contains("round 2 of 2"), "{error}");
    let results = results_below(Path::new(&out));
    assert_eq!(results.len(), 4, "{results:?}");
    for path in results {
        let result = folder::load(&path).expect("a result");
        let is_new = path.to_string_lossy().contains("-new/");
        assert_eq!(result.workload.load.contains_key(SLOWDOWN_KEY), is_new);
        let is_marked = result
            .warnings
            .first()
            .is_some_and(|first| first.to_string().contains("INJECTED SLOWDOWN"));
        assert_eq!(is_marked, is_new, "{:?}", result.warnings);
    }
    assert_eq!(fs::read_dir(&data).expect("ours").count(), 0, "no data is left");
}

#[test]
fn waivers_reach_the_runs_of_each_program_that_has_the_flag() {
    // The earlier release refuses the flag as any unknown one.
    for refused in ["--waive", "--no-such-flag"] {
        let files = Files::new();
        let [data, out, program] = ["data", "out", "program"].map(|name| files.path(name));
        fs::create_dir(&data).expect("writable");
        let own = env!("CARGO_BIN_EXE_ackmark");
        let script =
            format!("#!/bin/sh\ncase $* in *{refused}*) exit 2; esac\nexec {own} \"$@\"\n");
        fs::write(&program, script).expect("writable");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("ours");
        let flags = "gate --rounds=2 --waive=steady --set=repeats=1 --set=duration=300ms \
                     --max-regression=1000% --max-tail-regression=1000% --allow=debug-build";
        let places = ["--against", &program, "--data", &data, "--out", &out];
        status(&flags.split(' ').chain(places).collect::<Vec<_>>(), 0);
        let results = results_below(Path::new(&out));
        assert_eq!(results.len(), 4, "{results:?}");
        for path in results {
            let result = json!(folder::load(&path).expect("a result"));
            let has_flag = refused != "--waive" || path.to_string_lossy().contains("-new/");
            assert_eq!(result["differences"]["waivers"] == json!(["steady"]), has_flag, "{path:?}");
        }
    }
}

#[test]
fn another_program_that_is_none_is_named() {
    let files = Files::new();
    let out = files.path("out");
    let (_, error) = status(&["gate", "--against", "/no/such", "--out", &out], 2);
    assert!(error.contains("cannot start /no/such"), "{error}");
    let (_, error) = status(&["gate", "--against", "/bin/false", "--out", &out], 3);
    assert!(error.contains("/bin/false run ended with status 1"), "{error}");
}

#[test]
fn a_slower_controller_fails_both_gates_by_name_and_is_followed_and_exported() {
    let files = Files::new();
    let store = |name: &str, commit_ms: u64| {
        let outage = json!({"event": "two followers stop", "at_us": 0, "fault_ns": 1,
            "recovered": true, "refused_records": 1, "causes": {"detection_ns": 0, "away_ns": 0,
            "catch_up_ns": 0, "queue_ns": 0, "commit_ns": 1_000_000 * commit_ms, "backlog_ns": 0}});
        let window =
            |at: usize| json!({"repeat": at, "warmup_s": 0, "rounds": [], "outages": [outage]});
        let mut result = json!(RunResult { run_id: name.to_owned(), ..scaled(1.0, 0.002) });
        result["cells"][0]["errors"] = json!({"NOT_ENOUGH_REPLICAS": {"batches": 5, "records": 5}});
        result["cells"][0]["steady_state"] = json!({"state": "burst", "crossed": [], "reasons": [],
            "windows": (0..5).map(window).collect::<Vec<_>>()});
        files.store(name, &serde_json::from_value(result).expect("a result"))
    };
    let (base, slow, history) = (store("base", 1), store("slow", 21), files.path("history"));
    let figure = "controller wait when two followers stop";
    let export = format!("--export=prometheus={}", files.path("export"));
    assert!(
        status(&["trend", &base, "--history", &history, "--json", &export], 0).0.contains(figure)
    );
    let exported = fs::read_to_string(files.path("export")).expect("written");
    assert!(exported.contains(r#"cost="controller wait",event="two followers stop"} 0.001"#));
    for baseline in [["--baseline", &base], ["--history", &history]] {
        let (text, _) = status(&["gate", baseline[0], baseline[1], &slow], 1);
        assert!(text.contains(&format!("REGRESSION   acks=1 page-cache: {figure}")), "{text}");
    }
}

#[test]
fn ci_replication_has_parts_and_continues_the_series_of_its_main_part() {
    let files = Files::new();
    let run = |workload: &str, out: &str, more: &[&str]| {
        let (data, out) = (env!("CARGO_TARGET_TMPDIR"), files.path(out));
        let small =
            ["--set=acks=1", "--set=durability=page-cache", "--set=repeats=1", "--no-floors"];
        let command = ["run", workload, "--data", data, "--out", &out];
        status(&[&command, &small[..], more].concat(), 0);
        let stored = fs::read_dir(format!("{out}/ci-replication")).unwrap().next().unwrap();
        stored.unwrap().path().to_str().unwrap().to_owned()
    };
    let json = |arguments: &[&str]| -> Value {
        let output = ackmark(&[arguments, &["--json", "--allow=debug-build"]].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    };
    let short = [
        "--set=part.1.set=['fault=', 'duration=300ms']",
        "--set=part.2.set=['fault=', 'mode=max', 'rate=', 'duration=1h', 'write_bytes_max=3MiB', \
         'retention_bytes=16MiB', 'consumer_thread=separate']",
    ];
    let (new, exported) = (run("ci-replication", "new", &short), files.path("hgrm"));
    status(&["report", "--hgrm", &exported, &new], 0);
    let main = "acks=1 page-cache";
    for (index, part) in ["", " healthy", " maximum"].iter().enumerate() {
        let text =
            fs::read_to_string(format!("{exported}/cell-{index:03}-acknowledged.hgrm")).unwrap();
        assert!(text.starts_with(&format!("# {main}{part} acknowledged")), "{text}");
    }
    let burst = &folder::load(Path::new(&new)).unwrap().cells[2].counts;
    assert!((1_024..4_096).contains(&burst.sent_records), "{burst:?}");
    assert_eq!(burst.acknowledged_records, burst.sent_records);

    let texts = fs::File::open("fixtures/releases/b564ec2e/workloads.json.gz").unwrap();
    let texts: Value = serde_json::from_reader(flate2::read::GzDecoder::new(texts)).unwrap();
    fs::write(files.path("old.toml"), texts["ci-replication"].as_str().unwrap()).unwrap();
    let (old, history) = (run(&files.path("old.toml"), "old", &[]), files.path("history"));
    json(&["gate", &old, "--history", &history, "--record"]);
    for gate in [
        &["gate", &new, "--baseline", &old][..],
        &["gate", &new, "--history", &history, "--record"],
    ] {
        let judgement = json(gate);
        let figures = judgement["figures"].as_array().unwrap();
        assert!(figures.len() > 1 && figures.iter().all(|it| it["cell"] == main), "{judgement}");
    }
    let trends = json(&["trend", "--history", &history]);
    let continued = trends.as_array().unwrap().iter().find(|it| it["points"].get(1).is_some());
    assert_eq!(continued.unwrap()["cell"], main);
}
