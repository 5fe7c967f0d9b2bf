//! What a new user meets: closed terminals, killed runs, small volumes and everyday spellings.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::client::wait_for;

const ACKMARK: &str = env!("CARGO_BIN_EXE_ackmark");
const SMALL_NEED: &str = "--need 20/s --partitions 3 --max-write 200MB --budget 10m";

fn temporary() -> tempfile::TempDir {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::create_dir(root.path().join("data")).unwrap();
    root
}

fn data_in(root: &Path) -> Vec<PathBuf> {
    fs::read_dir(root.join("data")).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// A survey that is killed when it is dropped.
struct Survey {
    process: Child,
    said: String,
}

impl Survey {
    /// Returns once its first measurement begins.
    fn start(root: &Path, options: &str) -> Survey {
        let mut command = Command::new(ACKMARK);
        command.args(["survey", "data"]).args(options.split(' ')).current_dir(root);
        let process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut survey = Survey { process, said: String::new() };
        let mut errors = BufReader::new(survey.process.stderr.as_mut().unwrap());
        while !survey.said.contains("left]") {
            assert!(errors.read_line(&mut survey.said).unwrap() > 0, "{}", survey.said);
        }
        survey
    }

    /// Waits until it has so many nodes, and returns them in the order of their process ids.
    fn nodes(&self, count: usize) -> Vec<Pid> {
        let parent = format!("\nPPid:\t{}\n", self.process.id());
        let child = |entry: fs::DirEntry| {
            let status = fs::read_to_string(entry.path().join("status")).ok()?;
            Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)
                .filter(|_| status.contains(&parent))
        };
        wait_for("the nodes", || {
            let nodes: Vec<_> =
                fs::read_dir("/proc").unwrap().flatten().filter_map(child).collect();
            (nodes.len() >= count).then_some(nodes)
        })
    }

    fn end(&mut self, signals: &[Signal]) -> Option<i32> {
        for signal in signals {
            kill_process(Pid::from_child(&self.process), *signal).unwrap();
        }
        self.process.wait().unwrap().code()
    }
}

impl Drop for Survey {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_survey_removes_the_files_of_a_killed_one_and_two_signals_remove_its_own() {
    let root = temporary();
    let root = root.path();
    let mut first = Survey::start(root, SMALL_NEED);
    let nodes = first.nodes(4);
    let folders = data_in(root);
    assert_eq!(folders.len(), 2, "{folders:?}");

    let mut beside = Survey::start(root, SMALL_NEED);
    assert_eq!(beside.end(&[Signal::INT, Signal::TERM]), Some(130));
    assert_eq!(data_in(root), folders, "{}", beside.said);

