//! The published results, the tables generated from them, and the scripts of `make results`.

use std::process::Command;

fn python(arguments: &[&str]) {
    let probe = Command::new("python3").args(["-c", "import tomllib"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return eprintln!("SKIPPED: Python 3.11 is not installed");
    }
    let mut command = Command::new("python3");
    command.args(arguments).env("ACKMARK", env!("CARGO_BIN_EXE_ackmark"));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn tables_in_the_docs_match_the_published_results() {
    let mode = if std::env::var_os("UPDATE_EXPECT").is_some() { "--write" } else { "--check" };
    python(&["scripts/results/doc_tables.py", mode]);
}

#[test]
fn the_scripts_of_make_results_pass_their_tests() {
    python(&["-m", "unittest", "discover", "--buffer", "--start-directory", "scripts/results"]);
}
