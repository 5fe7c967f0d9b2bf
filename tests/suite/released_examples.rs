//! Compiles and runs the example programs exactly as the last release's documentation showed them.

#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../fixtures/releases/27354fc8/examples/compare_results.rs"]
mod compare_results;
#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../fixtures/releases/27354fc8/examples/run_workload.rs"]
mod run_workload;
#[expect(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../../fixtures/releases/27354fc8/examples/step_partition.rs"]
mod step_partition;

#[test]
fn the_workload_example_measures_two_cells() {
    let [data, results] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [data_dir, out_dir] = [&data, &results].map(|folder| folder.path().to_str().unwrap());
    let mut out = Vec::new();
    run_workload::run(env!("CARGO_BIN_EXE_ackmark"), data_dir, out_dir, &mut out).unwrap();
    assert_eq!(String::from_utf8(out).unwrap().matches(": p50 ").count(), 2);
}

#[test]
fn the_comparison_example_compares_the_released_result() {
    // The last release's fixture is from a debug build, which the example refuses.
    let (stored, mut out) = ("fixtures/releases/b564ec2e/result.json.gz", Vec::new());
    compare_results::run(stored, stored, &mut out).unwrap();
    assert!(String::from_utf8(out).unwrap().contains("page-cache"));
}

#[test]
fn the_partition_example_acknowledges_its_batch() {
    let mut out = Vec::new();
    step_partition::run(&mut out).unwrap();
    assert!(String::from_utf8(out).unwrap().contains("produce response: base offset 0"));
}
