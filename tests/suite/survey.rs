//! `ackmark survey` on real nodes. Planning and analysis have unit tests.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use ackmark::internals::config::workload::Workload;
use ackmark::internals::results::folder;
use ackmark::internals::results::schema::Status;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::client::ackmark;

/// Writes a survey for `--rates-from`, whose two loads any machine sustains.
pub fn write_earlier(file: &Path) {
    let side = |durability: &str| {
        json!({"durability": durability, "preset": "default", "copy": 0,
            "loads_bytes_per_s": [1e6, 2e6], "maxima": []})
    };
    let experiment = json!({"partitions": 24, "record_bytes": 1024, "producers": 4,
        "segment_bytes": 4 << 20, "rounds": 0, "sides": [side("page-cache"), side("fsync")]});
    let plan =
        json!({"shards": 1, "driver_threads": 1, "pin": false, "slow_disk": false, "cell_ms": 100});
    let earlier = json!({"survey_version": 1, "started_at": "", "budget_s": 180, "plan": plan,
        "devices": 1, "disk_bytes_per_s": [], "notes": [], "results": [], "experiment": experiment});
    fs::write(file, earlier.to_string()).unwrap();
}

/// Interrupts `survey` when its second round begins. Returns its output and its lines of progress.
pub fn first_round(mut survey: Command) -> (Output, Vec<String>) {
    let mut process = survey.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = Vec::new();
    for line in BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok) {
        if line.contains(" left] round 2 of ") {
            kill_process(Pid::from_child(&process), Signal::INT).unwrap();
        }
        said.push(line);
    }
    said.retain(|line| !line.ends_with(" elapsed] still running"));
    (process.wait_with_output().unwrap(), said)
}

/// A folder on a disk, with two data directories and the survey of [`write_earlier`].
struct Root(tempfile::TempDir);

impl Root {
    const DATA: [&str; 2] = ["a", "b"];

    fn new() -> Root {
        let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        write_earlier(&root.path().join("survey.json"));
        for name in Root::DATA {
            fs::create_dir(root.path().join(name)).unwrap();
        }
        Root(root)
    }

    fn survey(&self, options: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
        command.arg("survey").args(Root::DATA).args(["--rates-from", "."]);
        command.args(options.split(' ')).current_dir(self.0.path());
        command
    }

    fn stored(&self, name: &str) -> PathBuf {
        let mut all = fs::read_dir(self.0.path().join("results").join(name)).unwrap();
        all.next().unwrap().unwrap().path()
    }

    fn has_data(&self) -> bool {
        Root::DATA.iter().any(|name| fs::read_dir(self.0.path().join(name)).unwrap().count() > 0)
    }
}

/// Returns the summary that `survey` printed, after checking that `ackmark report` repeats it.
fn summary(survey: &Output, folder: &str) -> String {
    let printed = String::from_utf8_lossy(&survey.stdout);
    let (summary, last_lines) = printed.split_once("All measurements: ackmark report ").unwrap();
    assert!(last_lines.ends_with("/survey.html\n"), "{printed}");
    let report = ackmark(&["report", folder]);
    assert!(report.stdout.starts_with(summary.as_bytes()), "{report:?}");
    summary.to_owned()
}

