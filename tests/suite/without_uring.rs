//! The commands under a seccomp filter that denies io_uring, as Docker's default profile does.

use std::path::Path;
use std::process::Output;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::client::ackmark;
use crate::local_cluster::Running;
use crate::seccomp::forbid_io_uring;

const WORKLOAD: &str = "name = 'w'\n\
    [cluster]\nbrokers = 2\nreplication_factor = 2\nsegment_bytes = '2MiB'\n\
    [load]\nwarmup = '50ms'\nduration = '300ms'\nrepeats = 1\n\
    [matrix]\nrate = '200/s'\n";

/// A filter stays with its thread, so `body` gets a thread of its own.
fn denied<T: Send>(body: impl FnOnce() -> T + Send) -> T {
    let filtered = || {
        forbid_io_uring();
        body()
    };
    thread::scope(|scope| scope.spawn(filtered).join().unwrap())
}

fn measure(folder: &Path, command: &str, options: &[&str]) -> Output {
    let file = folder.join("w.toml");
    fs::write(&file, WORKLOAD).unwrap();
    ackmark(
        &[&[command, file.to_str().unwrap(), "--out", folder.to_str().unwrap()], options].concat(),
    )
}

fn run(folder: &Path, options: &[&str]) -> Output {
    measure(
        folder,
        "run",
        &[&["--no-floors", "--data", folder.to_str().unwrap()], options].concat(),
    )
}

/// Asserts that the result names `engines` and that the brokers confirmed them. Returns its path.
fn assert_engines(folder: &Path, output: &Output, engines: &[&str]) -> String {
    assert!(output.status.success(), "{output:?}");
    let stored =
        fs::read_dir(folder.join("w")).unwrap().map(|it| it.unwrap().path().join("result.json"));
    let file = stored.filter(|it| it.exists()).max().unwrap();
    let result: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    assert_eq!(result["workload"]["matrix"]["engine"], json!(engines));
    for (index, engine) in engines.iter().enumerate() {
        let cell = &result["cells"][index];
        let seen = cell["observed"].as_array().unwrap().iter().find(|it| it["factor"] == "engine");
        assert_eq!(seen.unwrap()["observed"], *engine);
        assert_eq!(cell["factors"]["engine"], *engine);
        assert_eq!(cell["name"], format!("acks=all page-cache {engine}"));
    }
    file.display().to_string()
}

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

#[test]
fn a_run_takes_epoll_says_so_and_is_not_compared_unmarked() {
    let [free, confined] = [temporary(), temporary()];
    let output = run(free.path(), &["--set", "matrix.engine=uring,epoll"]);
    let base = assert_engines(free.path(), &output, &["uring", "epoll"]);
    let output = denied(|| run(confined.path(), &[]));
    let new = assert_engines(confined.path(), &output, &["epoll"]);
    let screen = String::from_utf8_lossy(&output.stdout);
    assert!(screen.contains("engine epoll (io_uring is denied)"), "{screen}");
    let compared = format!("{:?}", ackmark(&["compare", &base, &new]));
    assert!(compared.contains("driver.engine is uring in BASE and epoll in NEW"), "{compared}");
}

#[test]
fn a_named_engine_is_never_replaced() {
    for options in
        [["--engine", "uring"], ["--set", "cluster.engine=uring"], ["--engine", "glommio"]]
    {
        let output = denied(|| run(temporary().path(), &options));
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(
            message.contains("io_uring is forbidden") && message.contains("epoll"),
            "{message}"
        );
    }
}

#[test]
fn a_cluster_starts_and_is_driven() {
    let folder = temporary();
    denied(|| {
        let cluster = Running::start(&folder.path().join("cluster"));
        let output =
            measure(folder.path(), "drive", &["--bootstrap", &cluster.bootstrap.to_string()]);
        assert_engines(folder.path(), &output, &["epoll"]);
        cluster.stop();
    });
}
