//! Tests child processes with shell scripts in place of nodes.

use std::fs;
use std::path::Path;

use super::*;

/// Returns a command that starts the shell script `text` in place of a node, with a node's usual
/// arguments.
pub(in crate::harness::deployment) fn launch(folder: &Path, text: &str) -> Launch {
    let executable = folder.join("node.sh");
    fs::write(&executable, format!("#!/bin/sh\n{text}\n")).expect("a writable folder");
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    fs::set_permissions(&executable, mode).expect("our own file");
    let launch = Launch::node(&executable, "broker", "broker-1", &folder.join("broker-1.toml"));
    Launch { takes_orders: true, ..launch }
}

fn script(folder: &Path, text: &str) -> Child {
    Child::start(launch(folder, text)).expect("a shell starts")
}

const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_child_announces_itself_and_stops_when_asked() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text =
        r#"trap 'exit 0' TERM; echo '{"listening":"127.0.0.1:9"}'; while :; do sleep 0.01; done"#;
    let mut child = script(folder.path(), text);
    assert_eq!(child.listening(TIMEOUT).expect("an address").port(), 9);
    child.check_running().expect("it waits to be stopped");
    child.ask_to_stop();
    assert!(child.stopped(Instant::now() + TIMEOUT).is_none());
}

#[test]
fn a_held_child_is_paused_before_it_joins_unless_it_was_resumed_first() {
    for is_resumed_first in [false, true] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let text = format!(r#"read go; echo {JOINING}; read go; echo "$go"; read go"#);
        let mut child = script(folder.path(), &text);
        child.pause_before_joining();
        if is_resumed_first {
            child.resume();
        }
        child.line.say("start").expect("the shell reads its input");
        if !is_resumed_first {
            let (stat, deadline) =
                (format!("/proc/{}/stat", child.pid()), Instant::now() + TIMEOUT);
            while !fs::read_to_string(&stat).expect("it runs").contains(") T ") {
                assert!(Instant::now() < deadline, "it was never paused");
                thread::sleep(POLL);
            }
            child.resume();
        }
        child.order("joined", TIMEOUT).expect("it runs on, and its first line is not passed on");
    }
}

#[test]
fn a_child_that_ends_is_reported_with_its_own_words() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut child = script(folder.path(), "echo 'no such disk' >&2; exit 3");
    let error = child.listening(TIMEOUT).expect_err("it ended").to_string();
    assert_eq!(error, "broker-1 ended with exit status: 3:\n  no such disk");
}

#[test]
fn a_kill_from_outside_is_told_from_a_local_node_s_own_end() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (text, ending) in [("kill -9 $$", Ending::KilledFromOutside), ("exit 137", Ending::Other)] {
        let error = script(folder.path(), text).listening(TIMEOUT).expect_err("it ended");
        assert_eq!(error.ending(), Some(ending), "{error}");
    }
}

#[test]
fn a_lost_connection_is_told_from_a_remote_node_s_own_end() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (text, ending) in [
        ("exit 255", Ending::ConnectionLost),
        ("kill -9 $$", Ending::ConnectionLost),
        ("echo 'broker-1: the connection is lost' >&2; exit 1", Ending::ConnectionLost),
        ("exit 137", Ending::KilledFromOutside),
        ("exit 3", Ending::Other),
    ] {
        let arguments = vec!["node-2".into(), banner::marked("keep").into()];
        let launch = Launch { arguments, ..launch(folder.path(), text) };
        let mut child = Child::start(launch).expect("a shell starts");
        let error = child.listening(TIMEOUT).expect_err("it ended");
        assert_eq!(error.ending(), Some(ending), "{error}");
        assert!(error.to_string().contains(" node-2 "), "{error}");
    }
}

#[test]
fn a_child_that_says_something_else_is_refused() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut child = script(folder.path(), "echo hello; sleep 60");
    let error = child.listening(TIMEOUT).expect_err("no address").to_string();
    assert_eq!(
        error,
        "broker-1 announced `hello`: must be {\"listening\":\"ip:port\"} at its start, and \
         afterwards the echo of a command"
    );
}