/// How many rounds and steps fit into a budget is tested on simulated machines.
#[test]
fn a_staircase_gives_curves_that_are_drawn_compared_and_gated() {
    let root = Root::new();
    let output = root.survey("--durability page-cache,fsync --budget 25s").output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(!root.has_data());
    let folder = root.stored("survey");
    let survey = folder.to_str().unwrap();

    let record = stored(survey);
    let rounds = record["experiment"]["rounds"].as_u64().unwrap();
    let curves = record["curves"].as_array().unwrap();
    let names: Vec<_> = curves.iter().map(|own| [&own["durability"], &own["acks"]]).collect();
    let expected = [["page-cache", "1"], ["page-cache", "all"], ["fsync", "1"], ["fsync", "all"]];
    assert_eq!(json!(names), json!(expected));
    for curve in curves {
        let (maximum, lightest) = (&curve["maximum_bytes_per_s"], &curve["points"][0]);
        assert_eq!(maximum["value"].as_f64() > Some(0.0), curve["acks"] == "all", "{curve}");
        assert_eq!(lightest["rate_bytes_per_s"], 1e6, "{curve}");
        assert!(lightest["p50_ms"]["value"].as_f64() > Some(0.0), "{curve}");
        assert_eq!(lightest["p50_ms"]["low"].is_number(), rounds > 1, "{curve}");
    }

    let summary = summary(&output, survey);
    assert!(summary.trim().lines().count() <= 30, "{summary}");
    let words = summary.split_whitespace().collect::<Vec<_>>().join(" ");
    for phrase in [
        "Compared with page cache, fsync adds ",
        "acks=1 at 1 MB/s",
        "acks=all at 1 MB/s",
        "keyed records of 1KiB on 24 partitions",
    ] {
        assert!(words.contains(phrase), "{phrase}: {summary}");
    }
    let compared = ackmark(&["compare", survey, survey, "--html", "-"]);
    assert!(compared.status.success(), "{compared:?}");
    for page in [fs::read(folder.join("survey.html")).unwrap(), compared.stdout] {
        let page = String::from_utf8(page).unwrap();
        for words in [
            "<h2>Latency against throughput",
            "p50 of acks=1",
            "p50 of acks=all",
            " (maximum ",
            "<svg",
        ] {
            assert!(page.contains(words), "{words}");
        }
    }
    crate::survey_reports::assert_distinct_charts(survey);

    for name in ["page-cache-steps", "page-cache-maximum", "fsync-steps", "fsync-maximum"] {
        let result = folder::load(&root.stored(&format!("survey-{name}"))).unwrap();
        let workload = Workload::from_file(&folder.join(format!("survey-{name}.toml"))).unwrap();
        assert_eq!(result.cells.len(), workload.cells().len(), "{name}");
        assert!(result.cells.iter().all(|cell| cell.repeats.len() as u64 == rounds), "{name}");
    }
    let history = folder.join("history");
    let path = history.to_str().unwrap();
    let gate = ackmark(&["gate", "--history", path, "--record", survey, "--allow", "debug-build"]);
    assert_eq!(gate.status.code(), Some(0), "{gate:?}");
    let recorded = fs::read_to_string(history.join("survey.jsonl")).unwrap();
    assert!(recorded.contains("survey-fsync-steps: acks=1 fsync"), "{recorded}");
    assert!(!recorded.contains("survey-fsync-maximum"), "{recorded}");
}

#[test]
fn a_survey_repeats_earlier_rates_and_keeps_whole_rounds_when_interrupted() {
    let root = Root::new();
    let (output, said) = first_round(root.survey("--durability page-cache --budget 2m"));
    assert_eq!(output.status.code(), Some(130), "{said:?}");
    assert!(said[0].starts_with("This takes 2m and writes at most "), "{said:?}");
    assert!(said.iter().any(|line| line.contains("page cache, 2 MB/s: p50 ")), "{said:?}");
    assert!(said.iter().any(|line| line.contains("acks=all at 2 MB/s")), "{said:?}");
    assert!(!root.has_data());

    let folder = root.stored("survey");
    let experiment = &stored(folder.to_str().unwrap())["experiment"];
    assert_eq!(experiment["sides"][0]["loads_bytes_per_s"], json!([1e6, 2e6]));
    assert_eq!([&experiment["producers"], &experiment["segment_bytes"]], [4, 4 << 20]);
    let steps = folder::load(&root.stored("survey-page-cache-steps")).unwrap();
    assert_eq!((steps.status, steps.cells.len()), (Status::Complete, 4));
    for cell in &steps.cells {
        assert_eq!(experiment["rounds"], cell.repeats.len());
        if cell.factors.acks == "all" {
            assert_eq!(cell.counts.consumed_records, cell.counts.acknowledged_records);
        }
    }
    let peak = folder::load(&root.stored("survey-page-cache-maximum")).unwrap();
    for node in &peak.cells[0].repeats[0].nodes {
        let has = |key: &str| node.process[key].is_number();
        let is_observable = has("measured_cpus") && fs::exists("/proc/self/schedstat").unwrap();
        assert_eq!(has("busiest_thread_runnable"), is_observable, "{node:?}");
    }
    let summary = summary(&output, folder.to_str().unwrap());
    let (_, warnings) = summary.split_once("\nWarning ").expect(&summary);
    assert!(warnings.contains(" interrupted: only finished"), "{summary}");
}

