//! What `ackmark schema` prints fits workloads, results and surveys, and is what `docs/schema` holds;
//! what else the program says of itself: completions, manual pages, its version.
//! `UPDATE_EXPECT=1` rewrites `docs/schema`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use expect_test::expect_file;
use jsonschema::Validator;
use serde_json::Value;

fn ackmark(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark"))
        .args(arguments)
        .output()
        .expect("the program starts");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn validator(subject: &str) -> Validator {
    let schema = serde_json::from_str(&ackmark(&["schema", subject])).expect("JSON");
    jsonschema::draft7::meta::validate(&schema).unwrap_or_else(|error| panic!("{error}"));
    jsonschema::draft7::new(&schema).unwrap_or_else(|error| panic!("{error}"))
}

fn complaints(validator: &Validator, value: &Value) -> Vec<String> {
    let complaint =
        |error: jsonschema::ValidationError| format!("{}: {error}", error.instance_path());
    validator.iter_errors(value).map(complaint).collect()
}

/// Returns what the schema of `subject` finds wrong with `value`.
pub fn complaints_of(subject: &str, value: &Value) -> Vec<String> {
    complaints(&validator(subject), value)
}

/// What is in a file, whatever of the two it is written in; nothing if it is neither.
fn read(file: &Path) -> Option<Value> {
    let text = std::fs::read_to_string(file).expect("part of the repository");
    match file.extension().is_some_and(|extension| extension == "toml") {
        true => toml::from_str(&text).ok(),
        false => serde_json::from_str(&text).ok(),
    }
}

fn entries(folder: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(folder).expect("part of the repository");
    entries.map(|entry| entry.expect("a readable folder").path())
}

fn files(folder: &str) -> Vec<PathBuf> {
    entries(folder).filter(|file| file.is_file()).collect()
}

#[test]
fn the_schemas_are_published_as_printed() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/schema/workload.schema.json");
    expect_file![file].assert_eq(&ackmark(&["schema", "workload"]));
    // A unit test of `cli::schema` regenerates these, and the program embeds them.
    for subject in ["result", "survey", "isr-cost"] {
        let published = std::fs::read_to_string(format!("docs/schema/{subject}.schema.json"));
        assert!(ackmark(&["schema", subject]) == published.unwrap(), "{subject}");
    }
}

#[test]
fn workloads_fit_their_schema_and_name_it() {
    let validator = validator("workload");
    let experiments = files("fixtures/workloads/experiments");
    for file in files("fixtures/workloads").into_iter().chain(experiments) {
        let workload = read(&file).expect("TOML");
        let complaints = complaints(&validator, &workload);
        assert!(complaints.is_empty(), "{}: {complaints:#?}", file.display());
        let text = std::fs::read_to_string(&file).expect("read before");
        let first = text.lines().next().unwrap_or_default();
        let schema = first.strip_prefix("#:schema ").expect("an editor finds the schema by it");
        let schema = file.parent().expect("it has one").join(schema);
        assert!(schema.exists(), "{} is not there", schema.display());
    }
}

/// Bad only by what two keys say together, or by what text stands for: beyond a schema.
const BEYOND_A_SCHEMA: [&str; 32] = [
    "backlog-too-large",
    "arrival-in-closed-mode",
    "batch-larger-than-message-max",
    "closed-loop-without-answers",
    "commit-delay-given-twice",
    "default-above-brokers",
    "default-record-above-message-max",
    "duration-above-max",
    "engine-given-twice",
    "fault-heartbeats-of-a-controller",
    "fault-after-the-end",
    "fault-amount-without-effect",
    "fault-bucket-without-a-store",
    "fault-delay-without-amount",
    "fault-level-kafka-lacks",
    "fault-link-without-ends",
    "fault-longer-than-its-period",
    "fault-repeated-without-length",
    "fault-storage-of-a-controller",
    "fault-target-unknown",
    "heartbeat-slower-than-session",
    "idempotent-without-retries",
    "min-isr-above-replication-factor",
    "rate-above-max",
    "rate-in-max-mode",
    "record-larger-than-message-max",
    "replication-factor-above-brokers",
    "republish-without-the-topic",
    "route-not-of-mode",
    "segment-smaller-than-batch",
    "share-without-answers",
    "warmup-longer-than-run",
];

