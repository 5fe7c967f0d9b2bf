//! The library's entry points, and the programs in `docs/examples`.

#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../../docs/examples/compare_results.rs"]
mod compare_results;
#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../../docs/examples/run_workload.rs"]
mod run_workload;
#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../../docs/examples/step_partition.rs"]
mod step_partition;

use std::fs;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ackmark::internals::compare::comparable::Kind;
use ackmark::{Runner, load_result, load_workload};

const ACKMARK: &str = env!("CARGO_BIN_EXE_ackmark");
const STORED: &str = "fixtures/results/v1/paced.json";

#[test]
fn the_workload_example_measures_and_stores_a_result() {
    let [data, results] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [data_dir, out_dir] = [&data, &results].map(|it| it.path().to_str().unwrap());
    let mut out = Vec::new();
    run_workload::run(ACKMARK, data_dir, out_dir, &mut out).unwrap();
    let out = String::from_utf8(out).unwrap();

    let folder = out.lines().last().unwrap().strip_prefix("stored in ").unwrap();
    let result = load_result(folder).unwrap();
    let modes: Vec<_> = result.cells.iter().map(|cell| &cell.factors.durability).collect();
    assert_eq!(modes, ["page-cache", "fsync"]);
    assert_eq!(out.matches(": p50 ").count(), 2, "{out}");
    assert!(out.contains("the nodes were ackmark "), "{out}");
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
fn the_comparison_example_prints_what_the_command_prints() {
    let mut out = Vec::new();
    compare_results::run(STORED, STORED, &mut out).unwrap();
    let command =
        std::process::Command::new(ACKMARK).args(["compare", STORED, STORED]).output().unwrap();
    assert!(command.status.success() && !out.is_empty());
    assert_eq!(String::from_utf8(out).unwrap(), String::from_utf8(command.stdout).unwrap());
}

#[test]
fn the_partition_example_acknowledges_after_the_second_fetch() {
    let mut out = Vec::new();
    step_partition::run(&mut out).unwrap();
    let out = String::from_utf8(out).unwrap();
    let (before, after) = out.split_once("the follower fetches from offset 3").unwrap();
    assert!(before.contains("append at offset 0") && before.contains("offsets 0..3"), "{out}");
    assert!(!before.contains("produce response"), "{out}");
    assert!(after.contains("high watermark 3") && after.contains("base offset 0"), "{out}");
}

#[test]
fn results_of_different_machines_are_compared_only_if_allowed() {
    let base = load_result(STORED).unwrap();
    let mut new = base.clone();
    new.environment.cpu.model = "another".into();
    let error = ackmark::compare_results(&base, &new, &[]).unwrap_err().to_string();
    assert!(error.contains("environment: cpu.model is"), "{error}");
    let report = ackmark::compare_results(&base, &new, &[Kind::Environment]).unwrap();
    assert!(report.allowed.iter().any(|obstacle| obstacle.kind == Kind::Environment));
}

#[test]
fn a_stopped_run_is_interrupted_and_not_valid() {
    let data = tempfile::tempdir().unwrap();
    let runner = Runner::new(ACKMARK, data.path()).stop_flag(Arc::new(AtomicBool::new(true)));
    let workload = load_workload("default", &["durability=page-cache"]).unwrap();
    let result = runner.run(&workload).unwrap();
    assert!(result.is_interrupted() && !result.is_valid());
}

#[test]
fn a_survey_returns_its_results_and_stores_what_the_command_reports() {
    let [data, results] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let runner = Runner::new(ACKMARK, data.path());
    // A busy machine may complete no measurement within the first budget.
    let mut survey = [16, 64, 256]
        .into_iter()
        .find_map(|seconds| match runner.survey(Duration::from_secs(seconds)) {
            Err(error) if error.to_string().contains("too small for one measurement") => None,
            survey => Some(survey.unwrap()),
        })
        .unwrap();
    assert!(survey.error().is_none(), "{:?}", survey.error());
    assert!(survey.results().iter().all(|result| !result.cells.is_empty()));
    let folder = survey.save(results.path()).unwrap();
    let report = std::process::Command::new(ACKMARK).arg("report").arg(folder).output().unwrap();
    let heading = survey.summary().lines().next().unwrap().to_owned();
    assert!(String::from_utf8(report.stdout).unwrap().contains(&heading), "{heading}");
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
fn bad_arguments_are_named_before_anything_starts() {
    let data = tempfile::tempdir().unwrap();
    let runner = Runner::new(ACKMARK, data.path());
    let workload = load_workload("default", &[]).unwrap();
    let on_kafka = load_workload("default", &["system=kafka", "durability=page-cache"]).unwrap();
    let five_dirs = (0..4).fold(runner.clone(), |runner, _| runner.add_data_dir(data.path()));
    let absent = data.path().join("absent");
    for (error, expected) in [
        (load_workload("absent", &[]).err(), "absent: no such file or shipped workload"),
        (load_workload("default", &["rate"]).err(), "override \"rate\": must be KEY=VALUE"),
        (load_workload("default", &["repeats=0"]).err(), "load.repeats = 0: must be"),
        (load_result(&absent).err(), "absent"),
        (Runner::new(&absent, data.path()).run(&workload).err(), "absent: cannot run it"),
        (Runner::new("true", data.path()).run(&workload).err(), "does not name ackmark"),
        (Runner::new(ACKMARK, &absent).run(&workload).err(), "data directory"),
        (runner.run(&on_kafka).err(), "needs Runner::kafka"),
        (runner.survey(Duration::from_secs(1)).err(), "1s: must be 10s to 2h"),
        (five_dirs.survey(Duration::from_secs(10)).err(), "5 data directories"),
    ] {
        let error = error.expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
fn an_error_has_a_kind_and_keeps_its_source() {
    use std::error::Error as _;
    use std::{io, panic};

    use ackmark::ErrorKind;

    let data = tempfile::tempdir().unwrap();
    let absent = data.path().join("absent");
    let workload = load_workload("default", &[]).unwrap();
    assert_eq!(load_workload("default", &["repeats=0"]).unwrap_err().kind(), ErrorKind::Workload);
    assert_eq!(Runner::new(ACKMARK, &absent).run(&workload).unwrap_err().kind(), ErrorKind::Run);
    let unread = load_result(&absent).unwrap_err();
    assert_eq!((unread.kind(), unread.source().is_some()), (ErrorKind::ResultFile, true));

    let error = Runner::new(&absent, data.path()).run(&workload).unwrap_err();
    let source = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    assert_eq!(source.map(io::Error::kind), Some(io::ErrorKind::NotFound));
    // This compiles only while the error is unwind safe.
    assert_eq!(panic::catch_unwind(|| error.kind()).unwrap(), ErrorKind::Setup);
}