#[test]
fn bad_arguments_are_refused_before_anything_is_measured() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().to_str().unwrap();
    let absent = format!("{root}/absent");
    for (arguments, words) in [
        ([root, "--budget", "2s"], "must be 10s to 2h"),
        ([root, "--only", "disk"], "throughput, light"),
        ([root, "--only", "isr"], "throughput, light"),
        ([root, "--partitioner", "random"], "keyed, sticky"),
        ([root, "--rates-from", root], "survey.json"),
        ([root, "--need", "50"], "such as 50MB/s"),
        ([root, "--need=1MB/s", "--up-to=2MB/s"], "--up-to: needs --need max"),
        ([root, "--need=max", "--up-to=2M/s"], "must be 2MB/s for bytes"),
        ([root, "--need=max", "--durability=fsync,direct"], "must be one mode"),
        ([root, "--p99", "5ms"], "--need"),
        ([root, "--set", "min_isr=1"], "min_isr cannot be set here"),
        ([root, "--set", "commit_delay=soon"], "commit_delay"),
        ([root, "--max-write", "1MB"], "the least is about"),
        ([root, root, &absent], "absent: cannot create a temporary folder"),
    ] {
        let output = ackmark(&[&["survey", "--out", root], &arguments[..]].concat());
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    }
}

#[test]
fn a_verdict_on_kafka_is_refused_at_once_without_its_jars_or_java() {
    let root = tempfile::tempdir().unwrap();
    let assert_refused = |flags: &str, words: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
            .args(format!("survey . --need 1MB/s --system kafka {flags}").split(' '))
            .env("PATH", root.path())
            .current_dir(root.path())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    };
    assert_refused("--durability direct", "must be page-cache or fsync");
    assert_refused("--kafka .", "ackmark fetch-kafka");
    for jar in ["kafka_2.13-4.4.0.jar", "kafka-clients-4.4.0.jar"] {
        fs::write(root.path().join(jar), "").unwrap();
    }
    assert_refused("--kafka .", "apt install");
}

/// Runs a survey in a folder that is on a disk, and returns its output and its stored folder.
fn verdict(options: &str) -> (Output, String, tempfile::TempDir) {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let root = folder.path().to_str().unwrap();
    let output = ackmark(
        &["survey", root, "--out", root].into_iter().chain(options.split(' ')).collect::<Vec<_>>(),
    );
    let survey = fs::read_dir(format!("{root}/survey")).unwrap().next();
    let survey = survey.unwrap_or_else(|| panic!("{output:?}")).unwrap().path();
    (output, survey.to_str().unwrap().to_owned(), folder)
}

fn stored(survey: &str) -> serde_json::Value {
    crate::schemas::valid_survey(survey.as_ref())
}

#[test]
fn a_limit_below_any_round_trip_fails() {
    let (output, survey, _folder) = verdict(
        "--need 200/s --p99 10us --budget 16s --record-bytes 8KiB --partitions 3 --linger 0ms",
    );
    let verdict = &stored(&survey)["summary"]["verdict"];
    assert_eq!(verdict["need"]["bytes_per_s"], 1_638_400.0);
    assert_eq!(verdict["modes"].as_array().unwrap().len(), 1, "{verdict}");
    assert_eq!(verdict["modes"][0]["run"]["segment_bytes"], 64 << 20);
    assert_eq!(
        (output.status.code(), &verdict["outcome"]),
        (Some(1), &json!("fails")),
        "{output:?}"
    );
    let screen = String::from_utf8_lossy(&output.stdout);
    assert!(
        screen.contains("FAILS") && screen.contains("\nLimit ") && screen.contains("\nNext "),
        "{output:?}"
    );
    // Advice that nothing has tested is left to the page.
    let page = fs::read_to_string(format!("{survey}/survey.html")).unwrap();
    assert!(page.contains("--set preset=fast: "));
    let (_, below) = page.split_once("The preset fast keeps the same guarantees:").unwrap();
    let (command, _) = below.split_once("These were ackmark").unwrap();
    assert!(command.contains("200/s") && command.contains(" --set preset=fast"), "{command}");
}

#[test]
fn an_easy_load_holds_through_retention_and_can_be_gated() {
    let (output, survey, folder) = verdict(
        "--need 120/s --p99 4s --budget 24s --record-bytes 8KiB --partitions 1 \
         --set segment_bytes=2MiB",
    );
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let run = &stored(&survey)["summary"]["verdict"]["modes"][0]["run"];
    assert_eq!(run["measured_s"], 16.0, "{run}");
    assert!(run["deletions_per_log"].as_f64() >= Some(1.0), "{run}");
    let history = folder.path().join("history");
    fs::create_dir(&history).unwrap();
    for against in [["--baseline", &survey], ["--history", history.to_str().unwrap()]] {
        let gate = ackmark(&["gate", against[0], against[1], &survey, "--allow", "debug-build"]);
        assert_eq!(gate.status.code(), Some(0), "{gate:?}");
    }
}