#[test]
fn bad_workloads_do_not_fit() {
    let validator = validator("workload");
    for file in files("fixtures/workloads/bad") {
        let stem = file.file_stem().and_then(|stem| stem.to_str()).expect("UTF-8").to_owned();
        let Some(workload) = read(&file) else { continue };
        let fits = validator.is_valid(&workload);
        assert_eq!(fits, BEYOND_A_SCHEMA.contains(&stem.as_str()), "{stem}");
    }
}

#[test]
fn results_fit_their_schema() {
    let validator = validator("result");
    let results = files("fixtures/results/v2");
    assert!(!results.is_empty());
    for file in results {
        let mut result = read(&file).expect("JSON");
        let complaints = complaints(&validator, &result);
        assert!(complaints.is_empty(), "{}: {complaints:#?}", file.display());
        result["from_the_future"] = Value::Bool(true);
        assert!(validator.is_valid(&result), "unknown keys are tolerated");
        result["cells"][0]["counts"]["due_records"] = Value::String("many".to_owned());
        assert!(!validator.is_valid(&result));
    }
}

/// The `survey.json` in `folder`, which must fit its schema.
pub(crate) fn valid_survey(folder: &Path) -> Value {
    static VALIDATOR: LazyLock<Validator> = LazyLock::new(|| validator("survey"));
    let survey = read(&folder.join("survey.json")).expect("JSON");
    let complaints = complaints(&VALIDATOR, &survey);
    assert!(complaints.is_empty(), "{}: {complaints:#?}", folder.display());
    survey
}

#[test]
fn every_released_survey_fits_its_schema() {
    let releases = entries("fixtures/releases").filter(|release| release.is_dir());
    let folders = releases.flat_map(entries).map(|kind| kind.join("survey/stored"));
    let folders: Vec<_> = folders.filter(|folder| folder.exists()).collect();
    assert!(folders.len() >= 21, "{folders:#?}");
    for folder in folders {
        valid_survey(&folder);
    }
}

#[test]
fn a_survey_may_have_an_unknown_key_but_no_wrong_value() {
    let validator = validator("survey");
    let mut survey = valid_survey(Path::new("fixtures/releases/656da782/capacities/survey/stored"));
    survey["from_the_future"] = Value::Bool(true);
    assert!(validator.is_valid(&survey));
    for pointer in [
        "/summary/verdict/outcome",
        "/summary/verdict/modes/0/p99_ms/median",
        "/summary/sections/0/tables",
        "/capacity/holds_bytes_per_s",
        "/capacity/ended_by",
        "/need/setup/producers/compression",
    ] {
        let mut wrong = survey.clone();
        *wrong.pointer_mut(pointer).expect(pointer) = Value::from("perhaps");
        assert!(!validator.is_valid(&wrong), "{pointer}");
    }
}

#[test]
fn every_shell_completes_every_command() {
    let help = ackmark(&["--help"]);
    let commands = help.lines().skip_while(|line| *line != "Main commands:").skip(1);
    let commands: Vec<&str> = commands
        .take_while(|line| *line != "Options:")
        .filter(|line| line.starts_with("  ") && !line.starts_with("   "))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    assert!(commands.len() > 10, "{commands:?}");
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = ackmark(&["completions", shell]);
        for command in &commands {
            assert!(script.contains(command), "{shell} does not complete {command}");
        }
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    ackmark(&["man", "--out", folder.path().to_str().expect("UTF-8")]);
    for command in commands.iter().filter(|command| **command != "help") {
        let page = folder.path().join(format!("ackmark-{command}.1"));
        assert!(page.exists(), "no page for {command}");
    }
    assert!(ackmark(&["man"]).contains(".SH SYNOPSIS"));
}

#[test]
fn the_version_names_the_commit() {
    // The program was linked at the library's commit or at a later one, and HEAD may have moved since.
    let library = env!("ACKMARK_COMMIT").trim_end_matches("-dirty");
    let reflog = std::fs::read(std::path::Path::new("src").join(env!("ACKMARK_REFLOG"))).unwrap();
    let reflog = String::from_utf8_lossy(&reflog);
    let heads = reflog.lines().filter_map(|entry| entry.split(' ').nth(1)?.get(..12));
    let commits: Vec<_> = heads.skip_while(|head| *head != library).chain([library]).collect();
    let version = ackmark(&["--version"]).replace("-dirty", "");
    let line = |commit: &&str| format!("ackmark {} ({commit})\n", env!("CARGO_PKG_VERSION"));
    assert!(
        commits.iter().any(|commit| version == line(commit)),
        "{version} is of none of {commits:?}"
    );
}
