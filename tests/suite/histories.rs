//! `gate --history` and `trend` in CI jobs that change their workload, rerun old commits or have no
//! git.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::process::Command;

use ackmark::internals::measure::environment::Fact;
use ackmark::internals::results::folder;
use ackmark::internals::results::schema::RunResult;
use serde_json::{Value, json};

use crate::judging::{Files, scaled, status};

/// A history and a checkout, to which each night adds a run.
struct Job {
    files: Files,
    nights: Cell<usize>,
}

impl Job {
    fn new() -> Job {
        let files = Files::new();
        fs::create_dir(files.path("checkout")).unwrap();
        Job { files, nights: Cell::new(0) }
    }

    /// Runs `command` on `result` as the next night's run, in the checkout and with no environment
    /// except `variables` and the search path. Returns the exit status and all output.
    fn night(
        &self,
        command: &[&str],
        result: &RunResult,
        variables: &[(&str, &str)],
    ) -> (i32, String) {
        let night = self.nights.replace(self.nights.get() + 1) + 1;
        let (run_id, started_at) = (night.to_string(), format!("2030-01-{night:02}T00:00:00Z"));
        let file =
            self.files.store("new.json", &RunResult { run_id, started_at, ..result.clone() });
        let output = self
            .command(env!("CARGO_BIN_EXE_ackmark"))
            .args(command)
            .args([&file, "--history", &self.files.path("history")])
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.files.path("checkout")).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap());
        command.env("GIT_CEILING_DIRECTORIES", self.files.path(""));
        command
    }

    fn git(&self, arguments: &str) -> String {
        let identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
        let output =
            self.command("git").args(identity).args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn commit(&self, message: &str) -> String {
        self.git(&format!("commit --allow-empty -m {message}"));
        self.git("rev-parse HEAD")
    }

    fn lines(&self) -> Vec<Value> {
        let file = fs::read_dir(self.files.path("history")).unwrap().next().unwrap().unwrap();
        let text = fs::read_to_string(file.path()).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

#[test]
fn a_run_that_compared_nothing_fails_unless_it_is_the_first_on_its_machine_and_is_recorded() {
    let usual = scaled(1.0, 0.002);
    let (mut lingering, mut elsewhere, mut moved) = (usual.clone(), usual.clone(), usual.clone());
    lingering.workload.load.insert("linger".to_owned(), json!("5ms"));
    elsewhere.environment.cpu.model = "another".into();
    moved.environment.cluster = Fact::from_json(json!({"bootstrap": "localhost:1"}));
    let results = [&usual, &lingering, &elsewhere, &moved, &usual];
    for (flag, expected) in [
        ("--details", [0, 5, 0, 5, 0]),
        ("--fail-on-inconclusive", [0, 5, 0, 5, 0]),
        ("--require-baseline", [5, 5, 5, 5, 0]),
    ] {
        let job = Job::new();
        let gate = ["gate", "--record", "--percentiles=p50", flag];
        let nights = results.map(|result| job.night(&gate, result, &[]));
        assert_eq!(nights.each_ref().map(|night| night.0), expected, "{flag}: {nights:?}");
        assert!(nights[..4].iter().all(|night| night.1.contains("\ngate: NOT COMPARED")));
        assert_eq!(job.lines().len(), results.len());
    }
    assert_eq!(Job::new().night(&["gate", "--accept", "--require-baseline"], &usual, &[]).0, 0);
}

#[test]
fn only_a_strict_ancestor_of_a_recorded_commit_is_marked_until_a_rollback_is_accepted() {
    let job = Job::new();
    job.git("init -b old");
    let first = job.commit("first");
    job.git("tag v1");
    job.git("checkout -b side");
    let side = job.commit("side");
    job.git("checkout -b main old");
    let [second, third] = ["second", "third"].map(|message| job.commit(message));
    let (absent, dirty) = ("ab".repeat(20), format!("{second}-dirty"));
    let (gate, accept, trend) =
        (&["gate", "--record"][..], &["gate", "--accept"][..], &["trend"][..]);
    let nights: [(&[&str], &str, bool); 14] = [
        (gate, "a label", false),
        (gate, &absent, false),
        (gate, &third, false),
        (gate, &third, false),
        (gate, &second, true),
        (trend, &first[..10], true),
        (trend, &dirty, true),
        (gate, "v1", true),
        (gate, "old", false),
        (gate, &absent, false),
        (gate, &side, false),
        (accept, &second, false),
        (gate, &second, false),
        (gate, &first, true),
    ];
    let result = scaled(1.0, 0.002);
    for (command, commit, is_rerun) in nights {
        let (status, text) = job.night(&[command, &["--commit", commit]].concat(), &result, &[]);
        assert_eq!((status, text.contains("is an ancestor of")), (0, is_rerun), "{commit}: {text}");
    }
    assert_eq!(job.lines()[4]["ancestor_of"], third);
    let (text, _) = status(&["trend", "--history", &job.files.path("history"), "--json"], 0);
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()[0]["reruns"], json!([4, 5, 6, 7, 13]));

    let without_git = [("PATH", "/nonexistent")];
    let (status, text) = job.night(&["gate", "--commit", &first], &result, &without_git);
    assert!(status == 0 && !text.contains("is an ancestor of"), "{text}");
}

#[test]
fn the_commit_comes_from_the_flag_or_git_or_the_ci_system_and_a_fallback_is_named() {
    let (job, result, of_job) = (Job::new(), scaled(1.0, 0.002), "ab".repeat(20));
    let recorded = |command: &[&str], variables: &[(&str, &str)]| {
        let (_, text) = job.night(command, &result, variables);
        let commit = job.lines().pop().unwrap()["commit"].as_str().unwrap().to_owned();
        (commit, text.contains("git names no commit"))
    };
    for command in [&["gate", "--record"][..], &["trend"]] {
        for variable in ["CI_COMMIT_SHA", "GIT_COMMIT", "GITHUB_SHA"] {
            assert_eq!(recorded(command, &[(variable, &of_job)]), (of_job.clone(), true));
        }
        assert_eq!(
            recorded(command, &[("BUILDKITE_COMMIT", "HEAD")]),
            ("unknown".to_owned(), true)
        );
    }
    let variables = [("GIT_COMMIT", of_job.as_str())];
    assert_eq!(recorded(&["trend", "--commit=mine"], &variables), ("mine".to_owned(), false));
    job.git("init");
    let checked_out = job.commit("first");
    assert_eq!(recorded(&["trend"], &variables), (checked_out, false));
}

#[test]
fn allow_workload_compares_results_that_differ_in_a_setting_of_all_cells() {
    let files = Files::new();
    let mut smaller = scaled(2.0, 0.002);
    smaller.cells[0].factors.record_bytes = 7;
    let (base, new) = (files.store("base", &scaled(1.0, 0.002)), files.store("new", &smaller));
    for (command, expected) in [(&["compare"][..], 0), (&["gate", "--baseline"], 1)] {
        assert!(status(&[command, &[&base, &new]].concat(), 2).1.contains("--allow workload"));
        let (text, _) = status(&[command, &[&base, &new, "--allow=workload"]].concat(), expected);
        assert!(text.contains("+100 %") && text.contains("in BASE and 7 in NEW"), "{text}");
    }
}

/// The release's own result stands in for the first run after an upgrade.
#[test]
fn the_history_of_every_release_opens_and_an_upgrade_alone_keeps_the_job_green() {
    let releases = fs::read_dir("fixtures/releases").unwrap().map(|entry| entry.unwrap().path());
    for release in releases.filter(|path| path.is_dir()) {
        let job = Job::new();
        let history = job.files.path("history");
        fs::create_dir(&history).unwrap();
        fs::copy(release.join("release.jsonl"), Path::new(&history).join("release.jsonl")).unwrap();
        let mut result = folder::load(&release.join("result.json.gz")).unwrap();
        "later".clone_into(&mut result.tool.commit);
        result.workload.load.insert("of_a_later_release".to_owned(), json!(true));
        let gate = ["gate", "--record", "--fail-on-inconclusive", "--allow=debug-build"];
        let (code, text) = job.night(&gate, &result, &[]);
        assert!(code == 0 && text.contains("an upgrade of ackmark"), "{release:?}: {text}");
        let page = job.files.path("trend.html");
        let (text, warnings) = status(&["trend", "--history", &history, "--html", &page], 0);
        assert!(text.contains("of up to 2 runs") && warnings.is_empty(), "{text}{warnings}");
    }
}

#[test]
fn a_label_or_a_name_adds_no_line_and_no_terminal_escape() {
    let (job, text) = (Job::new(), "subject\ngate: PASS\n\u{1b}[2J");
    let [usual, slow] = [1.0, 3.0].map(|factor| {
        let mut result = scaled(factor, 0.002);
        result.cells[0].name = text.to_owned();
        result
    });
    let gate = ["gate", "--record", "--commit", text];
    let mut outputs = [&usual, &slow, &slow].map(|result| job.night(&gate, result, &[]).1).to_vec();
    assert!(outputs[2].contains(r"slow since subject\ngate: PASS\n\u{1b}[2J"), "{outputs:?}");
    let (base, new) = (job.files.store("base", &usual), job.files.store("slow", &slow));
    outputs.push(status(&["gate", "--baseline", &base, &new], 1).0);
    for output in outputs {
        assert_eq!(output.matches("\ngate: ").count(), 1, "{output}");
        assert!(!output.contains('\u{1b}'), "{output}");
    }
}

#[test]
fn a_run_with_a_changed_setting_is_no_baseline_until_it_is_accepted_whoever_recorded_it() {
    let mut changed = scaled(3.0, 0.002);
    changed.workload.load.insert("linger".to_owned(), json!("5ms"));
    for record in [&["gate", "--record"][..], &["trend"]] {
        let job = Job::new();
        job.night(record, &scaled(1.0, 0.002), &[]);
        job.night(record, &changed, &[]);
        let nights = ["--record", "--allow=workload", "--accept", "--record"];
        assert_eq!(nights.map(|flag| job.night(&["gate", flag], &changed, &[]).0), [5, 1, 0, 0]);
    }
}

#[test]
fn other_work_on_the_disk_is_named_first_by_the_gate_and_the_trend_page() {
    let (job, mut slow) = (Job::new(), scaled(3.0, 0.002));
    slow.environment.other_work = Fact::from_json(json!([{"device": "vda", "cause": "fio"}]));
    job.night(&["gate", "--record"], &scaled(1.0, 0.002), &[]);
    let (code, text) = job.night(&["gate", "--record"], &slow, &[]);
    let disturbance = "Disturbed: vda was busy with other work before the load (fio)";
    assert!(code == 1 && text.starts_with(disturbance) && !text.contains("--accept"), "{text}");
    let page = job.files.path("trend.html");
    status(&["trend", "--history", &job.files.path("history"), "--html", &page], 0);
    let page = fs::read_to_string(page).unwrap();
    assert!(page.contains("failed with a REGRESSION") && page.contains(disturbance), "{page}");
}

#[test]
fn an_upgrade_of_kafka_is_judged_and_named() {
    let job = Job::new();
    let [old, new] = [(1.0, "4.1.2"), (3.0, "4.2.0")].map(|(factor, version)| {
        let mut result = scaled(factor, 0.002);
        result.environment.kafka_version = version.into();
        result
    });
    job.night(&["gate", "--record"], &old, &[]);
    for (command, expected) in [("gate", 1), ("trend", 0)] {
        let (code, text) = job.night(&[command], &new, &[]);
        assert!(code == expected && text.contains("Kafka 4.1.2 -> 4.2.0"), "{text}");
    }
    let (base, new) = (job.files.store("base", &old), job.files.store("slow", &new));
    assert!(status(&["compare", &base, &new], 0).0.contains(", Kafka 4.2.0\n"));
}