#[test]
fn a_capacity_is_found_up_to_its_bound_and_followed_by_the_gate() {
    let (output, survey, folder) = verdict("--need max --up-to 50/s --budget 1m --partitions 3");
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let mut slower = stored(&survey);
    let capacity = &mut slower["capacity"];
    assert_eq!(
        (&capacity["holds_bytes_per_s"], &capacity["ended_by"]),
        (&json!(51_200.0), &json!("up_to"))
    );

    // The same search on a machine that fails at half of that load.
    for trial in capacity["trials"].as_array_mut().unwrap() {
        trial["bytes_per_s"] = json!(20_480.0);
    }
    (capacity["holds_bytes_per_s"], capacity["fails_bytes_per_s"]) =
        (json!(20_480.0), json!(25_600.0));
    let copy = format!("{survey}-slower");
    fs::create_dir(&copy).unwrap();
    fs::write(format!("{copy}/survey.json"), slower.to_string()).unwrap();
    let history = folder.path().join("history");
    let history = history.to_str().unwrap();
    for (arguments, status, words) in [
        (
            &["gate", "--baseline", &survey, &survey, "--details"][..],
            0,
            "capacity at acks=all fsync",
        ),
        (&["gate", "--baseline", &survey, &copy], 1, "-60 %"),
        (&["compare", &survey, &copy], 0, "capacity is LOWER"),
        (&["gate", "--history", history, "--record", &survey], 0, "history of capacity"),
        (&["trend", "--history", history, "--json"], 0, "capacity at acks=all fsync"),
    ] {
        let output = ackmark(&[arguments, &["--allow", "debug-build"]].concat());
        let says = String::from_utf8_lossy(&output.stdout).contains(words);
        assert!(output.status.code() == Some(status) && says, "{arguments:?}: {output:?}");
    }
}

#[test]
fn a_verdict_that_is_known_beforehand_runs_no_load() {
    for (options, status, words) in [
        ("--need 900GB/s --max-write 2GB", 1, "The disk alone writes"),
        ("--need 20/s --p99 1s --budget 30s --max-write 2GB", 5, "--budget 90s"),
    ] {
        let (output, survey, _folder) = verdict(options);
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(words), "{output:?}");
        assert_eq!(stored(&survey)["results"], json!([]));
        summary(&output, &survey);
    }
}

#[test]
fn a_survey_of_release_ce0d03a_is_reported_and_compared() {
    let survey = "fixtures/releases/ce0d03a/surveys/survey/stored";
    let report = ackmark(&["report", survey]);
    let words =
        String::from_utf8_lossy(&report.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    for phrase in [
        "An earlier release measured this survey.",
        "Half load: acks=all latency is 6.0x (?) with fsync",
        "The disk alone writes 941 MB/s.",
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

#[test]
fn the_default_budget_is_five_minutes_except_for_a_search() {
    let root = tempfile::tempdir().unwrap();
    for (flags, words) in [
        ("--only=throughput", "takes 5m"),
        ("--need=1MB/s", "up to 5m"),
        ("--need=max", "up to 10m"),
    ] {
        let output = ackmark(&["survey", root.path().to_str().unwrap(), "--dry-run", flags]);
        assert!(String::from_utf8_lossy(&output.stdout).contains(words), "{output:?}");
    }
}

#[test]
fn a_dry_run_prints_the_plan_and_writes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let epoch = std::time::SystemTime::UNIX_EPOCH;
    fs::File::open(root.path()).unwrap().set_modified(epoch).unwrap();
    let dry_run = |directory: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
        command.args([
            "survey",
            directory,
            "--dry-run",
            "--set",
            "pin=true",
            "--max-write",
            "90GB",
        ]);
        command.current_dir(root.path()).output().unwrap()
    };
    let output = dry_run(".");
    assert!(output.status.success(), "{output:?}");
    let plan = String::from_utf8(output.stdout).unwrap();
    for words in ["shards per broker", "broker-3", "rounds of:", "takes 5m", "at most 90 GB"] {
        assert!(plan.contains(words), "{words}: {plan}");
    }
    assert_eq!(dry_run("absent").status.code(), Some(2));
    assert_eq!(root.path().metadata().unwrap().modified().unwrap(), epoch);
}
