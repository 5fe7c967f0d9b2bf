//! `ackmark probe` as a process: its flags, and what it leaves behind.

use std::fs;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

fn probe() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ackmark"));
    command.arg("probe").stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

#[test]
fn a_signal_ends_a_probe_and_leaves_nothing_on_the_disk() {
    for signal in [Signal::INT, Signal::TERM] {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut process = probe().arg(directory.path()).args(["--duration", "5s"]).spawn().unwrap();
        let entries = || fs::read_dir(directory.path()).unwrap().flatten();
        while !entries().any(|folder| folder.path().join("appended").exists()) {
            assert_eq!(process.try_wait().unwrap(), None);
            std::thread::yield_now();
        }
        kill_process(Pid::from_child(&process), signal).unwrap();
        let output = process.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(130), "{output:?}");
        assert_eq!(entries().count(), 0, "{output:?}");
    }
}

#[test]
fn a_size_or_a_duration_out_of_range_is_refused() {
    for (flag, allowed) in [
        ("--size=0", "1B to 1MiB"),
        ("--size=22MiB", "1B to 1MiB"),
        ("--duration=99ms", "100ms to 1h"),
        ("--duration=61m", "100ms to 1h"),
    ] {
        let output = probe().args([".", flag]).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(allowed), "{output:?}");
    }
}