    first.end(&[Signal::KILL]);
    let is_gone =
        |node: &Pid| fs::read_link(format!("/proc/{}/exe", node.as_raw_nonzero())).is_err();
    wait_for("the end of its nodes", || nodes.iter().all(is_gone).then_some(()));
    let mut next = Survey::start(root, SMALL_NEED);
    assert_eq!(next.said.matches("removed data/ackmark-").count(), 2, "{}", next.said);
    next.end(&[Signal::INT]);
    assert!(data_in(root).is_empty());
}

#[test]
fn a_node_that_dies_ends_the_survey_and_is_named() {
    let root = temporary();
    let mut survey = Survey::start(root.path(), "--only light --durability page-cache");
    kill_process(survey.nodes(4)[1], Signal::KILL).unwrap();
    let said = std::io::read_to_string(survey.process.stderr.take().unwrap()).unwrap();
    assert_eq!(survey.end(&[]), Some(3), "{said}");
    assert!(said.contains("SIGKILL"), "{said}");
    assert!(data_in(root.path()).is_empty());
}

#[test]
fn a_dry_run_refuses_a_small_or_read_only_volume_as_a_survey_does() {
    let root = temporary();
    let on_volume = |options: &str, command: &str| {
        let script = format!("mount -t tmpfs -o {options} none data && {command}");
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", &script, ACKMARK]).current_dir(&root).output()
    };
    if !on_volume("ro", "true").is_ok_and(|output| output.status.success()) {
        eprintln!("SKIPPED: cannot mount a volume");
        return;
    }
    for (options, command, words) in [
        ("size=100M", r#""$0" survey data"#, "needs 800 MB of free space, and has 104 MB"),
        ("ro", r#""$0" survey data"#, "data: cannot create a temporary folder"),
        ("ro", r#"cd data && "$0" survey .."#, "with --out"),
    ] {
        for flag in ["", "--dry-run"] {
            let output = on_volume(options, &format!("{command} {flag}")).unwrap();
            assert_eq!(output.status.code(), Some(2), "{output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
        }
    }
}

#[test]
fn a_run_gives_way_to_another_writer_but_may_use_a_volume_of_its_own() {
    let root = temporary();
    let on_volume = |script: &str| {
        let script = format!("mount -t tmpfs -o size=1G none data || exit 99; {script}");
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", &script, ACKMARK]).current_dir(&root).output()
    };
    if !on_volume("true").is_ok_and(|output| output.status.success()) {
        eprintln!("SKIPPED: cannot mount a volume");
        return;
    }
    let workload = "name = 't'\n[cluster]\nsegment_bytes = '2MiB'\n[load]\nwarmup = '0s'\n\
                    duration = '2s'\nrepeats = 1\n[matrix]\nacks = ['all']\n\
                    durability = ['page-cache']\nrate = ['100/s']\n\
                    [[part]]\nname = 'later'\nset = ['duration=100ms']\n";
    fs::write(root.path().join("t.toml"), workload).unwrap();
    let run = "run t.toml --no-floors --data data";
    let long_run = format!("{run} --set load.duration=60s");
    // As soon as the first broker has its folder, 600 MB appear in or beside that of the command.
    for (command, folder, gives_way) in [
        (run, "data/ackmark-run-*", false),
        (&long_run, "data", true),
        ("survey data --budget 1m", "data", true),
        ("isr-cost data --only short-outages", "data", true),
    ] {
        let script = format!(
            r#""$0" {command} & until ls -d data/ackmark-run-*/*/broker-1 >/dev/null 2>&1; do
                 kill -0 $! || exit 98; sleep 0.02; done
               fallocate -l 600M "$(echo {folder})/filler"; wait $!; status=$?
               rm -f data/filler; test -z "$(ls -A data)" || exit 97; exit $status"#
        );
        let output = on_volume(&script).unwrap();
        let status = if gives_way { 3 } else { 0 };
        assert_eq!(output.status.code(), Some(status), "{command}: {output:?}");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(said.contains("stopped to leave the free space of data"), gives_way, "{said}");
        assert_eq!(said.contains("measuring the later part"), !gives_way, "{said}");
        assert!(!said.contains("interrupted"), "{said}");
    }
}

#[test]
fn everyday_spellings_are_accepted_and_an_invisible_one_is_named() {
    let root = temporary();
    for (name, text) in [
        ("pasted.toml", "name = 't'\n[load]\nrepeats\u{a0}= 3\n"),
        ("comment.toml", "name = 't'\n[load]\nrepeats 3 # a\u{a0}b\n"),
        ("pasted.yaml", "name: t\ntopics:\u{a0}1\n"),
    ] {
        fs::write(root.path().join(name), text).unwrap();
    }
    for (line, status, words) in [
        ("survey data --dry-run --need 1Gb/s --record-size 1KB", 0, "125 MB/s"),
        ("survey data --dry-run --need 20k msg/s --durability fsync, direct", 0, "your load"),
        ("survey data --need 500M/s --max-write 200MB", 1, "Warning  --need 500M/s is 500 million"),
        ("survey data --hosts hosts.toml", 2, "DIR data: with --hosts, the measured disks"),
        ("isr-cost data --hosts hosts.toml", 2, "DIR data: with --hosts, the measured disks"),
        ("workloads ci --set engine=io_uring, epoll", 0, "epoll"),
        ("run pasted.toml --engine io_uring", 2, "pasted.toml:3:8: a no-break space (U+00A0)"),
        ("workloads comment.toml", 2, "comment.toml:3:9: "),
        ("workloads omb:pasted.yaml", 2, "pasted.yaml:2:8: a no-break space"),
    ] {
        let output =
            Command::new(ACKMARK).args(line.split(' ')).current_dir(&root).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(status) && said.contains(words), "{line}: {said}");
    }
}