#[test]
fn an_order_is_obeyed_once_it_is_said_back() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = r#"echo '{"listening":"127.0.0.1:9"}'; read a; echo "$a"; read b; echo no; read c"#;
    let mut child = script(folder.path(), text);
    child.listening(TIMEOUT).expect("an address");
    child.order("disk full", TIMEOUT).expect("said back");
    let error = child.order("disk none", TIMEOUT).expect_err("not said back").to_string();
    assert!(error.contains("`no`"), "{error}");
}

#[test]
fn a_keeper_s_late_answer_is_not_taken_for_the_next_one() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let used = ProcessUse::of(std::process::id());
    let json = serde_json::to_string(&used).expect("plain numbers");
    let text = format!(
        r#"read file; while read word number; do case $word in :use)
            echo ':use 0 {{}}'; echo '{{"listening":"127.0.0.1:9"}}'; echo ":use $number "'{json}';; :signal) exit;; esac; done"#
    );
    let kept = Some("a file".to_owned());
    let launch = Launch { kept, ..launch(folder.path(), &text) };
    let mut child = Child::start(launch).expect("a shell starts");
    assert_eq!(child.usage(), Some(used));
    // The address announcement that preceded the usage report must not be lost.
    assert_eq!(child.listening(TIMEOUT).expect("an address").port(), 9);
}

#[test]
fn a_child_that_ignores_the_signal_is_killed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = r#"trap '' TERM; echo '{"listening":"127.0.0.1:9"}'; while :; do sleep 0.01; done"#;
    let mut child = script(folder.path(), text);
    child.listening(TIMEOUT).expect("an address");
    child.ask_to_stop();
    let complaint = child.stopped(Instant::now()).expect("it had to be killed");
    assert_eq!(complaint.to_string(), "broker-1 did not stop in time and was killed");
}

#[test]
fn last_words_are_repeated_though_the_disk_takes_none_of_them() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // Every write to `/dev/full` fails with ENOSPC, as on a full disk.
    std::os::unix::fs::symlink("/dev/full", folder.path().join("broker-1.log")).expect("a link");
    let mut child = script(folder.path(), "echo 'no space left' >&2; exit 3");
    let error = child.listening(TIMEOUT).expect_err("it ended").to_string();
    assert_eq!(error, "broker-1 ended with exit status: 3:\n  no space left");
}

#[test]
fn a_file_size_limit_that_ends_a_child_is_named_with_its_remedy() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text =
        "cd \"${0%/*}\"; ulimit -c 0; ulimit -f 1; exec dd if=/dev/zero of=big bs=4096 count=9";
    let mut child = script(folder.path(), text);
    let error = child.listening(TIMEOUT).expect_err("it ended").to_string();
    let first = error.lines().next().expect("a message");
    assert!(first.starts_with("broker-1 was ended by SIGXFSZ: a file reached"), "{error}");
    assert!(first.contains("ulimit -f"), "{error}");
}

#[test]
fn sigkill_is_attributed_to_harness_oom_or_other() {
    let killed = std::os::unix::process::ExitStatusExt::from_raw(libc::SIGKILL);
    let counts = |in_group, on_host| OomKills { in_group, on_host };
    let explain = |was_killed, before, after| end::explain(killed, was_killed, before, after);
    let none = counts(Some(2), Some(7));
    assert_eq!(explain(true, none, counts(Some(3), Some(8))), "was killed (SIGKILL)");
    assert!(explain(false, none, none).contains("killed by another process"));
    assert!(explain(false, none, counts(Some(3), Some(8))).contains("memory.max"));
    assert!(
        explain(false, none, counts(Some(2), Some(8))).contains("the host recorded an OOM kill")
    );
    let unknown = counts(None, None);
    assert!(explain(false, unknown, unknown).contains("killed by another process"));
}

#[test]
fn a_child_is_told_to_stop_with_its_input_which_is_open_as_long_as_this_process_wants() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = r#"[ "$4" = --stop-with-stdin ] || exit 4
        echo '{"listening":"127.0.0.1:9"}'; read line; exit 7"#;
    let mut child = script(folder.path(), text);
    child.listening(TIMEOUT).expect("an address");
    child.check_running().expect("its input is open");
    child.line.close();
    let status = child.process.wait().expect("this process's child");
    assert_eq!(status.code(), Some(7), "the input ended");
}
